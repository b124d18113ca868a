//! Several writes to one account that take effect together or not at all.

use std::fmt;

use serde_json::Value;
use tidegate_proto::{
    change::v1::{ApplyChangeSetRequest, Precondition, Step},
    common::v1::ResponseMetadata,
};
use tonic::Status;

use crate::{CallError, Client};

/// Maximum number of steps in a [`ChangeSet`]. A node rejects more with `TOO_LARGE`.
pub const CHANGE_SET_STEPS_MAX: usize = 1_000;
/// Maximum size of an encoded [`ChangeSet`]. A node rejects more with `TOO_LARGE`.
pub const CHANGE_SET_BYTES_MAX: usize = 3 << 20;

/// An ordered list of writes to the caller's account, for [`Client::apply_change_set`].
///
/// ```no_run
/// # async fn example(client: tidegate_client::Client) -> Result<(), tidegate_client::CallError> {
/// use serde_json::json;
///
/// let mut set = tidegate_client::ChangeSet::new();
/// set.step("CreateUser", json!({"UserName": "ada"}))
///     .step("AddUserToGroup", json!({"UserName": "ada", "GroupName": "developers"}));
/// let applied = client.apply_change_set(&set).await?;
/// println!("applied at revision {}", applied.metadata.revision);
/// # Ok(()) }
/// ```
#[derive(Clone, Default)]
pub struct ChangeSet {
    request: ApplyChangeSetRequest,
}

impl ChangeSet {
    /// Creates a set without steps.
    pub fn new() -> Self {
        Self::default()
    }

    /// Appends a write. `parameters` is AWS's input for an IAM operation, and the request message
    /// as protobuf JSON for one of Tidegate's own.
    #[expect(clippy::needless_pass_by_value, reason = "callers pass the result of `json!`")]
    pub fn step(&mut self, operation: &str, parameters: Value) -> &mut Self {
        let step = Step { operation: operation.to_owned(), parameters: parameters.to_string() };
        self.request.steps.push(step);
        self
    }

    /// Requires that the entity `arn` has this revision before the first step. Revision 0 requires
    /// that it does not exist.
    pub fn require(&mut self, arn: &str, revision: u64) -> &mut Self {
        self.request.preconditions.push(Precondition { arn: arn.to_owned(), revision });
        self
    }

    /// Selects a dry run, which authorizes and evaluates the steps but changes nothing.
    pub fn dry_run(&mut self, is_dry_run: bool) -> &mut Self {
        self.request.dry_run = is_dry_run;
        self
    }

    /// Sets the idempotency key. Without one, each [`Client::apply_change_set`] generates its own.
    pub fn request_id(&mut self, id: &str) -> &mut Self {
        id.clone_into(&mut self.request.request_id);
        self
    }

    /// Returns the number of steps.
    pub fn len(&self) -> usize {
        self.request.steps.len()
    }

    /// Returns whether the set has no steps. A node rejects such a set.
    pub fn is_empty(&self) -> bool {
        self.request.steps.is_empty()
    }

    /// Returns the operation of the step with this index, such as that of [`CallError::step`].
    pub fn operation(&self, index: usize) -> Option<&str> {
        self.request.steps.get(index).map(|step| step.operation.as_str())
    }

    /// Returns the request, for a caller that sends it itself.
    pub fn into_request(self) -> ApplyChangeSetRequest {
        self.request
    }
}

impl fmt::Debug for ChangeSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The parameters can contain passwords.
        let operations: Vec<_> = self.request.steps.iter().map(|step| &step.operation).collect();
        f.debug_struct("ChangeSet").field("operations", &operations).finish_non_exhaustive()
    }
}

/// The result of a [`ChangeSet`].
#[derive(Clone, PartialEq)]
pub struct AppliedChangeSet {
    /// The output of each step, in the form of its input.
    pub outputs: Vec<Value>,
    /// The token, request ID and revision of the whole set. A dry run has no token or revision.
    pub metadata: ResponseMetadata,
}

impl fmt::Debug for AppliedChangeSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The outputs can contain secret access keys.
        f.debug_struct("AppliedChangeSet").field("metadata", &self.metadata).finish_non_exhaustive()
    }
}

impl Client {
    /// Applies all steps of `set` or none. Like [`Client::send`], it retries under one request ID
    /// and records the consistency token in the session.
    ///
    /// # Errors
    ///
    /// If a step is rejected, the error has that step's reason, and [`CallError::step`] returns its
    /// index. [`CallError::precondition`] does the same for a precondition.
    pub async fn apply_change_set(&self, set: &ChangeSet) -> Result<AppliedChangeSet, CallError> {
        let response = self.send(&set.request).await?;
        let outputs = response.results.iter().map(|result| serde_json::from_str(&result.output));
        let outputs = outputs.collect::<Result<Vec<Value>, _>>().map_err(|error| {
            let status = Status::internal(format!("a step's output is not valid JSON: {error}"));
            CallError::from_status(status).with_history(1, true)
        })?;
        Ok(AppliedChangeSet { outputs, metadata: response.metadata.unwrap_or_default() })
    }
}
