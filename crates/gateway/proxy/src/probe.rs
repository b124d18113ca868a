//! `tidegate gateway probe`: finds the features that an unrecognized store really has.
//!
//! A feature is on only if its effect was seen, including each effect that a policy relies on. A
//! successful response alone proves nothing, because stores ignore what they do not implement.

mod conditions;
mod features;
mod locks;
mod scratch;
mod versions;

use std::{
    fmt, io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidegate_gateway_protocol::s3::{
    Profile,
    probed::{Capabilities, Capability, ProfileFile},
};
use tidegate_net::tls::Reloader;

use crate::{StartError, UpstreamConfig, telemetry::Metrics, upstream::Upstream};
use scratch::{Bucket, Kind};

/// Time for deleting the scratch buckets. It exceeds the retention periods in them.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(60);

/// The reason why a feature stays off.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ProbeFailure {
    /// The store lacks the feature, or one of its effects.
    #[error("no: {0}")]
    Absent(String),
    /// The store rejected a request with this status from 400 to 499.
    #[error("unknown: {1}")]
    Rejected(u16, String),
    /// An error or a timeout hid the effect, or it cannot be seen.
    #[error("unknown: {0}")]
    Unknown(String),
}

type Check<T = ()> = Result<T, ProbeFailure>;

/// Fails with `problem` unless an effect was seen.
fn require(is_seen: bool, problem: &str) -> Check {
    if is_seen { Ok(()) } else { Err(ProbeFailure::Absent(problem.into())) }
}

/// Returns whether the store rejected a request. Any other failure is not a rejection.
fn is_rejected<T>(result: Check<T>) -> Check<bool> {
    match result {
        Err(ProbeFailure::Rejected(..)) => Ok(true),
        result => result.map(|_| false),
    }
}

fn seen(findings: &[(Capability, Check)]) -> Vec<Capability> {
    findings.iter().filter(|(_, result)| result.is_ok()).map(|(feature, _)| *feature).collect()
}

/// The result of a probe.
#[derive(Debug)]
pub struct ProbeReport {
    /// Each feature, and why it stays off.
    pub findings: Vec<(Capability, Result<(), ProbeFailure>)>,
    /// The scratch buckets that could not be deleted.
    pub leftovers: Vec<String>,
}

/// A probe of one store.
pub struct Probe {
    upstream: Upstream,
    /// The store's profile without any feature.
    identity: ProfileFile,
    prefix: String,
    is_stopped: AtomicBool,
    /// The scratch buckets that may exist.
    buckets: Mutex<Vec<Arc<scratch::Contents>>>,
}

impl fmt::Debug for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Probe").finish_non_exhaustive()
    }
}

impl Probe {
    /// Connects to the store, and changes nothing in it.
    pub fn connect(config: &UpstreamConfig) -> BoxFuture<'_, Result<Self, StartError>> {
        Box::pin(async {
            let config = UpstreamConfig { profile: None, ..config.clone() };
            let metrics = Arc::new(Metrics::new());
            let upstream = Upstream::connect(&config, metrics, &Reloader::default()).await?;
            Ok(Self {
                identity: upstream.identify().await?.0,
                upstream,
                prefix: format!("tidegate-probe-{:.20}-", tidegate_client::request_id()),
                is_stopped: AtomicBool::new(false),
                buckets: Mutex::default(),
            })
        })
    }

    /// Returns the store's built-in profile.
    pub fn kind(&self) -> Profile {
        self.upstream.profile
    }

    /// Returns the start of the names of the scratch buckets.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Makes [`Self::run`] clean up and return. Requests in progress finish first, so that none
    /// creates something after the cleanup.
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    /// Returns whether [`Self::stop`] was called.
    pub fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    /// Tests each feature, and deletes the scratch buckets.
    pub fn run(&self) -> BoxFuture<'_, ProbeReport> {
        Box::pin(async {
            let findings = Box::pin(self.test_features()).await;
            let cleanup = async {
                while !self.delete_buckets().await {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
            };
            tokio::time::timeout(CLEANUP_TIMEOUT, Box::pin(cleanup)).await.ok();
            let leftovers = self.buckets.lock().iter().map(|bucket| bucket.name.clone()).collect();
            ProbeReport { findings, leftovers }
        })
    }

    /// Writes the profile file.
    pub fn save(&self, report: &ProbeReport, path: &Path) -> io::Result<()> {
        let profile = ProfileFile { features: seen(&report.findings), ..self.identity.clone() };
        let text = serde_json::to_string_pretty(&profile)? + "\n";
        tidegate_files::write(path, text.as_bytes(), tidegate_files::Access::Shared)
    }

    async fn test_features(&self) -> Vec<(Capability, Check)> {
        use Capability::{DirectoryMarkers, Lifecycle, ObjectLock, PartCopy, Tags, Versioning};
        let versioning = async { versions::check(&self.create(Kind::Versioned).await?).await };
        let versioning = Box::pin(versioning).await;
        let kinds: &[Kind] =
            if versioning.is_ok() { &[Kind::Plain, Kind::Versioned] } else { &[Kind::Plain] };
        // Locks come early, so that they expire during the other tests.
        let lock = match &versioning {
            Ok(_) => {
                Box::pin(async { locks::check(&self.create(Kind::Locked).await?).await }).await
            }
            Err(ProbeFailure::Absent(_)) => require(false, "it needs versioning"),
            Err(_) => Err(ProbeFailure::Unknown("it needs versioning".into())),
        };
        let kind = *versioning.as_ref().unwrap_or(&Versioning);
        let mut findings = vec![(kind, versioning.map(drop)), (ObjectLock, lock)];
        let conditions = Capability::CONDITIONS.map(|(capability, ..)| capability);
        for capability in
            [Lifecycle, Tags, PartCopy, DirectoryMarkers].into_iter().chain(conditions)
        {
            let seen = Capabilities::of(&seen(&findings));
            findings.push((capability, Box::pin(self.test(capability, kinds, seen)).await));
        }
        findings
    }

    /// Tests a feature in each kind of bucket that clients will be able to create.
    async fn test(&self, capability: Capability, kinds: &[Kind], seen: Capabilities) -> Check {
        for kind in kinds {
            let bucket: Bucket<'_> = self.create(*kind).await?;
            let check: BoxFuture<'_, Check> = match capability {
                Capability::Lifecycle => Box::pin(features::lifecycle(&bucket)),
                Capability::Tags => Box::pin(features::tags(&bucket)),
                Capability::PartCopy => Box::pin(features::part_copy(&bucket)),
                Capability::DirectoryMarkers => Box::pin(features::markers(&bucket, seen)),
                _ => Box::pin(conditions::check(&bucket, capability)),
            };
            let result = check.await;
            // A store can have room for only a few buckets.
            bucket.delete().await;
            result?;
        }
        Ok(())
    }
}
