//! The policies in effect for one member, level by level.

use tidegate_base::AccountId;
use tidegate_model::organization::{ControlPolicy, ControlPolicyType, Target};
use tidegate_policy::PolicyKind;

use super::tree::{Entry, LIST_POLICIES};
use crate::{
    context::PageContext,
    html::Html,
    node::{ConsoleError, OrganizationRead, OrganizationSnapshot},
    policy_view,
};

pub(super) struct AccountPolicies {
    pub(super) account: Entry,
    /// Empty for the management account, which no policy limits.
    pub(super) types: Vec<PoliciesOfType>,
}

pub(super) struct PoliciesOfType {
    pub(super) title: &'static str,
    /// How the levels combine, or why none is shown.
    pub(super) note: String,
    /// The root, units and account, each with the ID and name of its policies.
    pub(super) levels: Vec<(Entry, Vec<(String, String)>)>,
}

pub(super) struct Document {
    pub(super) policy: ControlPolicy,
    pub(super) listing: Html,
}

/// Returns the policies of the member that the query names, if there is one.
pub(super) fn of_selected_account(
    ctx: &PageContext<'_>,
    snapshot: &OrganizationSnapshot,
) -> Option<AccountPolicies> {
    let id: AccountId = ctx.query("account").parse().ok()?;
    let account = Entry::new(snapshot, Target::Account(snapshot.state.member(id)?));
    let types = if id == snapshot.state.management_account() {
        Vec::new()
    } else {
        ControlPolicyType::ALL.map(|policy_type| of_type(snapshot, id, policy_type)).into()
    };
    Some(AccountPolicies { account, types })
}

fn of_type(
    snapshot: &OrganizationSnapshot,
    account: AccountId,
    policy_type: ControlPolicyType,
) -> PoliciesOfType {
    let (title, rule) = match policy_type {
        ControlPolicyType::ServiceControl => (
            "Service control policies",
            "They limit the account’s principals. A request needs an Allow at every level, and no \
             Deny.",
        ),
        ControlPolicyType::ResourceControl => (
            "Resource control policies",
            "They limit access to the account’s resources. A Deny at any level denies a request.",
        ),
    };
    let levels = snapshot.state.policies_in_effect(account, policy_type);
    let may_list = |id: String| snapshot.is_allowed(LIST_POLICIES, &id, Some(policy_type));
    if !levels.iter().all(|level| may_list(level.target.id())) {
        let note = ConsoleError::missing_permission(LIST_POLICIES).message;
        return PoliciesOfType { title, note, levels: Vec::new() };
    }
    let note = if levels.is_empty() { "This policy type is not enabled." } else { rule };
    let levels = levels.into_iter().map(|level| {
        let policies = level.policies.iter().map(|policy| (policy.id.clone(), policy.name.clone()));
        (Entry::new(snapshot, level.target), policies.collect())
    });
    PoliciesOfType { title, note: note.to_owned(), levels: levels.collect() }
}

pub(super) async fn document(
    ctx: &PageContext<'_>,
    snapshot: &OrganizationSnapshot,
    id: &str,
) -> Result<Document, ConsoleError> {
    let authorized = ctx.node.organization(OrganizationRead::Policy(id.to_owned())).await?;
    let missing = || ConsoleError::new("NoSuchEntity", "The policy was not found.");
    let policy = authorized.and(snapshot.state.policy(id)).ok_or_else(missing)?.clone();
    let kind = match policy.policy_type() {
        ControlPolicyType::ServiceControl => PolicyKind::ServiceControl,
        ControlPolicyType::ResourceControl => PolicyKind::ResourceControl,
    };
    let listing = policy_view::document(ctx, &policy.document, kind);
    Ok(Document { policy, listing })
}
