//! The input of an evaluation. Times are in milliseconds since the Unix epoch.

use std::collections::BTreeMap;

use tidegate_model::{
    compliance::{Administrator, Control, Controls, Exception},
    resource::PasswordPolicy,
};
use tidegate_proto::compliance::v1::{FindingIdentity, FindingRecord};

/// Data, or a message that explains why it is unavailable.
pub type Observed<T> = Result<T, String>;

/// Everything that a node knows about an account and the cluster.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The current time.
    pub now: u64,
    /// The account.
    pub account: Account,
    /// Why the node's copy of the account may be out of date, if it may be.
    pub staleness: Option<String>,
    /// The node's audit settings.
    pub audit_settings: AuditSettings,
    /// The audit log.
    pub audit_log: Observed<AuditLog>,
    /// The sinks that receive the account's records.
    pub sinks: Observed<Vec<Sink>>,
    /// Whether the clocks of the node and the voters agree.
    pub clocks_agree: Observed<bool>,
}

/// An account's settings and identities.
#[derive(Clone, Debug, Default)]
pub struct Account {
    /// The creation time.
    pub created: u64,
    /// The effective controls.
    pub controls: Controls,
    /// Since when each control that is on has had its value.
    pub control_since: BTreeMap<Control, u64>,
    /// The open exceptions.
    pub exceptions: Vec<Exception>,
    /// Since when the `pci` sign-in rules have applied, if they do.
    pub pci_rules_since: Option<u64>,
    /// The password policy and the time of its last change.
    pub password_policy: Option<(PasswordPolicy, u64)>,
    /// True if people can sign in through an identity provider.
    pub has_sign_in_provider: bool,
    /// The root user, followed by all users that are not disabled.
    pub users: Vec<User>,
    /// The number of disabled users.
    pub disabled_users: usize,
    /// The number of roles.
    pub roles: usize,
    /// The users and keys that are enabled although they have been unused for 90 days, and have no
    /// exception.
    pub inactive: Vec<FindingIdentity>,
    /// Why recent activity may be missing, if it may be.
    pub activity_gap: Option<String>,
    /// The latest signed-off review of the users other than service users.
    pub user_review: Option<Review>,
    /// The latest signed-off review of the service users and roles.
    pub service_review: Option<Review>,
}

/// The type of a user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UserKind {
    /// The root user.
    Root,
    /// A user that is not marked as a service user.
    #[default]
    Person,
    /// A service user.
    Service,
}

/// A user or the root user.
#[derive(Clone, Debug, Default)]
pub struct User {
    /// The unique ID, as in an exception.
    pub id: String,
    /// The ARN.
    pub arn: String,
    /// The type.
    pub kind: UserKind,
    /// Whether the user is an administrator or can become one, and why.
    pub administrator: Administrator,
    /// True if the user is marked as a third party.
    pub is_third_party: bool,
    /// The end date.
    pub end_date: Option<u64>,
    /// The latest sign-off of a review that included the user, or else the creation time.
    pub unreviewed_since: u64,
    /// The console password.
    pub password: Option<Password>,
    /// True if the user has an MFA device or a passkey.
    pub has_mfa: bool,
    /// The ID and creation time of each active access key.
    pub keys: Vec<(String, u64)>,
}

/// A console password.
#[derive(Clone, Copy, Debug, Default)]
pub struct Password {
    /// When it was set.
    pub changed: u64,
    /// True if it must be replaced before the user can sign in.
    pub must_change: bool,
}

/// A signed-off access review.
#[derive(Clone, Debug, Default)]
pub struct Review {
    /// The review's ID.
    pub id: String,
    /// The time of the sign-off.
    pub signed_off: u64,
    /// The ARN of the caller that signed it off.
    pub signed_off_by: String,
}

/// A node's `[audit]` settings.
#[derive(Clone, Copy, Debug, Default)]
pub struct AuditSettings {
    /// `retention_days`.
    pub retention_days: u32,
    /// `search_days`.
    pub search_days: u32,
    /// True if `on_failure` is `reject`.
    pub rejects_on_failure: bool,
}

/// The results of searching the audit log.
#[derive(Clone, Debug, Default)]
pub struct AuditLog {
    /// The start of the examined period.
    pub start: u64,
    /// Why records of the examined period may be missing.
    pub gaps: Vec<String>,
    /// Why the node may lack a part of the account's last 12 months.
    pub retention_gaps: Vec<String>,
    /// The latest records for each search.
    pub records: BTreeMap<Evidence, Vec<FindingRecord>>,
}

/// A search for supporting audit records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Evidence {
    /// Successful calls of an operation, or alarms of a rule.
    Event(&'static str),
    /// Denied requests.
    Denied,
    /// Successful changes of any kind.
    Changes,
}

/// A sink that receives the account's records.
#[derive(Clone, Debug, Default)]
pub struct Sink {
    /// The sink's name.
    pub name: String,
    /// `folder`, `s3`, `syslog` or `webhook`.
    pub kind: String,
    /// True if it receives only alarms.
    pub alarms_only: bool,
    /// Its delivery status.
    pub health: SinkHealth,
}

/// The delivery status of a sink.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SinkHealth {
    /// No delivery has been reported. If it has no status at all, `alarms_only` is not known.
    #[default]
    Unconfirmed,
    /// It has received records and has no error.
    Delivering,
    /// It has an error or is suspended.
    Failing,
}
