//! Finds the attributes and the partition key in DynamoDB expressions.
//!
//! In an expression, the placeholder `#name` stands for the name of an attribute, and `:name` for a
//! value. The request defines them in `ExpressionAttributeNames` and `ExpressionAttributeValues`.

use std::collections::BTreeSet;

use tidegate_gateway_protocol::Error;

use super::{invalid, quote, unmapped, value::Value};

/// The limit that AWS applies to an expression.
const EXPRESSION_BYTES_MAX: usize = 4096;

/// The grammar of an expression.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A condition, a filter or a key condition.
    Condition,
    Projection,
    Update,
}

fn is_word_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// Returns whether a token is a word or the placeholder of a name.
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
    let mut rest = expression.trim_ascii();
    if rest.is_empty() || expression.len() > EXPRESSION_BYTES_MAX {
        return Err(malformed());
    }

    let mut tokens = Vec::new();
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
            name.strip_prefix(sign)
                .is_some_and(|word| !word.is_empty() && word.chars().all(is_word_char))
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

/// Returns the name of the attribute that a word or a placeholder stands for.
fn attribute<'a>(request: &'a Value, token: &'a str) -> Result<&'a str, Error> {
    if !token.starts_with('#') {
        return Ok(token);
    }
    substitute(request, "ExpressionAttributeNames", token)?.text()
}

/// Returns whether the tokens are a list of paths, such as `a[0].b, #c`.
fn is_projection(tokens: &[&str]) -> bool {
    // With a comma at each end, the first and the last path need no rules of their own.
    let delimited = [&[","], tokens, &[","]].concat();
    delimited.windows(2).all(|pair| match pair {
        ["," | ".", name] => is_name(name),
        ["[", index] => index.bytes().all(|byte| byte.is_ascii_digit()),
        _ => matches!(pair, [_, "," | "." | "[" | "]"]),
    })
}

/// Returns the top-level attributes in the expression that is the request's `member`.
pub(super) fn attributes<'a>(
    request: &'a Value,
    member: &str,
    kind: Kind,
) -> Result<Vec<&'a str>, Error> {
    let Some(expression) = request.optional_text(member)? else { return Ok(Vec::new()) };
    let tokens = tokens(expression)?;
    // moto would read misplaced punctuation, as in `a-b`, as a part of one name.
    let is_valid = match kind {
        Kind::Condition => !tokens.iter().any(|token| matches!(*token, "+" | "-")),
        Kind::Projection => is_projection(&tokens),
        Kind::Update => true,
    };
    if !is_valid {
        return Err(malformed(expression));
    }

    // Each placeholder is substituted once, because the name that it stands for can be long.
    let mut attributes = Vec::new();
    for token in attribute_tokens(&tokens, kind) {
        let name = attribute(request, token)?;
        attributes.push(name);
        // moto projects an element of the list `a` for a placeholder that stands for `a[0]`.
        if kind == Kind::Projection
            && let Some(indexed) = name.trim_end_matches('\n').strip_suffix(']')
            && let Some((list, _)) = indexed.rsplit_once('[')
        {
            attributes.push(list);
        }
    }
    Ok(attributes)
}

/// Returns the distinct words and placeholders that name top-level attributes.
fn attribute_tokens<'a>(tokens: &[&'a str], kind: Kind) -> BTreeSet<&'a str> {
    let mut names = BTreeSet::new();
    let mut previous = "";
    let mut after_operand = false;
    for (index, &token) in tokens.iter().enumerate() {
        let next = tokens.get(index + 1).copied().unwrap_or_default();
        // A word is a keyword only where an attribute cannot be, because not every upstream
        // rejects reserved words as attribute names.
        let is_keyword = match kind {
            Kind::Condition if after_operand => is_any(token, &["AND", "OR", "BETWEEN", "IN"]),
            Kind::Condition => {
                is_any(token, &["NOT"]) && (is_name(next) || next.starts_with(['(', ':']))
            }
            Kind::Projection => false,
            Kind::Update => {
                (index == 0 || after_operand) && is_any(token, &["SET", "REMOVE", "ADD", "DELETE"])
            }
        };
        let is_function = next == "(" && !token.starts_with('#');
        let is_nested = matches!(previous, "." | "[");
        if is_name(token) && !is_keyword && !is_function && !is_nested {
            names.insert(token);
        }

        after_operand = !is_keyword && (is_name(token) || token.starts_with([':', ')', ']']));
        previous = token;
    }
    names
}

/// Returns the value that a key condition requires for the partition key `key`.
pub(super) fn partition_value<'a>(
    request: &'a Value,
    expression: &'a str,
    key: &str,
) -> Result<&'a Value, Error> {
    let unsupported = || unmapped("the key condition does not select exactly one partition");
    let mut tokens = tokens(expression)?;
    if tokens.windows(2).any(is_misplaced_parenthesis) {
        return Err(unsupported());
    }
    // The only connective is `AND`, so parentheses do not change the meaning.
    tokens.retain(|token| !matches!(*token, "(" | ")"));

    let mut rest = tokens.as_slice();
    let mut on_key = None;
    loop {
        let (comparison, after) = Comparison::parse(rest).ok_or_else(unsupported)?;
        if attribute(request, comparison.name)? == key {
            if on_key.is_some() {
                return Err(unsupported());
            }
            on_key = Some(comparison);
        }
        match after {
            [] => break,
            [and, after @ ..] if is_any(and, &["AND"]) => rest = after,
            _ => return Err(unsupported()),
        }
    }

    let placeholder = on_key.and_then(|comparison| comparison.equal_to).ok_or_else(unsupported)?;
    substitute(request, "ExpressionAttributeValues", placeholder)
}

/// Returns whether moto would read a parenthesis in two adjacent tokens as a part of a value.
fn is_misplaced_parenthesis(pair: &[&str]) -> bool {
    match pair {
        ["(" | ")", next] if next.starts_with(':') => true,
        [previous, "("] => !is_any(previous, &["(", "AND", "begins_with"]),
        _ => false,
    }
}

/// One of the comparisons that `AND` joins in a key condition.
struct Comparison<'a> {
    /// The word or placeholder that names the attribute.
    name: &'a str,
    /// The placeholder of the value, if the operator is `=`.
    equal_to: Option<&'a str>,
}

impl<'a> Comparison<'a> {
    /// Parses the start of tokens that have no parentheses. Also returns the remaining tokens.
    fn parse<'t>(tokens: &'t [&'a str]) -> Option<(Self, &'t [&'a str])> {
        let (comparison, rest) = match tokens {
            [name, "=", value, rest @ ..] => (Self { name, equal_to: Some(value) }, rest),
            [name, between, _, and, _, rest @ ..]
                if is_any(between, &["BETWEEN"]) && is_any(and, &["AND"]) =>
            {
                (Self { name, equal_to: None }, rest)
            }
            [name, "<" | ">", "=", _, rest @ ..]
            | [name, "<" | ">", _, rest @ ..]
            | ["begins_with", name, ",", _, rest @ ..] => (Self { name, equal_to: None }, rest),
            _ => return None,
        };
        let is_valid = is_name(comparison.name)
            && comparison.equal_to.is_none_or(|value| value.starts_with(':'));
        is_valid.then_some((comparison, rest))
    }
}
