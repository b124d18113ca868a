//! Wildcard matching with `*` (any characters) and `?` (one UTF-16 code unit).
//!
//! The general algorithm works on [`Token`]s and supports policy variables. Patterns with only `*`
//! use a faster substring search.

use crate::{Budget, rules::Rules, truth::Truth};

/// Texts longer than this are searched with a linear-time algorithm, which takes longer to set up.
const SHORT_TEXT_BYTES: usize = 256;
/// The fixed cost of matching one pattern, in steps.
const MATCH_STEPS: usize = 16;

/// Returns `true` if all of `text` matches `pattern`. Case-sensitive.
pub fn wildcard_matches(pattern: &str, text: &str) -> bool {
    matches_within(pattern, text, Budget::UNLIMITED)
}

/// Like [`wildcard_matches`], within a budget.
pub(crate) fn matches_within(pattern: &str, text: &str, budget: Budget<'_>) -> bool {
    bytes_match(pattern.as_bytes(), text.as_bytes(), Rules::Aws, budget)
}

/// Matches UTF-8 bytes.
pub(crate) fn bytes_match(pattern: &[u8], text: &[u8], rules: Rules, budget: Budget<'_>) -> bool {
    if !budget.spend(MATCH_STEPS + pattern.len()) {
        return false;
    }
    let Some(first) = memchr::memchr2(b'*', b'?', pattern) else { return pattern == text };
    let (head, wild) = pattern.split_at(first);
    let Some(after) = text.strip_prefix(head) else { return false };
    if memchr::memchr(b'?', wild).is_some() {
        return matches(wild, 0..wild.len(), after, rules, budget);
    }
    // The text before the first `*` and after the last must match exactly.
    let (middle, tail) = wild.split_at(memchr::memrchr(b'*', wild).unwrap_or_default());
    let tail = tail.strip_prefix(b"*").unwrap_or_default();
    let Some(between) = after.strip_suffix(tail) else { return false };
    let mut pieces = middle.split(|byte| *byte == b'*');
    pieces.try_fold(between, |rest, piece| after_first(rest, piece, budget)).is_some()
}

/// A precompiled pattern that starts with a wildcard.
#[derive(Clone, Debug)]
pub(crate) enum TailMatcher {
    /// The literals between the stars and after the last one.
    Stars { between: Box<[LiteralFinder]>, end: Box<[u8]> },
    /// Any other pattern.
    Any(Box<[u8]>),
}

/// A literal to search for.
#[derive(Clone, Debug)]
pub(crate) struct LiteralFinder {
    text: Box<[u8]>,
    /// Offset of a byte that is rare in names.
    rare: usize,
}

impl TailMatcher {
    pub(crate) fn new(pattern: &str) -> Self {
        match pattern.rsplit_once('*') {
            Some((before, end)) if pattern.starts_with('*') && !pattern.contains('?') => {
                let pieces = before.split('*').filter(|piece| !piece.is_empty());
                Self::Stars {
                    between: pieces.map(|piece| LiteralFinder::new(piece.as_bytes())).collect(),
                    end: end.as_bytes().into(),
                }
            }
            _ => Self::Any(pattern.as_bytes().into()),
        }
    }

    /// Returns `true` if `text` matches.
    pub(crate) fn matches(&self, text: &[u8], budget: Budget<'_>) -> bool {
        match self {
            Self::Stars { between, end } => text.strip_suffix(&**end).is_some_and(|rest| {
                let skip = |rest, piece: &LiteralFinder| piece.after_first(rest, budget);
                between.iter().try_fold(rest, skip).is_some()
            }),
            Self::Any(pattern) => bytes_match(pattern, text, Rules::Aws, budget),
        }
    }
}

impl LiteralFinder {
    /// `text` must not be empty.
    fn new(text: &[u8]) -> Self {
        let frequent = |byte: &u8| b"/:-_.aeinorst0123456789".contains(byte);
        let rare = text.iter().position(|byte| !frequent(byte)).unwrap_or_default();
        Self { text: text.into(), rare }
    }

    /// Returns the text after the first occurrence of this literal.
    fn after_first<'t>(&self, text: &'t [u8], budget: Budget<'_>) -> Option<&'t [u8]> {
        if text.len() > SHORT_TEXT_BYTES {
            return search_long(text, &self.text, budget);
        }
        budget.spend(2 * text.len()).then_some(())?;
        let rare = *self.text.get(self.rare)?;
        let mut start = 0;
        loop {
            start += memchr::memchr(rare, text.get(start + self.rare..)?)?;
            if let Some(after) = text.get(start..)?.strip_prefix(&*self.text) {
                return Some(after);
            }
            start += 1;
        }
    }
}

/// Returns the text after the first occurrence of `piece`.
fn after_first<'t>(text: &'t [u8], piece: &[u8], budget: Budget<'_>) -> Option<&'t [u8]> {
    let Some((first, others)) = piece.split_first() else { return Some(text) };
    if text.len() > SHORT_TEXT_BYTES {
        return search_long(text, piece, budget);
    }
    budget.spend(2 * text.len()).then_some(())?;
    let mut rest = text;
    loop {
        rest = rest.get(memchr::memchr(*first, rest)? + 1..)?;
        if let Some(after) = rest.strip_prefix(others) {
            return Some(after);
        }
    }
}

/// Returns the part of a long text after the first occurrence of `piece`. A naive search would take
/// quadratic time on repetitive input.
fn search_long<'t>(text: &'t [u8], piece: &[u8], budget: Budget<'_>) -> Option<&'t [u8]> {
    budget.spend(SHORT_TEXT_BYTES + piece.len()).then_some(())?;
    let end = memchr::memmem::find(text, piece).map(|start| start + piece.len());
    budget.spend(end.unwrap_or(text.len()) / 4).then_some(())?;
    text.get(end?..)
}

/// Returns `true` if `pattern` matches everything that `other` matches. May return false negatives.
pub fn wildcard_covers(pattern: &str, other: &str) -> bool {
    // Callers compare all pairs of a list, and most pairs differ before the first wildcard.
    let head = pattern.bytes().take_while(|byte| !matches!(byte, b'*' | b'?'));
    if head.zip(other.bytes()).any(|(expected, found)| expected != found) {
        return false;
    }
    let (pattern, other): (Vec<char>, Vec<char>) =
        (pattern.chars().collect(), other.chars().collect());
    let (mut index, mut read) = (0, 0);
    let mut retry: Option<(usize, usize)> = None;
    while let Some(&c) = other.get(read) {
        match pattern.get(index) {
            Some('*') => {
                index += 1;
                retry = Some((index, read));
            }
            Some(&expected) if c != '*' && (expected == '?' || expected == c) => {
                index += 1;
                read += 1;
            }
            _ => {
                let Some((after_star, from)) = retry else { return false };
                index = after_star;
                read = from + 1;
                retry = Some((index, read));
            }
        }
    }
    pattern.get(index..).unwrap_or_default().iter().all(|c| *c == '*')
}

/// Returns the text before the first wildcard.
pub fn literal_head(pattern: &str) -> &str {
    pattern.get(..pattern.find(['*', '?']).unwrap_or(pattern.len())).unwrap_or_default()
}

/// One step of a pattern. A character that came from a variable or an escape is a [`Token::Byte`],
/// whatever it looks like.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Token {
    /// Any run of characters.
    Star,
    /// Any one UTF-16 unit.
    Any,
    /// This byte.
    Byte(u8),
}

impl From<u8> for Token {
    fn from(byte: u8) -> Self {
        match byte {
            b'*' => Self::Star,
            b'?' => Self::Any,
            byte => Self::Byte(byte),
        }
    }
}

/// A sequence of tokens.
pub(crate) trait Pattern {
    /// Returns the token at an index, or `None` past the end.
    fn token(&self, index: usize) -> Option<Token>;

    /// Returns the steps that one call of [`Self::token`] takes.
    fn token_cost(&self) -> usize {
        2
    }
}

impl Pattern for [u8] {
    fn token(&self, index: usize) -> Option<Token> {
        self.get(index).copied().map(Token::from)
    }
}

/// Matches UTF-8 text against `range` of `pattern`. Backtracks only to the last star, so the worst
/// case is O(n * m).
pub(crate) fn matches<P: Pattern + ?Sized>(
    pattern: &P,
    range: core::ops::Range<usize>,
    bytes: &[u8],
    rules: Rules,
    budget: Budget<'_>,
) -> bool {
    // Every iteration either advances in the pattern or is undone, and charged, by a retry.
    let spend = |tokens: usize| budget.spend(tokens.saturating_mul(pattern.token_cost()));
    if !spend(range.len()) {
        return false;
    }
    let (mut index, mut read) = (range.start, 0);
    let token = |index: usize| if index < range.end { pattern.token(index) } else { None };
    let mut retry: Option<(usize, usize)> = None;
    while let Some(&byte) = bytes.get(read) {
        match token(index) {
            Some(Token::Star) => {
                index += 1;
                retry = Some((index, read));
            }
            Some(Token::Any) => {
                index += 1;
                read += width(byte, rules);
            }
            Some(Token::Byte(expected)) if expected == byte => {
                index += 1;
                read += 1;
            }
            _ => {
                let Some((after_star, from)) = retry else { return false };
                if !spend(read - from + 1) {
                    return false;
                }
                index = after_star;
                read = from + bytes.get(from).map_or(1, |b| width(*b, rules));
                retry = Some((index, read));
            }
        }
    }
    (index..range.end).all(|index| token(index) == Some(Token::Star))
}

/// Returns the number of bytes that `?` consumes. A four-byte character counts as two UTF-16 units.
fn width(first: u8, rules: Rules) -> usize {
    match first {
        0x80..=0xBF | 0xF0..=0xFF if rules.counts_utf16_units() => 2,
        0xC0..=0xDF => 2,
        0xE0..=0xEF => 3,
        0xF0..=0xFF => 4,
        _ => 1,
    }
}

/// Number of fields in an ARN.
const ARN_PARTS: usize = 6;

/// Returns `true` if `text` has six ARN fields.
pub(crate) fn is_arn(text: &str) -> bool {
    text.bytes().filter(|b| *b == b':').take(ARN_PARTS - 1).count() == ARN_PARTS - 1
}

/// Matches an ARN field by field (AWS, "ARN condition operators"). The result is unknown if `arn`
/// has fewer than six fields.
///
/// A truncated pattern matches on the fields that it has, or is unknown under [`Rules::Strict`].
pub(crate) fn arn_matches<P: Pattern + ?Sized>(
    pattern: &P,
    arn: &str,
    rules: Rules,
    budget: Budget<'_>,
) -> Truth {
    if !budget.spend(MATCH_STEPS + arn.len()) {
        return Truth::Unknown;
    }
    let colons = |index: &usize| match pattern.token(*index) {
        None => Some(false),
        Some(token) => (token == Token::Byte(b':')).then_some(true),
    };
    let colons = (0..).filter_map(|index| colons(&index)).take_while(|colon| *colon);
    let parts = colons.take(ARN_PARTS - 1).count() + 1;
    let is_short = parts < ARN_PARTS;
    if !is_arn(arn) || is_short && rules != Rules::Aws {
        return Truth::Unknown;
    }
    if is_short
        && !(parts > 1
            && b"arn:"
                .iter()
                .enumerate()
                .all(|(index, byte)| pattern.token(index) == Some(Token::Byte(*byte))))
    {
        return Truth::False;
    }
    let mut from = 0;
    for (number, part) in (1..=parts).zip(arn.splitn(ARN_PARTS, ':')) {
        let mut to = from;
        while pattern.token(to).is_some_and(|t| number == ARN_PARTS || t != Token::Byte(b':')) {
            to += 1;
        }
        if !matches(pattern, from..to, part.as_bytes(), rules, budget) {
            return Truth::False;
        }
        from = to + 1;
    }
    Truth::True
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn stars_and_question_marks() {
        for (pattern, text, expected) in [
            ("*", "", true),
            ("", "", true),
            ("", "a", false),
            ("a*c", "abbbc", true),
            ("a*c", "abbb", false),
            ("a*c", "ac", true),
            ("a?c", "abc", true),
            ("a?c", "aéc", true),
            ("a?c", "ac", false),
            ("*??", "é", false),
            ("*??c", "éc", false),
            ("*a*b*c", "xxaxxbxxbxc", true),
            ("*a*b*c", "xxaxxcxxbx", false),
            ("a**b", "ab", true),
            ("A", "a", false),
            ("?", "😀", false),
            ("??", "😀", true),
            ("*??bc", "😀bc", true),
            ("*?bc", "😀bc", true),
            ("a*????b", "a😀😀b", true),
            ("a*?????b", "a😀😀b", false),
        ] {
            assert_eq!(wildcard_matches(pattern, text), expected, "{pattern} {text}");
        }
        for (pattern, expected) in [("?", true), ("??", false)] {
            let strict =
                bytes_match(pattern.as_bytes(), "😀".as_bytes(), Rules::Strict, Budget::UNLIMITED);
            assert_eq!(strict, expected, "{pattern}");
        }
    }

    proptest! {
        #[test]
        fn searching_between_stars_is_matching_step_by_step(
            pattern in "[abé*?]{0,8}|\\*[abx*]{0,8}",
            text in "[abcéx😀]{0,12}|[ab]{0,4}c{300}[abx]{0,6}",
        ) {
            let step_by_step = matches(
                pattern.as_bytes(),
                0..pattern.len(),
                text.as_bytes(),
                Rules::Aws,
                Budget::UNLIMITED,
            );
            prop_assert_eq!(wildcard_matches(&pattern, &text), step_by_step);
            let cut = TailMatcher::new(&pattern).matches(text.as_bytes(), Budget::UNLIMITED);
            prop_assert_eq!(cut, step_by_step);
        }
    }

    #[test]
    fn only_a_star_covers_a_star() {
        for (pattern, other, expected) in [
            ("*", "*", true),
            ("a*", "ab*", true),
            ("a*", "a*b?", true),
            ("a?", "a*", false),
            ("?/k", "*/k", false),
            ("*/k", "?/k", true),
            ("?*", "*", false),
            ("*b", "*", false),
            ("a?", "ab", true),
            ("a?", "a?", true),
            ("ab", "a?", false),
            ("*a*", "*xa?*", true),
            ("", "*", false),
        ] {
            assert_eq!(wildcard_covers(pattern, other), expected, "{pattern} {other}");
        }
    }

    proptest::proptest! {
        #[test]
        fn covers_is_sound(
            pattern in "[ab?*]{0,5}", other in "[ab?*]{0,5}", text in "[ab]{0,6}",
        ) {
            if wildcard_covers(&pattern, &other) && wildcard_matches(&other, &text) {
                proptest::prop_assert!(wildcard_matches(&pattern, &text));
            }
        }
    }

    #[test]
    fn arns_match_part_by_part() {
        use Truth::{False, True, Unknown};
        for (pattern, arn, expected) in [
            ("arn:aws:sns:*:123456789012:t*", "arn:aws:sns:eu-west-1:123456789012:topic", True),
            ("arn:aws:svc:*:111122223333:f/*", "arn:aws:svc:store/abc:111122223333:f/d", True),
            ("arn:aws:svc:*:111122223333:f/*", "arn:aws:svc:a:b:111122223333:f/d", False),
            ("arn:aws:svc:::a:*", "arn:aws:svc:::a:b:c", True),
            ("arn:aws:svc:::a", "arn:aws:svc:::a:b", False),
            ("arn:aws:svc:::a", "arn:aws:svc:::", False),
            ("*", "arn:aws:svc:::a", False),
            ("*:*", "arn:aws:svc:::a", False),
            ("arn", "arn:aws:svc:::a", False),
            ("arn:*", "arn:aws:svc:::a", True),
            ("arn:aws:s*", "arn:aws:svc:::a", True),
            ("arn:aws:s", "arn:aws:svc:::a", False),
            ("arn:aws:svc::", "arn:aws:svc:::a", True),
            ("arn:aws:s3:::b", "arn:aws:s3", Unknown),
            ("arn:aws:s3:::b", "", Unknown),
        ] {
            let found = arn_matches(pattern.as_bytes(), arn, Rules::Aws, Budget::UNLIMITED);
            assert_eq!(found, expected, "{pattern} {arn}");
            let is_short = pattern.matches(':').count() < 5;
            let strict = arn_matches(pattern.as_bytes(), arn, Rules::Strict, Budget::UNLIMITED);
            assert_eq!(strict, if is_short { Unknown } else { expected }, "{pattern} {arn}");
        }
    }
}
