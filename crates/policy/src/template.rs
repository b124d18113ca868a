//! Policy variables: text in which `${aws:username}` stands for a value of the request.

use std::borrow::Cow;

use smallvec::SmallVec;

use crate::{
    Request,
    deliberate::{Bug, bug},
    key::Key,
    rules::Rules,
    truth::Truth,
    wildcard::{self, Pattern, Token},
};

/// A text of a policy, with its variables found once, when the policy is compiled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Template {
    /// No variable in it.
    Plain(Box<str>),
    /// Variables and the text between them. They are rare: twice boxed they leave the size of a template at that of a text.
    Parts(Box<Box<[Part]>>),
}

/// One segment of a template that contains variables.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variant and field names are self-explanatory")]
pub enum Part {
    /// Text whose `*` and `?` are wildcards where the element knows wildcards.
    Pattern(Box<str>),
    /// An escape, `${*}`, `${?}` or `${$}`: the character itself.
    Escape(Box<str>),
    /// The value of a key, or the default when the request has none. `None`: a key of several values, which no variable stands for.
    Variable { key: Option<Key>, default: Option<Box<str>> },
}

impl Template {
    /// Reads a text. Without `variables` (language version 2008-10-17) `${...}` is literal.
    pub fn new(text: &str, variables: bool) -> Self {
        Self::read(text, variables, |behind| {
            Variable::read(behind).or_else(|| Variable::read_strict(behind))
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
        while let Some((before, behind)) = rest.split_once("${") {
            // A brace that is never closed is text.
            let Some((variable, after)) = read(behind) else { break };
            if !before.is_empty() {
                parts.push(Part::Pattern(before.into()));
            }
            parts.push(Part::new(variable));
            rest = after;
        }
        if !rest.is_empty() {
            parts.push(Part::Pattern(rest.into()));
        }
        Self::Parts(Box::new(parts.into()))
    }

    /// What every match begins with: the text before the first wildcard or variable.
    pub(crate) fn head(&self) -> &str {
        match self {
            Self::Plain(text) => wildcard::literal_head(text),
            Self::Parts(parts) => match parts.first() {
                Some(Part::Pattern(text)) => wildcard::literal_head(text),
                _ => "",
            },
        }
    }

    /// The texts between and behind the wildcards and variables: each stands in every match, behind the head.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = &str> {
        let (plain, parts): (Option<&str>, &[Part]) = match self {
            Self::Plain(text) => (Some(text), &[]),
            Self::Parts(parts) => (None, parts),
        };
        let texts = parts.iter().filter_map(|part| match part {
            Part::Pattern(text) => Some(&**text),
            Part::Escape(_) | Part::Variable { .. } => None,
        });
        // The first is the head, where there is one.
        let head = usize::from(!self.head().is_empty());
        plain.into_iter().chain(texts).flat_map(|text| text.split(['*', '?'])).skip(head)
    }

    /// The text, where it holds no variable.
    pub(crate) fn as_plain(&self) -> Option<&str> {
        match self {
            Self::Plain(text) => Some(text),
            Self::Parts(_) => None,
        }
    }

    /// Whether `text` matches, with wildcards. A variable without a value matches nothing.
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

    /// The same without regard to the case of ASCII letters, but for those of variables' values.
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

    /// Whether `text` could match if every key that the request does not have had the right value.
    pub(crate) fn may_be_like(&self, text: &str, request: &Request<'_>) -> bool {
        match self {
            Self::Plain(pattern) => wildcard::matches_within(pattern, text, request.budget),
            Self::Parts(parts) => supplied(parts, request).is_some_and(|p| {
                wildcard::matches(&p, 0..p.len(), text.as_bytes(), Rules::Aws, request.budget)
            }),
        }
    }

    /// Whether the request has every key that its variables ask for.
    pub(crate) fn is_known(&self, request: &Request<'_>) -> bool {
        let known = |part: &Part| match part {
            Part::Variable { key: Some(key), .. } => key.single(request).is_some(),
            _ => true,
        };
        match self {
            Self::Plain(_) => true,
            Self::Parts(parts) => parts.iter().all(known),
        }
    }

    /// Whether every variable in it has a value.
    pub fn resolves(&self, request: &Request<'_>) -> bool {
        match self {
            Self::Plain(_) => true,
            Self::Parts(parts) => resolve(parts, request).is_some(),
        }
    }

    /// The text with the request's values in place; `None` where a variable has none.
    pub(crate) fn filled(&self, request: &Request<'_>) -> Option<String> {
        match self {
            Self::Plain(text) => Some(text.to_string()),
            Self::Parts(parts) => {
                let resolved = resolve(parts, request)?;
                request.budget.retain(resolved.len()).then(|| resolved.chars().collect())
            }
        }
    }

    /// Whether `arn` matches, part by part.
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

    /// True where [`Rules`] can differ in what this matches: it has a `?`, or as the pattern of an ARN it ends early.
    pub(crate) fn depends_on_rules(&self, is_arn: bool) -> bool {
        let has_wildcard = match self {
            Self::Plain(text) => text.contains('?'),
            Self::Parts(parts) => {
                parts.iter().any(|part| matches!(part, Part::Pattern(text) if text.contains('?')))
            }
        };
        has_wildcard || is_arn && self.is_short_arn()
    }

    /// True where it has fewer parts than an ARN.
    pub fn is_short_arn(&self) -> bool {
        let colons = match self {
            Self::Plain(text) => text.matches(':').count(),
            Self::Parts(parts) => {
                let colons = |part: &Part| match part {
                    Part::Pattern(text) => text.matches(':').count(),
                    Part::Escape(_) | Part::Variable { .. } => 0,
                };
                parts.iter().map(colons).sum()
            }
        };
        colons < 5
    }

    /// Whether `text` is equal, without wildcards.
    pub(crate) fn equals(&self, text: &str, request: &Request<'_>) -> bool {
        match self {
            Self::Plain(wanted) => **wanted == *text,
            Self::Parts(parts) => {
                resolve(parts, request).is_some_and(|p| p.chars().eq(text.chars()))
            }
        }
    }

    /// Whether `text` is equal without regard to case.
    pub(crate) fn equals_ignoring_case(&self, text: &str, request: &Request<'_>) -> bool {
        let lower = || text.chars().flat_map(char::to_lowercase);
        match self {
            Self::Plain(wanted) => {
                request.budget.spend(4 * wanted.len().min(text.len()))
                    && wanted.chars().flat_map(char::to_lowercase).eq(lower())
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
    /// Reads a variable behind its `${`, and returns the text behind it. `None`: AWS could not read it.
    fn read(text: &'t str) -> Option<(Self, &'t str)> {
        let (name, rest) = text.split_at_checked(text.find(['}', ','])?)?;
        let name = name.trim_matches(is_blank);
        let is_escape = is_escape(name);
        if let Some(after) = rest.strip_prefix('}') {
            return Some((Self { name, is_escape, default: None }, after));
        }
        let quoted = rest.strip_prefix(',')?.trim_start_matches(is_blank).strip_prefix('\'')?;
        // Two quotes in a default are one.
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

    /// The same under [`Rules::Strict`]: the first brace ends a variable.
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

impl Part {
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

/// A template with the request's values in place. Eight pieces are more than policies have in one text.
struct Resolved<'a>(SmallVec<[(Kind, &'a str); 8]>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Written in the policy.
    Pattern,
    /// A value: never a wildcard, so that nobody widens a policy through his own name.
    Literal,
}

fn resolve<'a>(parts: &'a [Part], request: &'a Request<'a>) -> Option<Resolved<'a>> {
    request.budget.spend(parts.len() * request.context.lookup_cost()).then_some(())?;
    let pieces = parts.iter().map(|part| match part {
        Part::Pattern(text) => Some((Kind::Pattern, &**text)),
        Part::Escape(text) => Some((Kind::Literal, &**text)),
        Part::Variable { key, default } => {
            let value = key.as_ref().and_then(|key| key.single(request));
            let kind = if bug(Bug::ValuesAreWildcards) { Kind::Pattern } else { Kind::Literal };
            Some((kind, value.or(default.as_deref())?))
        }
    });
    let resolved = Resolved(pieces.collect::<Option<_>>()?);
    // Pays for one pass over the result, which variables can make far longer than the policy.
    request.budget.spend(resolved.len().saturating_mul(resolved.token_cost())).then_some(resolved)
}

/// The same with any text where the request does not have a key. A key of several values never gets one.
fn supplied<'a>(parts: &'a [Part], request: &'a Request<'a>) -> Option<Resolved<'a>> {
    let pieces = parts.iter().map(|part| match part {
        Part::Variable { key: Some(key), .. } => {
            Some(key.single(request).map_or((Kind::Pattern, "*"), |value| (Kind::Literal, value)))
        }
        Part::Variable { key: None, default } => Some((Kind::Literal, default.as_deref()?)),
        Part::Pattern(text) => Some((Kind::Pattern, &**text)),
        Part::Escape(text) => Some((Kind::Literal, &**text)),
    });
    pieces.collect::<Option<_>>().map(Resolved)
}

/// The condition keys that the variables of a text stand for, as they are written there, and whether each has a default of its own.
fn variables(text: &str) -> impl Iterator<Item = (&str, bool)> {
    let mut rest = text;
    let next = move || {
        let (_, behind) = rest.split_once("${")?;
        let (variable, after) = Variable::read(behind).or_else(|| Variable::read_strict(behind))?;
        rest = after;
        Some(variable)
    };
    core::iter::from_fn(next)
        .filter(|variable| !variable.is_escape)
        .map(|variable| (variable.name, variable.default.is_some()))
}

/// The names of the condition keys that the variables of a text stand for, as they are written there.
pub(crate) fn variable_names(text: &str) -> impl Iterator<Item = &str> {
    variables(text).map(|(name, _)| name)
}

/// Those of them that a text can't do without: a variable with a default of its own is left out.
pub(crate) fn needed_variables(text: &str) -> impl Iterator<Item = &str> {
    variables(text).filter(|(_, has_default)| !has_default).map(|(name, _)| name)
}

/// The text with `*` in the place of each variable: variables hold colons of their own.
pub fn without_variables(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, behind)) = rest.split_once("${") {
        let variable = Variable::read(behind).or_else(|| Variable::read_strict(behind));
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

    fn token(&self, mut at: usize) -> Option<Token> {
        for (kind, text) in &self.0 {
            match text.as_bytes().get(at) {
                Some(byte) if *kind == Kind::Literal => return Some(Token::Byte(*byte)),
                Some(byte) => return Some(Token::from(*byte)),
                None => at -= text.len(),
            }
        }
        None
    }
}
