//! Symbolic policy analysis: under which conditions are requests allowed?
//!
//! Request condition keys have no value here, so results name the conditions that must be true.
//! Keys derived from the principal (its ARN, tags and organization) do have values. `Always` and
//! `Never` are always correct. `When` is conservative: its conditions may be jointly always true or
//! unsatisfiable.
//!
//! [`compare()`], [`external_access`] and [`who_can()`] also decide whether any request exists. The
//! answer is an [`Outcome`]: proved, refuted by a request that the evaluator confirms, or unknown.
//!
//! ```
//! use std::sync::Arc;
//! use tidegate_policy_analysis::reachability::*;
//! use tidegate_policy::*;
//!
//! let text = r#"{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "s3:Get*",
//!     "Resource": "arn:aws:s3:::photos/${aws:username}/*",
//!     "Condition": {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}}}"#;
//! let source = PolicySource::UserInline { user: "ada".into(), name: "photos".into() };
//! let document = PolicyDocument::parse(text, PolicyKind::Identity)?;
//! let policy = CompiledPolicy::compile(source, &document);
//! let set = PolicySet { identity: vec![Arc::new(policy)], ..PolicySet::default() };
//! let ada = Principal::user("123456789012".parse()?, "/", "ada", "AIDAEXAMPLE");
//!
//! let request = SymbolicRequest::new(&ada, "s3:GetObject", "arn:aws:s3:::photos/ada/*");
//! let decision = evaluate_symbolic(&set, &request);
//! assert_eq!(decision.verdict().to_string(), "when IpAddress aws:SourceIp `10.0.0.0/8`");
//!
//! let request = SymbolicRequest::new(&ada, "s3:GetObject", "arn:aws:s3:::photos/bob/*");
//! assert_eq!(evaluate_symbolic(&set, &request).verdict(), Verdict::Never);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

pub(crate) mod caller;
pub(crate) mod cells;
pub(crate) mod compare;
mod dimension;
pub(crate) mod documents;
pub(crate) mod external;
mod formula;
pub(crate) mod known;
pub(crate) mod prove;
mod references;
mod registered;
mod satisfy;
pub(crate) mod simplify;
pub(crate) mod symbolic;
pub(crate) mod values;
mod what_can;
pub(crate) mod who_can;
mod witness;

pub use caller::{Caller, CallerKind};
pub use compare::{
    AccessChange, AccessKind, CompareScope, Comparison, Coverage, Difference, DifferenceGroup,
    Loss, OrganizationComparison, SearchLimit, compare, compare_accounts,
    compare_accounts_with_progress, compare_as_each_kind, compare_organizations, compare_policies,
    compare_while, compare_with_resource_policy, isolate_policy,
};
pub use external::{
    Exposure, ExternalAccess, ExternalAccessReport, TrustZone, external_access, external_callers,
};
pub use formula::{Formula, Literal, Predicate};
pub use known::{KnownResource, Unknowns};
pub use prove::Outcome;
pub use registered::{Registered, StatementAccess};
pub use simplify::may_allow_action;
pub use symbolic::{StatementMatch, SymbolicDecision, SymbolicRequest, Verdict, evaluate_symbolic};
pub use what_can::{Grant, LevelAccess, ServiceAccess, WhatCan, what_can};
pub use who_can::{
    PrincipalAccess, Target, depends_on_resource_policy, who_can, who_can_in_organization,
    who_can_while,
};
pub(crate) use who_can::{allow_all_policy, foreign_set};
pub use witness::Witness;
