//! `JUnit` XML output for CI systems.

use tidegate_base::xml::escape_attribute as escape;

use super::report::{CaseResult, Mismatch, Report, Verdict};

/// Renders reports as one `JUnit` document with a suite per file. Known failures are reported as
/// skipped.
///
/// Durations are omitted because running cases does not read the clock.
pub fn junit(reports: &[Report]) -> String {
    let tests: usize = reports.iter().map(|report| report.results.len()).sum();
    let failures: usize = reports.iter().map(|report| report.failed().count()).sum();
    let mut lines = vec![
        r#"<?xml version="1.0" encoding="UTF-8"?>"#.to_owned(),
        format!("<testsuites tests=\"{tests}\" failures=\"{failures}\">"),
    ];

    for report in reports {
        let name = escape(&report.file);
        let tests = report.results.len();
        let failures = report.failed().count();
        let skipped = report.known().count();
        lines.push(format!(
            "  <testsuite name=\"{name}\" tests=\"{tests}\" failures=\"{failures}\" \
             skipped=\"{skipped}\">"
        ));
        lines.extend(report.results.iter().map(|result| test_case(&report.file, result)));
        lines.push("  </testsuite>".to_owned());
    }
    lines.join("\n") + "\n</testsuites>\n"
}

fn test_case(file: &str, result: &CaseResult) -> String {
    // `JUnit` treats dots as package separators, so drop the file extension.
    let class = file.trim_end_matches(".yaml").trim_end_matches(".yml").replace('/', ".");
    let class = escape(&class);
    let name = escape(&result.name);
    let start = format!("    <testcase classname=\"{class}\" name=\"{name}\"");

    let child = match &result.verdict {
        Verdict::Passed => return format!("{start}/>"),
        Verdict::Known { reason, .. } => format!("<skipped message=\"{}\"/>", escape(reason)),
        Verdict::Failed { mismatches } => {
            let message = mismatches.first().map(|Mismatch { about, expected, actual, .. }| {
                format!("{about}: expected {expected}, actual {actual}")
            });
            let message = escape(&message.unwrap_or_default());
            format!("<failure message=\"{message}\">{}</failure>", escape(&result.to_string()))
        }
    };
    format!("{start}>\n      {child}\n    </testcase>")
}
