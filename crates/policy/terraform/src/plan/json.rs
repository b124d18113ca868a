//! JSON documents, such as policies, inside a string that is partly known.

use std::collections::BTreeMap;

use serde_json::Value as Raw;
use tidegate_policy_analysis::review::Placeholders;

use crate::value::{Text, Unknown};

/// A JSON value of known structure, whose strings and keys can have unknown segments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Json {
    /// Null, a Boolean or a number.
    Scalar(Raw),
    String(Text),
    Array(Vec<Json>),
    Object(BTreeMap<Text, Json>),
}

impl Json {
    /// Parses JSON. Returns `None` if it is invalid, or has an unknown segment outside of a string.
    pub(super) fn parse(text: &Text) -> Option<Self> {
        let raw = serde_json::from_str(&text.render()).ok()?;
        Some(Self::from_rendered(&raw, &Unknowns::of([text])))
    }

    /// Parses JSON that is or contains a policy.
    pub(super) fn parse_policy(text: &Text) -> Option<Self> {
        Self::parse(text).filter(Self::has_statements)
    }

    /// Returns the JSON with indentation, as the provider formats a policy document.
    pub(super) fn to_pretty_text(&self) -> Text {
        Unknowns::of(self.texts()).restore(&format!("{:#}", self.render()))
    }

    /// Returns the JSON without whitespace.
    pub(super) fn to_minified_text(&self) -> Text {
        Unknowns::of(self.texts()).restore(&self.render().to_string())
    }

    /// Returns a member of an object, unless it is null.
    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        let Self::Object(members) = self else { return None };
        members.get(&key.into()).filter(|member| **member != Self::Scalar(Raw::Null))
    }

    /// Returns the strings and keys at all depths.
    pub(super) fn texts(&self) -> Vec<&Text> {
        match self {
            Self::Scalar(_) => Vec::new(),
            Self::String(text) => vec![text],
            Self::Array(items) => items.iter().flat_map(Self::texts).collect(),
            Self::Object(members) => {
                members.keys().chain(members.values().flat_map(Self::texts)).collect()
            }
        }
    }

    fn has_statements(&self) -> bool {
        match self {
            Self::Array(items) => items.iter().any(Self::has_statements),
            Self::Object(members) => {
                self.get("Statement").is_some() || members.values().any(Self::has_statements)
            }
            _ => false,
        }
    }

    fn render(&self) -> Raw {
        match self {
            Self::Scalar(raw) => raw.clone(),
            Self::String(text) => text.render().into(),
            Self::Array(items) => items.iter().map(Self::render).collect(),
            Self::Object(members) => {
                members.iter().map(|(key, member)| (key.render(), member.render())).collect()
            }
        }
    }

    fn from_rendered(raw: &Raw, unknowns: &Unknowns<'_>) -> Self {
        match raw {
            Raw::String(text) => Self::String(unknowns.restore(text)),
            Raw::Array(items) => {
                Self::Array(items.iter().map(|item| Self::from_rendered(item, unknowns)).collect())
            }
            Raw::Object(members) => {
                let mut object = BTreeMap::new();
                for (key, member) in members {
                    object.insert(unknowns.restore(key), Self::from_rendered(member, unknowns));
                }
                Self::Object(object)
            }
            _ => Self::Scalar(raw.clone()),
        }
    }
}

impl From<&str> for Json {
    fn from(text: &str) -> Self {
        Self::String(text.into())
    }
}

/// Unknown segments by their rendered form, in which they pass through `serde_json`.
struct Unknowns<'a>(BTreeMap<String, &'a Unknown>);

impl<'a> Unknowns<'a> {
    fn of(texts: impl IntoIterator<Item = &'a Text>) -> Self {
        let unknowns = texts.into_iter().flat_map(Text::unknowns);
        Self(unknowns.map(|unknown| (Text::from(unknown.clone()).render(), unknown)).collect())
    }

    /// Reverses [`Text::render`].
    fn restore(&self, rendered: &str) -> Text {
        let mut text = Text::default();
        let mut rest = rendered;
        for (word, _) in Placeholders::find(rendered) {
            if let Some(unknown) = self.0.get(word)
                && let Some((known, tail)) = rest.split_once(word)
            {
                text.push_str(known);
                text.push(&(*unknown).clone().into());
                rest = tail;
            }
        }
        text.push_str(rest);
        text
    }
}
