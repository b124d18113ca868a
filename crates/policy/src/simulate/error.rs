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
    #[error("`{name}` has {found}, more than {max}")]
    TooMany {
        /// The parameter name.
        name: &'static str,
        found: usize,
        max: usize,
    },
    /// `MaxItems` is out of range.
    #[error("`MaxItems` is {0}, not between 1 and 1000")]
    MaxItems(i64),
    /// The parameter belongs to a different operation.
    #[error("this simulation takes no `{0}`")]
    Foreign(&'static str),
    /// An action is invalid or contains a wildcard.
    #[error(transparent)]
    Action(#[from] ActionError),
    /// A resource is invalid.
    #[error("`{0}` is no resource: expected an ARN of at most 2048 characters, or `*`")]
    Resource(String),
    /// `ResourceOwner` is invalid.
    #[error("`{0}` is no resource owner: expected an account, or the ARN of its root")]
    Owner(String),
    /// `CallerArn` is invalid.
    #[error("`{0}` is no caller: expected the ARN of a user, a role or a group")]
    Caller(String),
    /// A resource-based policy needs a caller to match its principals against.
    #[error("a `ResourcePolicy` needs a `CallerArn`")]
    CallerNeeded,
    /// Role trust policies cannot be simulated as resource-based policies.
    #[error("a `ResourcePolicy` can't be simulated for the role `{0}`")]
    PolicyOfRole(String),
    /// A context key name is malformed or repeated.
    #[error("`{0}` is no condition key, or comes twice: expected `service:name`, once")]
    ContextKey(String),
    /// A context key has an unknown type.
    #[error(
        "`{found}` is no type of `{key}`: expected string, numeric, boolean, ip, binary or date, perhaps with `List`"
    )]
    ContextType { key: String, found: String },
    /// A single-valued context key does not have exactly one value.
    #[error("`{key}` has {found} values, and its type one")]
    ContextValues { key: String, found: usize },
    /// A value does not match its context key's type.
    #[error("`{value}`, a value of `{key}`, is not of the type {expected}")]
    ContextValue { key: String, value: String, expected: &'static str },
    /// `ResourceHandlingOption` is unknown.
    #[error("`{0}` is no resource handling option")]
    Handling(String),
    /// A resource that the `ResourceHandlingOption` requires is missing.
    #[error("the resource handling option `{option}` needs a resource of the type {needed}")]
    HandlingNeeds {
        option: String,
        /// The missing resource type.
        needed: &'static str,
    },
    /// An exclusion is ambiguous or invalid.
    #[error("item {0} of `PolicyExclusionList` names not just one policy or type of policies")]
    Exclusion(usize),
    /// The pagination marker came from a different request.
    #[error("the marker does not belong to this request")]
    Marker,
    /// A policy could not be parsed to extract its condition keys.
    #[error("`{parameter}` is no policy: {source}")]
    Unreadable {
        /// The input parameter, such as `PolicyInputList.1`.
        parameter: String,
        source: Box<PolicyError>,
    },
    /// A policy could not be parsed for evaluation.
    #[error("`{parameter}` can't be evaluated: {source}")]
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
