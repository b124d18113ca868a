//! The conditions that keep access from being public.
//!
//! As in Amazon S3 ("Blocking public access to your Amazon S3 storage", the meaning of public),
//! access is public if a caller that no policy names can get it without meeting a condition that
//! lists fixed values for the request's source.

use std::collections::BTreeSet;

use tidegate_base::AccountId;
use tidegate_policy::{
    ConditionEntry, PolicyDocument,
    internals::{Comparison, Network, Qualifier},
};

use crate::shared_providers;

/// Keys that identify the source of a request. `aws:VpcSourceIp` does not, because anyone can
/// create a VPC with any addresses.
const RESTRICTING_KEYS: [&str; 20] = [
    "aws:principalaccount",
    "aws:principalarn",
    "aws:principalorgid",
    "aws:principalorgpaths",
    "aws:sourceaccount",
    "aws:sourcearn",
    "aws:sourceip",
    "aws:sourceorgid",
    "aws:sourceorgpaths",
    "aws:sourceowner",
    "aws:sourcevpc",
    "aws:sourcevpcarn",
    "aws:sourcevpce",
    "aws:userid",
    "aws:vpceaccount",
    "aws:vpceorgid",
    "aws:vpceorgpaths",
    "kms:calleraccount",
    "s3:dataaccesspointaccount",
    "s3:dataaccesspointarn",
];

/// The shortest IPv4 and IPv6 prefixes that count as a restriction.
const PREFIX_LEN_MIN: (u32, u32) = (8, 32);
/// The most IPv4 addresses that the networks of a restriction contain together.
const ADDRESSES_MAX: u64 = 1 << 28;

/// Returns conditions that are true for the fixed sources that `documents` list. A request is
/// public only if none is true.
pub(crate) fn restricting_conditions(documents: &[&PolicyDocument]) -> Vec<ConditionEntry> {
    let statements = documents.iter().flat_map(|document| document.statements());
    let mut all = Vec::new();
    for entry in statements.flat_map(|statement| &statement.conditions) {
        let (key, comparison) = (entry.key.to_ascii_lowercase(), entry.operator.comparison);
        let mut values = entry.values.clone();
        values.retain(|value| is_fixed(&key, comparison, value));
        if values.is_empty() {
            continue;
        }
        let plain = entry.operator.plain();
        for operator in [plain, plain.with_qualifier(Qualifier::ForAnyValue)] {
            all.push(ConditionEntry { operator, key: entry.key.clone(), values: values.clone() });
        }
    }
    if count_addresses(&all) > ADDRESSES_MAX {
        all.retain(|entry| entry.operator.comparison != Comparison::IpAddress);
    }
    all
}

/// Returns the total size of the distinct IPv4 networks in `entries`.
fn count_addresses(entries: &[ConditionEntry]) -> u64 {
    let blocks: BTreeSet<_> = entries.iter().flat_map(|entry| &entry.values).collect();
    let size = |block: &str| match Network::parse(block) {
        Some(Network::V4 { mask, .. }) => u64::from(!mask) + 1,
        _ => 0,
    };
    blocks.into_iter().map(|block| size(block)).sum()
}

/// Returns `true` if `value` identifies an account, organization, network, tenant or principal.
fn is_fixed(key: &str, comparison: Comparison, value: &str) -> bool {
    let is_string = comparison.is_string();
    // The text before the first wildcard or variable.
    let head = value.split(['*', '?', '$']).next().unwrap_or_default();
    let is_literal = !value.is_empty() && head == value;
    if shared_providers::issuer_of_tenant_key(key).is_some() {
        return is_string && (is_literal || shared_providers::names_tenant(head));
    }
    let is_owner = ["${aws:ResourceAccount}", "${aws:ResourceOrgID}"]
        .iter()
        .any(|variable| variable.eq_ignore_ascii_case(value));
    match key {
        _ if !RESTRICTING_KEYS.contains(&key) => false,
        "aws:sourceip" if comparison == Comparison::IpAddress => is_narrow_network(value),
        _ if key.ends_with("arn") && comparison == Comparison::ArnLike => {
            names_account(value) || is_literal && is_complete_arn(value)
        }
        _ if !is_string || value.eq_ignore_ascii_case("anonymous") => false,
        // In a string comparison, a wildcard before the account can extend into the resource name.
        _ if key.ends_with("arn") => is_literal || is_complete_arn(head) && names_account(head),
        "aws:userid" => is_literal || head.contains(':'),
        _ if key.ends_with("paths") => is_literal || is_owner || head.contains('/'),
        _ => is_literal || is_owner,
    }
}

/// Returns `true` if `text` has all six fields. An ARN operator ignores the fields that are
/// missing.
fn is_complete_arn(text: &str) -> bool {
    text.split(':').count() >= 6
}

/// Returns `true` if the account field of an ARN pattern is an account ID. A variable before that
/// field can contain colons, and so move it.
fn names_account(pattern: &str) -> bool {
    let mut fields = pattern.split(':');
    !fields.by_ref().take(4).any(|field| field.contains('$'))
        && fields.next().is_some_and(|field| field.parse::<AccountId>().is_ok())
}

fn is_narrow_network(block: &str) -> bool {
    match Network::parse(block) {
        Some(Network::V4 { mask, .. }) => mask.count_ones() >= PREFIX_LEN_MIN.0,
        Some(Network::V6 { mask, .. }) => mask.count_ones() >= PREFIX_LEN_MIN.1,
        None => false,
    }
}
