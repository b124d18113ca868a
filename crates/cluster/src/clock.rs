//! The settable wall clock of a cluster in development mode.
//!
//! It wraps the platform's wall clock, so sessions, quarantines and timestamps all follow it. The
//! monotonic clock is unchanged: timeouts, liveness and staleness bounds measure real time.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use arc_swap::ArcSwapOption;
use tidegate_model::record::{Cluster, VirtualClock};
use tidegate_policy::UnixMillis;
use tidegate_store::Engine;

use tidegate_net::platform::{BoxFuture, BoxedIo, Listener, Platform};

/// A platform whose wall clock can be set.
#[derive(Debug)]
pub struct ClusterClock {
    inner: Arc<dyn Platform>,
    virtual_clock: ArcSwapOption<VirtualClock>,
}

impl ClusterClock {
    /// Creates a clock that follows the system clock until a virtual clock is set.
    pub fn new(inner: Arc<dyn Platform>) -> Self {
        Self { inner, virtual_clock: ArcSwapOption::empty() }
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
        let real = self.inner.wall();
        self.virtual_clock.load().as_ref().map_or(real, |clock| UnixMillis(clock.time_at(real.0)))
    }

    fn real_wall(&self) -> UnixMillis {
        self.inner.wall()
    }

    fn monotonic(&self) -> Duration {
        self.inner.monotonic()
    }

    fn entropy(&self, buffer: &mut [u8]) {
        self.inner.entropy(buffer);
    }

    fn node_at(&self, address: std::net::IpAddr) -> Option<tidegate_replica::NodeId> {
        self.inner.node_at(address)
    }

    fn tls(&self) -> bool {
        self.inner.tls()
    }

    fn has_threads(&self) -> bool {
        self.inner.has_threads()
    }

    fn engine(&self) -> Option<Arc<dyn Engine>> {
        self.inner.engine()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidegate_net::platform::TokioPlatform;

    #[tokio::test]
    async fn virtual_clock_requires_development_mode() {
        let clock = ClusterClock::new(Arc::new(TokioPlatform::new()));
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
