//! The published view: an immutable snapshot of all groups behind one atomic pointer.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tidegate_model::{
    DirectoryState,
    record::{Placement, Roster, SignedRoster},
};
use tidegate_replica::{Clock, GroupId};
use tidegate_service::View;
use tokio::sync::watch;

use tidegate_net::platform::Platform;

/// A generation of the directory and a position in it.
pub(crate) type DirectoryVersion = (u32, u64);

/// A verified roster that is newer than this node's directory. Peers send it again after a restart,
/// so it is stored only if it is from a recovery that this node has missed.
#[derive(Debug)]
struct Overlay {
    version: DirectoryVersion,
    roster: Roster,
    /// The directory without the roster.
    replicated: DirectoryState,
}

fn version_of(view: &View) -> DirectoryVersion {
    let generation = view.directory.placement(GroupId::DIRECTORY).map_or(0, Placement::generation);
    // A directory that is kept during a resync has no position.
    let last = view.directory.signed_rosters().next_back().map(SignedRoster::version);
    (generation, view.positions.get(view.origin(GroupId::DIRECTORY))).max(last.unwrap_or_default())
}

fn has_other_directory(old: &View, new: &View) -> bool {
    let position = |view: &View| view.positions.latest_of_group(GroupId::DIRECTORY);
    position(old) != position(new) || !old.directory.shares_members_with(&new.directory)
}

/// The published view. Readers load a pointer; writers replace the whole view, one at a time.
#[derive(Debug)]
pub struct Views {
    platform: Arc<dyn Platform>,
    current: ArcSwap<View>,
    /// Also serializes the writers.
    overlay: Mutex<Option<Overlay>>,
    version: watch::Sender<u64>,
    directory_changed: watch::Sender<()>,
}

impl Views {
    /// Publishes the initial view.
    pub fn new(view: View, platform: Arc<dyn Platform>) -> Self {
        Self {
            platform,
            current: ArcSwap::from_pointee(view),
            overlay: Mutex::default(),
            version: watch::Sender::new(0),
            directory_changed: watch::Sender::new(()),
        }
    }

    /// Returns the current view, which is immutable.
    pub fn load(&self) -> Arc<View> {
        self.current.load_full()
    }

    /// Applies `change` to a copy of the current view and publishes it atomically.
    pub fn publish<T>(&self, change: impl FnOnce(&mut View) -> T) -> T {
        self.update(|view, _| change(view))
    }

    /// Shows a verified roster in every view until the directory has reached `version`.
    pub(crate) fn overlay(&self, version: DirectoryVersion, roster: Roster) {
        self.update(|_, overlay| {
            if overlay.as_ref().is_none_or(|known| known.version < version) {
                *overlay = Some(Overlay { version, roster, replicated: DirectoryState::default() });
            }
        });
    }

    /// Returns the current view, and the version up to which it knows the directory's voters.
    pub(crate) fn load_with_version(&self) -> (Arc<View>, DirectoryVersion) {
        let (overlay, view) = (self.overlay.lock(), self.load());
        let version = overlay.as_ref().map_or_else(|| version_of(&view), |known| known.version);
        (view, version)
    }

    /// Returns the directory that the replicated records describe, without a newer roster.
    pub(crate) fn replicated_directory(&self) -> DirectoryState {
        let (overlay, view) = (self.overlay.lock(), self.load());
        overlay.as_ref().map_or(&view.directory, |known| &known.replicated).clone()
    }

    fn update<T>(&self, change: impl FnOnce(&mut View, &mut Option<Overlay>) -> T) -> T {
        let result = {
            let mut overlay = self.overlay.lock();
            let mut next = View::clone(&self.current.load());
            if let Some(overlay) = &*overlay {
                next.directory = overlay.replicated.clone();
            }
            let result = change(&mut next, &mut overlay);
            overlay.take_if(|overlay| overlay.version <= version_of(&next));
            if let Some(overlay) = &mut *overlay {
                overlay.replicated = next.directory.clone();
                next.directory.overlay(&overlay.roster);
            }
            next.published_at = self.platform.monotonic();
            let next = Arc::new(next);
            if has_other_directory(&self.current.swap(Arc::clone(&next)), &next) {
                self.directory_changed.send_replace(());
            }
            result
        };
        self.version.send_modify(|v| *v += 1);
        result
    }

    /// Returns a receiver that is notified of every publication.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    /// Returns a receiver that is notified of the publications that change the directory.
    pub fn directory_changes(&self) -> watch::Receiver<()> {
        self.directory_changed.subscribe()
    }

    /// Waits until the published view satisfies `condition`, and returns that view.
    pub async fn wait_until(&self, condition: impl Fn(&View) -> bool) -> Arc<View> {
        let mut changes = self.changes();
        loop {
            if let Some(view) = Some(self.load()).filter(|view| condition(view)) {
                return view;
            }
            // The sender is a field of `self`, so waiting cannot fail.
            let _ = changes.changed().await;
        }
    }

    /// Waits until the published view covers `positions`. Returns `None` on timeout.
    pub async fn wait_for(&self, positions: &Clock, timeout: Duration) -> Option<Arc<View>> {
        let covered = self.wait_until(|view| view.positions.covers_clock(positions));
        tokio::time::timeout(timeout, covered).await.ok()
    }
}
