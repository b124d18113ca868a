//! Principals in trust and resource policies: checked and resolved to unique ids on write, and
//! displayed with their current names. A role's own Raft group resolves those of its account.
//!
//! A development cluster also accepts the principals of accounts that it does not have, such as a
//! vendor's. If such an account is created later, its users and roles are matched by name, like
//! those in a seed, until the policy is written again.

mod services;

use std::collections::{BTreeMap, BTreeSet};

use tidegate_base::{AccountId, ArnRef};
use tidegate_model::{
    AccountState, Command, EntityKind, GroupState, Rejection,
    command::Effect,
    ids::entity_of,
    record::{Role, TrustedPrincipal},
    registered_resource::{Registration, ResourcePolicy},
    trusted::{account_of, is_bound_by_name, is_entity},
};
use tidegate_policy::{PolicyDocument, PolicyKind, expand_account_principals, rename_principals};

use crate::{ServiceError, View};

/// A principal in a trust policy that does not exist, as far as a view shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnknownPrincipal {
    /// A name under `amazonaws.com` that is not an AWS service.
    Service(String),
    /// An account that the directory does not list. A newer view might list it.
    Account(String),
}

impl From<UnknownPrincipal> for Rejection {
    fn from(principal: UnknownPrincipal) -> Self {
        match principal {
            UnknownPrincipal::Service(name) => Self::invalid_principal("SERVICE", &name).with_hint(
                "(not a known AWS service; name your own services in a domain of your own)",
            ),
            UnknownPrincipal::Account(name) => Self::invalid_principal("AWS", &name).with_hint(
                "(this cluster has no such account; create it first. Only a development cluster \
                 accepts the principals of other accounts)",
            ),
        }
    }
}

/// Returns an unknown service or account in the trust policy that `command` writes.
///
/// The serving node checks this and `apply` does not: a Raft group cannot read the directory, and
/// the list of services differs between builds. Seeds are therefore exempt.
pub fn find_unknown_principal(view: &View, command: &Command) -> Option<UnknownPrincipal> {
    let text = command.effects().into_iter().find_map(|effect| {
        let Effect::SetsTrustPolicy { document, .. } = effect else { return None };
        Some(document)
    })?;
    let policy = PolicyDocument::parse(text, PolicyKind::Trust).ok()?;
    if let Some(name) = policy.service_principals().find(|name| services::is_unknown(name)) {
        return Some(UnknownPrincipal::Service(name.to_owned()));
    }
    let name = policy.aws_principals().find(|name| is_in_unknown_account(view, name))?;
    Some(UnknownPrincipal::Account(name.to_owned()))
}

/// Returns true if a principal is, or belongs to, an account that the directory does not list.
fn is_in_unknown_account(view: &View, name: &str) -> bool {
    let account = name.parse().ok().or_else(|| account_of(name));
    account.is_some_and(|account| view.directory.account(account).is_none())
}

/// A principal that a stored policy names, and whose account the cluster does not have.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OutsidePrincipal {
    /// The ARN of the role or resource that has the policy.
    pub resource: String,
    /// The account ID or ARN, as it was written.
    pub principal: String,
}

/// Returns the outside principals of all trust policies and resource policies. It parses each one.
pub fn outside_principals(view: &View) -> BTreeSet<OutsidePrincipal> {
    let mut all = BTreeSet::new();
    let mut add = |resource: &str, text: &str, kind: PolicyKind| {
        let Ok(policy) = PolicyDocument::parse(text, kind) else { return };
        for name in policy.aws_principals().filter(|name| is_in_unknown_account(view, name)) {
            all.insert(OutsidePrincipal { resource: resource.into(), principal: name.into() });
        }
    };
    for account in view.directory.accounts().filter_map(|a| view.readable_account(a.account)) {
        for role in account.roles().map(|role| &role.value) {
            let arn = account.arn(EntityKind::Role, &role.path, &role.name);
            add(&arn, &role.trust_policy, PolicyKind::Trust);
        }
    }
    for (_, resource) in view.directory.registered_resources(None) {
        if let Registration { arn, policy: Some(policy), .. } = resource.record() {
            add(arn, &policy.document, PolicyKind::Resource);
        }
    }
    all
}

/// Resolves the principals from other accounts in a trust policy that is about to be written, and
/// stores them in `command`. The role's own Raft group cannot look up other accounts.
pub fn find_principals(view: &View, role_account: AccountId, command: &mut Command) {
    let (text, principals) = match command {
        Command::CreateRole(c) => (&c.trust_policy, &mut c.principals),
        Command::UpdateRole(c) => (&c.trust_policy, &mut c.principals),
        _ => return,
    };
    let Ok(policy) = PolicyDocument::parse(text, PolicyKind::Trust) else { return };
    let others =
        policy.aws_principals().filter(|n| is_entity(n) && account_of(n) != Some(role_account));
    *principals = others.filter_map(|name| bind(view, name)).collect();
}

/// Binds a principal's ARN or unique id to the unique id, if the principal exists. In development
/// mode, a principal of an unknown account is bound to its own ARN.
fn bind(view: &View, name: &str) -> Option<TrustedPrincipal> {
    let is_development = view.directory.cluster().is_some_and(|cluster| cluster.development);
    let id = match account_of(name) {
        Some(_) if is_development && is_in_unknown_account(view, name) => {
            has_principal_type(name).then(|| name.to_owned())?
        }
        Some(account) => view.account(account).ok()?.id_of_principal(name)?,
        None => current_arn(view, name).map(|_| name.to_owned())?,
    };
    Some(TrustedPrincipal { name: name.to_owned(), id })
}

/// Returns true if an ARN is that of a user, role or session. Others cannot exist in any account.
fn has_principal_type(name: &str) -> bool {
    let Some(arn) = ArnRef::parse(name) else { return false };
    let Some((kind, rest)) = arn.resource.split_once('/') else { return false };
    !rest.is_empty()
        && matches!((arn.service, kind), ("iam", "role" | "user") | ("sts", "assumed-role"))
}

/// Binds the principals of a resource policy that is about to replace `old`. The directory cannot
/// look them up. The result names every principal that exists by its ARN.
///
/// A unique id that `old` already has can stay even if its principal was deleted. Otherwise, a
/// deletion would block operations such as `RemovePermission`, which rewrite the whole policy.
///
/// # Errors
///
/// `MalformedPolicyDocument` if a user or role does not exist; `AccountFenced` if this node cannot
/// tell.
pub fn bind_resource_policy(
    view: &View,
    document: &PolicyDocument,
    old: Option<&ResourcePolicy>,
) -> Result<ResourcePolicy, ServiceError> {
    let was_named = |id: &str| {
        old.is_some_and(|old| {
            old.principals.iter().any(|bound| bound.id == id)
                || old.document.contains(&format!("\"{id}\""))
        })
    };
    let names: BTreeSet<&str> = document.aws_principals().filter(|name| is_entity(name)).collect();
    let (mut principals, mut arns) = (Vec::new(), BTreeMap::new());
    for name in names {
        if let Some(account) = account_of(name) {
            view.find_account(account)?;
        } else if let Some(arn) = current_arn(view, name) {
            arns.insert(name, arn);
        } else if was_named(name) {
            continue;
        }
        let bound = bind(view, arns.get(name).map_or(name, String::as_str));
        principals.push(bound.ok_or_else(|| {
            if is_in_unknown_account(view, name) {
                UnknownPrincipal::Account(name.to_owned()).into()
            } else {
                Rejection::invalid_principal("AWS", name)
            }
        })?);
    }
    let document = rename_principals(document.source(), |name| arns.get(name).cloned());
    Ok(ResourcePolicy { document, principals, ..ResourcePolicy::default() })
}

/// Returns the current ARN of a unique id, searching all accounts.
fn current_arn(view: &View, id: &str) -> Option<String> {
    let accounts = view.groups.values().flat_map(GroupState::accounts);
    accounts.filter(|a| a.account().is_some()).find_map(|account| account.name_of_principal(id))
}

/// Returns true if a policy has `bound` this unique id to a principal of an account other than
/// `caller`. Each Raft group's voters choose the ids in its accounts, so an id alone proves nothing
/// across accounts.
pub(crate) fn is_foreign_id(
    view: &View,
    bound: &[TrustedPrincipal],
    caller: AccountId,
    id: &str,
) -> bool {
    let id = entity_of(id);
    let is_in_other_account = || {
        let mut accounts = view.groups.values().flat_map(GroupState::accounts);
        accounts.any(|account| account.id() != caller && account.name_of_principal(id).is_some())
    };
    let mut named = bound.iter().filter(|trusted| entity_of(&trusted.id) == id);
    named.any(|trusted| {
        account_of(&trusted.name).map_or_else(is_in_other_account, |owner| owner != caller)
    })
}

/// Rewrites a policy with the names that `lookup` returns for its `bound` principals.
fn display_policy(
    text: &str,
    bound: &[TrustedPrincipal],
    lookup: impl Fn(&TrustedPrincipal) -> Option<String>,
) -> String {
    if bound.is_empty() {
        return text.to_owned();
    }
    rename_principals(text, |name| {
        lookup(bound.iter().find(|principal| principal.name == name)?).filter(|new| new != name)
    })
}

/// Looks up a bound principal in all accounts of a view. Returns its current ARN, its unique id if
/// it was deleted, or `None` if this node cannot tell.
pub(crate) fn current_name(view: &View, principal: &TrustedPrincipal) -> Option<String> {
    let TrustedPrincipal { name, id } = principal;
    if is_bound_by_name(principal) {
        return Some(name.clone());
    }
    let arn = match account_of(name).map(|account| (account, view.account(account))) {
        None => current_arn(view, id),
        Some((_, Ok(state))) => state.name_of_principal(id),
        // The account exists but is unavailable at this node.
        Some((account, Err(_))) if view.directory.account(account).is_some() => return None,
        Some((_, Err(_))) => None,
    };
    Some(arn.unwrap_or_else(|| id.clone()))
}

/// Returns a role's trust policy for display. Principals in the role's own account appear with
/// their current ARN, or with their unique id if they were deleted. As in AWS, an account ID
/// appears as the ARN of the account's root user.
pub fn display_trust_policy(account: &AccountState, role: &Role) -> String {
    let is_local = |name: &str| account_of(name) == Some(account.id());
    let text =
        display_policy(&role.trust_policy, &role.trusted, |TrustedPrincipal { name, id }| {
            is_local(name).then(|| account.name_of_principal(id).unwrap_or_else(|| id.clone()))
        });
    expand_account_principals(&text, account.partition())
}

/// Returns a role for display. Users and roles of all accounts appear in its trust policy as
/// [`display_trust_policy`] describes.
pub fn display_role(view: &View, role: &Role) -> Role {
    let trust_policy = display_policy(&role.trust_policy, &role.trusted, |p| current_name(view, p));
    Role { trust_policy, ..role.clone() }
}

/// Returns a resource's policy for display, or an empty string if it has none. The principals of
/// all accounts appear as [`display_trust_policy`] describes.
pub fn display_resource_policy(view: &View, resource: &Registration) -> String {
    let Some(policy) = &resource.policy else { return String::new() };
    let text = display_policy(&policy.document, &policy.principals, |p| current_name(view, p));
    let Some(arn) = ArnRef::parse(&resource.arn) else { return text };
    expand_account_principals(&text, arn.partition)
}
