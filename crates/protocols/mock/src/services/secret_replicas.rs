//! Keeps the replicas of a secret from evading its policy.

use tidegate_gateway_protocol::Error;

use super::value::Value;

/// Fails if the policy of a secret with replicas has a `Deny` statement. The replicas do not get
/// the policy, so reading one would evade the statement.
pub fn check_policy(policy: &str) -> Result<(), Error> {
    let only_allows = || -> Result<bool, Error> {
        let policy = Value::parse(policy.as_bytes())?;
        let statement = policy.required("Statement")?;
        let statements = statement.list().unwrap_or(std::slice::from_ref(statement));
        Ok(statements.iter().all(|s| matches!(s.optional_text("Effect"), Ok(Some("Allow")))))
    };
    if matches!(only_allows(), Ok(true)) {
        return Ok(());
    }
    let message = "A secret cannot have both replicas and a policy with a Deny statement, because \
        the gateway does not replicate the policy.";
    Err(Error::service(400, "InvalidRequestException", message))
}

/// Returns whether the body of a `DescribeSecret` response lists replicas.
pub fn exist(description: &[u8]) -> Result<bool, Error> {
    let description = Value::parse(description)?;
    Ok(description.member("ReplicationStatus")?.is_some_and(|replicas| !replicas.is_empty()))
}
