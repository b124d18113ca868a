//! AWS quotas and internal limits. An operator can raise those in [`Quota`] per account. All others
//! are fixed.

use crate::Rejection;

/// Default maximum number of users per account.
pub const USERS_MAX: usize = 5_000;
/// Maximum number of IAM groups that a user can belong to.
pub const GROUPS_PER_USER_MAX: usize = 10;
/// Maximum number of users in an IAM group that is renamed. One log entry rewrites all of its
/// memberships.
pub const RENAMED_GROUP_USERS_MAX: usize = 10_000;
/// Maximum number of access keys per user, including the root user.
pub const ACCESS_KEYS_MAX: usize = 2;
/// Maximum number of service accounts per user. One log entry rewrites all of them if the user is
/// renamed.
pub const SERVICE_ACCOUNTS_MAX: usize = 200;
/// Maximum number of versions per managed policy.
pub const VERSIONS_MAX: usize = 5;
/// Maximum size of a managed policy in characters, excluding whitespace.
pub const MANAGED_POLICY_MAX: usize = 6_144;
/// Maximum total size of a user's inline policies, in characters.
pub const USER_INLINE_MAX: usize = 2_048;
/// Maximum total size of an IAM group's inline policies, in characters.
pub const GROUP_INLINE_MAX: usize = 5_120;
/// Maximum total size of a role's inline policies, in characters.
pub const ROLE_INLINE_MAX: usize = 10_240;
/// Maximum size of a policy document in bytes, including whitespace. AWS accepts 131,072, which
/// does not fit in a Raft log entry.
pub const DOCUMENT_BYTES_MAX: usize = 40_960;
/// Maximum number of signing certificates per user, including the root user.
pub const SIGNING_CERTIFICATES_MAX: usize = 2;
/// Maximum number of SSH public keys per user.
pub const SSH_KEYS_MAX: usize = 5;
/// Maximum number of service-specific credentials per user and service.
pub const SERVICE_CREDENTIALS_MAX: usize = 2;
/// Number of access reports, and of service-linked role deletion tasks, that an account retains.
/// The oldest are deleted first.
pub const TASKS_MAX: usize = 100;
/// Maximum number of tags per entity.
pub const TAGS_MAX: usize = 50;
/// Maximum size of a stored entity or idempotency record, in bytes.
///
/// A store row is limited to 60 KiB including its key, stamp and checksum. No voter could apply a
/// committed record that exceeds it.
pub const ENTITY_BYTES_MAX: usize = 52 << 10;
/// Maximum number of steps in a change set, and of its preconditions.
pub const CHANGE_SET_STEPS_MAX: usize = 1_000;
/// Maximum size of a request for a change set, in bytes.
pub const CHANGE_SET_BYTES_MAX: usize = 3 << 20;
/// Maximum number of records that the steps of a change set write. A rename can write thousands.
pub const CHANGE_SET_RECORDS_MAX: usize = 25_000;
/// Maximum total size of those records and of the steps' replies, in bytes.
pub const CHANGE_SET_WRITTEN_BYTES_MAX: usize = 8 << 20;
/// Maximum length of a request ID, in bytes.
pub const REQUEST_ID_BYTES_MAX: usize = 128;
/// An idempotency record counts as one more for each multiple of this size, in bytes.
pub const REQUEST_WEIGHT_BYTES: usize = 2 << 10;
/// Maximum number of idempotency records per account.
pub const REQUESTS_MAX: usize = 10_000;
/// Maximum number of idempotency records per Raft group.
///
/// At the limit, the account with the most records loses its oldest one, so a busy account cannot
/// evict the records of a quieter one.
pub const REQUESTS_PER_GROUP_MAX: usize = 100_000;
/// Retention of an idempotency record in milliseconds, measured by log entry timestamps.
pub const REQUEST_RETENTION_MILLIS: u64 = 24 * 3_600_000;
/// How long a retry can obtain the secret that its first attempt created, in milliseconds. This
/// covers an AWS SDK's timeout of one minute and its backoff.
pub const SECRET_RETRY_MILLIS: u64 = 2 * 60_000;

/// An adjustable quota, from the AWS page "IAM and AWS STS quotas" (2026).
///
/// `apply` depends on these values, so changing one requires a new apply version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quota {
    /// The name shown in `LimitExceeded` errors.
    pub name: &'static str,
    /// The value for a new account.
    pub default: usize,
    /// The largest value that an operator can set.
    pub max: usize,
}

impl Quota {
    /// The name of the quota on `organizations:CreateAccount`, which the directory enforces.
    pub const CREATED_ACCOUNTS: &str = "CreatedAccounts";

    /// Users per account. Not adjustable in AWS.
    pub const USERS: Self = Self::new("UsersPerAccount", USERS_MAX, 2_000_000);
    /// IAM groups per account. AWS allows up to 500.
    pub const GROUPS: Self = Self::new("GroupsPerAccount", 300, 10_000);
    /// Roles per account.
    pub const ROLES: Self = Self::new("RolesPerAccount", 1_000, 10_000);
    /// Customer managed policies per account. AWS allows up to 10,000.
    pub const POLICIES: Self = Self::new("PoliciesPerAccount", 1_500, 2_000_000);
    /// Instance profiles per account.
    pub const INSTANCE_PROFILES: Self = Self::new("InstanceProfilesPerAccount", 1_000, 10_000);
    /// OIDC providers per account.
    pub const OIDC_PROVIDERS: Self = Self::new("OpenIdConnectProvidersPerAccount", 100, 700);
    /// Server certificates per account.
    pub const SERVER_CERTIFICATES: Self = Self::new("ServerCertificatesPerAccount", 20, 1_000);
    /// Managed policies attached to one user.
    pub const POLICIES_PER_USER: Self = Self::new("PoliciesPerUser", 10, 20);
    /// Managed policies attached to one IAM group. AWS lists this quota but does not raise it.
    pub const POLICIES_PER_GROUP: Self = Self::new("PoliciesPerGroup", 10, 10);
    /// Managed policies attached to one role.
    pub const POLICIES_PER_ROLE: Self = Self::new("PoliciesPerRole", 10, 25);
    /// Size of a trust policy in characters, excluding whitespace.
    pub const TRUST_POLICY: Self = Self::new("ACLSizePerRole", 2_048, 8_192);
    /// All adjustable quotas.
    pub const ALL: [Self; 11] = [
        Self::USERS,
        Self::GROUPS,
        Self::ROLES,
        Self::POLICIES,
        Self::INSTANCE_PROFILES,
        Self::OIDC_PROVIDERS,
        Self::SERVER_CERTIFICATES,
        Self::POLICIES_PER_USER,
        Self::POLICIES_PER_GROUP,
        Self::POLICIES_PER_ROLE,
        Self::TRUST_POLICY,
    ];

    pub(crate) const fn new(name: &'static str, default: usize, max: usize) -> Self {
        Self { name, default, max }
    }

    /// Returns the name and default value, in the form used by the table of resource kinds.
    pub(crate) const fn name_and_default(self) -> (&'static str, usize) {
        (self.name, self.default)
    }

    pub(crate) fn from_name(name: &str) -> Result<Self, Rejection> {
        Self::ALL.into_iter().find(|quota| quota.name == name).ok_or_else(|| {
            let names = Self::ALL.map(|quota| quota.name).join(", ");
            Rejection::invalid(format!(
                "The quota must be one of {names}, {}.",
                Self::CREATED_ACCOUNTS
            ))
        })
    }
}
