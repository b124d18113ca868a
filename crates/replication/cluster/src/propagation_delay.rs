//! Delays the visibility of replicated changes, for testing clients in development mode.
//!
//! The delay sits between the store and the view. A held change is durable but unpublished, so
//! tokens, staleness bounds and acknowledgments remain accurate. Order is preserved within a group,
//! but not across groups. Entries that a voter applies from its own log are never delayed.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt,
    str::FromStr,
    time::Duration,
};

use parking_lot::Mutex;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tidegate_replica::{Clock, GroupId, NodeId, Origin, Record};

use tidegate_net::fault_injection::Delay;

/// The number of recent changes whose requester is remembered.
const RECENT_CHANGES_MAX: usize = 10_000;
/// The maximum number of delayed updates. Beyond it, the oldest are published early to bound
/// memory.
const HELD_MAX: usize = 65_536;

/// How long a change takes to become visible after it reaches a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PropagationModel {
    /// No delay.
    #[default]
    Instant,
    /// No delay, and a write responds only once every node has the change.
    Settled,
    /// A constant delay of at most 10 minutes.
    Fixed(Duration),
    /// Like AWS IAM, where deleted keys were measured to stay valid for 3 to 4 s.
    AwsLike,
    /// Like Google Cloud IAM as documented: typically 2 minutes, possibly 7 or more.
    GoogleLike,
    /// Delays each change on each node by either 0 or 10 s at random, for the worst permitted
    /// ordering across Raft groups and nodes.
    WorstLegalOrder,
}

/// The maximum fixed delay, equal to that of the slowest named model.
const FIXED_MAX: Duration = Duration::from_mins(10);

/// The models that take no parameter.
const NAMED_MODELS: [(PropagationModel, &str); 5] = [
    (PropagationModel::Instant, "instant"),
    (PropagationModel::Settled, "none"),
    (PropagationModel::AwsLike, "aws-like"),
    (PropagationModel::GoogleLike, "google-like"),
    (PropagationModel::WorstLegalOrder, "worst-legal-order"),
];

/// The error for an unknown model name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown propagation model `{0}`; expected none, instant, fixed:500ms (any duration up to \
     10m), aws-like, google-like or worst-legal-order"
)]
pub struct UnknownPropagationModel(pub String);

impl FromStr for PropagationModel {
    type Err = UnknownPropagationModel;

    fn from_str(name: &str) -> Result<Self, UnknownPropagationModel> {
        let fixed =
            name.strip_prefix("fixed:").and_then(|t| tidegate_base::duration::parse(t).ok());
        let fixed = fixed.filter(|time| *time <= FIXED_MAX).map(Self::Fixed);
        let named = || NAMED_MODELS.iter().find(|(_, n)| *n == name).map(|(model, _)| *model);
        fixed.or_else(named).ok_or_else(|| UnknownPropagationModel(name.to_owned()))
    }
}

impl fmt::Display for PropagationModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Self::Fixed(time) = self {
            return write!(f, "fixed:{}", tidegate_base::duration::format(*time));
        }
        let name =
            NAMED_MODELS.iter().find(|(model, _)| model == self).map_or("", |(_, name)| name);
        f.write_str(name)
    }
}

impl PropagationModel {
    /// Returns true if the model delays changes.
    pub fn has_delay(self) -> bool {
        !matches!(self, Self::Instant | Self::Settled)
    }

    /// Returns the deterministic delay of the change at (`origin`, `sequence`) on `node`.
    fn delay(self, seed: u64, node: NodeId, origin: Origin, sequence: u64) -> Duration {
        let group = origin.group().map_or(0, |g| u64::from(g.0));
        let mut mixed = seed;
        for part in [node.0, group, sequence] {
            // SplitMix64: every input bit affects every output bit.
            mixed = (mixed ^ part).wrapping_add(0x9e37_79b9_7f4a_7c15);
            mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            mixed ^= mixed >> 31;
        }
        let mut rng = ChaCha8Rng::seed_from_u64(mixed);
        match self {
            Self::Instant | Self::Settled => Duration::ZERO,
            Self::Fixed(time) => time,
            Self::AwsLike => {
                Delay::Uniform(Duration::from_secs(3), Duration::from_secs(4)).sample(&mut rng)
            }
            Self::GoogleLike => {
                let base = Delay::LogNormal { median: Duration::from_secs(1), sigma: 0.5 };
                // `Delay` caps samples at one minute, so sample in seconds and scale by 120.
                (base.sample(&mut rng) * 120).min(Duration::from_secs(600))
            }
            Self::WorstLegalOrder => Duration::from_secs(if rng.random_bool(0.5) { 10 } else { 0 }),
        }
    }
}

/// Durable changes that are published atomically.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ViewUpdate {
    pub records: Vec<Record>,
    pub positions: Clock,
    pub digests: Vec<(GroupId, [u8; 32])>,
    /// Groups whose state in the view is replaced entirely by these records.
    pub replaced_groups: BTreeSet<GroupId>,
}

/// A change that is not visible yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelayedChange {
    /// The Raft group.
    pub group: GroupId,
    /// The position that the change advances the group to.
    pub sequence: u64,
    /// When the delay ends, on the node's monotonic clock.
    pub due: Duration,
    /// Whether the change waits for an explicit release.
    pub is_held: bool,
    /// The records that it writes.
    pub records: Vec<Record>,
}

/// A change that a client requested through this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecentChange {
    /// The Raft group.
    pub group: GroupId,
    /// The change's position in the group.
    pub sequence: u64,
    /// The ARN of the requesting principal.
    pub principal: String,
}

#[derive(Debug)]
struct QueuedUpdate {
    upto: u64,
    due: Duration,
    update: ViewUpdate,
}

#[derive(Debug, Default)]
struct State {
    model: PropagationModel,
    seed: u64,
    frozen: bool,
    /// The first held position of each origin.
    holds: BTreeMap<Origin, u64>,
    /// Changes up to these positions are never delayed.
    released: Clock,
    queues: BTreeMap<Origin, VecDeque<QueuedUpdate>>,
    /// Updates that can be published immediately.
    ready: Vec<ViewUpdate>,
    /// Changes requested through this node, oldest first.
    recent_changes: VecDeque<RecentChange>,
}

impl State {
    fn is_active(&self) -> bool {
        self.model.has_delay() || self.frozen || !self.holds.is_empty()
    }

    fn is_pass_through(&self) -> bool {
        !self.is_active() && self.queues.is_empty()
    }

    fn is_held(&self, origin: Origin, upto: u64) -> bool {
        let held = self.holds.get(&origin).is_some_and(|from| *from <= upto);
        (self.frozen || held) && self.released.get(origin) < upto
    }

    fn queued_count(&self) -> usize {
        self.queues.values().map(VecDeque::len).sum()
    }
}

/// The error for holding a change that is already visible. Nothing was held.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the change at position {position} of {origin} is already visible on this node")]
pub struct AlreadyVisible {
    /// The change's origin.
    pub origin: Origin,
    /// The change's position.
    pub position: u64,
}

/// The delay queue between one node's store and its view.
#[derive(Debug)]
pub struct PropagationDelay {
    me: NodeId,
    state: Mutex<State>,
}

impl PropagationDelay {
    /// Creates a queue that delays nothing.
    pub fn new(me: NodeId) -> Self {
        Self { me, state: Mutex::default() }
    }

    /// Sets the model. Queued changes keep their deadlines, unless the new model has no delay, in
    /// which case they are due immediately.
    pub fn set(&self, model: PropagationModel, seed: u64) {
        let mut state = self.state.lock();
        (state.model, state.seed) = (model, seed);
        if !model.has_delay() {
            for waiting in state.queues.values_mut().flatten() {
                waiting.due = Duration::ZERO;
            }
        }
    }

    /// Returns the model, its seed, and whether the node is frozen.
    pub fn settings(&self) -> (PropagationModel, u64, bool) {
        let state = self.state.lock();
        (state.model, state.seed, state.frozen)
    }

    /// Returns whether the model delays changes, the node is frozen, or positions are held.
    pub fn is_active(&self) -> bool {
        self.state.lock().is_active()
    }

    /// Stops or resumes the publication of changes.
    pub fn freeze(&self, frozen: bool) {
        self.state.lock().frozen = frozen;
    }

    /// Holds back the changes at `positions` and all later ones in the same groups. `published` is
    /// the view's current position.
    ///
    /// # Errors
    ///
    /// Fails if one of the changes is already visible.
    pub fn hold(&self, positions: &Clock, published: &Clock) -> Result<(), AlreadyVisible> {
        let groups = || positions.iter().filter(|(origin, _)| origin.group().is_some());
        if let Some((origin, position)) = groups().find(|(o, n)| published.get(*o) >= *n) {
            return Err(AlreadyVisible { origin, position });
        }
        let mut state = self.state.lock();
        for (origin, sequence) in groups() {
            let from = state.holds.entry(origin).or_insert(sequence);
            *from = sequence.min(*from);
        }
        Ok(())
    }

    /// Releases all changes up to `positions`, including those that have not arrived yet.
    pub fn release(&self, positions: &Clock) {
        let mut state = self.state.lock();
        state.released.join(positions);
        let State { holds, released, .. } = &mut *state;
        holds.retain(|origin, from| released.get(*origin) < *from);
    }

    /// Returns the last queued position of each origin.
    pub fn last_queued_positions(&self) -> Clock {
        let queues = &self.state.lock().queues;
        queues.iter().filter_map(|(origin, queue)| Some((*origin, queue.back()?.upto))).collect()
    }

    /// Returns the queued changes, ordered by group and position.
    pub fn delayed_changes(&self) -> Vec<DelayedChange> {
        let state = self.state.lock();
        let changes_of = |(origin, queue): (&Origin, &VecDeque<QueuedUpdate>)| {
            let group = origin.group().unwrap_or(GroupId::DIRECTORY);
            let held = |w: &QueuedUpdate| {
                let held = state.is_held(*origin, w.upto);
                let records = w.update.records.clone();
                DelayedChange { group, sequence: w.upto, due: w.due, is_held: held, records }
            };
            queue.iter().map(held).collect::<Vec<_>>()
        };
        state.queues.iter().flat_map(changes_of).collect()
    }

    /// Records who requested a change, which the records themselves do not include.
    pub fn record_change(&self, group: GroupId, sequence: u64, principal: &str) {
        let recent = &mut self.state.lock().recent_changes;
        if recent.len() >= RECENT_CHANGES_MAX {
            recent.pop_front();
        }
        recent.push_back(RecentChange { group, sequence, principal: principal.to_owned() });
    }

    /// Returns the most recent changes that clients requested through this node.
    pub fn recent_changes(&self) -> Vec<RecentChange> {
        self.state.lock().recent_changes.iter().cloned().collect()
    }

    /// Returns true if any update is delayed or held.
    pub(crate) fn has_queued(&self) -> bool {
        !self.state.lock().queues.is_empty()
    }

    /// Queues a durable update.
    pub(crate) fn enqueue(&self, now: Duration, update: ViewUpdate) {
        let mut state = self.state.lock();
        if state.is_pass_through() {
            state.ready.push(update);
            return;
        }
        for (origin, upto) in update.positions.iter() {
            let of_group = |(group, _): &&(GroupId, _)| origin.group() == Some(*group);
            let part = ViewUpdate {
                records: update
                    .records
                    .iter()
                    .filter(|r| r.dot.origin == origin)
                    .cloned()
                    .collect(),
                positions: Clock::from_iter([(origin, upto)]),
                digests: update.digests.iter().filter(of_group).copied().collect(),
                replaced_groups: update
                    .replaced_groups
                    .iter()
                    .copied()
                    .filter(|g| origin.group() == Some(*g))
                    .collect(),
            };
            if origin.group().is_none() {
                state.ready.push(part);
                continue;
            }
            let due = now + state.model.delay(state.seed, self.me, origin, upto);
            state.queues.entry(origin).or_default().push_back(QueuedUpdate {
                upto,
                due,
                update: part,
            });
        }
    }

    /// Removes and returns the updates that may be published now, in order.
    pub(crate) fn take_due(&self, now: Duration) -> Vec<ViewUpdate> {
        let mut state = self.state.lock();
        let mut due = core::mem::take(&mut state.ready);
        if state.queues.is_empty() {
            return due;
        }
        let mut excess = state.queued_count().saturating_sub(HELD_MAX);
        let mut queues = core::mem::take(&mut state.queues);
        for (origin, queue) in &mut queues {
            while let Some(first) = queue.front() {
                let released = state.released.get(*origin) >= first.upto;
                let is_ready =
                    released || (first.due <= now && !state.is_held(*origin, first.upto));
                if !is_ready && excess == 0 {
                    break;
                }
                excess -= usize::from(!is_ready);
                due.extend(queue.pop_front().map(|w| w.update));
            }
        }
        queues.retain(|_, queue| !queue.is_empty());
        state.queues = queues;
        due
    }
}

#[cfg(test)]
mod tests;
