//! From text to a policy, by the grammar of its kind (AWS, "Grammar of the IAM JSON policy language").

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

/// Largest document that is read, in bytes. The API takes 131,072; AWS's own managed policies go past it.
pub(crate) const DOCUMENT_MAX: usize = 1 << 20;

/// As many names as are compared one by one, without a copy of each; the time for many grows no faster than they do.
const FEW: usize = 32;

/// More of what was found is not repeated in an error, in characters.
const FOUND_MAX: usize = 120;

/// A mistake, and where it is.
#[derive(Debug)]
pub(crate) struct Wrong {
    pub(crate) code: LintCode,
    pub(crate) span: Span,
    pub(crate) expected: String,
    pub(crate) found: String,
}

impl Wrong {
    /// The error of a policy with this mistake, under AWS's sentence.
    pub(crate) fn told(
        self,
        text: &str,
        kind: PolicyKind,
        sentence: Cow<'static, str>,
    ) -> PolicyError {
        let (line, column) = line_and_column(text, self.span.start);
        PolicyError {
            kind,
            sentence,
            lint_code: self.code,
            span: self.span,
            line,
            column,
            expected: self.expected.into(),
            found: self.found.chars().take(FOUND_MAX).collect(),
        }
    }
}

/// The grammar that a policy is read by.
#[derive(Clone, Copy, Debug)]
struct Grammar {
    kind: PolicyKind,
    version: Version,
}

impl From<JsonError> for Wrong {
    fn from(e: JsonError) -> Self {
        let code =
            if e.duplicate_key { LintCode::DuplicateKeys } else { LintCode::JsonSyntaxError };
        let span = Span { start: e.offset, end: e.offset };
        Self { code, span, expected: e.expected, found: e.found }
    }
}

pub(crate) fn wrong<T>(
    code: LintCode,
    span: Span,
    expected: impl Into<String>,
    found: impl Into<String>,
) -> Result<T, Wrong> {
    Err(Wrong { code, span, expected: expected.into(), found: found.into() })
}

/// Parses a policy.
pub(crate) fn document(text: &str, kind: PolicyKind) -> Result<PolicyDocument, PolicyError> {
    read(text, kind).map_err(|wrong| wrong.told(text, kind, aws::sentence(text, kind)))
}

fn read(text: &str, kind: PolicyKind) -> Result<PolicyDocument, Wrong> {
    if text.len() > DOCUMENT_MAX {
        let found = format!("{} bytes", text.len());
        return wrong(
            LintCode::DocumentTooLarge,
            Span::default(),
            format!("at most {DOCUMENT_MAX} bytes"),
            found,
        );
    }
    // AWS's API takes a text of these characters (`PolicyDocument`, pattern `[\u0009\u000A\u000D\u0020-\u00FF]+`). It says nothing
    // of the strings in it, so that an escape may stand for any other character; it is printed as one, too.
    let plain = |b: u8| matches!(b, b'\t' | b'\n' | b'\r' | 0x20..0x80);
    // Without an early end this runs on many bytes at once.
    let foreign = if text.bytes().fold(true, |all, b| all & plain(b)) {
        None
    } else {
        text.char_indices().find(|(_, c)| !matches!(c, '\t' | '\n' | '\r' | '\u{20}'..='\u{ff}'))
    };
    if let Some((offset, c)) = foreign {
        let span = Span { start: offset, end: offset };
        return wrong(
            LintCode::UnsupportedCharacter,
            span,
            "characters up to U+00FF",
            format!("`{}`", c.escape_unicode()),
        );
    }
    let read = json::read(text)?;
    let Some(root) = read.root() else {
        return wrong(
            LintCode::DataTypeMismatch,
            Span::default(),
            "a policy as an object",
            "nothing",
        );
    };
    let members = object(root, "a policy as an object")?;
    let stated = members.clone().find(|member| member.key() == "Version");
    let version = stated.map_or(Ok(Version::V2008), version)?;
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
                return wrong(
                    LintCode::InvalidPolicyElement,
                    member.key_span(),
                    "`Version`, `Id` or `Statement`",
                    format!("`{other}`"),
                );
            }
        }
    }
    if !seen_statement {
        return wrong(LintCode::MissingStatement, root.span(), "a `Statement`", "none");
    }
    Ok(document)
}

pub(crate) fn object<'d, 't>(
    at: Located<'d, 't>,
    expected: &str,
) -> Result<Children<'d, 't>, Wrong> {
    match at.value() {
        Json::Object => Ok(at.children()),
        other => wrong(LintCode::DataTypeMismatch, at.span(), expected, other.kind()),
    }
}

pub(crate) fn string<'d>(at: Located<'d, '_>, expected: &str) -> Result<&'d str, Wrong> {
    match at.value() {
        Json::String(text) => Ok(text),
        other => wrong(LintCode::DataTypeMismatch, at.span(), expected, other.kind()),
    }
}

pub(crate) fn version(at: Located<'_, '_>) -> Result<Version, Wrong> {
    match string(at, "`2012-10-17` or `2008-10-17`")? {
        "2012-10-17" => Ok(Version::V2012),
        "2008-10-17" => Ok(Version::V2008),
        other => wrong(
            LintCode::InvalidVersion,
            at.span(),
            "`2012-10-17` or `2008-10-17`",
            format!("`{other}`"),
        ),
    }
}

fn statements(at: Located<'_, '_>, grammar: Grammar) -> Result<Vec<Statement>, Wrong> {
    let items = at.one_or_many();
    let count = items.clone().count();
    if count == 0 {
        return wrong(
            LintCode::MissingStatement,
            at.span(),
            "at least one statement",
            "an empty array",
        );
    }
    let mut sids = BTreeSet::new();
    let mut statements: Vec<Statement> = Vec::with_capacity(count);
    // AWS lets statements share an empty name, and those of a resource's policy any.
    let may_repeat = |sid: &str| sid.is_empty() || grammar.kind == PolicyKind::Resource;
    for item in items {
        let read = statement(item, grammar)?;
        if let Some(sid) = read.sid.as_ref().filter(|sid| !may_repeat(sid)) {
            let repeated = if count <= FEW {
                statements.iter().any(|earlier| earlier.sid == read.sid)
            } else {
                !sids.insert(sid.clone())
            };
            if repeated {
                return wrong(
                    LintCode::UniqueSidsRequired,
                    item.span(),
                    "each `Sid` once",
                    format!("`{sid}` again"),
                );
            }
        }
        statements.push(read);
    }
    Ok(statements)
}

/// The elements of a statement as they are found; each at most once, and only one of `Action` and `NotAction` and the like.
#[derive(Default)]
struct Elements {
    sid: Option<Box<str>>,
    effect: Option<StatementEffect>,
    principals: Option<PrincipalBlock>,
    actions: Option<ActionBlock>,
    resources: Option<ResourceBlock>,
    conditions: Vec<ConditionEntry>,
}

fn statement(at: Located<'_, '_>, grammar: Grammar) -> Result<Statement, Wrong> {
    let kind = grammar.kind;
    let mut found = Elements::default();
    for member in object(at, "a statement as an object")? {
        element(&mut found, member, grammar)?;
    }
    let Elements { sid, effect, principals, actions, resources, conditions } = found;
    let Some(effect) = effect else {
        return wrong(LintCode::MissingEffect, at.span(), "an `Effect` in the statement", "none");
    };
    let Some(actions) = actions else {
        return wrong(
            LintCode::MissingAction,
            at.span(),
            "an `Action` or `NotAction` in the statement",
            "none",
        );
    };
    if kind.names_principals() && principals.is_none() {
        return wrong(
            LintCode::MissingPrincipal,
            at.span(),
            "a `Principal` in the statement",
            "none",
        );
    }
    if resources.is_none() && !matches!(kind, PolicyKind::Trust | PolicyKind::Resource) {
        return wrong(
            LintCode::MissingResource,
            at.span(),
            "a `Resource` or `NotResource` in the statement",
            "none",
        );
    }
    let principals = principals.unwrap_or(PrincipalBlock::None);
    let mut resources = resources.unwrap_or(ResourceBlock::None);
    resources::complete(&mut resources, effect);
    let read =
        Statement { sid, effect, principals, actions, resources, conditions, span: at.span() };
    if kind == PolicyKind::ResourceControl {
        resource_control::check(&read)?;
    }
    Ok(read)
}

fn element(found: &mut Elements, member: Located<'_, '_>, grammar: Grammar) -> Result<(), Wrong> {
    let (key, value, kind) = (member.key(), member, grammar.kind);
    let misplaced = |code: LintCode, expected: &str| {
        wrong(code, member.key_span(), expected, format!("`{key}`"))
    };
    match key {
        "Sid" => found.sid = Some(sid(value, kind)?),
        "Effect" => found.effect = Some(effect(value, grammar)?),
        "Action" | "NotAction" if found.actions.is_some() => {
            return misplaced(
                LintCode::UnsupportedElementCombination,
                "either `Action` or `NotAction`",
            );
        }
        "Action" => found.actions = Some(ActionBlock::Action(actions(value)?)),
        "NotAction" => found.actions = Some(ActionBlock::NotAction(actions(value)?)),
        "Resource" | "NotResource" if kind == PolicyKind::Trust => {
            return misplaced(
                LintCode::RoleTrustPolicySyntaxErrorResource,
                "no resource in a trust policy",
            );
        }
        "Resource" | "NotResource" if found.resources.is_some() => {
            return misplaced(
                LintCode::UnsupportedElementCombination,
                "either `Resource` or `NotResource`",
            );
        }
        "Resource" => {
            found.resources = Some(ResourceBlock::Resource(resources::resources(value, grammar)?));
        }
        "NotResource" => {
            let resources = resources::resources(value, grammar)?;
            found.resources = Some(ResourceBlock::NotResource(resources));
        }
        "Principal" | "NotPrincipal" if !kind.names_principals() => {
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
        "Principal" | "NotPrincipal" if found.principals.is_some() => {
            return misplaced(
                LintCode::UnsupportedElementCombination,
                "either `Principal` or `NotPrincipal`",
            );
        }
        "Principal" => {
            found.principals =
                Some(PrincipalBlock::Principal(principals::principals(value, grammar)?));
        }
        "NotPrincipal" => {
            found.principals =
                Some(PrincipalBlock::NotPrincipal(principals::principals(value, grammar)?));
        }
        "Condition" => found.conditions = conditions(value)?,
        _ => {
            return misplaced(
                LintCode::InvalidPolicyElement,
                "one of `Sid`, `Effect`, `Principal`, `Action`, `Resource` (or their `Not` forms) and `Condition`",
            );
        }
    }
    Ok(())
}

fn sid(at: Located<'_, '_>, kind: PolicyKind) -> Result<Box<str>, Wrong> {
    let text = string(at, "a string")?;
    let alphanumeric = text.bytes().all(|b| b.is_ascii_alphanumeric());
    if !alphanumeric && kind != PolicyKind::Resource {
        return wrong(
            LintCode::UnsupportedSid,
            at.span(),
            "a `Sid` of letters and digits",
            format!("`{text}`"),
        );
    }
    Ok(text.into())
}

fn effect(at: Located<'_, '_>, grammar: Grammar) -> Result<StatementEffect, Wrong> {
    // AWS minds the case in the policies of identities alone.
    let any_case = matches!(grammar.kind, PolicyKind::Trust | PolicyKind::Resource);
    match string(at, "`Allow` or `Deny`")? {
        "Allow" => Ok(StatementEffect::Allow),
        "Deny" => Ok(StatementEffect::Deny),
        text if any_case && text.eq_ignore_ascii_case("Allow") => Ok(StatementEffect::Allow),
        text if any_case && text.eq_ignore_ascii_case("Deny") => Ok(StatementEffect::Deny),
        other => {
            wrong(LintCode::InvalidEffect, at.span(), "`Allow` or `Deny`", format!("`{other}`"))
        }
    }
}

fn actions(at: Located<'_, '_>) -> Result<Vec<Box<str>>, Wrong> {
    let expected = "an action as `service:Name`, or `*`";
    let items = at.one_or_many();
    let mut actions = Vec::with_capacity(items.clone().count());
    for item in items {
        let text = string(item, expected)?;
        // One colon with something on either side, and no white space. (Beyond ASCII, U+0085 and U+00A0 are white space.)
        // AWS takes white space behind the colon; such an action never comes.
        let service = text.split(':').next().unwrap_or_default();
        let colons = text.matches(':').count();
        let spaced = !service.is_ascii() && service.contains(char::is_whitespace)
            || service.bytes().any(|b| b.is_ascii_whitespace());
        let named = colons == 1 && !text.starts_with(':') && !text.ends_with(':') && !spaced;
        if text != "*" && !named {
            return wrong(LintCode::InvalidAction, item.span(), expected, format!("`{text}`"));
        }
        actions.push(text.into());
    }
    Ok(actions)
}

fn conditions(at: Located<'_, '_>) -> Result<Vec<ConditionEntry>, Wrong> {
    // There are few operators, so that few are ever listed.
    let mut operators: SmallVec<[Operator; 8]> = SmallVec::new();
    let blocks = object(at, "conditions as an object of operators")?;
    let mut entries = Vec::with_capacity(blocks.clone().count());
    for block in blocks {
        let Some(operator) = Operator::parse(block.key()) else {
            // AWS ignores an unknown operator that has no keys.
            if object(block, "").is_ok_and(|mut keys| keys.next().is_none()) {
                continue;
            }
            let (code, found) = (operator_code(block.key()), format!("`{}`", block.key()));
            return wrong(code, block.key_span(), "a condition operator", found);
        };
        if operators.contains(&operator) {
            let code = LintCode::DuplicateKeysWithDifferentCase;
            let found = format!("`{operator}` again");
            return wrong(code, block.key_span(), "each operator once", found);
        }
        operators.push(operator);
        let keys = object(block, "an object of condition keys")?;
        let (count, mut lower) = (keys.clone().count(), BTreeSet::new());
        for (number, member) in keys.clone().enumerate() {
            let key = member.key();
            if !is_condition_key(key) {
                let code = LintCode::InvalidConditionKeyFormat;
                let expected = "a condition key as `service:key`";
                return wrong(code, member.key_span(), expected, format!("`{key}`"));
            }
            let repeated = if count <= FEW {
                keys.clone().take(number).any(|earlier| earlier.key().eq_ignore_ascii_case(key))
            } else {
                !lower.insert(key.to_ascii_lowercase())
            };
            if repeated {
                let code = LintCode::DuplicateKeysWithDifferentCase;
                let expected = "each key once, whatever its case";
                return wrong(code, member.key_span(), expected, format!("`{key}` again"));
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

/// Whether a text is written `service:key`. Tag keys, which stand behind a slash, may hold spaces.
/// AWS also takes a key without a colon, which no request has.
fn is_condition_key(text: &str) -> bool {
    let well_formed = match text.split_once(':') {
        Some((service, key)) => !service.is_empty() && !key.is_empty(),
        None => !text.is_empty(),
    };
    well_formed && (text.contains('/') || !text.contains(char::is_whitespace))
}

/// Why a text is no operator: `Null` takes no suffix.
pub(crate) fn operator_code(text: &str) -> LintCode {
    let name = text.rsplit(':').next().unwrap_or_default();
    if name.eq_ignore_ascii_case("NullIfExists") {
        LintCode::NullWithIfExists
    } else {
        LintCode::InvalidConditionOperator
    }
}

pub(crate) fn scalar<'d>(at: Located<'d, '_>) -> Result<&'d str, Wrong> {
    match at.value() {
        Json::String(text) => Ok(text),
        Json::Number(text) => Ok(text),
        Json::Bool(value) => Ok(if *value { "true" } else { "false" }),
        other => wrong(
            LintCode::DataTypeMismatch,
            at.span(),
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
