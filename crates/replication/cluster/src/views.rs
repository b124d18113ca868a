//! The published view: an immutable snapshot of all groups behind one atomic pointer.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tidegate_replica::Clock;
use tidegate_service::View;
use tokio::sync::watch;

use tidegate_net::platform::Platform;

/// The published view. Readers load a pointer; writers replace the whole view, one at a time.
#[derive(Debug)]
pub struct Views {
    platform: Arc<dyn Platform>,
    current: ArcSwap<View>,
    write_lock: Mutex<()>,
    version: watch::Sender<u64>,
}

impl Views {
    /// Publishes the initial view.
    pub fn new(view: View, platform: Arc<dyn Platform>) -> Self {
        Self {
            platform,
            current: ArcSwap::from_pointee(view),
            write_lock: Mutex::new(()),
            version: watch::Sender::new(0),
        }
    }

    /// Returns the current view, which is immutable.
    pub fn load(&self) -> Arc<View> {
        self.current.load_full()
    }

    /// Applies `change` to a copy of the current view and publishes it atomically.
    pub fn publish<T>(&self, change: impl FnOnce(&mut View) -> T) -> T {
        let result = {
            let _guard = self.write_lock.lock();
            let mut next = View::clone(&self.current.load());
            let result = change(&mut next);
            next.published_at = self.platform.monotonic();
            self.current.store(Arc::new(next));
            result
        };
        self.version.send_modify(|v| *v += 1);
        result
    }

    /// Returns a receiver that is notified of every publication.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    /// Waits until the published view covers `positions`. Returns `None` on timeout.
    pub async fn wait_for(&self, positions: &Clock, timeout: Duration) -> Option<Arc<View>> {
        let mut changes = self.changes();
        let wait = async {
            loop {
                let view = self.load();
                if view.positions.covers_clock(positions) {
                    return Some(view);
                }
                if changes.changed().await.is_err() {
                    return None;
                }
            }
        };
        tokio::time::timeout(timeout, wait).await.ok().flatten()
    }
}
