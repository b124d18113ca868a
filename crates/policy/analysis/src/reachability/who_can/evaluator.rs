//! Evaluates each caller's access to one target under one resource policy.
//!
//! Symbolic evaluation gives the conditions and the granting statements of each result. A proof
//! then decides whether any request meets those conditions. An *outsider* is a caller that is not
//! one of the account's members.

use tidegate_base::AccountId;
use tidegate_policy::{PolicyDocument, PolicySet, PolicyType};

use super::{PrincipalAccess, Target, facts::known_resource, foreign_set};
use crate::{
    glob::Glob,
    reachability::{
        caller::{self, Caller, CallerKind},
        compare::SearchLimit,
        documents::DocumentCache,
        known::KnownResource,
        prove::{Budget, CallerClass, Outcome, Proof, Query, all_classes, allows_witness},
        symbolic::{StatementMatch, SymbolicRequest, Verdict, evaluate_symbolic_with},
    },
    snapshot::{Account, Member},
};

/// The target that callers are evaluated against.
pub(super) struct AccessEvaluator<'a> {
    account: &'a Account,
    target: &'a Target<'a>,
    owner: AccountId,
    known: KnownResource,
    /// The target's action, in lowercase.
    action: Glob,
    resource: Glob,
    documents: &'a mut DocumentCache,
    should_continue: &'a dyn Fn() -> bool,
}

impl<'a> AccessEvaluator<'a> {
    /// Creates an evaluator for the `resource` pattern, which `target.policy` governs.
    pub(super) fn new(
        account: &'a Account,
        target: &'a Target<'a>,
        resource: Glob,
        documents: &'a mut DocumentCache,
        should_continue: &'a dyn Fn() -> bool,
    ) -> Self {
        Self {
            account,
            target,
            owner: target.known_owner().unwrap_or(account.id),
            known: known_resource(account, target),
            action: Glob::new(&target.action.to_ascii_lowercase()),
            resource,
            documents,
            should_continue,
        }
    }

    /// Returns the access of the account's members, followed by that of outsiders.
    pub(super) fn run(&mut self) -> Vec<PrincipalAccess> {
        let account = self.account;
        let document = self.target.policy.and_then(|policy| policy.document());
        // Outside access is evaluated first, because it matters most if the analysis is stopped.
        let outsiders = self.evaluate_outsiders(document.as_ref());

        let mut rows = Vec::with_capacity(account.members.len());
        for member in &account.members {
            rows.push(self.evaluate_member(account, member));
            for name in member.named_sessions(&document) {
                rows.push(self.evaluate_member(account, &member.with_session_name(name)));
            }
        }
        rows.extend(outsiders);
        rows
    }

    /// Evaluates a member of the account `home`.
    pub(super) fn evaluate_member(&mut self, home: &Account, member: &Member) -> PrincipalAccess {
        let caller = Caller::from_member(member);
        if !(self.should_continue)() {
            return PrincipalAccess::new(caller, Verdict::Always);
        }
        let mut set = match home.policy_set(member, self.target.policy) {
            Ok(set) => set,
            Err(reason) => return PrincipalAccess::unknown(caller, reason),
        };
        set.resource_control = if self.owner == self.account.id {
            self.account.resource_control_for(self.target.resource)
        } else {
            Vec::new()
        };

        let mut row = self.evaluate(&set, caller);
        let Target { action, resource, .. } = *self.target;
        if row.caller.kind == CallerKind::Root && action.eq_ignore_ascii_case("sts:AssumeRole") {
            // STS rejects the root user, whatever the policies allow.
            row.set_proof(&Proof::Proved);
        } else if row.verdict != Verdict::Never || !resource.is_ascii() {
            // Symbolic evaluation does not model how `?` matches characters outside ASCII.
            let class = CallerClass::from(row.caller.clone());
            let budget = Budget::new(self.should_continue);
            row.set_proof(&self.prove(&set, &class, &budget));
            self.retain_possible_grants(&set, &mut row, &[class], &budget);
        }
        row
    }

    /// Returns the principals named in the resource-based policy that are not members or their
    /// sessions.
    fn named_outsiders(&self, document: Option<&PolicyDocument>) -> Vec<Caller> {
        let Some(document) = document else { return Vec::new() };
        let known_accounts = [self.account.id, self.owner];
        let Some(outside) = caller::unmentioned_account([document], &known_accounts) else {
            return Vec::new();
        };

        let mut callers = caller::named_callers(document, outside);
        callers.retain(|caller| {
            let is_own_account = caller.kind == CallerKind::Account
                && caller.principal.account == Some(self.account.id);
            !is_own_account && self.account.member(&caller.name).is_none()
        });
        caller::remove_duplicates(&mut callers);
        callers
    }

    /// Returns the access of the outsiders that the resource-based policy names, and of any others
    /// that may have access.
    fn evaluate_outsiders(&mut self, document: Option<&PolicyDocument>) -> Vec<PrincipalAccess> {
        let policy = self.target.policy;
        if policy.is_none() {
            return Vec::new();
        }
        let set = foreign_set(policy, self.account, self.owner, self.target.resource);
        let named = self.named_outsiders(document).into_iter();
        let mut rows: Vec<_> = named.map(|caller| self.evaluate_outsider(&set, caller)).collect();

        let documents = DocumentCache::new(&[&set]);
        let Some(mut classes) = all_classes(&documents.all(), &[self.account.id, self.owner], &[])
        else {
            // There are too many classes to prove anything.
            let anyone = Caller::any_in_account(CallerKind::AnyAccount, "*", self.owner);
            rows.push(self.evaluate_outsider(&set, anyone));
            for row in &mut rows {
                row.set_proof(&Proof::Unknown(SearchLimit::Budget));
            }
            return rows;
        };
        classes.retain(|class| {
            class.caller.principal.account != Some(self.account.id)
                || rows.iter().any(|row| row.caller.represents(class))
        });
        let budget = Budget::new(self.should_continue);
        let proofs: Vec<(&CallerClass, Proof)> =
            classes.iter().map(|class| (class, self.prove(&set, class, &budget))).collect();

        // A row takes the first of the worst results among the classes that it describes.
        for row in &mut rows {
            let mut worst = &Proof::Proved;
            for (class, proof) in &proofs {
                if row.caller.represents(class)
                    && describes(row, proof)
                    && proof.outcome() > worst.outcome()
                {
                    worst = proof;
                }
            }
            row.set_proof(worst);
        }

        // A class that may have access, and that no row describes, gets a row of its own.
        for (class, proof) in &proofs {
            let is_listed = |row: &PrincipalAccess| {
                row.caller.covers(class) && row.outcome >= proof.outcome() && describes(row, proof)
            };
            if proof.outcome() != Outcome::Proved && !rows.iter().any(is_listed) {
                rows.retain(|row| row.outcome != Outcome::Proved || !row.caller.represents(class));
                let mut row = self.evaluate_outsider(&set, class.caller.generalized());
                row.set_proof(proof);
                rows.push(row);
            }
        }

        for row in &mut rows {
            self.retain_possible_grants(&set, row, &classes, &budget);
        }
        rows
    }

    fn evaluate_outsider(&mut self, set: &PolicySet, caller: Caller) -> PrincipalAccess {
        let mut row = self.evaluate(set, caller);
        row.requires_caller_account_allow = row.caller.principal.account.is_some();
        // The assumed allow does not come from a real policy.
        row.grants.retain(|grant| grant.policy_type != PolicyType::Identity);
        row
    }

    /// Returns the symbolic result for `caller`, which is not proved yet.
    fn evaluate(&mut self, set: &PolicySet, caller: Caller) -> PrincipalAccess {
        self.documents.load(set);
        let request = SymbolicRequest {
            principal: &caller.principal,
            action: self.target.action,
            resource: self.target.resource,
            resource_account: Some(self.owner),
            policy_must_allow: self.target.policy_must_allow,
            open: caller.open,
            known_resource: Some(&self.known),
        };
        let decision =
            evaluate_symbolic_with(self.documents, set, &request, (&self.action, &self.resource));

        let verdict = decision.verdict();
        let grants = if verdict == Verdict::Never { Vec::new() } else { decision.grants };
        PrincipalAccess { grants, ..PrincipalAccess::new(caller, verdict) }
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
            if witness.as_ref().is_some_and(|witness| allows_witness(statement, witness)) {
                return true;
            }
            let query = Query { statement: Some(statement), ..self.query(set) };
            let own = classes.iter().filter(|class| caller.covers(class));
            query.prove(own, budget).outcome() != Outcome::Proved
        });
    }

    fn query<'q>(&'q self, set: &'q PolicySet) -> Query<'q> {
        Query {
            actions: core::slice::from_ref(&self.action),
            resources: core::slice::from_ref(&self.resource),
            owner: Some(self.owner),
            policy_must_allow: self.target.policy_must_allow,
            known_resource: Some(&self.known),
            ..Query::new(self.documents, set)
        }
    }
}

/// Returns `true` if the verdict of `row` can account for the access that `proof` leaves open.
fn describes(row: &PrincipalAccess, proof: &Proof) -> bool {
    match proof.witness() {
        Some(witness) => row.verdict.holds(&witness.request()),
        None => row.verdict != Verdict::Never,
    }
}
