//! An account's audit sinks.
//!
//! A deleted sink stays in the account's state under a reserved name, so that whichever node
//! delivers to it can still tell it about the deletion.

/// How long delivery to a deleted sink is attempted, in milliseconds (one day). Quarantines are
/// retained for longer, so one that was active at the deletion is known for this whole period.
pub const SINK_GRACE_MILLIS: u64 = 24 * 3_600_000;
/// Maximum number of deleted sinks that an account retains.
pub const DELETED_SINKS_MAX: usize = 20;

messages! {
    /// The body of a `ResourceKind::AuditSink`.
    AuditSink {
        /// `s3` or `webhook`.
        kind: String = (string, tag = "1");
        /// The destination host.
        host: String = (string, tag = "2");
        /// All settings, sealed and bound to the sink's ID. A webhook's URL path counts as a
        /// secret.
        sealed: Vec<u8> = (bytes = "vec", tag = "3");
        /// Set once the sink is deleted. Its resource name is then [`deleted_sink_name`].
        deletion: Option<SinkDeletion> = (message, optional, tag = "4");
        /// The ID of the quarantine that suspends the sink, or empty. It is cleared when that
        /// quarantine is lifted, but not when it expires.
        suspended_by: String = (string, tag = "5");
    }

    /// The deletion of an [`AuditSink`].
    SinkDeletion {
        /// Time of the deletion, in milliseconds since the Unix epoch.
        time: u64 = (uint64, tag = "1");
        /// ARN of the caller that deleted the sink.
        caller: String = (string, tag = "2");
    }
}

impl SinkDeletion {
    /// Returns `true` if [`SINK_GRACE_MILLIS`] have passed since the deletion.
    pub fn has_expired(&self, now: u64) -> bool {
        now.saturating_sub(self.time) >= SINK_GRACE_MILLIS
    }
}

/// Returns the resource name of the deleted sink with this unique ID. Sink names have no slash.
pub fn deleted_sink_name(id: &str) -> String {
    format!("deleted/{id}")
}
