//! The text that describes a run's coverage.

use std::collections::BTreeSet;

use tidegate_base::text::escape;

use super::{Coverage, ENTRIES_MAX, identity, is_root};
use crate::cluster::denials;

/// Maximum number of unused roles that are named.
const UNUSED_ROLES_MAX: usize = 20;

/// Joins lines that can contain a client's text.
fn join(lines: &[String]) -> String {
    lines.iter().map(|line| escape(line).into_owned() + "\n").collect()
}

/// Adds a list under a heading, unless it is empty.
fn add_section(lines: &mut Vec<String>, heading: &str, items: impl Iterator<Item = String>) {
    let mut items = items.peekable();
    if items.peek().is_some() {
        lines.push(format!("{heading}:"));
        lines.extend(items.map(|item| format!("  {item}")));
    }
}

impl Coverage {
    /// Lists the denials, and the expected ones that did not occur.
    pub(in crate::commands::dev) fn describe_denials(&self) -> String {
        let mut lines: Vec<_> = self.denials.iter().cloned().collect();
        let missing = self.expectations.iter().filter(|expectation| !expectation.has_occurred);
        lines.extend(missing.map(|missing| format!("Expected, but not denied: {}", missing.text)));
        join(&lines) + &denials::total(self.denials.len())
    }

    /// Describes what was checked. `principals` has the ARNs of the cluster's users and roles.
    pub(in crate::commands::dev) fn describe(&self, principals: &[String]) -> String {
        let mut lines = Vec::new();
        let requests = self.requests.iter().map(|(caller, count)| format!("{count:>5}  {caller}"));
        add_section(&mut lines, "Requests by principal", requests);
        let rejections = (self.rejections.iter())
            .map(|(title, found)| format!("{:>5}  {title}: {}", found.count, found.message));
        add_section(&mut lines, "Rejected requests", rejections);
        add_section(&mut lines, "Checked by action only", self.action_only.iter().cloned());
        add_section(&mut lines, "Roles that were never used", self.unused_roles(principals));
        if self.is_truncated {
            lines
                .push(format!("The lists are incomplete: each has at most {ENTRIES_MAX} entries."));
        }
        lines.push(match self.exercised {
            0 => format!("No policy was exercised: {}.", self.reason_for_no_coverage()),
            1 => "1 request exercised a policy.".to_owned(),
            count => format!("{count} requests exercised a policy."),
        });
        join(&lines)
    }

    fn unused_roles(&self, principals: &[String]) -> impl Iterator<Item = String> {
        let mut roles: BTreeSet<_> = principals.iter().map(|arn| identity(arn)).collect();
        roles.extend(self.created_roles.iter().cloned());
        roles.retain(|arn| arn.contains(":role/") && !self.requests.contains_key(arn));
        let others = roles.len().saturating_sub(UNUSED_ROLES_MAX);
        let last = (others > 0).then(|| format!("and {others} more"));
        roles.into_iter().take(UNUSED_ROLES_MAX).chain(last)
    }

    fn reason_for_no_coverage(&self) -> &'static str {
        if self.requests.is_empty() && self.rejections.is_empty() {
            "no request arrived"
        } else if self.requests.is_empty() {
            "every request was rejected"
        } else if self.requests.keys().all(|caller| is_root(caller)) {
            "only the root user called, and it needs no policy. Add --as PRINCIPAL"
        } else {
            "no statement of your policies matched a request of a user or role"
        }
    }
}
