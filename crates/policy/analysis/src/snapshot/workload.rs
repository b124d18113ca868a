//! Resources whose code runs as a role.

use std::collections::BTreeSet;

/// A resource whose code runs as a role, such as a Lambda function or an EC2 instance.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Workload {
    /// The service principal that assumes the roles, such as `lambda.amazonaws.com`.
    pub service: String,
    /// The ARNs of all roles that it runs as. An ECS task has two, and an instance can have none.
    pub roles: BTreeSet<String>,
}
