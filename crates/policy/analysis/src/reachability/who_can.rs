//! Finds the principals that can perform an action on a resource, among the account's principals
//! and those named in the resource-based policy. The result for one principal is a *row*.

use std::sync::Arc;

use super::{
    caller::{self, Caller, CallerKind},
    compare::{literal_glob, resource_policy},
    documents::DocumentCache,
    prove::{Outcome, Proof},
    symbolic::{StatementMatch, Verdict, resource_glob},
    witness::Witness,
};
use crate::{
    glob::Glob,
    snapshot::{Account, Unknown},
};
use serde_json::json;
use tidegate_base::AccountId;
use tidegate_policy::{
    CompiledPolicy, PolicyDocument, PolicyKind, PolicySet, PolicySource, PolicyType, Request,
    StatementEffect, authorize,
};

mod evaluator;
mod facts;
mod organization;

use evaluator::AccessEvaluator;
pub use organization::who_can_in_organization;

/// The action and resource to analyze.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    /// An action, or a pattern with `*` and `?`.
    pub action: &'a str,
    /// A resource ARN, or a pattern with `*` and `?`.
    pub resource: &'a str,
    /// The resource-based policy. `None` if there is none, or if the resource matches roles in the
    /// account, whose trust policies are used.
    pub policy: Option<&'a Arc<CompiledPolicy>>,
    /// The account that owns the resource. Defaults to the account in the ARN, then to the analyzed
    /// account.
    pub owner: Option<AccountId>,
    /// Whether `owner` is only a guess, from which no facts about the resource follow.
    pub is_owner_assumed: bool,
    /// Whether access always requires an allow in the resource-based policy, as it does for KMS
    /// keys.
    pub policy_must_allow: bool,
    /// Whether `policy` is `None` because it was not given. Where access requires an allow in that
    /// policy, it is then assumed to allow.
    pub is_policy_unknown: bool,
}

impl<'a> Target<'a> {
    /// Creates a target with no resource-based policy and the default owner.
    pub fn new(action: &'a str, resource: &'a str) -> Self {
        Self {
            action,
            resource,
            policy: None,
            owner: None,
            is_owner_assumed: false,
            policy_must_allow: false,
            is_policy_unknown: false,
        }
    }

    /// Returns the account that owns the resource, if it is given or in the ARN.
    pub fn known_owner(&self) -> Option<AccountId> {
        self.owner.or_else(|| AccountId::in_arn(self.resource))
    }

    /// Returns `true` if only trust policies can allow the requests.
    pub fn is_only_roles(&self) -> bool {
        let action = self.action.to_ascii_lowercase();
        action.starts_with("sts:assumerole")
            || (action.starts_with("sts:") && self.resource.contains(":role/"))
    }
}

/// One principal's access to the target.
#[derive(Clone, Debug)]
pub struct PrincipalAccess {
    pub caller: Caller,
    /// The ARN of the account's role that this result is about, if its trust policy was used.
    pub role: Option<String>,
    pub verdict: Verdict,
    /// The result for the claim that the principal has no access. If it is unknown, `verdict` is an
    /// upper bound.
    pub outcome: Outcome,
    /// An allowed request, if the claim is refuted.
    pub witness: Option<Witness>,
    /// The statements that grant access, without those that provably allow no request.
    pub grants: Vec<StatementMatch>,
    /// Whether access also requires an allow in the caller's own account. That account's policies
    /// are unknown and assumed to allow.
    pub requires_caller_account_allow: bool,
    /// Whether access also requires an allow in the resource's policy, which is unknown and assumed
    /// to allow.
    pub requires_resource_policy_allow: bool,
    /// The missing or invalid policy that makes the outcome unknown.
    pub unknown: Option<Unknown>,
}

impl PrincipalAccess {
    fn new(caller: Caller, verdict: Verdict) -> Self {
        Self {
            caller,
            role: None,
            outcome: if verdict == Verdict::Never { Outcome::Proved } else { Outcome::Unknown },
            verdict,
            witness: None,
            grants: Vec::new(),
            requires_caller_account_allow: false,
            requires_resource_policy_allow: false,
            unknown: None,
        }
    }

    fn unknown(caller: Caller, reason: Unknown) -> Self {
        Self { unknown: Some(reason), ..Self::new(caller, Verdict::Always) }
    }

    /// Records the result of the search for an allowed request.
    pub(super) fn set_proof(&mut self, proof: &Proof) {
        self.outcome = proof.outcome();
        self.witness = proof.witness().cloned();
        if self.outcome == Outcome::Proved {
            self.verdict = Verdict::Never;
            self.grants.clear();
        }
    }
}

/// Returns each principal's access to `target`.
///
/// The account's principals come first, in order: root user, users, roles. Other principals named
/// in the resource-based policy follow, including wildcards. A role is evaluated once for an
/// arbitrary session name and once for each session that the policy names. If a result's `caller`
/// represents several principals, the result applies to all of them. A principal
/// outside the account that no result represents is proved to have no access.
///
/// If the target includes STS actions on roles of the account, there is one such list for each
/// role, evaluated with its trust policy.
pub fn who_can(account: &Account, target: &Target<'_>) -> Vec<PrincipalAccess> {
    let mut rows = who_can_while(account, target, &|| true);
    add_foreign_access(account, target, &mut rows);
    rows
}

/// Adds the members that RCPs keep out of `rows`, if the target also matches resources of other
/// accounts. The RCPs do not govern those.
fn add_foreign_access(account: &Account, target: &Target<'_>, rows: &mut Vec<PrincipalAccess>) {
    // The objects of one bucket have one owner.
    let container = target.resource.split('/').next().unwrap_or_default();
    let has_any_owner = target.known_owner().is_none() && container.contains(['*', '?']);
    if !(has_any_owner && target.is_policy_unknown && rcps_may_deny(account, target.action)) {
        return;
    }

    for foreign in access_in_other_account(account, target, &|| true) {
        let is_same = |row: &PrincipalAccess| row.caller.name == foreign.caller.name;
        let is_listed = rows.iter().any(|row| is_same(row) && row.outcome != Outcome::Proved);
        if foreign.outcome != Outcome::Proved && !is_listed {
            rows.retain(|row| !is_same(row));
            rows.push(foreign);
        }
    }
}

/// Returns `true` if a deny in one of the account's RCPs lists an action that matches `action`.
fn rcps_may_deny(account: &Account, action: &str) -> bool {
    let action = Glob::new(&action.to_ascii_lowercase());
    let rcps = account.resource_control.iter().flatten();
    rcps.flat_map(|policy| policy.statements())
        .filter(|statement| statement.effect == StatementEffect::Deny)
        .flat_map(|statement| &statement.actions.patterns)
        .any(|pattern| Glob::new(pattern).intersects(&action))
}

/// Returns the access of the account's members to the matching resources of some other account.
fn access_in_other_account(
    account: &Account,
    target: &Target<'_>,
    should_continue: &dyn Fn() -> bool,
) -> Vec<PrincipalAccess> {
    let Some(other) = caller::unmentioned_account([], &[account.id]) else { return Vec::new() };
    let mut rows =
        who_can_while(account, &Target { owner: Some(other), ..*target }, should_continue);
    rows.retain(|row| row.caller.principal.account == Some(account.id));
    rows
}

/// Like [`who_can`], but stops once `should_continue` returns `false`. The remaining principals are
/// returned with an unknown outcome and no grants. The account's RCPs apply to every resource that
/// has no known owner.
pub fn who_can_while(
    account: &Account,
    target: &Target<'_>,
    should_continue: &dyn Fn() -> bool,
) -> Vec<PrincipalAccess> {
    let owner = target.known_owner().unwrap_or(account.id);
    let uses_trust = target.policy.is_none()
        && owner == account.id
        && Glob::new(&target.action.to_ascii_lowercase()).intersects(&Glob::new("sts:*"));
    let resource = Glob::new(target.resource);
    let is_target = |role: &str| uses_trust && resource.covers(&literal_glob(role));
    let roles: Vec<_> = account.known_trust().filter(|(role, _)| is_target(role)).collect();
    let targeted = account.roles().filter(|role| is_target(role));
    let unknown_trust: Vec<_> = targeted.filter_map(|role| unknown_access(account, role)).collect();

    let mut documents = DocumentCache::default();
    let mut rows = Vec::new();
    // The known trust policies may not govern all of the target's requests.
    if roles.is_empty() || !target.is_only_roles() || !unknown_trust.is_empty() {
        let assumed = assumed_policy(account, target, owner);
        let target = Target { policy: target.policy.or(assumed.as_ref()), ..*target };
        let resource = target_glob(account, &target);
        rows =
            AccessEvaluator::new(account, &target, resource, &mut documents, should_continue).run();
        if assumed.is_some() {
            mark_assumed_policy(&mut rows);
        } else {
            rows.extend(unknown_trust);
        }
    }

    for (role, trust) in roles {
        let target = Target { resource: role, policy: Some(trust), ..*target };
        let mut evaluator = AccessEvaluator::new(
            account,
            &target,
            literal_glob(role),
            &mut documents,
            should_continue,
        );
        for row in evaluator.run() {
            rows.push(PrincipalAccess { role: Some(role.clone()), ..row });
        }
    }

    // A wildcard also matches the roles of other accounts, so "nobody" must be true of those too.
    if target.is_policy_unknown
        && target.known_owner().is_none()
        && target.is_only_roles()
        && rows.iter().all(|row| row.outcome == Outcome::Proved)
    {
        return access_in_other_account(account, target, should_continue);
    }
    rows
}

/// Parses the target's resource pattern for the members of `account`.
fn target_glob(account: &Account, target: &Target<'_>) -> Glob {
    let root = account.members.first().map_or("", |member| &*member.arn);
    resource_glob(&target.action.to_ascii_lowercase(), target.resource, root)
}

/// Replaces the grants of an [`assumed_policy`] with the requirement that the real one allows.
fn mark_assumed_policy(rows: &mut Vec<PrincipalAccess>) {
    rows.retain(|row| row.caller.kind != CallerKind::Anonymous);
    for row in rows {
        row.grants.retain(|grant| grant.policy_type == PolicyType::Identity);
        row.requires_resource_policy_allow = row.outcome != Outcome::Proved;
    }
}

/// Returns a result for anyone's access to `role`, if its trust policy is unknown.
fn unknown_access(account: &Account, role: &str) -> Option<PrincipalAccess> {
    let reason = account.trust(role).err()?;
    let anyone = Caller::any_in_account(CallerKind::AnyAccount, "*", account.id);
    Some(PrincipalAccess {
        role: Some(role.to_owned()),
        ..PrincipalAccess::unknown(anyone, reason)
    })
}

/// Returns the most that the target's policy can grant, if it is unknown and must allow. For
/// another account's resource, third parties are of no interest.
fn assumed_policy(
    account: &Account,
    target: &Target<'_>,
    owner: AccountId,
) -> Option<Arc<CompiledPolicy>> {
    let is_foreign = owner != account.id;
    let must_allow = is_foreign || target.policy_must_allow || target.is_only_roles();
    if !(target.is_policy_unknown && must_allow) {
        return None;
    }
    let principal = if is_foreign { account.id.as_str() } else { "*" };
    let principal = json!({ "AWS": principal });
    resource_policy(&json!({
        "Effect": "Allow", "Principal": principal, "Action": "*", "Resource": "*",
    }))
}

/// Returns `true` if `request` needs an allow in a resource policy that `set` lacks, and would be
/// allowed with one.
pub fn depends_on_resource_policy(set: &PolicySet, request: &Request<'_>) -> bool {
    let must_allow = request.is_cross_account()
        || request.resource_facts.is_some_and(|facts| facts.policy_must_allow);
    // IAM's resources have no policies.
    let resource = resource_policy(&json!({
        "Effect": "Allow", "Principal": "*", "NotAction": "iam:*", "Resource": "*",
    }));
    must_allow
        && set.resource.is_none()
        && authorize(&PolicySet { resource, ..set.clone() }, request).is_allowed()
}

/// Builds the policy set for a caller whose own account is unknown and assumed to allow everything.
pub(crate) fn foreign_set(
    policy: Option<&Arc<CompiledPolicy>>,
    account: &Account,
    owner: AccountId,
    resource: &str,
) -> PolicySet {
    let all: Vec<Arc<CompiledPolicy>> = allow_all_policy().into_iter().collect();
    PolicySet {
        identity: all.clone(),
        session: Some(all),
        resource: policy.cloned(),
        resource_control: if owner == account.id {
            account.resource_control_for(resource)
        } else {
            Vec::new()
        },
        ..PolicySet::default()
    }
}

/// Returns an allow-all policy, used in place of unknown policies.
pub(crate) fn allow_all_policy() -> Option<Arc<CompiledPolicy>> {
    let text = r#"{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "*",
        "Resource": "*"}}"#;
    let document = PolicyDocument::parse(text, PolicyKind::Identity).ok()?;
    Some(Arc::new(CompiledPolicy::compile(PolicySource::Session(0), &document)))
}

#[cfg(test)]
mod tests;
