//! Lints for unknown actions and for actions that do not apply to the statement's resources.

use std::collections::BTreeMap;

use super::{
    Diagnostics, Fix, LintCode,
    suggest::{intended_action, nearest},
    view::{SpannedStr, StatementView, is_star},
};
use tidegate_base::ArnRef;
use tidegate_policy::{
    PolicyKind, ResourceBlock,
    catalog::{AccessLevel, ArnPattern, Catalog, CatalogAction, ResourceType, Service},
    resource_control::supported_patterns,
    wildcard_matches,
};

pub(super) fn check(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    for (action, covered) in view.actions.iter().zip(&view.expanded_actions) {
        if covered.is_empty() {
            report_unknown_action(view.catalog, *action, diagnostics);
        }
        if view.kind == PolicyKind::ResourceControl && supported_patterns(action.text).is_empty() {
            diagnostics.add(LintCode::RcpActionWithoutEffect, *action);
        }
    }
    if let (Some(actions), ResourceBlock::Resource(resources)) =
        (view.positive_actions(), &view.statement.resources)
        && !resources.is_empty()
    {
        check_resource_match(view, actions, diagnostics);
    }
}

/// Reports an action that matches nothing in the catalog, with a fix if it looks like a typo.
fn report_unknown_action(
    catalog: &Catalog<'_>,
    action: SpannedStr<'_>,
    diagnostics: &mut Diagnostics,
) {
    let SpannedStr { text, span } = action;
    let Some((prefix, name)) = text.split_once(':') else { return };
    if prefix.contains(['*', '?']) || text.contains("${") {
        return;
    }
    let Some(service) = catalog.service(prefix) else {
        let known = catalog.services().map(|service| service.prefix);
        let Some(suggestion) = nearest(prefix, known) else {
            return diagnostics.add(LintCode::UnknownService, action);
        };
        let fix = Fix::replace_string(span, &format!("{suggestion}:{name}"));
        return diagnostics.add_with_fix(LintCode::InvalidServiceInAction, action, Some(fix));
    };
    match intended_action(service, name) {
        Some(suggestion) => {
            let fix = Fix::replace_string(span, &format!("{prefix}:{suggestion}"));
            diagnostics.add_with_fix(LintCode::InvalidAction, action, Some(fix));
        }
        None => diagnostics.add(LintCode::UnknownAction, action),
    }
}

/// Resource types by service and name.
type ResourceTypeMap<'a> = BTreeMap<(&'a str, &'a str), &'a ResourceType<'a>>;

/// Returns the resource types of `services` that `resource` can match.
fn matching_types<'a>(
    catalog: &'a Catalog<'a>,
    resource: &str,
    services: &[&str],
) -> ResourceTypeMap<'a> {
    let pattern = ArnPattern::from_policy(resource);
    let known = services.iter().filter_map(|prefix| catalog.service(prefix));
    let types = known.flat_map(Service::resource_types);
    types
        .filter(|resource_type| resource_type.pattern().overlaps(&pattern))
        .map(|resource_type| ((resource_type.service, resource_type.name), resource_type))
        .collect()
}

/// Prefixes shared by two services. AWS's reference lists the resource types of only one of them.
const SHARED_PREFIXES: [&str; 4] = ["apigateway", "elasticloadbalancing", "greengrass", "lex"];

fn applies_to(action: &CatalogAction, types: &ResourceTypeMap) -> bool {
    let is_shared_prefix = SHARED_PREFIXES.contains(&action.service);
    // The reference lists no resource type for many write actions that do check one, often the
    // resource being created.
    let is_unlisted = action.resource_types.is_empty() && action.access_level > AccessLevel::Read;
    // The reference lists no resource type for these actions, but AWS checks one.
    let checked = match (action.service, action.name) {
        ("lambda", "ListLayerVersions") => Some("layer"),
        ("logs", "DescribeLogGroups") => Some("log-group"),
        _ => None,
    };
    action
        .resource_types
        .iter()
        .any(|resource_type| types.contains_key(&(action.service, resource_type.name)))
        || (is_shared_prefix || is_unlisted)
            && types.keys().any(|(service, _)| *service == action.service)
        || checked.is_some_and(|name| types.contains_key(&(action.service, name)))
}

/// Returns whether `resource` matches the fixed ARN on which AWS authorizes a listing.
fn matches_listing(action: &CatalogAction, resource: &str) -> bool {
    let name = match (action.service, action.name) {
        ("dynamodb", "ListBackups") => "table/*/backup/*",
        ("dynamodb", "ListExports") => "table/*/export/*",
        ("dynamodb", "ListGlobalTables") => "global-table/*",
        ("dynamodb", "ListImports") => "table/*/import/*",
        ("dynamodb", "ListTables") => "table/*",
        ("s3", "ListAllMyBuckets") => "*",
        ("sns" | "ssm", _) if action.resource_types.is_empty() => "*",
        ("sqs", "ListQueues") => "",
        _ => return false,
    };
    ArnRef::parse(resource).is_some_and(|arn| {
        wildcard_matches(arn.service, action.service) && wildcard_matches(arn.resource, name)
    })
}

/// Returns whether an action is known to match no ARN, not even that of its whole service.
fn needs_star(action: &CatalogAction) -> bool {
    matches!(action.service, "kms" | "lambda" | "secretsmanager")
        && action.resource_types.is_empty()
        && action.access_level <= AccessLevel::Read
}

/// Checks that each action applies to some resource and each resource to some action.
fn check_resource_match(
    view: &StatementView<'_>,
    actions: &[SpannedStr<'_>],
    diagnostics: &mut Diagnostics,
) {
    let resources = &view.resources;
    if resources.iter().any(|resource| is_star(resource.text)) {
        return;
    }
    // Assume that unknown actions and service wildcards apply to every resource.
    let known: Vec<(&SpannedStr<'_>, &Vec<&CatalogAction>)> = actions
        .iter()
        .zip(&view.expanded_actions)
        .filter(|(action, covered)| {
            let prefix = action.text.split_once(':').map_or("*", |(prefix, _)| prefix);
            !covered.is_empty() && !prefix.contains('*')
        })
        .collect();
    let mut services: Vec<&str> =
        known.iter().flat_map(|(_, actions)| actions.iter().map(|action| action.service)).collect();
    services.sort_unstable();
    services.dedup();
    let types: Vec<ResourceTypeMap> =
        resources.iter().map(|r| matching_types(view.catalog, r.text, &services)).collect();
    // Assume that an unknown or service-wide resource suits every action of its service.
    let unconstrained_services: Vec<&str> = resources
        .iter()
        .zip(&types)
        .filter(|(resource, types)| {
            types.is_empty() || ArnRef::parse(resource.text).is_some_and(|arn| arn.resource == "*")
        })
        // `ArnRef` would reject a truncated pattern such as `arn:aws:s3:*`.
        .filter_map(|(resource, _)| resource.text.split(':').nth(2))
        .collect();
    for (action, expanded) in &known {
        let is_match = |action: &&CatalogAction| {
            let is_own = |service: &&str| wildcard_matches(service, action.service);
            (unconstrained_services.iter().any(is_own) && !needs_star(action))
                || resources.iter().any(|resource| matches_listing(action, resource.text))
                || types.iter().any(|types| applies_to(action, types))
        };
        if !expanded.iter().any(is_match) {
            diagnostics.add(LintCode::ResourceMismatch, **action);
        }
    }
    if known.len() < actions.len() {
        return;
    }
    for (resource, types) in resources.iter().zip(&types).filter(|(_, types)| !types.is_empty()) {
        let mut covered = known.iter().flat_map(|(_, covered)| *covered);
        if !covered.any(|a| applies_to(a, types) || matches_listing(a, resource.text)) {
            diagnostics.add(LintCode::ResourceWithoutAction, *resource);
        }
    }
}
