//! An engine for the AWS IAM policy language: parsing, validation, evaluation and explanation.
//!
//! A policy is parsed once into validated types, then compiled into an immutable form that is
//! shared through an `Arc`. Evaluation is a pure function of its arguments: it takes no locks,
//! reads no clock and uses no randomness.
//!
//! | Step | API | Cost |
//! |--|--|--|
//! | Parse and validate | [`PolicyDocument::parse`] | One pass over the text; errors include line and column |
//! | Compile | [`CompiledPolicy::compile`] | Indexes action and resource prefixes |
//! | Compose | [`ComposedPolicies::new`] | Builds one reusable index over a principal's policies |
//! | Evaluate | [`authorize`], [`ComposedPolicies::authorize`], [`ComposedPolicies::effect`] | Visits only candidate statements; does not allocate |
//! | Explain | [`explain()`] | Visits every statement that matches the action |
//! | Plan | [`plan::plan`] | Visits every statement that matches the action |
//! | Simulate | [`simulate::custom`], [`simulate::principal`] | One evaluation and statement scan per action and resource |
//!
//! Linting, reachability analysis and policy test files are in `tidegate-policy-analysis`.
//!
//! # Invariants
//!
//! Property tests in `tests/evaluation/theorems.rs` check that:
//!
//! - An explicit deny always wins, order is irrelevant, and adding an allow never removes access.
//! - Requests are denied by default, except for the account root user.
//! - Permissions boundaries, session policies, VPC endpoint policies, service control policies
//!   (SCPs), resource control policies (RCPs) and additional organization levels only restrict
//!   access.
//! - Organization policies do not affect service-linked roles. SCPs do restrict the root user.
//! - Cross-account access needs an allow in both the resource-based and identity-based policies.
//! - `NotPrincipal` exempts only principals that `Principal` would match.
//! - Unknown keys and unparsable values never grant access, and the request context cannot override
//!   the principal's keys.
//! - Printing and reparsing a policy preserves it.
//!
//! Every evaluation path must also agree, on the effect and the denying policy type, with an
//! independent reference evaluator (`tests/evaluation/oracle.rs`). Injected bugs
//! (`injected_bugs.rs`) verify that the tests catch mistakes.
//!
//! # Behavior that AWS does not document
//!
//! - A comparison with an unparsable value on either side is indeterminate: an allow does not
//!   apply, but a deny does. An unresolved policy variable is different. It matches nothing, as AWS
//!   documents, except that in `NotResource` it prevents the statement from allowing.
//! - If several policy types deny, the first in AWS's evaluation order is reported: RCP, SCP,
//!   endpoint, resource, identity, boundary, session.
//! - A resource in the caller's account has the caller's organization path unless [`ResourceFacts`]
//!   specifies one.
//! - Policy variables before the fifth colon of a resource ARN are rejected, except for the
//!   principal and resource account IDs, which an AWS managed policy uses there.
//! - Decisions recorded from AWS (`testdata/measured-decisions.jsonl`) take precedence. However, a
//!   deny that matches literally applies even if AWS's simulator would skip it.
//! - An IPv4-mapped IPv6 address (`::ffff:10.1.2.3`) is treated as the IPv4 address.
//! - SCPs may use the full policy language, as AWS has allowed since 2025.
//!
//! # Example
//!
//! ```
//! use std::sync::Arc;
//! use tidegate_policy::*;
//!
//! let text = r#"{"Version": "2012-10-17", "Statement": {
//!     "Sid": "Photos", "Effect": "Allow", "Action": "s3:Get*",
//!     "Resource": "arn:aws:s3:::photos/${aws:username}/*"}}"#;
//! let document = PolicyDocument::parse(text, PolicyKind::Identity)?;
//! let source = PolicySource::Managed(Arn::parse("arn:aws:iam::123456789012:policy/photos")?);
//! let policy = Arc::new(CompiledPolicy::compile(source, &document));
//! let set = PolicySet { identity: vec![policy], ..PolicySet::default() };
//!
//! let principal = Principal::user("123456789012".parse()?, "/", "ada", "AIDA1234567890EXAMPLE");
//! let action = Action::parse("s3:GetObject")?;
//! let context = Context::default();
//! let own = Request::new(&principal, &action, "arn:aws:s3:::photos/ada/cat.jpg", &context);
//! assert_eq!(authorize(&set, &own).effect, Effect::Allow);
//!
//! let other = Request::new(&principal, &action, "arn:aws:s3:::photos/bob/dog.jpg", &context);
//! let explanation = explain(&set, &other);
//! assert_eq!(explanation.decision.effect, Effect::ImplicitDeny);
//! // The explanation names the statement that came closest to matching.
//! assert!(explanation.to_string().contains("`Photos`"));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#[cfg(test)]
extern crate self as tidegate_policy;

// Core types.
mod action;
mod budget;
mod context;
pub mod global_keys;
pub mod iam_arn;
mod organization;
mod principal;
mod provider_claims;
mod request;
mod session;
mod source;

// Parsing and printing.
pub mod aws;
mod document;
mod error;
mod json;
mod lint_code;
mod operator;
mod parse;
mod principal_names;
mod print;
mod referenced_keys;

// Compiled representation.
mod action_matcher;
mod base64;
mod compile;
mod condition;
mod gram_map;
mod index;
mod key;
mod network;
mod prefix_map;
mod principal_element;
mod rules;
mod statement;
mod template;
mod truth;
mod wildcard;

// Evaluation, explanation and simulation.
pub mod aws_managed;
pub mod catalog;
mod combine;
mod composed;
mod decide;
pub mod explain;
mod grantees;
mod grants;
mod guardrails;
mod injected_bugs;
pub mod internals;
mod logic;
pub mod plan;
mod policy_set;
pub mod resource_control;
pub mod simulate;
mod type_results;
mod typo;
mod unknown_keys;

pub use action::{Action, ActionError};
pub use budget::{Budget, Exhausted, WorkLimit};
pub use compile::CompiledPolicy;
pub use composed::ComposedPolicies;
pub use context::{Assumption, Context, TagKeyCase, UnknownKeys, Value};
pub use decide::{Decision, Effect, StatementRef, authorize};
pub use document::{
    ActionBlock, ConditionEntry, PolicyDocument, PolicyKind, PrincipalBlock, PrincipalPair,
    ResourceBlock, Span, Statement, StatementEffect, Version,
};
pub use error::PolicyError;
pub use explain::{Explanation, explain};
pub use grants::grants_service;
pub use guardrails::Guardrails;
pub use lint_code::{LintCode, LintLevel};
pub use operator::Operator;
pub use organization::Organization;
pub use policy_set::{PolicySet, with_rcp_full_access};
pub use principal::{Principal, PrincipalKind};
pub use principal_names::{expand_account_principals, rename_principals};
pub use provider_claims::ProviderClaims;
pub use request::{Request, ResourceFacts, implied_resource};
pub use session::SessionContext;
pub use source::{PolicySource, PolicyType};
pub use tidegate_base::{AccountId, Arn, UnixMillis};
pub use wildcard::wildcard_matches;
