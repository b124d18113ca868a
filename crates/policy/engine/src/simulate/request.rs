//! Simulation request types, which mirror AWS's shapes.

use serde::{Deserialize, Serialize};

use crate::{PolicySet, Principal};

/// The parameters of `SimulateCustomPolicy` and `SimulatePrincipalPolicy`. The principal is passed
/// separately, as a [`SimulationSource`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, default)]
pub struct SimulationRequest {
    /// Identity policies, as text. A custom simulation needs one.
    pub policy_input_list: Vec<String>,
    /// The permissions boundary: at most one.
    pub permissions_boundary_policy_input_list: Vec<String>,
    /// SCPs by level, from the organization root to the account. Custom simulations only.
    pub ordered_organization_policy_input_list: Vec<OrganizationLevel>,
    /// The principal's policies to exclude. Principal simulations only.
    pub policy_exclusion_list: Vec<PolicyExclusion>,
    /// Actions such as `s3:GetObject`; at least one.
    pub action_names: Vec<String>,
    /// Resources, each by its ARN or as `*`; `*` by default.
    pub resource_arns: Vec<String>,
    /// The resource-based policy for all resources.
    pub resource_policy: Option<String>,
    /// The account ID or root ARN for resources whose ARN has no account. Defaults to the caller's.
    pub resource_owner: Option<String>,
    /// The ARN of the calling user, role or group.
    pub caller_arn: Option<String>,
    /// Condition keys with their values.
    pub context_entries: Vec<ContextEntry>,
    /// An EC2 scenario, which requires certain resource types.
    pub resource_handling_option: Option<String>,
    /// Page size, from 1 to 1,000. Defaults to 100.
    pub max_items: Option<i64>,
    /// The pagination token from the previous response.
    pub marker: Option<String>,
}

/// The service control policies of one level.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, default)]
pub struct OrganizationLevel {
    /// The policies, as text.
    pub service_control_policy_input_list: Vec<String>,
}

/// A condition key with its values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, default)]
pub struct ContextEntry {
    /// The key, `aws:SourceIp`.
    pub context_key_name: String,
    /// The values. Exactly one unless the type is a list.
    pub context_key_values: Vec<String>,
    /// `string`, `numeric`, `boolean`, `ip`, `binary`, `date`, or one of them with `List`. By
    /// default a `string`, or a `stringList` where there is not just one value.
    pub context_key_type: Option<String>,
}

/// A policy or policy type to exclude. Exactly one field must be set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, default)]
pub struct PolicyExclusion {
    /// `inline`, `aws-managed`, `user-managed`, `permission-boundary`, `scp` or `rcp`.
    pub policy_type: Option<String>,
    /// A managed policy by its ARN.
    pub policy_arn: Option<String>,
    /// An inline policy.
    pub inline_policy_identifier: Option<InlinePolicyIdentifier>,
}

/// An inline policy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct InlinePolicyIdentifier {
    /// Its name.
    pub policy_name: String,
    /// `user`, `group` or `role`.
    pub attachment_type: String,
    /// The name of the user, the group or the role.
    pub attachment_name: String,
}

/// The principal whose policies are simulated.
#[derive(Clone, Debug, Default)]
pub struct SimulationSource {
    /// The default caller: a user or role session. `None` for a group.
    pub principal: Option<Principal>,
    /// All policies that apply to the principal. The request's resource policy takes precedence.
    pub policies: PolicySet,
}
