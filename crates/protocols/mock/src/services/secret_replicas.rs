//! Keeps the replicas of a secret from evading its policy.

use tidegate_gateway_protocol::Error;

use super::value::Value;

/// Fails if the policy of a secret with replicas has a `Deny` statement. The replicas do not get
/// the policy, so reading one would evade the statement.
pub fn check_policy(policy: &str) -> Result<(), Error> {
    if only_allows(policy) {
        return Ok(());
    }
    let message = "A secret cannot have both replicas and a policy with a Deny statement, because \
        the gateway does not replicate the policy.";
    Err(Error::service(400, "InvalidRequestException", message))
}

/// Returns whether a policy is well formed, and all its statements have the effect `Allow`.
fn only_allows(policy: &str) -> bool {
    let Ok(policy) = Value::parse(policy.as_bytes()) else { return false };
    let Ok(one_or_many) = policy.required("Statement") else { return false };
    let statements = one_or_many.list().unwrap_or(std::slice::from_ref(one_or_many));
    statements
        .iter()
        .all(|statement| matches!(statement.optional_text("Effect"), Ok(Some("Allow"))))
}

/// Returns whether the body of a `DescribeSecret` response lists replicas.
pub fn exist(description: &[u8]) -> Result<bool, Error> {
    let description = Value::parse(description)?;
    Ok(description.member("ReplicationStatus")?.is_some_and(|replicas| !replicas.is_empty()))
}
