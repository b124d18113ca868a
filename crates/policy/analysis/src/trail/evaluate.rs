//! Reduces the policies for a caller and an action to one formula for each snapshot.

use std::sync::Arc;

use serde_json::json;
use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::{
    CompiledPolicy, PolicySet, Principal, ResourceFacts, internals::Key, wildcard_matches,
};

use super::{
    OldAndNew,
    callers::LoggedCaller,
    policies::{Scope, stored_policy},
    report::Reason,
};
use crate::{
    glob::Glob,
    reachability::{
        Formula, SymbolicRequest, Unknowns,
        compare::{literal_glob, resource_policy},
        documents::{DocumentCache, policies},
        symbolic::evaluate_symbolic_with,
        who_can::allow_all_policy,
    },
    review::Placeholders,
    snapshot::{ANY_SESSION, Account, Member, Snapshot},
    used_keys,
};

/// One snapshot's decision for a caller and an action, for any resource and context.
#[derive(Debug)]
pub(super) struct SymbolicDecision {
    /// The condition under which the action is allowed.
    pub(super) allowed: Formula,
    pub(super) principal: Principal,
    /// The attributes of the principal that the snapshot does not determine.
    pub(super) unknowns: Unknowns,
    pub(super) has_known_tags: bool,
    /// The resource's account, unless it is only assumed.
    pub(super) owner: Option<AccountId>,
    pub(super) resource_facts: ResourceFacts,
    /// The policies that test `aws:ResourceAccount`, if the owner is only assumed.
    owner_tests: Vec<Arc<CompiledPolicy>>,
}

impl SymbolicDecision {
    fn has_same_owner_tests(&self, other: &Self) -> bool {
        let own = self.owner_tests.iter().map(|policy| policy.text());
        own.eq(other.owner_tests.iter().map(|policy| policy.text()))
    }
}

/// A caller that is in one of a snapshot's accounts.
#[derive(Clone, Copy)]
struct KnownCaller<'a> {
    account: &'a Account,
    member: &'a Member,
}

/// Evaluates both snapshots symbolically.
///
/// A policy outside the snapshots must have allowed the call, and is assumed not to change. A
/// policy that allows everything takes its place.
#[derive(Debug)]
pub(super) struct Evaluator<'a> {
    snapshots: OldAndNew<&'a Snapshot>,
    documents: DocumentCache,
    allow_all_identity: Vec<Arc<CompiledPolicy>>,
    allow_all_resource: Option<Arc<CompiledPolicy>>,
}

impl<'a> Evaluator<'a> {
    pub(super) fn new(snapshots: OldAndNew<&'a Snapshot>) -> Self {
        let grant = json!({"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*"});
        Self {
            snapshots,
            documents: DocumentCache::default(),
            allow_all_identity: allow_all_policy().into_iter().collect(),
            allow_all_resource: resource_policy(&grant),
        }
    }

    /// Returns the decision of each snapshot, or the reason why they cannot be compared.
    pub(super) fn evaluate(
        &mut self,
        scope: &Scope<'_>,
        caller: &LoggedCaller<'_>,
    ) -> Result<OldAndNew<SymbolicDecision>, Reason> {
        let is_deleted = caller.member.old.is_some() && caller.member.new.is_none();
        // The caller may only be missing from an incomplete export.
        if is_deleted && caller.principal.account.is_some_and(|id| self.may_lack_members(id)) {
            return Err(Reason::UnknownPrincipal);
        }
        self.check_owner(scope, caller)?;

        let old = self.evaluate_snapshot(self.snapshots.old, scope, caller, caller.member.old)?;
        let mut new =
            self.evaluate_snapshot(self.snapshots.new, scope, caller, caller.member.new)?;
        if is_deleted {
            new.allowed = Formula::False;
        } else if !old.has_same_owner_tests(&new) {
            // The change may matter only for an owner other than the assumed one.
            return Err(Reason::MissingDetail);
        }
        Ok(OldAndNew { old, new })
    }

    /// Checks that the snapshots know enough about the account that owns the resource.
    fn check_owner(&self, scope: &Scope<'_>, caller: &LoggedCaller<'_>) -> Result<(), Reason> {
        let had_owner = self.snapshots.old.accounts.contains_key(&scope.owner);
        let has_owner = self.snapshots.new.accounts.contains_key(&scope.owner);
        if caller.member.old.is_none() && !had_owner {
            return Err(Reason::UnknownPrincipal);
        }
        let may_lack_trust_policy =
            scope.action.starts_with("sts:") && self.may_lack_members(scope.owner);
        if had_owner != has_owner || may_lack_trust_policy {
            return Err(Reason::UnknownPolicy);
        }
        Ok(())
    }

    /// Returns `true` if a user or role of the account can exist although a snapshot lacks it.
    fn may_lack_members(&self, id: AccountId) -> bool {
        let OldAndNew { old, new } = self.snapshots;
        let old_omitted = old.accounts.get(&id).map(|account| &account.omitted);
        let new_omitted = new.accounts.get(&id).map(|account| &account.omitted);
        old_omitted != new_omitted || old.unread.contains_key(&id) || new.unread.contains_key(&id)
    }

    /// Evaluates one snapshot, in which the caller is `member`.
    fn evaluate_snapshot(
        &mut self,
        snapshot: &Snapshot,
        scope: &Scope<'_>,
        caller: &LoggedCaller<'_>,
        member: Option<&Member>,
    ) -> Result<SymbolicDecision, Reason> {
        let principal = member.map_or(&caller.principal, |member| &member.principal);
        let session = scope.session.as_deref().unwrap_or(ANY_SESSION);
        let principal = Member::new("", principal.clone()).with_session_name(session).principal;
        let account = principal.account.and_then(|id| snapshot.accounts.get(&id));
        let known = account.zip(member).map(|(account, member)| KnownCaller { account, member });

        let set = self.policy_set(snapshot, scope, caller, known)?;
        let unknowns = if known.is_some_and(|known| !known.account.is_organization_unknown) {
            Unknowns::Entity
        } else if caller.is_account_only {
            Unknowns::Identity
        } else {
            Unknowns::Attributes
        };

        let mut decision = SymbolicDecision {
            allowed: self.formula(&set, scope, &principal, unknowns),
            principal,
            unknowns,
            has_known_tags: known.is_some_and(has_known_tags),
            owner: None,
            resource_facts: ResourceFacts::default(),
            owner_tests: Vec::new(),
        };
        if scope.is_owner_assumed {
            decision.owner_tests = policies(&set).filter(|p| tests_owner(p)).cloned().collect();
        } else {
            decision.owner = Some(scope.owner);
            decision.resource_facts =
                snapshot.accounts.get(&scope.owner).map_or_default(Account::resource_facts);
        }
        Ok(decision)
    }

    /// Collects the policies of the caller and of the resource.
    fn policy_set(
        &self,
        snapshot: &Snapshot,
        scope: &Scope<'_>,
        caller: &LoggedCaller<'_>,
        known: Option<KnownCaller<'_>>,
    ) -> Result<PolicySet, Reason> {
        let mut set = match known {
            Some(KnownCaller { account, member }) => {
                account.policy_set(member, None).map_err(|_| Reason::UnknownPolicy)?
            }
            None => PolicySet { identity: self.allow_all_identity.clone(), ..PolicySet::default() },
        };

        let resource = scope.policy_resource.unwrap_or_default();
        let owner = snapshot.accounts.get(&scope.owner);
        set.resource_control = owner.map_or_default(|owner| owner.resource_control_for(resource));

        let is_cross_account = caller.principal.account != Some(scope.owner);
        if let Some(policy) = stored_policy(snapshot, scope.owner, resource) {
            let policy = policy.compiled().map_err(|_| Reason::UnknownPolicy)?;
            // The caller may or may not be a user or role that the policy names.
            if caller.is_account_only && names_member_of(policy, &caller.name) {
                return Err(Reason::UnknownPrincipal);
            }
            set.resource = Some(Arc::clone(policy));
        } else if scope.policy_resource.is_none() && is_cross_account {
            set.resource.clone_from(&self.allow_all_resource);
        }

        if policies(&set).any(|policy| Placeholders::is_arbitrary(policy.text())) {
            return Err(Reason::UnknownPolicy);
        }
        Ok(set)
    }

    /// Returns the condition under which `set` allows the scope's action.
    fn formula(
        &mut self,
        set: &PolicySet,
        scope: &Scope<'_>,
        principal: &Principal,
        unknowns: Unknowns,
    ) -> Formula {
        // Key policies and trust policies must allow a call even within their own account.
        let needs_resource_policy =
            scope.action.starts_with("kms:") || scope.action.starts_with("sts:");
        let request = SymbolicRequest {
            resource_account: Some(scope.owner),
            policy_must_allow: needs_resource_policy && scope.policy_resource.is_some(),
            open: unknowns,
            ..SymbolicRequest::new(principal, &scope.action, "*")
        };

        self.documents.load(set);
        let action = literal_glob(&scope.action);
        let any_resource = Glob::new("*");
        evaluate_symbolic_with(&self.documents, set, &request, (&action, &any_resource)).formula()
    }
}

fn tests_owner(policy: &Arc<CompiledPolicy>) -> bool {
    used_keys::keys(policy).any(|key| *key == Key::ResourceAccount)
}

/// Returns `true` if one of the policy's principals is a user, role or session of `account`.
fn names_member_of(policy: &CompiledPolicy, account: &str) -> bool {
    let Some(document) = policy.document() else { return true };
    let mut arns = document.aws_principals().filter_map(ArnRef::parse);
    arns.any(|arn| arn.account == account && arn.resource != "root")
}

/// Returns `true` if the input has the caller's tags, and no session tag can override them.
fn has_known_tags(KnownCaller { account, member }: KnownCaller<'_>) -> bool {
    // Details that omit the unique ID may omit the tags too.
    if member.has_unknown_id() && member.principal.tags.is_empty() {
        return false;
    }
    let is_role = member.is_any_session();
    !is_role || account.trust(&member.arn).is_ok_and(|trust| !may_allow_session_tags(trust))
}

fn may_allow_session_tags(trust: &CompiledPolicy) -> bool {
    trust.statements().iter().any(|statement| {
        let actions = &statement.actions;
        actions.negated
            || actions.patterns.iter().any(|pattern| wildcard_matches(pattern, "sts:tagsession"))
    })
}
