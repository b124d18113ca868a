//! The placeholder words that stand for unknown values while Terraform evaluates expressions.
//!
//! A word is a number between a prefix and a suffix that depend on the run. Words are short, since
//! providers limit the length of names, and they sort alike in both runs.

use std::collections::BTreeSet;

use super::overrides::Override;
use crate::value::{Segment, Text, Unknown};

/// One of the two runs of a round.
pub(super) struct Run {
    pub(super) name: &'static str,
    prefix: &'static str,
    suffix: &'static str,
    /// The value of an attribute that is unknown as a whole. Terraform converts it to a string, a
    /// number or a Boolean, as needed.
    pub(super) digit: &'static str,
}

pub(super) const FIRST_RUN: Run = Run { name: "first", prefix: "qx", suffix: "jv", digit: "0" };
pub(super) const SECOND_RUN: Run = Run { name: "second", prefix: "qzy", suffix: "kw", digit: "1" };

/// The sorted unknowns of a round. The number in a word is an index into them.
pub(super) struct Words(Vec<Unknown>);

impl Words {
    pub(super) fn new(overrides: &[Override<'_>]) -> Self {
        let texts = overrides.iter().flat_map(|entry| entry.values.string_leaves());
        let unknowns: BTreeSet<_> = texts.flat_map(Text::unknowns).collect();
        Self(unknowns.into_iter().cloned().collect())
    }

    /// Replaces each unknown segment with its word.
    pub(super) fn encode(&self, text: &Text, run: &Run) -> String {
        let mut encoded = String::new();
        for segment in text.segments() {
            match segment {
                Segment::Known(known) => encoded.push_str(known),
                Segment::Unknown(unknown) => {
                    let index = self.0.partition_point(|other| other < unknown);
                    encoded.push_str(&run.word(index));
                }
            }
        }
        encoded
    }

    /// Replaces each word with its unknown segment.
    pub(super) fn decode(&self, encoded: &str, run: &Run) -> Text {
        let mut text = Text::default();
        let mut rest = encoded;
        while let Some((known, after_prefix)) = rest.split_once(run.prefix) {
            text.push_str(known);
            if let Some((unknown, after_word)) = self.split_word(after_prefix, run) {
                text.push(&unknown.clone().into());
                rest = after_word;
            } else {
                text.push_str(run.prefix);
                rest = after_prefix;
            }
        }
        text.push_str(rest);
        text
    }

    /// Reads the number and suffix of a word. Returns its unknown, and the text that follows.
    fn split_word<'t>(&self, text: &'t str, run: &Run) -> Option<(&Unknown, &'t str)> {
        let (digits, rest) = text.split_at(text.find(|c: char| !c.is_ascii_hexdigit())?);
        let index = usize::from_str_radix(digits, 16).ok()?;
        if digits != format!("{index:04x}") {
            return None;
        }
        Some((self.0.get(index)?, rest.strip_prefix(run.suffix)?))
    }
}

impl Run {
    fn word(&self, index: usize) -> String {
        format!("{}{index:04x}{}", self.prefix, self.suffix)
    }
}
