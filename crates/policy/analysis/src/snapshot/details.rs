//! The output format of `aws iam get-account-authorization-details`.

use std::collections::BTreeSet;

use serde::{Deserialize, Deserializer};
use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::iam_arn;
use tidegate_yaml::Value as Yaml;

use super::json::parse_response;

/// Error for account details that are ambiguous, or that do not describe one account.
#[derive(Debug, thiserror::Error)]
pub enum AccountError {
    /// No account ID was given, and there are no principals to infer it from.
    #[error("cannot determine the account ID: expected the ARN of a user or role that has one")]
    UnknownAccount,
    /// The ARN belongs to another account or is not a user or role.
    #[error("`{0}` is not a user or role in account {1}; an export must have only one account")]
    ForeignPrincipal(String, AccountId),
    /// Two entries have the same name. As in IAM, case and paths do not distinguish them.
    #[error("{0} is listed twice")]
    Duplicate(String),
}

/// A `GetAccountAuthorizationDetails` response.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AccountDetails {
    pub user_detail_list: Vec<EntityDetail>,
    pub group_detail_list: Vec<EntityDetail>,
    pub role_detail_list: Vec<EntityDetail>,
    /// Managed policies.
    pub policies: Vec<EntityDetail>,
    /// The names of the lists of users, groups and roles that the response lacks.
    #[serde(skip)]
    pub omitted: Vec<&'static str>,
}

/// The lists of users, groups and roles in a response.
const LISTS: [&str; 3] = ["UserDetailList", "GroupDetailList", "RoleDetailList"];

impl AccountDetails {
    /// Parses a complete response.
    ///
    /// # Errors
    ///
    /// Fails as [`Self::parse_lists`] does, and for any other JSON object. That would be an account
    /// without principals, about which every claim is proved.
    pub fn parse(text: &str) -> Result<Self, String> {
        let details = Self::parse_lists(text)?;
        if details.omitted == LISTS {
            return Err("expected `UserDetailList`, `GroupDetailList` or `RoleDetailList`".into());
        }
        Ok(details)
    }

    /// Parses whichever lists a response has.
    ///
    /// # Errors
    ///
    /// Fails if the response is malformed or truncated, or lists something twice.
    pub fn parse_lists(text: &str) -> Result<Self, String> {
        let response = parse_response(text)?;
        let is_omitted = |list: &&str| response.get(list).is_none_or(Yaml::is_null);
        let omitted = LISTS.into_iter().filter(is_omitted).collect();

        let details = Self::deserialize(&response).map_err(|error| error.to_string())?;
        if details.entities().any(|(_, entity)| entity.name().is_empty()) {
            return Err("missing field `Arn`".to_owned());
        }
        details.check_unique().map_err(|error| error.to_string())?;
        Ok(Self { omitted, ..details })
    }

    /// Iterates over all entities, each with its type: `user`, `group`, `role` or `policy`.
    pub fn entities(&self) -> impl Iterator<Item = (&'static str, &EntityDetail)> {
        let lists = [
            ("user", &self.user_detail_list),
            ("group", &self.group_detail_list),
            ("role", &self.role_detail_list),
            ("policy", &self.policies),
        ];
        lists.into_iter().flat_map(|(kind, list)| list.iter().map(move |entity| (kind, entity)))
    }

    /// Checks that no entity, and no part of one, is listed twice.
    pub(super) fn check_unique(&self) -> Result<(), AccountError> {
        let mut seen = BTreeSet::new();
        for (kind, entity) in self.entities() {
            // A customer managed policy can have the name of one of AWS's.
            let name =
                if iam_arn::is_aws_managed(&entity.arn) { &entity.arn } else { entity.name() };
            if !seen.insert((kind, name.to_ascii_lowercase())) {
                return Err(AccountError::Duplicate(format!("the {kind} `{name}`")));
            }
            if let Some(part) = entity.duplicate() {
                return Err(AccountError::Duplicate(format!("{part} of the {kind} `{name}`")));
            }
        }
        Ok(())
    }

    /// Checks that all users and roles belong to the given account.
    pub(crate) fn check_owner(&self, id: AccountId, partition: &str) -> Result<(), AccountError> {
        for (kind, entity) in self.entities() {
            let is_principal = matches!(kind, "user" | "role");
            if is_principal
                && !entity.arn.starts_with(&format!("arn:{partition}:iam::{id}:{kind}/"))
            {
                return Err(AccountError::ForeignPrincipal(entity.arn.clone(), id));
            }
        }
        Ok(())
    }

    /// Returns the account and the partition in the ARN of the first user or role.
    pub fn owner(&self) -> Option<(AccountId, &str)> {
        let arn = &self.user_detail_list.first().or(self.role_detail_list.first())?.arn;
        Some((AccountId::in_arn(arn)?, ArnRef::parse(arn)?.partition))
    }
}

/// A user, group, role, managed policy or instance profile. Missing members are empty.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct EntityDetail {
    pub arn: String,
    /// The unique ID, such as `AIDA…`.
    #[serde(rename = "UserId", alias = "GroupId", alias = "RoleId")]
    #[serde(alias = "PolicyId", alias = "InstanceProfileId")]
    pub id: String,
    /// The name, for an entity without an ARN.
    #[serde(rename = "UserName", alias = "GroupName", alias = "RoleName")]
    pub listed_name: String,
    #[serde(deserialize_with = "informational")]
    pub description: String,
    #[serde(deserialize_with = "informational")]
    pub create_date: String,
    #[serde(deserialize_with = "informational")]
    pub update_date: String,
    pub tags: Vec<Tag>,
    #[serde(rename = "UserPolicyList", alias = "GroupPolicyList", alias = "RolePolicyList")]
    pub inline_policies: Vec<InlinePolicy>,
    pub attached_managed_policies: Vec<AttachedPolicy>,
    pub permissions_boundary: Option<BoundaryDetail>,
    /// The names of a user's groups.
    pub group_list: Vec<String>,
    /// A role's trust policy.
    pub assume_role_policy_document: Option<Document>,
    pub instance_profile_list: Vec<Self>,
    pub policy_version_list: Vec<VersionDetail>,
}

impl EntityDetail {
    /// Returns the name without its path.
    pub fn name(&self) -> &str {
        if self.arn.is_empty() { &self.listed_name } else { iam_arn::name(&self.arn) }
    }

    /// Returns the default version of a managed policy.
    pub fn default_version(&self) -> Option<&VersionDetail> {
        self.policy_version_list.iter().find(|version| version.is_default_version)
    }

    /// Describes a part of the entity that it lists twice.
    fn duplicate(&self) -> Option<String> {
        let versions = &self.policy_version_list;
        if versions.iter().filter(|version| version.is_default_version).count() > 1 {
            return Some("the default version".to_owned());
        }

        let inline_names = self.inline_policies.iter().map(|policy| &policy.policy_name);
        if let Some(name) = first_duplicate(inline_names) {
            return Some(format!("the inline policy `{name}`"));
        }

        let version_ids = versions.iter().map(|version| &version.version_id);
        if let Some(id) = first_duplicate(version_ids.filter(|id| !id.is_empty())) {
            return Some(format!("the version `{id}`"));
        }

        // The tags of a policy can have keys that differ only in case.
        if iam_arn::has_type(&self.arn, "policy") {
            return None;
        }
        let key = first_duplicate(self.tags.iter().map(|tag| &tag.key))?;
        Some(format!("the tag `{key}`"))
    }
}

/// Returns the first name that equals an earlier one, ignoring case.
fn first_duplicate<'a>(mut names: impl Iterator<Item = &'a String>) -> Option<&'a String> {
    let mut seen = BTreeSet::new();
    names.find(|name| !seen.insert(name.to_ascii_lowercase()))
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

/// A version of a managed policy.
#[derive(Clone, Debug, Default, Deserialize, Hash)]
#[serde(rename_all = "PascalCase", default)]
pub struct VersionDetail {
    pub version_id: String,
    pub document: Document,
    pub is_default_version: bool,
    #[serde(deserialize_with = "informational")]
    pub create_date: String,
}

impl VersionDetail {
    /// Returns the version's number, such as 3 for `v3`.
    pub fn number(&self) -> u32 {
        self.version_id.strip_prefix('v').and_then(|number| number.parse().ok()).unwrap_or(1)
    }
}

/// Deserializes a member that no decision depends on. SDKs write `null` for a missing one, and some
/// write a date as seconds since the Unix epoch.
fn informational<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    Ok(match Yaml::deserialize(deserializer)? {
        Yaml::String(text) => text,
        other => other.as_f64().map_or_default(|seconds| format!("{seconds:.0}")),
    })
}

/// A policy's JSON text. Deserializes from an object (as the AWS CLI prints it), a percent-encoded
/// string (as the API returns it) or a plain string.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Document(pub String);

impl Document {
    /// Returns the text with one element per line, as the AWS CLI prints it. Text that is malformed
    /// or has a duplicate key is unchanged.
    pub fn indented(&self) -> String {
        serde_json::from_str::<Yaml>(&self.0)
            .and_then(|value| serde_json::to_string_pretty(&value))
            .unwrap_or_else(|_| self.0.clone())
    }
}

impl<'de> Deserialize<'de> for Document {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = match Yaml::deserialize(deserializer)? {
            Yaml::String(text) if text.trim_start().starts_with('{') => Ok(text),
            Yaml::String(text) => Ok(tidegate_base::percent_decode(&text).unwrap_or(text)),
            value => crate::cases::to_json(&value),
        };
        text.map(Self).map_err(serde::de::Error::custom)
    }
}
