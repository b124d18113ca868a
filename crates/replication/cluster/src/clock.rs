//! A node's wall clock, which is compared with its peers' and can be set in development mode.
//!
//! It wraps the platform's wall clock, so sessions, quarantines and timestamps all follow it.
//! Comparisons with peers always use the machines' own clocks.
//!
//! Its monotonic clock is an [`AgeClock`], so staleness bounds, caches and timeouts measure real
//! time even if the machine was suspended.

mod offsets;

use std::{
    io,
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};

use arc_swap::ArcSwapOption;
use parking_lot::RwLock;
use tidegate_base::{AgeClock, Timeout, UnixMillis};
use tidegate_model::record::{Cluster, VirtualClock};
use tidegate_replica::NodeId;

use tidegate_net::platform::{BoxFuture, BoxedIo, InjectedBug, Listener, Platform};

pub use self::offsets::{Agreement, OFFSET_MAX, ROUND_TRIP_MAX, Reading};
use self::offsets::{LocalTime, Offsets};

/// How long a clock must look wrong before the node gives up leadership or raises an alarm. After a
/// machine resumes from suspension, each reading is wrong until the next one, up to a second later.
pub const GRACE_PERIOD: Duration = Duration::from_millis(1_500);
/// How long a starting node waits for its first readings before it assumes that it is partitioned.
const WARM_UP: Timeout = Timeout::from_secs(1);

/// A platform whose wall clock can be set, and whose monotonic clock counts suspensions.
#[derive(Debug)]
pub struct ClusterClock {
    inner: Arc<dyn Platform>,
    ages: AgeClock,
    virtual_clock: ArcSwapOption<VirtualClock>,
    me: NodeId,
    offsets: RwLock<Offsets>,
    /// The running time at which this node started to read its peers' clocks.
    measuring_since: OnceLock<Duration>,
}

impl ClusterClock {
    /// Creates a clock that follows the system clock until a virtual clock is set.
    pub fn new(inner: Arc<dyn Platform>, me: NodeId) -> Self {
        Self {
            ages: AgeClock::new(inner.monotonic(), inner.wall()),
            inner,
            virtual_clock: ArcSwapOption::empty(),
            me,
            offsets: RwLock::new(Offsets::new(me)),
            measuring_since: OnceLock::new(),
        }
    }

    /// Returns a monotonic time that ignores the wall clock, and stops while the machine is
    /// suspended. Use it to detect steps of the wall clock, and for waits that must not end early.
    /// Never use it for an age, or compare it with [`Platform::monotonic`].
    pub fn running_time(&self) -> Duration {
        self.inner.monotonic()
    }

    fn local_time(&self) -> LocalTime {
        LocalTime { wall: self.inner.wall(), monotonic: self.inner.monotonic() }
    }

    fn to_virtual(&self, real: UnixMillis) -> UnixMillis {
        self.virtual_clock.load().as_ref().map_or(real, |clock| UnixMillis(clock.time_at(real.0)))
    }

    /// Records that heartbeats, which bring the readings, have started.
    pub(crate) fn start_measuring(&self) {
        self.measuring_since.get_or_init(|| self.inner.monotonic());
    }

    /// Discards the readings of all peers but those to `keep`.
    pub fn retain_readings(&self, keep: impl Fn(NodeId) -> bool) {
        self.offsets.write().retain(keep);
    }

    /// Returns `true` until reachable peers have had time to answer the first heartbeats.
    pub(crate) fn is_warming_up(&self) -> bool {
        self.measuring_since
            .get()
            .is_none_or(|since| self.inner.monotonic() < *since + WARM_UP.get())
    }

    /// Stores a reading of a peer's clock.
    pub fn record(&self, peer: NodeId, reading: Reading) {
        self.offsets.write().record(peer, reading);
    }

    /// Returns how many seconds each measured peer's clock is ahead of this node's.
    pub fn peer_offsets(&self) -> Vec<(NodeId, f64)> {
        self.offsets.read().seconds_ahead(self.local_time())
    }

    /// Compares the clock of `node`, which is this node or a peer, with those of `voters`.
    pub fn agreement(&self, node: NodeId, voters: &[NodeId]) -> Agreement {
        self.offsets.read().agreement(node, voters, self.local_time())
    }

    /// Returns the wall-clock time if a majority of `voters` agree with it. The clock is read only
    /// once, so it cannot change between the comparison and its use.
    pub fn confirmed_wall(&self, voters: &[NodeId]) -> Option<UnixMillis> {
        let offsets = self.offsets.read();
        let now = self.local_time();
        offsets.agreement(self.me, voters, now).is_confirmed().then(|| self.to_virtual(now.wall))
    }

    /// Adopts the cluster's virtual clock. Outside development mode, always uses the system clock.
    pub fn follow(&self, cluster: Option<&Cluster>) {
        let configured = cluster.filter(|c| c.development).and_then(|c| c.clock);
        if self.virtual_clock.load().as_deref() != configured.as_ref() {
            tracing::warn!(clock = ?configured, "virtual clock changed");
            self.virtual_clock.store(configured.map(Arc::new));
        }
    }
}

impl Platform for ClusterClock {
    fn has_bug(&self, bug: InjectedBug) -> bool {
        self.inner.has_bug(bug)
    }

    fn bind(&self, address: &str) -> BoxFuture<io::Result<Box<dyn Listener>>> {
        self.inner.bind(address)
    }

    fn connect(&self, address: &str) -> BoxFuture<io::Result<BoxedIo>> {
        self.inner.connect(address)
    }

    fn resolve(&self, host: &str, port: u16) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        self.inner.resolve(host, port)
    }

    fn wall(&self) -> UnixMillis {
        self.to_virtual(self.inner.wall())
    }

    fn real_wall(&self) -> UnixMillis {
        self.inner.wall()
    }

    fn monotonic(&self) -> Duration {
        self.ages.now(|| self.inner.monotonic(), || self.inner.wall())
    }

    fn entropy(&self, buffer: &mut [u8]) {
        self.inner.entropy(buffer);
    }

    fn node_at(&self, address: std::net::IpAddr) -> Option<NodeId> {
        self.inner.node_at(address)
    }

    fn tls(&self) -> bool {
        self.inner.tls()
    }

    fn has_threads(&self) -> bool {
        self.inner.has_threads()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidegate_net::platform::TokioPlatform;

    #[tokio::test]
    async fn virtual_clock_requires_development_mode() {
        let clock = ClusterClock::new(Arc::new(TokioPlatform::new()), NodeId(1));
        let frozen = VirtualClock { ahead: 0, frozen: 42 };
        let cluster = Cluster { clock: Some(frozen), ..Cluster::default() };
        clock.follow(Some(&cluster));
        let assert_ahead_by = |millis| {
            let (before, wall, after) = (clock.real_wall().0, clock.wall().0, clock.real_wall().0);
            assert!((before + millis..=after + millis).contains(&wall), "{before} {wall} {after}");
        };
        assert_ahead_by(0);
        let development = Cluster { development: true, ..cluster };
        clock.follow(Some(&development));
        assert_eq!(clock.wall(), UnixMillis(42));
        let now = clock.running_time();
        clock.record(NodeId(2), Reading { time: clock.real_wall(), sent: now, received: now });
        assert_eq!(clock.confirmed_wall(&[NodeId(1), NodeId(2)]), Some(UnixMillis(42)));
        assert!(clock.real_wall().0 > 42, "signatures use the system clock");
        let before = clock.monotonic();
        assert!(clock.monotonic() >= before);
        let ahead = VirtualClock { ahead: 3_600_000, frozen: 0 };
        clock.follow(Some(&Cluster { clock: Some(ahead), ..development }));
        assert_ahead_by(3_600_000);
        clock.follow(None);
        assert_ahead_by(0);
    }
}
