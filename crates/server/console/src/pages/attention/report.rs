//! The result of a check, and the guards that every check uses.

use std::{pin::pin, time::Duration};

use futures::future::{Either, select};

use crate::{
    context::PageContext,
    humanize::{join_names, with_separators},
    node::ConsoleError,
    section::Row,
};

/// A resource or identity that needs attention.
pub(super) struct Finding {
    pub(super) is_severe: bool,
    pub(super) name: String,
    pub(super) url: String,
    pub(super) status: &'static str,
    pub(super) text: String,
}

/// The result of a check.
#[derive(Default)]
pub(super) struct Report {
    pub(super) findings: Vec<Finding>,
    /// The names of the resources or identities for which the check has no answer.
    pub(super) undecided: Vec<String>,
    /// Other parts that were not checked, and why.
    pub(super) skipped: Option<String>,
}

impl Report {
    pub(super) fn not_checked(error: ConsoleError) -> Self {
        Self { skipped: Some(error.message), ..Self::default() }
    }

    /// Returns the most severe findings, and a row that says what is missing. `all_clear` describes
    /// a complete check without findings.
    pub(super) fn into_rows(
        mut self,
        title: &str,
        all_clear: &str,
        limit: usize,
        link: &dyn Fn(Row, String) -> Row,
    ) -> Vec<Row> {
        self.findings.sort_by_key(|finding| !finding.is_severe);
        let omitted = self.findings.len().saturating_sub(limit);
        let mut rows = Vec::new();
        for Finding { is_severe, name, url, status, text } in self.findings.into_iter().take(limit)
        {
            rows.push(link(Row::new(name, text).warning(status).error_if(is_severe, status), url));
        }
        if omitted > 0 {
            let number = with_separators(omitted as u64);
            rows.push(Row::new(title, format!("{number} more not shown.")));
        }
        let undecided = (!self.undecided.is_empty())
            .then(|| format!("The analysis has no answer for {}.", join_names(&self.undecided)));
        let gaps: Vec<_> = self.skipped.into_iter().chain(undecided).collect();
        if !gaps.is_empty() {
            rows.push(Row::new(title, gaps.join(" ")).warning("Not checked."));
        } else if rows.is_empty() {
            rows.push(Row::new(title, all_clear).success("None found."));
        }
        rows
    }
}

/// Fails unless all `actions` are certain to be allowed, so that no visit records a denial.
pub(super) fn require(ctx: &PageContext<'_>, actions: &[&str]) -> Result<(), ConsoleError> {
    let missing = actions.iter().find(|action| !ctx.is_allowed(action, "*"));
    missing.map_or(Ok(()), |action| Err(ConsoleError::missing_permission(action)))
}

/// Tells `work` to stop after `limit`. Gives up after twice as long, because the work may be queued
/// behind another analysis.
pub(super) async fn within<T: Send + 'static>(
    ctx: &PageContext<'_>,
    limit: Duration,
    work: impl FnOnce(&dyn Fn() -> bool) -> T + Send + 'static,
) -> Result<T, ConsoleError> {
    match select(pin!(ctx.compute_within(limit, work)), ctx.node.sleep(limit * 2)).await {
        Either::Left((result, _)) => result,
        Either::Right(_) => Err(ConsoleError::new("Timeout", "The time limit was reached.")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::section::Section;

    fn render(report: Report) -> String {
        let rows = report.into_rows("", "", 1, &|row, _| row);
        Section::new("").with_rows(rows).into_html().to_string()
    }

    #[test]
    fn only_a_complete_check_finds_nothing() {
        assert!(render(Report::default()).contains("None found"));
        let undecided = Report { undecided: vec!["deploy".to_owned()], ..Report::default() };
        for report in [undecided, Report::not_checked(ConsoleError::invalid("Too large."))] {
            let html = render(report);
            assert!(html.contains("Not checked") && !html.contains("None found"), "{html}");
        }
    }

    #[test]
    fn severe_findings_come_first_and_the_rest_are_counted() {
        let finding = |(is_severe, status)| Finding {
            is_severe,
            status,
            name: String::new(),
            url: String::new(),
            text: String::new(),
        };
        let findings = [(false, "Mild."), (true, "Severe.")].map(finding).into();
        let html = render(Report { findings, ..Report::default() });
        assert!(html.contains("Severe.") && html.contains("1 more") && !html.contains("Mild."));
    }
}
