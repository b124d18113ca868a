//! Reviews a proposed change: what it grants, and what it takes away (ADR 49).
//!
//! | module | purpose |
//! |--|--|
//! | `interpretation`, `unreadable` | snapshots in which every policy is known |
//! | `resources`, `identities`, `guardrails` | the statements that gain or lose a request |
//! | `administrators` | new or wider escalation paths to administrator access |
//! | `indirect` | new access for roles that outsiders can assume |
//! | `finding`, `redact`, `acceptance` | the results, in a form that is safe to print |
//!
//! # Invariants
//!
//! - Equal snapshots have no finding, whatever they allow or lack.
//! - A statement is left out only if the prover shows that it changes no decision.
//! - All text in a [`Finding`], other than its addresses, has passed through the [`Redactor`].

use std::collections::BTreeSet;

use tidegate_base::UnixMillis;

use crate::snapshot::Snapshot;

mod acceptance;
mod addresses;
mod administrators;
mod change;
mod finding;
mod guardrails;
mod identities;
mod indirect;
mod interpretation;
mod placeholders;
mod proof;
mod raw_finding;
mod redact;
mod resources;
mod statements;
mod unreadable;
mod versions;

pub use acceptance::Acceptance;
pub use change::{Change, DisabledPublicAccessBlock, Origin, UnexaminedChange, UnplacedPolicy};
pub use finding::{Finding, Kind, ListedStatement};
pub use placeholders::{PlaceholderKind, Placeholders, UNKNOWN_ACCOUNT};
pub use redact::Redactor;
pub use statements::Edit;

use raw_finding::RawFinding;
use versions::Versions;

/// The result of [`review`].
#[derive(Debug)]
pub struct Review {
    /// Sorted by kind, and so with the most serious first.
    pub findings: Vec<Finding>,
    /// Statements that the absence of further findings relies on.
    pub assumptions: Vec<String>,
    /// The filter for any other text that is printed with the findings.
    pub redactor: Redactor,
}

/// Reviews a change at the time `now`. The result is deterministic.
pub fn review(change: &Change, now: UnixMillis) -> Review {
    let mut sensitive = change.sensitive.clone();
    let given = Versions { before: &change.before, after: &change.after };
    let literal = given.map(|snapshot| interpretation::literal(snapshot, &mut sensitive));
    let mut readable = unreadable::set_aside(literal.as_ref(), &sensitive);
    let snapshots = readable.snapshots.as_ref();
    let partial = &change.partial | &readable.partial;

    let mut findings = compare(change, snapshots, &partial, now);
    if let Some(worst_case) = interpretation::worst_case(snapshots, &mut sensitive) {
        let possible = compare(change, worst_case.as_ref(), &partial, now);
        findings.extend(only_in_worst_case(possible, &findings));
    }
    findings.extend(guardrails::examine(change, snapshots, &mut readable.assumptions));
    findings.extend(readable.findings);
    findings.extend(change.unexamined.iter().map(RawFinding::from));
    findings.sort_by_key(|finding| finding.kind);

    let redactor = Redactor::new(change, &sensitive);
    let assumptions = change.assumptions.iter().chain(&readable.assumptions);
    Review {
        findings: findings.iter().map(|raw| Finding::new(raw, change, &redactor)).collect(),
        assumptions: assumptions.map(|text| redactor.prose(text)).collect(),
        redactor,
    }
}

/// Compares two snapshots in which every policy is known. The `partial` users, roles and groups
/// may have more policies than the snapshots show.
fn compare(
    change: &Change,
    snapshots: Versions<&Snapshot>,
    partial: &BTreeSet<String>,
    now: UnixMillis,
) -> Vec<RawFinding> {
    let escalations = administrators::examine(snapshots, now);
    let mut findings = escalations.findings;
    let new_administrators: BTreeSet<_> = findings
        .iter()
        .filter(|finding| finding.kind == Kind::Administrator)
        .map(|finding| finding.principal.clone())
        .collect();

    for accounts in snapshots.accounts() {
        findings.extend(resources::examine(accounts, &change.buckets));
        findings.extend(identities::examine(accounts, partial));
    }
    indirect::promote(&mut findings, snapshots, &escalations.existing_administrators);

    // The finding for an administrator already lists the statements of its own policies.
    findings.retain(|finding| {
        let is_own_access = finding.kind == Kind::Access && finding.resource.is_none();
        !(is_own_access && new_administrators.contains(&finding.principal))
    });
    findings
}

/// Returns the serious findings of the worst case that the `literal` interpretation lacks. They
/// hold for only some of the values that are not known yet, so they become unknown.
fn only_in_worst_case(worst_case: Vec<RawFinding>, literal: &[RawFinding]) -> Vec<RawFinding> {
    let mut unknown = Vec::new();
    for mut finding in worst_case {
        let is_reported = literal.iter().any(|other| {
            other.has_same_subject(&finding) && (other.kind == finding.kind || other.is_unbounded)
        });
        if finding.kind.is_serious() && !is_reported {
            // These statements were rewritten, so only their locations are reported.
            finding.slots.extend(finding.statements.drain(..).map(|statement| statement.slot));
            unknown.push(finding.into_undecided());
        }
    }
    unknown
}

#[cfg(test)]
mod tests;
