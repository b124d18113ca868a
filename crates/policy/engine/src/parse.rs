//! The policy parser (AWS, "Grammar of the IAM JSON policy language").

use std::{borrow::Cow, collections::BTreeSet};

use smallvec::SmallVec;

use crate::{
    LintCode, Operator, PolicyError, aws,
    document::{
        ActionBlock, ConditionEntry, PolicyDocument, PolicyKind, PrincipalBlock, ResourceBlock,
        Span, Statement, StatementEffect, Version, line_and_column,
    },
    json::{self, Children, Json, JsonError, Located},
};

/// Maximum document size in bytes. The API limit is 131,072, but some AWS managed policies are
/// larger.
pub(crate) const DOCUMENT_MAX: usize = 1 << 20;

/// Longest list that is checked for duplicates by linear scan. Longer lists use a set.
const LINEAR_SCAN_MAX: usize = 32;

/// Maximum number of characters of the offending value quoted in an error.
const MAX_FOUND_CHARS: usize = 120;

/// A syntax error and its location.
#[derive(Debug)]
pub(crate) struct SyntaxError {
    pub(crate) code: LintCode,
    pub(crate) span: Span,
    pub(crate) expected: String,
    pub(crate) found: String,
}

impl SyntaxError {
    /// Converts to a public error with AWS's message.
    pub(crate) fn into_policy_error(
        self,
        text: &str,
        kind: PolicyKind,
        message: Cow<'static, str>,
    ) -> PolicyError {
        let (line, column) = line_and_column(text, self.span.start);
        PolicyError {
            kind,
            message,
            lint_code: self.code,
            span: self.span,
            line,
            column,
            expected: self.expected.into(),
            found: self.found.chars().take(MAX_FOUND_CHARS).collect(),
        }
    }
}

/// The policy kind and language version, which together determine the grammar.
#[derive(Clone, Copy, Debug)]
struct Grammar {
    kind: PolicyKind,
    version: Version,
}

impl From<JsonError> for SyntaxError {
    fn from(e: JsonError) -> Self {
        let code =
            if e.duplicate_key { LintCode::DuplicateKeys } else { LintCode::JsonSyntaxError };
        let span = Span { start: e.offset, end: e.offset };
        Self { code, span, expected: e.expected, found: e.found }
    }
}

pub(crate) fn syntax_error<T>(
    code: LintCode,
    span: Span,
    expected: impl Into<String>,
    found: impl Into<String>,
) -> Result<T, SyntaxError> {
    Err(SyntaxError { code, span, expected: expected.into(), found: found.into() })
}

/// Rejects `node` because of its value, which is `text`.
pub(crate) fn invalid_value<T>(
    code: LintCode,
    node: Located<'_, '_>,
    expected: &str,
    text: &str,
) -> Result<T, SyntaxError> {
    syntax_error(code, node.span(), expected, format!("`{text}`"))
}

/// Parses a policy.
pub(crate) fn document(text: &str, kind: PolicyKind) -> Result<PolicyDocument, PolicyError> {
    read(text, kind)
        .map_err(|error| error.into_policy_error(text, kind, aws::error_message(text, kind)))
}

fn read(text: &str, kind: PolicyKind) -> Result<PolicyDocument, SyntaxError> {
    if text.len() > DOCUMENT_MAX {
        let found = format!("{} bytes", text.len());
        return syntax_error(
            LintCode::DocumentTooLarge,
            Span::default(),
            format!("at most {DOCUMENT_MAX} bytes"),
            found,
        );
    }
    // AWS's API restricts `PolicyDocument` to `[\u0009\u000A\u000D\u0020-\u00FF]+`. This applies to
    // the raw text, so other characters are allowed as JSON escapes and are printed as such.
    let plain = |b: u8| matches!(b, b'\t' | b'\n' | b'\r' | 0x20..0x80);
    // A fold without early exit can be vectorized.
    let unsupported = if text.bytes().fold(true, |all, b| all & plain(b)) {
        None
    } else {
        text.char_indices().find(|(_, c)| !matches!(c, '\t' | '\n' | '\r' | '\u{20}'..='\u{ff}'))
    };
    if let Some((offset, c)) = unsupported {
        let span = Span { start: offset, end: offset };
        return syntax_error(
            LintCode::UnsupportedCharacter,
            span,
            "characters up to U+00FF",
            format!("`{}`", c.escape_unicode()),
        );
    }
    let parsed = json::parse(text)?;
    let Some(root) = parsed.root() else {
        return syntax_error(
            LintCode::DataTypeMismatch,
            Span::default(),
            "a policy as an object",
            "nothing",
        );
    };
    let members = object(root, "a policy as an object")?;
    let version_member = members.clone().find(|member| member.key() == "Version");
    let version = version_member.map_or(Ok(Version::V2008), version)?;
    let grammar = Grammar { kind, version };
    let mut document =
        PolicyDocument { source: text.into(), kind, version, id: None, statements: Vec::new() };
    let mut seen_statement = false;
    for member in members {
        match member.key() {
            "Version" => {}
            "Id" => document.id = Some(string(member, "a string")?.into()),
            "Statement" => {
                seen_statement = true;
                document.statements = statements(member, grammar)?;
            }
            other => {
                return syntax_error(
                    LintCode::InvalidPolicyElement,
                    member.key_span(),
                    "`Version`, `Id` or `Statement`",
                    format!("`{other}`"),
                );
            }
        }
    }
    if !seen_statement {
        return syntax_error(LintCode::MissingStatement, root.span(), "a `Statement`", "none");
    }
    Ok(document)
}

pub(crate) fn object<'d, 't>(
    node: Located<'d, 't>,
    expected: &str,
) -> Result<Children<'d, 't>, SyntaxError> {
    match node.value() {
        Json::Object => Ok(node.children()),
        other => syntax_error(LintCode::DataTypeMismatch, node.span(), expected, other.kind()),
    }
}

pub(crate) fn string<'d>(node: Located<'d, '_>, expected: &str) -> Result<&'d str, SyntaxError> {
    match node.value() {
        Json::String(text) => Ok(text),
        other => syntax_error(LintCode::DataTypeMismatch, node.span(), expected, other.kind()),
    }
}

pub(crate) fn version(node: Located<'_, '_>) -> Result<Version, SyntaxError> {
    match string(node, "`2012-10-17` or `2008-10-17`")? {
        "2012-10-17" => Ok(Version::V2012),
        "2008-10-17" => Ok(Version::V2008),
        other => {
            invalid_value(LintCode::InvalidVersion, node, "`2012-10-17` or `2008-10-17`", other)
        }
    }
}

fn statements(node: Located<'_, '_>, grammar: Grammar) -> Result<Vec<Statement>, SyntaxError> {
    let items = node.one_or_many();
    let count = items.clone().count();
    if count == 0 {
        return syntax_error(
            LintCode::MissingStatement,
            node.span(),
            "at least one statement",
            "an empty array",
        );
    }
    let mut sids = BTreeSet::new();
    let mut statements: Vec<Statement> = Vec::with_capacity(count);
    // AWS allows duplicate empty `Sid`s, and any duplicate `Sid` in resource-based policies.
    let may_repeat = |sid: &str| sid.is_empty() || grammar.kind == PolicyKind::Resource;
    for item in items {
        let parsed = statement(item, grammar)?;
        if let Some(sid) = parsed.sid.as_ref().filter(|sid| !may_repeat(sid)) {
            let repeated = if count <= LINEAR_SCAN_MAX {
                statements.iter().any(|earlier| earlier.sid == parsed.sid)
            } else {
                !sids.insert(sid.clone())
            };
            if repeated {
                return syntax_error(
                    LintCode::UniqueSidsRequired,
                    item.span(),
                    "a unique `Sid`",
                    format!("`{sid}` again"),
                );
            }
        }
        statements.push(parsed);
    }
    Ok(statements)
}

/// The elements of a statement parsed so far. An element and its `Not` form share a field.
#[derive(Default)]
struct Elements {
    sid: Option<Box<str>>,
    effect: Option<StatementEffect>,
    principals: Option<PrincipalBlock>,
    actions: Option<ActionBlock>,
    resources: Option<ResourceBlock>,
    conditions: Vec<ConditionEntry>,
}

fn statement(node: Located<'_, '_>, grammar: Grammar) -> Result<Statement, SyntaxError> {
    let kind = grammar.kind;
    let mut found = Elements::default();
    for member in object(node, "a statement as an object")? {
        element(&mut found, member, grammar)?;
    }
    let Elements { sid, effect, principals, actions, resources, conditions } = found;
    let missing = |code, element: &str| {
        syntax_error(code, node.span(), format!("{element} in the statement"), "none")
    };
    let Some(effect) = effect else {
        return missing(LintCode::MissingEffect, "an `Effect`");
    };
    let Some(actions) = actions else {
        return missing(LintCode::MissingAction, "an `Action` or `NotAction`");
    };
    if kind.has_principals() && principals.is_none() {
        return missing(LintCode::MissingPrincipal, "a `Principal`");
    }
    if resources.is_none() && !matches!(kind, PolicyKind::Trust | PolicyKind::Resource) {
        return missing(LintCode::MissingResource, "a `Resource` or `NotResource`");
    }
    let principals = principals.unwrap_or(PrincipalBlock::None);
    let mut resources = resources.unwrap_or(ResourceBlock::None);
    resources::pad_truncated_arns(&mut resources, effect);
    let parsed =
        Statement { sid, effect, principals, actions, resources, conditions, span: node.span() };
    if kind == PolicyKind::ResourceControl {
        resource_control::check(&parsed)?;
    }
    Ok(parsed)
}

fn element(
    found: &mut Elements,
    member: Located<'_, '_>,
    grammar: Grammar,
) -> Result<(), SyntaxError> {
    let (key, value, kind) = (member.key(), member, grammar.kind);
    let misplaced = |code: LintCode, expected: &str| {
        syntax_error(code, member.key_span(), expected, format!("`{key}`"))
    };
    let conflict = |name: &str| {
        let expected = format!("either `{name}` or `Not{name}`");
        misplaced(LintCode::UnsupportedElementCombination, &expected)
    };
    let principals = || principals::principals(value, grammar);
    match key {
        "Sid" => found.sid = Some(sid(value, kind)?),
        "Effect" => found.effect = Some(effect(value, grammar)?),
        "Action" | "NotAction" if found.actions.is_some() => return conflict("Action"),
        "Action" => found.actions = Some(ActionBlock::Action(actions(value)?)),
        "NotAction" => found.actions = Some(ActionBlock::NotAction(actions(value)?)),
        "Resource" | "NotResource" if kind == PolicyKind::Trust => {
            return misplaced(
                LintCode::RoleTrustPolicySyntaxErrorResource,
                "no resource in a trust policy",
            );
        }
        "Resource" | "NotResource" if found.resources.is_some() => return conflict("Resource"),
        "Resource" => {
            found.resources = Some(ResourceBlock::Resource(resources::resources(value, grammar)?));
        }
        "NotResource" => {
            let resources = resources::resources(value, grammar)?;
            found.resources = Some(ResourceBlock::NotResource(resources));
        }
        "Principal" | "NotPrincipal" if !kind.has_principals() => {
            let code = match kind {
                PolicyKind::ServiceControl => LintCode::ScpSyntaxErrorPrincipal,
                _ => LintCode::UnsupportedPrincipal,
            };
            return misplaced(code, "no principal in this kind of policy");
        }
        "NotPrincipal" if kind == PolicyKind::Trust => {
            return misplaced(
                LintCode::RoleTrustPolicySyntaxErrorNotPrincipal,
                "`Principal` in a trust policy",
            );
        }
        "Principal" | "NotPrincipal" if found.principals.is_some() => return conflict("Principal"),
        "Principal" => {
            found.principals = Some(PrincipalBlock::Principal(principals()?));
        }
        "NotPrincipal" => {
            found.principals = Some(PrincipalBlock::NotPrincipal(principals()?));
        }
        "Condition" => found.conditions = conditions(value)?,
        _ => {
            return misplaced(
                LintCode::InvalidPolicyElement,
                "one of `Sid`, `Effect`, `Principal`, `Action`, `Resource` (or their `Not` \
                 forms) and `Condition`",
            );
        }
    }
    Ok(())
}

fn sid(node: Located<'_, '_>, kind: PolicyKind) -> Result<Box<str>, SyntaxError> {
    let text = string(node, "a string")?;
    let alphanumeric = text.bytes().all(|b| b.is_ascii_alphanumeric());
    if !alphanumeric && kind != PolicyKind::Resource {
        return invalid_value(
            LintCode::UnsupportedSid,
            node,
            "a `Sid` of letters and digits",
            text,
        );
    }
    Ok(text.into())
}

fn effect(node: Located<'_, '_>, grammar: Grammar) -> Result<StatementEffect, SyntaxError> {
    // AWS ignores the case of `Effect` in trust and resource-based policies.
    let any_case = matches!(grammar.kind, PolicyKind::Trust | PolicyKind::Resource);
    match string(node, "`Allow` or `Deny`")? {
        "Allow" => Ok(StatementEffect::Allow),
        "Deny" => Ok(StatementEffect::Deny),
        text if any_case && text.eq_ignore_ascii_case("Allow") => Ok(StatementEffect::Allow),
        text if any_case && text.eq_ignore_ascii_case("Deny") => Ok(StatementEffect::Deny),
        other => invalid_value(LintCode::InvalidEffect, node, "`Allow` or `Deny`", other),
    }
}

fn actions(node: Located<'_, '_>) -> Result<Vec<Box<str>>, SyntaxError> {
    let expected = "an action as `service:Name`, or `*`";
    let items = node.one_or_many();
    let mut actions = Vec::with_capacity(items.clone().count());
    for item in items {
        let text = string(item, expected)?;
        // Require one colon with text on both sides, and no whitespace in the service (U+0085 and
        // U+00A0 count). AWS accepts whitespace after the colon, although such an action never
        // matches.
        let named = text.split_once(':').is_some_and(|(service, name)| {
            let spaced = !service.is_ascii() && service.contains(char::is_whitespace)
                || service.bytes().any(|b| b.is_ascii_whitespace());
            !service.is_empty() && !name.is_empty() && !name.contains(':') && !spaced
        });
        if text != "*" && !named {
            return invalid_value(LintCode::InvalidAction, item, expected, text);
        }
        actions.push(text.into());
    }
    Ok(actions)
}

fn conditions(node: Located<'_, '_>) -> Result<Vec<ConditionEntry>, SyntaxError> {
    // A linear scan suffices because there are few distinct operators.
    let mut operators: SmallVec<Operator, 8> = SmallVec::new();
    let blocks = object(node, "conditions as an object of operators")?;
    let mut entries = Vec::with_capacity(blocks.clone().count());
    for block in blocks {
        let Some(operator) = Operator::parse(block.key()) else {
            // AWS ignores an unknown operator that has no keys.
            if object(block, "").is_ok_and(|mut keys| keys.next().is_none()) {
                continue;
            }
            let (code, found) = (operator_code(block.key()), format!("`{}`", block.key()));
            return syntax_error(code, block.key_span(), "a condition operator", found);
        };
        if operators.contains(&operator) {
            let code = LintCode::DuplicateKeysWithDifferentCase;
            let found = format!("`{operator}` again");
            return syntax_error(code, block.key_span(), "unique condition operators", found);
        }
        operators.push(operator);
        let keys = object(block, "an object of condition keys")?;
        let (count, mut lower) = (keys.clone().count(), BTreeSet::new());
        for (number, member) in keys.clone().enumerate() {
            let key = member.key();
            if !is_condition_key(key) {
                let code = LintCode::InvalidConditionKeyFormat;
                let expected = "a condition key as `service:key`";
                return syntax_error(code, member.key_span(), expected, format!("`{key}`"));
            }
            let repeated = if count <= LINEAR_SCAN_MAX {
                keys.clone().take(number).any(|earlier| earlier.key().eq_ignore_ascii_case(key))
            } else {
                !lower.insert(key.to_ascii_lowercase())
            };
            if repeated {
                let code = LintCode::DuplicateKeysWithDifferentCase;
                let expected = "unique condition keys (ignoring case)";
                return syntax_error(code, member.key_span(), expected, format!("`{key}` again"));
            }
            let mut values = Vec::with_capacity(member.one_or_many().count());
            for value in member.one_or_many() {
                values.push(scalar(value)?.into());
            }
            entries.push(ConditionEntry { operator, key: key.into(), values });
        }
    }
    Ok(entries)
}

/// Returns `true` if `text` has the form `service:key`. Tag keys after a slash may contain spaces.
/// AWS also accepts a key without a colon, although it never matches.
fn is_condition_key(text: &str) -> bool {
    let well_formed = match text.split_once(':') {
        Some((service, key)) => !service.is_empty() && !key.is_empty(),
        None => !text.is_empty(),
    };
    well_formed && (text.contains('/') || !text.contains(char::is_whitespace))
}

/// Returns the lint code for an invalid operator name.
pub(crate) fn operator_code(text: &str) -> LintCode {
    let name = text.rsplit(':').next().unwrap_or_default();
    if name.eq_ignore_ascii_case("NullIfExists") {
        LintCode::NullWithIfExists
    } else {
        LintCode::InvalidConditionOperator
    }
}

pub(crate) fn scalar<'d>(node: Located<'d, '_>) -> Result<&'d str, SyntaxError> {
    match node.value() {
        Json::String(text) => Ok(text),
        Json::Number(text) => Ok(text),
        Json::Bool(value) => Ok(if *value { "true" } else { "false" }),
        other => syntax_error(
            LintCode::DataTypeMismatch,
            node.span(),
            "a string, number or boolean",
            other.kind(),
        ),
    }
}

pub(crate) mod principals;
mod resource_control;
mod resources;

#[cfg(test)]
mod tests;
