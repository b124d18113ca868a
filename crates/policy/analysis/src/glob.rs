//! Subset and intersection tests for wildcard patterns.

use core::fmt;

/// One element of a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    /// `*`: any sequence of characters.
    Star,
    /// `?`: any single character.
    Any,
    /// A literal character.
    Char(char),
}

/// A normalized pattern. A run of wildcards becomes its `?`s followed by at most one `*`, so `*?`
/// equals `?*`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Glob(Box<[Step]>);

impl Glob {
    /// Parses a pattern in which `*` and `?` are wildcards.
    pub(crate) fn new(pattern: &str) -> Self {
        Self::from_steps(pattern.chars().map(|c| match c {
            '*' => Step::Star,
            '?' => Step::Any,
            c => Step::Char(c),
        }))
    }

    pub(crate) fn from_steps(steps: impl IntoIterator<Item = Step>) -> Self {
        let (mut all, mut star) = (Vec::new(), false);
        for step in steps {
            match step {
                Step::Star => star = true,
                Step::Any => all.push(step),
                Step::Char(_) => {
                    if core::mem::take(&mut star) {
                        all.push(Step::Star);
                    }
                    all.push(step);
                }
            }
        }
        if star {
            all.push(Step::Star);
        }
        Self(all.into())
    }

    pub(crate) fn steps(&self) -> &[Step] {
        &self.0
    }

    /// Returns `true` if the patterns differ before either reaches a `*`, which makes them
    /// disjoint.
    fn prefix_differs(&self, other: &Self) -> bool {
        self.prefix_differs_from(other.0.iter().copied())
    }

    fn prefix_differs_from(&self, steps: impl Iterator<Item = Step>) -> bool {
        for pair in self.0.iter().zip(steps) {
            match pair {
                (Step::Char(a), Step::Char(b)) if *a != b => return true,
                (Step::Star, _) | (_, Step::Star) => return false,
                _ => {}
            }
        }
        false
    }

    /// Returns `true` if a prefix check, without parsing all of `pattern`, shows that the two are
    /// disjoint.
    pub(crate) fn is_trivially_disjoint(&self, pattern: &str) -> bool {
        self.prefix_differs_from(pattern.chars().map(|c| match c {
            '*' => Step::Star,
            '?' => Step::Any,
            c => Step::Char(c),
        }))
    }

    /// Returns `true` if this matches everything that `other` matches. May return false negatives,
    /// but never false positives.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        !self.prefix_differs(other)
            && fill_table(&self.0, &other.0, |left_step, right_step, next| {
                match (left_step, right_step) {
                    (None, None) => true,
                    (Some(Step::Star), None) => next.first,
                    (Some(Step::Star), Some(_)) => next.first || next.second,
                    (Some(Step::Any), Some(Step::Any | Step::Char(_))) => next.both,
                    (Some(Step::Char(a)), Some(Step::Char(b))) => a == b && next.both,
                    _ => false,
                }
            })
    }

    /// Returns `true` if some string matches both patterns.
    pub(crate) fn intersects(&self, other: &Self) -> bool {
        !self.prefix_differs(other)
            && fill_table(&self.0, &other.0, |left_step, right_step, next| {
                match (left_step, right_step) {
                    (None, None) => true,
                    (Some(Step::Star), None) => next.first,
                    (None, Some(Step::Star)) => next.second,
                    (Some(Step::Star), Some(_)) | (Some(_), Some(Step::Star)) => {
                        next.first || next.second
                    }
                    (Some(Step::Char(a)), Some(Step::Char(b))) => a == b && next.both,
                    (Some(_), Some(_)) => next.both,
                    _ => false,
                }
            })
    }
}

/// Table results for shorter suffixes of the two patterns.
#[derive(Clone, Copy)]
struct Neighbors {
    /// With the first pattern advanced by one step.
    first: bool,
    /// With the second pattern advanced by one step.
    second: bool,
    /// With both advanced.
    both: bool,
}

/// Applies `rule` to every pair of suffixes by dynamic programming and returns the result for the
/// full patterns. Takes O(n * m) time.
fn fill_table(
    first: &[Step],
    second: &[Step],
    rule: impl Fn(Option<Step>, Option<Step>, Neighbors) -> bool,
) -> bool {
    // One row per suffix of the first pattern. `row[j]` is for the second pattern's suffix of
    // length `j`.
    let mut below = vec![false; second.len() + 1];
    for left_step in core::iter::once(None).chain(first.iter().rev().copied().map(Some)) {
        let mut row = Vec::with_capacity(second.len() + 1);
        let (mut left, mut below_left) = (false, false);
        let right_steps = core::iter::once(None).chain(second.iter().rev().copied().map(Some));
        for (right_step, under) in right_steps.zip(&below) {
            left = rule(
                left_step,
                right_step,
                Neighbors { first: *under, second: left, both: below_left },
            );
            below_left = *under;
            row.push(left);
        }
        below = row;
    }
    below.last().copied().unwrap_or_default()
}

impl fmt::Display for Glob {
    /// Formats the pattern in policy syntax, escaping literal `*` and `?`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|step| match step {
            Step::Star => f.write_str("*"),
            Step::Any => f.write_str("?"),
            Step::Char(c @ ('*' | '?')) => write!(f, "${{{c}}}"),
            Step::Char(c) => write!(f, "{c}"),
        })
    }
}

#[cfg(test)]
mod tests;
