//! Fills in the data sources that only describe their provider, such as `aws_region`.
//!
//! `depends_on` defers every data source in a module, although these cannot change on apply.

use super::PARTITIONS;
use crate::plan::address::module_path;
use crate::plan::config::Config;
use crate::plan::instance::Instance;
use crate::value::{Text, Value};

/// The types that this module fills in.
const TYPES: [&str; 4] =
    ["aws_caller_identity", "aws_partition", "aws_region", "aws_service_principal"];

/// The suffix of service principals. In other partitions, it depends on the service.
const SERVICE_SUFFIX: &str = "amazonaws.com";
const PARTITIONS_WITH_SERVICE_SUFFIX: [&str; 2] = ["aws", "aws-us-gov"];

pub(in crate::plan) fn describes_provider(instance: &Instance) -> bool {
    instance.resource.is_data && TYPES.contains(&instance.resource.kind.as_str())
}

/// Returns `true` if an attribute of such a data source is likely the whole value of `consumer`,
/// which is an argument or a condition key. Anywhere else, it is a part of a name or an ARN.
pub(in crate::plan) fn is_whole_value(source: &Instance, attribute: &str, consumer: &str) -> bool {
    let endings: &[&str] = match (source.resource.kind.as_str(), attribute) {
        ("aws_caller_identity", "account_id" | "id") => &["account", "account_id", "owner"],
        ("aws_region", "id" | "name" | "region") => &["region"],
        ("aws_service_principal", "name") => &["identifiers"],
        _ => &[],
    };
    let consumer = consumer.to_ascii_lowercase();
    endings.iter().any(|ending| consumer.ends_with(ending))
}

/// Fills in a deferred `aws_caller_identity`. Its provider's account must not be a guess.
pub(super) fn fill_account(instance: &mut Instance) {
    if instance.resource.is_data && instance.resource.kind == "aws_caller_identity" {
        let account = instance.resource.account.as_str().into();
        set_unknown(instance, &["account_id", "id"], &account);
    }
}

/// Fills in a deferred data source that follows from the region.
pub(super) fn fill_location(instance: &mut Instance, config: &Config) {
    if !describes_provider(instance) {
        return;
    }
    match instance.resource.kind.as_str() {
        "aws_partition" => fill_partition(instance),
        "aws_region" => fill_region(instance, config),
        "aws_service_principal" => fill_service_principal(instance),
        _ => {}
    }
}

/// Returns `true` if a data source sets an argument to anything but null. If it is deferred, the
/// plan shows a null argument as unknown, as for the common `region = var.region`.
pub(super) fn sets_argument(instance: &Instance, name: &str, config: &Config) -> bool {
    let module = module_path(&instance.resource.address);
    let constant = config.constant(&module, instance.expression(name));
    instance.resource.configured.contains(name) && !constant.is_some_and(serde_json::Value::is_null)
}

fn fill_partition(instance: &mut Instance) {
    let name = &instance.resource.partition;
    let Some(partition) = PARTITIONS.iter().find(|partition| partition.name == name) else {
        return;
    };
    let reversed: Vec<_> = partition.dns_suffix.rsplit('.').collect();

    set_unknown(instance, &["id", "partition"], &partition.name.into());
    set_unknown(instance, &["dns_suffix"], &partition.dns_suffix.into());
    set_unknown(instance, &["reverse_dns_prefix"], &reversed.join(".").as_str().into());
}

fn fill_region(instance: &mut Instance, config: &Config) {
    // Each of these arguments can select another region than the provider's.
    let mut region = instance.resource.region.clone();
    for argument in ["endpoint", "name", "region"] {
        if sets_argument(instance, argument, config) {
            match instance.after().get(argument).known_str() {
                Some(name) if argument != "endpoint" => region = name.into(),
                _ => return,
            }
        }
    }
    set_unknown(instance, &["id", "name", "region"], &region);
}

fn fill_service_principal(instance: &mut Instance) {
    if PARTITIONS_WITH_SERVICE_SUFFIX.contains(&instance.resource.partition.as_str())
        && let Some(service) = instance.after().get("service_name").known_str()
    {
        let name = format!("{service}.{SERVICE_SUFFIX}");
        set_unknown(instance, &["name"], &name.as_str().into());
        set_unknown(instance, &["suffix"], &SERVICE_SUFFIX.into());
    }
}

/// Sets those of the attributes that are unknown.
fn set_unknown(instance: &mut Instance, names: &[&str], text: &Text) {
    let Some(Value::Object(attributes)) = &mut instance.resource.after else { return };
    for (name, value) in attributes {
        if value.is_unknown() && names.contains(&name.as_str()) {
            *value = text.clone().into();
        }
    }
}
