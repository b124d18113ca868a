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

/// Returns `true` if `action` can be authorized on a resource of one of `types`.
fn applies_to(action: &CatalogAction, types: &ResourceTypeMap) -> bool {
    let has_type = |name: &str| types.contains_key(&(action.service, name));
    if action.resource_types.iter().any(|listed| has_type(listed.name)) {
        return true;
    }

    // The reference lists no resource type for many write actions that do check one, often the
    // resource being created.
    let is_unlisted = action.resource_types.is_empty() && action.access_level > AccessLevel::Read;
    if is_unlisted || SHARED_PREFIXES.contains(&action.service) {
        return types.keys().any(|(service, _)| *service == action.service);
    }

    // The reference lists no resource type for these actions, but AWS checks one.
    match (action.service, action.name) {
        ("lambda", "ListLayerVersions") => has_type("layer"),
        ("logs", "DescribeLogGroups") => has_type("log-group"),
        _ => false,
    }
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

/// A resource pattern of a statement, with the types that it can match.
struct TypedResource<'a> {
    pattern: SpannedStr<'a>,
    types: ResourceTypeMap<'a>,
    /// The service field of the ARN, if the resource is of an unknown type or covers the service.
    whole_service: Option<&'a str>,
}

impl<'a> TypedResource<'a> {
    fn new(catalog: &'a Catalog<'a>, pattern: SpannedStr<'a>, services: &[&str]) -> Self {
        let types = matching_types(catalog, pattern.text, services);
        let is_service_wide = ArnRef::parse(pattern.text).is_some_and(|arn| arn.resource == "*");
        let mut whole_service = None;
        if types.is_empty() || is_service_wide {
            // `ArnRef` would reject a truncated pattern such as `arn:aws:s3:*`.
            whole_service = pattern.text.split(':').nth(2);
        }
        Self { pattern, types, whole_service }
    }

    /// Returns `true` if the catalog shows that `action` can apply to this resource.
    fn fits(&self, action: &CatalogAction) -> bool {
        applies_to(action, &self.types) || matches_listing(action, self.pattern.text)
    }

    /// Returns `true` if this is an unknown or service-wide resource of the action's service. Such
    /// a resource is assumed to suit the action.
    fn may_fit(&self, action: &CatalogAction) -> bool {
        self.whole_service.is_some_and(|service| wildcard_matches(service, action.service))
            && !needs_star(action)
    }
}

/// An action pattern of a statement that names one service, with the actions that it matches.
struct KnownAction<'a> {
    pattern: SpannedStr<'a>,
    matches: &'a [&'a CatalogAction<'a>],
}

/// Checks that each action applies to some resource and each resource to some action.
fn check_resource_match(
    view: &StatementView<'_>,
    actions: &[SpannedStr<'_>],
    diagnostics: &mut Diagnostics,
) {
    if view.resources.iter().any(|resource| is_star(resource.text)) {
        return;
    }

    // Assume that unknown actions and service wildcards apply to every resource.
    let mut known = Vec::new();
    for (&pattern, matches) in actions.iter().zip(&view.expanded_actions) {
        let prefix = pattern.text.split_once(':').map_or("*", |(prefix, _)| prefix);
        if !matches.is_empty() && !prefix.contains('*') {
            known.push(KnownAction { pattern, matches });
        }
    }
    let all_matches = || known.iter().flat_map(|action| action.matches);

    let mut services: Vec<&str> = all_matches().map(|action| action.service).collect();
    services.sort_unstable();
    services.dedup();
    let resources: Vec<_> = view
        .resources
        .iter()
        .map(|&pattern| TypedResource::new(view.catalog, pattern, &services))
        .collect();

    let has_resource = |action: &&CatalogAction| {
        resources.iter().any(|resource| resource.may_fit(action) || resource.fits(action))
    };
    for action in &known {
        if !action.matches.iter().any(has_resource) {
            diagnostics.add(LintCode::ResourceMismatch, action.pattern);
        }
    }

    if known.len() < actions.len() {
        return;
    }
    for resource in resources.iter().filter(|resource| !resource.types.is_empty()) {
        if !all_matches().any(|action| resource.fits(action)) {
            diagnostics.add(LintCode::ResourceWithoutAction, resource.pattern);
        }
    }
}
