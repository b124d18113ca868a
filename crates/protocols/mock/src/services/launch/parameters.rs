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
const UNSUPPORTED: &[&str] = &[
    "CapacityReservationTarget",
    "ElasticGpuSpecification",
    "ElasticInferenceAccelerator",
    "GroupId",
    "HostId",
    "HostResourceGroupArn",
    "License",
    "LicenseSpecification",
    "OutpostArn",
    "Principal",
    "SecondaryInterface",
];
/// Members that must be `true` or `false`. moto reads `yes` as false.
const BOOLEANS: &[&str] = &["AssociatePublicIpAddress", "EbsOptimized", "Encrypted"];
/// Members that must be decimal numbers. moto reads `1_0` as 10.
const NUMBERS: &[&str] = &[
    "DeviceIndex",
    "HttpPutResponseHopLimit",
    "Iops",
    "Throughput",
    "VolumeInitializationRate",
    "VolumeSize",
];

/// Tags by resource type and key.
pub(super) type Tags = BTreeMap<String, BTreeMap<String, String>>;

/// Returns the text at a path such as `Placement.Tenancy`.
pub(super) fn text<'v>(value: &'v Value, path: &str) -> Result<Option<&'v str>, Error> {
    let Some((name, rest)) = path.split_once('.') else {
        return value.member(path)?.map(Value::scalar).transpose();
    };
    match value.member(name)? {
        Some(inner) => text(inner, rest),
        None => Ok(None),
    }
}

/// Sets a member of a structure. A member that is `Null` is not forwarded.
pub(super) fn set(structure: &mut Value, name: &str, value: Value) {
    if let Value::Map(members) = structure {
        members.insert(name.to_owned(), value);
    }
}

/// Converts a response to a tree with the names that its members have in a request.
pub(super) fn from_response(response: &Found) -> Result<Value, Error> {
    let mut pairs = Pairs::new();
    for (path, text) in response {
        let segments: Vec<String> = path.split('.').map(name_in_request).collect();
        pairs.push((segments.join("."), text.clone()));
    }
    form::tree(&pairs).map(Value::Map)
}

/// Converts the name of an element in a response, such as `tagSet`, to that in a request: `Tag`.
fn name_in_request(element: &str) -> String {
    match element {
        "groupSet" => "SecurityGroupId".to_owned(),
        "ramDiskId" => "RamdiskId".to_owned(),
        _ => {
            let mut name = element.trim_end_matches("Set").to_owned();
            if let Some(initial) = name.get_mut(..1) {
                initial.make_ascii_uppercase();
            }
            name
        }
    }
}

/// Checks the member `name` of a request or template, and removes the parts that moto treats as
/// absent. Returns `Null` if nothing remains.
pub(super) fn normalize(name: &str, value: &Value) -> Result<Value, Error> {
    let normalized = match value {
        Value::Map(members) => {
            let mut kept = Map::new();
            for (name, value) in members {
                kept.insert(name.clone(), normalize(name, value)?);
            }
            kept.retain(|_, value| *value != Value::Null);
            if kept.is_empty() { Value::Null } else { Value::Map(kept) }
        }
        Value::List(items) => {
            let mut kept = Vec::new();
            for item in items {
                kept.push(normalize(name, item)?);
            }
            kept.retain(|item| *item != Value::Null);
            if kept.is_empty() { Value::Null } else { Value::List(kept) }
        }
        Value::String(text) => normalize_text(name, text)?,
        Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
    };
    if is_one_of(name, UNSUPPORTED) && normalized != Value::Null {
        return Err(unmapped(format!("a launch with {name} is not supported")));
    }
    Ok(normalized)
}

/// Gives a Boolean or a number its one spelling.
fn normalize_text(name: &str, text: &str) -> Result<Value, Error> {
    let malformed = || invalid(format!("The value of {} is not valid", quote(name)));
    // An empty `NoDevice` suppresses a device of the image.
    if text.is_empty() && name != "NoDevice" {
        Ok(Value::Null)
    } else if is_one_of(name, BOOLEANS) {
        Ok(Value::Bool(text.to_ascii_lowercase().parse().map_err(|_| malformed())?))
    } else if is_one_of(name, NUMBERS) {
        Ok(Value::Number(text.parse::<u32>().map_err(|_| malformed())?.to_string()))
    } else {
        Ok(Value::String(text.to_owned()))
    }
}

fn is_one_of(name: &str, names: &[&str]) -> bool {
    names.iter().any(|known| known.eq_ignore_ascii_case(name))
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
            let key = tag.required("Key")?.text()?;
            let value = text(tag, "Value")?.unwrap_or_default();
            tags.entry(kind.to_owned()).or_default().insert(key.to_owned(), value.to_owned());
        }
    }
    Ok(())
}

/// Returns a structure whose members are strings.
pub(super) fn structure<const N: usize>(members: [(&str, &str); N]) -> Value {
    Value::Map(members.map(|(name, text)| (name.to_owned(), Value::String(text.to_owned()))).into())
}

/// Returns the `TagSpecification` structure for the new resources of one type.
pub(super) fn tag_specification(kind: &str, tags: &BTreeMap<String, String>) -> Value {
    let tags = tags.iter().map(|(key, value)| structure([("Key", key), ("Value", value)]));
    let mut specification = structure([("ResourceType", kind)]);
    set(&mut specification, "Tag", Value::List(tags.collect()));
    specification
}

/// Returns the form parameters of a tree. `prefix` is empty or ends with a period.
pub(in crate::services) fn flatten(prefix: &str, value: &Value) -> Pairs {
    let mut pairs = Pairs::new();
    match value {
        Value::Map(members) => {
            for (name, member) in members {
                pairs.extend(flatten(&format!("{prefix}{name}."), member));
            }
        }
        Value::List(items) => {
            for (index, item) in (1..).zip(items) {
                pairs.extend(flatten(&format!("{prefix}{index}."), item));
            }
        }
        _ => {
            if let Ok(text) = value.scalar() {
                pairs.push((prefix.trim_end_matches('.').to_owned(), text.to_owned()));
            }
        }
    }
    pairs
}
