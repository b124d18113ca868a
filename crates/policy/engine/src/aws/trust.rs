//! Validates trust policies and resource-based policies. AWS uses a separate parser for these,
//! which checks one statement at a time.

use super::{
    AwsViolation, CheckResult, SYNTAX, principals, reject,
    statement::{Elements, check_sids, is_missing, statements, strings, version},
    variables,
};
use crate::{
    LintCode, Operator, PolicyKind,
    json::Located,
    operator::Comparison,
    parse::{SyntaxError, scalar, syntax_error},
    wildcard::wildcard_matches,
};

/// The lowercased actions that are valid in a trust policy.
const TRUST_ACTIONS: [&str; 6] = [
    "sts:assumerole",
    "sts:assumerolewithsaml",
    "sts:assumerolewithwebidentity",
    "sts:tagsession",
    "sts:setsourceidentity",
    "sts:setcontext",
];

/// Rejects a trust policy or resource-based policy that AWS would reject.
pub(super) fn check(root: Located<'_, '_>, kind: PolicyKind) -> CheckResult {
    let is_trust = kind == PolicyKind::Trust;
    let all = statements(root).map_err(to_violation)?;
    if all.is_empty() && is_trust {
        let error =
            syntax_error::<()>(LintCode::MissingStatement, root.span(), "a statement", "none");
        return error.map_err(with_message("Could not parse the policy: Statement is empty!"));
    }
    version(root).map_err(to_violation)?;
    for statement in &all {
        check_fields(statement, is_trust)?;
    }
    if is_trust {
        check_sids(&all, true)?;
    }
    for statement in &all {
        principals::check(statement, is_trust)?;
        if is_trust {
            check_actions(statement)?;
        }
        if let Some(condition) = statement.condition {
            check_conditions(condition, is_trust)?;
        }
        if is_trust {
            principals::check_providers(statement)?;
        }
    }
    Ok(())
}

fn with_message(message: &'static str) -> impl FnOnce(SyntaxError) -> AwsViolation {
    move |error| AwsViolation { message: message.into(), error }
}

/// Attaches AWS's error message, which includes the field name if the field is unknown.
fn to_violation(error: SyntaxError) -> AwsViolation {
    let message = match error.code {
        LintCode::InvalidPolicyElement => {
            format!("Unknown field {}", error.found.trim_matches('`')).into()
        }
        _ => SYNTAX.into(),
    };
    AwsViolation { message, error }
}

/// Rejects a statement with a missing or prohibited element.
fn check_fields(statement: &Elements<'_, '_>, is_trust: bool) -> CheckResult {
    let missing = |message, code, expected| {
        syntax_error::<()>(code, statement.node.span(), expected, "none")
            .map_err(with_message(message))
    };
    match statement.principal {
        Some(principal) if is_trust && principal.key() == "NotPrincipal" => {
            let message = "AssumeRole policy must not contain NotPrincipal field.";
            let code = LintCode::RoleTrustPolicySyntaxErrorNotPrincipal;
            let expected = "`Principal` in a trust policy";
            return reject(message, code, principal.key_span(), expected, principal.key());
        }
        Some(principal) if principals::is_empty(principal) => {
            let message = "Missing required field Principal cannot be empty!";
            return missing(message, LintCode::MissingPrincipal, "a principal");
        }
        Some(_) => {}
        None => {
            let message = "Missing required field Principal";
            let expected = "a `Principal` in the statement";
            return missing(message, LintCode::MissingPrincipal, expected);
        }
    }
    if is_missing(statement.action) {
        let expected = "an `Action` or `NotAction` in the statement";
        return missing("Missing required field Action", LintCode::MissingAction, expected);
    }
    let Some(resource) = statement.resource.filter(|_| is_trust) else { return Ok(()) };
    let message = match resource.key() {
        "Resource" => "Has prohibited field Resource",
        _ => "AssumeRole policy must not contain resources.",
    };
    let code = LintCode::RoleTrustPolicySyntaxErrorResource;
    let expected = "no resource in a trust policy";
    reject(message, code, resource.key_span(), expected, resource.key())
}

/// Rejects actions that are invalid in a trust policy, and patterns that match such actions.
fn check_actions(statement: &Elements<'_, '_>) -> CheckResult {
    let positive = statement.action.filter(|action| action.key() == "Action");
    for (action, node) in strings(positive) {
        let lower = action.to_ascii_lowercase();
        let known = TRUST_ACTIONS.iter().any(|known| wildcard_matches(&lower, known));
        if !known || wildcard_matches(&lower, "sts:getcalleridentity") {
            let message = "AssumeRole policy may only specify STS AssumeRole actions.";
            let (code, expected) = (
                LintCode::MismatchedActionForTrustPolicy,
                "`sts:AssumeRole` or a related STS action",
            );
            return reject(message, code, node.span(), expected, action);
        }
    }
    Ok(())
}

fn check_conditions(condition: Located<'_, '_>, is_trust: bool) -> CheckResult {
    for block in condition.children() {
        let Some(operator) = Operator::parse_exact(block.key()) else {
            if block.children().next().is_none() {
                continue;
            }
            let message = format!("Invalid Condition type : {}", block.key());
            let code = LintCode::InvalidConditionOperator;
            return reject(message, code, block.key_span(), "a condition operator", block.key());
        };
        for value in block.children().flat_map(Located::one_or_many).filter(|_| is_trust) {
            let text = scalar(value)?;
            if !variables::are_well_formed(text) {
                let message = "Policy contains one or more invalid variable declarations";
                let code = LintCode::MissingBraceInVariable;
                let expected = "variables as `${key}` or `${key, 'default'}`";
                return reject(message, code, value.span(), expected, text);
            }
            // Unlike in identity policies, the ARN must be complete.
            let is_complete = text.matches(':').count() >= 5 || text.ends_with('*');
            if operator.comparison == Comparison::ArnLike && !is_complete {
                let message = format!(
                    "value used for ARN condition is incorrect type: \
                     STRING\\nstring: \\\"{text}\\\"\\n"
                );
                let code = LintCode::MissingArnField;
                return reject(message, code, value.span(), "an ARN with six fields", text);
            }
        }
    }
    Ok(())
}
