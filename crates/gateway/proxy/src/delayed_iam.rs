//! The look-ups of IAM entities that other AWS services make, and that can miss a recent write.
//!
//! Tidegate reads instance profiles and the principals of a resource policy strongly. In
//! development mode, a request is also rejected if a delayed view lacks one of them, as on AWS.
//! The role and the IDs that a request uses always come from the strong read.

use std::{fmt::Debug, sync::Arc};

use tidegate_base::AccountId;
use tidegate_gateway_protocol::Error;
use tidegate_model::{AccountState, Rejection, trusted::find_missing_principal};
use tidegate_policy::{PolicyDocument, PolicyKind};

/// Finds an account in one view.
pub type AccountLookup<'a> = dyn Fn(AccountId) -> Option<Arc<AccountState>> + 'a;

/// A look-up for a client's request.
#[derive(Debug)]
pub struct IamLookup<'a> {
    /// The request's ID.
    pub request_id: &'a str,
    /// The ARNs of the instance profiles, or of the resource whose policy is written.
    pub resources: Vec<String>,
}

/// IAM as the clients of a development cluster's node see it. The node is in this process.
pub trait DelayedIam: Debug + Send + Sync {
    /// Returns true if the node reports the writes that each request depends on.
    fn finds_races(&self) -> bool;

    /// Runs `check` on the view that the request sees, if that can lack a write.
    fn check(
        &self,
        lookup: IamLookup<'_>,
        check: &dyn Fn(&AccountLookup<'_>) -> Result<(), Error>,
    ) -> Result<(), Error>;
}

/// Fails if the `policy` for the resource `arn` names a user or role that has not propagated to the
/// request yet. `reject` converts the registry's message to the service's error.
pub(crate) fn check_delayed_principals(
    iam: Option<&dyn DelayedIam>,
    request_id: &str,
    arn: &str,
    policy: &str,
    reject: impl Fn(&str) -> Error,
) -> Result<(), Error> {
    let Some(iam) = iam else { return Ok(()) };
    // The registry rejects a malformed policy.
    let Ok(policy) = PolicyDocument::parse(policy, PolicyKind::Resource) else { return Ok(()) };
    let lookup = IamLookup { request_id, resources: vec![arn.to_owned()] };
    iam.check(lookup, &|find_account| match find_missing_principal(&policy, find_account) {
        Some(name) => Err(reject(&Rejection::invalid_principal("AWS", name).message)),
        None => Ok(()),
    })
}
