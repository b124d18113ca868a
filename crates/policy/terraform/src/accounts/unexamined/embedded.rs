//! Finds changed policies, templates and access control lists in the attributes of any type.

use std::collections::BTreeSet;

use tidegate_policy_analysis::review::UnexaminedChange;

use super::{acl, rules::RULES, settings_object};
use crate::{
    accounts::{
        attributes::{json, text},
        resource_policies,
    },
    resource::Resource,
    value::{Text, Value},
};

/// The access that one attribute can grant, before or after the plan.
#[derive(Default)]
struct Grants {
    /// Policies and templates, in canonical form.
    policies: BTreeSet<Text>,
    /// The entries for outsiders, if the attribute is an access control list.
    grantees: Vec<Text>,
}

impl Grants {
    fn read(kind: &str, attributes: Option<&Value>, name: &str) -> Self {
        let Some(attributes) = attributes else { return Self::default() };
        let mut policies = BTreeSet::new();
        collect_policies(kind, name, attributes.get(name), &mut policies);
        Self { policies, grantees: acl::outside_grantees(kind, attributes, name) }
    }
}

/// Returns an unexamined change for each attribute whose policies change, or that gains a grantee.
pub(super) fn changes(resource: &Resource) -> Vec<UnexaminedChange> {
    let Resource { kind, before, after, .. } = resource;
    let latest = after.as_ref().or(before.as_ref());
    // The other attributes of such a resource say what it applies to, so a replacement can apply
    // the same policy to something else.
    let is_separate = kind.ends_with("_policy") || kind.ends_with("_acl");
    let is_retargeted = is_separate && resource.is_replaced;
    let target = settings_object(if is_separate { latest } else { None });

    let mut changes = Vec::new();
    for (name, _) in latest.and_then(Value::as_object).into_iter().flatten() {
        if resource_policies::policy_attribute(resource) == Some(name) {
            continue;
        }
        let old = Grants::read(kind, before.as_ref(), name);
        let new = Grants::read(kind, after.as_ref(), name);

        let has_new_policy =
            old.policies != new.policies || (is_retargeted && !new.policies.is_empty());
        let has_new_grantee =
            new.grantees.iter().any(|grantee| is_retargeted || !old.grantees.contains(grantee));
        let reason = if has_new_policy {
            format!("the policy in `{name}` is not examined")
        } else if has_new_grantee {
            format!(
                "`{name}` can grant access to other accounts or the public, and is not examined"
            )
        } else {
            continue;
        };

        let content = Value::List(vec![
            json::list(old.policies),
            json::list(new.policies),
            json::list(new.grantees),
            target.clone(),
        ]);
        changes.push(super::new(resource, &reason, &json::to_text(&content)));
    }
    changes
}

/// Collects the policies and templates in an attribute, and the unknown values that stand for one.
fn collect_policies(kind: &str, name: &str, value: &Value, found: &mut BTreeSet<Text>) {
    match value {
        Value::List(items) => {
            for item in items {
                collect_policies(kind, name, item, found);
            }
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                collect_policies(kind, name, field, found);
            }
        }
        _ => {
            let Some(text) = value.text() else { return };
            if has_policy(&text) || (expects_policy(kind, name) && may_be_policy(&text)) {
                found.insert(json::canonical(&text));
            }
        }
    }
}

fn expects_policy(kind: &str, attribute: &str) -> bool {
    let is_policy_attribute =
        RULES.policy_attributes.matches(attribute) && !RULES.other_policy_types.matches(kind);
    is_policy_attribute || RULES.policy_blocks.get(kind).is_some_and(|block| block == attribute)
}

/// Returns `true` if `text` is, or contains, an IAM policy or a `CloudFormation` template.
fn has_policy(text: &Text) -> bool {
    let Some(document) = json::parse(text) else { return has_policy_keywords(text) };
    let keys = json::keys(&document);
    let strings = json::nested_strings(&document);

    // Firewall rules and data protection policies have statements without an effect.
    let is_policy = keys.contains(&"Statement") && keys.contains(&"Effect");
    let has_iam_type = strings.iter().any(|text| text.known_prefix().starts_with("AWS::IAM::"));
    let is_template = keys.contains(&"AWSTemplateFormatVersion")
        || (has_iam_type && keys.contains(&"Properties"));
    is_policy || is_template || strings.iter().any(has_policy)
}

/// Like [`has_policy`] for text that is not JSON, such as YAML or a script. Its language is not
/// known, so there is nothing to go by but keywords.
fn has_policy_keywords(text: &Text) -> bool {
    let has = |word| has_word(text, word);
    let is_policy = has("Statement") && has("Effect") && has(":");
    is_policy || has("AWSTemplateFormatVersion") || (has("AWS::IAM::") && has("Properties"))
}

/// A weaker test than [`has_policy`], for an attribute that is expected to hold a policy.
fn may_be_policy(text: &Text) -> bool {
    let elements = ["Statement", "Principal"];
    let has_element = match json::parse(text) {
        Some(document) => json::keys(&document).iter().any(|key| elements.contains(key)),
        None => elements.iter().any(|element| has_word(text, element)),
    };
    has_element || text.is_arbitrary()
}

fn has_word(text: &Text, word: &str) -> bool {
    text::known_parts(text).any(|part| part.contains(word))
}
