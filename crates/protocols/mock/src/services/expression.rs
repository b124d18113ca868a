//! Finds the attributes and the partition key in DynamoDB expressions.

use std::collections::BTreeSet;

use tidegate_gateway_protocol::Error;

use super::{invalid, quote, unmapped, value::Value};

/// The limit that AWS applies to an expression.
const EXPRESSION_BYTES_MAX: usize = 4096;

fn is_word_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

fn is_name(token: &str) -> bool {
    token.starts_with(|c| is_word_char(c) || c == '#')
}

fn is_any(token: &str, keywords: &[&str]) -> bool {
    keywords.iter().any(|keyword| token.eq_ignore_ascii_case(keyword))
}

fn malformed(expression: &str) -> Error {
    invalid(format!("The expression {} is not valid", quote(expression)))
}

/// Splits an expression into words, placeholders and single punctuation characters.
fn tokens(expression: &str) -> Result<Vec<&str>, Error> {
    let malformed = || malformed(expression);
    let (mut tokens, mut rest) = (Vec::new(), expression.trim_ascii());
    if rest.is_empty() || expression.len() > EXPRESSION_BYTES_MAX {
        return Err(malformed());
    }
    while !rest.is_empty() {
        let after = match rest.strip_prefix(['#', ':']) {
            Some(word) => word.trim_start_matches(is_word_char),
            None if rest.starts_with(is_word_char) => rest.trim_start_matches(is_word_char),
            None => rest.strip_prefix(|c| "()[].,=<>+-".contains(c)).ok_or_else(malformed)?,
        };
        // An upstream could read `a#b` as one name.
        if rest.starts_with(is_word_char) && after.starts_with('#') {
            return Err(malformed());
        }
        tokens.push(rest.strip_suffix(after).ok_or_else(malformed)?);
        rest = after.trim_ascii_start();
    }
    Ok(tokens)
}

/// Rejects malformed placeholders. moto substitutes any text that is defined as one, such as an
/// attribute's plain name, or `:a` followed by a tab.
pub(super) fn check_placeholders(request: &Value) -> Result<(), Error> {
    for (member, sign) in [("ExpressionAttributeNames", '#'), ("ExpressionAttributeValues", ':')] {
        let Some(placeholders) = request.member(member)? else { continue };
        let is_valid = |name: &str| {
            name.strip_prefix(sign).is_some_and(|w| !w.is_empty() && w.chars().all(is_word_char))
        };
        if let Some(name) = placeholders.map()?.keys().find(|name| !is_valid(name)) {
            return Err(invalid(format!("The placeholder {} is not valid", quote(name))));
        }
    }
    Ok(())
}

/// Returns the value of a `#name` or `:value` placeholder.
fn substitute<'a>(request: &'a Value, member: &str, token: &str) -> Result<&'a Value, Error> {
    let value = request.required(member)?.map()?.get(token);
    value.ok_or_else(|| invalid(format!("The placeholder {} is not defined", quote(token))))
}

fn attribute<'a>(request: &'a Value, token: &'a str) -> Result<&'a str, Error> {
    if !token.starts_with('#') {
        return Ok(token);
    }
    substitute(request, "ExpressionAttributeNames", token)?.text()
}

/// Returns whether the tokens are a list of paths, such as `a[0].b, #c`.
fn is_projection(tokens: &[&str]) -> bool {
    [&[","][..], tokens, &[","][..]].concat().windows(2).all(|pair| match pair {
        ["," | ".", name] => is_name(name),
        ["[", index] => index.bytes().all(|byte| byte.is_ascii_digit()),
        _ => matches!(pair, [_, "," | "." | "[" | "]"]),
    })
}

/// Returns the top-level attributes in the expression that is the request's `member`.
pub(super) fn attributes<'a>(request: &'a Value, member: &str) -> Result<Vec<&'a str>, Error> {
    let Some(expression) = request.optional_text(member)? else { return Ok(Vec::new()) };
    let tokens = tokens(expression)?;
    // moto would read misplaced punctuation, as in `a-b`, as a part of one name.
    let is_valid = match member {
        "ProjectionExpression" => is_projection(&tokens),
        "UpdateExpression" => true,
        _ => !tokens.iter().any(|token| matches!(*token, "+" | "-")),
    };
    if !is_valid {
        return Err(malformed(expression));
    }
    let (mut names, mut previous, mut after_operand) = (BTreeSet::new(), "", false);
    for (index, &token) in tokens.iter().enumerate() {
        let next = tokens.get(index + 1).copied().unwrap_or_default();
        // A word is a keyword only where an attribute cannot be, because not every upstream
        // rejects reserved words as attribute names.
        let is_keyword = match member {
            "ProjectionExpression" => false,
            "UpdateExpression" => {
                (index == 0 || after_operand) && is_any(token, &["SET", "REMOVE", "ADD", "DELETE"])
            }
            _ if after_operand => is_any(token, &["AND", "OR", "BETWEEN", "IN"]),
            _ => is_any(token, &["NOT"]) && (is_name(next) || next.starts_with(['(', ':'])),
        };
        let is_function = next == "(" && !token.starts_with('#');
        if is_name(token) && !is_keyword && !is_function && !matches!(previous, "." | "[") {
            names.insert(token);
        }
        after_operand = !is_keyword && (is_name(token) || token.starts_with([':', ')', ']']));
        previous = token;
    }
    // Each placeholder is substituted once, because the name that it stands for can be long.
    let mut attributes = Vec::new();
    for token in names {
        let name = attribute(request, token)?;
        attributes.push(name);
        // moto projects an element of the list `a` for a placeholder that stands for `a[0]`.
        if member == "ProjectionExpression" {
            let indexed = name.trim_end_matches('\n').strip_suffix(']');
            attributes.extend(indexed.and_then(|name| name.rsplit_once('[')).map(|parts| parts.0));
        }
    }
    Ok(attributes)
}

/// Returns the value that a key condition requires for the partition key `key`.
pub(super) fn partition_value<'a>(
    request: &'a Value,
    expression: &'a str,
    key: &str,
) -> Result<&'a Value, Error> {
    let unsupported = || unmapped("the key condition does not select exactly one partition");
    let mut tokens = tokens(expression)?;
    // moto would read the parenthesis as a part of a literal value.
    let is_misplaced = |pair: &[&str]| match pair {
        ["(" | ")", next] if next.starts_with(':') => true,
        [previous, "("] => !is_any(previous, &["(", "AND", "begins_with"]),
        _ => false,
    };
    if tokens.windows(2).any(is_misplaced) {
        return Err(unsupported());
    }
    tokens.retain(|token| !matches!(*token, "(" | ")"));
    let (mut rest, mut found) = (tokens.as_slice(), None);
    loop {
        let (name, equal_to, after) = match rest {
            [name, "=", value, after @ ..] => (name, Some(value), after),
            [name, between, _, and, _, after @ ..]
                if is_any(between, &["BETWEEN"]) && is_any(and, &["AND"]) =>
            {
                (name, None, after)
            }
            [name, "<" | ">", "=", _, after @ ..]
            | [name, "<" | ">", _, after @ ..]
            | ["begins_with", name, ",", _, after @ ..] => (name, None, after),
            _ => return Err(unsupported()),
        };
        if !is_name(name) || equal_to.is_some_and(|value| !value.starts_with(':')) {
            return Err(unsupported());
        }
        if attribute(request, name)? == key && found.replace(equal_to).is_some() {
            return Err(unsupported());
        }
        match after {
            [] => break,
            [and, after @ ..] if is_any(and, &["AND"]) => rest = after,
            _ => return Err(unsupported()),
        }
    }
    substitute(request, "ExpressionAttributeValues", found.flatten().ok_or_else(unsupported)?)
}
