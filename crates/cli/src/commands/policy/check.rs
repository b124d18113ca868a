//! `tidegate policy check`: validates policy syntax.

use std::{fmt::Write as _, path::PathBuf, process::ExitCode};

use serde_json::json;
use tidegate_base::text::escape;
use tidegate_policy::PolicyError;
use tidegate_policy_analysis::cases;

use super::{PolicyKindArg, files};
use crate::{
    commands::{
        BoxError,
        output::{OutputFormat, print_result},
        report::CheckStatus,
    },
    files::read_input,
};

/// Arguments of `tidegate policy check`.
#[derive(Debug, clap::Args)]
pub(crate) struct PolicyCheckArgs {
    /// Policy files in JSON or YAML, or - for stdin
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Policy type [default: inferred]
    #[arg(long, value_enum)]
    kind: Option<PolicyKindArg>,
}

/// Checks every file. Exits with 5 if any is malformed.
pub(crate) fn run(args: &PolicyCheckArgs, format: OutputFormat) -> Result<ExitCode, BoxError> {
    let (mut text, mut results, mut all_valid) = (String::new(), Vec::new(), true);
    for path in &args.files {
        let name = files::display_name(path);
        let policy = match cases::policy_text(&read_input(path)?) {
            Ok(policy) => policy,
            Err(error) => {
                all_valid = false;
                writeln!(text, "{}: {}", escape(&name), escape(&error))?;
                results.push(json!({"file": name, "well_formed": false, "error": error}));
                continue;
            }
        };
        match files::parse(&policy, args.kind.map(Into::into)) {
            Ok(document) => {
                let (statements, characters) =
                    (document.statements().len(), document.counted_size());
                let statement_count = files::pluralize(statements, "statement", "statements");
                writeln!(
                    text,
                    "{}: well formed, {statement_count}, {characters} characters excluding \
                     whitespace",
                    escape(&name)
                )?;
                results.push(json!({
                    "file": name,
                    "well_formed": true,
                    "statements": statements,
                    "characters": characters,
                }));
            }
            Err(error) => {
                all_valid = false;
                text += &render_error(&escape(&name), &policy, &error);
                results.push(json!({
                    "file": name,
                    "well_formed": false,
                    "line": error.line(),
                    "column": error.column(),
                    "expected": error.expected(), "found": error.found(),
                }));
            }
        }
    }
    print_result(format, &results.into(), || text)?;
    Ok(CheckStatus { has_finding: !all_valid, has_unknown: false }.exit_code())
}

/// Maximum number of characters shown around an error.
const MAX_SNIPPET_CHARS: usize = 100;

/// Renders an error with its source line and a caret under the column.
fn render_error(name: &str, text: &str, error: &PolicyError) -> String {
    let (line, column) = (error.line(), error.column());
    let source_line = text.lines().nth(line - 1).unwrap_or_default();
    let skipped = column.saturating_sub(MAX_SNIPPET_CHARS / 2);
    let snippet: String = source_line.chars().skip(skipped).take(MAX_SNIPPET_CHARS).collect();
    // Keep tabs so that the caret lines up.
    let indent: String = snippet
        .chars()
        .take(column - 1 - skipped)
        .map(|c| if c == '\t' { '\t' } else { ' ' })
        .collect();
    let number = line.to_string();
    let margin = " ".repeat(number.len());
    format!(
        "{name}:{line}:{column}: expected {}, found {}\n{margin} |\n{number} | {snippet}\n\
         {margin} | {indent}^\n",
        escape(error.expected()),
        escape(error.found())
    )
}

#[cfg(test)]
mod tests {
    use tidegate_policy::{PolicyDocument, PolicyKind};

    use super::*;

    fn error_for(text: &str) -> String {
        render_error(
            "p.json",
            text,
            &PolicyDocument::parse(text, PolicyKind::Identity).unwrap_err(),
        )
    }

    #[test]
    fn caret_points_at_error() {
        assert_eq!(
            error_for("{\n\t\"Statement\": {\"Effect\": \"allow\"}\n}"),
            "p.json:2:26: expected `Allow` or `Deny`, found `allow`\n  |\n2 | \t\"Statement\": \
             {\"Effect\": \"allow\"}\n  | \t                        ^\n"
        );
        assert_eq!(
            error_for("{"),
            "p.json:1:2: expected a key in double quotes, found the end of the document\n  |\n1 \
             | {\n  |  ^\n"
        );
        assert!(error_for("").starts_with("p.json:1:1: expected"));
    }

    #[test]
    fn truncates_long_line_around_error() {
        let text =
            format!("{{\"Statement\": {{\"Sid\": \"{}\", \"Effect\": 1}}}}", "a".repeat(500));
        let lines: Vec<String> = error_for(&text).lines().map(str::to_owned).collect();
        assert!(lines[2].contains("\"Effect\": 1}}") && lines[2].len() < 120, "{lines:?}");
        let caret = lines[3].find('^').unwrap();
        assert_eq!(lines[2].get(caret..=caret), Some("1"));
    }
}
