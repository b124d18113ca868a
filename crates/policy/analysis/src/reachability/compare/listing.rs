//! Lists the differences between two versions of a policy set.
//!
//! The patterns of both versions partition actions and resources into cells
//! ([`crate::reachability::cells`]). For each representative caller and pair of cells, each version
//! yields a formula. If the formulas differ, [`satisfy`] looks for a request context that satisfies
//! only one. Every witness is confirmed with [`tidegate_policy::authorize`].
//!
//! A managed policy can have thousands of action cells, but only a few statements. The formulas
//! depend only on which statements cover an action, so the cells share them ([`FormulaCache`]).

use core::cell::Cell;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_base::ArnRef;
use tidegate_policy::{
    Action, Context, PolicySet, Principal, Request, StatementRef, Value, authorize,
    catalog::{Catalog, ResourceType},
    global_keys::REQUESTED_REGION,
};

use super::{
    AccessChange, ActionCell, CHANGES, CompareScope, Comparison, Detail, Difference,
    Representatives, ResourceCell, SearchLimit, TypedResource, Versions, action_cells, compiled,
    conditions, location::Locations, pick_representatives, resource_cells, resource_types_for,
};
use crate::reachability::{
    caller::Caller,
    dimension::{CandidatePool, template_dimensions},
    documents::DocumentCache,
    formula::{Formula, Literal},
    known::{KnownResource, PartialRequest},
    references::is_resource_organization,
    satisfy::{Search, satisfy, step_limit},
    symbolic::Verdict,
    witness::{Assignment, BaseRequest, Witness},
};

mod formulas;

use formulas::FormulaCache;

/// Maximum action and resource pairs per caller. Above it, pairs whose action does not apply to the
/// resource are skipped first.
const PAIRS_MAX: usize = 20_000;

/// The regions to try for an example whose own region does not have the change.
const FALLBACK_REGIONS: [&str; 4] = ["us-east-1", "ap-south-1", "sa-east-1", "af-south-1"];

/// The inputs of one listing.
pub(super) struct Lister<'a> {
    pub(super) catalog: &'a Catalog<'a>,
    pub(super) sets: Versions<&'a PolicySet>,
    pub(super) scope: &'a CompareScope,
    pub(super) documents: &'a DocumentCache,
    pub(super) locations: &'a Locations,
    /// The statements of both versions.
    pub(super) statements: Vec<StatementRef>,
    /// The statements that are in only one version. `None` means that any request can be affected.
    pub(super) changed_statements: Option<&'a [StatementRef]>,
    pub(super) detail: Detail,
    pub(super) should_continue: &'a dyn Fn() -> bool,
    pub(super) aborted_searches: Cell<usize>,
}

/// The requests of one caller whose action and resource are in one pair of cells.
struct RequestClass<'a> {
    formulas: &'a FormulaCache<'a>,
    /// The request that represents the class.
    base: BaseRequest,
    pool: &'a CandidatePool,
    action_cell: &'a ActionCell<'a>,
    resource_cell: &'a ResourceCell<'a>,
    resource: &'a TypedResource<'a>,
    /// True if the action applies to the resource's type.
    is_applicable: bool,
}

impl RequestClass<'_> {
    /// Returns the actions of the class. If its representative action applies to its resource,
    /// returns only actions that apply too.
    fn actions(&self, detail: Detail) -> Vec<String> {
        if !self.is_applicable {
            return self.action_cell.action_names(None);
        }
        if detail != Detail::AllActions {
            return self.action_cell.action_names(Some(self.resource));
        }

        // The cell with `*` also has the resources that no pattern singles out.
        let has_any_resource = self.resource_cell.iter().any(|resource| resource.text == "*");
        let mut names = Vec::new();
        for action in &self.action_cell.catalog_actions {
            if has_any_resource || self.resource_cell.iter().any(|other| other.supports(action)) {
                names.push(action.to_string());
            }
        }
        names
    }
}

/// One caller's differences. Classes with the same direction and verdicts share a difference.
#[derive(Default)]
struct Groups(BTreeMap<(AccessChange, Versions<String>), Group>);

struct Group {
    difference: Difference,
    /// True if the actions apply to the resources.
    is_applicable: bool,
    /// The actions and the resources of `difference`, for fast lookups.
    actions: BTreeSet<String>,
    resources: BTreeSet<String>,
}

impl Groups {
    /// Adds the actions and the resource of `class`, in which `difference` was found.
    fn add(&mut self, class: &RequestClass<'_>, difference: Difference, detail: Detail) {
        let verdicts = Versions { old: &difference.before, new: &difference.after };
        let key = (difference.change, verdicts.map(Verdict::to_string));
        let resource = difference.witness.resource.clone();

        // Applicable classes take precedence, since no real request has, say, an object action on
        // a queue.
        if self.0.get(&key).is_none_or(|group| class.is_applicable && !group.is_applicable) {
            let group = Group {
                difference,
                is_applicable: class.is_applicable,
                actions: BTreeSet::new(),
                resources: BTreeSet::new(),
            };
            self.0.insert(key.clone(), group);
        }
        let Some(group) = self.0.get_mut(&key) else { return };
        if group.is_applicable != class.is_applicable {
            return;
        }

        for action in class.actions(detail) {
            if group.actions.insert(action.clone()) {
                group.difference.actions.push(action);
            }
        }
        if group.resources.insert(resource.clone()) {
            group.difference.resources.push(resource);
        }
    }
}

impl Lister<'_> {
    /// Adds the differences to `comparison`, with the reasons why there may be more.
    pub(super) fn run(&self, comparison: &mut Comparison) {
        if self.scope.coverage.is_open() {
            comparison.limits.insert(SearchLimit::Callers);
        }
        let actions = self.affected_actions(comparison);
        let types = resource_types_for(self.catalog, &actions);

        for caller in &self.scope.callers {
            if self.is_canceled(comparison) {
                return;
            }
            let groups = self.compare_caller(caller, &actions, &types, comparison);
            for group in groups.0.into_values() {
                comparison.add(group.difference);
            }
        }
    }

    fn is_canceled(&self, comparison: &mut Comparison) -> bool {
        if (self.should_continue)() {
            return false;
        }
        comparison.limits.insert(SearchLimit::Pairs);
        true
    }

    /// Returns the action cells in the scope that a changed statement covers.
    fn affected_actions(&self, comparison: &mut Comparison) -> Vec<ActionCell<'_>> {
        let statements = self.all_statements();
        let (mut cells, is_complete) =
            action_cells(self.catalog, statements.filter_map(compiled), self.should_continue);
        if !is_complete {
            comparison.limits.insert(SearchLimit::Cells);
        }
        if let Some(service) = self.scope.service {
            cells =
                cells.into_iter().filter_map(|cell| cell.restrict_to_service(service)).collect();
        }

        if let Some(changed) = self.changed_statements {
            cells.retain(|cell| changed.iter().any(|statement| covers(statement, &cell.action)));
        }
        cells
    }

    fn compare_caller(
        &self,
        caller: &Caller,
        actions: &[ActionCell],
        types: &[&ResourceType<'_>],
        comparison: &mut Comparison,
    ) -> Groups {
        let any_request = self.base_request(caller, Action::placeholder(), "*");
        let witness = any_request.with_assignment(&Assignment::new());
        let request = witness.request();
        let known = PartialRequest::new(&request, caller.open);
        let (resources, pool) = self.search_space(&any_request, known, types, comparison);

        let mut groups = Groups::default();
        let has_too_many_pairs = actions.len().saturating_mul(resources.len()) > PAIRS_MAX;
        let mut pairs = 0;
        let mut caches = BTreeMap::new();
        for action_cell in actions {
            let formulas = &*caches
                .entry(self.coverage(&action_cell.action))
                .or_insert_with_key(|coverage| FormulaCache::new(self, caller, coverage));

            for resource_cell in &resources {
                if self.is_canceled(comparison) {
                    return groups;
                }
                let Some(Representatives { action, resource, is_applicable }) =
                    pick_representatives(action_cell, resource_cell)
                else {
                    continue;
                };
                if has_too_many_pairs && !is_applicable {
                    comparison.limits.insert(SearchLimit::Pairs);
                    continue;
                }
                if !formulas.is_affected(known, &resource.text) {
                    continue;
                }
                pairs += 1;
                if pairs > PAIRS_MAX {
                    comparison.limits.insert(SearchLimit::Pairs);
                    return groups;
                }

                let class = RequestClass {
                    formulas,
                    base: self.base_request(caller, action, &resource.text),
                    pool: &pool,
                    action_cell,
                    resource_cell,
                    resource,
                    is_applicable,
                };
                self.compare_class(&class, comparison, &mut groups);
            }
        }
        groups
    }

    /// Iterates over the statements that distinguish actions.
    fn all_statements(&self) -> impl Iterator<Item = &StatementRef> {
        self.statements.iter().chain(&self.locations.contradictions)
    }

    /// Returns whether each of [`Self::all_statements`] covers `action`.
    fn coverage(&self, action: &Action) -> Vec<bool> {
        self.all_statements().map(|statement| covers(statement, action)).collect()
    }

    fn base_request(&self, caller: &Caller, action: Action, resource: &str) -> BaseRequest {
        BaseRequest {
            principal: caller.principal.clone(),
            action,
            resource: resource.to_owned(),
            resource_account: self.scope.owner,
            policy_must_allow: self.scope.policy_must_allow,
        }
    }

    /// Returns the resource cells and the context values to try for the caller of `base`.
    fn search_space(
        &self,
        base: &BaseRequest,
        known: PartialRequest<'_>,
        types: &[&ResourceType<'_>],
        comparison: &mut Comparison,
    ) -> (Vec<ResourceCell<'_>>, CandidatePool) {
        let statements = self.statements.iter().filter_map(compiled);
        let (resources, has_all_resources) = if let Some(only) = &self.scope.resource {
            (vec![vec![TypedResource::new(self.catalog, only.clone())]], true)
        } else {
            resource_cells(
                self.catalog,
                statements.clone(),
                types,
                known,
                base,
                self.should_continue,
            )
        };

        let resource_variables: BTreeSet<_> = statements
            .filter_map(|statement| statement.resources.as_ref())
            .flat_map(|element| element.patterns.iter())
            .flat_map(|template| template_dimensions(template, base, known.open))
            .collect();
        let conditions = conditions(self.documents, &self.statements);
        let pool = CandidatePool::new(
            &conditions,
            &resource_variables,
            base,
            known.open,
            self.should_continue,
        );

        let has_condition_variables = conditions
            .iter()
            .flat_map(|condition| condition.compiled.templates())
            .any(|template| !template_dimensions(template, base, known.open).is_empty());
        if has_condition_variables || !resource_variables.is_empty() {
            comparison.limits.insert(SearchLimit::OpenVariables);
        } else {
            if !has_all_resources {
                comparison.limits.insert(SearchLimit::Cells);
            }
            if !pool.complete {
                comparison.limits.insert(SearchLimit::Values);
            }
        }
        (resources, pool)
    }

    /// Adds the gain and the loss in `class` to `groups`, if it has them.
    fn compare_class(
        &self,
        class: &RequestClass<'_>,
        comparison: &mut Comparison,
        groups: &mut Groups,
    ) {
        let evaluation = class.formulas.evaluate(&class.base);
        for change in CHANGES {
            // Only the search for lost access relies on where a resource is.
            let (location, formulas) = match (change, &evaluation.located) {
                (AccessChange::Narrowed, Some(located)) => {
                    (Some(&located.location), &located.formulas)
                }
                _ => (None, &evaluation.anywhere),
            };
            if !formulas.differ() {
                continue;
            }
            let search = Search {
                base: &class.base,
                open: class.formulas.caller.open,
                pool: class.pool,
                filter: &|_, _| true,
                max_steps: step_limit(self.aborted_searches.get()),
            };
            let Some(witness) = self.find_witness(change, formulas, location, search, comparison)
            else {
                continue;
            };

            let difference = Difference {
                change,
                callers: vec![Arc::clone(&class.formulas.caller.name)],
                before: Verdict::from(formulas.old.clone()),
                after: Verdict::from(formulas.new.clone()),
                is_total: change == AccessChange::Narrowed && allows_nothing(&formulas.new, search),
                actions: Vec::new(),
                resources: Vec::new(),
                witness: self.align_region(class, change, &evaluation.anywhere, witness),
                assumption: None,
            };
            groups.add(class, difference, self.detail);
        }
    }

    /// Searches for a request that has `change`, and that the evaluator confirms.
    fn find_witness(
        &self,
        change: AccessChange,
        formulas: &Versions<Formula>,
        location: Option<&KnownResource>,
        search: Search<'_>,
        comparison: &mut Comparison,
    ) -> Option<Witness> {
        let goal = match change {
            AccessChange::Widened => [formulas.new.clone(), formulas.old.clone().negated()],
            AccessChange::Narrowed => [formulas.old.clone(), formulas.new.clone().negated()],
        };
        if let Ok(found) = satisfy(&Formula::all(goal), search) {
            let mut witness = found?;
            for (key, value) in location.iter().flat_map(|known| known.context.iter()) {
                witness.context.insert(key, value.clone());
            }
            if self.confirms(change, &witness) {
                return Some(witness);
            }
        }

        // The search was aborted, or the evaluator disagrees with it.
        self.aborted_searches.update(|count| count + 1);
        comparison.limits.insert(SearchLimit::Choices);
        None
    }

    /// Moves an example to a region that has the change, because the search chooses the ARN and
    /// `aws:RequestedRegion` independently. Keeps it if the policies tell the two ARNs apart.
    fn align_region(
        &self,
        class: &RequestClass<'_>,
        change: AccessChange,
        formulas: &Versions<Formula>,
        witness: Witness,
    ) -> Witness {
        let Some(arn) = ArnRef::parse(&class.base.resource) else { return witness };
        if arn.region.is_empty() || self.scope.resource.is_some() {
            return witness;
        }
        let in_region = |region: &str| Witness {
            resource: ArnRef { region, ..arn }.to_string(),
            context: witness.context.clone().with(REQUESTED_REGION, region),
            ..witness.clone()
        };
        let requested = match witness.context.get(REQUESTED_REGION) {
            Some(Value::One(region)) => Some(region.as_str()),
            _ => None,
        };
        if requested.is_none() && self.confirms(change, &in_region(arn.region)) {
            return witness;
        }

        for region in [arn.region].into_iter().chain(FALLBACK_REGIONS).chain(requested) {
            let moved = in_region(region);
            if self.confirms(change, &moved) {
                let base = BaseRequest { resource: moved.resource.clone(), ..class.base.clone() };
                if class.formulas.evaluate(&base).anywhere == *formulas {
                    return moved;
                }
            }
        }
        witness
    }

    /// Returns `true` if the concrete evaluator confirms the change for `witness`.
    fn confirms(&self, change: AccessChange, witness: &Witness) -> bool {
        let request = witness.request();
        let allows = |set| authorize(set, &request).is_allowed();
        match change {
            AccessChange::Widened => allows(self.sets.new) && !allows(self.sets.old),
            AccessChange::Narrowed => !allows(self.sets.new) && allows(self.sets.old),
        }
    }
}

/// Returns `true` if `statement` applies to `action`.
fn covers(statement: &StatementRef, action: &Action) -> bool {
    let principal = Principal::anonymous();
    let context = Context::default();
    let request = Request::new(&principal, action, "*", &context);
    compiled(statement).is_some_and(|statement| statement.covers_action(&request))
}

/// Returns `true` if no request context satisfies `formula`. May return false negatives.
fn allows_nothing(formula: &Formula, search: Search<'_>) -> bool {
    if *formula == Formula::False {
        return true;
    }
    // The pool's values for a resource's organization hold only for the caller's account.
    let tests_organization =
        formula.literals().into_iter().flat_map(Literal::keys).any(is_resource_organization);
    search.pool.complete && !tests_organization && matches!(satisfy(formula, search), Ok(None))
}
