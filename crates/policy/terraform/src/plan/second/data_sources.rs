//! Keeps the second plan from reading the data sources that the first plan defers.
//!
//! The second plan knows their arguments, but only as placeholders. Reading a subnet with such an
//! ID would fail, or find the wrong object. So one argument is made unknown again, which defers
//! the data source as in the first plan. It is overridden instead if that is not possible, or if
//! the format of its ARN is known.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Raw;

use super::files::BlockLocation;
use crate::plan::identifiers::has_plain_identifiers;
use crate::plan::instance::{DOCUMENT, Instance};

/// The types that compute their results from their arguments and provider, without any request.
const LOCAL_TYPES: [&str; 11] = [
    DOCUMENT,
    "aws_arn",
    "aws_billing_service_account",
    "aws_cloudtrail_service_account",
    "aws_default_tags",
    "aws_elb_service_account",
    "aws_partition",
    "aws_redshift_service_account",
    "aws_region",
    "aws_service_principal",
    "template_file",
];

/// Returns `true` for a data source that Terraform must not read.
pub(super) fn must_not_read(instance: &Instance) -> bool {
    let resource = &instance.resource;
    resource.is_data
        && !instance.deferred.is_empty()
        && !LOCAL_TYPES.contains(&resource.kind.as_str())
}

/// Returns the blocks to defer, each with the argument to make unknown.
pub(super) fn deferred_blocks<'a>(
    declared: &[&'a Instance],
    manifest: &Raw,
) -> BTreeMap<BlockLocation, &'a str> {
    let mut deferred = BTreeMap::new();
    let mut known_blocks = BTreeSet::new();
    for instance in declared.iter().filter(|instance| instance.resource.is_data) {
        let Some(block) = BlockLocation::of(instance, manifest) else { continue };
        if !must_not_read(instance) || has_plain_identifiers(instance) {
            known_blocks.insert(block);
        } else if let Some(argument) = plain_argument(instance) {
            deferred.insert(block, argument);
        }
    }
    // An override file affects all instances of a block, and a `count` may need a known one.
    deferred.retain(|block, _| !known_blocks.contains(block));
    deferred
}

/// Returns an argument that has a value and is not a nested block.
fn plain_argument(instance: &Instance) -> Option<&str> {
    let mut names = instance.resource.configured.iter().map(String::as_str);
    names
        .find(|name| !instance.expression(name).is_array() && !instance.after().get(name).is_null())
}
