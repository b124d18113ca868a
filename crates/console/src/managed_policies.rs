//! The managed policies that forms offer or name.

use tidegate_policy::aws_managed;

use crate::visit::Visit;

/// The policies of AWS that a new user is offered: each one's field, name and label.
pub(crate) const FIRST_POLICIES: [(&str, &str, &str); 2] = [
    (
        "may_log_in",
        "SignInLocalDevelopmentAccess",
        "May use aws login (SignInLocalDevelopmentAccess)",
    ),
    ("may_read", "IAMReadOnlyAccess", "May read IAM (IAMReadOnlyAccess)"),
];

/// Completes the bare name of a policy: to AWS's policy of that name, or else to the account's.
pub(crate) fn policy_arn(visit: &Visit<'_>, typed: &str) -> String {
    if typed.starts_with("arn:") {
        return typed.to_owned();
    }
    match aws_managed::all().iter().find(|policy| *policy.name == *typed) {
        Some(policy) => {
            format!("arn:{}:iam::aws:policy{}{typed}", visit.viewer.partition, policy.path)
        }
        None => visit.arn(&format!("policy/{typed}")),
    }
}
