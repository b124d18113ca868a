//! Reviews a proposed change: what it grants, and what it takes away (ADR 49).
//!
//! | module | purpose |
//! |--|--|
//! | `interpretation`, `unreadable` | snapshots in which every policy is known |
//! | `resources`, `identities`, `guardrails` | the statements that gain or lose a request |
//! | `administrators` | new or wider escalation paths to administrator access |
//! | `workloads` | functions and instances that run as another role |
//! | `trusted`, `conditions` | the team's own accounts and providers, and what they never excuse |
//! | `indirect` | new access for roles that outsiders can assume |
//! | `finding`, `redact`, `acceptance` | the results, in a form that is safe to print |
//!
//! # Invariants
//!
//! - Equal snapshots have no finding, whatever they allow or lack.
//! - A statement is left out only if the prover shows that it changes no decision.
//! - All text in a [`Finding`], other than its addresses, has passed through the [`Redactor`].

use core::fmt;
use std::collections::BTreeSet;

use tidegate_base::UnixMillis;

use crate::snapshot::Snapshot;

mod acceptance;
mod addresses;
mod administrators;
mod change;
mod conditions;
mod finding;
mod guardrails;
mod identities;
mod indirect;
mod interpretation;
mod proof;
mod raw_finding;
mod redact;
mod resources;
mod statements;
mod trusted;
mod unreadable;
mod versions;
mod workloads;

pub use acceptance::Acceptance;
pub use change::{Change, DisabledPublicAccessBlock, Origin, UnexaminedChange, UnplacedPolicy};
pub use finding::{Finding, Kind, ListedStatement};
pub use redact::Redactor;
pub use resources::mark_services_for_outsiders;
pub use statements::Edit;
pub use trusted::{Trusted, TrustedError, TrustedProvider};

pub use crate::snapshot::{PlaceholderKind, Placeholders, UNKNOWN_ACCOUNT};

use raw_finding::RawFinding;
use resources::Perimeter;
use versions::Versions;

/// The settings of a [`review`].
#[derive(Clone, Copy)]
pub struct Options<'a> {
    /// The time at which conditions on dates are evaluated.
    pub now: UnixMillis,
    pub trusted: &'a Trusted,
    /// The code that produced the change. A plan does not show the expressions behind an unknown
    /// value, so without the code, a finding that depends on one cannot be accepted.
    pub source_code: Option<&'a str>,
    /// Called often, with a description of the current step.
    pub on_progress: &'a dyn Fn(fmt::Arguments<'_>),
}

impl fmt::Debug for Options<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut options = f.debug_struct("Options");
        options.field("now", &self.now).field("trusted", self.trusted).finish_non_exhaustive()
    }
}

/// The input that every comparison of two snapshots shares.
struct Context<'a> {
    change: &'a Change,
    options: Options<'a>,
    /// The users, roles and groups that may have more policies than the snapshots show.
    partial: BTreeSet<String>,
    /// The hash of [`Options::source_code`].
    source_digest: Option<String>,
}

impl Context<'_> {
    fn perimeter(&self) -> Perimeter<'_> {
        Perimeter {
            buckets: &self.change.buckets,
            trusted: self.options.trusted,
            placeholders: &self.change.placeholders,
        }
    }
}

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

/// Reviews a change. The result is deterministic.
pub fn review(change: &Change, options: Options<'_>) -> Review {
    (options.on_progress)(format_args!("reading policies"));
    let mut sensitive = change.sensitive.clone();
    let given = Versions { before: &change.before, after: &change.after };
    let literal = given.map(|snapshot| interpretation::literal(snapshot, &mut sensitive));
    let mut readable = unreadable::set_aside(literal.as_ref(), &sensitive);
    let snapshots = readable.snapshots.as_ref();
    let context = Context {
        change,
        options,
        partial: &change.partial | &readable.partial,
        source_digest: options.source_code.map(acceptance::sha256_hex),
    };

    let mut findings = compare(snapshots, &context);
    if let Some(worst_case) = interpretation::worst_case(snapshots, &mut sensitive) {
        let possible = compare(worst_case.as_ref(), &context);
        findings.extend(only_in_worst_case(possible, &findings));
    }
    findings.extend(guardrails::examine(snapshots, &context, &mut readable.assumptions));
    findings.extend(readable.findings);
    findings.extend(change.unexamined.iter().map(RawFinding::from));
    let losses = change.possible_losses.iter().map(RawFinding::from);
    findings.extend(losses.map(|finding| RawFinding { kind: Kind::Lost, ..finding }));
    findings.sort_by_key(|finding| finding.kind);

    let redactor = Redactor::new(change, &sensitive);
    let assumptions = change.assumptions.iter().chain(&readable.assumptions);
    Review {
        findings: findings.iter().map(|raw| Finding::new(raw, &context, &redactor)).collect(),
        assumptions: assumptions.map(|text| redactor.prose(text)).collect(),
        redactor,
    }
}

/// Compares two snapshots in which every policy is known.
fn compare(snapshots: Versions<&Snapshot>, context: &Context<'_>) -> Vec<RawFinding> {
    let escalations = administrators::examine(snapshots, context.options);
    let mut findings = escalations.findings.clone();
    let new_administrators: BTreeSet<_> = findings
        .iter()
        .filter(|finding| finding.kind == Kind::Administrator)
        .map(|finding| finding.principal.clone())
        .collect();

    for accounts in snapshots.accounts() {
        findings.extend(resources::examine(accounts, context));
        findings.extend(identities::examine(accounts, context));
    }
    workloads::promote_code_changes(&mut findings, snapshots.after, &escalations);
    findings.extend(workloads::examine(snapshots, &escalations, context));
    indirect::promote(&mut findings, snapshots, &escalations.existing_administrators, context);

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
