//! The table of the resource types that run as a role.

use std::{collections::BTreeMap, sync::LazyLock};

use serde::Deserialize;

use crate::accounts::attributes::{AttributePath, Patterns};

/// The contents of `data/workloads.yaml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Table {
    pub(super) other_types: OtherTypes,
    pub(super) types: BTreeMap<String, WorkloadType>,
}

/// Where one Terraform type names its roles.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WorkloadType {
    /// The service principal that runs its code.
    pub(super) service: String,
    /// The attribute with its own ARN, which is `arn` by default. `null` if it has none.
    #[serde(default = "default_arn_attribute")]
    pub(super) arn_attribute: Option<String>,
    /// The attributes with the name or ARN of a role.
    #[serde(default)]
    pub(super) roles: Vec<AttributePath>,
    /// The attributes with the name or ARN of an instance profile.
    #[serde(default)]
    pub(super) instance_profiles: Vec<AttributePath>,
    /// The blocks that refer to a launch template, or the attribute that names a launch
    /// configuration. They count only if the resource has no instance profile of its own.
    #[serde(default)]
    pub(super) launch_templates: Vec<AttributePath>,
    /// The attributes that refer to an ECS task definition.
    #[serde(default)]
    pub(super) task_definitions: Vec<AttributePath>,
    /// The names of the `setting` blocks whose `value` is a role, as in Elastic Beanstalk.
    #[serde(default)]
    pub(super) role_settings: Vec<String>,
    /// Like `role_settings`, for instance profiles.
    #[serde(default)]
    pub(super) instance_profile_settings: Vec<String>,
}

/// How the roles of a type without an entry are found, at any depth of its attributes.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OtherTypes {
    /// The attributes that pass a role if they have a role's ARN. In others, such as `principal`,
    /// the ARN has another meaning. Names are compared in lowercase.
    pub(super) role_attributes: Patterns,
    /// The attributes that are taken to pass a role even if their value is unknown.
    pub(super) unknown_role_attributes: Patterns,
    /// The attributes with an instance profile, or the blocks with its `arn` or `name`.
    pub(super) instance_profile_attributes: Patterns,
    /// The attributes that refer to an ECS task definition.
    pub(super) task_definition_attributes: Patterns,
    /// The maps and blocks that are skipped, because they mention roles without passing them.
    pub(super) ignored_attributes: Patterns,
    /// The types that are skipped for the same reason.
    pub(super) ignored_types: Patterns,
}

#[expect(clippy::unnecessary_wraps, reason = "serde requires the type of the field")]
fn default_arn_attribute() -> Option<String> {
    Some("arn".to_owned())
}

#[expect(clippy::expect_used, reason = "the file is compiled in, and the tests parse it")]
pub(super) static TABLE: LazyLock<Table> = LazyLock::new(|| {
    tidegate_yaml::from_str(include_str!("../../../data/workloads.yaml"))
        .expect("workloads.yaml is valid")
});
