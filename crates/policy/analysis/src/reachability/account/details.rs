//! The output format of `aws iam get-account-authorization-details`.

use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_yaml_ng::Value as Yaml;
use tidegate_base::ArnRef;

/// The parts of a `GetAccountAuthorizationDetails` response that affect decisions. Other members
/// are ignored, and missing lists are empty.
#[derive(Clone, Debug, Default, Deserialize, Hash)]
#[serde(rename_all = "PascalCase", default)]
pub struct AccountDetails {
    pub user_detail_list: Vec<UserDetail>,
    pub group_detail_list: Vec<GroupDetail>,
    pub role_detail_list: Vec<RoleDetail>,
    /// Managed policies.
    pub policies: Vec<ManagedPolicyDetail>,
}

impl AccountDetails {
    /// Returns the partition of the first user or role, or else `aws`.
    pub(crate) fn partition(&self) -> &str {
        let users = self.user_detail_list.iter().map(|user| &user.arn);
        let first = users.chain(self.role_detail_list.iter().map(|role| &role.arn)).next();
        first.and_then(|arn| ArnRef::parse(arn)).map_or("aws", |arn| arn.partition)
    }

    /// Parses a complete response.
    ///
    /// # Errors
    ///
    /// Fails for a truncated response, and for any other JSON object. That would be an account
    /// without principals, about which every claim is proved.
    pub fn parse(text: &str) -> Result<Self, String> {
        let response: Value = serde_json::from_str(text).map_err(|e| e.to_string())?;
        let has = |member: &str| response.get(member).is_some_and(|value| !value.is_null());
        if !["UserDetailList", "GroupDetailList", "RoleDetailList"].into_iter().any(has) {
            return Err("expected `UserDetailList`, `GroupDetailList` or `RoleDetailList`".into());
        }
        check_last_page(&response)?;
        serde_json::from_str(text).map_err(|e| e.to_string())
    }
}

/// Checks that a saved response is complete.
///
/// # Errors
///
/// Fails if the response has further pages.
pub fn check_last_page(response: &Value) -> Result<(), String> {
    let has_token = response.get("NextToken").is_some_and(|token| !token.is_null());
    if has_token || response.get("IsTruncated").and_then(Value::as_bool) == Some(true) {
        return Err("it is truncated; export all pages".to_owned());
    }
    Ok(())
}

/// An IAM user.
#[derive(Clone, Debug, Default, Deserialize, Hash)]
#[serde(rename_all = "PascalCase")]
pub struct UserDetail {
    pub arn: String,
    /// The unique ID (`AIDA…`).
    #[serde(default)]
    pub user_id: String,
    #[serde(default)]
    pub user_policy_list: Vec<InlinePolicy>,
    /// Names of the user's groups.
    #[serde(default)]
    pub group_list: Vec<String>,
    #[serde(default)]
    pub attached_managed_policies: Vec<AttachedPolicy>,
    pub permissions_boundary: Option<BoundaryDetail>,
    #[serde(default)]
    pub tags: Vec<Tag>,
}

/// An IAM group.
#[derive(Clone, Debug, Default, Deserialize, Hash)]
#[serde(rename_all = "PascalCase")]
pub struct GroupDetail {
    pub group_name: String,
    #[serde(default)]
    pub arn: String,
    #[serde(default)]
    pub group_policy_list: Vec<InlinePolicy>,
    #[serde(default)]
    pub attached_managed_policies: Vec<AttachedPolicy>,
}

/// An IAM role.
#[derive(Clone, Debug, Default, Deserialize, Hash)]
#[serde(rename_all = "PascalCase")]
pub struct RoleDetail {
    pub arn: String,
    /// The unique ID (`AROA…`).
    #[serde(default)]
    pub role_id: String,
    /// The trust policy.
    pub assume_role_policy_document: Option<Document>,
    #[serde(default)]
    pub role_policy_list: Vec<InlinePolicy>,
    #[serde(default)]
    pub instance_profile_list: Vec<InstanceProfileDetail>,
    #[serde(default)]
    pub attached_managed_policies: Vec<AttachedPolicy>,
    pub permissions_boundary: Option<BoundaryDetail>,
    #[serde(default)]
    pub tags: Vec<Tag>,
}

/// An instance profile that contains a role.
#[derive(Clone, Debug, Default, Deserialize, Hash)]
#[serde(rename_all = "PascalCase", default)]
pub struct InstanceProfileDetail {
    pub arn: String,
}

/// An inline policy of a user, group or role.
#[derive(Clone, Debug, Default, Deserialize, Hash)]
#[serde(rename_all = "PascalCase")]
pub struct InlinePolicy {
    pub policy_name: String,
    pub policy_document: Document,
}

/// A reference to an attached managed policy.
#[derive(Clone, Debug, Default, Deserialize, Hash)]
#[serde(rename_all = "PascalCase")]
pub struct AttachedPolicy {
    pub policy_arn: String,
}

/// A reference to the managed policy used as a permissions boundary.
#[derive(Clone, Debug, Default, Deserialize, Hash)]
#[serde(rename_all = "PascalCase")]
pub struct BoundaryDetail {
    pub permissions_boundary_arn: String,
}

/// A tag on a user or role.
#[derive(Clone, Debug, Default, Deserialize, Hash)]
#[serde(rename_all = "PascalCase")]
pub struct Tag {
    pub key: String,
    #[serde(default)]
    pub value: String,
}

/// A managed policy with its versions.
#[derive(Clone, Debug, Default, Deserialize, Hash)]
#[serde(rename_all = "PascalCase")]
pub struct ManagedPolicyDetail {
    pub arn: String,
    #[serde(default)]
    pub policy_version_list: Vec<VersionDetail>,
}

/// A version of a managed policy.
#[derive(Clone, Debug, Default, Deserialize, Hash)]
#[serde(rename_all = "PascalCase")]
pub struct VersionDetail {
    #[serde(default)]
    pub version_id: String,
    pub document: Document,
    #[serde(default)]
    pub is_default_version: bool,
}

/// A policy's JSON text. Deserializes from an object (as the AWS CLI prints it), a percent-encoded
/// string (as the API returns it) or a plain string.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Document(pub String);

impl<'de> Deserialize<'de> for Document {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = match Yaml::deserialize(deserializer)? {
            Yaml::String(text) if text.trim_start().starts_with('{') => Ok(text),
            Yaml::String(text) => tidegate_base::percent_decode(&text)
                .ok_or_else(|| "a policy document is neither JSON nor percent-encoded".to_owned()),
            value => crate::cases::to_json(&value),
        };
        text.map(Self).map_err(serde::de::Error::custom)
    }
}
