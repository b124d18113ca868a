//! Lints for resource ARNs that cannot match any resource.

use std::{collections::BTreeMap, sync::LazyLock};

use super::{
    Diagnostics, Fix, LintCode,
    suggest::nearest,
    view::{SpannedStr, StatementView, is_star},
};
use tidegate_base::{AccountId, ArnRef, PARTITIONS};
use tidegate_policy::{
    catalog::{self, ArnPattern, Catalog, ResourceType},
    internals::without_variables,
    wildcard_matches,
};

type TypesByService = BTreeMap<&'static str, Vec<&'static ResourceType<'static>>>;

/// Resource types by the service field of their ARNs. Services without types have an empty list.
static TYPES: LazyLock<TypesByService> = LazyLock::new(|| {
    let mut types = TypesByService::new();
    for service in catalog::services() {
        types.entry(service.prefix).or_default();
        for resource_type in service.resource_types() {
            // Backup recovery point ARNs have a placeholder for the service. File them under the
            // service that defines them.
            let named = resource_type.arn_service();
            let named = if named.contains("${") { resource_type.service } else { named };
            types.entry(named).or_default().push(resource_type);
        }
    }
    types
});

pub(super) fn check(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    for resource in &view.resources {
        if !is_star(resource.text)
            && let Some((code, fix)) = first_problem(view.catalog, *resource)
        {
            diagnostics.add_with_fix(code, *resource, fix);
        }
    }
}

/// Returns the first problem with a resource ARN, and its fix if there is one.
fn first_problem(
    catalog: &Catalog<'_>,
    resource: SpannedStr<'_>,
) -> Option<(LintCode, Option<Fix>)> {
    let plain = without_variables(resource.text);
    // A shorter ARN ends in a wildcard that covers the remaining fields.
    let arn = ArnRef::parse(&plain)?;
    let ArnRef { partition, service, region, account, .. } = arn;
    if !PARTITIONS.iter().any(|known| wildcard_matches(partition, known)) {
        return Some((LintCode::InvalidPartition, None));
    }

    let lower = service.to_ascii_lowercase();
    let Some(types) = types_for_service(catalog, &lower) else {
        return Some(unknown_service(catalog, resource, service));
    };
    if lower != service {
        let fixed = resource.text.replacen(service, &lower, 1);
        return Some((
            LintCode::InvalidArnServiceCase,
            Some(Fix::replace_string(resource.span, &fixed)),
        ));
    }

    if types.is_empty() || matches_any_type(&types, arn) {
        return check_region_and_account(region, account).map(|code| (code, None));
    }
    Some((explain_mismatch(&types, arn), None))
}

/// Returns the reason why `arn` matches none of its service's `types`.
fn explain_mismatch<'a>(types: &[&'a ResourceType<'a>], arn: ArnRef<'_>) -> LintCode {
    let named: Vec<&ResourceType> =
        types.iter().copied().filter(|kind| names_type(kind, arn.resource)).collect();
    let is_named = !named.is_empty();
    let likely = if is_named { named } else { unnamed_types(types, arn.resource) };

    // If the ARN matches once a field is a wildcard, that field is the problem.
    if matches_any_type(&likely, ArnRef { region: "*", ..arn }) {
        if arn.region.is_empty() {
            LintCode::MissingArnRegion
        } else {
            LintCode::ArnRegionNotAllowed
        }
    } else if matches_any_type(&likely, ArnRef { account: "*", ..arn }) {
        if arn.account.is_empty() {
            LintCode::MissingArnAccount
        } else {
            LintCode::ArnAccountNotAllowed
        }
    } else if is_named {
        LintCode::InvalidArnResource
    } else {
        LintCode::UnknownResourceType
    }
}

/// Returns `true` if `arn` can match one of `types`.
fn matches_any_type(types: &[&ResourceType], arn: ArnRef<'_>) -> bool {
    let pattern = ArnPattern::from_policy(&arn.to_string());
    types.iter().any(|resource_type| resource_type.pattern().overlaps(&pattern))
}

/// Returns the types that the resource field `path` likely refers to, although it names none.
fn unnamed_types<'a>(types: &[&'a ResourceType<'a>], path: &str) -> Vec<&'a ResourceType<'a>> {
    if path.starts_with(['*', '?']) {
        return types.to_vec();
    }

    // A type whose resource field starts with a placeholder matches any path. Use such types only
    // if they agree on having a region and an account.
    let candidates: Vec<&ResourceType> =
        types.iter().copied().filter(|kind| resource_part(kind).starts_with("${")).collect();
    let mut shapes = candidates.iter().map(|kind| {
        ArnRef::parse(kind.arn).map(|arn| (arn.region.is_empty(), arn.account.is_empty()))
    });
    let Some(first) = shapes.next() else { return Vec::new() };
    if shapes.all(|shape| shape == first) { candidates } else { Vec::new() }
}

/// Returns the last field of the type's ARN format.
fn resource_part<'a>(resource_type: &ResourceType<'a>) -> &'a str {
    ArnRef::parse(resource_type.arn).map_or(resource_type.arn, |arn| arn.resource)
}

/// Returns the resource types of the services that match `pattern`, or `None` if no service does.
fn types_for_service<'a>(
    catalog: &'a Catalog<'a>,
    pattern: &str,
) -> Option<Vec<&'a ResourceType<'a>>> {
    let mut found: Option<Vec<&ResourceType<'_>>> = None;
    if pattern.contains(['*', '?']) {
        for (_, types) in TYPES.iter().filter(|(name, _)| wildcard_matches(pattern, name)) {
            found.get_or_insert_default().extend_from_slice(types);
        }
    } else {
        found = TYPES.get(pattern).cloned();
    }
    for service in
        catalog.defined().iter().filter(|service| wildcard_matches(pattern, service.prefix))
    {
        found.get_or_insert_default().extend(service.resource_types());
    }
    found
}

/// Returns the problem with an unknown `service` field, which is an error only for a likely typo.
fn unknown_service(
    catalog: &Catalog<'_>,
    resource: SpannedStr<'_>,
    service: &str,
) -> (LintCode, Option<Fix>) {
    let defined = catalog.defined().iter().map(|service| service.prefix);
    match nearest(service, defined.chain(TYPES.keys().map(|name| &**name))) {
        Some(suggestion) => {
            let fixed = resource.text.replacen(service, suggestion, 1);
            (LintCode::InvalidService, Some(Fix::replace_string(resource.span, &fixed)))
        }
        None => (LintCode::UnknownService, None),
    }
}

/// Returns `true` if `path` starts with the type's prefix, such as `table/`.
fn names_type(resource_type: &ResourceType, path: &str) -> bool {
    match (first_word(resource_part(resource_type)), first_word(path)) {
        (Some(expected), Some(actual)) => {
            !expected.is_empty() && expected.eq_ignore_ascii_case(actual)
        }
        _ => false,
    }
}

/// Returns the text before the first separator or wildcard, if there is one.
fn first_word(text: &str) -> Option<&str> {
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '_')?;
    text.get(..end)
}

/// Validates the format of the region and account fields.
fn check_region_and_account(region: &str, account: &str) -> Option<LintCode> {
    if !region.is_empty() && !region.contains(['*', '?']) && !is_region(region) {
        return Some(LintCode::InvalidArnRegion);
    }
    let is_unconstrained = account.is_empty() || account.contains(['*', '?']);
    // Resources owned by AWS use `aws` or another word as the account.
    let is_word = account.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-');
    let is_account = is_unconstrained || is_word || account.parse::<AccountId>().is_ok();
    (!is_account).then_some(LintCode::InvalidArnAccount)
}

/// Returns `true` if `text` looks like a region, such as `eu-west-1` or `us-gov-east-1`.
pub(super) fn is_region(text: &str) -> bool {
    let Some((name, number)) = text.rsplit_once('-') else { return false };
    let segments: Vec<&str> = name.split('-').collect();
    let is_word =
        |word: &&str| word.len() > 1 && word.bytes().all(|byte| byte.is_ascii_lowercase());
    !number.is_empty()
        && number.bytes().all(|byte| byte.is_ascii_digit())
        && segments.len() >= 2
        && segments.iter().all(is_word)
}
