//! Patterns with policy variables, and the search for an action or resource that matches some
//! patterns and not others.

use std::collections::BTreeMap;

use tidegate_policy::{
    Value, catalog,
    internals::{Key, Template, TemplatePart},
};

use super::{Budget, Exhausted};
use crate::{
    glob::{Glob, Step},
    reachability::cells::{self, CharClass, Matcher},
};

/// The keys whose values are fixed, by lowercase name. `None` means that the key is absent.
pub(super) type Valuation = BTreeMap<String, Option<Value>>;

/// Longest pattern that is matched exactly.
const LENGTH_MAX: usize = 4_096;

/// Returns the name of `key` in a [`Valuation`].
pub(super) fn key_name(key: &Key) -> String {
    key.to_string().to_ascii_lowercase()
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Piece {
    Step(Step),
    Variable(Box<Variable>),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Variable {
    /// The lowercase name of a condition key.
    key: String,
    default: Option<Box<str>>,
}

const STAR: Piece = Piece::Step(Step::Star);
const ANY: Piece = Piece::Step(Step::Any);

impl Piece {
    /// Returns `true` for a character that `?` matches under both sets of rules.
    fn is_narrow_char(&self) -> bool {
        matches!(self, Self::Step(Step::Char(c)) if c.len_utf16() == 1)
    }
}

/// A pattern that may contain policy variables.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pattern {
    pieces: Vec<Piece>,
    /// True if `?` matches a character instead of a UTF-16 code unit.
    is_strict: bool,
}

impl From<&Glob> for Pattern {
    fn from(glob: &Glob) -> Self {
        Self { pieces: glob.steps().iter().copied().map(Piece::Step).collect(), is_strict: false }
    }
}

fn literal(text: &str) -> impl Iterator<Item = Piece> {
    text.chars().map(|c| Piece::Step(Step::Char(c)))
}

impl Pattern {
    /// Converts a template. Returns `None` if one of its variables never has a value.
    pub(super) fn new(template: &Template, has_wildcards: bool, is_strict: bool) -> Option<Self> {
        let text = |text: &str| {
            if has_wildcards {
                Self::from(&Glob::new(text)).pieces
            } else {
                literal(text).collect()
            }
        };
        let mut pieces = Vec::new();
        match template {
            Template::Plain(plain) => pieces = text(plain),
            Template::Parts(parts) => {
                for part in &***parts {
                    match part {
                        TemplatePart::Pattern(pattern) => pieces.extend(text(pattern)),
                        TemplatePart::Escape(escape) => pieces.extend(literal(escape)),
                        TemplatePart::Variable { key: None, default } => {
                            pieces.extend(literal(default.as_deref()?));
                        }
                        TemplatePart::Variable { key: Some(key), default } => {
                            let variable =
                                Variable { key: key_name(key), default: default.clone() };
                            pieces.push(Piece::Variable(Box::new(variable)));
                        }
                    }
                }
            }
        }
        Some(Self { is_strict: is_strict && pieces.contains(&ANY), pieces })
    }

    pub(super) fn len(&self) -> usize {
        self.pieces.len()
    }

    pub(super) fn matches_everything(&self) -> bool {
        self.pieces == [STAR]
    }

    /// Iterates over the keys of the variables, each with whether it has a default.
    pub(super) fn variables(&self) -> impl Iterator<Item = (&str, bool)> {
        self.pieces.iter().filter_map(|piece| match piece {
            Piece::Variable(variable) => Some((&*variable.key, variable.default.is_some())),
            Piece::Step(_) => None,
        })
    }

    /// Substitutes the fixed variables. Returns `None` if one of them has no value.
    pub(super) fn substitute(&self, fixed: &Valuation) -> Option<Self> {
        let mut pieces = Vec::with_capacity(self.len());
        for piece in &self.pieces {
            match piece {
                Piece::Variable(variable) => match fixed.get(&variable.key) {
                    Some(Some(Value::One(value))) => pieces.extend(literal(value)),
                    Some(_) => pieces.extend(literal(variable.default.as_deref()?)),
                    None => pieces.push(piece.clone()),
                },
                Piece::Step(_) => pieces.push(piece.clone()),
            }
        }
        Some(Self { pieces, is_strict: self.is_strict })
    }

    /// Returns the pattern as a glob, unless it has variables or is too long.
    pub(super) fn glob(&self) -> Option<Glob> {
        let step = |piece: &Piece| match piece {
            Piece::Step(step) => Some(*step),
            Piece::Variable(_) => None,
        };
        let steps: Option<Vec<Step>> = self.pieces.iter().map(step).collect();
        steps.filter(|steps| steps.len() <= LENGTH_MAX).map(Glob::from_steps)
    }

    /// Returns `true` if [`Self::upper_bound`] matches nothing more than the pattern does.
    pub(super) fn is_exact(&self) -> bool {
        let is_exact = |piece: &Piece| *piece == STAR || *piece == ANY || piece.is_narrow_char();
        !self.is_strict && self.len() <= LENGTH_MAX && self.pieces.iter().all(is_exact)
    }

    /// Returns a matcher for at least the strings that the pattern matches with any values of its
    /// variables. Strings are taken as sequences of UTF-16 code units.
    pub(super) fn upper_bound(&self) -> Matcher {
        self.bound(&self.pieces)
    }

    fn bound(&self, pieces: &[Piece]) -> Matcher {
        let mut matcher = Matcher::default();
        for piece in pieces.iter().take(LENGTH_MAX) {
            matcher = match piece {
                Piece::Step(Step::Any) if !self.is_strict => matcher.one(CharClass::Any),
                Piece::Step(Step::Char(c)) if piece.is_narrow_char() => {
                    matcher.one(CharClass::Exact(*c))
                }
                Piece::Variable(variable)
                    if Key::new(&variable.key) == Key::Username && variable.default.is_none() =>
                {
                    matcher.one(CharClass::NotSlash).many(CharClass::NotSlash)
                }
                _ => matcher.many(CharClass::Any),
            };
        }
        if pieces.len() > LENGTH_MAX { matcher.many(CharClass::Any) } else { matcher }
    }

    /// Returns a readable string that the pattern can match.
    pub(super) fn example(&self) -> String {
        let example = |piece: &Piece| if let Piece::Step(Step::Char(c)) = piece { *c } else { 'x' };
        self.pieces.iter().map(example).collect()
    }

    /// Returns `true` if this matches whatever `other` matches, with any values of the variables.
    /// May return false negatives.
    pub(super) fn covers(&self, other: &Self, budget: &Budget<'_>) -> Result<bool, Exhausted> {
        let accepts = |own: &Piece, piece: &Piece| match own {
            Piece::Step(Step::Any) => {
                piece.is_narrow_char() || (*piece == ANY && self.is_strict == other.is_strict)
            }
            _ => own == piece,
        };

        // `index` is a position in this pattern, and `read` is one in `other`. After a mismatch,
        // the last `*` takes one more piece, and matching resumes from the positions in `retry`.
        let mut index = 0;
        let mut read = 0;
        let mut retry = None;
        while let Some(piece) = other.pieces.get(read) {
            match (self.pieces.get(index), retry) {
                (Some(Piece::Step(Step::Star)), _) => {
                    index += 1;
                    retry = Some((index, read));
                }
                (Some(own), _) if accepts(own, piece) => {
                    index += 1;
                    read += 1;
                }
                (_, Some((after_star, from))) => {
                    budget.spend((read - from) / 8 + 1)?;
                    index = after_star;
                    read = from + 1;
                    retry = Some((index, read));
                }
                (_, None) => return Ok(false),
            }
        }
        Ok(self.pieces.iter().skip(index).all(|piece| *piece == STAR))
    }

    /// Returns `true` if the literal prefixes show that no string matches both patterns.
    pub(super) fn is_disjoint(&self, other: &Self) -> bool {
        let is_char = |piece: &Piece| matches!(piece, Piece::Step(Step::Char(_)));
        let mut left = self.pieces.iter();
        let mut right = other.pieces.iter();
        loop {
            match (left.next(), right.next()) {
                (Some(a), Some(b)) if is_char(a) && a == b => {}
                (None, None) => return false,
                (a, b) => return a.is_none_or(is_char) && b.is_none_or(is_char),
            }
        }
    }

    /// Returns values of the variable `name` with which the pattern may match `text`.
    pub(super) fn captures(
        &self,
        name: &str,
        text: &str,
        budget: &Budget<'_>,
    ) -> Result<Vec<String>, Exhausted> {
        /// Maximum number of values returned.
        const CAPTURES_MAX: usize = 4;
        let is_name =
            |piece: &Piece| matches!(piece, Piece::Variable(variable) if variable.key == name);
        let mut halves = self.pieces.splitn(2, is_name).map(|half| self.bound(half));
        let (Some(before), Some(after)) = (halves.next(), halves.next()) else {
            return Ok(Vec::new());
        };
        budget.spend(text.len().saturating_mul(text.len()))?;

        // A value starts where the text before it matches, and ends where the text after it does.
        let mut starts = Vec::new();
        let mut ends = Vec::new();
        for position in 0..=text.len() {
            let Some((head, tail)) = text.split_at_checked(position) else { continue };
            if before.matches(head) {
                starts.push(position);
            }
            if after.matches(tail) {
                ends.push(position);
            }
        }
        let ranges = starts.iter().flat_map(|start| ends.iter().map(|end| *start..*end));
        let values = ranges.filter_map(|range| text.get(range));
        Ok(values.take(CAPTURES_MAX).map(str::to_owned).collect())
    }
}

/// The part of a request that a pattern is matched against.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Action,
    Resource,
}

/// Patterns that a string must match, and patterns that it must not.
#[derive(Debug, Default)]
pub(super) struct Requirements<'a> {
    pub(super) matches: Vec<&'a Pattern>,
    pub(super) avoids: Vec<&'a Pattern>,
}

impl Requirements<'_> {
    /// Finds a string that meets the requirements, or returns `None` if there is none. If some
    /// patterns are not exact, the string may not really meet them. If `is_realistic`, prefers
    /// catalog actions and well-formed ARNs.
    pub(super) fn solve(
        &self,
        subject: Subject,
        is_realistic: bool,
        budget: &Budget<'_>,
    ) -> Result<Option<String>, Exhausted> {
        budget.spend(self.avoids.len().saturating_mul(self.matches.len()))?;
        let may_match =
            |avoided: &&&Pattern| !self.matches.iter().any(|other| avoided.is_disjoint(other));
        let avoids = self.avoids.iter().filter(may_match).filter(|pattern| pattern.is_exact());
        let avoids: Vec<Matcher> = avoids.map(|pattern| pattern.upper_bound()).collect();
        let mut matches: Vec<Matcher> = self.matches.iter().map(|p| p.upper_bound()).collect();
        let allows_char: fn(char) -> bool = match subject {
            Subject::Action => cells::is_action_char,
            Subject::Resource => |_| true,
        };
        if subject == Subject::Action {
            matches.push(Matcher::any_action());
        }

        for seed in self.seeds(subject, is_realistic) {
            budget.spend((matches.len() + avoids.len()).saturating_mul(seed.len()))?;
            let text =
                if subject == Subject::Action { seed.to_ascii_lowercase() } else { seed.clone() };
            if text.chars().all(allows_char)
                && matches.iter().all(|matcher| matcher.matches(&text))
                && !avoids.iter().any(|matcher| matcher.matches(&text))
            {
                return Ok(Some(seed));
            }
        }

        if is_realistic && subject == Subject::Resource {
            let arn = [matches.as_slice(), &[Matcher::well_formed_arn()]].concat();
            if let Some(text) = cells::find(&arn, &avoids, allows_char, budget)? {
                return Ok(Some(text));
            }
        }
        cells::find(&matches, &avoids, allows_char, budget)
    }

    /// Returns strings to try before searching.
    fn seeds(&self, subject: Subject, is_realistic: bool) -> Vec<String> {
        /// Maximum number of catalog actions tried.
        const ACTIONS_MAX: usize = 64;
        let mut seeds = Vec::new();
        let longest = self.matches.iter().max_by_key(|pattern| pattern.len());
        if is_realistic
            && subject == Subject::Action
            && let Some(glob) = longest.and_then(|pattern| pattern.glob())
        {
            let actions = catalog::expand(&glob.to_string());
            seeds.extend(actions.iter().take(ACTIONS_MAX).map(ToString::to_string));
        }
        seeds.extend(self.matches.iter().map(|pattern| pattern.example()));
        let common = match subject {
            Subject::Action => ["iam:CreateUser", "sts:AssumeRole", "x:x"],
            Subject::Resource => ["*", "arn:aws:s3:::x/x", "arn:aws:x:::x"],
        };
        seeds.extend(common.map(str::to_owned));
        seeds
    }
}
