//! Injected bugs, which verify that the invariants detect real defects.
//!
//! Each bug imitates a careless change to the state machine, its driver, the store or a Raft group.
//! They are implemented in the simulator's models, so production code cannot enable them.

use tidegate_replica::{Continuation, Frame, Message};

/// A bug injected into the `pure` world.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Bug {
    /// No bug.
    #[default]
    None,
    /// A sync returns without making anything durable.
    SkipSync,
    /// Frames are merged without checking for gaps.
    NoGapCheck,
    /// One page is treated as the whole catch-up.
    HalfCatchUp,
    /// A page's cut is the source's durable position, which may not cover records omitted from the
    /// page.
    CutAtDurable,
    /// A full state is merged into the existing state instead of replacing it.
    OldStateKept,
    /// The view includes data that is not durable yet.
    PublishBeforeDurable,
    /// A leader responds to probes without confirming its leadership with a quorum.
    EchoByLease,
    /// Acknowledgments report the merged position instead of the published one.
    AcknowledgeMerged,
    /// A node modifies a record that it pushes or relays.
    RelayAlters,
    /// A voter accepts its own Raft groups' records from gossip.
    OwnGossip,
    /// Clock digests are never exchanged, so nodes do not discover missing records.
    NoDigests,
    /// A lost pull is never retried.
    NoPullRetry,
    /// Nonces repeat after a restart.
    NonceReused,
    /// A decision's token reflects the merged state instead of the view it used.
    TokenOfMerged,
    /// A decision does not wait for the requested consistency token.
    FloorIgnored,
    /// A batch that contains a poison record is not merged.
    PoisonStops,
    /// A poison record is used in decisions.
    PoisonServed,
    /// Deleting a record leaves no tombstone.
    ForgetTombstone,
    /// Tombstones are collected without notifying lagging nodes.
    CollectWithoutFloor,
    /// A restart forgets the tombstone collection floor.
    FloorForgotten,
    /// The clock is persisted before the records that it covers.
    ClockFirst,
    /// Overwritten records stay in the digest.
    DigestNotUpdated,
    /// The staleness bound is measured from the probe's reply instead of its send time.
    StalenessFromReply,
    /// A change is reported as fully propagated once a majority has it.
    WaitAtMajority,
    /// The response to a probe lacks the echo.
    DropEcho,
    /// A partially written batch is treated as complete.
    TornApplied,
    /// A corrupt row is used in decisions and replicated.
    CorruptionServed,
    /// A sync on a full disk reports success.
    FullDiskIgnored,
    /// A quarantine is acknowledged before it is durable.
    EarlyQuarantineAck,
    /// Node-local log records are pushed once and never repaired.
    NoLocalLogRepair,
    /// An account migrates without being fenced in its source Raft group.
    MigrateWithoutFence,
    /// A migration completes after the account's first chunk.
    PartialMigration,
    /// Idempotency records do not migrate with the account.
    IdempotencyNotMigrated,
    /// The source Raft group drops a migrated account before all nodes know its new placement.
    ReleasedTooEarly,
}

impl Bug {
    /// Returns the name used on the command line.
    pub fn name(self) -> String {
        use clap::ValueEnum as _;
        self.to_possible_value().map_or_default(|v| v.get_name().to_owned())
    }

    /// Iterates over all bugs except `None`.
    pub fn all() -> impl Iterator<Item = Self> {
        use clap::ValueEnum as _;
        Self::value_variants().iter().copied().filter(|b| *b != Self::None)
    }

    /// Applies the bug to an outgoing message. Returns `false` if the message is dropped.
    pub(crate) fn apply_to_message(
        self,
        message: &mut Message,
        merged: impl FnOnce() -> tidegate_replica::Clock,
    ) -> bool {
        match (self, message) {
            (Self::NoGapCheck, Message::Push { frame, .. }) => frame.after = 0,
            (Self::HalfCatchUp, Message::PullReply { next, .. }) => *next = Continuation::Done,
            (
                Self::AcknowledgeMerged,
                Message::Digest { published, .. } | Message::Ack { published, .. },
            ) => *published = merged(),
            (Self::RelayAlters, Message::Push { frame, hops: 1.. }) => alter(frame),
            (Self::NoLocalLogRepair, Message::Digest { merged, published, .. }) => {
                for clock in [merged, published] {
                    *clock = clock.iter().filter(|(origin, _)| origin.group().is_some()).collect();
                }
            }
            (Self::NoDigests, Message::Digest { .. }) => return false,
            (Self::DropEcho, Message::Digest { exchange, .. }) => exchange.echo = None,
            _ => {}
        }
        true
    }
}

fn alter(frame: &mut Frame) {
    for record in &mut frame.records {
        if record.value.is_some() {
            record.value = Some("altered".into());
        }
    }
}
