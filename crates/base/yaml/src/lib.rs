//! Reads and writes YAML. The parser's options and limits are set here and nowhere else.
//!
//! Only `true` and `false` are booleans, and `012345678901` and `2012-10-17` are strings. Aliases
//! and merge keys are expanded. Duplicate keys, custom tags and a second document are errors.
//! [`parse_template`] reads CloudFormation's dialect instead.

#![allow(clippy::doc_markdown, reason = "CloudFormation and DynamoDB are not identifiers")]

mod template;
mod value;

use std::fmt::Display;

use serde::de::DeserializeOwned;
use serde_saphyr::{
    DuplicateKeyPolicy, MergeKeyPolicy, MessageFormatter as _, NonFiniteFloatPolicy, Options,
    SerializeError, TagPolicy, UserMessageFormatter,
};

pub use template::parse_template;
pub use value::{Mapping, Value};

/// The most text in a document, with its aliases expanded.
const TEXT_BYTES_MAX: usize = 64 << 20;
/// The most values in a document, with its aliases expanded.
const VALUES_MAX: usize = 2 << 20;
/// The deepest nesting of lists and mappings.
const DEPTH_MAX: usize = 64;

/// Error for a document that is malformed, is too large, or does not have the expected shape.
#[derive(Clone, Debug, Default, PartialEq, Eq, thiserror::Error)]
#[error("{message}{}", position.map_or_default(at))]
pub struct Error {
    pub message: String,
    /// The line and the column, both counted from 1.
    pub position: Option<(u64, u64)>,
    /// The value that was being read, such as `cases[3].principal`. Only [`from_str_with_path`]
    /// sets it.
    pub path: String,
}

fn at((line, column): (u64, u64)) -> String {
    format!(" at line {line} column {column}")
}

impl Error {
    fn new(message: impl Display) -> Self {
        Self { message: message.to_string(), ..Self::default() }
    }
}

impl From<serde_saphyr::Error> for Error {
    fn from(error: serde_saphyr::Error) -> Self {
        Self {
            message: UserMessageFormatter.format_message(&error).into_owned(),
            position: error.location().map(|location| (location.line(), location.column())),
            path: String::new(),
        }
    }
}

/// Parses one document.
pub fn from_str<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
    check_line_breaks(text)?;
    Ok(serde_saphyr::from_str_with_options(text, options(TEXT_BYTES_MAX, VALUES_MAX))?)
}

/// Like [`from_str`], but an error has a path. It takes longer to compile.
pub fn from_str_with_path<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
    check_line_breaks(text)?;
    let mut path = String::new();
    let options = options(TEXT_BYTES_MAX, VALUES_MAX);
    let result = serde_saphyr::with_deserializer_from_str_with_options(text, options, |yaml| {
        serde_path_to_error::deserialize(yaml).map_err(|error| {
            path = error.path().to_string();
            error.into_inner()
        })
    });
    result.map_err(|error| Error { path, ..error.into() })
}

/// Writes a document, with quotes around each string that YAML 1.1 or 1.2 reads as another type.
pub fn to_string(value: &serde_json::Value) -> Result<String, SerializeError> {
    let options = serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX };
    serde_saphyr::to_string_with_options(value, options)
}

fn options(text_bytes_max: usize, values_max: usize) -> Options {
    // A list or a mapping is two events.
    let events_max = 2 * values_max;
    serde_saphyr::serde_yaml! {
        duplicate_keys: DuplicateKeyPolicy::Error,
        merge_keys: MergeKeyPolicy::Merge,
        tag_policy: TagPolicy::RejectUnsupportedAndBinary,
        non_finite_float_policy: NonFiniteFloatPolicy::Reject,
        local_tags_as_maps: false,
        with_snippet: false,
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: events_max },
        budget: serde_saphyr::budget! {
            max_total_scalar_bytes: text_bytes_max,
            max_depth: DEPTH_MAX,
            max_nodes: values_max,
            max_events: events_max,
            max_aliases: values_max,
            max_merge_keys: values_max,
            // A test file can use one anchor in each of its cases.
            enforce_alias_anchor_ratio: false,
        },
    }
}

/// Rejects the characters that end a line, and so a comment, in YAML 1.1 but not in YAML 1.2.
fn check_line_breaks(text: &str) -> Result<(), Error> {
    let Some(found) = text.chars().find(|c| matches!(c, '\u{85}' | '\u{2028}' | '\u{2029}')) else {
        return Ok(());
    };
    let code = u32::from(found);
    let message = format!(
        "YAML parsers disagree on whether U+{code:04X} ends a line; remove it, or write \
         \"\\u{code:04X}\""
    );
    Err(Error::new(message))
}

#[cfg(test)]
mod tests;
