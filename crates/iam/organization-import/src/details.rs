//! The output of `aws iam get-account-authorization-details`, including the members that analyses
//! ignore. Missing members are empty.

use serde::Deserialize;
use tidegate_base::UnixMillis;
use tidegate_model::record;
use tidegate_policy_analysis::reachability::{
    AccountDetails, AttachedPolicy, BoundaryDetail, Document, InlinePolicy, Tag,
};

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Details {
    pub(crate) user_detail_list: Vec<Entity>,
    pub(crate) group_detail_list: Vec<Entity>,
    pub(crate) role_detail_list: Vec<Entity>,
    pub(crate) policies: Vec<Entity>,
}

impl Details {
    /// Parses the details. It rejects whatever the analyses reject, such as a single page.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        AccountDetails::parse(text)?;
        serde_json::from_str(text).map_err(|error| error.to_string())
    }
}

/// A user, group, role, managed policy or instance profile.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Entity {
    pub(crate) arn: String,
    #[serde(alias = "UserId", alias = "GroupId", alias = "RoleId")]
    #[serde(alias = "PolicyId", alias = "InstanceProfileId")]
    pub(crate) id: String,
    pub(crate) group_name: String,
    pub(crate) description: String,
    pub(crate) create_date: String,
    pub(crate) update_date: String,
    pub(crate) tags: Vec<Tag>,
    #[serde(alias = "UserPolicyList", alias = "GroupPolicyList", alias = "RolePolicyList")]
    pub(crate) inline_policies: Vec<InlinePolicy>,
    pub(crate) attached_managed_policies: Vec<AttachedPolicy>,
    pub(crate) permissions_boundary: Option<BoundaryDetail>,
    pub(crate) group_list: Vec<String>,
    pub(crate) assume_role_policy_document: Document,
    pub(crate) instance_profile_list: Vec<Self>,
    pub(crate) policy_version_list: Vec<Version>,
}

impl Entity {
    pub(crate) fn tags(&self) -> Vec<record::Tag> {
        let convert = |tag: &Tag| record::Tag { key: tag.key.clone(), value: tag.value.clone() };
        self.tags.iter().map(convert).collect()
    }
}

/// A version of a managed policy.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Version {
    #[serde(rename = "VersionId")]
    pub(crate) id: String,
    #[serde(rename = "Document")]
    pub(crate) document: Document,
    #[serde(rename = "IsDefaultVersion")]
    pub(crate) is_default: bool,
    #[serde(rename = "CreateDate")]
    pub(crate) create_date: String,
}

impl Version {
    /// Returns the version's number, such as 3 for `v3`.
    pub(crate) fn number(&self) -> u32 {
        self.id.strip_prefix('v').and_then(|number| number.parse().ok()).unwrap_or(1)
    }
}

/// Converts a date to milliseconds since the Unix epoch, or to 0 if it is missing.
pub(crate) fn millis(date: &str) -> u64 {
    UnixMillis::parse(date).unwrap_or_default().0
}
