//! `JUnit` XML output for CI systems.

use tidegate_base::xml::escape_attribute as escape;

use super::report::{CaseResult, Report, Verdict};

/// Renders reports as one `JUnit` document with a suite per file. Known failures are reported as
/// skipped.
///
/// Durations are omitted because running cases does not read the clock.
pub fn junit(reports: &[Report]) -> String {
    let mut lines = vec![r#"<?xml version="1.0" encoding="UTF-8"?>"#.to_owned()];
    let count = |metric: fn(&Report) -> usize| reports.iter().map(metric).sum::<usize>();
    let (tests, failures) = (count(|r| r.results.len()), count(|r| r.failed().count()));
    lines.push(format!("<testsuites tests=\"{tests}\" failures=\"{failures}\">"));
    for report in reports {
        let (tests, failures) = (report.results.len(), report.failed().count());
        let (skipped, name) = (report.known().count(), escape(&report.file));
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
    let (class, name) = (escape(&class), escape(&result.name));
    let start = format!("    <testcase classname=\"{class}\" name=\"{name}\"");
    let child = match &result.verdict {
        Verdict::Passed => return format!("{start}/>"),
        Verdict::Known { reason, .. } => format!("<skipped message=\"{}\"/>", escape(reason)),
        Verdict::Failed { mismatches } => {
            let message = mismatches
                .first()
                .map(|m| format!("{}: expected {}, actual {}", m.about, m.expected, m.actual));
            let message = escape(&message.unwrap_or_default());
            format!("<failure message=\"{message}\">{}</failure>", escape(&result.to_string()))
        }
    };
    format!("{start}>\n      {child}\n    </testcase>")
}
