//! The API calls that paths consist of.

use core::fmt;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The document of every identity policy that a path writes.
pub const ALLOW_ALL: &str =
    r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}"#;

/// Tag values by key.
pub type Tags = BTreeMap<String, String>;

/// The arguments of a call, other than [`super::Step::resource`]. Users and managed policies are
/// given by ARN.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Call {
    /// Yields a session. If the actor is an identity provider, the action is
    /// `sts:AssumeRoleWithSAML` or `sts:AssumeRoleWithWebIdentity`.
    AssumeRole {
        session_name: String,
        external_id: Option<String>,
        source_identity: Option<String>,
        tags: Tags,
        transitive_tag_keys: Vec<String>,
    },
    /// Yields the user's long-term credentials.
    CreateAccessKey,
    /// Deletes one of the user's two keys.
    DeleteAccessKey,
    /// Yields a console session of the user.
    CreateLoginProfile,
    /// Yields a console session of the user.
    UpdateLoginProfile,
    DeleteLoginProfile,
    CreateVirtualMfaDevice,
    /// Enables the device of the previous step for a user whose credentials the path has.
    /// Yields a session of that user with MFA.
    EnableMfaDevice,
    /// Deactivates all of the user's devices.
    DeactivateMfaDevice,
    /// Writes [`ALLOW_ALL`] as an inline policy of a user, group or role.
    PutPolicy {
        name: String,
    },
    /// Deletes an inline policy.
    DeletePolicy {
        name: String,
    },
    AttachPolicy {
        policy: String,
    },
    DetachPolicy {
        policy: String,
    },
    /// Creates a managed policy with [`ALLOW_ALL`].
    CreatePolicy {
        tags: Tags,
    },
    /// Makes [`ALLOW_ALL`] the default version.
    CreatePolicyVersion,
    DeletePolicyVersion {
        version: String,
    },
    SetDefaultPolicyVersion {
        version: String,
    },
    /// Creates an empty group, which the next step joins.
    CreateGroup,
    AddUserToGroup {
        user: String,
    },
    RemoveUserFromGroup {
        user: String,
    },
    UpdateAssumeRolePolicy {
        document: String,
    },
    CreateUser {
        boundary: Option<String>,
        tags: Tags,
    },
    CreateRole {
        trust: String,
        boundary: Option<String>,
        tags: Tags,
    },
    PutBoundary {
        policy: String,
    },
    DeleteBoundary,
    /// Tags a user, role or managed policy.
    Tag {
        tags: Tags,
    },
    Untag {
        keys: Vec<String>,
    },
    /// Creates, deletes or edits an identity provider, so that it accepts the caller's tokens.
    ChangeProvider,
    /// Makes a service run the caller's code, which yields a session of the role.
    Service {
        service: String,
        actions: Vec<String>,
        /// The ARN or pattern of the service's resource on which the actions are allowed. `None` if
        /// they take no resource.
        resource: Option<String>,
    },
    /// The request at the end of a path.
    #[default]
    Request,
}

impl Call {
    /// Returns `true` if the call counts toward a path's limit of two changes. Calls that obtain
    /// credentials or only make room for another call do not.
    pub fn is_change(&self) -> bool {
        !matches!(
            self,
            Self::AssumeRole { .. }
                | Self::CreateAccessKey
                | Self::DeleteAccessKey
                | Self::CreateLoginProfile
                | Self::UpdateLoginProfile
                | Self::DeleteLoginProfile
                | Self::CreateVirtualMfaDevice
                | Self::EnableMfaDevice
                | Self::DeactivateMfaDevice
                | Self::DeletePolicyVersion { .. }
                | Self::CreateGroup
                | Self::Service { .. }
                | Self::Request
        )
    }
}

impl fmt::Display for Call {
    /// Formats the arguments that a reader needs, which may be none.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named = |name: &str, value: &String| format!("{name} {value}");
        let tag = |(key, value): (&String, &String)| format!("tag {key}={value}");
        let parts: Vec<String> = match self {
            Self::AssumeRole { session_name, external_id, source_identity, tags, .. } => {
                let chosen = [
                    ("session name", Some(session_name).filter(|name| *name != super::NEW_NAME)),
                    ("external ID", external_id.as_ref()),
                    ("source identity", source_identity.as_ref()),
                ];
                let chosen = chosen.into_iter().filter_map(|(name, v)| Some(named(name, v?)));
                chosen.chain(tags.iter().map(tag)).collect()
            }
            Self::PutPolicy { name: policy }
            | Self::DeletePolicy { name: policy }
            | Self::AttachPolicy { policy }
            | Self::DetachPolicy { policy }
            | Self::PutBoundary { policy } => vec![named("policy", policy)],
            Self::DeletePolicyVersion { version } | Self::SetDefaultPolicyVersion { version } => {
                vec![named("version", version)]
            }
            Self::AddUserToGroup { user } | Self::RemoveUserFromGroup { user } => {
                vec![named("user", user)]
            }
            Self::CreateUser { boundary, tags } | Self::CreateRole { boundary, tags, .. } => {
                let boundary = boundary.iter().map(|arn| named("boundary", arn));
                boundary.chain(tags.iter().map(tag)).collect()
            }
            Self::CreatePolicy { tags } | Self::Tag { tags } => tags.iter().map(tag).collect(),
            Self::Untag { keys } => keys.iter().map(|key| named("tag", key)).collect(),
            _ => Vec::new(),
        };
        f.write_str(&parts.join(", "))
    }
}

/// Sets or removes a tag, ignoring the case of its key.
pub(super) fn set_tag(tags: &mut Tags, key: &str, value: Option<&String>) {
    tags.retain(|own, _| !own.eq_ignore_ascii_case(key));
    tags.extend(value.map(|value| (key.to_owned(), value.clone())));
}
