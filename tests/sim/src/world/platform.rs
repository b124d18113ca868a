//! The platform of a simulated node: turmoil's network, skewed clocks, a seeded random source and a
//! disk that survives crashes.

use std::{fmt, io, net::IpAddr, sync::Arc, time::Duration};

use parking_lot::Mutex;
use rand::Rng;
use rand_chacha::ChaCha8Rng;
use tidegate_base::UnixMillis;
use tidegate_net::platform::{AcceptFuture, BoxFuture, BoxedIo, InjectedBug, Listener, Platform};
use tidegate_replica::NodeId;
use turmoil::net::{TcpListener, TcpStream};

use super::{
    NodeBug,
    disk::SimDisk,
    paths::{PeerStream, SharedPaths},
};
use crate::network::{EPOCH, elapsed};

/// Maximum wall-clock offset, far more than NTP allows.
const AHEAD_MAX: Duration = Duration::from_secs(4);

/// Initial offset of monotonic clocks, and so the most they can lose by drifting. At 1,000 ppm that
/// takes days.
const LAG_MAX: Duration = Duration::from_secs(300);

/// The offset and drift of a host's clocks relative to real time. It persists across crashes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Skew {
    wall: Duration,
    monotonic: Duration,
    drift_ppm: i64,
    /// When the current drift started.
    since: Duration,
    /// Milliseconds by which the wall clock is set wrong, in addition to `wall`.
    pub(super) error_ms: i64,
    /// When the monotonic clock stopped, while the machine is suspended.
    stopped_at: Option<Duration>,
    /// The time that the monotonic clock has missed in earlier suspensions.
    missed: Duration,
}

impl Skew {
    pub(super) fn new(wall: Duration) -> Self {
        Self { wall, monotonic: LAG_MAX, ..Self::default() }
    }

    /// Returns the drift accumulated by the real time `now`, and `true` if it is positive.
    fn accumulated_drift(&self, now: Duration) -> (Duration, bool) {
        let ppm = u32::try_from(self.drift_ppm.unsigned_abs()).unwrap_or(0);
        (now.saturating_sub(self.since) / 1_000_000 * ppm, self.drift_ppm >= 0)
    }

    /// Sets the drift rate from `now` on. Accumulated drift is kept, so the monotonic clock never
    /// goes back.
    pub(super) fn set_drift(&mut self, now: Duration, ppm: i64) {
        (self.monotonic, self.wall) = (self.monotonic_ahead(now), self.wall_ahead(now));
        (self.drift_ppm, self.since) = (ppm, now);
    }

    /// Advances the monotonic clock and steps the wall clock by `wall_ms` in either direction.
    pub(super) fn jump(&mut self, now: Duration, monotonic: Duration, wall_ms: i64) {
        self.set_drift(now, self.drift_ppm);
        self.monotonic += monotonic;
        let offset = Duration::from_millis(wall_ms.unsigned_abs());
        self.wall = if wall_ms < 0 { self.wall.saturating_sub(offset) } else { self.wall + offset };
        self.wall = self.wall.min(AHEAD_MAX);
    }

    /// Stops or restarts the monotonic clock. The wall clock keeps running.
    pub(super) fn set_stopped(&mut self, is_stopped: bool, now: Duration) {
        if let Some(stopped_at) = self.stopped_at {
            self.missed += now.saturating_sub(stopped_at);
        }
        self.stopped_at = is_stopped.then_some(now);
    }

    /// Returns the monotonic clock's reading at the real time `now`.
    fn monotonic_at(&self, now: Duration) -> Duration {
        let now = self.stopped_at.unwrap_or(now);
        (now + self.monotonic_ahead(now)).saturating_sub(self.missed)
    }

    fn monotonic_ahead(&self, now: Duration) -> Duration {
        match self.accumulated_drift(now) {
            (offset, true) => self.monotonic + offset,
            (offset, false) => self.monotonic.saturating_sub(offset),
        }
    }

    fn wall_ahead(&self, now: Duration) -> Duration {
        match self.accumulated_drift(now) {
            (offset, true) => (self.wall + offset).min(AHEAD_MAX),
            (offset, false) => self.wall.saturating_sub(offset),
        }
    }
}

/// The `Platform` implementation for one simulated node.
pub(super) struct SimPlatform {
    pub(super) name: String,
    pub(super) disk: Arc<SimDisk>,
    pub(super) random: Mutex<ChaCha8Rng>,
    /// Random offset of the monotonic clock for this start, so that nodes never share a zero point.
    pub(super) started: Duration,
    pub(super) skew: Arc<Mutex<Skew>>,
    pub(super) paths: SharedPaths,
}

impl fmt::Debug for SimPlatform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimPlatform").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Returns the node whose certificate a host has. Both `n2` and `n2-copy` have that of n2.
fn node_of(host: &str) -> Option<u64> {
    host.strip_prefix('n')?.split('-').next()?.parse().ok()
}

fn node_at(address: IpAddr) -> Option<u64> {
    node_of(&turmoil::reverse_lookup(address)?)
}

struct SimListener {
    listener: TcpListener,
    node: Option<u64>,
    paths: SharedPaths,
}

impl Listener for SimListener {
    fn accept(&mut self) -> AcceptFuture<'_> {
        Box::pin(async move {
            let (stream, from) = self.listener.accept().await?;
            let stream: BoxedIo = match self.node.zip(node_at(from.ip())) {
                Some((local, remote)) => {
                    Box::new(PeerStream::accepted(stream, Arc::clone(&self.paths), local, remote))
                }
                None => Box::new(stream),
            };
            Ok((stream, from.ip()))
        })
    }

    fn local_address(&self) -> String {
        self.listener.local_addr().map_or_default(|a| a.to_string())
    }
}

impl Platform for SimPlatform {
    fn has_bug(&self, bug: InjectedBug) -> bool {
        match bug {
            InjectedBug::ReuseRaftId => self.disk.bug == NodeBug::ReuseRaftId,
            InjectedBug::PromoteEarly => self.disk.bug == NodeBug::PromoteEarly,
            InjectedBug::SplitChangeSets => self.disk.bug == NodeBug::SplitChangeSets,
            InjectedBug::WatchSkipsChanges => self.disk.bug == NodeBug::WatchSkipsChanges,
        }
    }

    fn bind(&self, address: &str) -> BoxFuture<io::Result<Box<dyn Listener>>> {
        // Bind to all addresses. The host name is only for dialing.
        let port = address.rsplit(':').next().unwrap_or_default().to_owned();
        let node = node_of(&self.name);
        let paths = Arc::clone(&self.paths);
        Box::pin(async move {
            let listener = TcpListener::bind(format!("0.0.0.0:{port}")).await?;
            Ok(Box::new(SimListener { listener, node, paths }) as Box<dyn Listener>)
        })
    }

    fn connect(&self, address: &str) -> BoxFuture<io::Result<BoxedIo>> {
        let nodes = node_of(&self.name).zip(address.split(':').next().and_then(node_of));
        let address = address.to_owned();
        let paths = Arc::clone(&self.paths);
        Box::pin(async move {
            let Some((local, remote)) = nodes else {
                return Ok(Box::new(TcpStream::connect(address).await?) as BoxedIo);
            };
            let is_behind_nat = paths.lock().is_behind_nat(remote);
            if is_behind_nat {
                // NAT drops the attempt without a response.
                std::future::pending::<()>().await;
            }
            let stream = TcpStream::connect(address).await?;
            Ok(Box::new(PeerStream::dialed(stream, paths, local, remote)) as BoxedIo)
        })
    }

    fn wall(&self) -> UnixMillis {
        let now = elapsed();
        let skew = *self.skew.lock();
        let reading = EPOCH + now + skew.wall_ahead(now);
        let millis = u64::try_from(reading.as_millis()).unwrap_or(u64::MAX);
        UnixMillis(millis.saturating_add_signed(skew.error_ms))
    }

    fn monotonic(&self) -> Duration {
        self.started + self.skew.lock().monotonic_at(elapsed())
    }

    fn entropy(&self, buffer: &mut [u8]) {
        self.random.lock().fill_bytes(buffer);
    }

    fn tls(&self) -> bool {
        false
    }

    fn node_at(&self, address: IpAddr) -> Option<NodeId> {
        node_at(address).map(NodeId)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn skew_accumulates_drift_and_jumps() {
        let mut skew = Skew::new(SECOND);
        skew.set_drift(10 * SECOND, 500);
        assert_eq!(skew.monotonic_ahead(20 * SECOND), LAG_MAX + Duration::from_millis(5));
        skew.jump(20 * SECOND, SECOND, -300);
        assert_eq!(skew.monotonic_ahead(20 * SECOND), LAG_MAX + Duration::from_millis(1_005));
        assert_eq!(skew.wall_ahead(20 * SECOND), Duration::from_millis(705));
        skew.set_drift(20 * SECOND, -500);
        let reading = |at: Duration| at + skew.monotonic_ahead(at);
        let measured = reading(30 * SECOND).checked_sub(reading(20 * SECOND)).unwrap();
        assert_eq!(measured, Duration::from_millis(9_995));
    }
}
