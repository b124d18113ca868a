//! Coverage counters for the `pure` world. A run proves nothing about events that never occurred in
//! it.

use std::{collections::BTreeMap, ops::AddAssign};

use tidegate_replica::{Message, ReplicaCounters};

use super::{invariants::NAMES, plan::KINDS};

/// Counters for one or more runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PureCounts {
    /// Events processed by the event loop.
    pub events: u64,
    /// `(injected, skipped for lack of a target)` for each of [`KINDS`].
    pub faults: [(u64, u64); KINDS.len()],
    /// Number of checks for each of [`NAMES`].
    pub checks: [u64; NAMES.len()],
    /// `(messages, bytes)` by message kind. Bytes are 0 unless messages are serialized.
    pub sent: BTreeMap<&'static str, (u64, u64)>,
    /// Messages that failed to decode.
    pub unreadable: u64,
    /// Messages dropped by the network.
    pub lost: u64,
    /// Messages duplicated by the network.
    pub duplicated: u64,
    pub node_starts: u64,
    /// Unsynced writes lost in crashes.
    pub writes_lost: u64,
    /// Disks that failed in the middle of a write.
    pub disks_failed: u64,
    /// Raft group commits.
    pub commits: u64,
    /// Writes rejected because the Raft group had no leader.
    pub rejected_writes: u64,
    pub elections: u64,
    /// Positions confirmed by a quorum.
    pub confirmations: u64,
    pub joined: u64,
    pub left: u64,
    /// Batches merged.
    pub merges: u64,
    /// Views published.
    pub publications: u64,
    /// Propagation events reported to home nodes.
    pub propagation_events: u64,
    pub alarms: u64,
    /// Responses to clients.
    pub responses: u64,
    /// Requests whose consistency token timed out before the node caught up.
    pub token_timeouts: u64,
    /// Changes reported as fully propagated.
    pub fully_propagated: u64,
    /// Changes reported as not yet fully propagated.
    pub propagation_timeouts: u64,
    pub pulls: u64,
    /// Pulls retried at another source.
    pub pulls_rerouted: u64,
    /// Full state transfers.
    pub full_states: u64,
    /// Out-of-order frames dropped because the buffer was full.
    pub early_dropped: u64,
    pub non_member_messages: u64,
    /// Poison records skipped.
    pub poisoned: u64,
    /// Batches torn by a power failure.
    pub torn: u64,
    /// Syncs that failed on a full disk.
    pub disk_full_syncs: u64,
    /// Messages dropped by a node with a full disk.
    pub disk_full_drops: u64,
    /// Corrupt rows detected on read.
    pub corrupt_rows: u64,
    /// Quarantines accepted.
    pub quarantines: u64,
    /// Quarantines accepted by a partitioned node.
    pub quarantines_partitioned: u64,
    /// Quarantines lifted.
    pub lifted: u64,
    /// Quarantines lifted during a partition.
    pub lifted_partitioned: u64,
    /// Tombstone garbage collections while a member was offline.
    pub collected_without_all: u64,
    /// Messages delivered out of order.
    pub reordered: u64,
    /// Account migrations that the directory accepted.
    pub migrations_started: u64,
    /// Migrations whose target Raft group received the whole account.
    pub migrations_completed: u64,
    pub chunks_migrated: u64,
    /// Acknowledged writes to the account.
    pub account_writes: u64,
    /// Acknowledged writes that were retries of a committed write whose response was lost.
    pub deduplicated_writes: u64,
    pub account_reads: u64,
    /// Account reads during a migration.
    pub account_reads_migrating: u64,
}

/// Returns the counter name for a message.
fn kind(message: &Message) -> &'static str {
    match message {
        Message::Push { .. } => "push",
        Message::Digest { .. } => "digest",
        Message::Pull { .. } => "pull",
        Message::PullReply { .. } => "page",
        Message::Ack { .. } => "acknowledgement",
    }
}

impl PureCounts {
    pub(crate) fn sent(&mut self, message: &Message, bytes: u64) {
        let (messages, total_bytes) = self.sent.entry(kind(message)).or_default();
        *messages += 1;
        *total_bytes += bytes;
    }

    pub(crate) fn record_fault(&mut self, kind: usize, injected: bool) {
        if let Some((hit, missed)) = self.faults.get_mut(kind) {
            *(if injected { hit } else { missed }) += 1;
        }
    }

    /// Adds a state machine's counters since its last start.
    pub(crate) fn add(&mut self, counters: &ReplicaCounters) {
        self.pulls += counters.pulls;
        self.pulls_rerouted += counters.pulls_rerouted;
        self.full_states += counters.full_states;
        self.early_dropped += counters.reorder_dropped;
        self.non_member_messages += counters.from_non_members;
        self.poisoned += counters.poisoned;
    }

    /// Returns the faults never injected, the invariants never checked and the counters that are
    /// zero.
    pub fn missed(&self) -> Vec<String> {
        let faults = KINDS.iter().zip(self.faults).filter(|(_, (injected, _))| *injected == 0);
        let invariants = NAMES.iter().zip(self.checks).filter(|(_, checks)| *checks == 0);
        let others = self.named().into_iter().filter(|(_, number)| *number == 0);
        let faults = faults.map(|(kind, _)| format!("fault {kind}"));
        let invariants = invariants.map(|(name, _)| format!("invariant {name}"));
        faults.chain(invariants).chain(others.map(|(name, _)| name.to_owned())).collect()
    }

    /// Returns the scalar counters with their display names.
    pub fn named(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("events", self.events),
            ("node starts", self.node_starts),
            ("commits", self.commits),
            ("writes rejected", self.rejected_writes),
            ("elections", self.elections),
            ("quorum confirmations", self.confirmations),
            ("nodes joined", self.joined),
            ("nodes left", self.left),
            ("merges", self.merges),
            ("publications", self.publications),
            ("propagation events", self.propagation_events),
            ("responses", self.responses),
            ("consistency token timeouts", self.token_timeouts),
            ("changes fully propagated", self.fully_propagated),
            ("propagation timeouts", self.propagation_timeouts),
            ("pulls", self.pulls),
            ("pulls rerouted", self.pulls_rerouted),
            ("full state transfers", self.full_states),
            ("messages from non-members", self.non_member_messages),
            ("poison records skipped", self.poisoned),
            ("writes lost to power failure", self.writes_lost),
            ("disks failed", self.disks_failed),
            ("messages lost", self.lost),
            ("messages duplicated", self.duplicated),
            ("batches torn", self.torn),
            ("syncs on a full disk", self.disk_full_syncs),
            ("messages dropped on a full disk", self.disk_full_drops),
            ("corrupt rows detected", self.corrupt_rows),
            ("quarantines accepted", self.quarantines),
            ("quarantines accepted while partitioned", self.quarantines_partitioned),
            ("quarantines lifted", self.lifted),
            ("quarantines lifted during a partition", self.lifted_partitioned),
            ("collections with a member offline", self.collected_without_all),
            ("messages reordered", self.reordered),
            ("account migrations started", self.migrations_started),
            ("account migrations completed", self.migrations_completed),
            ("account chunks migrated", self.chunks_migrated),
            ("account writes acknowledged", self.account_writes),
            ("account writes deduplicated", self.deduplicated_writes),
            ("account reads", self.account_reads),
            ("account reads during a migration", self.account_reads_migrating),
        ]
    }
}

impl AddAssign<&Self> for PureCounts {
    fn add_assign(&mut self, other: &Self) {
        for ((hit, missed), (more, more_missed)) in self.faults.iter_mut().zip(other.faults) {
            *hit += more;
            *missed += more_missed;
        }
        for (checks, more) in self.checks.iter_mut().zip(other.checks) {
            *checks += more;
        }
        for (kind, (messages, bytes)) in &other.sent {
            let sum = self.sent.entry(kind).or_default();
            sum.0 += messages;
            sum.1 += bytes;
        }
        let sums = [
            (&mut self.events, other.events),
            (&mut self.unreadable, other.unreadable),
            (&mut self.lost, other.lost),
            (&mut self.duplicated, other.duplicated),
            (&mut self.node_starts, other.node_starts),
            (&mut self.writes_lost, other.writes_lost),
            (&mut self.disks_failed, other.disks_failed),
            (&mut self.commits, other.commits),
            (&mut self.rejected_writes, other.rejected_writes),
            (&mut self.elections, other.elections),
            (&mut self.confirmations, other.confirmations),
            (&mut self.joined, other.joined),
            (&mut self.left, other.left),
            (&mut self.merges, other.merges),
            (&mut self.publications, other.publications),
            (&mut self.propagation_events, other.propagation_events),
            (&mut self.alarms, other.alarms),
            (&mut self.responses, other.responses),
            (&mut self.token_timeouts, other.token_timeouts),
            (&mut self.fully_propagated, other.fully_propagated),
            (&mut self.propagation_timeouts, other.propagation_timeouts),
            (&mut self.pulls, other.pulls),
            (&mut self.pulls_rerouted, other.pulls_rerouted),
            (&mut self.full_states, other.full_states),
            (&mut self.early_dropped, other.early_dropped),
            (&mut self.non_member_messages, other.non_member_messages),
            (&mut self.poisoned, other.poisoned),
            (&mut self.torn, other.torn),
            (&mut self.disk_full_syncs, other.disk_full_syncs),
            (&mut self.disk_full_drops, other.disk_full_drops),
            (&mut self.corrupt_rows, other.corrupt_rows),
            (&mut self.quarantines, other.quarantines),
            (&mut self.quarantines_partitioned, other.quarantines_partitioned),
            (&mut self.lifted, other.lifted),
            (&mut self.lifted_partitioned, other.lifted_partitioned),
            (&mut self.collected_without_all, other.collected_without_all),
            (&mut self.reordered, other.reordered),
            (&mut self.migrations_started, other.migrations_started),
            (&mut self.migrations_completed, other.migrations_completed),
            (&mut self.chunks_migrated, other.chunks_migrated),
            (&mut self.account_writes, other.account_writes),
            (&mut self.deduplicated_writes, other.deduplicated_writes),
            (&mut self.account_reads, other.account_reads),
            (&mut self.account_reads_migrating, other.account_reads_migrating),
        ];
        for (sum, more) in sums {
            *sum += more;
        }
    }
}
