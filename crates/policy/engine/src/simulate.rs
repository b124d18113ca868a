//! Policy simulation: AWS's `SimulateCustomPolicy`, `SimulatePrincipalPolicy`,
//! `GetContextKeysForCustomPolicy` and `GetContextKeysForPrincipalPolicy`.
//!
//! [`SimulationRequest`] and [`SimulationResponse`] mirror AWS's shapes and serialize with AWS's
//! names. A simulation calls [`crate::authorize`] for each pair of action and resource, and
//! collects the details.
//!
//! # Behavior
//!
//! - There is one result per action, with a nested result for each resource ARN. The outer result
//!   has the most restrictive decision, the statements and details of the resources with that
//!   decision, and all missing keys. Its resource name is the single resource, or else the ARN
//!   format of the resource type that all resources share, or else `*`.
//! - If any statement denies, only denies are listed. Otherwise, allows from identity-based and
//!   resource-based policies are listed, even if another policy type implicitly denies. Boundary
//!   and organization results have their own detail fields.
//! - As in AWS, a statement's position starts after the `[`, after the previous statement, or after
//!   the `{` of a statement that is not in a list. It ends after the statement's `}`.
//! - Policy types are spelled as in AWS's responses (`IAM Policy`, `Resource Policy`,
//!   `Permissions Boundary Policy`), not as in its API model. `Service Control Policy` and the
//!   remaining names are Tidegate's.
//! - Context entries override keys derived from the caller and the resource. Without `CallerArn`,
//!   the caller has no keys and every resource is in the caller's account.
//! - A resource's owner is the account in its ARN, then `ResourceOwner`, then the caller's account.
//!   Cross-account rules apply only if there is a `ResourcePolicy`.
//! - A key is reported as missing if the request lacks it and it is referenced by a statement that
//!   matches the action, could match the resource and caller, and fails no condition whose keys are
//!   present.
//! - Unknown actions are evaluated like any other, because the catalog may be out of date and omits
//!   custom services.
//! - The caller can be a user, a role or a group, but not a session or the root user.
//!
//! ```
//! use tidegate_policy::simulate::{self, EvalDecision, SimulationRequest};
//!
//! let policy = r#"{"Version": "2012-10-17", "Statement": {
//!     "Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::${aws:username}/*"}}"#;
//! let request = SimulationRequest {
//!     policy_input_list: vec![policy.to_owned()],
//!     action_names: vec!["s3:GetObject".to_owned()],
//!     resource_arns: vec!["arn:aws:s3:::ada/cat.jpg".to_owned()],
//!     ..SimulationRequest::default()
//! };
//! let response = simulate::custom(&request)?;
//! let result = &response.evaluation_results[0];
//! assert_eq!(result.eval_decision, EvalDecision::ImplicitDeny);
//! assert_eq!(result.missing_context_values, ["aws:username"]);
//!
//! let caller_arn = Some("arn:aws:iam::123456789012:user/ada".to_owned());
//! let response = simulate::custom(&SimulationRequest { caller_arn, ..request })?;
//! let result = &response.evaluation_results[0];
//! assert_eq!(result.eval_decision, EvalDecision::Allowed);
//! assert_eq!(result.matched_statements[0].source_policy_id, "PolicyInputList.1");
//! # Ok::<(), tidegate_policy::simulate::SimulationError>(())
//! ```

mod aggregate;
mod caller;
mod entries;
mod error;
mod evaluate;
mod exclusion;
mod handling;
mod input;
mod keys;
mod page;
mod position;
mod request;
mod response;
mod simulation;

pub use error::SimulationError;
pub use keys::{context_keys, principal_context_keys};
pub use request::{
    ContextEntry, InlinePolicyIdentifier, OrganizationLevel, PolicyExclusion, SimulationRequest,
    SimulationSource,
};
pub use response::{
    BoundaryDetail, EvalDecision, EvaluationResult, MatchedStatement, OrganizationsDetail,
    Position, ResourceSpecificResult, SimulationResponse,
};

use crate::{AccountId, Budget, Guardrails};

/// Returns the guardrails for a resource of an account, or else of the caller's.
pub type GuardrailLookup<'f, 'g> = &'f dyn Fn(Option<AccountId>) -> Guardrails<'g>;

/// Simulates the policies in the request (`SimulateCustomPolicy`).
///
/// # Errors
///
/// Returns a [`SimulationError`] if the request or one of its policies is invalid.
pub fn custom(request: &SimulationRequest) -> Result<SimulationResponse, SimulationError> {
    custom_within(request, Budget::UNLIMITED)
}

/// Like [`custom`], but fails with [`SimulationError::Exhausted`] if `budget` runs out.
pub fn custom_within(
    request: &SimulationRequest,
    budget: Budget<'_>,
) -> Result<SimulationResponse, SimulationError> {
    let policies = input::custom(request)?;
    let caller = caller::resolve(request, None)?;
    simulation::Simulation::new(request, policies, &caller)?.run(&|_| Guardrails::default(), budget)
}

/// Simulates a principal's policies together with those in the request (`SimulatePrincipalPolicy`).
///
/// A boundary in the request replaces the principal's. Organization policies come from `source`.
/// Any of the principal's policies can be excluded.
///
/// # Errors
///
/// Returns a [`SimulationError`] if the request or one of its policies is invalid.
pub fn principal(
    request: &SimulationRequest,
    source: &SimulationSource,
) -> Result<SimulationResponse, SimulationError> {
    principal_within(request, source, &|_| Guardrails::default(), Budget::UNLIMITED)
}

/// Like [`principal`], but fails with [`SimulationError::Exhausted`] if `budget` runs out.
///
/// As in AWS, `guardrails` affect the decision and `OrganizationsDecisionDetail`, but their
/// statements and condition keys are not listed.
pub fn principal_within(
    request: &SimulationRequest,
    source: &SimulationSource,
    guardrails: GuardrailLookup<'_, '_>,
    budget: Budget<'_>,
) -> Result<SimulationResponse, SimulationError> {
    let policies = input::principal(request, source)?;
    let caller = caller::resolve(request, source.principal.as_ref())?;
    simulation::Simulation::new(request, policies, &caller)?.run(guardrails, budget)
}

#[cfg(test)]
mod tests;
