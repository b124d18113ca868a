//! Finds the elements of a statement, and checks the rules that all kinds of policies share.

use std::collections::BTreeSet;

use super::{Checked, SID, refuse, variables};
use crate::{
    LintCode, Operator, Version, base64,
    json::{Json, Located},
    operator::Comparison,
    parse::{Wrong, object, operator_code, string, wrong},
};

/// A statement's elements. Each stands for its `Not` form, too.
#[derive(Debug)]
pub(super) struct Elements<'d, 't> {
    pub(super) at: Located<'d, 't>,
    pub(super) sid: Option<Located<'d, 't>>,
    pub(super) effect: Option<Located<'d, 't>>,
    pub(super) principal: Option<Located<'d, 't>>,
    pub(super) action: Option<Located<'d, 't>>,
    pub(super) resource: Option<Located<'d, 't>>,
    pub(super) condition: Option<Located<'d, 't>>,
}

/// The statements of a policy; none where it has none.
pub(super) fn statements<'d, 't>(root: Located<'d, 't>) -> Result<Vec<Elements<'d, 't>>, Wrong> {
    let all = object(root, "a policy as an object")?.find(|member| member.key() == "Statement");
    all.into_iter().flat_map(Located::one_or_many).map(elements).collect()
}

fn elements<'d, 't>(at: Located<'d, 't>) -> Result<Elements<'d, 't>, Wrong> {
    let mut all = Elements {
        at,
        sid: None,
        effect: None,
        principal: None,
        action: None,
        resource: None,
        condition: None,
    };
    for member in object(at, "a statement as an object")? {
        let place = match member.key() {
            "Sid" => &mut all.sid,
            "Effect" => &mut all.effect,
            "Principal" | "NotPrincipal" => &mut all.principal,
            "Action" | "NotAction" => &mut all.action,
            "Resource" | "NotResource" => &mut all.resource,
            "Condition" => &mut all.condition,
            other => return unknown(member, other),
        };
        if place.replace(member).is_some() {
            let expected = "either an element or its `Not` form";
            let found = format!("`{}`", member.key());
            let code = LintCode::UnsupportedElementCombination;
            return wrong(code, member.key_span(), expected, found);
        }
    }
    Ok(all)
}

fn unknown<T>(member: Located<'_, '_>, name: &str) -> Result<T, Wrong> {
    let expected = "an element of the policy language";
    wrong(LintCode::InvalidPolicyElement, member.key_span(), expected, format!("`{name}`"))
}

/// The version of a policy, once its own members are known to be right.
pub(super) fn version(root: Located<'_, '_>) -> Result<Version, Wrong> {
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

/// Refuses an element that is neither a text nor a list of texts. With `nulls` the list may hold
/// `null`.
pub(super) fn check_texts(at: Located<'_, '_>, nulls: bool) -> Result<(), Wrong> {
    let is_list = matches!(at.value(), Json::Array);
    for item in at.one_or_many() {
        if !(nulls && is_list && matches!(item.value(), Json::Null)) {
            string(item, "a string")?;
        }
    }
    Ok(())
}

/// The texts of an element, with their places.
pub(super) fn texts<'d, 't>(
    element: Option<Located<'d, 't>>,
) -> impl Iterator<Item = (&'d str, Located<'d, 't>)> {
    let items = element.into_iter().flat_map(Located::one_or_many);
    items.filter_map(|item| match item.value() {
        Json::String(text) => Some((&**text, item)),
        _ => None,
    })
}

/// True if an element is missing, or its list names nothing. AWS passes over each `null`: an allow
/// with `NotResource` and a `null` alone would allow everything.
pub(super) fn is_missing(element: Option<Located<'_, '_>>) -> bool {
    texts(element).next().is_none()
}

/// Refuses conditions that are not written as operators, keys and values.
pub(super) fn check_conditions(at: Located<'_, '_>, version: Version) -> Result<(), Wrong> {
    for block in object(at, "conditions as an object of operators")? {
        let mut keys = object(block, "an object of condition keys")?.peekable();
        let operator = Operator::parse_exact(block.key());
        if operator.is_none() && keys.peek().is_some() {
            let (code, found) = (operator_code(block.key()), format!("`{}`", block.key()));
            return wrong(code, block.key_span(), "a condition operator", found);
        }
        let is_binary = operator.is_some_and(|o| o.comparison == Comparison::BinaryEquals);
        for value in keys.flat_map(Located::one_or_many) {
            let text = crate::parse::scalar(value)?;
            if is_binary && !base64::is_valid(text) {
                let code = LintCode::TypeMismatchString;
                return wrong(code, value.span(), "a value in base64", format!("`{text}`"));
            }
            if version == Version::V2012 {
                variables::check(text, value)?;
            }
        }
    }
    Ok(())
}

/// Refuses a `Sid` with other characters than letters and digits. With `once` it must be unique.
pub(super) fn check_sids(statements: &[Elements<'_, '_>], once: bool) -> Checked {
    let mut seen = BTreeSet::new();
    for (sid, at) in statements.iter().flat_map(|statement| texts(statement.sid)) {
        if !sid.bytes().all(|b| b.is_ascii_alphanumeric()) {
            let expected = "a `Sid` of letters and digits";
            return refuse(SID, LintCode::UnsupportedSid, at.span(), expected, sid);
        }
        if once && !sid.is_empty() && !seen.insert(sid) {
            let sentence = "Statement IDs (SID) in a single policy must be unique.";
            let code = LintCode::UniqueSidsRequired;
            return refuse(sentence, code, at.span(), "each `Sid` once", sid);
        }
    }
    Ok(())
}
