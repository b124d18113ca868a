//! Lints for unknown condition keys and for operators that do not suit their key.

use super::{
    Diagnostics, Fix, LintCode,
    claims::Claim,
    resources::is_region,
    suggest::nearest,
    view::{SpannedCondition, SpannedStr, StatementView},
};
use tidegate_policy::{
    Operator,
    catalog::{self, Catalog, ConditionKey, ValueType},
    global_keys,
    internals::{Comparison, Qualifier, is_valid_principal},
};

/// IAM's own keys whose values are service principals.
const IAM_SERVICE_KEYS: [&str; 2] = ["iam:AWSServiceName", "iam:PassedToService"];

/// Values of `aws:RequestedRegion` for requests that no single region serves.
const PSEUDO_REGIONS: [&str; 3] = ["aws-global", "global", "unspecified"];

/// A key that the reference lists as multivalued, but that AWS managed policies compare without a
/// set qualifier.
const USUALLY_SINGLE_VALUED_KEY: &str = "events:detail-type";

pub(super) fn check(view: &StatementView<'_>, diagnostics: &mut Diagnostics) {
    for condition in &view.conditions {
        check_null_qualifier(condition, diagnostics);
        check_presence_test(condition, diagnostics);
        check_service_principals(condition, diagnostics);
        check_regions(condition, diagnostics);
        match view.catalog.condition_key(condition.key.text) {
            Some(key) => {
                check_type(condition, key, diagnostics);
                check_arn_operator(condition, key, diagnostics);
                check_qualifier(condition, key, diagnostics);
            }
            None => report_unknown_key(view.catalog, condition, diagnostics),
        }
    }
}

/// Reports a key that is not in the catalog, with a fix if it looks like a typo.
fn report_unknown_key(
    catalog: &Catalog<'_>,
    condition: &SpannedCondition<'_>,
    diagnostics: &mut Diagnostics,
) {
    let key = condition.key;
    let Some((prefix, name)) = key.text.split_once(':') else {
        return diagnostics.add(LintCode::InvalidConditionKeyFormat, key);
    };
    // Identity provider keys are prefixed with the provider, as in
    // `token.actions.githubusercontent.com:sub`.
    if Claim::parse(key.text).is_some_and(|claim| !claim.is_saml) {
        return;
    }
    if !catalog.is_key_prefix(prefix) {
        let prefixes = catalog.services().map(|service| service.prefix);
        return match nearest(prefix, prefixes) {
            Some(suggestion) if !suggestion.eq_ignore_ascii_case(prefix) => {
                let fix = Fix::replace_string(key.span, &format!("{suggestion}:{name}"));
                diagnostics.add_with_fix(LintCode::InvalidService, key, Some(fix));
            }
            _ => diagnostics.add(LintCode::UnknownConditionKey, key),
        };
    }

    // If the key exists once a tag's name is appended, that name is what it lacks.
    let bare = key.text.strip_suffix('/').unwrap_or(key.text);
    if catalog.condition_key(&format!("{bare}/x")).is_some() {
        return diagnostics.add(LintCode::MissingTagKeyInCondition, key);
    }

    let suggestion = suggest_key(catalog, prefix, name);
    let fix = suggestion.map(|suggestion| Fix::replace_string(key.span, suggestion));
    // Services add keys all the time, so only a likely typo is an error.
    let code = if global_keys::has_aws_prefix(key.text) {
        LintCode::InvalidGlobalConditionKey
    } else if fix.is_some() {
        LintCode::InvalidServiceConditionKey
    } else {
        LintCode::UnknownConditionKey
    };
    diagnostics.add_with_fix(code, key, fix);
}

/// Returns the known key with the same prefix that `name` is likely a typo of.
fn suggest_key<'a>(catalog: &'a Catalog<'a>, prefix: &str, name: &str) -> Option<&'a str> {
    let keys: Vec<&str> = if prefix.eq_ignore_ascii_case("aws") {
        let current = global_keys::all().iter().filter(|global| !global.is_deprecated);
        current.map(|global| global.condition_key().name).collect()
    } else {
        let keys = catalog.service(prefix).map(catalog::Service::condition_keys);
        keys.unwrap_or_default().iter().map(|key| key.name).collect()
    };
    let names = keys.iter().filter_map(|key| {
        let (known, rest) = key.split_once(':')?;
        (known.eq_ignore_ascii_case(prefix) && !rest.contains("${")).then_some(rest)
    });
    let suggestion = nearest(name, names)?;
    keys.into_iter().find(|key| key.split_once(':').is_some_and(|(_, rest)| rest == suggestion))
}

/// Checks that the operator matches the key's type.
fn check_type(condition: &SpannedCondition<'_>, key: ConditionKey, diagnostics: &mut Diagnostics) {
    let is_epoch_time = key.name == global_keys::EPOCH_TIME;
    let is_compatible = match (key.value_type, condition.entry.operator.comparison) {
        (_, Comparison::Null)
        | (ValueType::Bool, Comparison::Bool)
        | (ValueType::Date, Comparison::Date(_))
        | (ValueType::Numeric, Comparison::Numeric(_))
        | (ValueType::Arn, Comparison::ArnLike)
        | (ValueType::IpAddress, Comparison::IpAddress)
        | (ValueType::String, Comparison::BinaryEquals) => true,
        (ValueType::Date, Comparison::Numeric(_)) => is_epoch_time,
        // Tags and encryption contexts have user-defined values, which can be ARNs.
        // Applications also put numbers, dates and booleans into tags.
        (ValueType::String, Comparison::ArnLike) => key.name.contains("${"),
        (ValueType::String, Comparison::Numeric(_) | Comparison::Date(_) | Comparison::Bool) => {
            key.name.contains("Tag/${")
        }
        // AWS managed policies often compare ARNs as strings. Only the wildcard semantics differ.
        (ValueType::String | ValueType::Arn, _) => condition.entry.operator.comparison.is_string(),
        _ => false,
    };
    if !is_compatible {
        diagnostics.add(LintCode::TypeMismatch, condition.key);
    }
}

/// Flags `StringLike` on ARN keys, whose wildcards cross ARN fields.
fn check_arn_operator(
    condition: &SpannedCondition<'_>,
    key: ConditionKey,
    diagnostics: &mut Diagnostics,
) {
    let is_like = condition.entry.operator.comparison == Comparison::StringLike;
    if is_like && key.value_type == ValueType::Arn && !has_star(condition) {
        diagnostics.add(LintCode::StringLikeOperatorWithArnConditionKeys, condition.key);
    }
}

fn has_star(condition: &SpannedCondition<'_>) -> bool {
    condition.values.iter().any(|value| value.text == "*")
}

/// Flags `StringLike` with `*`, which only tests that the key is present.
fn check_presence_test(condition: &SpannedCondition<'_>, diagnostics: &mut Diagnostics) {
    let operator = condition.entry.operator;
    let is_like = operator.comparison == Comparison::StringLike && !operator.negated;
    let needs_key = !operator.if_exists && operator.qualifier != Qualifier::ForAllValues;
    if is_like
        && needs_key
        && let Some(star) = condition.values.iter().find(|value| value.text == "*")
    {
        diagnostics.add_at(LintCode::EquivalentToNullFalse, star.span, "");
    }
}

/// Flags values of `aws:RequestedRegion` that are not names of regions.
fn check_regions(condition: &SpannedCondition<'_>, diagnostics: &mut Diagnostics) {
    let comparison = condition.entry.operator.comparison;
    let ignores_case = comparison == Comparison::StringEqualsIgnoreCase;
    if !comparison.is_string()
        || !condition.key.text.eq_ignore_ascii_case(global_keys::REQUESTED_REGION)
    {
        return;
    }
    for value in literal_values(condition) {
        let name = if ignores_case { value.text.to_lowercase() } else { value.text.to_owned() };
        if !is_region(&name) && !PSEUDO_REGIONS.contains(&name.as_str()) {
            diagnostics.add(LintCode::InvalidRegion, *value);
        }
    }
}

/// Iterates over the values that have neither a wildcard nor a variable.
fn literal_values<'c>(
    condition: &'c SpannedCondition<'_>,
) -> impl Iterator<Item = &'c SpannedStr<'c>> {
    condition.values.iter().filter(|value| !value.text.contains(['*', '?', '$']))
}

/// Returns `true` if the values of `key` are service principals.
fn names_service(key: &str) -> bool {
    global_keys::lookup(key).is_some_and(|global| global.names_service)
        || IAM_SERVICE_KEYS.iter().any(|listed| listed.eq_ignore_ascii_case(key))
}

/// Flags values that are not valid service principals.
fn check_service_principals(condition: &SpannedCondition<'_>, diagnostics: &mut Diagnostics) {
    let comparison = condition.entry.operator.comparison;
    let ignores_case = comparison == Comparison::StringEqualsIgnoreCase;
    if !comparison.is_string() || !names_service(condition.key.text) {
        return;
    }
    for value in literal_values(condition) {
        let wrong_case = !ignores_case && value.text.bytes().any(|byte| byte.is_ascii_uppercase());
        if wrong_case || !is_valid_principal("Service", value.text) {
            diagnostics.add(LintCode::InvalidServicePrincipalFormat, *value);
        }
    }
}

/// Flags a set qualifier on `Null`, which tests presence and not values.
fn check_null_qualifier(condition: &SpannedCondition<'_>, diagnostics: &mut Diagnostics) {
    let operator = condition.entry.operator;
    if operator.comparison == Comparison::Null && operator.qualifier != Qualifier::None {
        let fix = condition.sole_operator_span.map(|span| Fix::replace_string(span, "Null"));
        diagnostics.add_with_fix(LintCode::NullWithQualifier, condition.key, fix);
    }
}

/// Checks that multivalued keys have a set qualifier and single-valued keys do not.
fn check_qualifier(
    condition: &SpannedCondition<'_>,
    key: ConditionKey,
    diagnostics: &mut Diagnostics,
) {
    let operator = condition.entry.operator;
    // `Null` tests presence, not values.
    if operator.comparison == Comparison::Null {
        return;
    }
    let code = match (key.multivalued, operator.qualifier) {
        (true, Qualifier::None) if key.name == USUALLY_SINGLE_VALUED_KEY => {
            return diagnostics.add(LintCode::UnusualComparison, condition.key);
        }
        (true, Qualifier::None) => LintCode::MissingQualifier,
        (false, Qualifier::ForAllValues) => LintCode::ForAllValuesWithSingleValuedKey,
        (false, Qualifier::ForAnyValue) => LintCode::ForAnyValueWithSingleValuedKey,
        _ => return,
    };
    let fix = condition
        .sole_operator_span
        .map(|span| Fix::replace_string(span, &fix_qualifier(operator)));
    diagnostics.add_with_fix(code, condition.key, fix);
}

/// Returns the operator name with its qualifier added or removed.
fn fix_qualifier(operator: Operator) -> String {
    let qualifier = match operator.qualifier {
        Qualifier::ForAllValues | Qualifier::ForAnyValue => Qualifier::None,
        // With `ForAnyValue`, one non-matching value would satisfy a negated operator.
        Qualifier::None if operator.negated => Qualifier::ForAllValues,
        Qualifier::None => Qualifier::ForAnyValue,
    };
    operator.with_qualifier(qualifier).to_string()
}
