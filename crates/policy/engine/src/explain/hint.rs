//! Detects likely mistakes in policy values that almost match, such as wrong case, typos or a
//! missing `/*`.

use crate::{
    Budget, Operator, Request, catalog,
    rules::Rules,
    template::Template,
    typo::is_typo,
    wildcard::{literal_head, matches_within},
};

/// A likely mistake in a policy value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hint {
    /// The value differs only in case.
    Case {
        /// The value in the policy.
        value: String,
        /// A value that would match, if one can be derived.
        corrected: Option<String>,
    },
    /// The value names a container, such as a bucket, but not its contents.
    MissingContents {
        /// The value in the policy.
        value: String,
        /// A value that would match.
        corrected: String,
    },
    /// The value names a container's contents, but not the container.
    MissingContainer {
        /// The value in the policy.
        value: String,
        /// A value that would match.
        corrected: String,
    },
    /// The value contains a variable, but the policy version does not support variables.
    OldVersion {
        /// The value in the policy.
        value: String,
    },
    /// The value contains a wildcard, but the operator does not support wildcards.
    Wildcard {
        /// The value in the policy.
        value: String,
        /// The equivalent operator that supports wildcards.
        operator: Operator,
    },
    /// The subject contains a delimiter that follows its variable.
    Delimiter {
        /// The delimiter.
        delimiter: char,
    },
    /// The value differs by one or two characters.
    Spelling {
        /// The value in the policy.
        value: String,
        /// A value that would match.
        corrected: String,
    },
}

/// Maximum edit distance that counts as a typo.
const MAX_EDIT_DISTANCE: usize = 2;

/// One edit is allowed per this many letters, so `east` is not a typo of `west`.
const LETTERS_PER_EDIT: usize = 4;

/// Longer names are not checked for typos, because edit distance takes quadratic time.
const LENGTH_MAX: usize = 256;

impl Hint {
    /// Returns the current value and its correction.
    pub(crate) fn correction(&self) -> Option<(&str, &str)> {
        match self {
            Self::Case { value, corrected } => Some((value, corrected.as_deref()?)),
            Self::MissingContents { value, corrected }
            | Self::MissingContainer { value, corrected }
            | Self::Spelling { value, corrected } => Some((value, corrected)),
            Self::OldVersion { .. } | Self::Wildcard { .. } | Self::Delimiter { .. } => None,
        }
    }

    /// Returns the most obvious hint for a list of values that failed to match.
    pub(crate) fn for_values(listed: &[String], actual: &str, budget: Budget<'_>) -> Option<Self> {
        budget.spend(actual.len()).then_some(())?;
        let lower = actual.to_ascii_lowercase();
        let first = |hint: &dyn Fn(&str) -> Option<Self>| listed.iter().find_map(|w| hint(w));
        first(&|value| Self::case(value, actual, &lower, budget))
            .or_else(|| first(&|value| Self::missing_contents(value, actual, budget)))
            .or_else(|| first(&|value| Self::missing_container(value, actual)))
            .or_else(|| first(&|value| Self::spelling(value, actual, budget)))
    }

    /// Returns a hint if a listed action is unknown and is a typo of the requested action.
    pub(crate) fn for_action(
        listed: &[String],
        request: &Request<'_>,
        actual: &str,
    ) -> Option<Self> {
        let lower = actual.to_ascii_lowercase();
        let is_misspelled_action = |value: &&String| {
            is_typo(value.to_ascii_lowercase().as_bytes(), lower.as_bytes())
                && !value.contains(['*', '?'])
                && catalog::action(value).is_none()
                && !request.services.is_some_and(|services| services.has_action(value))
        };
        listed
            .iter()
            .find(is_misspelled_action)
            .map(|value| Self::Spelling { value: value.clone(), corrected: actual.to_owned() })
    }

    fn case(value: &str, actual: &str, lower: &str, budget: Budget<'_>) -> Option<Self> {
        if !matches_within(&value.to_ascii_lowercase(), lower, budget) {
            return None;
        }
        let head = literal_head(value).len();
        let corrected = actual.get(..head).zip(value.get(head..)).map(|(a, b)| format!("{a}{b}"));
        let corrected = corrected.filter(|corrected| matches_within(corrected, actual, budget));
        Some(Self::Case { value: value.to_owned(), corrected })
    }

    fn missing_contents(value: &str, actual: &str, budget: Budget<'_>) -> Option<Self> {
        let corrected = format!("{}/*", value.trim_end_matches('/'));
        matches_within(&corrected, actual, budget)
            .then(|| Self::MissingContents { value: value.to_owned(), corrected })
    }

    fn missing_container(value: &str, actual: &str) -> Option<Self> {
        (value.strip_suffix("/*") == Some(actual)).then(|| Self::MissingContainer {
            value: value.to_owned(),
            corrected: actual.to_owned(),
        })
    }

    /// Returns a hint if a value would match with policy variables enabled.
    pub(crate) fn for_version(
        listed: &[String],
        request: &Request<'_>,
        actual: &str,
    ) -> Option<Self> {
        let matches = |value: &&String| {
            value.contains("${") && Template::new(value, true).like(actual, request, Rules::Aws)
        };
        let value = listed.iter().find(matches)?.clone();
        Some(Self::OldVersion { value })
    }

    /// Returns a hint if a value would match with wildcards enabled.
    pub(crate) fn for_operator(
        operator: Operator,
        listed: &[String],
        actual: &str,
        budget: Budget<'_>,
    ) -> Option<Self> {
        let like = operator.with_wildcards()?;
        let value = listed.iter().find(|value| matches_within(value, actual, budget))?.clone();
        Some(Self::Wildcard { value, operator: like })
    }

    /// Detects a typo by comparing the pattern's literal prefix, up to its last separator, with the
    /// same number of leading segments of `actual`.
    fn spelling(value: &str, actual: &str, budget: Budget<'_>) -> Option<Self> {
        if value.len() > LENGTH_MAX || actual.len() > LENGTH_MAX {
            return None;
        }
        let head = literal_head(value);
        let is_literal = head.len() == value.len();
        let cut = if is_literal { head.len() } else { head.rfind(SEPARATORS)? + 1 };
        let (before, suffix) = value.split_at_checked(cut)?;
        let parts = before.matches(SEPARATORS).count();
        let near = |start: &str| {
            budget.spend(4 * before.len() * start.len()) && is_misspelled(before, start)
        };
        let found = if is_literal {
            [actual].into_iter().find(|start| near(start))
        } else {
            // The extra or missing character may be a separator.
            let counts = [parts, parts + 1, parts.saturating_sub(1)];
            counts.into_iter().filter_map(|n| first_segments(actual, n)).find(|start| near(start))
        };
        let corrected = format!("{}{suffix}", found?);
        matches_within(&corrected, actual, budget)
            .then(|| Self::Spelling { value: value.to_owned(), corrected })
    }
}

const SEPARATORS: [char; 2] = ['/', ':'];

/// Returns `text` up to and including its `n`th separator.
fn first_segments(text: &str, n: usize) -> Option<&str> {
    let (offset, separator) = text.match_indices(SEPARATORS).nth(n.checked_sub(1)?)?;
    text.get(..offset + separator.len())
}

/// Returns `true` if the names differ only by a few letters in long words, or by a separator.
/// Different digits or single-letter words, as in `q1` and `q2`, indicate distinct names.
fn is_misspelled(one: &str, other: &str) -> bool {
    let words = |text| -> Vec<&str> {
        let words = str::split(text, |c: char| !c.is_alphanumeric());
        words.filter(|word| !word.is_empty()).collect()
    };
    let (ours, theirs) = (words(one), words(other));
    let is_close = |(one, other): (&&str, &&str)| {
        let digits = |word: &str| word.chars().filter(char::is_ascii_digit).collect::<String>();
        let letters = one.chars().count().min(other.chars().count());
        one == other
            || digits(one) == digits(other)
                && strsim::levenshtein(one, other) * LETTERS_PER_EDIT <= letters
    };
    let distance = strsim::levenshtein(one, other);
    if ours.len() == theirs.len() {
        distance <= MAX_EDIT_DISTANCE && ours.iter().zip(&theirs).all(is_close)
    } else {
        distance == 1 && ours.concat() == theirs.concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(value: &str, actual: &str, corrected: Option<&str>) {
        let hint = Hint::for_values(&[value.to_owned()], actual, Budget::UNLIMITED);
        let found = hint.as_ref().and_then(Hint::correction).map(|(_, corrected)| corrected);
        assert_eq!(found, corrected, "{value} {actual}");
    }

    #[test]
    fn suggests_corrections() {
        let cat = "arn:aws:s3:::photos/2026/cat.jpg";
        check("arn:aws:s3:::Photos/*", cat, Some("arn:aws:s3:::photos/*"));
        check("arn:aws:s3:::photos", cat, Some("arn:aws:s3:::photos/*"));
        check("arn:aws:s3:::photos/*", "arn:aws:s3:::photos", Some("arn:aws:s3:::photos"));
        check("arn:aws:s3:::photos/2026/", cat, Some("arn:aws:s3:::photos/2026/*"));
        check("arn:aws:s3:::phtos/*", cat, Some("arn:aws:s3:::photos/*"));
        check("arn:aws:s3::photos/*", cat, Some("arn:aws:s3:::photos/*"));
        check("arn:aws:s3:::photos/2026/cat.jpeg", cat, None);
        check("arn:aws:s3:::photo/2026/cat.jpg", cat, Some(cat));
        check("arn:aws:s3:::films/*", cat, None);
        check("arn:aws:s3:::photos/2025/*", cat, None);
        check("arn:aws:s3:::photos-2026/cat.jpg", cat, Some(cat));
        check("arn:aws:s3:::app-east/*", "arn:aws:s3:::app-west/x", None);
        check("arn:aws:s3:::app-a/*", "arn:aws:s3:::app-b/x", None);
        check(
            "arn:aws:s3:::example-photos/*",
            "arn:aws:s3:::examplephotos/x",
            Some("arn:aws:s3:::examplephotos/*"),
        );
        check("*.png", cat, None);
        check("arn:aws:s3:::?hotos/2026/*.JPG", cat, None);
        assert!(matches!(
            Hint::for_values(
                &["arn:aws:s3:::?hotos/2026/*.JPG".to_owned()],
                cat,
                Budget::UNLIMITED
            ),
            Some(Hint::Case { corrected: None, .. })
        ));
    }
}
