//! Shares one comparison among all principals for which a change means the same.
//!
//! The conditions on a principal, such as an exemption by `aws:PrincipalArn`, are evaluated first,
//! with its position in each version of the tree. Actions that the change does not mention are
//! dropped. Most principals are then left with one of a few policy sets.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
};

use tidegate_policy::{
    Action, Context, PolicySet, PrincipalKind, Request, ResourceFacts,
    internals::{Key, PrincipalMatch},
};

use super::super::{
    CompareScope, Comparison, SearchLimit, changes::changed_statements, compare_all_actions,
    compiled,
};
use crate::{
    glob::Glob,
    reachability::{
        documents::DocumentCache,
        known::{PartialRequest, Unknowns},
        simplify::Simplifier,
    },
    snapshot::{Account, Member},
    used_keys::keys,
};

/// Everything that the result of a comparison depends on, other than the names in its examples.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Inputs {
    /// The addresses of the simplified policies in each version, by type and level.
    policies: [Vec<Vec<usize>>; 2],
    /// The keys that these policies use, with the principal's values in each version.
    attributes: [BTreeSet<String>; 2],
    /// How each statement of the resource policies names the principal.
    named: Vec<Option<PrincipalMatch>>,
    caller: (PrincipalKind, Unknowns),
    is_cross_account: Option<bool>,
    resource: Option<String>,
}

impl Inputs {
    fn new(sets: &[PolicySet; 2], requests: [PartialRequest<'_>; 2], scope: &CompareScope) -> Self {
        let [_, PartialRequest { request, open, .. }] = requests;
        let policies = sets.each_ref().map(|set| {
            let own = [set.identity.as_slice(), set.boundary.as_slice(), set.resource.as_slice()];
            // Simplified RCPs have exactly one level, so the list is unambiguous.
            let levels = set.resource_control.iter().chain(&set.service_control).map(Vec::as_slice);
            let lists = own.into_iter().chain(levels);
            lists.map(|list| list.iter().map(|p| Arc::as_ptr(p).addr()).collect()).collect()
        });
        let attributes = requests.map(|known| {
            let used = sets.iter().flat_map(PolicySet::all).flat_map(keys);
            used.filter_map(|key| Some(format!("{key:?}={:?}", key.values(known.request)?)))
                .collect()
        });
        let named = sets.iter().flat_map(|set| {
            let statements = set.resource.iter().flat_map(|policy| policy.statements());
            statements.map(|s| s.match_principal(request.principal, set.boundary.is_some()))
        });
        Self {
            policies,
            attributes,
            named: named.collect(),
            caller: (request.principal.kind, open),
            is_cross_account: scope.owner.map(|_| request.is_cross_account()),
            resource: scope.resource.clone(),
        }
    }
}

/// The comparisons so far.
#[derive(Default)]
pub(super) struct ComparisonCache {
    simplifier: Simplifier,
    results: BTreeMap<Inputs, Rc<Comparison>>,
}

impl ComparisonCache {
    /// Compares two versions of a member's policies. `owner` has the versions of the account that
    /// `scope` names, if any. The result's examples can name an equivalent principal.
    pub(super) fn compare(
        &mut self,
        member: [&Member; 2],
        sets: [PolicySet; 2],
        owner: Option<[&Account; 2]>,
        scope: &CompareScope,
    ) -> Rc<Comparison> {
        let (action, context) = (Action::placeholder(), Context::default());
        let facts = owner.map_or([None, None], |owner| owner.map(|a| Some(a.resource_facts())));
        let facts: [Option<&ResourceFacts>; 2] = facts.each_ref().map(Option::as_ref);
        let requests = zip(member, facts).map(|(member, resource_facts)| Request {
            resource_account: scope.owner,
            resource_facts,
            ..Request::new(&member.principal, &action, "*", &context)
        });
        let open = scope.callers.first().map_or(Unknowns::Account, |caller| caller.open);
        let requests = requests.each_ref().map(|request| PartialRequest::new(request, open));
        let sets = zip(sets, requests).map(|(mut set, known)| {
            if known.request.principal.service_linked {
                (set.service_control, set.resource_control) = (Vec::new(), Vec::new());
            }
            self.simplifier.resolve(&set, known.request, |key| match key {
                Key::ResourceAccount | Key::ResourceOrgId(_) | Key::ResourceOrgPaths(_) => {
                    owner.is_some()
                }
                _ => known.is_known(key),
            })
        });
        let inputs = Inputs::new(&sets, requests, scope);
        if let Some(result) = self.results.get(&inputs) {
            return Rc::clone(result);
        }
        let sets = match changed_actions(&sets) {
            Some(actions) => sets.map(|set| self.simplifier.restrict(&set, &actions)),
            None => sets,
        };
        let result = self.results.entry(Inputs::new(&sets, requests, scope));
        let mut result = Rc::clone(result.or_insert_with(|| {
            let [old, new] = &sets;
            Rc::new(compare_all_actions(old, new, scope))
        }));
        // What could not be evaluated in advance was compared with only the new attributes.
        if matches!(&inputs.attributes, [old, new] if old != new) {
            Rc::make_mut(&mut result).merge(Comparison::unknown(SearchLimit::Position));
        }
        self.results.insert(inputs, Rc::clone(&result));
        result
    }
}

/// Returns patterns for all actions that the versions can decide differently, if they are listed.
fn changed_actions([old, new]: &[PolicySet; 2]) -> Option<Vec<Glob>> {
    let documents = DocumentCache::new(&[old, new]);
    let mut patterns = Vec::new();
    for statement in changed_statements(&documents, old, new)? {
        let actions = &compiled(&statement).filter(|s| !s.actions.negated)?.actions;
        patterns.extend(actions.patterns.iter().map(|pattern| Glob::new(pattern)));
    }
    Some(patterns)
}

/// Pairs the old values and the new values.
pub(super) fn zip<A, B>([old, new]: [A; 2], [before, after]: [B; 2]) -> [(A, B); 2] {
    [(old, before), (new, after)]
}
