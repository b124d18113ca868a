//! Records that any node can write without consensus, even while partitioned: quarantines, session
//! revocations and last-used times.
//!
//! A record's key includes the node and incarnation that wrote it, so every key has a single writer
//! and the newest record for a key wins. The cluster-wide value is the join over all writers,
//! computed by [`NodeLocalState`] as records arrive: the union of the quarantines, and each
//! writer's latest time.
//!
//! Lifting a quarantine is not a node-local write. It is a command in the account's Raft group that
//! names the quarantines to lift. Quarantines and lifts form a two-phase set
//! ([`active_quarantines`]), so their arrival order does not matter.

mod checkpoint;
mod key;
mod quarantine;
mod rules;
mod state;
mod status;
mod times;

pub use checkpoint::{
    CHECKPOINT_MILLIS_MAX, CHECKPOINT_MILLIS_MIN, StoredCheckpoint, UNTRACKED_USE, UsageCheckpoint,
};
pub use key::{KEY_RANGE, NodeLocalKey, check_writer, writer};
pub use quarantine::{
    CLOCK_SKEW_MAX_MILLIS, LastUsed, Lift, QUARANTINE_MILLIS_MAX, QUARANTINE_MILLIS_MIN,
    Quarantine, QuarantineSubject, REASON_CHARS_MAX, ROOT_ENTITY, SessionRevocation, Target,
    last_access_key, target_kind,
};
pub use rules::{
    ISSUER_MAX, LIFTS_PER_COMMAND_MAX, NODE_MAX, check_can_lift, check_can_quarantine,
    check_quarantine, check_quota, check_reason,
};
pub use state::{
    ABSENCE_MILLIS_MAX, LAST_USED_MILLIS_MAX, LastUses, NodeLocalState, SESSION_MILLIS_MAX,
    is_quarantine_obsolete, is_revocation_obsolete,
};
pub use status::{
    Claim, ClaimFilter, active_quarantines, find_quarantine, is_session_revoked, quarantine_claims,
    revoked_before,
};

#[cfg(test)]
mod tests;
