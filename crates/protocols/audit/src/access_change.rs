//! Finds the records of changes that revoke access, or undo a revocation.
//!
//! A restore reads them from a sink's files, so a sink signs them without waiting for its next
//! digest.

use serde_json::Value;

use crate::{Outcome, alarms};

/// A successful change. Users and roles are given by name; an empty name means the root user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessChange {
    KeyDeleted(String),
    KeyDeactivated(String),
    KeyActivated(String),
    UserDeleted(String),
    UserDisabled(String),
    UserEnabled(String),
    UserRenamed {
        from: String,
        to: String,
    },
    RoleDeleted(String),
    /// A user's password was changed or deleted.
    PasswordReplaced(String),
    MfaDeviceRemoved {
        user: String,
        serial: String,
    },
    /// The root user's credentials were replaced. `new_key` is empty if it is unknown.
    RootRecovered {
        new_key: String,
    },
    InstanceDeregistered(String),
    /// An account was closed or deleted.
    AccountClosed(u64),
    Quarantined {
        id: String,
        target: QuarantineTarget,
        /// `None` if the quarantine lasts until it is lifted.
        seconds: Option<u64>,
    },
    QuarantinesLifted(Vec<String>),
    /// The identities with these unique IDs were decided in an access review.
    ReviewDecided {
        review: String,
        identities: Vec<String>,
        revoke: bool,
    },
    ReviewSignedOff(String),
    /// Nodes became the voters of these Raft groups, or of all if there are none.
    VotersChanged {
        voters: Vec<u64>,
        groups: Vec<u64>,
    },
    NodeRevoked(u64),
    /// The description of another change that can take permissions away.
    Other(String),
}

/// The target of a quarantine, as its issuer named it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuarantineTarget {
    /// The ARN of a user, a role or a root user.
    Principal(String),
    AccessKey(String),
    Account(u64),
    /// Any account of the tenant.
    Tenant(u64),
}

/// The operations that are an [`AccessChange::Other`].
const OTHER_OPERATIONS: [&str; 26] = [
    "DeleteBucketPolicy",
    "DeleteGroupPolicy",
    "DeleteOpenIDConnectProvider",
    "DeleteResourcePolicy",
    "DeleteRolePolicy",
    "DeleteSAMLProvider",
    "DeleteSSHPublicKey",
    "DeleteServiceSpecificCredential",
    "DeleteSignInProvider",
    "DeleteSigningCertificate",
    "DeleteUserPolicy",
    "DetachGroupPolicy",
    "DetachRolePolicy",
    "DetachUserPolicy",
    "PutPublicAccessBlock",
    "PutRolePermissionsBoundary",
    "PutUserPermissionsBoundary",
    "RecoveryCodesUpdated",
    "RemoveClientIDFromOpenIDConnectProvider",
    "RemoveRoleFromInstanceProfile",
    "RemoveUserFromGroup",
    "SetDefaultPolicyVersion",
    "SetUserMfaRequirement",
    "UpdateAssumeRolePolicy",
    "UpdateSAMLProvider",
    "UpdateUserStatus",
];

/// A `CloudTrail` record. It omits empty fields, so a missing one is empty.
struct Record<'a>(&'a Value);

impl<'a> Record<'a> {
    fn text(&self, pointer: &str) -> &'a str {
        self.0.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
    }

    fn items(&self, pointer: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
        self.0.pointer(pointer).and_then(Value::as_array).into_iter().flatten()
    }

    fn fact(&self, name: &str) -> Option<&'a str> {
        self.0.get("additionalEventData")?.get(name)?.as_str()
    }

    fn parameter(&self, name: &str) -> Option<String> {
        let text = self.0.get("requestParameters")?.get(name)?.as_str()?;
        (!text.is_empty()).then(|| text.to_owned())
    }

    /// Returns the user that the request names, or else its caller.
    fn user(&self) -> Option<String> {
        self.parameter("userName").or_else(|| match self.text("/userIdentity/type") {
            "Root" => Some(String::new()),
            _ => self.0.pointer("/userIdentity/userName")?.as_str().map(str::to_owned),
        })
    }

    /// Returns the user that a service event is about.
    fn reported_user(&self) -> Option<String> {
        Some(self.text("/resources/0/ARN").rsplit_once('/')?.1.to_owned())
    }

    fn quarantine(&self) -> Option<AccessChange> {
        let (kind, name) =
            self.0.pointer("/requestParameters/target")?.as_object()?.iter().next()?;
        let name = name.as_str()?;
        let target = match kind.as_str() {
            "principalArn" => QuarantineTarget::Principal(name.to_owned()),
            "accessKeyId" => QuarantineTarget::AccessKey(name.to_owned()),
            "accountId" => QuarantineTarget::Account(name.parse().ok()?),
            "tenantAccountId" => QuarantineTarget::Tenant(name.parse().ok()?),
            _ => return None,
        };
        let id = self.0.pointer("/responseElements/accepted/quarantineId");
        let id = id.or(self.0.get("eventID"))?.as_str()?.to_owned();
        let seconds = self.0.pointer("/requestParameters/duration/seconds").and_then(Value::as_u64);
        Some(AccessChange::Quarantined { id, target, seconds })
    }

    fn review_decision(&self) -> Option<AccessChange> {
        let items = self.items("/requestParameters/items");
        let identities = items.filter_map(|item| item.get("identityId")?.as_str());
        Some(AccessChange::ReviewDecided {
            review: self.parameter("reviewId")?,
            identities: identities.map(str::to_owned).collect(),
            revoke: self.parameter("decision")? == "REVIEW_DECISION_REVOKE",
        })
    }

    fn other(&self, operation: &str) -> Option<AccessChange> {
        if let Some(change) = self.fact(alarms::MEMBERSHIP).or(self.fact(alarms::GUARDRAIL)) {
            return Some(AccessChange::Other(change.to_owned()));
        }
        let resources = self.items("/resources").filter_map(|item| item.get("ARN")?.as_str());
        let words: Vec<&str> = [operation].into_iter().chain(resources).collect();
        OTHER_OPERATIONS.contains(&operation).then(|| AccessChange::Other(words.join(" ")))
    }

    fn change(&self) -> Option<AccessChange> {
        use AccessChange as C;
        let key = || self.parameter("accessKeyId");
        let numbers = |pointer| self.items(pointer).filter_map(Value::as_u64).collect();
        // The console's forms, and records that only accompany a change, have no log position.
        let is_committed = self.fact("position").is_some();
        Some(match self.text("/eventName") {
            "DeleteAccessKey" => C::KeyDeleted(key()?),
            "UpdateAccessKey" if self.parameter("status")? == "Active" => C::KeyActivated(key()?),
            "UpdateAccessKey" => C::KeyDeactivated(key()?),
            "InactiveAccessKeyDeactivated" => {
                C::KeyDeactivated(self.fact("accessKeyId")?.to_owned())
            }
            "DeleteUser" => C::UserDeleted(self.parameter("userName")?),
            "DisableUser" => C::UserDisabled(self.parameter("userName")?),
            "InactiveUserDisabled" | "UserEndDateReached" => C::UserDisabled(self.reported_user()?),
            "EnableUser" => C::UserEnabled(self.parameter("userName")?),
            "UpdateUser" => C::UserRenamed {
                from: self.parameter("userName")?,
                to: self.parameter("newUserName")?,
            },
            "DeleteRole" | "DeleteServiceLinkedRole" => C::RoleDeleted(self.parameter("roleName")?),
            "UpdateLoginProfile" | "DeleteLoginProfile" | "ChangePassword" | "PasswordUpdated"
                if is_committed =>
            {
                C::PasswordReplaced(self.user()?)
            }
            "SetRootPassword" => C::PasswordReplaced(String::new()),
            _ if self.fact("passwordUpdated").is_some() => C::PasswordReplaced(self.user()?),
            "DeactivateMFADevice" if is_committed => {
                C::MfaDeviceRemoved { user: self.user()?, serial: self.parameter("serialNumber")? }
            }
            "PasswordRecoveryCompleted" => {
                C::RootRecovered { new_key: self.fact("accessKeyId").unwrap_or_default().into() }
            }
            "DeregisterInstance" => C::InstanceDeregistered(self.parameter("instanceId")?),
            "DeleteAccount" | "CloseAccount" => {
                C::AccountClosed(self.parameter("accountId")?.parse().ok()?)
            }
            "Quarantine" => self.quarantine()?,
            "LiftQuarantine" => {
                let ids = self.items("/requestParameters/quarantineIds").filter_map(Value::as_str);
                C::QuarantinesLifted(ids.map(str::to_owned).collect())
            }
            "DecideAccessReviewItems" => self.review_decision()?,
            "SignOffAccessReview" => C::ReviewSignedOff(self.parameter("reviewId")?),
            "ChangeVoters" => C::VotersChanged {
                voters: numbers("/requestParameters/voters"),
                groups: numbers("/requestParameters/groups"),
            },
            "SetIssuing" if self.0.pointer("/requestParameters/revoke").is_some() => {
                C::NodeRevoked(self.0.pointer("/requestParameters/id")?.as_u64()?)
            }
            operation => self.other(operation)?,
        })
    }
}

impl AccessChange {
    /// Returns the change that a record describes, if it took effect in Tidegate's own state.
    pub fn from_record(record: &Value) -> Option<Self> {
        let fields = Record(record);
        let is_own = matches!(
            fields.text("/eventSource"),
            "iam.amazonaws.com"
                | "organizations.amazonaws.com"
                | "signin.amazonaws.com"
                | "tidegate.dev"
        );
        let has_taken_effect = Outcome::of(record) == Outcome::Succeeded
            && record.pointer("/requestParameters/validateOnly").is_none();
        // The copy for another account does not name its signer. The caller's account has the
        // original.
        if is_own && has_taken_effect && fields.fact("node").is_some() {
            fields.change()
        } else {
            None
        }
    }
}
