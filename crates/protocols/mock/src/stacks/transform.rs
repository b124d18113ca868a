//! Finds the transforms of a template. moto ignores all but `AWS::Include` in `Mappings`.

use std::collections::BTreeSet;

use serde_yaml_ng::Value;

/// The transform of the AWS Serverless Application Model (SAM).
pub const SAM: &str = "AWS::Serverless-2016-10-31";
pub(super) const INCLUDE: &str = "AWS::Include";

/// Returns the names in the value of `Transform` or `Fn::Transform`.
pub(super) fn names(value: Option<&Value>) -> impl Iterator<Item = &str> {
    let given = value.filter(|value| !value.is_null()).into_iter();
    let items = given.flat_map(|v| v.as_sequence().map_or(std::slice::from_ref(v), Vec::as_slice));
    items.map(|item| item.get("Name").unwrap_or(item).as_str().unwrap_or("without a name"))
}

fn collect<'a>(value: &'a Value, found: &mut BTreeSet<&'a str>) {
    found.extend(names(value.get("Fn::Transform")));
    let members = value.as_mapping().into_iter().flatten().map(|member| member.1);
    for child in members.chain(value.as_sequence().into_iter().flatten()) {
        collect(child, found);
    }
}

/// Returns the names of the transforms in a template that moto would ignore.
pub(super) fn ignored(template: &Value) -> BTreeSet<&str> {
    let mut all: BTreeSet<_> = names(template.get("Transform")).collect();
    for (name, section) in template.as_mapping().into_iter().flatten() {
        let mut found = BTreeSet::new();
        collect(section, &mut found);
        all.extend(found.into_iter().filter(|found| name != "Mappings" || *found != INCLUDE));
    }
    all
}

/// Fails if a resource has no meaning without a transform that was not applied.
pub(super) fn check_resources(template: &Value) -> Result<(), String> {
    let resources = template.get("Resources").and_then(Value::as_mapping);
    for (name, resource) in resources.into_iter().flatten() {
        if let Some(function) = name.as_str().filter(|name| name.starts_with("Fn::")) {
            return Err(format!("{function} in Resources needs a transform that moto lacks"));
        }
        let kind = resource.get("Type").and_then(Value::as_str).unwrap_or_default();
        if kind.starts_with("AWS::Serverless::") {
            return Err(format!("Unrecognized resource types: [{kind}]"));
        }
    }
    Ok(())
}
