//! Evaluates both versions symbolically, once for all actions that the same statements cover.

use core::cell::RefCell;
use std::{collections::BTreeMap, rc::Rc};

use tidegate_policy::StatementRef;

use super::Lister;
use crate::reachability::{
    caller::Caller,
    compare::{Versions, compiled, literal_glob},
    documents::is_same_statement,
    formula::Formula,
    known::{KnownResource, PartialRequest},
    symbolic::{Actions, SymbolicRequest, evaluate_actions},
    witness::BaseRequest,
};

/// The conditions under which each version allows one caller's requests for one resource.
pub(super) struct Evaluation {
    /// The conditions without any assumption about where the resource is.
    pub(super) anywhere: Versions<Formula>,
    /// `None` unless the resource's ARN determines a condition key.
    pub(super) located: Option<Located>,
}

/// The conditions that remain if the resource is where its ARN says.
pub(super) struct Located {
    pub(super) location: KnownResource,
    pub(super) formulas: Versions<Formula>,
}

/// One caller's results for the actions that exactly the `covering` statements cover.
pub(super) struct FormulaCache<'a> {
    lister: &'a Lister<'a>,
    pub(super) caller: &'a Caller,
    covering: Vec<StatementRef>,
    /// The results so far, by resource.
    is_affected: RefCell<BTreeMap<String, bool>>,
    evaluations: RefCell<BTreeMap<String, Rc<Evaluation>>>,
}

impl<'a> FormulaCache<'a> {
    /// Creates an empty cache for the actions that have this [`Lister::coverage`].
    pub(super) fn new(lister: &'a Lister<'a>, caller: &'a Caller, coverage: &[bool]) -> Self {
        let covering = lister.all_statements().zip(coverage).filter(|(_, covers)| **covers);
        Self {
            lister,
            caller,
            covering: covering.map(|(statement, _)| statement.clone()).collect(),
            is_affected: RefCell::default(),
            evaluations: RefCell::default(),
        }
    }

    /// Returns `true` if a changed statement may apply to the actions on `resource`.
    pub(super) fn is_affected(&self, known: PartialRequest<'_>, resource: &str) -> bool {
        let Some(changed) = self.lister.changed_statements else { return true };
        let mut results = self.is_affected.borrow_mut();
        *results.entry(resource.to_owned()).or_insert_with(|| {
            changed.iter().any(|statement| {
                self.covering.iter().any(|other| is_same_statement(other, statement))
                    && may_cover_resource(statement, known, resource)
            })
        })
    }

    /// Evaluates `base`, which must be the caller's request for one of the actions.
    pub(super) fn evaluate(&self, base: &BaseRequest) -> Rc<Evaluation> {
        let mut evaluations = self.evaluations.borrow_mut();
        let evaluation = evaluations.entry(base.resource.clone()).or_insert_with(|| {
            let location = self.lister.locations.known_resource(base);
            let located = location.map(|location| Located {
                formulas: self.formulas(base, Some(&location)),
                location,
            });
            Rc::new(Evaluation { anywhere: self.formulas(base, None), located })
        });
        Rc::clone(evaluation)
    }

    fn formulas(
        &self,
        base: &BaseRequest,
        known_resource: Option<&KnownResource>,
    ) -> Versions<Formula> {
        let request = SymbolicRequest { known_resource, ..base.query(self.caller.open) };
        let actions = Actions::CoveredBy(&self.covering);
        let resource = literal_glob(&base.resource);
        self.lister.sets.map(|set| {
            evaluate_actions(self.lister.documents, set, &request, actions, &resource).formula()
        })
    }
}

/// Returns `false` only if `statement` cannot apply to `resource`.
fn may_cover_resource(statement: &StatementRef, known: PartialRequest<'_>, resource: &str) -> bool {
    let Some(statement) = compiled(statement) else { return false };
    match &statement.resources {
        Some(element) if !element.negated => {
            let resource = literal_glob(resource);
            let mut globs =
                element.patterns.iter().filter_map(|pattern| known.upper_bound(pattern));
            globs.any(|glob| glob.covers(&resource))
        }
        _ => true,
    }
}
