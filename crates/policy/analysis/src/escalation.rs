//! Finds privilege escalation paths: sequences of API calls by which a principal becomes an
//! administrator, or gains some other access (ADR 41).
//!
//! | module | purpose |
//! |--|--|
//! | `world` | entities, credentials, and the effect of a change on them |
//! | `permit` | whether a caller can make one call, and with which values |
//! | `steps` | the hops and changes that are possible with given credentials |
//! | `search` | an upper bound that proves "no path", and the search for a shortest path |
//! | `surface`, `widening` | the statements that all paths consist of, and how they became wider |
//!
//! # Terms
//!
//! - An *entity* is a user, role, group or policy. An *identity* is a user or role with the
//!   attributes of one set of credentials. The attacker *holds* the identities that it obtained.
//! - A *step* is one API call. A *hop* is a step, or a few, that obtains another identity. A *move*
//!   is one that changes an entity. A *form* of an entity is its state after some changes.
//! - A *guess* is an assumption about something that the input does not show.
//! - All loops charge their work to a meter, and end early once it is used up.
//!
//! # Invariants
//!
//! - The evaluator has allowed every step as a concrete request, after the steps before it.
//! - [`Outcome::NoPath`] holds for any number of changes, and is never reported if a limit, an
//!   unreadable policy or a call that is not a step left something unexamined.

mod call;
mod engine;
mod input;
mod permit;
mod report;
mod search;
mod services;
mod steps;
mod surface;
mod widening;
mod world;

pub use call::{ALLOW_ALL, Call, Tags};
pub use input::{Goal, Options};
pub use report::{
    Condition, ConditionKind, ContextValue, Entrance, Finding, Limit, NotExamined, Outcome, Path,
    Report, StartKind, StatementId, Step,
};
pub use search::{UnchangedPaths, admits_anyone, search, search_with_progress, unchanged_paths};
pub use services::{ServiceStep, service_steps};
pub use surface::AttackSurface;
pub(crate) use surface::Rule;
pub use widening::{Widening, widenings};
pub use world::STEP_ACTIONS;

/// The name of what a path creates, unless a policy requires another.
const NEW_NAME: &str = "escalation";

#[cfg(test)]
mod tests;
