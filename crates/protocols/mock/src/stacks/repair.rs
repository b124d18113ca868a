//! Rewrites the valid references and resources on which moto would fail a whole stack.
//!
//! moto implements only some resource types, and *skips* the others: it deploys the stack without
//! them, but fails if another resource reads one of their attributes.
//!
//! Policies are evaluated from the client's text, so these changes do not affect them.

use std::collections::BTreeMap;

use tidegate_yaml::{Mapping, Value};

use super::tree::{as_list, get_path, resource_type};

/// moto's support for the resource types of one service, which are named `AWS::SERVICE::TYPE`.
struct Support {
    service: &'static str,
    /// The types that moto creates. It skips all others.
    created: &'static [&'static str],
}

/// The services that the gateway covers.
const SUPPORT: [Support; 15] = [
    Support { service: "ApiGateway", created: &["Deployment", "Method", "Resource", "RestApi"] },
    Support { service: "ApiGatewayV2", created: &[] },
    Support { service: "CloudWatch", created: &["Dashboard"] },
    Support { service: "DynamoDB", created: &["Table"] },
    Support { service: "Events", created: &["Archive", "EventBus", "Rule"] },
    Support {
        service: "IAM",
        created: &["AccessKey", "InstanceProfile", "ManagedPolicy", "Policy", "Role", "User"],
    },
    Support { service: "KMS", created: &["Alias", "Key"] },
    // moto also creates versions, but has no values for them.
    Support { service: "Lambda", created: &["EventSourceMapping", "Function", "Permission"] },
    Support { service: "Logs", created: &["LogGroup", "ResourcePolicy"] },
    Support { service: "S3", created: &["Bucket"] },
    Support { service: "SNS", created: &["Topic"] },
    Support { service: "SQS", created: &["Queue"] },
    Support { service: "SSM", created: &["Document", "Parameter"] },
    Support { service: "SecretsManager", created: &[] },
    Support { service: "StepFunctions", created: &["StateMachine"] },
];

/// An attribute that `Fn::GetAtt` can read from the resources of one type.
#[derive(PartialEq)]
struct Attribute<'a> {
    kind: &'a str,
    name: &'a str,
}

/// The attributes that moto lacks, and that equal the result of `Ref`.
const SAME_AS_REF: [Attribute<'static>; 8] = [
    Attribute { kind: "AWS::ApiGateway::Resource", name: "ResourceId" },
    Attribute { kind: "AWS::ApiGateway::RestApi", name: "RestApiId" },
    Attribute { kind: "AWS::IAM::ManagedPolicy", name: "PolicyArn" },
    Attribute { kind: "AWS::KMS::Key", name: "KeyId" },
    Attribute { kind: "AWS::Lambda::EventSourceMapping", name: "Id" },
    Attribute { kind: "AWS::SNS::Topic", name: "TopicArn" },
    Attribute { kind: "AWS::SQS::Queue", name: "QueueUrl" },
    Attribute { kind: "AWS::StepFunctions::StateMachine", name: "Arn" },
];
/// The services in which `Ref` returns an ARN for the types that moto skips.
const REF_IS_ARN: [&str; 3] = ["Lambda", "SecretsManager", "StepFunctions"];
/// The placeholder that moto gets for a value of a skipped resource. It passes moto's checks for an
/// ARN, and counts as unknown wherever it is read, because it contains a dynamic reference.
const PLACEHOLDER: &str = "arn:aws:moto:::{{resolve:skipped}}";
/// A type that moto skips. The resource is then reported as not checked.
const SKIPPED: &str = "Tidegate::Skipped";
const METHOD: &str = "AWS::ApiGateway::Method";
/// The longest name of a type, as in AWS.
const KIND_BYTES_MAX: usize = 204;
/// The longest chain of `DependsOn` that is followed.
const CHAIN_MAX: usize = 100;

/// The type of each resource, by logical ID.
type Kinds = BTreeMap<String, String>;

/// Repairs a template. Returns whether moto needs the result instead of the original text.
pub(super) fn repair(template: &mut Value) -> bool {
    let original = template.clone();
    let Some(old) = original.get("Resources").and_then(Value::as_mapping) else { return false };
    let mut kinds = Kinds::new();
    for (id, resource) in old {
        if let Some(id) = id.as_str() {
            kinds.insert(id.to_owned(), resource_type(resource).to_owned());
        }
    }
    repair_references(template, &kinds);

    let Some(Value::Mapping(new)) = template.get_mut("Resources") else { return true };
    for (id, resource) in &mut *new {
        repair_resource(id, resource);
    }
    skip_empty_deployments(old, new);
    sort_by_dependencies(old, new);

    // Mappings are equal even if their order differs.
    let is_reordered = !new.keys().eq(old.keys());
    is_reordered || *template != original || has_nested_function(template)
}

/// Replaces the functions in `value`, at any depth, that moto cannot evaluate.
fn repair_references(value: &mut Value, kinds: &Kinds) {
    // moto does not evaluate this argument, and takes an empty one for us-east-1.
    if let Some(region) = value.get("Fn::GetAZs")
        && matches!(region.get("Ref").unwrap_or(region).as_str(), Some("" | "AWS::Region"))
    {
        *value = ('a'..='d').map(|zone| substitution(format!("${{AWS::Region}}{zone}"))).collect();
        return;
    }
    if let Some(name) = referenced_name(value)
        && let Some(pattern) = replacement(&name, kinds)
    {
        *value = substitution(pattern);
        return;
    }

    match value.get_mut("Fn::Sub") {
        Some(Value::String(pattern)) => *pattern = repaired_pattern(pattern, None, kinds),
        Some(Value::Sequence(arguments)) => {
            if let [Value::String(pattern), rest @ ..] = arguments.as_mut_slice() {
                *pattern = repaired_pattern(pattern, rest.first(), kinds);
            }
        }
        _ => {}
    }
    match value {
        Value::Sequence(items) => items.iter_mut().for_each(|item| repair_references(item, kinds)),
        Value::Mapping(members) => {
            members.values_mut().for_each(|member| repair_references(member, kinds));
        }
        _ => {}
    }
}

/// Returns `ID` or `ID.ATTRIBUTE` if `value` is a call of `Ref` or `Fn::GetAtt`.
fn referenced_name(value: &Value) -> Option<String> {
    let argument = value.get("Ref").or(value.get("Fn::GetAtt"))?;
    let parts: Option<Vec<&str>> = as_list(argument).iter().map(Value::as_str).collect();
    Some(parts?.join("."))
}

/// Returns the pattern for `Fn::Sub` that replaces `ID` or `ID.ATTRIBUTE`, if moto needs one.
fn replacement(name: &str, kinds: &Kinds) -> Option<String> {
    let (id, attribute) = name.split_once('.').unwrap_or((name, ""));
    let kind = kinds.get(id).filter(|kind| kind.len() <= KIND_BYTES_MAX)?.as_str();
    let is_ref = attribute.is_empty();
    if is_ref && kind == "AWS::Events::EventBus" {
        return Some(format!("${{{id}.Name}}"));
    }
    if SAME_AS_REF.contains(&Attribute { kind, name: attribute }) {
        return Some(format!("${{{id}}}"));
    }

    let (service, type_name) = kind.strip_prefix("AWS::")?.split_once("::")?;
    let support = SUPPORT.iter().find(|support| support.service == service)?;
    let is_skipped = !support.created.contains(&type_name);
    if is_skipped && (!is_ref || REF_IS_ARN.contains(&service)) {
        return Some(PLACEHOLDER.into());
    }
    None
}

/// Applies [`replacement`] to each `${NAME}` in a pattern that is not one of its own `variables`.
fn repaired_pattern(pattern: &str, variables: Option<&Value>, kinds: &Kinds) -> String {
    let mut repaired = String::new();
    for piece in pattern.split_inclusive('}') {
        if let Some(unclosed) = piece.strip_suffix('}')
            && let Some((literal, name)) = unclosed.rsplit_once("${")
            && variables.is_none_or(|variables| variables.get(name).is_none())
            && let Some(replacement) = replacement(name, kinds)
        {
            repaired.push_str(literal);
            repaired.push_str(&replacement);
        } else {
            repaired.push_str(piece);
        }
    }
    repaired
}

/// Returns a call of `Fn::Sub`.
fn substitution(pattern: String) -> Value {
    Mapping::from_iter([("Fn::Sub".into(), pattern.into())]).into()
}

/// Adds the optional properties that moto requires, or skips a resource that it cannot create.
fn repair_resource(id: &Value, resource: &mut Value) {
    match resource_type(resource) {
        "AWS::Lambda::EventSourceMapping" | "AWS::Lambda::Permission" => {
            let has_placeholder = |name| property_json(resource, name).contains(PLACEHOLDER);
            if has_placeholder("FunctionName") || has_placeholder("EventSourceArn") {
                skip(resource);
            }
        }
        "AWS::ApiGateway::RestApi" => set_default(resource, "Properties", "Name", id.clone()),
        METHOD => {
            // moto drops an integration's role, and then requires one for S3.
            let integration = property_json(resource, "Integration");
            if integration.is_empty() || integration.contains(":s3:") {
                skip(resource);
            }
            set_default(resource, "Properties", "AuthorizationType", "NONE".into());
            if let Some(properties) = resource.get_mut("Properties") {
                set_default(properties, "Integration", "IntegrationHttpMethod", "".into());
                set_default(properties, "Integration", "Uri", "".into());
            }
        }
        _ => {}
    }
}

/// Returns an unevaluated property as JSON, which is empty if the resource does not have it.
fn property_json(resource: &Value, name: &str) -> String {
    let value = get_path(resource, &["Properties", name]);
    value.and_then(|value| serde_json::to_string(value).ok()).unwrap_or_default()
}

/// Sets `parent[member][key]` if `member` is a mapping without that key.
fn set_default(parent: &mut Value, member: &str, key: &str, value: Value) {
    if let Some(Value::Mapping(members)) = parent.get_mut(member) {
        members.entry(key.into()).or_insert(value);
    }
}

/// Makes moto skip a resource.
fn skip(resource: &mut Value) {
    if let Some(kind) = resource.get_mut("Type") {
        *kind = SKIPPED.into();
    }
}

/// Skips the API deployments if the `old` resources define methods, but moto finds none in the
/// `new` ones. moto ignores an API's `Body`, and cannot deploy an API without methods.
fn skip_empty_deployments(old: &Mapping, new: &mut Mapping) {
    let is_method = |resource: &Value| resource_type(resource) == METHOD;
    let defines_methods = |resource: &Value| {
        is_method(resource)
            || !property_json(resource, "Body").is_empty()
            || !property_json(resource, "BodyS3Location").is_empty()
    };
    if new.values().any(is_method) || !old.values().any(defines_methods) {
        return;
    }
    for resource in new.values_mut() {
        if resource_type(resource) == "AWS::ApiGateway::Deployment" {
            skip(resource);
        }
    }
}

/// Puts each resource after its dependencies, because moto ignores `DependsOn` in change sets.
fn sort_by_dependencies(old: &Mapping, new: &mut Mapping) {
    let mut unsorted = std::mem::take(new);
    // Log groups come first. A custom resource invokes its function, which would otherwise take the
    // name of a declared log group.
    for (id, resource) in old {
        if resource_type(resource) == "AWS::Logs::LogGroup" {
            move_with_dependencies(id, &mut unsorted, new, 0);
        }
    }
    for id in old.keys() {
        move_with_dependencies(id, &mut unsorted, new, 0);
    }
}

/// Moves a resource's dependencies, and then the resource, to the end of `sorted`.
fn move_with_dependencies(id: &Value, unsorted: &mut Mapping, sorted: &mut Mapping, depth: usize) {
    let Some(resource) = unsorted.swap_remove(id) else { return };
    if depth < CHAIN_MAX
        && let Some(dependencies) = resource.get("DependsOn")
    {
        for dependency in as_list(dependencies) {
            move_with_dependencies(dependency, unsorted, sorted, depth + 1);
        }
    }
    sorted.insert(id.clone(), resource);
}

/// Returns whether a function's argument is another function. moto cannot read that in YAML's
/// short form, such as `!Base64 {Fn::Sub: ...}`, so it needs the template in the long form.
fn has_nested_function(value: &Value) -> bool {
    match value {
        Value::Sequence(items) => items.iter().any(has_nested_function),
        Value::Mapping(members) => members.iter().any(|(key, member)| {
            let is_function = key.as_str().is_some_and(|key| key.starts_with("Fn::"));
            (is_function && member.is_mapping()) || has_nested_function(member)
        }),
        _ => false,
    }
}
