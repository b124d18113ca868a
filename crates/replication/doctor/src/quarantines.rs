//! Reports quarantines whose targets are about to regain access.

use super::{Findings, Level, Sample};

/// Adds a finding if any node knows of a quarantine that expires soon.
pub(super) fn check_quarantines(samples: &[Sample], findings: &mut Findings) {
    let counts = samples.iter().map(|sample| sample.info.node.expiring_quarantines);
    let expiring = counts.max().unwrap_or(0);
    if expiring > 0 {
        findings.add(
            Level::Warn,
            "quarantines",
            "cluster",
            format!("{expiring} will expire soon, and their targets will regain access"),
            "run `tidegate quarantine list`; fix each cause, or quarantine the target again",
        );
    }
}
