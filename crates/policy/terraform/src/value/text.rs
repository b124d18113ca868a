//! Strings that are partly known.

use tidegate_policy_analysis::review::{PlaceholderKind, Placeholders};

use super::{Unknown, UnknownKind};

/// A string of known and unknown segments.
///
/// Known segments are never empty or adjacent, so equal strings have equal segments.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Text(Vec<Segment>);

/// A part of a [`Text`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Segment {
    Known(String),
    Unknown(Unknown),
}

impl Text {
    /// Returns the known and the unknown parts, in order.
    pub fn segments(&self) -> &[Segment] {
        &self.0
    }

    /// Returns the string if it is completely known.
    pub fn known(&self) -> Option<&str> {
        match self.segments() {
            [] => Some(""),
            [Segment::Known(text)] => Some(text),
            _ => None,
        }
    }

    /// Returns the text before the first unknown segment.
    pub fn known_prefix(&self) -> &str {
        match self.segments() {
            [Segment::Known(text), ..] => text,
            _ => "",
        }
    }

    /// Returns `true` if the string is known to be empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns `true` if an unknown segment can be anything, including `*` or JSON syntax.
    pub fn is_arbitrary(&self) -> bool {
        self.unknowns().any(|unknown| unknown.kind == UnknownKind::Any)
    }

    /// Iterates over the unknown segments.
    pub fn unknowns(&self) -> impl Iterator<Item = &Unknown> {
        self.0.iter().filter_map(|segment| match segment {
            Segment::Known(_) => None,
            Segment::Unknown(unknown) => Some(unknown),
        })
    }

    /// Appends known text.
    pub fn push_str(&mut self, text: &str) {
        if let Some(Segment::Known(last)) = self.0.last_mut() {
            last.push_str(text);
        } else if !text.is_empty() {
            self.0.push(Segment::Known(text.to_owned()));
        }
    }

    /// Appends another string.
    pub fn push(&mut self, other: &Self) {
        for segment in other.segments() {
            match segment {
                Segment::Known(text) => self.push_str(text),
                Segment::Unknown(_) => self.0.push(segment.clone()),
            }
        }
    }

    /// Replaces `from` with `to` in the known segments.
    #[must_use]
    pub fn replace(&self, from: &str, to: &str) -> Self {
        let mut replaced = Self::default();
        for segment in self.segments() {
            match segment {
                Segment::Known(text) => replaced.push_str(&text.replace(from, to)),
                Segment::Unknown(_) => replaced.0.push(segment.clone()),
            }
        }
        replaced
    }

    /// Splits the string at each `separator` in its known segments.
    pub fn split(&self, separator: char) -> Vec<Self> {
        let mut parts = Vec::new();
        let mut part = Self::default();
        for segment in self.segments() {
            let Segment::Known(text) = segment else {
                part.0.push(segment.clone());
                continue;
            };
            for (index, piece) in text.split(separator).enumerate() {
                if index > 0 {
                    parts.push(std::mem::take(&mut part));
                }
                part.push_str(piece);
            }
        }
        parts.push(part);
        parts
    }

    /// Returns the string for the analysis, whose evaluator needs text. Each unknown segment
    /// becomes a placeholder word, whose label is in [`Resources`](crate::Resources).
    pub fn render(&self) -> String {
        let mut rendered = String::new();
        for segment in self.segments() {
            match segment {
                Segment::Known(text) => rendered.push_str(text),
                Segment::Unknown(unknown) => {
                    rendered.push_str(&unknown.register(&mut Placeholders::default()));
                }
            }
        }
        rendered
    }
}

impl Unknown {
    /// Records the label in `placeholders`, and returns the word that stands for this value.
    pub fn register(&self, placeholders: &mut Placeholders) -> String {
        let kind = match self.kind {
            UnknownKind::Name => PlaceholderKind::Name,
            UnknownKind::Any => PlaceholderKind::Any,
        };
        placeholders.insert(kind, &self.label)
    }
}

impl From<&str> for Text {
    fn from(known: &str) -> Self {
        let mut text = Self::default();
        text.push_str(known);
        text
    }
}

impl From<Unknown> for Text {
    fn from(unknown: Unknown) -> Self {
        Self(vec![Segment::Unknown(unknown)])
    }
}

/// Concatenates strings.
impl FromIterator<Self> for Text {
    fn from_iter<I: IntoIterator<Item = Self>>(parts: I) -> Self {
        let mut text = Self::default();
        for part in parts {
            text.push(&part);
        }
        text
    }
}
