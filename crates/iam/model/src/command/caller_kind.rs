//! Caller kinds, as encoded in the Raft log.

/// The root user.
pub const ROOT: u32 = 1;
/// An IAM user.
pub const USER: u32 = 2;
/// A role session.
pub const SESSION: u32 = 3;
/// The cluster itself. Only nodes can use this kind.
pub const SYSTEM: u32 = 4;
/// A cluster member acting on node records. It has no permissions in any account.
pub const NODE: u32 = 5;
/// A voter's sign-in endpoint. It can propose only [`crate::sign_in::SignIn`].
pub const SIGN_IN_ENDPOINT: u32 = 6;
/// A session that acts as the IAM user or root user who requested it.
pub const USER_SESSION: u32 = 40;
/// A federated user session issued by an IAM user or the root user.
pub const FEDERATED_SESSION: u32 = 41;
