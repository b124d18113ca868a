//! Translates the permission sets of IAM Identity Center into declarations.
//!
//! AWS creates a role for a permission set in each account that it is assigned to. One role in the
//! provider's account stands in for all of those.

use super::{Translator, entity_arn};
use crate::{
    accounts::{
        attributes::{first_string, string, text, versions},
        state::{Entry, ObjectKind, Property},
    },
    resource::Resource,
    value::{Text, Value},
};

/// The prefix of a role that stands in for a permission set. No real name contains a tilde.
pub(crate) const PERMISSION_SET_PREFIX: &str = "permission-set~";

/// The name that AWS gives to a permission set's inline policy.
const INLINE_POLICY_NAME: &str = "AwsSSOInlinePolicy";

/// Adds what one version of a resource declares. Returns `false` if it is not modeled here.
pub(super) fn declare(translator: &mut Translator<'_>, all: &[Resource]) -> bool {
    let Translator { resource, attributes, .. } = *translator;
    let Some(type_name) = resource.kind.strip_prefix("aws_ssoadmin_") else { return false };
    let Some(set_arn) = first_string(attributes, &["permission_set_arn", "arn"]) else {
        return false;
    };
    let role_name = text::prefixed(PERMISSION_SET_PREFIX, &permission_set_name(&set_arn, all));

    let (property, values) = match type_name {
        "permission_set" => {
            let arn = entity_arn(resource, ObjectKind::Role, &Text::default(), &role_name);
            (Property::Exists, vec![arn])
        }
        "permission_set_inline_policy" => {
            (Property::InlinePolicies, vec![string(attributes, "inline_policy")])
        }
        "managed_policy_attachment" | "customer_managed_policy_attachment" => {
            (Property::AttachedPolicies, policy_arns(resource, attributes))
        }
        "permissions_boundary_attachment" => {
            let Some(block) = attributes.get("permissions_boundary").items().first() else {
                return false;
            };
            (Property::Boundary, policy_arns(resource, block))
        }
        _ => return false,
    };

    let role = translator.refer(ObjectKind::Role, &role_name);
    for value in values {
        translator.declarations.manage(match property {
            Property::AttachedPolicies => Entry::link(&role, property, value),
            Property::InlinePolicies => {
                Entry::named(&role, property, INLINE_POLICY_NAME.into(), value)
            }
            _ => Entry::single(&role, property, value),
        });
    }
    true
}

/// Returns the name of a permission set, or its ID if the plan does not have it.
fn permission_set_name(arn: &Text, all: &[Resource]) -> Text {
    all.iter()
        .filter(|resource| resource.kind == "aws_ssoadmin_permission_set")
        .flat_map(versions)
        .find(|set| string(set, "arn") == *arn)
        .and_then(|set| first_string(set, &["name"]))
        .unwrap_or_else(|| text::base_name(arn))
}

/// Returns the policies that a block refers to, by name or by ARN.
fn policy_arns(resource: &Resource, block: &Value) -> Vec<Text> {
    let mut arns = Vec::new();
    for reference in block.get("customer_managed_policy_reference").items() {
        let path = string(reference, "path");
        let name = string(reference, "name");
        arns.push(entity_arn(resource, ObjectKind::Policy, &path, &name));
    }
    arns.extend(first_string(block, &["managed_policy_arn"]));
    arns
}
