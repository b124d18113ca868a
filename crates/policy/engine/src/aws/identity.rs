//! Validates identity, session and organization policies.
//!
//! Like AWS, this checks the whole policy for one kind of error before moving on to the next kind.

use super::{
    AwsViolation, CheckResult, LEGACY, actions, reject, resources,
    statement::{
        Elements, check_conditions, check_sids, check_strings, is_missing, statements, strings,
        version,
    },
    values,
};
use crate::{
    LintCode, PolicyKind, Version,
    json::Located,
    parse::{SyntaxError, invalid_value, string, syntax_error},
};

/// Rejects a policy that AWS would reject. If `managed` is set, the version must be 2012-10-17.
pub(super) fn check(root: Located<'_, '_>, kind: PolicyKind, managed: bool) -> CheckResult {
    let version = version(root)?;
    let all = statements(root)?;
    if all.is_empty() {
        let code = LintCode::MissingStatement;
        syntax_error::<()>(code, root.span(), "at least one statement", "none")?;
    }
    for statement in &all {
        check_types(statement, version)?;
    }
    if managed && version == Version::V2008 {
        let message = "Policy document must be version 2012-10-17 or greater.";
        let expected = "`\"Version\": \"2012-10-17\"`";
        return reject(message, LintCode::MissingVersion, root.span(), expected, "2008-10-17");
    }
    for statement in &all {
        check_legacy(statement, version)?;
    }
    if let Some(principal) = all.iter().find_map(|statement| statement.principal) {
        let message = "Policy document should not specify a principal.";
        let expected = "no principal in this kind of policy";
        let (code, span) = (LintCode::UnsupportedPrincipal, principal.key_span());
        return reject(message, code, span, expected, principal.key());
    }
    check_sids(&all, true)?;
    if let Some(incomplete) = all.iter().find(|statement| is_missing(statement.action)) {
        let message = match kind {
            PolicyKind::Session => "Missing required field Action",
            _ => "Policy statement must contain actions.",
        };
        let expected = "an `Action` or `NotAction` in the statement";
        return missing(message, LintCode::MissingAction, incomplete, expected);
    }
    let mut listed = all.iter().flat_map(|statement| strings(statement.resource));
    listed.try_for_each(|(resource, node)| resources::check(resource, node))?;
    if let Some(incomplete) = all.iter().find(|statement| is_missing(statement.resource)) {
        let message = "Policy statement must contain resources.";
        let expected = "a `Resource` or `NotResource` in the statement";
        return missing(message, LintCode::MissingResource, incomplete, expected);
    }
    let mut listed = all.iter().flat_map(|statement| strings(statement.action));
    listed.try_for_each(|(action, node)| actions::check(action, node))
}

/// Returns the error for a missing statement element.
fn missing(
    message: &'static str,
    code: LintCode,
    statement: &Elements<'_, '_>,
    expected: &str,
) -> CheckResult {
    let result = syntax_error::<()>(code, statement.node.span(), expected, "none");
    result.map_err(|result| AwsViolation { message: message.into(), error: result })
}

/// Rejects elements with the wrong JSON type, and unknown keywords.
fn check_types(statement: &Elements<'_, '_>, version: Version) -> Result<(), SyntaxError> {
    let expected = "`Allow` or `Deny`";
    let Some(effect) = statement.effect else {
        let (code, span) = (LintCode::MissingEffect, statement.node.span());
        return syntax_error(code, span, "an `Effect` in the statement", "none");
    };
    let text = string(effect, expected)?;
    if !["Allow", "Deny"].iter().any(|known| known.eq_ignore_ascii_case(text)) {
        return invalid_value(LintCode::InvalidEffect, effect, expected, text);
    }
    statement.sid.map_or(Ok(""), |sid| string(sid, "a string"))?;
    statement.action.map_or(Ok(()), |action| check_strings(action, false))?;
    statement.resource.map_or(Ok(()), |resource| check_strings(resource, true))?;
    if version == Version::V2012 {
        for (resource, node) in strings(statement.resource) {
            super::variables::check(resource, node)?;
        }
    }
    statement.condition.map_or(Ok(()), |condition| check_conditions(condition, version))
}

/// Rejects input that AWS's legacy parser cannot parse.
fn check_legacy(statement: &Elements<'_, '_>, version: Version) -> CheckResult {
    for (effect, node) in strings(statement.effect) {
        if !matches!(effect, "Allow" | "Deny") {
            let expected = "`Allow` or `Deny`";
            return reject(LEGACY, LintCode::InvalidEffect, node.span(), expected, effect);
        }
    }
    if let Some(condition) = statement.condition {
        values::check(condition, version)?;
    }
    for (resource, node) in strings(statement.resource) {
        resources::check_parts(resource, node)?;
        if version == Version::V2008 && !super::variables::are_well_formed(resource) {
            let message = "Variable declaration is not well-formed.";
            let (code, expected) =
                (LintCode::MissingBraceInVariable, "a well-formed variable after `${`");
            return reject(message, code, node.span(), expected, resource);
        }
    }
    Ok(())
}
