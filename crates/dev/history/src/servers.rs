//! Numbers and names of the servers in a history: nodes and followers.
//!
//! Both share one range of numbers, so that the same rules apply to both.

/// Followers are numbered above all node IDs.
const FOLLOWER_BASE: u64 = 1 << 63;

/// Returns the number under which a history records follower `index`.
pub const fn follower(index: u64) -> u64 {
    FOLLOWER_BASE | index
}

/// Returns true if `server` is a follower.
pub const fn is_follower(server: u64) -> bool {
    server >= FOLLOWER_BASE
}

/// Returns a short name, such as `n3` or `f1`.
pub fn name(server: u64) -> String {
    let prefix = if is_follower(server) { 'f' } else { 'n' };
    format!("{prefix}{}", server & !FOLLOWER_BASE)
}
