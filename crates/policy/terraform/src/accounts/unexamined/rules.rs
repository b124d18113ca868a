//! The table of resource types and attributes that can affect access without being modeled.

use std::{collections::BTreeMap, sync::LazyLock};

use serde::Deserialize;

use crate::accounts::attributes::Patterns;

/// The contents of `data/unexamined.yaml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Rules {
    /// Types for which any change can widen access, including a deletion.
    pub(super) access_control_types: Patterns,
    /// Exceptions to `access_control_types`.
    pub(super) harmless_types: Patterns,
    /// Types that issue credentials for a user.
    pub(super) credential_types: Patterns,
    /// Types that grant access without a policy.
    pub(super) grant_types: Patterns,
    /// Types that can create any other resource.
    pub(super) template_types: Patterns,
    /// Attributes that hold an IAM policy, except in `other_policy_types`.
    pub(super) policy_attributes: Patterns,
    /// Types whose policies are in another language.
    pub(super) other_policy_types: Patterns,
    /// The canned S3 ACLs that grant nothing to outsiders.
    pub(super) private_acls: Patterns,
    /// Attributes that have no effect on what a resource grants.
    pub(super) incidental_attributes: Patterns,
    /// By type, a block that has an IAM policy and can be unknown as a whole.
    pub(super) policy_blocks: BTreeMap<String, String>,
}

#[expect(clippy::expect_used, reason = "the file is compiled in, and the tests parse it")]
pub(super) static RULES: LazyLock<Rules> = LazyLock::new(|| {
    tidegate_yaml::from_str(include_str!("../../../data/unexamined.yaml"))
        .expect("unexamined.yaml is valid")
});
