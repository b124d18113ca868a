//! Reviews a proposed change: what it grants, and what it takes away (ADR 49).
//!
//! | module | purpose |
//! |--|--|
//! | `reading`, `unreadable` | snapshots in which every policy is known |
//! | `resources`, `identities`, `guardrails` | the statements that gain or lose a request |
//! | `administrators` | new or wider ways to administrator access |
//! | `indirect` | new access for roles that outsiders can assume |
//! | `finding`, `redact` | the results, in a form that is safe to print |
//!
//! # Invariants
//!
//! - Equal snapshots have no finding, whatever they allow or lack.
//! - A statement is left out only if the prover shows that it changes no decision.
//! - All text in a [`Finding`], other than its addresses, has passed through the [`Redactor`].

use std::collections::BTreeSet;

use tidegate_base::UnixMillis;

use crate::snapshot::Snapshot;

mod administrators;
mod change;
mod draft;
mod finding;
mod guardrails;
mod identities;
mod indirect;
mod placeholders;
mod reading;
mod redact;
mod resources;
mod statements;
mod unreadable;

pub use change::{Change, DisabledPublicAccessBlock, Origin, UnexaminedChange, UnplacedPolicy};
pub use draft::Kind;
pub use finding::{Acceptance, Finding, ListedStatement};
pub use placeholders::{PlaceholderKind, Placeholders, UNKNOWN_ACCOUNT};
pub use redact::Redactor;
pub use statements::Edit;

use draft::Draft;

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
    let literal = [&change.before, &change.after].map(|s| reading::literal(s, &mut sensitive));
    let mut known = unreadable::remove(&literal, &sensitive);
    let partial = &change.partial | &known.partial;
    let mut drafts = examine(change, &known.snapshots, &partial, now);
    if let Some(widest) = reading::widest(&known.snapshots, &mut sensitive) {
        let mut possible = examine(change, &widest, &partial, now);
        possible.retain(|new| {
            let is_like = |d: &Draft| (d.kind == new.kind || d.is_open) && d.key() == new.key();
            new.kind <= Kind::Unknown && !drafts.iter().any(is_like)
        });
        drafts.extend(possible.into_iter().map(|mut draft| {
            // These statements were rewritten, so only their locations are reported.
            draft.slots.extend(draft.entries.drain(..).map(|entry| entry.slot));
            draft.undecided()
        }));
    }
    drafts.extend(guardrails::examine(change, &known.snapshots, &mut known.assumptions));
    drafts.extend(known.drafts);
    drafts.extend(change.unexamined.iter().map(Draft::from));
    drafts.sort_by_key(|draft| draft.kind);
    let redactor = Redactor::new(change, &sensitive);
    let assumptions = change.assumptions.iter().chain(&known.assumptions);
    Review {
        findings: drafts.iter().map(|draft| Finding::new(draft, change, &redactor)).collect(),
        assumptions: assumptions.map(|text| redactor.prose(text)).collect(),
        redactor,
    }
}

/// Compares two snapshots in which every policy is known.
fn examine(
    change: &Change,
    snapshots: &[Snapshot; 2],
    partial: &BTreeSet<String>,
    now: UnixMillis,
) -> Vec<Draft> {
    let (mut drafts, administrators) = administrators::examine(snapshots, now);
    let gained = drafts.iter().filter(|draft| draft.kind == Kind::Administrator);
    let gained: BTreeSet<_> = gained.map(|draft| draft.principal.clone()).collect();
    for accounts in statements::account_pairs(snapshots) {
        drafts.extend(resources::examine(accounts, &change.buckets));
        drafts.extend(identities::examine(accounts, partial));
    }
    indirect::promote(&mut drafts, snapshots, &administrators);
    // The finding for an administrator already lists its statements.
    drafts.retain(|d| {
        d.kind != Kind::Access || d.resource.is_some() || !gained.contains(&d.principal)
    });
    drafts
}
