//! Rewrites the resource properties that moto would deploy differently from AWS.
//!
//! Tidegate reads policies and references from the client's own text, so moto's copy of the
//! template can go without those that moto mishandles.

use aws_lc_rs::digest::{SHA256, digest};
use serde_json::json;
use tidegate_gateway_protocol::Scope;
use tidegate_yaml::{Mapping, Value};

use super::{
    functions::{Functions, Parameters},
    policies::is_policy,
    references::is_reference,
    tree::resources,
};

/// The entry in a nested stack's parameters that stands in for its name, which is random.
pub(super) const NESTED_NAME: &str = "Tidegate::StackName";

/// The property with the name of a resource. CloudFormation generates a name if it is absent.
struct NameRule {
    kind: &'static str,
    property: &'static str,
    chars_max: usize,
}

/// The types for which moto can generate a name that is too long.
const NAME_RULES: [NameRule; 8] = [
    NameRule { kind: "AWS::Events::Rule", property: "Name", chars_max: 64 },
    NameRule { kind: "AWS::IAM::InstanceProfile", property: "InstanceProfileName", chars_max: 128 },
    NameRule { kind: "AWS::IAM::ManagedPolicy", property: "ManagedPolicyName", chars_max: 128 },
    NameRule { kind: "AWS::IAM::Role", property: "RoleName", chars_max: 64 },
    NameRule { kind: "AWS::IAM::User", property: "UserName", chars_max: 64 },
    NameRule { kind: "AWS::Lambda::Function", property: "FunctionName", chars_max: 64 },
    NameRule { kind: "AWS::SNS::Topic", property: "TopicName", chars_max: 256 },
    NameRule { kind: "AWS::SQS::Queue", property: "QueueName", chars_max: 80 },
];
/// The length of a generated name's two hyphens and its suffix.
const ADDED_CHARS: usize = 15;

/// The types of policies that moto creates. It skips the others.
const CREATED_POLICIES: [&str; 3] =
    ["AWS::IAM::ManagedPolicy", "AWS::IAM::Policy", "AWS::Lambda::Permission"];

/// Adapts the resources of a template. Returns whether any has changed.
pub(super) fn adapt(template: &mut Value, scope: Scope<'_>, parameters: &Parameters) -> bool {
    let functions = Functions::new(template, scope, parameters);
    let mut adapter = Adapter { functions, parameters };
    let mut changes = Vec::new();
    for (id, resource) in resources(template) {
        if let Some(logical_id) = id.as_str()
            && let Some(properties) = adapter.properties(logical_id, resource)
        {
            changes.push((logical_id.to_owned(), properties));
        }
    }

    let is_changed = !changes.is_empty();
    for (id, properties) in changes {
        if let Some(section) = template.get_mut("Resources")
            && let Some(Value::Mapping(resource)) = section.get_mut(&id)
        {
            resource.insert("Properties".into(), properties.into());
        }
    }
    is_changed
}

/// Returns the name that the generated names of a stack's resources start with.
pub(super) fn stack_name(parameters: &Parameters) -> &str {
    let name = parameters.get(NESTED_NAME).or(parameters.get("AWS::StackName"));
    name.and_then(Option::as_deref).unwrap_or_default()
}

struct Adapter<'a> {
    functions: Functions<'a>,
    parameters: &'a Parameters,
}

impl<'a> Adapter<'a> {
    /// Returns a resource's new properties, or `None` if moto gets them as they are.
    fn properties(&mut self, logical_id: &str, resource: &'a Value) -> Option<Mapping> {
        let kind = resource.get("Type")?.as_str()?;
        let old = resource.get("Properties").unwrap_or(&Value::Null);

        // moto fails to remove a resource that it skips, once an update has changed its properties.
        let is_skipped_policy = is_policy(kind) && !CREATED_POLICIES.contains(&kind);
        if is_skipped_policy || (is_reference(kind) && self.cannot_use_http(old)) {
            return Some(Mapping::new());
        }

        let mut new = if old.is_null() {
            Mapping::new()
        } else if kind.starts_with("AWS::SNS::") {
            self.with_literal_protocols(old).as_mapping()?.clone()
        } else {
            old.as_mapping()?.clone()
        };
        if let Some(rule) = NAME_RULES.iter().find(|rule| rule.kind == kind)
            && let Some(name) = self.replacement_name(rule, logical_id, old)
        {
            if kind == "AWS::IAM::User" {
                // moto ignores the other properties, and fails to update a user that has a name.
                new.retain(|key, _| key == "Path");
            }
            new.insert(rule.property.into(), serde_json::from_value(name).ok()?);
        }
        // moto cannot change a profile's role, and does not know the roles outside the stack.
        if kind == "AWS::IAM::InstanceProfile" {
            new.insert("Roles".into(), Value::Sequence(Vec::new()));
        }
        // moto fails on `AWS::NoValue` in this list.
        if kind == "AWS::IAM::Role"
            && let Some(Value::Sequence(policies)) = new.get_mut("Policies")
        {
            policies.retain(|policy| policy.get("Fn::If").is_none() && policy.get("Ref").is_none());
        }

        let is_changed = !new.is_empty() && old.as_mapping() != Some(&new);
        is_changed.then_some(new)
    }

    /// Returns whether these properties are known not to be those of an HTTP subscription. One that
    /// may use HTTP must keep its protocol, which is checked later.
    fn cannot_use_http(&mut self, properties: &'a Value) -> bool {
        let is_safe_protocol = match properties.get("Protocol") {
            Some(protocol) => {
                let name = self.functions.text(protocol);
                name.is_some_and(|name| !name.to_ascii_lowercase().starts_with("http"))
            }
            None => true,
        };
        // A function could supply another protocol.
        let is_literal = |key: &Value| key.as_str().is_some_and(|key| !key.starts_with("Fn::"));
        is_safe_protocol && properties.as_mapping().is_some_and(|all| all.keys().all(is_literal))
    }

    /// Replaces each `Protocol` whose value is known with a literal, which moto cannot misread.
    fn with_literal_protocols(&mut self, value: &'a Value) -> Value {
        match value {
            Value::Sequence(items) => {
                items.iter().map(|item| self.with_literal_protocols(item)).collect()
            }
            Value::Mapping(members) => {
                let mut replaced = Mapping::new();
                for (key, member) in members {
                    let member = if key == "Protocol"
                        && let Some(protocol) = self.functions.text(member)
                    {
                        Value::String(protocol)
                    } else {
                        self.with_literal_protocols(member)
                    };
                    replaced.insert(key.clone(), member);
                }
                replaced.into()
            }
            other => other.clone(),
        }
    }

    /// Returns an expression for a resource's name if it has none, and moto's would be wrong.
    fn replacement_name(
        &mut self,
        rule: &NameRule,
        logical_id: &str,
        properties: &'a Value,
    ) -> Option<serde_json::Value> {
        if properties.get(rule.property).is_some_and(|name| !self.functions.is_absent(name)) {
            return None;
        }
        let mut text = |property: &str| self.functions.text(properties.get(property)?);
        let is_fifo = text("FifoQueue").or_else(|| text("FifoTopic")).as_deref() == Some("true");

        let stack = stack_name(self.parameters);
        let is_too_long = stack.len() + logical_id.len() + ADDED_CHARS > rule.chars_max;
        let is_nested = self.parameters.contains_key(NESTED_NAME);
        // moto gives a topic a new name at each update, and leaves the references to the old one.
        let is_topic = rule.kind == "AWS::SNS::Topic";
        if !(is_too_long || is_nested || is_fifo || is_topic) {
            return None;
        }
        let extension = if is_fifo { ".fifo" } else { "" };
        Some(generated_name(stack, logical_id, rule.chars_max, extension))
    }
}

/// Returns an expression for `STACK-ID-SUFFIX`, with both names cut evenly. The suffix has a part
/// of the stack's ID, so an update keeps it and a new stack of the same name does not.
fn generated_name(stack: &str, id: &str, chars_max: usize, extension: &str) -> serde_json::Value {
    let available = chars_max - ADDED_CHARS - extension.len();
    let reserved_for_id = id.len().min(available / 2);
    let stack_chars = stack.len().min(available - reserved_for_id);
    let id_chars = available - stack_chars;
    // The hash keeps two IDs apart that are equal after the cut.
    let hash = hex::encode(digest(&SHA256, id.as_bytes()));
    let prefix = format!("{stack:.stack_chars$}-{id:.id_chars$}-{hash:.5}");

    // A stack's ID ends with `stack/NAME/UUID`.
    let uuid = json!({"Fn::Select": [2, {"Fn::Split": ["/", {"Ref": "AWS::StackId"}]}]});
    let random = json!({"Fn::Select": [0, {"Fn::Split": ["-", uuid]}]});
    json!({"Fn::Join": ["", [prefix, random, extension]]})
}
