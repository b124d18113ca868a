//! Translates the resources of AWS Organizations: SCPs, RCPs, and the positions of accounts.
//!
//! A *guardrail* is an SCP or an RCP. A *node* is a root, an organizational unit or an account.

use tidegate_policy::PolicyKind;

pub(super) use self::{hierarchy::Hierarchy, report::report};
use super::{
    attributes::{first_string, string, strings, versions},
    state::{Entry, ObjectId, ObjectKind, Property, State},
    transition::{Declarations, Transition},
};
use crate::{
    resource::Resource,
    value::{Text, Value},
};

mod hierarchy;
mod report;

/// A policy type of AWS Organizations that limits access.
#[derive(Clone, Copy, PartialEq, Eq)]
struct GuardrailType {
    kind: PolicyKind,
    /// Its name in the API.
    name: &'static str,
}

const SCP: GuardrailType =
    GuardrailType { kind: PolicyKind::ServiceControl, name: "SERVICE_CONTROL_POLICY" };
const RCP: GuardrailType =
    GuardrailType { kind: PolicyKind::ResourceControl, name: "RESOURCE_CONTROL_POLICY" };

/// The policy types that are known not to limit access.
const HARMLESS_TYPES: [&str; 3] = ["TAG_POLICY", "BACKUP_POLICY", "AISERVICES_OPT_OUT_POLICY"];

/// The ID of the SCP that allows everything, which AWS attaches to each new node.
const FULL_ACCESS_ID: &str = "p-FullAWSAccess";

impl GuardrailType {
    fn from_name(name: &Text) -> Option<Self> {
        [SCP, RCP].into_iter().find(|candidate| name.known() == Some(candidate.name))
    }
}

/// One version of an SCP or RCP.
#[derive(Clone, Copy)]
struct Guardrail<'a> {
    kind: PolicyKind,
    document: &'a Text,
}

impl<'a> Guardrail<'a> {
    /// Returns the policy with this ID, unless it is missing or has another type.
    fn find(state: &'a State, id: &Text) -> Option<Self> {
        let object = policy_object(id);
        let kind = GuardrailType::from_name(state.get(&object, Property::Exists)?)?.kind;
        Some(Self { kind, document: state.get(&object, Property::Document)? })
    }
}

fn node(id: &Text) -> ObjectId {
    ObjectId::new(None, ObjectKind::OrganizationNode, id)
}

/// Returns the pseudo-node that has the settings of the whole organization.
fn settings_node() -> ObjectId {
    node(&"organization".into())
}

fn policy_object(id: &Text) -> ObjectId {
    ObjectId::new(None, ObjectKind::OrganizationPolicy, id)
}

/// Returns `true` if a resource defines, attaches or disables policies that can limit access and
/// are not guardrails, such as an `S3_POLICY`.
pub(super) fn has_unmodeled_policy(resource: &Resource, transition: &Transition<'_>) -> bool {
    let mut types = Vec::new();
    for attributes in versions(resource) {
        match resource.kind.as_str() {
            "aws_organizations_policy" => types.extend(first_string(attributes, &["type"])),
            "aws_organizations_policy_attachment" => {
                let policy = policy_object(&string(attributes, "policy_id"));
                for state in transition.states() {
                    types.extend(state.get(&policy, Property::Exists).cloned());
                }
            }
            "aws_organizations_organization" => {
                let enabled = |version: &Value| strings(version, "enabled_policy_types");
                let kept = resource.after.as_ref().map_or_default(enabled);
                types.extend(enabled(attributes).into_iter().filter(|name| !kept.contains(name)));
            }
            _ => {}
        }
    }
    types.iter().any(|name| {
        let is_harmless = name.known().is_some_and(|name| HARMLESS_TYPES.contains(&name));
        !is_harmless && GuardrailType::from_name(name).is_none()
    })
}

/// Adds what one version of a resource declares. Returns `false` if it is not modeled here.
pub(super) fn declare(
    resource: &Resource,
    attributes: &Value,
    declarations: &mut Declarations,
) -> bool {
    if resource.is_data && resource.kind != "aws_organizations_policy" {
        return false;
    }
    let id = first_string(attributes, &["policy_id", "id"])
        .unwrap_or_else(|| resource.address.as_str().into());

    match resource.kind.as_str() {
        "aws_organizations_policy" => {
            let policy = policy_object(&id);
            let type_name = first_string(attributes, &["type"]).unwrap_or_else(|| SCP.name.into());
            let document = string(attributes, "content");
            declarations.manage(Entry::single(&policy, Property::Exists, type_name));
            declarations.manage(Entry::single(&policy, Property::Document, document));
        }
        "aws_organizations_policy_attachment" => {
            let target = node(&string(attributes, "target_id"));
            declarations.manage(Entry::link(&target, Property::AttachedPolicies, id));
        }
        "aws_organizations_account" | "aws_organizations_organizational_unit" => {
            let parent = string(attributes, "parent_id");
            declarations.manage(Entry::single(&node(&id), Property::Parent, parent));
        }
        "aws_organizations_organization" => {
            let settings = settings_node();
            for name in strings(attributes, "enabled_policy_types") {
                declarations.manage(Entry::link(&settings, Property::EnabledPolicyTypes, name));
            }
        }
        _ => return false,
    }
    true
}
