//! Builds the CLI command that is equivalent to a form.

use askama::{Template, filters::HtmlSafe};
use tidegate_base::shell;

use crate::humanize::kebab_case;

/// A shell command. The browser script updates the arguments that come from form fields.
#[derive(Clone, Debug, Template)]
#[template(path = "parts/command.html")]
pub(crate) struct Command {
    parts: Vec<Part>,
    /// The field that must be filled in or checked for the command to be shown.
    condition: &'static str,
}

#[derive(Clone, Debug, Default)]
struct Part {
    prefix: String,
    field: &'static str,
    value: String,
    is_hidden: bool,
}

impl HtmlSafe for Command {}

impl Command {
    /// Creates a command from literal text, which is not quoted.
    pub(crate) fn new(text: &str) -> Self {
        Self { parts: Vec::new(), condition: "" }.literal(text)
    }

    pub(crate) fn iam(operation: &str) -> Self {
        Self::new(&format!("aws iam {}", kebab_case(operation)))
    }

    pub(crate) fn literal(mut self, text: &str) -> Self {
        self.parts.push(Part { value: text.to_owned(), ..Part::default() });
        self
    }

    /// Appends a quoted value after a prefix such as `--user-name `.
    pub(crate) fn value(self, prefix: &str, value: &str) -> Self {
        self.field(prefix, "", value)
    }

    /// Appends the value of a form field. The prefix is omitted while the field is empty.
    pub(crate) fn field(mut self, prefix: &str, field: &'static str, value: &str) -> Self {
        self.parts.push(Part {
            prefix: prefix.to_owned(),
            field,
            value: if value.is_empty() { String::new() } else { shell::argument(value) },
            is_hidden: false,
        });
        self
    }

    /// Appends literal text that is shown only while a field is checked or filled in.
    pub(crate) fn flag(mut self, field: &'static str, text: &str, is_set: bool) -> Self {
        let value = text.to_owned();
        self.parts.push(Part { prefix: String::new(), field, value, is_hidden: !is_set });
        self
    }

    pub(crate) fn only_with(self, condition: &'static str) -> Self {
        Self { condition, ..self }
    }
}

/// Returns the AWS CLI option for an IAM request parameter.
pub(crate) fn option(parameter: &str) -> String {
    match parameter {
        "Tags.member.1.Key" => "--tags Key=".to_owned(),
        "Tags.member.1.Value" => ",Value=".to_owned(),
        _ => format!("--{} ", kebab_case(parameter.trim_end_matches(".member.1"))),
    }
}
