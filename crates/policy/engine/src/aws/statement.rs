//! Extracts statement elements and checks the rules common to all policy types.

use std::collections::BTreeSet;

use super::{CheckResult, SID, reject, variables};
use crate::{
    LintCode, Operator, Version, base64,
    json::{Json, Located},
    operator::Comparison,
    parse::{SyntaxError, invalid_value, object, operator_code, string, syntax_error},
};

/// A statement's elements. Each field also covers the element's `Not` form.
#[derive(Debug)]
pub(super) struct Elements<'d, 't> {
    pub(super) node: Located<'d, 't>,
    pub(super) sid: Option<Located<'d, 't>>,
    pub(super) effect: Option<Located<'d, 't>>,
    pub(super) principal: Option<Located<'d, 't>>,
    pub(super) action: Option<Located<'d, 't>>,
    pub(super) resource: Option<Located<'d, 't>>,
    pub(super) condition: Option<Located<'d, 't>>,
}

/// Returns the policy's statements, or an empty list if `Statement` is missing.
pub(super) fn statements<'d, 't>(
    root: Located<'d, 't>,
) -> Result<Vec<Elements<'d, 't>>, SyntaxError> {
    let all = object(root, "a policy as an object")?.find(|member| member.key() == "Statement");
    all.into_iter().flat_map(Located::one_or_many).map(elements).collect()
}

fn elements<'d, 't>(node: Located<'d, 't>) -> Result<Elements<'d, 't>, SyntaxError> {
    let mut all = Elements {
        node,
        sid: None,
        effect: None,
        principal: None,
        action: None,
        resource: None,
        condition: None,
    };
    for member in object(node, "a statement as an object")? {
        let slot = match member.key() {
            "Sid" => &mut all.sid,
            "Effect" => &mut all.effect,
            "Principal" | "NotPrincipal" => &mut all.principal,
            "Action" | "NotAction" => &mut all.action,
            "Resource" | "NotResource" => &mut all.resource,
            "Condition" => &mut all.condition,
            other => return unknown(member, other),
        };
        if slot.replace(member).is_some() {
            let expected = "either an element or its `Not` form";
            let found = format!("`{}`", member.key());
            let code = LintCode::UnsupportedElementCombination;
            return syntax_error(code, member.key_span(), expected, found);
        }
    }
    Ok(all)
}

fn unknown<T>(member: Located<'_, '_>, name: &str) -> Result<T, SyntaxError> {
    let expected = "an element of the policy language";
    syntax_error(LintCode::InvalidPolicyElement, member.key_span(), expected, format!("`{name}`"))
}

/// Validates the top-level members and returns the policy version.
pub(super) fn version(root: Located<'_, '_>) -> Result<Version, SyntaxError> {
    let mut version = Version::V2008;
    for member in object(root, "a policy as an object")? {
        match member.key() {
            "Version" => version = crate::parse::version(member)?,
            "Id" => {
                string(member, "a string")?;
            }
            "Statement" => {}
            other => return unknown(member, other),
        }
    }
    Ok(version)
}

/// Rejects an element that is not a string or a list of strings. If `allow_nulls` is set, the list
/// may contain `null`.
pub(super) fn check_strings(node: Located<'_, '_>, allow_nulls: bool) -> Result<(), SyntaxError> {
    let is_list = matches!(node.value(), Json::Array);
    for item in node.one_or_many() {
        if !(allow_nulls && is_list && matches!(item.value(), Json::Null)) {
            string(item, "a string")?;
        }
    }
    Ok(())
}

/// Returns an element's strings with their JSON nodes.
pub(super) fn strings<'d, 't>(
    element: Option<Located<'d, 't>>,
) -> impl Iterator<Item = (&'d str, Located<'d, 't>)> {
    let items = element.into_iter().flat_map(Located::one_or_many);
    items.filter_map(|item| match item.value() {
        Json::String(text) => Some((&**text, item)),
        _ => None,
    })
}

/// Returns `true` if an element is absent or contains no strings. AWS ignores `null` entries, so an
/// allow with `"NotResource": [null]` would otherwise allow everything.
pub(super) fn is_missing(element: Option<Located<'_, '_>>) -> bool {
    strings(element).next().is_none()
}

/// Rejects a condition block that is not a map of operators to keys to values.
pub(super) fn check_conditions(node: Located<'_, '_>, version: Version) -> Result<(), SyntaxError> {
    for block in object(node, "conditions as an object of operators")? {
        let mut keys = object(block, "an object of condition keys")?.peekable();
        let operator = Operator::parse_exact(block.key());
        if operator.is_none() && keys.peek().is_some() {
            let (code, found) = (operator_code(block.key()), format!("`{}`", block.key()));
            return syntax_error(code, block.key_span(), "a condition operator", found);
        }
        let is_binary = operator.is_some_and(|o| o.comparison == Comparison::BinaryEquals);
        for value in keys.flat_map(Located::one_or_many) {
            let text = crate::parse::scalar(value)?;
            if is_binary && !base64::is_valid(text) {
                let code = LintCode::TypeMismatchString;
                return invalid_value(code, value, "a value in base64", text);
            }
            if version == Version::V2012 {
                variables::check(text, value)?;
            }
        }
    }
    Ok(())
}

/// Rejects a `Sid` that is not alphanumeric or, if `require_unique` is set, not unique.
pub(super) fn check_sids(statements: &[Elements<'_, '_>], require_unique: bool) -> CheckResult {
    let mut seen = BTreeSet::new();
    for (sid, node) in statements.iter().flat_map(|statement| strings(statement.sid)) {
        if !sid.bytes().all(|b| b.is_ascii_alphanumeric()) {
            let expected = "a `Sid` of letters and digits";
            return reject(SID, LintCode::UnsupportedSid, node.span(), expected, sid);
        }
        if require_unique && !sid.is_empty() && !seen.insert(sid) {
            let message = "Statement IDs (SID) in a single policy must be unique.";
            let code = LintCode::UniqueSidsRequired;
            return reject(message, code, node.span(), "a unique `Sid`", sid);
        }
    }
    Ok(())
}
