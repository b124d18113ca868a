//! Static analysis of IAM policies. Nothing here is on the authorization path.
//!
//! | task | entry point |
//! |--|--|
//! | lint a policy and apply suggested fixes | [`lint()`], [`lint_text`], [`apply_fixes`] |
//! | lint a policy as AWS's `ValidatePolicy` does | [`validation::validate`] |
//! | find the conditions under which a request is allowed | [`reachability::evaluate_symbolic`] |
//! | find who can perform an action | [`reachability::who_can`] |
//! | list what a principal can do | [`reachability::what_can`] |
//! | find access granted outside an account | [`reachability::external_access`] |
//! | compare two versions of a policy | [`reachability::compare`] |
//! | find privilege escalation paths | [`escalation::search()`] |
//! | review a proposed change | [`review::review`] |
//! | find the logged calls that a change denies | [`trail::Replayer`] |
//! | describe the accounts to analyze | [`snapshot::Snapshot`] |
//! | read a copy of an AWS organization | [`export::OrganizationExport`] |
//! | run IAM Access Analyzer's custom policy checks | [`checks`] |
//! | run a policy test file | [`cases::run`] |
//!
//! Analysis works on the evaluator's own compiled statements ([`tidegate_policy::internals`]), so
//! both interpret a policy the same way.
//!
//! # Invariants
//!
//! Each is a property test in `src/tests`:
//! - a symbolic result agrees with [`tidegate_policy::authorize`] on every concrete request;
//! - no request contradicts a result that is reported as proved;
//! - a fix that claims to preserve a policy's meaning changes no decision.

pub mod cases;
pub mod checks;
pub mod escalation;
pub mod export;
mod glob;
mod lint;
mod names;
pub mod reachability;
pub mod resource_actions;
pub mod review;
pub mod service_control;
mod shared_providers;
pub mod snapshot;
pub mod trail;
mod used_keys;

pub use lint::{
    AppliedFix, Finding, Fix, FixedPolicy, LintCode, LintLevel, apply_fixes, apply_fixes_with,
    lint, lint_text, lint_text_with, validation,
};
pub use names::{NameError, NameValidator};

#[cfg(test)]
mod tests;
