//! Finds the principals that can perform an action on a resource, among the account's principals
//! and those named in the resource-based policy.

use std::sync::Arc;

use super::{
    caller::{self, Caller, CallerKind},
    compare::{SearchLimit, literal_glob, resource_policy},
    documents::DocumentCache,
    known::KnownResource,
    prove::{Budget, CallerClass, Outcome, Proof, Query, all_classes, allows_witness},
    symbolic::{StatementMatch, SymbolicRequest, Verdict, evaluate_symbolic_with, resource_glob},
    witness::Witness,
};
use crate::{
    glob::Glob,
    snapshot::{Account, Member, Unknown},
};
use serde_json::json;
use tidegate_base::AccountId;
use tidegate_policy::{
    CompiledPolicy, PolicyDocument, PolicyKind, PolicySet, PolicySource, PolicyType, Request,
    StatementEffect, authorize,
};

mod facts;
mod organization;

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
            || action.starts_with("sts:") && self.resource.contains(":role/")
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

    fn set_proof(&mut self, proof: &Proof) {
        (self.outcome, self.witness) = (proof.outcome(), proof.witness().cloned());
        if self.outcome == Outcome::Proved {
            (self.verdict, self.grants) = (Verdict::Never, Vec::new());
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
    let action = Glob::new(&target.action.to_ascii_lowercase());
    let statements = account.resource_control.iter().flatten().flat_map(|p| p.statements());
    let denies = statements.filter(|statement| statement.effect == StatementEffect::Deny);
    let mut denied = denies.flat_map(|statement| &statement.actions.patterns);
    if !(has_any_owner
        && target.is_policy_unknown
        && denied.any(|p| Glob::new(p).intersects(&action)))
    {
        return;
    }
    let owner = caller::unmentioned_account([], &[account.id]);
    for new in who_can_while(account, &Target { owner, ..*target }, &|| true) {
        let is_same = |row: &PrincipalAccess| row.caller.name == new.caller.name;
        if new.outcome != Outcome::Proved
            && new.caller.principal.account == Some(account.id)
            && rows.iter().all(|row| !is_same(row) || row.outcome == Outcome::Proved)
        {
            rows.retain(|row| !is_same(row));
            rows.push(new);
        }
    }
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
    let action = target.action.to_ascii_lowercase();
    let resource = Glob::new(target.resource);
    let uses_trust = target.policy.is_none()
        && owner == account.id
        && Glob::new(&action).intersects(&Glob::new("sts:*"));
    let is_target = |role: &str| uses_trust && resource.covers(&literal_glob(role));
    let roles: Vec<_> = account.known_trust().filter(|(role, _)| is_target(role)).collect();
    let is_only_roles = target.is_only_roles();
    let targeted = account.roles().filter(|role| is_target(role));
    let unknown_trust: Vec<_> = targeted.filter_map(|role| unknown_access(account, role)).collect();
    let (mut documents, mut all) = (DocumentCache::default(), Vec::new());
    if roles.is_empty() || !is_only_roles || !unknown_trust.is_empty() {
        let caller = account.members.first().map_or("", |member| &*member.arn);
        let patterns = (Glob::new(&action), resource_glob(&action, target.resource, caller));
        let assumed = assumed_policy(account, target, owner);
        let (policy, documents) = (target.policy.or(assumed.as_ref()), &mut documents);
        all = AccessEvaluator {
            account,
            target,
            owner,
            known: facts::known_resource(account, target),
            policy,
            patterns,
            documents,
            should_continue,
        }
        .run();
        if assumed.is_some() {
            all.retain(|row| row.caller.kind != CallerKind::Anonymous);
            for row in &mut all {
                row.grants.retain(|grant| grant.policy_type == PolicyType::Identity);
                row.requires_resource_policy_allow = row.outcome != Outcome::Proved;
            }
        } else {
            all.extend(unknown_trust);
        }
    }
    for (role, trust) in roles {
        let target = &Target { resource: role, ..*target };
        let mut evaluator = AccessEvaluator {
            account,
            target,
            owner,
            known: facts::known_resource(account, target),
            policy: Some(trust),
            patterns: (Glob::new(&action), literal_glob(role)),
            documents: &mut documents,
            should_continue,
        };
        let rows = evaluator.run().into_iter();
        all.extend(rows.map(|row| PrincipalAccess { role: Some(role.clone()), ..row }));
    }
    // A wildcard also matches the roles of other accounts, so "nobody" must be true of those too.
    if target.is_policy_unknown
        && target.known_owner().is_none()
        && is_only_roles
        && all.iter().all(|row| row.outcome == Outcome::Proved)
        && let owner @ Some(_) = caller::unmentioned_account([], &[account.id])
    {
        all = who_can_while(account, &Target { owner, ..*target }, should_continue);
        all.retain(|row| row.caller.principal.account == Some(account.id));
    }
    all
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

struct AccessEvaluator<'a> {
    account: &'a Account,
    target: &'a Target<'a>,
    owner: AccountId,
    known: KnownResource,
    policy: Option<&'a Arc<CompiledPolicy>>,
    patterns: (Glob, Glob),
    documents: &'a mut DocumentCache,
    should_continue: &'a dyn Fn() -> bool,
}

impl AccessEvaluator<'_> {
    fn run(&mut self) -> Vec<PrincipalAccess> {
        let account = self.account;
        let document = self.policy.and_then(|policy| policy.document());
        let others = self.named_outsiders(document.as_ref());
        // Outside access is evaluated first, because it matters most if the analysis is stopped.
        let others = self.evaluate_others(others);
        let mut all = Vec::with_capacity(account.members.len());
        for member in &account.members {
            let named = member.named_sessions(&document).into_iter();
            let named: Vec<_> = named.map(|session| member.with_session_name(session)).collect();
            all.extend(
                core::iter::once(member).chain(&named).map(|m| self.evaluate_member(account, m)),
            );
        }
        all.extend(others);
        all
    }

    /// Evaluates a member of the account `home`.
    fn evaluate_member(&mut self, home: &Account, member: &Member) -> PrincipalAccess {
        if !(self.should_continue)() {
            return PrincipalAccess::new(Caller::from_member(member), Verdict::Always);
        }
        let mut set = match home.policy_set(member, self.policy) {
            Ok(set) => set,
            Err(reason) => return PrincipalAccess::unknown(Caller::from_member(member), reason),
        };
        set.resource_control = self.account.resource_control_for(self.target.resource);
        if self.owner != self.account.id {
            set.resource_control.clear();
        }
        let mut access = self.evaluate(&set, Caller::from_member(member), false);
        let Target { action, resource, .. } = *self.target;
        if access.caller.kind == CallerKind::Root && action.eq_ignore_ascii_case("sts:AssumeRole") {
            // STS rejects the root user, whatever the policies allow.
            access.set_proof(&Proof::Proved);
        } else if access.verdict != Verdict::Never || !resource.is_ascii() {
            // Symbolic evaluation does not model how `?` matches characters outside ASCII.
            let (class, budget) =
                (CallerClass::from(access.caller.clone()), Budget::new(self.should_continue));
            access.set_proof(&self.prove(&set, &class, &budget));
            self.retain_possible_grants(&set, &mut access, &[class], &budget);
        }
        access
    }

    /// Returns the principals named in the resource-based policy that are not members or their
    /// sessions.
    fn named_outsiders(&self, document: Option<&PolicyDocument>) -> Vec<Caller> {
        let outside = caller::unmentioned_account(self.policy, &[self.account.id, self.owner]);
        let (Some(document), Some(outside)) = (document, outside) else { return Vec::new() };
        let mut others = caller::named_callers(document, outside);
        others.retain(|caller| {
            let is_own_account = caller.kind == CallerKind::Account
                && caller.principal.account == Some(self.account.id);
            !is_own_account && self.account.member(&caller.name).is_none()
        });
        caller::remove_duplicates(&mut others);
        others
    }

    /// Returns the access of the `named` callers, and of any other principals outside the account
    /// that may have access.
    fn evaluate_others(&mut self, named: Vec<Caller>) -> Vec<PrincipalAccess> {
        if self.policy.is_none() {
            return Vec::new();
        }
        let set = foreign_set(self.policy, self.account, self.owner, self.target.resource);
        let documents = DocumentCache::new(&[&set]);
        let mut all: Vec<PrincipalAccess> =
            named.into_iter().map(|caller| self.evaluate_other(&set, caller)).collect();
        let Some(mut classes) = all_classes(&documents.all(), &[self.account.id, self.owner], &[])
        else {
            let anyone = Caller::any_in_account(CallerKind::AnyAccount, "*", self.owner);
            all.push(self.evaluate_other(&set, anyone));
            for row in &mut all {
                row.set_proof(&Proof::Unknown(SearchLimit::Budget));
            }
            return all;
        };
        classes.retain(|class| {
            class.caller.principal.account != Some(self.account.id)
                || all.iter().any(|row| row.caller.represents(class))
        });
        let budget = Budget::new(self.should_continue);
        let proofs: Vec<(&CallerClass, Proof)> =
            classes.iter().map(|class| (class, self.prove(&set, class, &budget))).collect();
        let explains = |row: &PrincipalAccess, proof: &Proof| match proof.witness() {
            Some(witness) => row.verdict.holds(&witness.request()),
            None => row.verdict != Verdict::Never,
        };
        for row in &mut all {
            let own = proofs.iter().filter(|(c, p)| row.caller.represents(c) && explains(row, p));
            let worst = own.map(|(_, proof)| proof).rev().max_by_key(|proof| proof.outcome());
            row.set_proof(worst.unwrap_or(&Proof::Proved));
        }
        for (class, proof) in proofs.iter().filter(|(_, p)| p.outcome() != Outcome::Proved) {
            let is_listed = |row: &PrincipalAccess| {
                row.caller.covers(class) && row.outcome >= proof.outcome() && explains(row, proof)
            };
            if !all.iter().any(is_listed) {
                all.retain(|row| row.outcome != Outcome::Proved || !row.caller.represents(class));
                let mut row = self.evaluate_other(&set, class.caller.generalized());
                row.set_proof(proof);
                all.push(row);
            }
        }
        for row in &mut all {
            self.retain_possible_grants(&set, row, &classes, &budget);
        }
        all
    }

    fn evaluate_other(&mut self, set: &PolicySet, caller: Caller) -> PrincipalAccess {
        let has_account = caller.principal.account.is_some();
        self.evaluate(set, caller, has_account)
    }

    /// Searches for an allowed request. The documents of `set` are loaded first.
    fn prove(&mut self, set: &PolicySet, class: &CallerClass, budget: &Budget<'_>) -> Proof {
        self.documents.load(set);
        self.query(set).prove([class], budget)
    }

    /// Removes the grants that allow no request by a member of `classes`.
    fn retain_possible_grants(
        &self,
        set: &PolicySet,
        row: &mut PrincipalAccess,
        classes: &[CallerClass],
        budget: &Budget<'_>,
    ) {
        let PrincipalAccess { caller, witness, grants, .. } = row;
        grants.retain(|StatementMatch { statement, .. }| {
            let query = Query { statement: Some(statement), ..self.query(set) };
            let own = classes.iter().filter(|class| caller.covers(class));
            witness.as_ref().is_some_and(|witness| allows_witness(statement, witness))
                || query.prove(own, budget).outcome() != Outcome::Proved
        });
    }

    fn query<'q>(&'q self, set: &'q PolicySet) -> Query<'q> {
        Query {
            actions: core::slice::from_ref(&self.patterns.0),
            resources: core::slice::from_ref(&self.patterns.1),
            owner: Some(self.owner),
            policy_must_allow: self.target.policy_must_allow,
            known_resource: Some(&self.known),
            ..Query::new(self.documents, set)
        }
    }

    fn evaluate(
        &mut self,
        set: &PolicySet,
        caller: Caller,
        requires_caller_account_allow: bool,
    ) -> PrincipalAccess {
        self.documents.load(set);
        let query = SymbolicRequest {
            principal: &caller.principal,
            action: self.target.action,
            resource: self.target.resource,
            resource_account: Some(self.owner),
            policy_must_allow: self.target.policy_must_allow,
            open: caller.open,
            known_resource: Some(&self.known),
        };
        let evaluation = evaluate_symbolic_with(
            self.documents,
            set,
            &query,
            (&self.patterns.0, &self.patterns.1),
        );
        let verdict = evaluation.verdict();
        let mut grants = if verdict == Verdict::Never { Vec::new() } else { evaluation.grants };
        if requires_caller_account_allow || caller.principal.account.is_none() {
            // The assumed allow does not come from a real policy.
            grants.retain(|part| part.policy_type != PolicyType::Identity);
        }
        PrincipalAccess {
            grants,
            requires_caller_account_allow,
            ..PrincipalAccess::new(caller, verdict)
        }
    }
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
