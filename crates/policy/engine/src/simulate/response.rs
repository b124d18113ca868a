//! Simulation response types, which mirror AWS's shapes.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::Effect;

/// AWS's `SimulatePolicyResponse`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct SimulationResponse {
    /// One result per action.
    pub evaluation_results: Vec<EvaluationResult>,
    /// Whether more results are available.
    pub is_truncated: bool,
    /// The pagination token for the next request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub marker: Option<String>,
}

/// A simulated decision, ordered from least to most restrictive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum EvalDecision {
    Allowed,
    ImplicitDeny,
    ExplicitDeny,
}

impl EvalDecision {
    /// Returns the decision as AWS spells it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Allowed => "allowed",
            Self::ImplicitDeny => "implicitDeny",
            Self::ExplicitDeny => "explicitDeny",
        }
    }
}

impl From<Effect> for EvalDecision {
    fn from(effect: Effect) -> Self {
        match effect {
            Effect::Allow => Self::Allowed,
            Effect::ImplicitDeny => Self::ImplicitDeny,
            Effect::ExplicitDeny => Self::ExplicitDeny,
        }
    }
}

/// The result for one action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct EvaluationResult {
    /// The action as spelled in the request.
    pub eval_action_name: String,
    /// The resource, or a pattern that covers all simulated resources.
    pub eval_resource_name: String,
    /// The most restrictive decision across the resources.
    pub eval_decision: EvalDecision,
    /// The statements that determined the decision.
    pub matched_statements: Vec<MatchedStatement>,
    /// Referenced condition keys that the request lacks, as spelled in the policies.
    pub missing_context_values: Vec<String>,
    /// The SCP result. `None` if no SCPs apply.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub organizations_decision_detail: Option<OrganizationsDetail>,
    /// The permissions boundary result. `None` if the principal has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub permissions_boundary_decision_detail: Option<BoundaryDetail>,
    /// The decision per policy type for cross-account access, and empty otherwise. `None` for the
    /// resource `*` and if SCPs deny the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub eval_decision_details: Option<BTreeMap<&'static str, EvalDecision>>,
    /// One result per resource ARN.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub resource_specific_results: Vec<ResourceSpecificResult>,
}

/// The result for one action on one resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ResourceSpecificResult {
    pub eval_resource_name: String,
    pub eval_resource_decision: EvalDecision,
    /// The statements that determined the decision.
    pub matched_statements: Vec<MatchedStatement>,
    /// Referenced condition keys that the request lacks.
    pub missing_context_values: Vec<String>,
    /// The decision per policy type. `None` for same-account access.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub eval_decision_details: Option<BTreeMap<&'static str, EvalDecision>>,
    /// The permissions boundary result. `None` if the principal has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub permissions_boundary_decision_detail: Option<BoundaryDetail>,
}

/// A statement that determined a decision.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct MatchedStatement {
    /// The input parameter (`PolicyInputList.1`, `ResourcePolicy`), a managed policy's name, or an
    /// inline policy's owner type, owner and name (`user_ada_photos`).
    pub source_policy_id: String,
    /// The policy type, such as `IAM Policy`, `Resource Policy` or `Permissions Boundary Policy`.
    pub source_policy_type: &'static str,
    /// The start of the statement in the policy text.
    pub start_position: Position,
    /// The end of the statement in the policy text.
    pub end_position: Position,
}

/// A position in a policy's text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Position {
    /// One-based line.
    pub line: usize,
    /// One-based column, in characters.
    pub column: usize,
}

/// The result of evaluating SCPs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct OrganizationsDetail {
    /// Whether every level allows and none denies.
    pub allowed_by_organizations: bool,
}

/// The result of evaluating a permissions boundary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct BoundaryDetail {
    /// Whether the boundary allows the action.
    pub allowed_by_permissions_boundary: bool,
}
