//! Shares one comparison among all principals for which a change means the same.
//!
//! The conditions on a principal, such as an exemption by `aws:PrincipalArn`, are evaluated first,
//! with its position in each version of the tree. Actions that the change does not mention are
//! dropped. Most principals are then left with one of a few policy sets.

use std::{collections::BTreeMap, rc::Rc, sync::Arc};

use tidegate_policy::{
    Action, Context, PolicySet, PrincipalKind, Request,
    internals::{Key, PrincipalMatch, Values},
};

use crate::{
    glob::Glob,
    reachability::{
        compare::{
            CompareScope, Comparer, Comparison, Detail, SearchLimit, Versions,
            changes::changed_statements, compiled,
        },
        documents::DocumentCache,
        known::{PartialRequest, Unknowns},
        simplify::Simplifier,
    },
    snapshot::{Account, Member},
    used_keys::keys,
};

/// Everything that the result of a comparison depends on, other than the names in its examples.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CacheKey {
    /// The addresses of the simplified policies, by type and level.
    policies: Versions<Vec<Vec<usize>>>,
    /// The principal's values for the condition keys that these policies use.
    attributes: Versions<BTreeMap<String, Vec<String>>>,
    /// How each statement of the resource policies names the principal.
    principal_matches: Vec<Option<PrincipalMatch>>,
    principal_kind: PrincipalKind,
    open: Unknowns,
    /// `None` if any account can own the resource.
    is_cross_account: Option<bool>,
    resource: Option<String>,
}

impl CacheKey {
    fn new(
        sets: &Versions<PolicySet>,
        requests: Versions<PartialRequest<'_>>,
        scope: &CompareScope,
    ) -> Self {
        let request = requests.new.request;
        let mut principal_matches = Vec::new();
        for set in sets.iter() {
            for statement in set.resource.iter().flat_map(|policy| policy.statements()) {
                let has_boundary = set.boundary.is_some();
                principal_matches.push(statement.match_principal(request.principal, has_boundary));
            }
        }

        Self {
            policies: sets.as_ref().map(policy_addresses),
            attributes: requests.map(|known| used_attributes(sets, known.request)),
            principal_matches,
            principal_kind: request.principal.kind,
            open: requests.new.open,
            is_cross_account: scope.owner.map(|_| request.is_cross_account()),
            resource: scope.resource.clone(),
        }
    }
}

fn policy_addresses(set: &PolicySet) -> Vec<Vec<usize>> {
    let types = [set.identity.as_slice(), set.boundary.as_slice(), set.resource.as_slice()];
    // Simplified RCPs have exactly one level, so it is clear where the SCPs start.
    let levels = set.resource_control.iter().chain(&set.service_control).map(Vec::as_slice);
    let lists = types.into_iter().chain(levels);
    lists.map(|list| list.iter().map(|policy| Arc::as_ptr(policy).addr()).collect()).collect()
}

/// Returns the values in `request` of the condition keys that `sets` use.
fn used_attributes(
    sets: &Versions<PolicySet>,
    request: &Request<'_>,
) -> BTreeMap<String, Vec<String>> {
    let mut attributes = BTreeMap::new();
    for key in sets.iter().flat_map(PolicySet::all).flat_map(keys) {
        if let Some(values) = key.values(request).map(Values::iter) {
            attributes.insert(key.to_string(), values.map(str::to_owned).collect());
        }
    }
    attributes
}

/// The comparisons so far.
#[derive(Default)]
pub(super) struct ComparisonCache {
    simplifier: Simplifier,
    results: BTreeMap<CacheKey, Rc<Comparison>>,
}

impl ComparisonCache {
    /// Compares two versions of a member's policies. `owner` has the versions of the account that
    /// `scope` names, if any. The result's examples can name an equivalent principal.
    pub(super) fn compare(
        &mut self,
        member: Versions<&Member>,
        sets: Versions<PolicySet>,
        owner: Option<Versions<&Account>>,
        scope: &CompareScope,
    ) -> Rc<Comparison> {
        let action = Action::placeholder();
        let context = Context::default();
        let facts = Versions {
            old: owner.map(|owner| owner.old.resource_facts()),
            new: owner.map(|owner| owner.new.resource_facts()),
        };
        let requests = member.zip_with(facts.as_ref(), |member, facts| Request {
            resource_account: scope.owner,
            resource_facts: facts.as_ref(),
            ..Request::new(&member.principal, &action, "*", &context)
        });
        let open = scope.callers.first().map_or(Unknowns::Account, |caller| caller.open);
        let requests = requests.as_ref().map(|request| PartialRequest::new(request, open));

        let sets = sets.zip_with(requests, |set, known| self.resolve(set, known));
        let key = CacheKey::new(&sets, requests, scope);
        if let Some(result) = self.results.get(&key) {
            return Rc::clone(result);
        }

        // Without the unaffected actions, the policies may be those of an earlier principal.
        let sets = match changed_actions(sets.as_ref()) {
            Some(actions) => sets.map(|set| self.simplifier.restrict(&set, &actions)),
            None => sets,
        };
        let entry = self.results.entry(CacheKey::new(&sets, requests, scope));
        let mut result = Rc::clone(entry.or_insert_with(|| {
            Rc::new(Comparer::with_detail(Detail::AllActions).compare(sets.as_ref(), scope))
        }));

        // Conditions that could not be evaluated in advance saw only the new attributes.
        if key.attributes.differ() {
            Rc::make_mut(&mut result).merge(Comparison::unknown(SearchLimit::Position));
        }
        self.results.insert(key, Rc::clone(&result));
        result
    }

    /// Evaluates the conditions of `set` that are the same for all requests like `known`.
    fn resolve(&mut self, mut set: PolicySet, known: PartialRequest<'_>) -> PolicySet {
        if known.request.principal.service_linked {
            set.service_control.clear();
            set.resource_control.clear();
        }
        self.simplifier.resolve(&set, known.request, |key| match key {
            Key::ResourceAccount | Key::ResourceOrgId(_) | Key::ResourceOrgPaths(_) => {
                known.request.resource_facts.is_some()
            }
            _ => known.is_known(key),
        })
    }
}

/// Returns patterns for all actions that the versions can decide differently, if they are listed.
fn changed_actions(sets: Versions<&PolicySet>) -> Option<Vec<Glob>> {
    let documents = DocumentCache::new(&[sets.old, sets.new]);
    let mut patterns = Vec::new();
    for statement in changed_statements(&documents, sets)? {
        let actions = &compiled(&statement)?.actions;
        if actions.negated {
            return None;
        }
        patterns.extend(actions.patterns.iter().map(|pattern| Glob::new(pattern)));
    }
    Some(patterns)
}
