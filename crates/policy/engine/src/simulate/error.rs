//! Simulation errors.

use crate::{ActionError, Exhausted, PolicyError};

/// The reason why a simulation failed. No partial results are returned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SimulationError {
    /// A required list or string is empty.
    #[error("`{0}` must not be empty")]
    Empty(String),
    /// The simulation exceeded its work limit or was cancelled.
    #[error(transparent)]
    Exhausted(#[from] Exhausted),
    /// A parameter has too many items.
    #[error("`{name}` has {found} items, but the maximum is {max}")]
    TooMany {
        /// The parameter name.
        name: &'static str,
        found: usize,
        max: usize,
    },
    /// `MaxItems` is out of range.
    #[error("`MaxItems` must be between 1 and 1000, but is {0}")]
    MaxItems(i64),
    /// The parameter belongs to a different operation.
    #[error("`{0}` is not supported by this operation")]
    UnsupportedParameter(&'static str),
    /// An action is invalid or contains a wildcard.
    #[error(transparent)]
    Action(#[from] ActionError),
    /// A resource is invalid.
    #[error("invalid resource `{0}`: expected `*` or an ARN of at most 2048 characters")]
    Resource(String),
    /// `ResourceOwner` is invalid.
    #[error("invalid resource owner `{0}`: expected an account ID or an account's root ARN")]
    Owner(String),
    /// `CallerArn` is invalid.
    #[error("invalid caller `{0}`: expected the ARN of a user, role or group")]
    Caller(String),
    /// A resource-based policy needs a caller to match its principals against.
    #[error("`CallerArn` is required when `ResourcePolicy` is specified")]
    CallerRequired,
    /// Role trust policies cannot be simulated as resource-based policies.
    #[error("cannot simulate a `ResourcePolicy` for the role `{0}`")]
    ResourcePolicyOnRole(String),
    /// A context key name is malformed or repeated.
    #[error("invalid or duplicate context key `{0}`: expected a unique `service:name`")]
    ContextKey(String),
    /// A context key has an unknown type.
    #[error(
        "invalid type `{found}` for context key `{key}`: expected string, numeric, boolean, ip, \
         binary or date, optionally followed by `List`"
    )]
    ContextType { key: String, found: String },
    /// A single-valued context key does not have exactly one value.
    #[error("context key `{key}` has {found} values, but its type requires exactly one")]
    ContextValues { key: String, found: usize },
    /// A value does not match its context key's type.
    #[error("value `{value}` for context key `{key}` is not a valid {expected}")]
    ContextValue { key: String, value: String, expected: &'static str },
    /// `ResourceHandlingOption` is unknown.
    #[error("invalid resource handling option `{0}`")]
    HandlingOption(String),
    /// A resource that the `ResourceHandlingOption` requires is missing.
    #[error("resource handling option `{option}` requires a resource of type {needed}")]
    MissingHandlingResource {
        option: String,
        /// The missing resource type.
        needed: &'static str,
    },
    /// An exclusion is ambiguous or invalid.
    #[error(
        "item {0} of `PolicyExclusionList` must specify exactly one valid policy or policy type"
    )]
    Exclusion(usize),
    /// The pagination marker came from a different request.
    #[error("`Marker` is not valid for this request")]
    Marker,
    /// A policy could not be parsed to extract its condition keys.
    #[error("`{parameter}` is not a valid policy: {source}")]
    InvalidPolicy {
        /// The input parameter, such as `PolicyInputList.1`.
        parameter: String,
        source: Box<PolicyError>,
    },
    /// A policy could not be parsed for evaluation.
    #[error("cannot evaluate `{parameter}`: {source}")]
    Malformed {
        /// The input parameter, such as `PolicyInputList.1`.
        parameter: String,
        source: Box<PolicyError>,
    },
}

impl SimulationError {
    /// Returns AWS's error code: `PolicyEvaluation` if an input policy cannot be evaluated, and
    /// `InvalidInput` otherwise.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Malformed { .. } => "PolicyEvaluation",
            _ => "InvalidInput",
        }
    }
}
