//! Managed policies that forms refer to.

use tidegate_policy::aws_managed;

use crate::context::PageContext;

/// Expands a policy name to an ARN, preferring an AWS managed policy over the account's own.
pub(crate) fn policy_arn(ctx: &PageContext<'_>, input: &str) -> String {
    if input.starts_with("arn:") {
        return input.to_owned();
    }
    match aws_managed::all().iter().find(|policy| *policy.name == *input) {
        Some(policy) => {
            format!("arn:{}:iam::aws:policy{}{input}", ctx.viewer.partition, policy.path)
        }
        None => ctx.arn(&format!("policy/{input}")),
    }
}
