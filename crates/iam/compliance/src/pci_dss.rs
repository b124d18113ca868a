//! Requirements 7, 8 and 10 of PCI DSS 4.0.1. See `docs/reference/pci-dss.md`.

mod identities;
mod logging;
mod requirements;
#[cfg(test)]
mod tests;

use std::{cmp::Reverse, collections::BTreeSet};

use prost_types::Timestamp;
use tidegate_model::compliance::{Control, Exception};
use tidegate_proto::compliance::v1::{ComplianceFinding, FindingException};

pub use self::identities::{INACTIVE_DAYS_MAX, SET_CONTROL};
use self::requirements::{Check, REQUIREMENTS, Requirement};
use crate::{
    facts::{Evidence, Facts},
    verdict::Verdict,
};

/// The name that selects this standard.
pub const ID: &str = "pci-dss";
/// The name and version of the standard.
pub const TITLE: &str = "PCI DSS 4.0.1";
/// Maximum number of identities listed in a finding.
const IDENTITIES_MAX: usize = 200;
/// Maximum number of audit records listed in a finding.
pub const RECORDS_MAX: usize = 3;

/// Returns the audit log searches whose results [`evaluate`] cites.
pub fn searches() -> BTreeSet<Evidence> {
    REQUIREMENTS.iter().flat_map(|requirement| requirement.evidence).copied().collect()
}

/// Returns one finding per requirement, in the order of the standard.
pub fn evaluate(facts: &Facts) -> Vec<ComplianceFinding> {
    REQUIREMENTS.iter().map(|requirement| to_finding(requirement, facts)).collect()
}

fn check(requirement: &Requirement, facts: &Facts) -> Verdict {
    let built_in = |summary: &str| Verdict::pass(summary).with_setting("Always on", None);
    match requirement.check {
        Check::OutOfScope(reason) => Verdict::out_of_scope(reason),
        Check::BuiltIn(summary) => built_in(summary),
        Check::Logged(summary) => logging::unless_incomplete(built_in(summary), facts),
        Check::Account(check) => check(facts)
            .unless(facts.staleness.as_deref(), "Request the report from an up-to-date node."),
        Check::Cluster(check) => check(facts),
    }
}

fn to_finding(requirement: &Requirement, facts: &Facts) -> ComplianceFinding {
    let mut verdict = check(requirement, facts);
    let identity_count = u32::try_from(verdict.identities.len()).unwrap_or(u32::MAX);
    verdict.identities.truncate(IDENTITIES_MAX);
    let found = |evidence: &Evidence| facts.audit_log.as_ref().ok()?.records.get(evidence);
    let mut records: Vec<_> =
        requirement.evidence.iter().filter_map(found).flatten().cloned().collect();
    records.sort_by_key(|record| Reverse(record.event_time.map(|t| (t.seconds, t.nanos))));
    records.truncate(RECORDS_MAX);
    ComplianceFinding {
        requirement: requirement.number.to_owned(),
        title: requirement.title.to_owned(),
        status: verdict.status.into(),
        summary: verdict.summary,
        setting: verdict.setting,
        since: verdict.since.map(timestamp),
        remediation: verdict.remediation.to_owned(),
        identities: verdict.identities,
        identity_count,
        exceptions: requirement.control.map_or_default(|c| exceptions(facts, c)),
        records,
    }
}

fn exceptions(facts: &Facts, control: Control) -> Vec<FindingException> {
    let convert = |exception: &Exception| FindingException {
        exception_id: exception.id.clone(),
        subject_arn: exception.subject.clone(),
        reason: exception.reason.clone(),
        approver_arn: exception.approver.clone(),
        expire_time: Some(timestamp(exception.expires)),
    };
    facts.account.exceptions.iter().filter(|e| e.control() == Some(control)).map(convert).collect()
}

fn timestamp(millis: u64) -> Timestamp {
    Timestamp { seconds: i64::try_from(millis / 1_000).unwrap_or(i64::MAX), nanos: 0 }
}
