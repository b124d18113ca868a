//! Translates the patterns and strings of a policy into comparisons.

use std::{collections::BTreeMap, sync::LazyLock};

use super::{
    filter::{Attribute, Test},
    term::{Builder, Term},
};
use crate::{
    Exhausted,
    key::Key,
    rules::Rules,
    template::{Template, TemplatePart},
};

/// Maximum number of comparisons for one value of a case-insensitive operator.
const SPELLINGS_MAX: usize = 256;
/// No character after this one has a lowercase mapping.
pub(super) const LAST_CASED: char = '\u{1FFFF}';

const QUESTION_MARK: &str = "`?` matches one UTF-16 code unit in a policy, but one code point in a \
                             filter; use `*`, or list the values";
const TOO_MANY_SPELLINGS: &str = "a value that is compared without regard to case has too many \
                                  non-ASCII spellings; use a case-sensitive operator";

/// One element of a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Token {
    Star,
    Any,
    Char(char),
}

impl Token {
    pub(super) fn is_wildcard(self) -> bool {
        matches!(self, Self::Star | Self::Any)
    }
}

/// Returns `true` if a variable of `template` refers to a tag of the resource.
pub(super) fn uses_resource_tag(template: &Template) -> bool {
    template.variable_keys().any(|key| matches!(key, Key::ResourceTag(_)))
}

/// Substitutes the variables of a pattern. Returns `None` if one is unresolved.
pub(super) fn tokens(
    builder: &Builder<'_>,
    template: &Template,
) -> Result<Option<Vec<Token>>, Exhausted> {
    let request = builder.request;
    let mut tokens = Vec::new();
    let mut push = |text: &str, has_wildcards: bool| {
        builder.retain(text.len() * size_of::<Token>())?;
        tokens.extend(text.chars().map(|c| match c {
            '*' if has_wildcards => Token::Star,
            '?' if has_wildcards => Token::Any,
            c => Token::Char(c),
        }));
        Ok::<(), Exhausted>(())
    };
    match template {
        Template::Plain(text) => push(text, true)?,
        Template::Parts(parts) => {
            builder.spend(parts.len() * request.context.lookup_cost())?;
            for part in &***parts {
                match part {
                    TemplatePart::Pattern(text) => push(text, true)?,
                    TemplatePart::Escape(text) => push(text, false)?,
                    TemplatePart::Variable { key, default } => {
                        let value = key.as_ref().and_then(|key| key.single(request));
                        let Some(value) = value.or(default.as_deref()) else { return Ok(None) };
                        push(value, false)?;
                    }
                }
            }
        }
    }
    tokens.dedup_by(|a, b| (*a, *b) == (Token::Star, Token::Star));
    Ok(Some(tokens))
}

/// Returns the condition under which the request's resource, followed by the name, matches
/// `pattern`.
///
/// A `*` also matches colons and slashes, so it can end in the prefix or in the name. Each position
/// that the pattern can reach at the end of the prefix leaves one pattern for the name.
pub(super) fn name_like(
    builder: &mut Builder<'_>,
    pattern: &[Token],
    rules: Rules,
) -> Result<Term, Exhausted> {
    let mut positions = skip_stars(pattern, vec![0]);
    for c in builder.request.resource.chars() {
        if positions.is_empty() {
            break;
        }
        builder.spend(64 + 16 * positions.len())?;
        let units = if rules.counts_utf16_units() { c.len_utf16() } else { 1 };
        let mut next =
            (0..units).fold(positions.clone(), |from, _| match_wildcards(pattern, &from));
        let is_literal = |position: &&usize| pattern.get(**position) == Some(&Token::Char(c));
        next.extend(positions.iter().filter(is_literal).map(|position| position + 1));
        positions = skip_stars(pattern, next);
    }
    // A star covers every earlier position, and the position right after it.
    let is_star = |position: usize| pattern.get(position) == Some(&Token::Star);
    if let Some(star) = positions.iter().copied().rfind(|position| is_star(*position)) {
        positions.retain(|position| *position == star || *position > star + 1);
    }
    let rests = positions.into_iter().filter_map(|position| pattern.get(position..));
    let terms = rests.map(|rest| like(builder, &Attribute::Name, rest, rules));
    Ok(Term::any(terms.collect::<Result<Vec<_>, _>>()?))
}

/// Returns the positions that follow `positions` if a wildcard matches the next unit.
fn match_wildcards(pattern: &[Token], positions: &[usize]) -> Vec<usize> {
    let next = positions.iter().filter_map(|&position| match pattern.get(position)? {
        Token::Star => Some(position),
        Token::Any => Some(position + 1),
        Token::Char(_) => None,
    });
    skip_stars(pattern, next.collect())
}

/// Adds the positions that an empty match of a star leads to, and sorts the result.
fn skip_stars(pattern: &[Token], mut positions: Vec<usize>) -> Vec<usize> {
    let stars = positions.iter().filter(|position| pattern.get(**position) == Some(&Token::Star));
    let after: Vec<usize> = stars.map(|position| position + 1).collect();
    positions.extend(after);
    positions.sort_unstable();
    positions.dedup();
    positions
}

/// Returns the condition under which `attribute` matches `pattern`.
pub(super) fn like(
    builder: &mut Builder<'_>,
    attribute: &Attribute,
    pattern: &[Token],
    rules: Rules,
) -> Result<Term, Exhausted> {
    builder.spend(8 * pattern.len())?;
    let term = builder.compare(attribute, to_test(pattern))?;
    if !rules.counts_utf16_units() {
        return Ok(term);
    }
    let runs = || pattern.split(|token| !token.is_wildcard());
    if runs().any(|run| run.iter().filter(|token| **token == Token::Any).count() > 1) {
        builder.opaque(QUESTION_MARK)
    } else if runs().any(|run| run == [Token::Any]) {
        // One code unit is also one code point. A deny matches under either rule, so its
        // comparison absorbs this term.
        Ok(Term::all([term, builder.opaque(QUESTION_MARK)?]))
    } else {
        // `?*` means "not empty" under both rules.
        Ok(term)
    }
}

fn to_test(pattern: &[Token]) -> Test {
    if pattern == [Token::Star] {
        return Test::Exists;
    }
    let has_wildcards = pattern.iter().any(|token| token.is_wildcard());
    let mut text = String::new();
    for token in pattern {
        match *token {
            Token::Star => text.push('*'),
            Token::Any => text.push('?'),
            Token::Char(c @ ('*' | '?' | '\\')) if has_wildcards => text.extend(['\\', c]),
            Token::Char(c) => text.push(c),
        }
    }
    if has_wildcards { Test::Like(text) } else { Test::Equals(text) }
}

/// Returns the condition under which `attribute` equals `value` after Unicode case conversion.
///
/// Databases disagree about the case of non-ASCII letters, so every such spelling is listed. Even
/// `k` has one: the Kelvin sign.
pub(super) fn equals_ignoring_case(
    builder: &mut Builder<'_>,
    attribute: &Attribute,
    value: &str,
) -> Result<Term, Exhausted> {
    static UPPERCASE: LazyLock<BTreeMap<char, Vec<char>>> = LazyLock::new(|| {
        let mut forms = BTreeMap::<char, Vec<char>>::new();
        for upper in '\u{80}'..=LAST_CASED {
            let mut lower = upper.to_lowercase();
            if let (Some(lower), None) = (lower.next().filter(|c| *c != upper), lower.next()) {
                forms.entry(lower).or_default().push(upper);
            }
        }
        forms
    });
    builder.retain(value.len())?;
    let lower: String = value.chars().flat_map(char::to_lowercase).collect();
    // `İ` is the only letter whose lowercase form has two characters.
    let mut rest = lower.as_str();
    let mut spellings = vec![String::new()];
    while let Some(c) = rest.chars().next() {
        let forms: Vec<String> = if let Some(after) = rest.strip_prefix("i\u{307}") {
            rest = after;
            vec!["i\u{307}".to_owned(), "\u{130}".to_owned()]
        } else {
            rest = rest.get(c.len_utf8()..).unwrap_or_default();
            let others = UPPERCASE.get(&c).into_iter().flatten();
            others.chain([&c]).map(char::to_string).collect()
        };
        if spellings.len() * forms.len() > SPELLINGS_MAX {
            return builder.opaque(TOO_MANY_SPELLINGS);
        }
        builder.retain(4 * spellings.len() * forms.len())?;
        if let [form] = forms.as_slice() {
            for spelling in &mut spellings {
                spelling.push_str(form);
            }
        } else {
            builder.retain(lower.len() * spellings.len() * forms.len())?;
            let extend = |form| spellings.iter().map(move |start| format!("{start}{form}"));
            spellings = forms.iter().flat_map(extend).collect();
        }
    }
    let compare = |text| builder.compare(attribute, Test::EqualsIgnoreAsciiCase(text));
    Ok(Term::any(spellings.into_iter().map(compare).collect::<Result<Vec<_>, _>>()?))
}
