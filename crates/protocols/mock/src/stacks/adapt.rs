//! Rewrites the parts of a template that moto would deploy differently from AWS.

use aws_lc_rs::digest::{SHA256, digest};
use serde_json::json;
use serde_yaml_ng::{Mapping, Value};
use tidegate_gateway_protocol::Scope;

use super::{
    functions::{Functions, Parameters},
    policies::is_policy,
    references::is_reference,
};

/// The entry in a nested stack's parameters that stands in for its name, which is random.
pub(super) const NESTED_NAME: &str = "Tidegate::StackName";
/// The types whose generated names can be too long, with the name's property and maximum length.
const NAMES: [(&str, &str, usize); 8] = [
    ("AWS::Events::Rule", "Name", 64),
    ("AWS::IAM::InstanceProfile", "InstanceProfileName", 128),
    ("AWS::IAM::ManagedPolicy", "ManagedPolicyName", 128),
    ("AWS::IAM::Role", "RoleName", 64),
    ("AWS::IAM::User", "UserName", 64),
    ("AWS::Lambda::Function", "FunctionName", 64),
    ("AWS::SNS::Topic", "TopicName", 256),
    ("AWS::SQS::Queue", "QueueName", 80),
];
/// The length of a generated name's two hyphens and its suffix.
const ADDED_CHARS: usize = 15;

pub(super) fn stack_name(parameters: &Parameters) -> &str {
    let name = parameters.get(NESTED_NAME).or(parameters.get("AWS::StackName"));
    name.and_then(Option::as_deref).unwrap_or_default()
}

/// Returns an expression for `STACK-ID-SUFFIX`, with both names cut evenly. The suffix has a part
/// of the stack's ID, so an update keeps it and a new stack of the same name does not.
fn generated_name(stack: &str, id: &str, limit: usize, extension: &str) -> Option<Value> {
    let room = limit - ADDED_CHARS - extension.len();
    let for_stack = stack.len().min(room - id.len().min(room / 2));
    let (for_id, hash) = (room - for_stack, hex::encode(digest(&SHA256, id.as_bytes())));
    let uuid = json!({"Fn::Select": [2, {"Fn::Split": ["/", {"Ref": "AWS::StackId"}]}]});
    let random = json!({"Fn::Select": [0, {"Fn::Split": ["-", uuid]}]});
    let prefix = format!("{stack:.for_stack$}-{id:.for_id$}-{hash:.5}");
    serde_yaml_ng::from_str(&json!({"Fn::Join": ["", [prefix, random, extension]]}).to_string())
        .ok()
}

/// Replaces each `Protocol` whose value is known with a literal, which moto cannot misread.
fn with_protocols<'a>(value: &'a Value, functions: &mut Functions<'a>) -> Value {
    match value {
        Value::Sequence(all) => all.iter().map(|item| with_protocols(item, functions)).collect(),
        Value::Mapping(members) => {
            let mut all = Mapping::new();
            for (key, value) in members {
                let text = if key == "Protocol" { functions.text(value) } else { None };
                let value = text.map_or_else(|| with_protocols(value, functions), Value::String);
                all.insert(key.clone(), value);
            }
            all.into()
        }
        other => other.clone(),
    }
}

/// Returns a resource's new properties, or `None` if moto gets them as they are.
fn properties<'a>(
    (id, resource): (&str, &'a Value),
    parameters: &Parameters,
    functions: &mut Functions<'a>,
) -> Option<Mapping> {
    let (kind, old) = (resource.get("Type")?.as_str()?, resource.get("Properties"));
    // moto fails to remove a resource that it skips, once an update has changed its properties.
    let is_created =
        ["::IAM::Policy", "::ManagedPolicy", "::Permission"].iter().any(|end| kind.ends_with(end));
    if is_policy(kind) && !is_created {
        return Some(Mapping::new());
    }
    if is_reference(kind) {
        // A subscription that may use HTTP keeps its protocol, which is checked later.
        let protocol = old.and_then(|old| old.get("Protocol")).map(|name| functions.text(name));
        let is_safe = |name: String| !name.to_ascii_lowercase().starts_with("http");
        let is_plain = old.and_then(Value::as_mapping).is_some_and(|old| {
            old.keys().all(|key| key.as_str().is_some_and(|key| !key.starts_with("Fn::")))
        });
        if is_plain && protocol.is_none_or(|name| name.is_some_and(is_safe)) {
            return Some(Mapping::new());
        }
    }
    let mut new = match old {
        None | Some(Value::Null) => Mapping::new(),
        Some(old) if kind.starts_with("AWS::SNS::") => {
            with_protocols(old, functions).as_mapping()?.clone()
        }
        Some(old) => old.as_mapping()?.clone(),
    };
    if let Some(&(_, property, limit)) = NAMES.iter().find(|row| row.0 == kind)
        && old.and_then(|old| old.get(property)).is_none_or(|name| functions.is_absent(name))
    {
        let fifo = ["FifoQueue", "FifoTopic"].iter().find_map(|key| functions.text(old?.get(key)?));
        let extension = if fifo.as_deref() == Some("true") { ".fifo" } else { "" };
        let stack = stack_name(parameters);
        let is_long = stack.len() + id.len() + ADDED_CHARS > limit;
        let is_nested = parameters.contains_key(NESTED_NAME);
        // moto gives a topic a new name at each update, and leaves the references to the old one.
        if is_long || is_nested || !extension.is_empty() || kind == "AWS::SNS::Topic" {
            if kind == "AWS::IAM::User" {
                // moto ignores the other properties, and fails to update a user that has a name.
                new.retain(|key, _| key == "Path");
            }
            new.insert(property.into(), generated_name(stack, id, limit, extension)?);
        }
    }
    // moto cannot change a profile's role, and does not know the roles outside the stack.
    if kind == "AWS::IAM::InstanceProfile" {
        new.insert("Roles".into(), Value::Sequence(Vec::new()));
    }
    // moto fails on `AWS::NoValue` in this list. The policies are copied from the client's text.
    if kind == "AWS::IAM::Role"
        && let Some(Value::Sequence(policies)) = new.get_mut("Policies")
    {
        policies.retain(|policy| policy.get("Fn::If").is_none() && policy.get("Ref").is_none());
    }
    (!new.is_empty() && old.and_then(Value::as_mapping) != Some(&new)).then_some(new)
}

/// Adapts the resources of a template. Returns whether any has changed.
pub(super) fn adapt(tree: &mut Value, scope: Scope<'_>, parameters: &Parameters) -> bool {
    let (mut functions, mut changes) = (Functions::new(tree, scope, parameters), Vec::new());
    for (id, resource) in tree.get("Resources").and_then(Value::as_mapping).into_iter().flatten() {
        let new = id.as_str().and_then(|id| properties((id, resource), parameters, &mut functions));
        changes.extend(new.map(|new| (id.clone(), new)));
    }
    let is_changed = !changes.is_empty();
    for (id, new) in changes {
        if let Some(Value::Mapping(found)) = tree.get_mut("Resources").and_then(|r| r.get_mut(id)) {
            found.insert("Properties".into(), new.into());
        }
    }
    is_changed
}
