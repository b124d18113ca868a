//! Proves that a change is absent, or finds witnesses that the listing of representative requests
//! missed.

use std::sync::Arc;

use tidegate_base::AccountId;
use tidegate_policy::{
    CompiledPolicy, PolicySet, PrincipalKind, PrincipalPair, StatementEffect, StatementRef,
};

use super::{
    AccessChange, CompareScope, Comparison, Coverage, Difference, SearchLimit, Versions,
    literal_glob,
};
use crate::{
    glob::Glob,
    reachability::{
        documents::{DocumentCache, is_same_statement, policies},
        known::Unknowns,
        prove::{Budget, CallerClass, Proof, Query, all_classes, allows_witness},
        symbolic::{Verdict, evaluate_witness},
        witness::Witness,
    },
};

/// Returns the classes of all principals that the policies can apply to, or `None` if there are too
/// many. Each of the principals in `more` has classes of its own.
pub(crate) fn relevant_classes(
    documents: &DocumentCache,
    sets: [&PolicySet; 2],
    owner: Option<AccountId>,
    more: &[PrincipalPair],
) -> Option<Vec<CallerClass>> {
    let mut classes = all_classes(&documents.all(), owner.as_slice(), more)?;
    if more.is_empty() && sets.iter().all(|set| set.resource.is_none()) {
        let has_scps = sets.iter().any(|set| !set.service_control.is_empty());
        classes.retain(|class| match class.caller.principal.kind {
            PrincipalKind::Root => has_scps,
            kind => !kind.is_accountless(),
        });
    }
    Some(classes)
}

/// Iterates over the allow statements of a policy.
pub(crate) fn allow_statements(policy: &Arc<CompiledPolicy>) -> impl Iterator<Item = StatementRef> {
    let all = policy.statements().iter().enumerate();
    all.filter(|(_, statement)| statement.effect == StatementEffect::Allow)
        .map(|(index, _)| StatementRef { policy: Arc::clone(policy), index })
}

/// Proofs about one pair of versions.
pub(super) struct Prover<'a> {
    sets: Versions<&'a PolicySet>,
    scope: &'a CompareScope,
    documents: &'a DocumentCache,
    /// Statements that match the requests that cannot be lost, because nobody can make them.
    contradictions: &'a [StatementRef],
    /// `None` if there are too many.
    classes: Option<Vec<CallerClass>>,
    /// The patterns to which the scope is restricted. An empty list matches everything.
    actions: Vec<Glob>,
    resources: Vec<Glob>,
}

impl<'a> Prover<'a> {
    pub(super) fn new(
        sets: Versions<&'a PolicySet>,
        scope: &'a CompareScope,
        documents: &'a DocumentCache,
        contradictions: &'a [StatementRef],
    ) -> Self {
        let mut classes = if scope.coverage == Coverage::Listed {
            Some(scope.callers.iter().cloned().map(CallerClass::from).collect())
        } else {
            relevant_classes(documents, [sets.old, sets.new], scope.owner, &scope.names(documents))
        };
        if let Some(classes) = &mut classes {
            classes.retain(|class| scope.coverage.includes(&class.caller.principal));
        }
        let actions = scope.service.iter().map(|name| Glob::new(&format!("{name}:*"))).collect();
        let resources = scope.resource.iter().map(|resource| literal_glob(resource)).collect();
        Self { sets, scope, documents, contradictions, classes, actions, resources }
    }

    /// Searches for a request with this change, to which `statement` applies if it is given.
    pub(super) fn prove(
        &self,
        change: AccessChange,
        statement: Option<&StatementRef>,
        budget: &Budget<'_>,
    ) -> Proof {
        let Some(classes) = &self.classes else { return Proof::Unknown(SearchLimit::Budget) };
        let query = Query {
            denied_by: Some(self.denying_version(change)),
            statement,
            excluded_statements: match change {
                AccessChange::Widened => &[],
                AccessChange::Narrowed => self.contradictions,
            },
            actions: &self.actions,
            resources: &self.resources,
            owner: self.scope.owner,
            policy_must_allow: self.scope.policy_must_allow,
            ..Query::new(self.documents, self.allowing_version(change))
        };

        // A principal has one ID. Its ARN does not say whether a policy names that one.
        let is_arn = matches!(self.scope.coverage, Coverage::Arn(_));
        let (uncertain, certain): (Vec<_>, Vec<_>) =
            classes.iter().partition(|class| is_arn && class.has_named_id());
        match query.prove(certain, budget) {
            Proof::Proved => match query.prove(uncertain, budget) {
                Proof::Refuted(_) => Proof::Unknown(SearchLimit::UniqueId),
                proof => proof,
            },
            proof => proof,
        }
    }

    /// Returns the version that allows a request with this change.
    fn allowing_version(&self, change: AccessChange) -> &'a PolicySet {
        match change {
            AccessChange::Widened => self.sets.new,
            AccessChange::Narrowed => self.sets.old,
        }
    }

    /// Returns the version that denies a request with this change.
    fn denying_version(&self, change: AccessChange) -> &'a PolicySet {
        match change {
            AccessChange::Widened => self.sets.old,
            AccessChange::Narrowed => self.sets.new,
        }
    }

    /// Adds a difference for each of the `changed` allow statements that causes this change for
    /// requests that are not listed yet.
    pub(super) fn explain(
        &self,
        change: AccessChange,
        changed: &[StatementRef],
        comparison: &mut Comparison,
        budget: &Budget<'_>,
    ) {
        for statement in policies(self.allowing_version(change)).flat_map(allow_statements) {
            if budget.spend(changed.len()).is_err() {
                return;
            }
            if !changed.iter().any(|other| is_same_statement(other, &statement)) {
                continue;
            }
            if comparison.of(change).any(|listed| allows_witness(&statement, &listed.witness)) {
                continue;
            }

            let Proof::Refuted(witness) = self.prove(change, Some(&statement), budget) else {
                continue;
            };
            let action = witness.action.to_string();
            let is_listed = comparison
                .of(change)
                .any(|listed| listed.actions.contains(&action) && listed.verdicts_differ(&witness));
            if !is_listed {
                comparison.differences.push(self.difference(change, *witness));
            }
        }
    }

    /// Describes the requests that are like `witness`.
    pub(super) fn difference(&self, change: AccessChange, witness: Witness) -> Difference {
        let (name, open) = match self.scope.callers.first() {
            Some(caller) if !self.scope.coverage.is_open() => {
                (Arc::clone(&caller.name), caller.open)
            }
            _ => match witness.principal.kind {
                PrincipalKind::Anonymous => ("anonymous".into(), Unknowns::Session),
                _ => (Arc::clone(&witness.principal.arn), Unknowns::Account),
            },
        };
        let verdicts = self.sets.map(|set| evaluate_witness(set, &witness, open).verdict());
        let is_total = change == AccessChange::Narrowed
            && witness.owner.is_none()
            && verdicts.new == Verdict::Never;

        Difference {
            change,
            callers: vec![name],
            before: verdicts.old,
            after: verdicts.new,
            is_total,
            actions: vec![witness.action.to_string()],
            resources: vec![witness.resource.clone()],
            witness,
            assumption: None,
        }
    }
}
