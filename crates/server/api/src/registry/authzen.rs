//! The `AuthZEN` operations. Their handler is [`crate::ops::authzen::evaluate`].

use super::operation;
use crate::operation::Operation;

/// Decides one request.
pub const ACCESS_EVALUATION: Operation = operation!(Tidegate, AccessEvaluation, Decision, Bearer);
/// Decides a batch.
pub const ACCESS_EVALUATIONS: Operation = operation!(Tidegate, AccessEvaluations, Decision, Bearer);

/// Every `AuthZEN` operation.
pub static OPERATIONS: &[Operation] = &[ACCESS_EVALUATION, ACCESS_EVALUATIONS];
