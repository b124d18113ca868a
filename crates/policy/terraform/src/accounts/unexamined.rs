//! Reports the changes that can affect access, and that the snapshots do not express.
//!
//! Some types affect access as a whole, such as an access key. In any other type, `embedded` looks
//! for attributes with a policy or an access control list.

use std::collections::BTreeMap;

use tidegate_base::AccountId;
use tidegate_policy_analysis::review::{Change, UnexaminedChange};

use self::rules::RULES;
use super::{
    attributes::{first_string, is_created, json, policy},
    organization::has_unmodeled_policy,
    state::{ObjectId, ObjectKind},
    transition::Transition,
};
use crate::{
    resource::Resource,
    value::{Text, Value},
};

mod acl;
mod embedded;
mod rules;

/// Returns an unexamined change. An acceptance is bound to `content`, unless a part of that can be
/// anything.
pub(super) fn new(resource: &Resource, reason: &str, content: &Text) -> UnexaminedChange {
    let content = if content.is_arbitrary() { None } else { Some(content.render()) };
    UnexaminedChange { content, ..undetermined(resource, reason) }
}

/// Returns an unexamined change whose content is not known.
pub(super) fn undetermined(resource: &Resource, reason: &str) -> UnexaminedChange {
    UnexaminedChange { address: resource.address.clone(), reason: reason.to_owned(), content: None }
}

/// Adds the changes of the resources that `transition` does not model completely.
pub(super) fn report(transition: &Transition<'_>, change: &mut Change) {
    let all = transition.resources.iter().map(|planned| planned.resource);
    let destroyed: Vec<_> = all.clone().filter(|resource| resource.after.is_none()).collect();
    let created: Vec<_> = all.filter(|resource| resource.before.is_none()).collect();

    for planned in &transition.resources {
        let resource = planned.resource;
        if deletes_its_replacement(resource) {
            let reason =
                "with `create_before_destroy`, destroying the old object also deletes the new one";
            change.unexamined.push(undetermined(resource, reason));
        }
        let is_modeled = planned.is_modeled && !has_unmodeled_policy(resource, transition);
        if is_modeled || is_unchanged(resource, &created, &destroyed) {
            continue;
        }

        if let Some(reason) = reason_for_type(resource, transition) {
            let old = settings_object(resource.before.as_ref());
            let new = settings_object(resource.after.as_ref());
            let content = json::to_text(&Value::List(vec![old, new]));
            change.unexamined.push(self::new(resource, reason, &content));
        } else if resource.after.is_some() || is_policy_of_survivor(resource, &destroyed) {
            change.unexamined.extend(embedded::changes(resource));
        }
    }
}

/// Returns `true` for a policy, attachment or membership that is created again before it is
/// destroyed. Both are the same object in AWS, so it ends up deleted, although the plan shows it.
fn deletes_its_replacement(resource: &Resource) -> bool {
    let (Some(before), Some(Value::Object(after))) = (&resource.before, &resource.after) else {
        return false;
    };
    if !resource.is_created_first || !is_part_of_another(resource) {
        return false;
    }
    let mut identifiers = after.iter().filter(|(name, value)| {
        value.text().is_some() && !matches!(name.as_str(), "id" | "policy")
    });
    identifiers.all(|(name, value)| before.get(name) == value)
}

/// Returns `true` for a policy, attachment or membership, which a new resource can overwrite.
fn is_part_of_another(resource: &Resource) -> bool {
    ["_policy", "_attachment", "_membership"].iter().any(|end| resource.kind.ends_with(end))
}

/// Returns `true` if a resource keeps its settings, or only moves to another address.
fn is_unchanged(resource: &Resource, created: &[&Resource], destroyed: &[&Resource]) -> bool {
    // A recreated credential has a new secret, and a recreated stack reads its template again.
    let is_issued = RULES.credential_types.matches(&resource.kind)
        || RULES.template_types.matches(&resource.kind);
    if is_issued && is_created(resource) {
        return false;
    }
    match (&resource.before, &resource.after) {
        (None, _) => destroyed.iter().any(|old| has_same_settings(old, resource)),
        // Terraform can destroy it after its successor is written, which deletes both.
        (_, None) if is_part_of_another(resource) => false,
        (_, None) => created.iter().any(|new| has_same_settings(resource, new)),
        _ => has_same_settings(resource, resource),
    }
}

/// Returns `true` if `new` is after the plan what `old` was before it.
fn has_same_settings(old: &Resource, new: &Resource) -> bool {
    if old.kind != new.kind || old.account != new.account {
        return false;
    }
    let before = settings(old.before.as_ref());
    let after = settings(new.after.as_ref());
    after.iter().all(|(name, value)| before.get(name).map_or(value.is_empty(), |old| old == value))
}

/// Returns the attributes that can affect access, in a comparable form. An unset one is empty.
fn settings(attributes: Option<&Value>) -> BTreeMap<&str, Text> {
    let mut settings = BTreeMap::new();
    for (name, value) in attributes.and_then(Value::as_object).into_iter().flatten() {
        if !RULES.incidental_attributes.matches(name) {
            settings.insert(name.as_str(), comparable(value));
        }
    }
    settings
}

fn settings_object(attributes: Option<&Value>) -> Value {
    json::object(settings(attributes).into_iter().map(|(name, text)| (name, text.into())))
}

fn comparable(value: &Value) -> Text {
    let text = match value.text() {
        // The canonical form sorts lists, but their order matters to the functions of a template.
        Some(text) if !has_template_function(&text) => json::canonical(&text),
        _ => json::to_text(value),
    };
    if matches!(text.known(), Some("null" | "[]" | "{}")) { Text::default() } else { text }
}

fn has_template_function(text: &Text) -> bool {
    let Some(template) = json::parse(text) else { return false };
    json::keys(&template).iter().any(|key| key.starts_with("Fn::"))
}

/// Returns `true` if a destroyed resource is the policy of something that is not destroyed.
fn is_policy_of_survivor(resource: &Resource, destroyed: &[&Resource]) -> bool {
    if !resource.kind.ends_with("_policy") && !resource.kind.ends_with("_lock") {
        return false;
    }
    let references = settings(resource.before.as_ref());
    let short_type = resource.kind.strip_prefix("aws_").unwrap_or(&resource.kind);
    let service = short_type.split('_').next().unwrap_or_default();

    for other in destroyed {
        let Some(attributes) = &other.before else { continue };
        if other.kind == resource.kind || !other.kind.contains(service) {
            continue;
        }
        let mut identifiers =
            ["id", "arn", "name"].into_iter().filter_map(|name| first_string(attributes, &[name]));
        if identifiers.any(|id| references.values().any(|reference| *reference == id)) {
            return false;
        }
    }
    true
}

/// Returns the reason to report a changed resource because of its type.
fn reason_for_type(resource: &Resource, transition: &Transition<'_>) -> Option<&'static str> {
    let kind = resource.kind.as_str();
    if RULES.credential_types.matches(kind) {
        let is_issued = issues_credentials(resource, resource.after.as_ref()?, transition);
        return is_issued
            .then_some("it issues credentials for an existing user; check who gets them");
    }
    if RULES.template_types.matches(kind) {
        // A stack needs capabilities to create IAM resources, whose deletion can remove a `Deny`.
        let had_iam = resource.before.iter().any(|old| !old.get("capabilities").items().is_empty());
        let is_relevant = resource.after.is_some() || had_iam;
        return is_relevant
            .then_some("the resources and policies in its template are not examined");
    }
    if RULES.grant_types.matches(kind) {
        let is_relevant = !is_harmless_grant(resource, resource.after.as_ref()?, transition);
        return is_relevant.then_some("it grants access without a policy, which is not examined");
    }
    if has_unmodeled_policy(resource, transition) {
        return Some("this type of organization policy can limit access, and is not examined");
    }
    let is_control =
        RULES.access_control_types.matches(kind) && !RULES.harmless_types.matches(kind);
    is_control.then_some("its type can affect access, and is not examined")
}

/// Returns `true` for active credentials of a user that exists before the plan.
fn issues_credentials(resource: &Resource, after: &Value, transition: &Transition<'_>) -> bool {
    let name = first_string(after, &["user", "user_name", "username"]).unwrap_or_default();
    let user = ObjectId::new(Some(resource.account), ObjectKind::User, &name);
    let is_new_user = transition.created.contains(&user) && !transition.exported.exists(&user);
    !is_new_user && after.get("status").known_str() != Some("Inactive")
}

fn is_harmless_grant(resource: &Resource, after: &Value, transition: &Transition<'_>) -> bool {
    match resource.kind.as_str() {
        // A new provider admits no one until a trust policy names it.
        "aws_iam_saml_provider" | "aws_iam_openid_connect_provider" => {
            let id = first_string(after, &["url", "name"]).unwrap_or_default();
            let prefix = id.known_prefix().trim_start_matches("https://");
            let mut documents = transition.before.entries().map(|entry| &entry.value);
            resource.before.is_none()
                && !documents.any(|document| policy::names_identity_provider(document, prefix))
        }
        // A grant within the account is harmless.
        "aws_kms_grant"
        | "aws_lakeformation_permissions"
        | "aws_lambda_layer_version_permission" => {
            let grantee =
                first_string(after, &["grantee_principal", "principal"]).unwrap_or_default();
            grantee.known() == Some("IAM_ALLOWED_PRINCIPALS")
                || grantee.known() == Some(resource.account.as_str())
                || AccountId::in_arn(grantee.known_prefix()) == Some(resource.account)
        }
        _ => false,
    }
}
