//! A node in the `pure` world: a state machine with its disk, clock and driver state.

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidegate_replica::{GroupId, NodeId, Origin, Records, Replica};

use super::{
    clocks::LocalClock,
    disk::{CorruptRow, ModelDisk},
    state::{CorruptStore, UnreadableStore},
    world::WorldEvent,
};

/// Sync latency of a healthy disk.
pub(crate) const SYNC_LATENCY: Duration = Duration::from_millis(3);

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each bool is an independent fault")]
pub(crate) struct ModelNode {
    pub(crate) region: usize,
    /// `None` while the node is down.
    pub(crate) replica: Option<Replica>,
    pub(crate) disk: ModelDisk,
    pub(crate) clock: LocalClock,
    /// Incremented on each crash, so that events from before it are ignored.
    pub(crate) boot: u32,
    pub(crate) paused: bool,
    /// Events that arrived while the node was paused.
    pub(crate) inbox: Vec<WorldEvent>,
    pub(crate) voter_of: Vec<GroupId>,
    /// Raft groups that the node thinks it leads, until it learns of a new leader.
    pub(crate) assumed_leader_of: BTreeSet<GroupId>,
    pub(crate) sync_latency: Duration,
    /// The next sync fails.
    pub(crate) disk_fails: bool,
    /// Power fails during the next sync.
    pub(crate) tears_next_sync: bool,
    /// The node has read a corrupt row.
    pub(crate) damaged: bool,
    /// The last node-local log sequence that was pushed to peers.
    pub(crate) pushed_upto: u64,
    /// State for injected bugs: outstanding pulls and the last echo from each voter.
    pub(crate) pulls_in_flight: BTreeSet<Origin>,
    pub(crate) echoes: BTreeMap<NodeId, Vec<(Origin, u64)>>,
}

impl ModelNode {
    pub(crate) fn new(region: usize, disk: ModelDisk) -> Self {
        Self {
            region,
            replica: None,
            disk,
            clock: LocalClock::new(Duration::ZERO, Duration::ZERO, 0),
            boot: 0,
            paused: false,
            inbox: Vec::new(),
            voter_of: Vec::new(),
            assumed_leader_of: BTreeSet::new(),
            sync_latency: SYNC_LATENCY,
            disk_fails: false,
            tears_next_sync: false,
            damaged: false,
            pushed_upto: 0,
            pulls_in_flight: BTreeSet::new(),
            echoes: BTreeMap::new(),
        }
    }

    /// Returns `true` if the node is up and not paused.
    pub(crate) fn is_running(&self) -> bool {
        self.replica.is_some() && !self.paused
    }

    /// Calls `work` with the state machine, the node's local time and its readable records.
    pub(crate) fn with_replica<R>(
        &mut self,
        now: Duration,
        work: impl FnOnce(&mut Replica, Duration, &dyn Records) -> R,
    ) -> Option<R> {
        let local = self.clock.at(now);
        let replica = self.replica.as_mut()?;
        Some(if self.disk.unreadable {
            work(replica, local, &UnreadableStore(&self.disk.written))
        } else if let Some(CorruptRow { key, .. }) = self.disk.corruption() {
            let found = Cell::new(false);
            let result = work(
                replica,
                local,
                &CorruptStore { state: &self.disk.written, key, found: &found },
            );
            self.damaged |= found.get();
            result
        } else {
            work(replica, local, &self.disk.written)
        })
    }

    /// Simulates a power failure and returns the number of writes lost.
    pub(crate) fn stop(&mut self, kept: usize) -> usize {
        self.replica = None;
        self.boot += 1;
        self.inbox.clear();
        self.pulls_in_flight.clear();
        self.echoes.clear();
        self.assumed_leader_of.clear();
        self.disk_fails = false;
        self.tears_next_sync = false;
        self.disk.lose_unsynced(kept)
    }
}
