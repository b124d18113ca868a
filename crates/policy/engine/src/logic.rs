//! Applies the combining rule to symbolic truth values, for requests that are only partly known.

use std::sync::Arc;

use crate::{
    CompiledPolicy, PolicySet, PolicyType, Request,
    combine::{Relation, applies_to_caller, evaluation_order, resource_type},
    principal_element::PrincipalMatch,
    type_results::LEVELS_MAX,
};

/// An evaluator with its own kind of truth value, such as a plan's term or a proof's signal.
pub trait Logic {
    /// A condition on requests.
    type Value: Clone;
    /// The reason why evaluation stopped.
    type Error;

    /// Returns the disjunction of `values`, which is false if there are none.
    fn any(&mut self, values: Vec<Self::Value>) -> Self::Value;

    /// Returns when each allow statement of `policies` applies, and how it names the caller. The
    /// implementation must record the deny statements, which override every allow.
    fn allows(
        &mut self,
        policy_type: PolicyType,
        policies: &[Arc<CompiledPolicy>],
    ) -> Result<Vec<(PrincipalMatch, Self::Value)>, Self::Error>;
}

/// A policy type or organization level that must allow. It is met if `allowed` or a waiver is true.
#[derive(Debug)]
pub struct Requirement<V> {
    /// The type of the policies.
    pub policy_type: PolicyType,
    /// When one of the policies allows.
    pub allowed: V,
    /// When each allow of the resource-based policy that waives this requirement applies.
    pub waivers: Vec<V>,
}

/// Evaluates every applicable policy of `set`, and returns the requirements in evaluation order. A
/// request is allowed if it meets all of them and no deny statement applies.
pub fn requirements<L: Logic>(
    logic: &mut L,
    set: &PolicySet,
    request: &Request<'_>,
) -> Result<Vec<Requirement<L::Value>>, L::Error> {
    let resource_type = resource_type(set.resource.as_ref());
    let (mut required, mut by_resource) = (Vec::new(), Vec::new());
    for policy_type in evaluation_order(resource_type) {
        if !applies_to_caller(policy_type, request) {
            continue;
        }
        let is_present = set.has(policy_type);
        let is_exempt =
            |named| Relation { request, named }.exemption(policy_type, is_present).is_some();
        for (level, policies) in set.groups(policy_type) {
            let mut allows = logic.allows(policy_type, policies)?;
            if level.is_some_and(|level| level >= LEVELS_MAX) {
                allows.clear();
            }
            if policy_type == resource_type {
                by_resource.clone_from(&allows);
            }
            if !is_exempt(None) {
                let allowed = logic.any(allows.into_iter().map(|(_, when)| when).collect());
                let waivers = by_resource.iter().filter(|(named, _)| is_exempt(Some(*named)));
                let waivers = waivers.map(|(_, when)| when.clone()).collect();
                required.push(Requirement { policy_type, allowed, waivers });
            }
        }
    }
    Ok(required)
}
