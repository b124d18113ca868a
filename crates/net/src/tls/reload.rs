//! Rebuilds TLS configurations when their files change.
//!
//! Files are polled and compared by content, which works on every file system and through the
//! symlink swap with which Kubernetes updates a volume. Files that belong together, such as a
//! certificate and its key, are validated and replaced as a set.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tidegate_base::UnixMillis;
use tokio::sync::{Notify, watch};

use super::{PemFile, TlsError};

/// The interval at which files are read.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The interval while files differ from those in use. A change is loaded once two reads agree.
const SETTLE_INTERVAL: Duration = Duration::from_secs(1);

/// The purpose of a watched file.
#[derive(Clone, Copy, Debug)]
pub enum FileKind {
    /// A certificate chain. Its expiration is reported with this label.
    Chain(&'static str),
    /// A private key.
    Key,
    /// The cluster's CAs. The earliest expiration is reported as `ca`.
    ClusterCas,
    /// The CAs of servers outside the cluster.
    ExternalCas,
}

/// A value that is built from files, and replaced when they change.
pub struct Reloadable<T>(pub(super) watch::Receiver<Arc<T>>);

impl<T> Reloadable<T> {
    /// Wraps a value that never changes.
    pub fn fixed(value: T) -> Self {
        Self(watch::channel(Arc::new(value)).1)
    }

    /// Returns the current value.
    pub fn get(&self) -> Arc<T> {
        Arc::clone(&self.0.borrow())
    }
}

impl<T> Clone for Reloadable<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> std::fmt::Debug for Reloadable<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reloadable").finish_non_exhaustive()
    }
}

/// The state of all watched files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReloadStatus {
    /// The label and expiration of each certificate in use.
    pub expirations: Vec<(&'static str, UnixMillis)>,
    /// The reason for each set of files that cannot be loaded.
    pub errors: Vec<String>,
}

impl ReloadStatus {
    /// Returns the expiration of the certificate with this label.
    pub fn expiration(&self, label: &str) -> Option<UnixMillis> {
        self.expirations.iter().find(|(name, _)| *name == label).map(|(_, time)| *time)
    }
}

/// The cause of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trigger {
    Timer,
    Request,
}

type Publish = Box<dyn Fn(&[PemFile]) -> Result<(), TlsError> + Send>;

/// Files that are loaded together.
struct FileSet {
    files: Vec<(FileKind, PathBuf)>,
    publish: Publish,
    /// The contents in use.
    loaded: Vec<PemFile>,
    /// The outcome of the previous read.
    previous: Result<Vec<PemFile>, TlsError>,
    /// Whether a failure to load `previous` has been logged.
    is_logged: bool,
    status: ReloadStatus,
}

fn read_all(files: &[(FileKind, PathBuf)]) -> Result<Vec<PemFile>, TlsError> {
    files.iter().map(|(_, path)| PemFile::read(path)).collect()
}

fn expirations(
    files: &[(FileKind, PathBuf)],
    contents: &[PemFile],
) -> Result<Vec<(&'static str, UnixMillis)>, TlsError> {
    let mut found = Vec::new();
    for ((kind, _), file) in files.iter().zip(contents) {
        found.extend(match kind {
            FileKind::Chain(label) => file.periods()?.first().map(|period| (*label, period.end)),
            FileKind::ClusterCas => file.periods()?.iter().map(|period| ("ca", period.end)).min(),
            FileKind::Key | FileKind::ExternalCas => None,
        });
    }
    Ok(found)
}

impl FileSet {
    fn check(&mut self, trigger: Trigger) {
        let read = read_all(&self.files);
        let is_settled = read == self.previous;
        self.previous.clone_from(&read);
        self.is_logged &= is_settled && trigger == Trigger::Timer;
        if read.as_ref() == Ok(&self.loaded) {
            self.status.errors.clear();
            return;
        }
        // A half-written CA bundle can be valid, and loading it would close peer connections.
        if !is_settled && trigger == Trigger::Timer {
            return;
        }
        // Unchanged files are tried again, because a certificate may not have been valid yet.
        if let Err(error) = read.and_then(|contents| self.replace(contents)) {
            if !std::mem::replace(&mut self.is_logged, true) {
                tracing::error!(%error, "failed to reload TLS files; keeping the previous ones");
            }
            self.status.errors = vec![error.to_string()];
        }
    }

    fn replace(&mut self, contents: Vec<PemFile>) -> Result<(), TlsError> {
        for ((kind, _), file) in self.files.iter().zip(&contents) {
            match kind {
                FileKind::Chain(_) => file.check_period()?,
                FileKind::ClusterCas | FileKind::ExternalCas => file.check_any_unexpired()?,
                FileKind::Key => {}
            }
        }
        let expirations = expirations(&self.files, &contents)?;
        (self.publish)(&contents)?;
        let changed = contents.iter().zip(&self.loaded).filter(|(new, old)| new != old);
        let files = changed.map(|(new, _)| new.path().to_string()).collect::<Vec<_>>().join(", ");
        tracing::info!(files, "reloaded TLS files");
        self.loaded = contents;
        self.status = ReloadStatus { expirations, errors: Vec::new() };
        Ok(())
    }
}

/// Watches the TLS files of a node, a gateway or an agent.
#[derive(Default)]
pub struct Reloader {
    sets: Mutex<Vec<FileSet>>,
    /// A copy, so that readers never wait for a file system.
    status: Mutex<ReloadStatus>,
    /// True if the last check found files that differ from those in use.
    has_pending: AtomicBool,
    requested: Notify,
}

impl std::fmt::Debug for Reloader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reloader").field("status", &self.status).finish_non_exhaustive()
    }
}

impl Reloader {
    /// Builds a value from `files` now, and again whenever they change.
    ///
    /// An expired certificate never replaces another one. The first one is rejected only if `build`
    /// rejects it, so that an expired console certificate does not keep a voter from starting.
    pub fn load<T: Send + Sync + 'static, const N: usize>(
        &self,
        files: [(FileKind, &Path); N],
        build: impl Fn(&[PemFile; N]) -> Result<T, TlsError> + Send + 'static,
    ) -> Result<Reloadable<T>, TlsError> {
        let build = move |contents: &[PemFile]| {
            build(contents.try_into().map_err(TlsError::invalid)?).map(Arc::new)
        };
        let files = files.map(|(kind, path)| (kind, path.to_owned())).to_vec();
        let loaded = read_all(&files)?;
        let (sender, receiver) = watch::channel(build(&loaded)?);
        let expirations = expirations(&files, &loaded)?;
        self.status.lock().expirations.extend(&expirations);
        self.sets.lock().push(FileSet {
            files,
            publish: Box::new(move |contents| {
                sender.send_replace(build(contents)?);
                Ok(())
            }),
            previous: Ok(loaded.clone()),
            loaded,
            is_logged: false,
            status: ReloadStatus { expirations, errors: Vec::new() },
        });
        Ok(Reloadable(receiver))
    }

    /// Returns the state after the last check.
    pub fn status(&self) -> ReloadStatus {
        self.status.lock().clone()
    }

    /// Makes [`Self::next_check`] load changed files at once.
    pub fn request(&self) {
        self.requested.notify_one();
    }

    /// Waits for the poll interval or a request, and then loads the files that have changed.
    pub async fn next_check(self: &Arc<Self>) {
        let has_pending = self.has_pending.load(Ordering::Relaxed);
        let interval = if has_pending { SETTLE_INTERVAL } else { POLL_INTERVAL };
        let trigger = match tokio::time::timeout(interval, self.requested.notified()).await {
            Ok(()) => Trigger::Request,
            Err(_elapsed) => Trigger::Timer,
        };
        let this = Arc::clone(self);
        if let Err(error) = tokio::task::spawn_blocking(move || this.check(trigger)).await
            && let Ok(panic) = error.try_into_panic()
        {
            std::panic::resume_unwind(panic);
        }
    }

    pub(super) fn check(&self, trigger: Trigger) {
        let mut status = ReloadStatus::default();
        let mut has_pending = false;
        for set in &mut *self.sets.lock() {
            set.check(trigger);
            has_pending |= set.previous.as_ref() != Ok(&set.loaded);
            status.expirations.extend(&set.status.expirations);
            status.errors.extend_from_slice(&set.status.errors);
        }
        self.has_pending.store(has_pending, Ordering::Relaxed);
        status.errors.dedup();
        if trigger == Trigger::Request {
            tracing::info!(failed = status.errors.len(), "checked TLS files on request");
        }
        *self.status.lock() = status;
    }
}
