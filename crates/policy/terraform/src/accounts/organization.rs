//! Translates the resources of AWS Organizations: SCPs, RCPs, and the positions of accounts.
//!
//! A *guardrail* is an SCP or an RCP. A *node* is a root, an organizational unit or an account.

use tidegate_policy::PolicyKind;

pub(super) use self::{hierarchy::Hierarchy, report::report};
use super::{
    attributes::{first_string, string, strings},
    state::{Entry, ObjectId, ObjectKind, Property, State},
    transition::Declarations,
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
