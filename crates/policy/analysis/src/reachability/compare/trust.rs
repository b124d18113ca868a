//! Compares two versions of a role's trust policy.

use std::{collections::BTreeSet, sync::Arc};

use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::{
    CompiledPolicy, PolicyDocument, PolicyKind, PolicySet, Principal, PrincipalBlock,
    internals::{CompiledStatement, PrincipalMatch},
};

use super::{
    CompareScope, Comparer, Comparison, SearchLimit, Versions, accounts::changed_tags, compare,
    isolate_policy,
};
use crate::{
    cases::PrincipalSpec,
    reachability::{references::uses_resource_tags, who_can::foreign_set},
    snapshot::{Account, Member, Unknown},
};

/// A role's trust policy in the old and in the new account.
pub(super) struct TrustChange<'a> {
    /// The ARN of the role.
    pub(super) arn: &'a str,
    accounts: Versions<&'a Account>,
    /// `None` in a version that lacks the role, and in both versions if either policy is unknown.
    policies: Versions<Option<&'a Arc<CompiledPolicy>>>,
    pub(super) documents: Vec<PolicyDocument>,
    pub(super) is_changed: bool,
    /// True if no statement can apply to a user or a role, as for most roles of a large account.
    pub(super) is_only_for_services: bool,
}

impl<'a> TrustChange<'a> {
    pub(super) fn new(accounts: Versions<&'a Account>, arn: &'a str) -> Self {
        let policies = if unknown_trust(accounts, arn).is_some() {
            Versions { old: None, new: None }
        } else {
            accounts.map(|account| account.trust(arn).ok())
        };
        let documents: Vec<_> =
            policies.iter().flatten().filter_map(|policy| policy.document()).collect();
        let is_changed = policies.map(|policy| policy.map(|policy| policy.text())).differ();
        let is_only_for_services = documents.len() == policies.iter().flatten().count()
            && documents.iter().all(names_only_services);
        Self { arn, accounts, policies, documents, is_changed, is_only_for_services }
    }

    /// Iterates over the versions of the trust policy that exist.
    pub(super) fn policies(&self) -> impl Iterator<Item = &'a Arc<CompiledPolicy>> + use<'a> {
        self.policies.into_iter().flatten()
    }

    fn statements(&self) -> impl Iterator<Item = &'a CompiledStatement> + use<'a> {
        self.policies().flat_map(|policy| policy.statements())
    }

    /// Returns the policies that decide whether a caller from outside can assume the role.
    pub(super) fn outsider_sets(&self) -> Versions<PolicySet> {
        self.accounts
            .zip_with(self.policies, |owner, trust| foreign_set(trust, owner, owner.id, self.arn))
    }

    /// Restricts `scope` to the requests that the trust policy governs.
    pub(super) fn restrict(&self, scope: CompareScope) -> CompareScope {
        CompareScope {
            owner: Some(self.accounts.new.id),
            policy_must_allow: true,
            resource: Some(self.arn.to_owned()),
            service: Some("sts"),
            ..scope
        }
    }

    /// Compares whom the versions trust. What they waive is compared only for principals other than
    /// the account's members, whose own policies are known.
    ///
    /// `member_names` has the ARNs and the unique IDs of those members.
    pub(super) fn compare(
        &self,
        member_names: &Arc<BTreeSet<Arc<str>>>,
        comparer: Comparer<'_>,
    ) -> Comparison {
        let isolate = |policy| isolate_policy(policy, PolicyKind::Trust);
        let sets = self.policies.map(|policy| policy.map_or_default(isolate));
        let owner = Some(self.accounts.new.id);
        let scope = self.restrict(CompareScope::all_callers(&sets.old, &sets.new, owner));

        // No other principal can have the unique ID of a member.
        let ids = member_names.iter().filter(|name| !name.starts_with("arn:")).cloned().collect();
        let mut total = comparer.compare(sets.as_ref(), &scope.clone().except(&Arc::new(ids)));

        let waived = comparer.compare_waivers(sets.as_ref(), &scope.except(member_names));
        total.merge_overlapping(waived);
        total
    }

    /// Compares whether the caller of an [`outsider_scope`] can assume the role.
    pub(super) fn compare_outsider(&self, scope: &CompareScope) -> Comparison {
        let sets = self.outsider_sets();
        let mut comparison = compare(&sets.old, &sets.new, &self.restrict(scope.clone()));

        let role = self.accounts.map(|account| account.member(self.arn));
        let is_retagged = role.both().is_some_and(|role| !changed_tags(role).is_empty());
        if is_retagged && sets.iter().flat_map(PolicySet::all).any(uses_resource_tags) {
            comparison.merge(Comparison::unknown(SearchLimit::Attributes));
        }
        comparison
    }

    /// Returns `true` if a statement of either version can apply to `principal`.
    pub(super) fn matches(&self, principal: &Principal) -> bool {
        self.statements().any(|statement| widest_match(statement, principal).is_some())
    }

    /// Returns `true` if either version names `member` other than by its account.
    pub(super) fn names(&self, member: &Member) -> bool {
        self.statements().any(|statement| {
            widest_match(statement, &member.principal) > Some(PrincipalMatch::Account)
        })
    }
}

/// Returns `true` if every statement names only services and identity providers.
fn names_only_services(document: &PolicyDocument) -> bool {
    document.statements().iter().all(|statement| match &statement.principals {
        PrincipalBlock::Principal(listed) => {
            listed.iter().all(|(kind, _)| matches!(&**kind, "Service" | "Federated"))
        }
        PrincipalBlock::NotPrincipal(_) | PrincipalBlock::None => false,
    })
}

/// Matches `principal` as if it had a boundary, with which a `NotPrincipal` matches the most.
fn widest_match(statement: &CompiledStatement, principal: &Principal) -> Option<PrincipalMatch> {
    let has_boundary = true;
    statement.match_principal(principal, has_boundary)
}

/// Returns the reason why a role's trust policies cannot be compared. A policy that neither version
/// has, as a policy directory permits, is not part of the comparison.
pub(super) fn unknown_trust(accounts: Versions<&Account>, role: &str) -> Option<Unknown> {
    if !accounts.iter().any(|account| account.resource_policies.contains_key(role)) {
        return None;
    }
    for account in accounts {
        if let Err(reason) = account.trust(role)
            && account.member(role).is_some()
        {
            return Some(reason);
        }
    }
    None
}

/// Returns the scope of the caller `name`, unless it is malformed or in a compared account.
pub(super) fn outsider_scope(
    name: &str,
    is_compared: impl Fn(AccountId) -> bool,
) -> Option<CompareScope> {
    let partition = ArnRef::parse(name).map_or("aws", |arn| arn.partition);
    let principal = PrincipalSpec::new(name).principal().ok()?.in_partition(partition);
    if principal.account.is_some_and(is_compared) {
        return None;
    }
    Some(CompareScope::for_arn(principal))
}
