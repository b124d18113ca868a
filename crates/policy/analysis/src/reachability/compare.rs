//! Compares two versions of a policy set and finds a witness request for each difference.
//!
//! [`proof`] decides for each direction whether any request changes. If one may, [`listing`] lists
//! the differences, to show what changes. The listing never counts as a proof.
//!
//! [`contexts`], [`accounts`] and [`organizations`] reduce a change of a policy, an account or an
//! organization to such comparisons.

use std::collections::BTreeSet;

use tidegate_policy::{PolicySet, StatementRef, catalog::Catalog, internals::CompiledStatement};

use super::{
    dimension::ConditionSource,
    documents::{DocumentCache, policies, policy_statements},
    prove::{Budget, Outcome, Proof},
};
use crate::glob::{Glob, Step};

mod accounts;
mod changes;
mod contexts;
mod listing;
mod location;
mod losses;
mod organizations;
mod proof;
mod result;
mod scope;
mod targets;
mod trust;
mod versions;

pub use accounts::{compare_accounts, compare_accounts_with_progress};
pub(crate) use contexts::resource_policy;
pub use contexts::{compare_as_each_kind, compare_policies, compare_with_resource_policy};
use listing::Lister;
use location::Locations;
pub use losses::Loss;
pub use organizations::{
    AccessKind, DifferenceGroup, OrganizationComparison, compare_organizations,
};
use proof::Prover;
pub(crate) use proof::{allow_statements, relevant_classes};
pub use result::{AccessChange, Comparison, Difference, SearchLimit};
pub(crate) use scope::callers_in_condition;
pub use scope::{CompareScope, Coverage, isolate_policy};
pub(crate) use targets::{
    ActionCell, Representatives, ResourceCell, TypedResource, action_cells, pick_representatives,
    resource_cells, resource_types_for,
};
use versions::Versions;

const CHANGES: [AccessChange; 2] = [AccessChange::Widened, AccessChange::Narrowed];

/// Compares two versions of a policy set.
pub fn compare(old: &PolicySet, new: &PolicySet, scope: &CompareScope) -> Comparison {
    compare_while(old, new, scope, &|| true)
}

/// Like [`compare`], but cancelable. Once `should_continue` returns `false`, returns the
/// differences found so far. A change that is neither found nor proved absent is unknown.
pub fn compare_while(
    old: &PolicySet,
    new: &PolicySet,
    scope: &CompareScope,
    should_continue: &dyn Fn() -> bool,
) -> Comparison {
    Comparer::new(should_continue).compare(Versions { old, new }, scope)
}

/// How much a comparison reports about a change that it finds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    /// One example. The outcomes are the same as with more detail, or unknown.
    Example,
    /// The differences, each with the actions that apply to its example resources.
    Differences,
    /// The differences, each also with the actions for resource types that have no example.
    AllActions,
}

/// Runs comparisons at one level of detail.
#[derive(Clone, Copy)]
struct Comparer<'a> {
    should_continue: &'a dyn Fn() -> bool,
    detail: Detail,
}

impl<'a> Comparer<'a> {
    fn new(should_continue: &'a dyn Fn() -> bool) -> Self {
        Self { should_continue, detail: Detail::Differences }
    }

    /// Creates a comparer that is never canceled.
    fn with_detail(detail: Detail) -> Self {
        Self { should_continue: &|| true, detail }
    }

    fn compare(self, sets: Versions<&PolicySet>, scope: &CompareScope) -> Comparison {
        let mut comparison = Comparison::default();
        let mut documents = DocumentCache::new(&[sets.old, sets.new]);
        let changed = changes::changed_statements(&documents, sets);
        if changed.as_ref().is_some_and(Vec::is_empty) {
            return comparison;
        }

        let locations = Locations::new(sets, scope, &mut documents);
        comparison.assumptions = locations.assumptions();
        let prover = Prover::new(sets, scope, &documents, &locations.contradictions);
        let proofs =
            CHANGES.map(|change| prover.prove(change, None, &Budget::new(self.should_continue)));
        if proofs.iter().all(|proof| proof.outcome() == Outcome::Proved) {
            return comparison;
        }

        if self.detail != Detail::Example {
            let lister = Lister {
                catalog: &Catalog::new(&scope.services),
                sets,
                scope,
                documents: &documents,
                locations: &locations,
                statements: sets.into_iter().flat_map(statements).collect(),
                changed_statements: changed.as_deref(),
                detail: self.detail,
                should_continue: self.should_continue,
                aborted_searches: 0.into(),
            };
            lister.run(&mut comparison);
        }

        // The proofs supply whatever the listing missed.
        let budget = Budget::new(self.should_continue);
        for (change, proof) in CHANGES.into_iter().zip(proofs) {
            match proof {
                Proof::Proved => continue,
                Proof::Refuted(witness) if !comparison.has_change(change) => {
                    comparison.differences.push(prover.difference(change, *witness));
                }
                Proof::Unknown(reason) if !comparison.has_change(change) => {
                    comparison.unproved.insert(change, reason);
                }
                Proof::Refuted(_) | Proof::Unknown(_) => {}
            }
            if let Some(changed) = &changed
                && !comparison.limits.is_empty()
            {
                prover.explain(change, changed, &mut comparison, &budget);
            }
        }
        comparison.differences.sort_by_key(|difference| difference.change);
        comparison
    }
}

/// Iterates over all statements in a set.
pub(crate) fn statements(set: &PolicySet) -> impl Iterator<Item = StatementRef> {
    policies(set).flat_map(policy_statements)
}

/// Returns the compiled form of a statement.
pub(crate) fn compiled(statement_ref: &StatementRef) -> Option<&CompiledStatement> {
    statement_ref.policy.statements().get(statement_ref.index)
}

/// Returns the conditions of `statements` in compiled and source form.
pub(crate) fn conditions<'a>(
    documents: &'a DocumentCache,
    statements: &'a [StatementRef],
) -> Vec<ConditionSource<'a>> {
    let mut conditions = Vec::new();
    for statement_ref in statements {
        let Some(statement) = compiled(statement_ref) else { continue };
        let Some((source, _)) = documents.statement(statement_ref) else { continue };
        for (compiled, entry) in statement.conditions.iter().zip(&source.conditions) {
            conditions.push(ConditionSource { compiled, entry });
        }
    }
    conditions
}

/// Returns a glob that matches only `text`.
pub(crate) fn literal_glob(text: &str) -> Glob {
    Glob::from_steps(text.chars().map(Step::Char))
}

/// Appends the items that are not in `list` yet.
pub(crate) fn extend_unique(list: &mut Vec<String>, more: impl IntoIterator<Item = String>) {
    let listed: BTreeSet<&String> = list.iter().collect();
    let new: Vec<String> = more.into_iter().filter(|item| !listed.contains(item)).collect();
    list.extend(new);
}

#[cfg(test)]
mod tests;
