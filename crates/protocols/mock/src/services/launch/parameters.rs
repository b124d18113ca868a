//! The parameters of a launch, in the one form that is both authorized and forwarded.

use std::collections::BTreeMap;

use tidegate_gateway_protocol::Error;

use crate::services::{
    form::{self, Pairs},
    invalid,
    lookup::Found,
    quote, unmapped,
    value::{Map, Value},
};

/// Members that name a resource for which no permission is checked.
const REFUSED: &str = "CapacityReservationTarget ElasticGpuSpecification \
    ElasticInferenceAccelerator GroupId HostId HostResourceGroupArn License LicenseSpecification \
    OutpostArn Principal SecondaryInterface";
/// Members that must have one spelling. moto reads `1_0` as 10, and `yes` as false.
const BOOLEANS: &str = "AssociatePublicIpAddress EbsOptimized Encrypted";
const NUMBERS: &str =
    "DeviceIndex HttpPutResponseHopLimit Iops Throughput VolumeInitializationRate VolumeSize";

/// Tags by resource type and key.
pub(super) type Tags = BTreeMap<String, BTreeMap<String, String>>;

/// Returns the text at a path such as `Placement.Tenancy`.
pub(super) fn text<'v>(value: &'v Value, path: &str) -> Result<Option<&'v str>, Error> {
    match path.split_once('.') {
        Some((name, rest)) => value.member(name)?.map_or(Ok(None), |inner| text(inner, rest)),
        None => value.member(path)?.map(Value::scalar).transpose(),
    }
}

pub(super) fn set(structure: &mut Value, name: &str, value: Value) {
    if let Value::Map(members) = structure {
        members.insert(name.to_owned(), value);
    }
}

/// Converts a response to a tree with the names that its members have in a request.
pub(super) fn from_response(found: &Found) -> Result<Value, Error> {
    let rename = |name: &str| match name {
        "groupSet" => "SecurityGroupId".to_owned(),
        "ramDiskId" => "RamdiskId".to_owned(),
        _ => {
            let mut letters = name.trim_end_matches("Set").chars();
            letters.next().map(|c| c.to_ascii_uppercase()).into_iter().chain(letters).collect()
        }
    };
    let path = |path: &str| path.split('.').map(rename).collect::<Vec<_>>().join(".");
    form::tree(&found.iter().map(|(name, text)| (path(name), text.clone())).collect())
        .map(Value::Map)
}

/// Checks the members of a request or template, and removes those that moto treats as absent.
pub(super) fn normalize(name: &str, value: &Value) -> Result<Value, Error> {
    let is_in = |names: &str| names.split(' ').any(|known| known.eq_ignore_ascii_case(name));
    let malformed = || invalid(format!("The value of {} is not valid", quote(name)));
    let value = match value {
        Value::Map(members) => {
            let mut kept = Map::new();
            for (name, value) in members {
                kept.insert(name.clone(), normalize(name, value)?);
            }
            kept.retain(|_, value| *value != Value::Null);
            if kept.is_empty() { Value::Null } else { Value::Map(kept) }
        }
        Value::List(items) => {
            let items = items.iter().map(|item| normalize(name, item));
            let mut kept = items.collect::<Result<Vec<_>, _>>()?;
            kept.retain(|item| *item != Value::Null);
            if kept.is_empty() { Value::Null } else { Value::List(kept) }
        }
        _ if value.is_empty() && name != "NoDevice" => Value::Null,
        Value::String(text) if is_in(BOOLEANS) => {
            Value::Bool(text.to_ascii_lowercase().parse().map_err(|_| malformed())?)
        }
        Value::String(text) if is_in(NUMBERS) => {
            Value::Number(text.parse::<u32>().map_err(|_| malformed())?.to_string())
        }
        _ => value.clone(),
    };
    if is_in(REFUSED) && value != Value::Null {
        return Err(unmapped(format!("a launch with {name} is not supported")));
    }
    Ok(value)
}

/// Adds the members of `template` that `request` lacks. Lists are not combined.
pub(super) fn inherit(request: &mut Value, template: &Value) {
    let (Value::Map(members), Value::Map(template)) = (request, template) else { return };
    for (name, inherited) in template {
        let value = members.entry(name.clone()).or_insert_with(|| inherited.clone());
        // One could have a profile's name, and the other the ARN of another profile.
        if name != "IamInstanceProfile" {
            inherit(value, inherited);
        }
    }
}

/// Adds the tag specifications of a request or template. A later value replaces an earlier one.
pub(super) fn add_tags(tags: &mut Tags, parameters: &Value) -> Result<(), Error> {
    for specification in parameters.items("TagSpecification")? {
        let kind = specification.required("ResourceType")?.text()?;
        for tag in specification.items("Tag")? {
            let (key, value) = (tag.required("Key")?.text()?, text(tag, "Value")?.unwrap_or(""));
            tags.entry(kind.to_owned()).or_default().insert(key.to_owned(), value.to_owned());
        }
    }
    Ok(())
}

pub(super) fn structure<const N: usize>(members: [(&str, &str); N]) -> Value {
    Value::Map(members.map(|(name, text)| (name.to_owned(), Value::String(text.to_owned()))).into())
}

pub(super) fn tag_specification(kind: &str, tags: &BTreeMap<String, String>) -> Value {
    let tags = tags.iter().map(|(k, v)| structure([("Key", k.as_str()), ("Value", v.as_str())]));
    let mut specification = structure([("ResourceType", kind)]);
    set(&mut specification, "Tag", Value::List(tags.collect()));
    specification
}

/// Returns the form parameters of a tree. `prefix` is empty or ends with a period.
pub(in crate::services) fn flatten(prefix: &str, value: &Value) -> Pairs {
    match value {
        Value::Map(members) => {
            members.iter().flat_map(|(name, v)| flatten(&format!("{prefix}{name}."), v)).collect()
        }
        Value::List(items) => {
            items.iter().zip(1..).flat_map(|(v, n)| flatten(&format!("{prefix}{n}."), v)).collect()
        }
        _ => {
            let pair = |text: &str| (prefix.trim_end_matches('.').to_owned(), text.to_owned());
            value.scalar().map(pair).into_iter().collect()
        }
    }
}
