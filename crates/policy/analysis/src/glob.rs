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

impl Step {
    fn parse(character: char) -> Self {
        match character {
            '*' => Self::Star,
            '?' => Self::Any,
            literal => Self::Char(literal),
        }
    }
}

/// A normalized pattern. A run of wildcards becomes its `?`s followed by at most one `*`, so `*?`
/// equals `?*`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Glob(Box<[Step]>);

impl Glob {
    /// Parses a pattern in which `*` and `?` are wildcards.
    pub(crate) fn new(pattern: &str) -> Self {
        Self::from_steps(pattern.chars().map(Step::parse))
    }

    /// Normalizes a sequence of steps.
    pub(crate) fn from_steps(steps: impl IntoIterator<Item = Step>) -> Self {
        let mut normalized = Vec::new();
        // A `*` is held back until its run of wildcards ends.
        let mut has_pending_star = false;
        for step in steps {
            match step {
                Step::Star => has_pending_star = true,
                Step::Any => normalized.push(step),
                Step::Char(_) => {
                    if has_pending_star {
                        normalized.push(Step::Star);
                        has_pending_star = false;
                    }
                    normalized.push(step);
                }
            }
        }
        if has_pending_star {
            normalized.push(Step::Star);
        }
        Self(normalized.into())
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
        self.prefix_differs_from(pattern.chars().map(Step::parse))
    }

    /// Returns `true` if this matches everything that `other` matches. May return false negatives,
    /// but never false positives.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        match without_common_prefix(&self.0, &other.0) {
            ([Step::Star], _) => true,
            ([Step::Char(_), ..], _) => false,
            (left, right) => {
                !self.prefix_differs(other) && compare_suffixes(left, right, suffix_covers)
            }
        }
    }

    /// Returns `true` if some string matches both patterns.
    pub(crate) fn intersects(&self, other: &Self) -> bool {
        match without_common_prefix(&self.0, &other.0) {
            ([Step::Star], _) | (_, [Step::Star]) => true,
            (left, right) => {
                !self.prefix_differs(other) && compare_suffixes(left, right, suffixes_intersect)
            }
        }
    }
}

/// Removes the literal characters that both patterns start with, which affect no comparison.
fn without_common_prefix<'a>(
    mut left: &'a [Step],
    mut right: &'a [Step],
) -> (&'a [Step], &'a [Step]) {
    while let [Step::Char(first), left_rest @ ..] = left
        && let [Step::Char(second), right_rest @ ..] = right
        && first == second
    {
        left = left_rest;
        right = right_rest;
    }
    (left, right)
}

/// The results for two suffixes after their first steps are skipped.
#[derive(Clone, Copy)]
struct Skipping {
    /// Without the first step of the left suffix.
    left: bool,
    /// Without the first step of the right suffix.
    right: bool,
    /// Without the first step of each.
    both: bool,
}

/// Returns `true` if the suffix that starts with `left` covers the one that starts with `right`.
/// An empty suffix starts with `None`.
fn suffix_covers(left: Option<Step>, right: Option<Step>, skipping: Skipping) -> bool {
    match (left, right) {
        (None, None) => true,
        (Some(Step::Star), None) => skipping.left,
        // A `*` either matches nothing more, or absorbs the other pattern's step.
        (Some(Step::Star), Some(_)) => skipping.left || skipping.right,
        (Some(Step::Any), Some(Step::Any | Step::Char(_))) => skipping.both,
        (Some(Step::Char(left)), Some(Step::Char(right))) => left == right && skipping.both,
        _ => false,
    }
}

/// Like [`suffix_covers`], but returns `true` if some string matches both suffixes.
fn suffixes_intersect(left: Option<Step>, right: Option<Step>, skipping: Skipping) -> bool {
    match (left, right) {
        (None, None) => true,
        (Some(Step::Star), None) => skipping.left,
        (None, Some(Step::Star)) => skipping.right,
        (Some(Step::Star), Some(_)) | (Some(_), Some(Step::Star)) => {
            skipping.left || skipping.right
        }
        (Some(Step::Char(left)), Some(Step::Char(right))) => left == right && skipping.both,
        (Some(_), Some(_)) => skipping.both,
        _ => false,
    }
}

/// Applies `rule` to every pair of suffixes by dynamic programming and returns the result for the
/// full patterns. Takes O(n * m) time.
fn compare_suffixes(
    left: &[Step],
    right: &[Step],
    rule: impl Fn(Option<Step>, Option<Step>, Skipping) -> bool,
) -> bool {
    // There is one row for each suffix of `left`, and one column for each suffix of `right`.
    let mut previous_row = vec![false; right.len() + 1];
    for left_step in suffix_starts(left) {
        let mut row = Vec::with_capacity(right.len() + 1);
        let mut previous_cell = false;
        let mut diagonal = false;
        for (right_step, &above) in suffix_starts(right).zip(&previous_row) {
            let skipping = Skipping { left: above, right: previous_cell, both: diagonal };
            let cell = rule(left_step, right_step, skipping);
            row.push(cell);
            previous_cell = cell;
            diagonal = above;
        }
        previous_row = row;
    }
    previous_row.last().copied().unwrap_or_default()
}

/// Iterates over the first step of each suffix, from the empty suffix to the whole pattern.
fn suffix_starts(steps: &[Step]) -> impl Iterator<Item = Option<Step>> {
    core::iter::once(None).chain(steps.iter().rev().copied().map(Some))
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
