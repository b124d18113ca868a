//! Compares two versions of a policy set and finds a witness request for each difference.
//!
//! [`proof`] decides for each direction whether any request changes. The rest of this module lists
//! the differences of a change that does: the patterns of both versions partition actions and
//! resources into cells ([`super::cells`]), and for each representative caller and pair of cells,
//! both versions yield a formula. If the formulas differ, a search looks for a request context that
//! satisfies only one ([`super::dimension`]). Every witness is confirmed with
//! [`tidegate_policy::authorize`]. The listing never counts as a proof.

use core::cell::Cell;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    caller::Caller,
    dimension::{CandidatePool, ConditionSource, template_dimensions},
    documents::{DocumentCache, policies},
    formula::Formula,
    known::{KnownResource, PartialRequest},
    prove::{Budget, Outcome, Proof},
    satisfy::{Search, satisfy, step_limit},
    symbolic::{SymbolicRequest, Verdict, evaluate_symbolic_with},
    witness::{BaseRequest, Witness},
};
use crate::glob::{Glob, Step};
use tidegate_base::ArnRef;
use tidegate_policy::{
    Action, Context, PolicySet, Request, StatementRef, authorize,
    catalog::{Catalog, CatalogAction, ResourceType, Service},
    internals::CompiledStatement,
};

mod accounts;
mod changes;
mod contexts;
mod location;
mod losses;
mod organizations;
mod proof;
mod result;
mod scope;
mod targets;

pub use accounts::compare_accounts;
pub(crate) use contexts::resource_policy;
pub use contexts::{compare_as_each_kind, compare_policies, compare_with_resource_policy};
use location::{Locations, REGION_KEY};
pub use losses::Loss;
pub use organizations::{
    AccessKind, DifferenceGroup, OrganizationComparison, compare_organizations,
};
pub(crate) use proof::{allow_statements, relevant_classes};
pub use result::{AccessChange, Comparison, Difference, SearchLimit};
pub(crate) use scope::callers_in_condition;
pub use scope::{CompareScope, Coverage, isolate_policy};
pub(crate) use targets::{ActionCell, ResourceCell, TypedResource, action_cells, resource_cells};

const CHANGES: [AccessChange; 2] = [AccessChange::Widened, AccessChange::Narrowed];

/// Maximum action and resource pairs per caller. Above it, pairs whose action does not apply to the
/// resource are skipped first.
const PAIRS_MAX: usize = 20_000;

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
    Effort::listing(should_continue).compare([old, new], scope)
}

/// Like [`compare`], but also lists the actions for resource types that have no example.
fn compare_all_actions(old: &PolicySet, new: &PolicySet, scope: &CompareScope) -> Comparison {
    Effort { lists_all_actions: true, ..Effort::listing(&|| true) }.compare([old, new], scope)
}

/// The work that comparisons do.
#[derive(Clone, Copy)]
struct Effort<'a> {
    should_continue: &'a dyn Fn() -> bool,
    /// If not set, each change has only one example. The outcomes are the same or unknown.
    lists_differences: bool,
    /// If not set, a difference lists only the actions that apply to its example resources.
    lists_all_actions: bool,
}

impl<'a> Effort<'a> {
    fn listing(should_continue: &'a dyn Fn() -> bool) -> Self {
        Self { should_continue, lists_differences: true, lists_all_actions: false }
    }

    fn compare(self, [old, new]: [&PolicySet; 2], scope: &CompareScope) -> Comparison {
        compare_sets(old, new, scope, self)
    }
}

fn compare_sets(
    old: &PolicySet,
    new: &PolicySet,
    scope: &CompareScope,
    Effort { should_continue, lists_differences, lists_all_actions }: Effort<'_>,
) -> Comparison {
    let mut documents = DocumentCache::new(&[old, new]);
    let statements = statements(old).chain(statements(new)).collect();
    let changed_statements = changes::changed_statements(&documents, old, new);
    let mut comparison = Comparison::default();
    if changed_statements.as_ref().is_some_and(Vec::is_empty) {
        return comparison;
    }
    let locations = Locations::new([old, new], scope, &mut documents);
    comparison.assumptions = locations.assumptions();
    let prover = proof::Prover::new([old, new], scope, &documents, &locations.contradictions);
    let proofs = CHANGES.map(|change| prover.prove(change, None, &Budget::new(should_continue)));
    if proofs.iter().all(|proof| proof.outcome() == Outcome::Proved) {
        return comparison;
    }
    let aborted_searches = Cell::new(0);
    let catalog = Catalog::new(&scope.services);
    let comparer = Comparer {
        catalog: &catalog,
        old,
        new,
        scope,
        documents: &documents,
        locations: &locations,
        statements,
        changed_statements,
        aborted_searches,
        lists_all_actions,
        should_continue,
    };
    if lists_differences {
        comparer.run(&mut comparison);
    }
    let budget = Budget::new(should_continue);
    for (change, proof) in CHANGES.into_iter().zip(proofs) {
        match proof {
            Proof::Proved => continue,
            _ if comparison.has_change(change) => {}
            Proof::Refuted(witness) => {
                comparison.differences.push(prover.difference(change, *witness));
            }
            Proof::Unknown(reason) => {
                comparison.unproved.insert(change, reason);
            }
        }
        if let (Some(changed), false) = (&comparer.changed_statements, comparison.limits.is_empty())
        {
            prover.explain(change, changed, &mut comparison, &budget);
        }
    }
    comparison.differences.sort_by_key(|difference| difference.change);
    comparison
}

/// Iterates over all statements in a set.
pub(crate) fn statements(set: &PolicySet) -> impl Iterator<Item = StatementRef> {
    policies(set).flat_map(|policy| {
        (0..policy.len()).map(|index| StatementRef { policy: policy.clone(), index })
    })
}

pub(crate) fn compiled(statement_ref: &StatementRef) -> Option<&CompiledStatement> {
    statement_ref.policy.statements().get(statement_ref.index)
}

/// Returns the conditions of `statements` in compiled and source form.
pub(crate) fn conditions<'a>(
    documents: &'a DocumentCache,
    statements: &'a [StatementRef],
) -> Vec<ConditionSource<'a>> {
    let conditions_of = |found: &'a StatementRef| {
        let compiled = compiled(found)?.conditions.iter();
        let (source, _) = documents.statement(found)?;
        Some(compiled.zip(&source.conditions))
    };
    let all = statements.iter().filter_map(conditions_of).flatten();
    all.map(|(compiled, entry)| ConditionSource { compiled, entry }).collect()
}

/// Returns a glob that matches only `text`.
pub(crate) fn literal_glob(text: &str) -> Glob {
    Glob::from_steps(text.chars().map(Step::Char))
}

struct Comparer<'a> {
    catalog: &'a Catalog<'a>,
    old: &'a PolicySet,
    new: &'a PolicySet,
    scope: &'a CompareScope,
    documents: &'a DocumentCache,
    locations: &'a Locations,
    statements: Vec<StatementRef>,
    changed_statements: Option<Vec<StatementRef>>,
    aborted_searches: Cell<usize>,
    lists_all_actions: bool,
    should_continue: &'a dyn Fn() -> bool,
}

/// One caller's differences, grouped by direction and both verdicts. The flag is set if the actions
/// apply to the resources. Such pairs take precedence, since no real request has, say, an object
/// action on a queue.
type DifferenceGroups = BTreeMap<(AccessChange, String, String), (bool, Difference)>;

impl Comparer<'_> {
    fn run(&self, comparison: &mut Comparison) {
        if self.scope.coverage.is_open() {
            comparison.limits.insert(SearchLimit::Callers);
        }
        let statements = self.statements.iter().chain(&self.locations.contradictions);
        let (mut actions, complete) =
            action_cells(self.catalog, statements.filter_map(compiled), self.should_continue);
        if !complete {
            comparison.limits.insert(SearchLimit::Cells);
        }
        if let Some(service) = self.scope.service {
            actions =
                actions.into_iter().filter_map(|cell| cell.restrict_to_service(service)).collect();
        }
        actions.retain(|cell| self.change_affects_action(&cell.action));
        let types = resource_types_for(self.catalog, &actions);
        for caller in &self.scope.callers {
            if self.is_cancelled(comparison) {
                return;
            }
            let mut groups = DifferenceGroups::new();
            self.compare_caller(caller, &actions, &types, comparison, &mut groups);
            for (_, difference) in groups.into_values() {
                comparison.add(difference);
            }
        }
    }

    fn is_cancelled(&self, comparison: &mut Comparison) -> bool {
        let is_cancelled = !(self.should_continue)();
        comparison.limits.extend(is_cancelled.then_some(SearchLimit::Pairs));
        is_cancelled
    }

    /// Returns `true` if a changed statement covers `action`.
    fn change_affects_action(&self, action: &Action) -> bool {
        let (principal, context) = (tidegate_policy::Principal::anonymous(), Context::default());
        let request = Request::new(&principal, action, "*", &context);
        let touches =
            |found: &StatementRef| compiled(found).is_some_and(|s| s.covers_action(&request));
        self.changed_statements
            .as_ref()
            .is_none_or(|changed_statements| changed_statements.iter().any(touches))
    }

    fn compare_caller(
        &self,
        caller: &Caller,
        actions: &[ActionCell],
        types: &[&ResourceType<'_>],
        comparison: &mut Comparison,
        groups: &mut DifferenceGroups,
    ) {
        let base = |action: &Action, resource: &str| BaseRequest {
            principal: caller.principal.clone(),
            action: action.clone(),
            resource: resource.to_owned(),
            resource_account: self.scope.owner,
            policy_must_allow: self.scope.policy_must_allow,
        };
        let Self { catalog, should_continue, .. } = *self;
        let start = base(&Action::placeholder(), "*");
        let witness = start.with_assignment(&BTreeMap::new());
        let request = witness.request();
        let known = PartialRequest::new(&request, caller.open);
        let compiled_statements: Vec<&CompiledStatement> =
            self.statements.iter().filter_map(compiled).collect();
        let (resources, complete) = if let Some(resource) = &self.scope.resource {
            (vec![vec![TypedResource::new(catalog, resource.clone())]], true)
        } else {
            let statements = compiled_statements.iter().copied();
            resource_cells(catalog, statements, types, known, &start, should_continue)
        };
        let variables: BTreeSet<_> = compiled_statements
            .iter()
            .filter_map(|s| s.resources.as_ref())
            .flat_map(|element| element.patterns.iter())
            .flat_map(|template| template_dimensions(template, &start, caller.open))
            .collect();
        let conditions = conditions(self.documents, &self.statements);
        let pool =
            CandidatePool::new(&conditions, &variables, &start, caller.open, should_continue);
        let templates = || conditions.iter().flat_map(|c| c.compiled.templates());
        let open = |t| !template_dimensions(t, &start, caller.open).is_empty();
        if !variables.is_empty() || templates().any(open) {
            comparison.limits.insert(SearchLimit::OpenVariables);
        } else {
            if !complete {
                comparison.limits.insert(SearchLimit::Cells);
            }
            if !pool.complete {
                comparison.limits.insert(SearchLimit::Values);
            }
        }
        let too_many = actions.len().saturating_mul(resources.len()) > PAIRS_MAX;
        let mut pairs = 0;
        for cell in actions {
            for texts in &resources {
                if self.is_cancelled(comparison) {
                    return;
                }
                let Some((action, resource, is_applicable)) = pick_representatives(cell, texts)
                else {
                    continue;
                };
                if too_many && !is_applicable {
                    comparison.limits.insert(SearchLimit::Pairs);
                    continue;
                }
                if !self.change_affects_pair(known, &action, &resource.text) {
                    continue;
                }
                pairs += 1;
                if pairs > PAIRS_MAX {
                    comparison.limits.insert(SearchLimit::Pairs);
                    return;
                }
                let (base, pool) = (base(&action, &resource.text), &pool);
                let pair =
                    RequestClass { caller, base, pool, cell, texts, resource, is_applicable };
                self.compare_pair(&pair, comparison, groups);
            }
        }
    }

    /// Returns `true` if a changed statement may cover `action` and `resource`.
    fn change_affects_pair(
        &self,
        known: PartialRequest<'_>,
        action: &Action,
        resource: &str,
    ) -> bool {
        let text = literal_glob(resource);
        let request = Request { action, resource, ..*known.request };
        let touches = |found: &StatementRef| {
            compiled(found).is_some_and(|statement| {
                let element = statement.resources.as_ref().filter(|element| !element.negated);
                let may_match =
                    |template| known.upper_bound(template).is_some_and(|glob| glob.covers(&text));
                statement.covers_action(&request)
                    && element.is_none_or(|element| element.patterns.iter().any(may_match))
            })
        };
        self.changed_statements
            .as_ref()
            .is_none_or(|changed_statements| changed_statements.iter().any(touches))
    }

    fn compare_pair(
        &self,
        pair: &RequestClass<'_>,
        comparison: &mut Comparison,
        groups: &mut DifferenceGroups,
    ) {
        let formulas = |known| [self.old, self.new].map(|set| self.evaluate(set, pair, known));
        let anywhere = &formulas(None);
        let location = self.locations.known_resource(&pair.base);
        let located = location.as_ref().map(|known| formulas(Some(known)));
        for change in CHANGES {
            let is_loss = change == AccessChange::Narrowed;
            let location = location.as_ref().filter(|_| is_loss);
            let [before, after] = located.as_ref().filter(|_| is_loss).unwrap_or(anywhere);
            if before == after {
                continue;
            }
            let (allowed, denied) = if is_loss { (before, after) } else { (after, before) };
            let goal = Formula::all([allowed.clone(), denied.clone().negated()]);
            let search = Search {
                base: &pair.base,
                open: pair.caller.open,
                pool: pair.pool,
                filter: &|_, _| true,
                max_steps: step_limit(self.aborted_searches.get()),
            };
            let locate = |mut witness: Witness| {
                for (key, value) in location.iter().flat_map(|known| known.context.iter()) {
                    witness.context.insert(key, value.clone());
                }
                witness
            };
            let witness = match satisfy(&goal, search).map(|found| found.map(locate)) {
                Ok(Some(witness)) if self.confirms(change, &witness) => witness,
                Ok(None) => continue,
                // Discard witnesses that the concrete evaluator does not confirm.
                Ok(Some(_)) | Err(_) => {
                    self.aborted_searches.set(self.aborted_searches.get() + 1);
                    comparison.limits.insert(SearchLimit::Choices);
                    continue;
                }
            };
            let witness = self.align_region(pair, change, anywhere, witness);
            // The pool's values for a resource's organization hold only for the caller's account.
            let keeps_none = || {
                pair.pool.complete
                    && !after.to_string().to_ascii_lowercase().contains("aws:resourceorg")
                    && matches!(satisfy(after, search), Ok(None))
            };
            let resource = witness.resource.clone();
            let verdicts = (Verdict::from(before.clone()), Verdict::from(after.clone()));
            let key = (change, verdicts.0.to_string(), verdicts.1.to_string());
            let new = Difference {
                change,
                callers: vec![Arc::clone(&pair.caller.name)],
                before: verdicts.0,
                after: verdicts.1,
                is_total: is_loss && (*after == Formula::False || keeps_none()),
                actions: Vec::new(),
                resources: Vec::new(),
                witness,
                assumption: None,
            };
            let (is_applicable, difference) =
                groups.entry(key).or_insert_with(|| (false, new.clone()));
            if pair.is_applicable && !*is_applicable {
                (*is_applicable, *difference) = (true, new);
            }
            if pair.is_applicable == *is_applicable {
                extend_unique(&mut difference.actions, pair.actions(self.lists_all_actions));
                extend_unique(&mut difference.resources, [resource]);
            }
        }
    }

    /// Moves an example to a region that has the change, because the search chooses the ARN and
    /// `aws:RequestedRegion` independently. Keeps it if the policies tell the two ARNs apart.
    fn align_region(
        &self,
        pair: &RequestClass<'_>,
        change: AccessChange,
        formulas: &[Formula; 2],
        witness: Witness,
    ) -> Witness {
        const FALLBACKS: [&str; 4] = ["us-east-1", "ap-south-1", "sa-east-1", "af-south-1"];
        let Some(arn) = ArnRef::parse(&pair.base.resource) else { return witness };
        let own = arn.region;
        if own.is_empty() || self.scope.resource.is_some() {
            return witness;
        }
        let in_region = |region: &str| Witness {
            resource: ArnRef { region, ..arn }.to_string(),
            context: witness.context.clone().with(REGION_KEY, region),
            ..witness.clone()
        };
        let requested = witness.context.iter().find_map(|(key, value)| match value {
            tidegate_policy::Value::One(region) if key.eq_ignore_ascii_case(REGION_KEY) => {
                Some(&**region)
            }
            _ => None,
        });
        if requested.is_none() && self.confirms(change, &in_region(own)) {
            return witness;
        }
        let is_equivalent = |moved: &Witness| {
            let base = BaseRequest { resource: moved.resource.clone(), ..pair.base.clone() };
            let pair = RequestClass { base, ..*pair };
            let formula = |set| self.evaluate(set, &pair, None);
            self.confirms(change, moved) && [self.old, self.new].map(formula) == *formulas
        };
        let regions = [own].into_iter().chain(FALLBACKS).chain(requested);
        let moved = regions.map(in_region).find(is_equivalent);
        moved.unwrap_or(witness)
    }

    fn evaluate(
        &self,
        set: &PolicySet,
        pair: &RequestClass<'_>,
        known_resource: Option<&KnownResource>,
    ) -> Formula {
        let base = &pair.base;
        let request = SymbolicRequest { known_resource, ..base.query(pair.caller.open) };
        let globs = (literal_glob(base.action.lower()), literal_glob(&base.resource));
        evaluate_symbolic_with(self.documents, set, &request, (&globs.0, &globs.1)).formula()
    }

    /// Returns `true` if the concrete evaluator confirms the change for `witness`.
    fn confirms(&self, change: AccessChange, witness: &Witness) -> bool {
        let request = witness.request();
        let allows = |set| authorize(set, &request).is_allowed();
        (allows(self.old), allows(self.new))
            == match change {
                AccessChange::Widened => (false, true),
                AccessChange::Narrowed => (true, false),
            }
    }
}

/// Appends the items that are not in `list` yet.
pub(crate) fn extend_unique(list: &mut Vec<String>, more: impl IntoIterator<Item = String>) {
    let known: BTreeSet<&String> = list.iter().collect();
    let new: Vec<String> = more.into_iter().filter(|one| !known.contains(one)).collect();
    list.extend(new);
}

/// One caller with one action cell and one resource cell.
struct RequestClass<'a> {
    caller: &'a Caller,
    base: BaseRequest,
    pool: &'a CandidatePool,
    cell: &'a ActionCell<'a>,
    texts: &'a ResourceCell<'a>,
    resource: &'a TypedResource<'a>,
    /// True if the action applies to the resource's type.
    is_applicable: bool,
}

impl RequestClass<'_> {
    /// Returns the actions in the cell, limited to those that apply to the resource if the
    /// representative does. With `whole_cell`, they can apply to any resource in its cell.
    fn actions(&self, whole_cell: bool) -> Vec<String> {
        if whole_cell && self.is_applicable {
            // The cell with `*` also has the resources that no pattern singles out.
            let all = self.cell.catalog_actions.iter();
            let all = all.filter(|a| self.texts.iter().any(|r| r.text == "*" || r.supports(a)));
            return all.map(ToString::to_string).collect();
        }
        self.cell.action_names(self.is_applicable.then_some(self.resource))
    }
}

/// Maximum services whose resource types are considered. Policies with more are effectively global.
const SERVICES_MAX: usize = 40;

/// Returns the resource types of the services of `actions`.
pub(crate) fn resource_types_for<'c>(
    catalog: &'c Catalog<'c>,
    actions: &[ActionCell<'_>],
) -> Vec<&'c ResourceType<'c>> {
    let services: BTreeSet<&str> = actions.iter().map(|cell| cell.action.service()).collect();
    let services = services.into_iter().take(SERVICES_MAX).filter_map(|s| catalog.service(s));
    services.flat_map(Service::resource_types).collect()
}

/// Picks an action and a resource from their cells, preferring an action that applies to the
/// resource. The flag is set if it does.
pub(crate) fn pick_representatives<'a>(
    cell: &ActionCell<'a>,
    texts: &'a ResourceCell<'a>,
) -> Option<(Action, &'a TypedResource<'a>, bool)> {
    /// How many actions are tried against every resource, and how many resources against every
    /// action.
    const TRIED_MAX: (usize, usize) = (64, 4);
    let actions = cell.catalog_actions.iter().take(TRIED_MAX.0);
    let mut shortest: Vec<&TypedResource> = texts.iter().collect();
    shortest.sort_by_key(|resource| resource.text.len());
    let by_action = |action: &&'a CatalogAction<'a>| {
        shortest
            .iter()
            .find(|resource| resource.supports(action))
            .map(|resource| (*action, *resource))
    };
    let by_resource = |resource: &&'a TypedResource<'a>| {
        cell.catalog_actions
            .iter()
            .find(|action| resource.supports(action))
            .map(|action| (*action, *resource))
    };
    let found = actions.into_iter().find_map(by_action);
    let found = found.or_else(|| shortest.iter().take(TRIED_MAX.1).find_map(by_resource));
    if let Some((action, resource)) = found {
        return Some((Action::parse(&action.to_string()).ok()?, resource, true));
    }
    Some((cell.action.clone(), texts.first()?, false))
}

#[cfg(test)]
mod tests;
