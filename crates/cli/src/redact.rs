//! Keeps secrets out of error messages.
//!
//! Errors quote the offending value, and a value in the wrong place may be a secret: a key where
//! its path belongs, or a profile line with a missing quote.

use std::{
    ffi::OsString,
    path::{Component, Path},
};

use serde::de::DeserializeOwned;

/// Printed in place of a possible secret.
pub(crate) const REDACTED: &str = "<redacted>";
/// The length of the shortest generated secret that is recognized by its shape.
const SECRET_LENGTH_MIN: usize = 32;
/// The length of a secret access key.
const ACCESS_KEY_LENGTH: usize = 40;
/// Shorter text is never removed, because it also occurs in ordinary words.
const WORD_LENGTH_MIN: usize = 8;
const FILE_EXTENSIONS: &[&str] =
    &["cer", "crt", "json", "key", "pem", "pub", "secret", "token", "tokens", "toml", "txt"];

/// Returns `true` if `value` is evidently a path, relative to `base`, and so can be printed.
pub(crate) fn is_path(value: &str, base: &Path) -> bool {
    let path = Path::new(value);
    let has_extension = path.extension().is_some_and(|e| FILE_EXTENSIONS.iter().any(|x| e == *x));
    let starts_in_directory = path
        .ancestors()
        .skip(1)
        .filter(|ancestor| ancestor.components().any(|part| part != Component::RootDir))
        .any(|ancestor| base.join(ancestor).is_dir());
    (!value.is_empty() && base.join(path).symlink_metadata().is_ok())
        || (!value.contains('\n') && (has_extension || starts_in_directory))
}

/// Returns `true` for a join token, or a long word in hexadecimal or Base64.
fn is_secret_word(word: &str) -> bool {
    let is_encoded = word.len() >= SECRET_LENGTH_MIN
        && word.bytes().all(|b| b.is_ascii_alphanumeric() || b"+/=".contains(&b))
        && (!word.contains('/') || word.bytes().any(|b| b.is_ascii_uppercase()))
        && (word.len() == ACCESS_KEY_LENGTH || word.bytes().any(|b| b.is_ascii_digit()));
    let is_join_token = word.starts_with("tidegate-join-") && word.len() >= SECRET_LENGTH_MIN;
    is_join_token || (is_encoded && !is_path(word, Path::new(".")))
}

/// Returns the parts of `value` that look like secrets.
pub(crate) fn secrets_in(value: &str) -> Vec<&str> {
    if value.contains("PRIVATE KEY-----") {
        // The line breaks may have been escaped or removed.
        let words = value.split(|c: char| c.is_whitespace() || c == '-' || c == '\\');
        return words.filter(|word| word.len() >= WORD_LENGTH_MIN).collect();
    }
    // Both `--flag=VALUE` and Base64 contain equals signs.
    value
        .split(|c: char| c.is_whitespace() || "=,\"'`".contains(c))
        .filter(|word| is_secret_word(word))
        .collect()
}

/// Removes from `message` every part of `inputs` that looks like a secret.
pub fn scrub(message: &str, inputs: &[impl AsRef<str>]) -> String {
    let secrets = inputs.iter().flat_map(|input| secrets_in(input.as_ref()));
    secrets.fold(message.to_owned(), |message, secret| message.replace(secret, REDACTED))
}

/// Returns `true` if a flag or variable takes a secret of any shape, or the path of one.
fn takes_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace('_', "-");
    ["secret", "password", "token-file"].iter().any(|word| name.contains(word))
}

/// Removes from `message` the secrets in this process's arguments and environment variables.
pub fn scrub_process_inputs(message: &str) -> String {
    let text = |value: OsString| value.to_string_lossy().into_owned();
    let args: Vec<String> = std::env::args_os().map(text).collect();
    let variables: Vec<(String, String)> = std::env::vars_os()
        .map(|(name, value)| (text(name), text(value)))
        .filter(|(name, _)| name.starts_with("TIDEGATE_") || name.starts_with("AWS_"))
        .collect();
    let flags = args.iter().enumerate().filter(|(_, arg)| arg.starts_with("--"));
    let flags = flags.filter_map(|(index, flag)| {
        flag.split_once('=').or_else(|| Some((flag.as_str(), args.get(index + 1)?.as_str())))
    });
    let mut message = message.to_owned();
    for (name, value) in flags.chain(variables.iter().map(|(n, v)| (n.as_str(), v.as_str()))) {
        let is_value = value.len() >= WORD_LENGTH_MIN && !value.starts_with("--");
        if takes_secret(name) && is_value && !is_path(value, Path::new(".")) {
            message = message.replace(value, REDACTED);
        }
        message = scrub(&message, &[value]);
    }
    scrub(&message, &args)
}

/// Removes the value that serde quotes in a type error, whatever it looks like.
pub(crate) fn without_value(message: &str) -> String {
    let message = message.trim_end().replace('\n', " ");
    let quotes_value = ["invalid type: ", "invalid value: ", "unknown variant "]
        .iter()
        .any(|prefix| message.starts_with(prefix));
    let parts = message.rsplit_once(", expected ").filter(|_| quotes_value);
    match parts.and_then(|(found, expected)| Some((found.split_once(['"', '`'])?.0, expected))) {
        Some((kind, expected)) => format!("{}, expected {expected}", kind.trim_end()),
        None => scrub(&message, &[&message]),
    }
}

/// Parses a TOML file that may contain secrets. An error gives the position but no excerpt.
pub fn parse_toml<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    toml::from_str(text).map_err(|error: toml::de::Error| {
        let message = without_value(error.message());
        let Some(before) = error.span().and_then(|span| text.get(..span.start)) else {
            return message;
        };
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        format!("line {line}, column {column}: {message}")
    })
}

#[cfg(test)]
mod tests;
