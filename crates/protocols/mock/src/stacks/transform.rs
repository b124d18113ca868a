//! Finds the transforms of a template, which are macros that CloudFormation expands before a
//! deployment. moto ignores all but `AWS::Include` in `Mappings`.

use std::collections::BTreeSet;

use tidegate_yaml::Value;

use super::tree::{as_list, resource_type, resources};

/// The transform of the AWS Serverless Application Model (SAM).
pub const SAM: &str = "AWS::Serverless-2016-10-31";
/// The transform that inserts the content of an S3 object.
pub(super) const INCLUDE: &str = "AWS::Include";

/// Returns the names in the value of `Transform` or `Fn::Transform`. That value is a name, a
/// structure with a `Name`, or a list of either.
pub(super) fn names(value: Option<&Value>) -> impl Iterator<Item = &str> {
    let items = match value {
        None | Some(Value::Null) => &[],
        Some(value) => as_list(value),
    };
    items.iter().map(|item| item.get("Name").unwrap_or(item).as_str().unwrap_or("without a name"))
}

/// Adds the name of each `Fn::Transform` in `value`, at any depth, to `found`.
fn collect<'a>(value: &'a Value, found: &mut BTreeSet<&'a str>) {
    found.extend(names(value.get("Fn::Transform")));
    match value {
        Value::Mapping(members) => members.values().for_each(|member| collect(member, found)),
        Value::Sequence(items) => items.iter().for_each(|item| collect(item, found)),
        _ => {}
    }
}

/// Returns the names of the transforms in a template that moto would ignore.
pub(super) fn ignored(template: &Value) -> BTreeSet<&str> {
    let mut ignored: BTreeSet<_> = names(template.get("Transform")).collect();
    for (name, section) in template.as_mapping().into_iter().flatten() {
        let mut in_section = BTreeSet::new();
        collect(section, &mut in_section);
        if name == "Mappings" {
            in_section.remove(INCLUDE);
        }
        ignored.extend(in_section);
    }
    ignored
}

/// Fails if a resource has no meaning without a transform that was not applied.
pub(super) fn check_resources(template: &Value) -> Result<(), String> {
    for (id, resource) in resources(template) {
        if let Some(function) = id.as_str()
            && function.starts_with("Fn::")
        {
            return Err(format!("{function} in Resources needs a transform that moto lacks"));
        }
        let kind = resource_type(resource);
        if kind.starts_with("AWS::Serverless::") {
            return Err(format!("Unrecognized resource types: [{kind}]"));
        }
    }
    Ok(())
}
