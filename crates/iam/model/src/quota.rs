//! AWS quotas and internal limits. An operator can raise those in [`Quota`] per account. All others
//! are fixed.

mod adjustable;

pub use adjustable::{Quota, SetQuota};

/// Default maximum number of users per account.
pub const USERS_MAX: usize = 5_000;
/// Maximum number of IAM groups that a user can belong to.
pub const GROUPS_PER_USER_MAX: usize = 10;
/// Maximum number of users in an IAM group that is renamed. One log entry rewrites all of its
/// memberships.
pub const RENAMED_GROUP_USERS_MAX: usize = 10_000;
/// Maximum number of access keys per user, including the root user.
pub const ACCESS_KEYS_MAX: usize = 2;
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
/// Maximum length of a request ID, in bytes.
pub const REQUEST_ID_BYTES_MAX: usize = 128;
/// Maximum number of idempotency records per account.
pub const REQUESTS_MAX: usize = 10_000;
/// Maximum number of idempotency records per Raft group.
///
/// At the limit, the account with the most records loses its oldest one, so a busy account cannot
/// evict the records of a quieter one.
pub const REQUESTS_PER_GROUP_MAX: usize = 200_000;
/// Retention of an idempotency record in milliseconds, measured by log entry timestamps.
pub const REQUEST_RETENTION_MILLIS: u64 = 24 * 3_600_000;
