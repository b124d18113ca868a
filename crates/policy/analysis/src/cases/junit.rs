//! `JUnit` XML output for CI systems.

use core::fmt::Write as _;

use tidegate_base::xml::escape_attribute as escape;

use super::report::{CaseResult, Report, Verdict};

/// Renders reports as one `JUnit` document with a suite per file. Known failures are reported as
/// skipped.
///
/// Durations are omitted because running cases does not read the clock.
pub fn junit(reports: &[Report]) -> String {
    let mut out = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    let count = |metric: fn(&Report) -> usize| reports.iter().map(metric).sum::<usize>();
    let (tests, failures) = (count(|r| r.results.len()), count(|r| r.failed().count()));
    write_line(&mut out, format_args!("<testsuites tests=\"{tests}\" failures=\"{failures}\">"));
    for report in reports {
        let (tests, failures) = (report.results.len(), report.failed().count());
        let (skipped, name) = (report.known().count(), escape(&report.file));
        write_line(
            &mut out,
            format_args!(
                "  <testsuite name=\"{name}\" tests=\"{tests}\" failures=\"{failures}\" \
                 skipped=\"{skipped}\">"
            ),
        );
        for result in &report.results {
            write_test_case(&mut out, &report.file, result);
        }
        out.push_str("  </testsuite>\n");
    }
    out.push_str("</testsuites>\n");
    out
}

fn write_test_case(out: &mut String, file: &str, result: &CaseResult) {
    // `JUnit` treats dots as package separators, so drop the file extension.
    let class = file.trim_end_matches(".yaml").trim_end_matches(".yml").replace('/', ".");
    let (class, name) = (escape(&class), escape(&result.name));
    let start = format!("    <testcase classname=\"{class}\" name=\"{name}\"");
    match &result.verdict {
        Verdict::Passed => write_line(out, format_args!("{start}/>")),
        Verdict::Known { reason, .. } => {
            let reason = escape(reason);
            write_line(
                out,
                format_args!("{start}>\n      <skipped message=\"{reason}\"/>\n    </testcase>"),
            );
        }
        Verdict::Failed { mismatches } => {
            let message = mismatches
                .first()
                .map(|m| format!("{}: expected {}, actual {}", m.about, m.expected, m.actual));
            let message = escape(&message.unwrap_or_default());
            let text = escape(&result.to_string());
            write_line(
                out,
                format_args!(
                    "{start}>\n      <failure message=\"{message}\">{text}</failure>\n    \
                     </testcase>"
                ),
            );
        }
    }
}

fn write_line(out: &mut String, text: core::fmt::Arguments<'_>) {
    // Writing to a `String` cannot fail.
    let _ = writeln!(out, "{text}");
}
