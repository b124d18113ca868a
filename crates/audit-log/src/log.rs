//! The audit trail at one node. See `docs/adr/0139-every-node-signs-its-own-trail.md`.
//!
//! Both doors wrap each call in a [`Call`]. Its event waits in the backlog until [`writer`] signs it into
//! a block, and [`pull`] brings the blocks of all nodes to all nodes. An event that must not be lost is
//! also in the store before the client has its answer: see [`outbox`].

mod backlog;
pub mod call;
pub mod facts;
pub(crate) mod outbox;
pub mod pull;
pub(crate) mod reading;
pub mod sign_in;
pub mod sinks;
pub mod writer;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::DirBuilder,
    os::unix::fs::DirBuilderExt as _,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tidegate_archive::{Archive, ArchiveError};
use tidegate_audit::{
    Event, Failures, Identity,
    alarms::{self, Alarm, Rule, Watch},
};
use tidegate_authn::NodeKey;
use tidegate_service::{Reason, ServiceError};
use tokio::sync::Notify;

use crate::StartError;
use crate::backlog::{Backlog, Budget};
pub use crate::sinks::Target;
pub use tidegate_api::audit::record::Call;
use tidegate_api::{context, jwks_cache::Fetcher};
use tidegate_cluster::{
    cluster::Cluster,
    config::{NodeConfig, audit::OnFailure},
};
use tidegate_net::{
    fair_limiter::{FairLimiter, FairQueue},
    platform::Platform,
    telemetry::metrics::RuleLabel,
};

/// The file of a node's copy.
const FILE: &str = "trail.sqlite";
const DAY_MILLIS: u64 = 86_400_000;
/// A near peer has an event after this time.
const PULLED_WITHIN: Duration = Duration::from_secs(2);
/// Pulls of one peer that are answered at once.
const PULLS_MAX: usize = 2;
/// Streams of one account that follow its trail.
const FOLLOWERS_MAX: usize = 8;

/// The parts of the trail that doors and tasks share.
#[derive(Debug)]
pub struct Trail {
    archive: Arc<Archive>,
    /// `None`: the node has no disk, and no thread of its own waits for one.
    folder: Option<PathBuf>,
    key: Arc<NodeKey>,
    backlog: Mutex<Backlog>,
    /// Wakes the writer before its time.
    hurry: Notify,
    /// The number of the next event. It is held while a block is written, so blocks are in order.
    sequence: Mutex<u64>,
    /// True if the last run ended without writing all of its events.
    was_cut_short: bool,
    /// True while the archive takes no blocks.
    is_failing: AtomicBool,
    /// The troubles that the next minute's alarm names.
    troubles: Mutex<BTreeSet<&'static str>>,
    /// Counts damaged blocks. After each one the peers' lists are read from their start.
    damaged: AtomicU64,
    /// The monotonic time of the last vital event that only this node has.
    last_kept: Mutex<Option<Duration>>,
    failures: Mutex<Failures>,
    watch: Mutex<Watch>,
    peers: Mutex<BTreeMap<u64, pull::Progress>>,
    pulled: Mutex<Budget>,
    pulls: Arc<FairLimiter>,
    searches: FairQueue,
    pub followers: Arc<FairLimiter>,
    /// The ways out to the operator's sinks, and to those of accounts.
    dialers: [Fetcher; 2],
}

impl Trail {
    /// Opens the node's copy of the trail.
    pub fn open(
        config: &NodeConfig,
        platform: &Arc<dyn Platform>,
        key: Arc<NodeKey>,
    ) -> Result<Self, StartError> {
        let settings = &config.audit;
        let own = settings.directory_of(config.node);
        let place = own.as_ref().unwrap_or(&config.data);
        let unusable = |why: String| StartError::Trail { path: place.join(FILE), why };
        let folder = platform.engine().is_none().then(|| place.clone());
        let archive = if folder.is_some() {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(place)
                .map_err(|e| unusable(e.to_string()))?;
            Archive::open(&place.join(FILE), config.store.fsync)
        } else {
            Archive::in_memory()
        };
        let archive = archive.map_err(|e| unusable(e.to_string()))?;
        let (sequence, was_cut_short) = writer::resume(&archive, platform.real_wall().0)
            .map_err(|e| unusable(e.to_string()))?;
        let dialer =
            |private| Fetcher::trusting(settings.ca.as_deref(), private, Arc::clone(platform));
        Ok(Self {
            archive: Arc::new(archive),
            folder,
            key,
            backlog: Mutex::new(Backlog::new(settings.daily_bytes_max)),
            hurry: Notify::new(),
            sequence: Mutex::new(sequence),
            was_cut_short,
            is_failing: AtomicBool::new(false),
            troubles: Mutex::default(),
            damaged: AtomicU64::new(0),
            last_kept: Mutex::default(),
            failures: Mutex::default(),
            watch: Mutex::default(),
            peers: Mutex::default(),
            pulled: Mutex::new(Budget::new(settings.daily_bytes_max)),
            pulls: FairLimiter::new(PULLS_MAX),
            searches: FairQueue::default(),
            followers: FairLimiter::new(FOLLOWERS_MAX),
            dialers: [dialer(true)?, dialer(settings.private_hosts)?],
        })
    }

    /// Runs work that waits for the disk.
    pub async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Archive) -> Result<T, ArchiveError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        let archive = Arc::clone(&self.archive);
        let work = move || match work(&archive) {
            Err(ArchiveError::Damaged(row)) => {
                archive.set_aside(row).and(Err(ArchiveError::Damaged(row)))
            }
            done => done,
        };
        let done = match self.folder {
            None => work(),
            Some(_) => tokio::task::spawn_blocking(work).await.map_err(internal)?,
        };
        if let Err(ArchiveError::Damaged(_)) = done {
            self.damaged.fetch_add(1, Ordering::AcqRel);
            self.troubles
                .lock()
                .insert("a damaged block was set aside, and is fetched from the other nodes");
        }
        done.map_err(internal)
    }
}

/// Gives the peers time to pull the events of the last sessions: this node may never come back.
pub async fn before_stop(cluster: &Cluster) {
    cluster.trail.hurry.notify_one();
    let last = *cluster.trail.last_kept.lock();
    if let Some(last) = last {
        tokio::time::sleep((last + PULLED_WITHIN).saturating_sub(cluster.platform.monotonic()))
            .await;
    }
}

fn internal(error: impl core::fmt::Display) -> ServiceError {
    ServiceError::new(Reason::Internal, format!("{error}"))
}

/// The trail goes by the machine's clock, also where a development cluster has set its own.
fn now(cluster: &Cluster) -> u64 {
    cluster.platform.real_wall().0
}

pub fn days_ago(cluster: &Cluster, days: u32) -> u64 {
    now(cluster).saturating_sub(u64::from(days) * DAY_MILLIS)
}

pub fn operator(cluster: &Cluster) -> u64 {
    cluster.views.load().directory.cluster().map_or(0, |cluster| cluster.operator)
}

/// The refusal of a call whose record can't be written, unless the operator wants none.
fn unrecorded(cluster: &Cluster) -> Result<(), ServiceError> {
    if cluster.config.audit.on_failure == OnFailure::Alarm {
        return Ok(());
    }
    let message =
        format!("{} can't write the audit trail to its disk: ask another node", cluster.me);
    Err(ServiceError::new(Reason::DiskFull, message))
}

fn check_writable(cluster: &Cluster) -> Result<(), ServiceError> {
    if cluster.trail.is_failing.load(Ordering::Acquire) { unrecorded(cluster) } else { Ok(()) }
}

/// Counts and logs an alarm, and writes its event, which sinks send on.
fn raise(cluster: &Cluster, alarm: Alarm) {
    let Alarm { account, message, cause, .. } = alarm;
    let rule = format!("{:?}", alarm.rule);
    cluster.metrics.audit_alarms.get_or_create(&RuleLabel { rule: rule.clone() }).inc();
    // In development people are root and deny themselves all day.
    if !cause.is_empty() && Cluster::development(&cluster.views.load()) {
        tracing::info!(rule, account, cause, what = message, "an alarm of the audit trail");
    } else {
        tracing::warn!(rule, account, cause, what = message, "an alarm of the audit trail");
    }
    let facts = [("rule", rule), ("message", tidegate_audit::cut(&message)), ("cause", cause)];
    let event = Event {
        id: context::draw(cluster).to_vec().into(),
        time: now(cluster),
        account,
        service: "tidegate".to_owned(),
        name: alarms::EVENT.to_owned(),
        region: cluster.region.to_string(),
        identity: Identity {
            kind: "AWSService".to_owned(),
            provider: "tidegate.dev".to_owned(),
            ..Identity::default()
        },
        address: "tidegate.dev".to_owned(),
        facts: facts.map(|(name, value)| (name.to_owned(), value)).into(),
        read_only: true,
        is_report: true,
        ..Event::default()
    };
    cluster.trail.backlog.lock().push(&event, true);
}

/// Raises an alarm that no call has caused.
pub fn report(cluster: &Cluster, rule: Rule, account: u64, message: String) {
    raise(cluster, Alarm { rule, account, message, cause: String::new() });
}
