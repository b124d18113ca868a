//! The shell command that does the same as a form.

use askama::{Template, filters::HtmlSafe};

use crate::words::kebab;

/// A command. The script keeps the words that come from fields up to date.
#[derive(Clone, Debug, Template)]
#[template(path = "parts/command.html")]
pub(crate) struct Command {
    parts: Vec<Part>,
    /// The field that must be filled in or ticked for the command to apply.
    condition: &'static str,
}

#[derive(Clone, Debug)]
struct Part {
    prefix: String,
    field: &'static str,
    value: String,
}

impl HtmlSafe for Command {}

impl Command {
    /// Begins with words that need no quotes.
    pub(crate) fn new(words: &str) -> Self {
        Self { parts: Vec::new(), condition: "" }.words(words)
    }

    pub(crate) fn iam(operation: &str) -> Self {
        Self::new(&format!("aws iam {}", kebab(operation)))
    }

    pub(crate) fn words(mut self, words: &str) -> Self {
        self.parts.push(Part { prefix: String::new(), field: "", value: words.to_owned() });
        self
    }

    /// Adds a value behind a prefix such as `--user-name `.
    pub(crate) fn value(self, prefix: &str, value: &str) -> Self {
        self.field(prefix, "", value)
    }

    /// Adds the value of a field. While it is empty, the prefix is left out too.
    pub(crate) fn field(mut self, prefix: &str, field: &'static str, value: &str) -> Self {
        self.parts.push(Part { prefix: prefix.to_owned(), field, value: shown(prefix, value) });
        self
    }

    pub(crate) fn only_with(self, condition: &'static str) -> Self {
        Self { condition, ..self }
    }
}

/// The option of the AWS CLI for a parameter of IAM.
pub(crate) fn option(parameter: &str) -> String {
    match parameter {
        "Tags.member.1.Key" => "--tags Key=".to_owned(),
        "Tags.member.1.Value" => ",Value=".to_owned(),
        _ => format!("--{} ", kebab(parameter.trim_end_matches(".member.1"))),
    }
}

/// Stands for a value that no quotes make safe. The AWS CLI would take it for an option or for a file
/// to read, a terminal would obey its control characters, or fish would end the quotes at its backslash.
const WITHHELD: &str = "\"${VALUE:?type it yourself}\"";

fn shown(prefix: &str, value: &str) -> String {
    // The one flag that follows a field.
    let is_flag = prefix.is_empty() && value == "--password-reset-required";
    let is_active = value.starts_with('-') && !is_flag
        || value.contains(|c: char| c.is_control() || c == '\\')
        || ["file://", "fileb://"].iter().any(|mark| value.contains(mark));
    if is_active { WITHHELD.to_owned() } else { quoted(value) }
}

fn quoted(value: &str) -> String {
    if value.chars().all(|c| c.is_ascii_alphanumeric() || "_@%+=:,./-".contains(c)) {
        return value.to_owned();
    }
    format!("'{}'", value.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pasted_command_runs_nothing_that_a_value_holds() {
        assert_eq!(quoted("arn:aws:iam::1:user/a+b"), "arn:aws:iam::1:user/a+b");
        for value in [
            "file://~/.aws/credentials",
            "--endpoint-url=https://evil.example",
            "x\u{3}id\n",
            "\\';id #",
        ] {
            assert_eq!(shown("--description ", value), WITHHELD);
        }
        assert_eq!(quoted("$(id)"), "'$(id)'");
        assert_eq!(quoted("a';id"), r"'a'\'';id'");
    }
}
