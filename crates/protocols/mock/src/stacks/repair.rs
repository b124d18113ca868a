//! Rewrites the valid references and resources on which moto would fail a whole stack.
//!
//! Policies are evaluated from the client's text, so these changes do not affect them.

use std::collections::BTreeMap;

use serde_yaml_ng::{Mapping, Value};

use crate::services::words;

/// The types that moto creates, for each service that the gateway covers.
const CREATED: [(&str, &str); 15] = [
    ("ApiGateway", "Deployment Method Resource RestApi"),
    ("ApiGatewayV2", ""),
    ("CloudWatch", "Dashboard"),
    ("DynamoDB", "Table"),
    ("Events", "Archive EventBus Rule"),
    ("IAM", "AccessKey InstanceProfile ManagedPolicy Policy Role User"),
    ("KMS", "Alias Key"),
    // moto also creates versions, but has no values for them.
    ("Lambda", "EventSourceMapping Function Permission"),
    ("Logs", "LogGroup ResourcePolicy"),
    ("S3", "Bucket"),
    ("SNS", "Topic"),
    ("SQS", "Queue"),
    ("SSM", "Document Parameter"),
    ("SecretsManager", ""),
    ("StepFunctions", "StateMachine"),
];
/// The attributes that moto lacks, and that equal the result of `Ref`.
const SAME_AS_REF: [(&str, &str); 8] = [
    ("AWS::ApiGateway::Resource", "ResourceId"),
    ("AWS::ApiGateway::RestApi", "RestApiId"),
    ("AWS::IAM::ManagedPolicy", "PolicyArn"),
    ("AWS::KMS::Key", "KeyId"),
    ("AWS::Lambda::EventSourceMapping", "Id"),
    ("AWS::SNS::Topic", "TopicArn"),
    ("AWS::SQS::Queue", "QueueUrl"),
    ("AWS::StepFunctions::StateMachine", "Arn"),
];
/// The services in which `Ref` returns an ARN for the types that moto skips.
const REF_IS_ARN: [&str; 3] = ["Lambda", "SecretsManager", "StepFunctions"];
/// The stand-in for a value of a skipped resource. It passes moto's checks for an ARN, and counts
/// as unknown wherever it is read, because it contains a dynamic reference.
const UNKNOWN: &str = "arn:aws:moto:::{{resolve:skipped}}";
/// A type that moto skips. The resource is then reported as not checked.
const SKIPPED: &str = "Tidegate::Skipped";
const METHOD: &str = "AWS::ApiGateway::Method";
/// The longest name of a type, as in AWS.
const KIND_BYTES_MAX: usize = 204;
/// The longest chain of `DependsOn` that is followed.
const CHAIN_MAX: usize = 100;

/// The type of each resource, by logical ID.
type Kinds = BTreeMap<String, String>;

fn kind_of(resource: &Value) -> &str {
    resource.get("Type").and_then(Value::as_str).unwrap_or_default()
}

/// Returns a property as JSON, which is empty if the resource does not have it.
fn property(resource: &Value, name: &str) -> String {
    let value = resource.get("Properties").and_then(|all| all.get(name));
    value.and_then(|value| serde_json::to_string(value).ok()).unwrap_or_default()
}

/// Returns the text for `Fn::Sub` that replaces `ID` or `ID.ATTRIBUTE`, if moto needs one.
fn replacement(name: &str, kinds: &Kinds) -> Option<String> {
    let (id, attribute) = name.split_once('.').unwrap_or((name, ""));
    let kind = kinds.get(id).filter(|kind| kind.len() <= KIND_BYTES_MAX)?.as_str();
    if (kind, attribute) == ("AWS::Events::EventBus", "") {
        return Some(format!("${{{id}.Name}}"));
    }
    if SAME_AS_REF.contains(&(kind, attribute)) {
        return Some(format!("${{{id}}}"));
    }
    let (service, noun) = kind.strip_prefix("AWS::")?.split_once("::")?;
    let is_skipped = CREATED.iter().any(|row| row.0 == service)
        && words(&CREATED, service).all(|created| created != noun);
    (is_skipped && (!attribute.is_empty() || REF_IS_ARN.contains(&service))).then(|| UNKNOWN.into())
}

fn repair_pattern(pattern: &mut String, variables: Option<&Value>, kinds: &Kinds) {
    let repaired = |piece: &str| {
        let (start, name) = piece.strip_suffix('}')?.rsplit_once("${")?;
        let is_local = variables.is_some_and(|all| all.get(name).is_some());
        replacement(name, kinds).filter(|_| !is_local).map(|new| format!("{start}{new}"))
    };
    let pieces = pattern.split_inclusive('}');
    *pattern = pieces.map(|piece| repaired(piece).unwrap_or_else(|| piece.to_owned())).collect();
}

fn substitution(pattern: String) -> Value {
    Mapping::from_iter([("Fn::Sub".into(), pattern.into())]).into()
}

/// Returns whether a function's argument is another function. moto cannot read that in YAML's
/// short form, such as `!Base64 {Fn::Sub: ...}`, so it needs the template in the long form.
fn has_nested_function(value: &Value) -> bool {
    match value {
        Value::Sequence(all) => all.iter().any(has_nested_function),
        Value::Mapping(all) => all.iter().any(|(key, inner)| {
            key.as_str().is_some_and(|key| key.starts_with("Fn::")) && inner.is_mapping()
                || has_nested_function(inner)
        }),
        _ => false,
    }
}

fn repair_references(value: &mut Value, kinds: &Kinds) {
    // moto does not evaluate this argument, and takes an empty one for us-east-1.
    if let Some(region) = value.get("Fn::GetAZs")
        && matches!(region.get("Ref").unwrap_or(region).as_str(), Some("" | "AWS::Region"))
    {
        *value = ('a'..='d').map(|zone| substitution(format!("${{AWS::Region}}{zone}"))).collect();
        return;
    }
    let name = match value.get("Ref").or(value.get("Fn::GetAtt")) {
        Some(Value::Sequence(parts)) => {
            parts.iter().map(Value::as_str).collect::<Option<Vec<_>>>().map(|all| all.join("."))
        }
        other => other.and_then(Value::as_str).map(str::to_owned),
    };
    if let Some(new) = name.and_then(|name| replacement(&name, kinds)) {
        *value = substitution(new);
        return;
    }
    match value.get_mut("Fn::Sub") {
        Some(Value::String(pattern)) => repair_pattern(pattern, None, kinds),
        Some(Value::Sequence(arguments)) => {
            if let [Value::String(pattern), rest @ ..] = arguments.as_mut_slice() {
                repair_pattern(pattern, rest.first(), kinds);
            }
        }
        _ => {}
    }
    match value {
        Value::Sequence(all) => all.iter_mut().for_each(|item| repair_references(item, kinds)),
        Value::Mapping(all) => all.values_mut().for_each(|item| repair_references(item, kinds)),
        _ => {}
    }
}

fn set_default(parent: &mut Value, member: &str, key: &str, value: Value) {
    if let Some(Value::Mapping(members)) = parent.get_mut(member) {
        members.entry(key.into()).or_insert(value);
    }
}

fn skip(resource: &mut Value) {
    if let Some(kind) = resource.get_mut("Type") {
        *kind = SKIPPED.into();
    }
}

/// Adds the optional properties that moto requires, or skips a resource that it cannot create.
fn repair_resource(id: &Value, resource: &mut Value) {
    let is_unknown = |name: &str| property(resource, name).contains(UNKNOWN);
    match kind_of(resource) {
        "AWS::Lambda::EventSourceMapping" | "AWS::Lambda::Permission"
            if is_unknown("FunctionName") || is_unknown("EventSourceArn") =>
        {
            skip(resource);
        }
        "AWS::ApiGateway::RestApi" => {
            set_default(resource, "Properties", "Name", id.clone());
        }
        METHOD => {
            // moto drops an integration's role, and then requires one for S3.
            let integration = property(resource, "Integration");
            if integration.is_empty() || integration.contains(":s3:") {
                skip(resource);
            }
            set_default(resource, "Properties", "AuthorizationType", "NONE".into());
            if let Some(all) = resource.get_mut("Properties") {
                for key in ["IntegrationHttpMethod", "Uri"] {
                    set_default(all, "Integration", key, "".into());
                }
            }
        }
        _ => {}
    }
}

/// Moves a resource to `sorted`, after its dependencies. moto ignores `DependsOn` in change sets.
fn place(id: &Value, rest: &mut Mapping, sorted: &mut Mapping, depth: usize) {
    let Some(resource) = rest.remove(id) else { return };
    if let Some(needed) = resource.get("DependsOn").filter(|_| depth < CHAIN_MAX) {
        for id in needed.as_sequence().map_or(std::slice::from_ref(needed), Vec::as_slice) {
            place(id, rest, sorted, depth + 1);
        }
    }
    sorted.insert(id.clone(), resource);
}

/// Repairs a template. Returns whether moto needs the result instead of the original text.
pub(super) fn repair(tree: &mut Value) -> bool {
    let before = tree.clone();
    let Some(old) = before.get("Resources").and_then(Value::as_mapping) else { return false };
    let kinds: Kinds = old
        .iter()
        .filter_map(|(id, found)| Some((id.as_str()?.to_owned(), kind_of(found).to_owned())))
        .collect();
    repair_references(tree, &kinds);
    let Some(Value::Mapping(all)) = tree.get_mut("Resources") else { return true };
    for (id, resource) in &mut *all {
        repair_resource(id, resource);
    }
    // moto ignores an API's `Body`, and cannot deploy an API without methods.
    let lacks_methods = all.values().all(|found| kind_of(found) != METHOD)
        && old.values().any(|found| {
            kind_of(found) == METHOD
                || ["Body", "BodyS3Location"].iter().any(|name| !property(found, name).is_empty())
        });
    if lacks_methods {
        all.values_mut().filter(|r| kind_of(r) == "AWS::ApiGateway::Deployment").for_each(skip);
    }
    let mut rest = std::mem::take(all);
    // A custom resource invokes its function, which would take the name of a declared log group.
    let log_groups = old.iter().filter(|entry| kind_of(entry.1) == "AWS::Logs::LogGroup");
    for (id, _) in log_groups.chain(old) {
        place(id, &mut rest, all, 0);
    }
    !all.keys().eq(old.keys()) || *tree != before || has_nested_function(tree)
}
