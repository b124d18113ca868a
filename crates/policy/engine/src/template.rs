//! Strings with policy variables, such as `${aws:username}`.

mod subject;

use std::borrow::Cow;

use smallvec::SmallVec;

pub(crate) use self::subject::{SubjectDelimiters, is_subject};
use crate::{
    Request,
    injected_bugs::{Bug, bug},
    key::{Key, Values},
    rules::Rules,
    truth::Truth,
    wildcard::{self, Pattern, Token},
};

/// A policy string with its variables parsed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Template {
    /// No variables.
    Plain(Box<str>),
    /// Variables and text. Double-boxed to keep the enum small.
    Parts(Box<Box<[TemplatePart]>>),
}

/// One segment of a template that contains variables.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variant and field names are self-explanatory")]
pub enum TemplatePart {
    /// Text whose `*` and `?` are wildcards where the element knows wildcards.
    Pattern(Box<str>),
    /// An escape, `${*}`, `${?}` or `${$}`: the character itself.
    Escape(Box<str>),
    /// A key and its default. `key` is `None` for multivalued keys, which never resolve.
    Variable { key: Option<Key>, default: Option<Box<str>> },
}

impl Template {
    /// Parses `text`. Unless `variables` is set, `${...}` is literal.
    pub fn new(text: &str, variables: bool) -> Self {
        Self::read(text, variables, |tail| {
            Variable::read(tail).or_else(|| Variable::read_strict(tail))
        })
    }

    /// Parses a text under [`Rules::Strict`]. Returns `None` if that makes no difference.
    pub fn strict(text: &str, variables: bool) -> Option<Self> {
        if !variables || !text.contains("${") {
            return None;
        }
        let strict = Self::read(text, variables, Variable::read_strict);
        (strict != Self::new(text, variables)).then_some(strict)
    }

    fn read<'t>(
        text: &'t str,
        variables: bool,
        read: impl Fn(&'t str) -> Option<(Variable<'t>, &'t str)>,
    ) -> Self {
        if !variables || !text.contains("${") {
            return Self::Plain(text.into());
        }
        let mut parts = Vec::new();
        let mut rest = text;
        while let Some((before, tail)) = rest.split_once("${") {
            // A brace that is never closed is text.
            let Some((variable, after)) = read(tail) else { break };
            if !before.is_empty() {
                parts.push(TemplatePart::Pattern(before.into()));
            }
            parts.push(TemplatePart::new(variable));
            rest = after;
        }
        if !rest.is_empty() {
            parts.push(TemplatePart::Pattern(rest.into()));
        }
        Self::Parts(Box::new(parts.into()))
    }

    /// Returns the text before the first wildcard or variable.
    pub(crate) fn head(&self) -> &str {
        match self {
            Self::Plain(text) => wildcard::literal_head(text),
            Self::Parts(parts) => match parts.first() {
                Some(TemplatePart::Pattern(text)) => wildcard::literal_head(text),
                _ => "",
            },
        }
    }

    /// Iterates over the literal fragments after the head.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = &str> {
        let (plain, parts): (Option<&str>, &[TemplatePart]) = match self {
            Self::Plain(text) => (Some(text), &[]),
            Self::Parts(parts) => (None, parts),
        };
        let texts = parts.iter().filter_map(|part| match part {
            TemplatePart::Pattern(text) => Some(&**text),
            TemplatePart::Escape(_) | TemplatePart::Variable { .. } => None,
        });
        // The first is the head, where there is one.
        let head = usize::from(!self.head().is_empty());
        plain.into_iter().chain(texts).flat_map(|text| text.split(['*', '?'])).skip(head)
    }

    /// Returns the text if it has no variables.
    pub(crate) fn as_plain(&self) -> Option<&str> {
        match self {
            Self::Plain(text) => Some(text),
            Self::Parts(_) => None,
        }
    }

    /// Matches `text` with wildcards. An unresolved variable matches nothing.
    pub fn like(&self, text: &str, request: &Request<'_>, rules: Rules) -> bool {
        match self {
            Self::Plain(pattern) => {
                wildcard::bytes_match(pattern.as_bytes(), text.as_bytes(), rules, request.budget)
            }
            Self::Parts(parts) => resolve(parts, request).is_some_and(|p| {
                wildcard::matches(&p, 0..p.len(), text.as_bytes(), rules, request.budget)
            }),
        }
    }

    /// Like `like`, but ignores ASCII case outside variable values.
    pub(crate) fn like_ignoring_case(
        &self,
        text: &str,
        request: &Request<'_>,
        rules: Rules,
    ) -> bool {
        if !request.budget.spend(text.len()) {
            return false;
        }
        let lower = text.to_ascii_lowercase();
        match self {
            Self::Plain(pattern) => {
                let pattern = pattern.to_ascii_lowercase();
                wildcard::bytes_match(pattern.as_bytes(), lower.as_bytes(), rules, request.budget)
            }
            Self::Parts(_) => self.like(text, request, rules) || self.like(&lower, request, rules),
        }
    }

    /// Returns `true` if `text` could match once missing keys are supplied.
    pub(crate) fn may_be_like(&self, text: &str, request: &Request<'_>) -> bool {
        match self {
            Self::Plain(pattern) => wildcard::matches_within(pattern, text, request.budget),
            Self::Parts(parts) => resolve_with_wildcards(parts, request).is_some_and(|p| {
                wildcard::matches(&p, 0..p.len(), text.as_bytes(), Rules::Aws, request.budget)
            }),
        }
    }

    /// Returns `true` if the request has every referenced key.
    pub(crate) fn is_known(&self, request: &Request<'_>) -> bool {
        let known = |part: &TemplatePart| match part {
            TemplatePart::Variable { key: Some(key), .. } => key.single(request).is_some(),
            _ => true,
        };
        match self {
            Self::Plain(_) => true,
            Self::Parts(parts) => parts.iter().all(known),
        }
    }

    /// Returns `true` if a variable is a claim that the session did not store, or a list that a
    /// provider or an application supplied.
    pub(crate) fn has_unknown_value(&self, request: &Request<'_>) -> bool {
        let is_list = |key: &Key| matches!(key.values(request), Some(Values::Many([_, ..])));
        request.has_supplied_values()
            && self.variable_keys().any(|key| {
                request.is_unknown_claim(key) || (request.is_supplied(key) && is_list(key))
            })
    }

    /// Returns `true` if a variable refers to several tags that have different values, or to a
    /// supplied value that cannot be substituted.
    pub(crate) fn is_ambiguous(&self, request: &Request<'_>) -> bool {
        let Self::Parts(parts) = self else { return false };
        if self.has_unknown_value(request) {
            return true;
        }
        request.context.has_tag_variants()
            && parts.iter().any(|part| match part {
                TemplatePart::Variable { key: Some(key), .. } => {
                    !request.budget.spend(request.context.lookup_cost())
                        || key.tag_variants(request).next().is_some()
                }
                _ => false,
            })
    }

    /// Returns `true` if every variable has a value or default.
    pub fn resolves(&self, request: &Request<'_>) -> bool {
        match self {
            Self::Plain(_) => true,
            Self::Parts(parts) => resolve(parts, request).is_some(),
        }
    }

    /// Substitutes the variables. Returns `None` if one is unresolved.
    pub(crate) fn substitute(&self, request: &Request<'_>) -> Option<String> {
        match self {
            Self::Plain(text) => Some(text.to_string()),
            Self::Parts(parts) => {
                let resolved = resolve(parts, request)?;
                request.budget.retain(resolved.len()).then(|| resolved.chars().collect())
            }
        }
    }

    /// Matches `arn` field by field.
    pub(crate) fn arn_like(&self, arn: &str, request: &Request<'_>, rules: Rules) -> Truth {
        if bug(Bug::ArnWildcardsCrossColons) {
            return self.like(arn, request, rules).into();
        }
        match self {
            Self::Plain(pattern) => {
                wildcard::arn_matches(pattern.as_bytes(), arn, rules, request.budget)
            }
            Self::Parts(parts) => resolve(parts, request).map_or(Truth::False, |pattern| {
                wildcard::arn_matches(&pattern, arn, rules, request.budget)
            }),
        }
    }

    /// Returns `true` if the result can depend on the [`Rules`].
    pub(crate) fn depends_on_rules(&self, is_arn: bool) -> bool {
        let has_wildcard = match self {
            Self::Plain(text) => text.contains('?'),
            Self::Parts(parts) => parts
                .iter()
                .any(|part| matches!(part, TemplatePart::Pattern(text) if text.contains('?'))),
        };
        has_wildcard || is_arn && self.is_short_arn()
    }

    /// Returns `true` if this has fewer than six ARN fields.
    pub fn is_short_arn(&self) -> bool {
        let colons = match self {
            Self::Plain(text) => text.matches(':').count(),
            Self::Parts(parts) => {
                let colons = |part: &TemplatePart| match part {
                    TemplatePart::Pattern(text) => text.matches(':').count(),
                    TemplatePart::Escape(_) | TemplatePart::Variable { .. } => 0,
                };
                parts.iter().map(colons).sum()
            }
        };
        colons < 5
    }

    /// Compares with `text`, without wildcards.
    pub(crate) fn equals(&self, text: &str, request: &Request<'_>) -> bool {
        match self {
            Self::Plain(expected) => **expected == *text,
            Self::Parts(parts) => {
                resolve(parts, request).is_some_and(|p| p.chars().eq(text.chars()))
            }
        }
    }

    /// Compares with `text`, ignoring case.
    pub(crate) fn equals_ignoring_case(&self, text: &str, request: &Request<'_>) -> bool {
        let lower = || text.chars().flat_map(char::to_lowercase);
        match self {
            Self::Plain(expected) => {
                request.budget.spend(4 * expected.len().min(text.len()))
                    && expected.chars().flat_map(char::to_lowercase).eq(lower())
            }
            Self::Parts(parts) => resolve(parts, request)
                .is_some_and(|p| p.chars().flat_map(char::to_lowercase).eq(lower())),
        }
    }
}

/// A variable as it is written.
struct Variable<'t> {
    name: &'t str,
    /// True for an escape: the name is the character itself.
    is_escape: bool,
    default: Option<Cow<'t, str>>,
}

/// Returns true for the names that stand for themselves.
fn is_escape(name: &str) -> bool {
    matches!(name, "*" | "?" | "$")
}

/// Returns true for the characters that AWS ignores around names.
fn is_blank(c: char) -> bool {
    c <= ' '
}

impl<'t> Variable<'t> {
    /// Parses a variable after its `${` as AWS does. Also returns the remaining text.
    fn read(text: &'t str) -> Option<(Self, &'t str)> {
        let (name, rest) = text.split_at_checked(text.find(['}', ','])?)?;
        let name = name.trim_matches(is_blank);
        let is_escape = is_escape(name);
        if let Some(after) = rest.strip_prefix('}') {
            return Some((Self { name, is_escape, default: None }, after));
        }
        let quoted = rest.strip_prefix(',')?.trim_start_matches(is_blank).strip_prefix('\'')?;
        // A doubled quote is an escape.
        let mut end = quoted.find('\'')?;
        while quoted.get(end + 1..)?.starts_with('\'') {
            end += 2 + quoted.get(end + 2..)?.find('\'')?;
        }
        let (default, after) = (quoted.get(..end)?, quoted.get(end + 1..)?);
        let default =
            if default.contains('\'') { default.replace("''", "'").into() } else { default.into() };
        let after = after.trim_start_matches(is_blank).strip_prefix('}')?;
        Some((Self { name, is_escape, default: Some(default) }, after))
    }

    /// Parses a variable under [`Rules::Strict`], where the first `}` ends it.
    fn read_strict(text: &'t str) -> Option<(Self, &'t str)> {
        let (inner, after) = text.split_once('}')?;
        let unquoted = |text: &'t str| {
            text.strip_prefix('\'').and_then(|text| text.strip_suffix('\'')).unwrap_or(text)
        };
        let (name, default) = match inner.split_once(',') {
            Some((name, default)) => (name.trim(), Some(unquoted(default.trim()).into())),
            None => (inner.trim(), None),
        };
        Some((Self { name, is_escape: is_escape(inner), default }, after))
    }
}

impl TemplatePart {
    fn new(variable: Variable<'_>) -> Self {
        if variable.is_escape {
            return Self::Escape(variable.name.into());
        }
        let key = Some(Key::new(variable.name))
            .filter(|key| bug(Bug::SeveralValuesInVariables) || !key.is_multivalued());
        let default = variable.default.filter(|_| !bug(Bug::DefaultIsIgnored));
        Self::Variable { key, default: default.map(Into::into) }
    }
}

/// A template with its variables substituted.
struct Resolved<'a>(SmallVec<(Kind, &'a str), 8>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Written in the policy.
    Pattern,
    /// A substituted value. Never a wildcard, so a crafted name cannot widen a policy.
    Literal,
}

fn resolve<'a>(parts: &'a [TemplatePart], request: &'a Request<'a>) -> Option<Resolved<'a>> {
    request.budget.spend(parts.len() * request.context.lookup_cost()).then_some(())?;
    let pieces = parts.iter().map(|part| match part {
        TemplatePart::Pattern(text) => Some((Kind::Pattern, &**text)),
        TemplatePart::Escape(text) => Some((Kind::Literal, &**text)),
        TemplatePart::Variable { key, default } => {
            let value = key.as_ref().and_then(|key| key.single(request));
            let kind = if bug(Bug::ValuesAreWildcards) { Kind::Pattern } else { Kind::Literal };
            Some((kind, value.or(default.as_deref())?))
        }
    });
    let resolved = Resolved(pieces.collect::<Option<_>>()?);
    // Pays for one pass over the result, which variables can make far longer than the policy.
    request.budget.spend(resolved.len().saturating_mul(resolved.token_cost())).then_some(resolved)
}

/// Like `resolve`, but substitutes `*` for missing keys.
fn resolve_with_wildcards<'a>(
    parts: &'a [TemplatePart],
    request: &'a Request<'a>,
) -> Option<Resolved<'a>> {
    let pieces = parts.iter().map(|part| match part {
        TemplatePart::Variable { key: Some(key), .. } => {
            Some(key.single(request).map_or((Kind::Pattern, "*"), |value| (Kind::Literal, value)))
        }
        TemplatePart::Variable { key: None, default } => Some((Kind::Literal, default.as_deref()?)),
        TemplatePart::Pattern(text) => Some((Kind::Pattern, &**text)),
        TemplatePart::Escape(text) => Some((Kind::Literal, &**text)),
    });
    pieces.collect::<Option<_>>().map(Resolved)
}

/// Iterates over each variable's key and whether it has a default.
fn variables(text: &str) -> impl Iterator<Item = (&str, bool)> {
    let mut rest = text;
    let next = move || {
        let (_, tail) = rest.split_once("${")?;
        let (variable, after) = Variable::read(tail).or_else(|| Variable::read_strict(tail))?;
        rest = after;
        Some(variable)
    };
    core::iter::from_fn(next)
        .filter(|variable| !variable.is_escape)
        .map(|variable| (variable.name, variable.default.is_some()))
}

/// Iterates over the keys of the variables in `text`.
pub(crate) fn variable_names(text: &str) -> impl Iterator<Item = &str> {
    variables(text).map(|(name, _)| name)
}

/// Iterates over the keys of variables without a default.
pub(crate) fn required_variables(text: &str) -> impl Iterator<Item = &str> {
    variables(text).filter(|(_, has_default)| !has_default).map(|(name, _)| name)
}

/// Replaces each variable with `*`.
pub fn without_variables(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, tail)) = rest.split_once("${") {
        let variable = Variable::read(tail).or_else(|| Variable::read_strict(tail));
        let Some((_, after)) = variable else { break };
        plain.push_str(before);
        plain.push('*');
        rest = after;
    }
    plain.push_str(rest);
    plain
}

impl Resolved<'_> {
    fn len(&self) -> usize {
        self.0.iter().map(|(_, text)| text.len()).sum()
    }

    fn chars(&self) -> impl Iterator<Item = char> {
        self.0.iter().flat_map(|(_, text)| text.chars())
    }
}

impl Pattern for Resolved<'_> {
    fn token_cost(&self) -> usize {
        self.0.len() + 2
    }

    fn token(&self, mut offset: usize) -> Option<Token> {
        for (kind, text) in &self.0 {
            match text.as_bytes().get(offset) {
                Some(byte) if *kind == Kind::Literal => return Some(Token::Byte(*byte)),
                Some(byte) => return Some(Token::from(*byte)),
                None => offset -= text.len(),
            }
        }
        None
    }
}
