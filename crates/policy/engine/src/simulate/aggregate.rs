//! Aggregates per-resource results into an action's result.

use std::collections::BTreeMap;

use super::{
    BoundaryDetail, EvalDecision, EvaluationResult, OrganizationsDetail, ResourceSpecificResult,
    evaluate::ResourceEvaluation, keys, simulation::Resource,
};
use crate::{Action, catalog};

/// Aggregates the results of at least one resource.
pub(super) fn result(
    action: &Action,
    evaluated: Vec<(&Resource<'_>, ResourceEvaluation)>,
) -> EvaluationResult {
    let decision = evaluated.iter().map(|(_, one)| one.decision).max();
    let decision = decision.unwrap_or(EvalDecision::ImplicitDeny);
    let is_arn = |resource: &Resource<'_>| resource.name != "*";
    let names: Vec<&str> = evaluated.iter().map(|(resource, _)| resource.name).collect();
    let mut matched = Vec::new();
    let mut missing = keys::DistinctKeys::default();
    for (_, one) in &evaluated {
        for statement in one.matched.iter().filter(|_| one.decision == decision) {
            if !matched.contains(statement) {
                matched.push(statement.clone());
            }
        }
        for key in &one.missing {
            missing.add(key);
        }
    }
    let by_organizations = all(evaluated.iter().map(|(_, one)| one.by_organizations));
    let by_boundary = all(evaluated.iter().map(|(_, one)| one.by_boundary));
    let details = (by_organizations != Some(false) && evaluated.iter().any(|(r, _)| is_arn(r)))
        .then(|| most_restrictive(&evaluated));
    let arns = evaluated.into_iter().filter(|(resource, _)| is_arn(resource));
    EvaluationResult {
        eval_action_name: action.as_str().to_owned(),
        eval_resource_name: common_resource_name(action, &names),
        eval_decision: decision,
        matched_statements: matched,
        missing_context_values: key_names(missing.list),
        organizations_decision_detail: by_organizations
            .map(|allowed_by_organizations| OrganizationsDetail { allowed_by_organizations }),
        permissions_boundary_decision_detail: by_boundary.map(boundary),
        eval_decision_details: details,
        resource_specific_results: arns.map(|(resource, one)| specific(resource, one)).collect(),
    }
}

fn specific(resource: &Resource<'_>, one: ResourceEvaluation) -> ResourceSpecificResult {
    ResourceSpecificResult {
        eval_resource_name: resource.name.to_owned(),
        eval_resource_decision: one.decision,
        matched_statements: one.matched,
        missing_context_values: key_names(one.missing),
        eval_decision_details: one.details,
        permissions_boundary_decision_detail: one.by_boundary.map(boundary),
    }
}

fn boundary(allowed_by_permissions_boundary: bool) -> BoundaryDetail {
    BoundaryDetail { allowed_by_permissions_boundary }
}

fn key_names(keys: Vec<keys::NamedKey>) -> Vec<String> {
    keys.into_iter().map(|(_, name)| name.into_string()).collect()
}

/// Returns the conjunction of the values that are present.
fn all(value: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    value.flatten().reduce(|all, one| all && one)
}

/// Returns each policy type's most restrictive decision.
fn most_restrictive(
    evaluated: &[(&Resource<'_>, ResourceEvaluation)],
) -> BTreeMap<&'static str, EvalDecision> {
    let mut worst = BTreeMap::new();
    for (name, value) in evaluated.iter().filter_map(|(_, one)| one.details.as_ref()).flatten() {
        let found = worst.entry(*name).or_insert(*value);
        *found = (*found).max(*value);
    }
    worst
}

/// Returns the only resource, or the ARN format that all share, or `*`.
fn common_resource_name(action: &Action, names: &[&str]) -> String {
    if let [only] = names {
        return (*only).to_owned();
    }
    let service = catalog::service(action.service());
    let known = service.and_then(|service| service.action(action.name()));
    let types = service.into_iter().flat_map(catalog::Service::resource_types);
    let mut fitting = types.filter(|candidate| {
        known.is_some_and(|action| action.supports_resource_type(candidate))
            && names.iter().all(|name| *name != "*" && candidate.can_match(name))
    });
    match (fitting.next(), fitting.next()) {
        (Some(only), None) => only.arn.replace("${Partition}", "aws"),
        _ => "*".to_owned(),
    }
}
