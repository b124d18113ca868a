//! Matching with `*` (any run of characters) and `?` (one UTF-16 unit: a character, or half of an emoji).
//!
//! One algorithm serves all patterns, those with policy variables in them too: it sees them as a row of [`Token`]s. Patterns whose only
//! wildcards are stars, nearly all there are, have a faster one: the text between the stars is searched for.

use crate::{Budget, rules::Rules, truth::Truth};

/// Texts longer than this are searched with a linear-time algorithm, which takes longer to set up.
const SHORT_TEXT_BYTES: usize = 256;
/// The fixed cost of matching one pattern, in steps.
const MATCH_STEPS: usize = 16;

/// Whether `text` matches `pattern` from end to end. Case is significant.
pub fn wildcard_matches(pattern: &str, text: &str) -> bool {
    matches_within(pattern, text, Budget::UNLIMITED)
}

/// Like [`wildcard_matches`], within a budget.
pub(crate) fn matches_within(pattern: &str, text: &str, budget: Budget<'_>) -> bool {
    bytes_match(pattern.as_bytes(), text.as_bytes(), Rules::Aws, budget)
}

/// The same for the bytes of texts in UTF-8, or of what stands behind the first characters of such texts.
pub(crate) fn bytes_match(pattern: &[u8], text: &[u8], rules: Rules, budget: Budget<'_>) -> bool {
    if !budget.spend(MATCH_STEPS + pattern.len()) {
        return false;
    }
    let Some(first) = memchr::memchr2(b'*', b'?', pattern) else { return pattern == text };
    let (head, wild) = pattern.split_at(first);
    let Some(behind) = text.strip_prefix(head) else { return false };
    if memchr::memchr(b'?', wild).is_some() {
        return matches(wild, 0..wild.len(), behind, rules, budget);
    }
    // The first and the last star cut off what must stand at both ends.
    let (middle, tail) = wild.split_at(memchr::memrchr(b'*', wild).unwrap_or_default());
    let tail = tail.strip_prefix(b"*").unwrap_or_default();
    let Some(between) = behind.strip_suffix(tail) else { return false };
    let mut pieces = middle.split(|byte| *byte == b'*');
    pieces.try_fold(between, |rest, piece| behind_first(rest, piece, budget)).is_some()
}

/// A pattern that starts with a wildcard, cut at its stars once.
#[derive(Clone, Debug)]
pub(crate) enum Cut {
    /// What stands between the stars, and behind the last one.
    Stars { between: Box<[Piece]>, end: Box<[u8]> },
    /// There is another wildcard in it.
    Any(Box<[u8]>),
}

/// A text to be searched for.
#[derive(Clone, Debug)]
pub(crate) struct Piece {
    text: Box<[u8]>,
    /// Where one of its bytes stands that are rare in names.
    rare: usize,
}

impl Cut {
    pub(crate) fn new(pattern: &str) -> Self {
        match pattern.rsplit_once('*') {
            Some((before, end)) if pattern.starts_with('*') && !pattern.contains('?') => {
                let pieces = before.split('*').filter(|piece| !piece.is_empty());
                Self::Stars {
                    between: pieces.map(|piece| Piece::new(piece.as_bytes())).collect(),
                    end: end.as_bytes().into(),
                }
            }
            _ => Self::Any(pattern.as_bytes().into()),
        }
    }

    /// Whether a text matches, or what stands behind the first characters of one.
    pub(crate) fn matches(&self, text: &[u8], budget: Budget<'_>) -> bool {
        match self {
            Self::Stars { between, end } => text.strip_suffix(&**end).is_some_and(|rest| {
                let skip = |rest, piece: &Piece| piece.behind_first(rest, budget);
                between.iter().try_fold(rest, skip).is_some()
            }),
            Self::Any(pattern) => bytes_match(pattern, text, Rules::Aws, budget),
        }
    }
}

impl Piece {
    /// A text of at least one byte.
    fn new(text: &[u8]) -> Self {
        let frequent = |byte: &u8| b"/:-_.aeinorst0123456789".contains(byte);
        let rare = text.iter().position(|byte| !frequent(byte)).unwrap_or_default();
        Self { text: text.into(), rare }
    }

    /// The part of a text behind the first place at which this one stands in it.
    fn behind_first<'t>(&self, text: &'t [u8], budget: Budget<'_>) -> Option<&'t [u8]> {
        if text.len() > SHORT_TEXT_BYTES {
            return search_long(text, &self.text, budget);
        }
        budget.spend(2 * text.len()).then_some(())?;
        let rare = *self.text.get(self.rare)?;
        let mut start = 0;
        loop {
            start += memchr::memchr(rare, text.get(start + self.rare..)?)?;
            if let Some(behind) = text.get(start..)?.strip_prefix(&*self.text) {
                return Some(behind);
            }
            start += 1;
        }
    }
}

/// The part of a text behind the first place at which a piece of it stands.
fn behind_first<'t>(text: &'t [u8], piece: &[u8], budget: Budget<'_>) -> Option<&'t [u8]> {
    let Some((first, others)) = piece.split_first() else { return Some(text) };
    if text.len() > SHORT_TEXT_BYTES {
        return search_long(text, piece, budget);
    }
    budget.spend(2 * text.len()).then_some(())?;
    let mut rest = text;
    loop {
        rest = rest.get(memchr::memchr(*first, rest)? + 1..)?;
        if let Some(behind) = rest.strip_prefix(others) {
            return Some(behind);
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

/// Whether every text that matches `other` matches `pattern`, as far as the stars of `other` can be told apart from characters: only a
/// star takes a star. What is said to be covered is.
pub fn wildcard_covers(pattern: &str, other: &str) -> bool {
    let (pattern, other): (Vec<char>, Vec<char>) =
        (pattern.chars().collect(), other.chars().collect());
    let (mut at, mut read) = (0, 0);
    let mut retry: Option<(usize, usize)> = None;
    while let Some(&c) = other.get(read) {
        match pattern.get(at) {
            Some('*') => {
                at += 1;
                retry = Some((at, read));
            }
            Some(&wanted) if c != '*' && (wanted == '?' || wanted == c) => {
                at += 1;
                read += 1;
            }
            _ => {
                let Some((behind_star, from)) = retry else { return false };
                at = behind_star;
                read = from + 1;
                retry = Some((at, read));
            }
        }
    }
    pattern.get(at..).unwrap_or_default().iter().all(|c| *c == '*')
}

/// What every match of a pattern begins with: the text before its first wildcard.
pub(crate) fn literal_head(pattern: &str) -> &str {
    pattern.get(..pattern.find(['*', '?']).unwrap_or(pattern.len())).unwrap_or_default()
}

/// One step of a pattern. A character that came from a variable or an escape is a [`Token::Byte`], whatever it looks like.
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

/// A row of tokens.
pub(crate) trait Pattern {
    /// The token at a place; `None` behind the end.
    fn token(&self, at: usize) -> Option<Token>;

    /// Returns the steps that one call of [`Self::token`] takes.
    fn token_cost(&self) -> usize {
        2
    }
}

impl Pattern for [u8] {
    fn token(&self, at: usize) -> Option<Token> {
        self.get(at).copied().map(Token::from)
    }
}

/// Whether a text in UTF-8 matches the part of `pattern` in `range`. At most one star is ever retried, so that time is bounded by the
/// product of both lengths and is their sum in practice.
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
    let (mut at, mut read) = (range.start, 0);
    let token = |at: usize| if at < range.end { pattern.token(at) } else { None };
    let mut retry: Option<(usize, usize)> = None;
    while let Some(&byte) = bytes.get(read) {
        match token(at) {
            Some(Token::Star) => {
                at += 1;
                retry = Some((at, read));
            }
            Some(Token::Any) => {
                at += 1;
                read += width(byte, rules);
            }
            Some(Token::Byte(wanted)) if wanted == byte => {
                at += 1;
                read += 1;
            }
            _ => {
                let Some((behind_star, from)) = retry else { return false };
                if !spend(read - from + 1) {
                    return false;
                }
                at = behind_star;
                read = from + bytes.get(from).map_or(1, |b| width(*b, rules));
                retry = Some((at, read));
            }
        }
    }
    (at..range.end).all(|at| token(at) == Some(Token::Star))
}

/// The bytes that one `?` takes from `first` on. A character of four bytes has two UTF-16 units; the second one begins in its middle.
fn width(first: u8, rules: Rules) -> usize {
    match first {
        0x80..=0xBF | 0xF0..=0xFF if rules.count_units() => 2,
        0xC0..=0xDF => 2,
        0xE0..=0xEF => 3,
        0xF0..=0xFF => 4,
        _ => 1,
    }
}

/// The parts of an ARN; the last may hold more colons.
const ARN_PARTS: usize = 6;

/// Whether a text has the six parts of an ARN.
pub(crate) fn is_arn(text: &str) -> bool {
    text.bytes().filter(|b| *b == b':').take(ARN_PARTS - 1).count() == ARN_PARTS - 1
}

/// Whether an ARN matches, its six parts one by one: a wildcard never crosses one of the first five colons
/// (AWS, "ARN condition operators"). What has fewer than six parts is no ARN, so that the answer is unknown.
///
/// A pattern may end early: `arn:aws:iam` matches whatever its parts match. Under
/// [`Rules::Strict`] the result for such a pattern is unknown.
pub(crate) fn arn_matches<P: Pattern + ?Sized>(
    pattern: &P,
    arn: &str,
    rules: Rules,
    budget: Budget<'_>,
) -> Truth {
    if !budget.spend(MATCH_STEPS + arn.len()) {
        return Truth::Unknown;
    }
    let colons = |at: &usize| match pattern.token(*at) {
        None => Some(false),
        Some(token) => (token == Token::Byte(b':')).then_some(true),
    };
    let colons = (0..).filter_map(|at| colons(&at)).take_while(|colon| *colon);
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
                .all(|(at, byte)| pattern.token(at) == Some(Token::Byte(*byte))))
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
            let step_by_step =
                matches(pattern.as_bytes(), 0..pattern.len(), text.as_bytes(), Rules::Aws, Budget::UNLIMITED);
            prop_assert_eq!(wildcard_matches(&pattern, &text), step_by_step);
            let cut = Cut::new(&pattern).matches(text.as_bytes(), Budget::UNLIMITED);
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
        fn theorem_what_a_covered_pattern_matches_its_cover_matches(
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
