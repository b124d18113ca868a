//! The state that request handlers and the background tasks of one node share.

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

use parking_lot::{Mutex, MutexGuard};
use tidegate_archive::{Archive, ArchiveError, Fact};
use tidegate_audit::{
    DecodedBlock, Event, FailureCounts, Identity, Pool,
    alarms::{self, Alarm, AlarmDetector, Rule},
};
use tidegate_authn::NodeKey;
use tidegate_base::{AccountId, Tenancy};
use tidegate_cluster::{
    Cluster, ClusterHandle,
    config::audit::{AuditConfig, Keep, OnFailure},
};
use tidegate_net::{
    egress::Fetcher,
    fair_limiter::{ClientLimiter, FairLimiter, FairQueue, Permit},
    platform,
    telemetry::metrics::RuleLabel,
    tls::TlsError,
};
use tidegate_proto::peer::v1::AuditHead;
use tidegate_replica::{GroupId, Origin};
use tidegate_service::{Reason, ServiceError};
use tidegate_store::StoreError;
use tokio::sync::{Notify, watch};

use crate::{
    backlog::{Backlog, Budget, DAY_MILLIS},
    pressure::{Pressure, pressure},
    progress::PeerProgress,
    sequence,
    shares::{Allowance, Capacity, Room},
};

/// File name of the archive.
pub(crate) const FILE: &str = "trail.sqlite";
/// Time within which a nearby peer normally pulls a new event.
const PULLED_WITHIN: Duration = Duration::from_secs(2);
/// Concurrent pull requests per peer.
const PULLS_MAX: usize = 2;
/// Concurrent event streams per tenant.
const FOLLOWERS_MAX: usize = 8;
/// Changes to the usage that are read from the archive at a time.
const USAGE_PAGE: usize = 4_096;
/// The ways out of an archive that cannot be read or written.
const REMEDY: &str = "If the disk is full, free some space. If the file is corrupt, move it and \
    its `-wal` and `-shm` files away while the node is stopped; the node then fetches the audit \
    log from its peers";

/// An error opening the audit log.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The archive cannot be created or read.
    #[error("`{}`: {reason}. {REMEDY}", path.display())]
    Archive {
        /// Path of the archive.
        path: PathBuf,
        /// The underlying error.
        reason: String,
    },
    /// The node's store cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The CA certificates in `audit.ca` cannot be loaded.
    #[error(transparent)]
    Tls(#[from] TlsError),
}

/// One node's replica of the cluster's audit log.
pub struct AuditLog {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) archive: Arc<Archive>,
    /// Directory of the archive. `None` in the simulator, where the archive is in memory.
    pub(crate) folder: Option<PathBuf>,
    /// Signs this node's blocks.
    pub(crate) key: Arc<NodeKey>,
    pub(crate) backlog: Mutex<Backlog>,
    /// The directory's position when the shares last learned its tenants, and their number.
    tenants: Mutex<(Option<(Origin, u64)>, u64)>,
    /// Wakes the writer before its next interval.
    pub(crate) wake_writer: Notify,
    /// Makes an idle writer run at its next interval.
    pub(crate) has_work: Arc<Notify>,
    /// Changes when a block is stored or set aside.
    pub(crate) archive_changed: watch::Sender<()>,
    /// The next sequence number. Locked while a block is written, to keep blocks in order.
    pub(crate) sequence: Mutex<u64>,
    /// Whether the previous run ended without writing all of its events.
    pub had_unclean_shutdown: bool,
    /// Whether the archive lacked events at startup that it had stored durably.
    pub(crate) was_behind: bool,
    /// Whether a query has found the archive's pages damaged.
    is_corrupt: AtomicBool,
    /// Whether writes to the archive are failing.
    pub(crate) is_failing: AtomicBool,
    /// The current value of `audit.bytes_max`.
    limit_bytes: AtomicU64,
    /// Whether the archive has reached `audit.bytes_max`.
    pub(crate) is_full: AtomicBool,
    /// Whether the archive has no room for the peers' blocks.
    pub(crate) is_pull_paused: AtomicBool,
    /// A voter with the full log has stored every block up to this row.
    pub(crate) archived_row: AtomicU64,
    /// Problems to report in the next periodic alarm.
    pub(crate) problems: Mutex<BTreeSet<&'static str>>,
    /// Number of corrupt blocks found. Each one restarts replication from the peers' first block.
    pub(crate) damaged: AtomicU64,
    /// Monotonic time of the last durable event that only this node has.
    pub(crate) last_persisted: Mutex<Option<Duration>>,
    /// Failed authentications since the last periodic summary.
    pub(crate) failures: Mutex<FailureCounts>,
    /// State of the alarm rules.
    pub(crate) alarm_detector: Mutex<AlarmDetector>,
    pub(crate) peers: Mutex<BTreeMap<u64, PeerProgress>>,
    /// Daily quota of bytes pulled from each read replica.
    pub(crate) pull_budget: Mutex<Budget>,
    pub(crate) pulls: ClientLimiter,
    pub(crate) searches: FairQueue,
    followers: FairLimiter,
    /// Client for the operator's sinks, which may have private addresses.
    pub(crate) operator_egress: Fetcher,
    /// Client for the accounts' sinks, restricted by `audit.private_hosts`.
    pub(crate) account_egress: Fetcher,
}

impl core::fmt::Debug for AuditLog {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("AuditLog").field("folder", &self.folder).finish_non_exhaustive()
    }
}

impl AuditLog {
    /// Opens or creates this node's archive. `key` signs the blocks that the node writes.
    /// A node without a disk keeps the archive in memory.
    pub fn open(
        cluster: Arc<Cluster>,
        key: Arc<NodeKey>,
        has_disk: bool,
    ) -> Result<Self, OpenError> {
        // Export zeros: Prometheus sees no increase in a counter that first appears at 1.
        for rule in Rule::ALL {
            let label = RuleLabel { rule: format!("{rule:?}") };
            cluster.metrics.audit_alarms.get_or_create(&label).inc_by(0);
        }
        let (config, platform) = (&cluster.config, &cluster.platform);
        let settings = &config.audit;
        let directory = settings.directory_of(config.node).unwrap_or_else(|| config.data.clone());
        let path = directory.join(FILE);
        let open_error = |reason: String| OpenError::Archive { path: path.clone(), reason };
        let folder = has_disk.then_some(directory);
        let archive = if let Some(folder) = &folder {
            let created = DirBuilder::new().recursive(true).mode(0o700).create(folder);
            created.map_err(|e| open_error(e.to_string()))?;
            Archive::open(&path, config.store.fsync)
        } else {
            Archive::in_memory()
        };
        let archive = archive.map_err(|e| open_error(e.to_string()))?;
        let mark = if has_disk { sequence::high_water_mark(cluster.store())? } else { 0 };
        let resumed = sequence::resume(&archive, mark, platform.real_wall().0)
            .map_err(|e| open_error(e.to_string()))?;
        let (ca, reloader) = (settings.ca.as_deref(), &cluster.health().certificates);
        let egress = |private| Fetcher::new(ca, private, Arc::clone(platform), reloader);
        let backlog = Backlog::new(settings.daily_bytes_max);
        let log = Self {
            archive: Arc::new(archive),
            folder,
            key,
            has_work: Arc::clone(&backlog.has_work),
            backlog: Mutex::new(backlog),
            tenants: Mutex::default(),
            wake_writer: Notify::new(),
            archive_changed: watch::Sender::new(()),
            sequence: Mutex::new(resumed.next),
            had_unclean_shutdown: resumed.had_unclean_shutdown,
            was_behind: resumed.is_behind,
            is_corrupt: AtomicBool::new(false),
            is_failing: AtomicBool::new(false),
            limit_bytes: AtomicU64::new(settings.limit_bytes()),
            is_full: AtomicBool::new(false),
            is_pull_paused: AtomicBool::new(false),
            archived_row: AtomicU64::new(0),
            problems: Mutex::default(),
            damaged: AtomicU64::new(0),
            last_persisted: Mutex::default(),
            failures: Mutex::default(),
            alarm_detector: Mutex::default(),
            peers: Mutex::default(),
            pull_budget: Mutex::new(Budget::new(settings.daily_bytes_max)),
            pulls: ClientLimiter::new(PULLS_MAX),
            searches: FairQueue::default(),
            followers: FairLimiter::new(FOLLOWERS_MAX),
            operator_egress: egress(true)?.with_proxy(&config.proxy),
            account_egress: egress(settings.private_hosts)?.with_proxy(&config.proxy),
            cluster,
        };
        log.measure().map_err(|e| open_error(e.to_string()))?;
        Ok(log)
    }

    /// Returns the size limit of the archive.
    pub fn limit_bytes(&self) -> u64 {
        self.limit_bytes.load(Ordering::Acquire)
    }

    /// Applies a new value of `audit.bytes_max`, unless it is lower. A lower one could stop all
    /// changes, and may be meant for a `keep` that takes effect only after a restart.
    pub fn raise_limit(&self, bytes_max: Option<u64>) {
        let new = AuditConfig { bytes_max, ..self.cluster.config.audit.clone() }.limit_bytes();
        let old = self.limit_bytes.fetch_max(new, Ordering::AcqRel);
        if new > old {
            // A warning, so that the default log filter shows the confirmation.
            tracing::warn!(old, new, "raised audit.bytes_max");
            self.wake_writer.notify_one();
        } else if new < old {
            tracing::warn!(old, new, "lowering audit.bytes_max requires a restart");
        }
    }

    /// Publishes the archive's size, its usage and whether it has room. Returns the size.
    pub(crate) fn measure(&self) -> Result<u64, ArchiveError> {
        let (settings, metrics) = (&self.cluster.config.audit, &self.cluster.metrics);
        let (size, limit) = (self.archive.size()?, self.limit_bytes());
        metrics.audit_log_bytes.set(i64::try_from(size).unwrap_or(i64::MAX));
        metrics.audit_log_limit_bytes.set(i64::try_from(limit).unwrap_or(i64::MAX));
        let pressure = pressure(settings.keep, size, limit);
        self.is_pull_paused.store(pressure >= Pressure::PausePulls, Ordering::Release);
        self.is_full.store(pressure == Pressure::Full, Ordering::Release);
        // A window gets this large only if it cannot evict.
        let is_binding = settings.keep == Keep::Full || size >= limit - limit / 16;
        let capacity = Capacity { limit, size, tenants: self.update_tenants(), is_binding };
        loop {
            let version = self.backlog.lock().shares.version();
            let changes = self.archive.usage_after(version, USAGE_PAGE)?;
            self.backlog.lock().shares.update(capacity, &changes, |id| self.account_exists(id));
            if changes.len() < USAGE_PAGE {
                return Ok(size);
            }
        }
    }

    /// Assigns every created account to its tenant, if the directory has changed. Returns the
    /// number of tenants.
    fn update_tenants(&self) -> u64 {
        let mut known = self.tenants.lock();
        let view = self.cluster.views.load();
        let position = view.positions.latest_of_group(GroupId::DIRECTORY);
        if known.0 != position {
            let mut count = view.directory.account_count() as u64;
            for tenancy in view.directory.created_accounts() {
                self.backlog.lock().shares.assign(tenancy);
                let is_open = !view.directory.was_closed(tenancy.account);
                count = count.saturating_sub(u64::from(is_open && tenancy.is_member()));
            }
            *known = (position, count);
        }
        known.1
    }

    pub(crate) fn account_exists(&self, account: u64) -> bool {
        let view = self.cluster.views.load();
        AccountId::from_u64(account).is_ok_and(|id| view.directory.account(id).is_some())
    }

    pub(crate) fn tenancy(&self, account: u64) -> Tenancy {
        self.cluster.views.load().directory.tenancy(account)
    }

    /// Locks the backlog to admit a request of `account`. A new account joins its tenant first, or
    /// it would have an allowance of its own until the next measurement.
    pub(crate) fn backlog_for(&self, account: u64) -> MutexGuard<'_, Backlog> {
        let tenancy = self.tenancy(account);
        let mut backlog = self.backlog.lock();
        backlog.shares.assign(tenancy);
        backlog
    }

    /// Returns the accounts that have used most or all of their share, largest first.
    pub fn strained_shares(&self) -> Vec<Allowance> {
        let mut strained = self.backlog.lock().shares.strained();
        let view = self.cluster.views.load();
        strained
            .retain(|found| found.pool == Pool::Share && !view.directory.was_closed(found.account));
        strained
    }

    /// Returns an account's use of its share. `None` on a window, which lacks the older records.
    pub fn share_of(&self, account: u64) -> Option<Allowance> {
        let is_complete = self.cluster.config.audit.keep == Keep::Full;
        is_complete.then(|| self.backlog_for(account).shares.allowance(Pool::Share, account, false))
    }

    /// Returns the cluster that this log records.
    pub fn cluster(&self) -> &ClusterHandle {
        &self.cluster
    }

    /// Runs blocking `work` on the archive. A corrupt block that it finds is set aside and pulled
    /// from the peers again.
    pub async fn with_archive<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Archive) -> Result<T, ArchiveError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        let archive = Arc::clone(&self.archive);
        let work = move || match work(&archive) {
            Err(ArchiveError::Damaged(row)) => {
                archive.set_aside(row).and(Err(ArchiveError::Damaged(row)))
            }
            result => result,
        };
        let result = match self.folder {
            None => work(),
            Some(_) => tokio::task::spawn_blocking(work).await.map_err(internal)?,
        };
        if let Err(ArchiveError::Damaged(_)) = result {
            self.damaged.fetch_add(1, Ordering::AcqRel);
            self.archive_changed.send_replace(());
            self.problems
                .lock()
                .insert("a corrupt block was set aside and is being fetched from other nodes");
        }
        if let Err(error) = &result
            && error.is_corrupt_file()
            && !self.is_corrupt.swap(true, Ordering::AcqRel)
        {
            self.report_archive_error(error);
        }
        result.map_err(internal)
    }

    /// Returns the path of the archive's file.
    pub(crate) fn archive_path(&self) -> PathBuf {
        self.folder.clone().unwrap_or_default().join(FILE)
    }

    /// Raises the alarm for an archive that cannot be read or written.
    pub(crate) fn report_archive_error(&self, error: &ArchiveError) {
        let (me, path) = (self.cluster.me, self.archive_path());
        let message = format!("{me}: `{}`: {error}. {REMEDY}", path.display());
        self.report(Rule::RecordsLost, self.operator(), message);
    }

    /// Changes the head that this node announces.
    pub(crate) fn announce(&self, change: impl FnOnce(&mut AuditHead)) {
        self.cluster.peers().announce(|own| change(own.audit.get_or_insert_default()));
    }

    /// Stores blocks and facts, and announces the blocks. Returns whether each block was new.
    pub(crate) fn store_blocks(
        &self,
        blocks: &[DecodedBlock],
        facts: &[Fact],
    ) -> Result<Vec<bool>, ArchiveError> {
        let new = self.archive.append(blocks, facts, self.now())?;
        if new.contains(&true) {
            let has_own = blocks.iter().any(|decoded| decoded.block.node == self.cluster.me.0);
            self.announce(|head| {
                head.version += 1;
                head.own_version += u64::from(has_own);
            });
            self.archive_changed.send_replace(());
            self.has_work.notify_one();
        }
        Ok(new)
    }

    /// Stores facts in the archive, all in one transaction.
    pub(crate) async fn store_facts(&self, facts: Vec<Fact>) -> Result<(), ServiceError> {
        self.with_archive(move |archive| archive.append(&[], &facts, 0).map(drop)).await
    }

    /// Reserves one of the tenant's event streams. Returns `None` if all are in use.
    pub fn follower_permit(&self, tenancy: Tenancy) -> Option<Permit> {
        self.followers.try_acquire(tenancy)
    }

    /// Gives peers time to pull the latest session events, because this node may never restart.
    pub async fn before_stop(&self) {
        self.wake_writer.notify_one();
        let last = *self.last_persisted.lock();
        if let Some(last) = last {
            let now = self.cluster.platform.monotonic();
            tokio::time::sleep((last + PULLED_WITHIN).saturating_sub(now)).await;
        }
    }

    /// Returns the time in milliseconds since the Unix epoch. The audit log uses the machine's
    /// clock even when a development cluster has set its own.
    pub fn now(&self) -> u64 {
        self.cluster.platform.real_wall().0
    }

    pub(crate) fn uptime(&self) -> Duration {
        self.cluster.platform.monotonic().saturating_sub(self.cluster.health().started)
    }

    /// Returns the time `days` before [`Self::now`].
    pub fn days_ago(&self, days: u32) -> u64 {
        self.now().saturating_sub(u64::from(days) * DAY_MILLIS)
    }

    /// Returns the operator's account id, or 0 before the cluster is bootstrapped.
    pub fn operator(&self) -> u64 {
        self.cluster.views.load().directory.cluster().map_or(0, |cluster| cluster.operator)
    }

    pub(crate) fn random_id(&self) -> [u8; 16] {
        platform::random_id(&*self.cluster.platform)
    }

    /// Applies `audit.on_failure` to a request whose event cannot be written.
    ///
    /// # Errors
    /// `DiskFull`, unless the operator chose to only raise an alarm.
    pub fn apply_failure_policy(&self) -> Result<(), ServiceError> {
        if self.cluster.config.audit.on_failure == OnFailure::Alarm {
            return Ok(());
        }
        let node = self.cluster.me;
        let message = if self.is_full.load(Ordering::Acquire) {
            format!("the audit log of {node} is full: an operator must raise audit.bytes_max")
        } else {
            format!("{node} cannot write the audit log to disk: use another node")
        };
        Err(ServiceError::new(Reason::DiskFull, message))
    }

    /// Fails like [`Self::apply_failure_policy`] while the archive is failing or full.
    pub fn check_writable(&self) -> Result<(), ServiceError> {
        let is_blocked =
            self.is_failing.load(Ordering::Acquire) || self.is_full.load(Ordering::Acquire);
        if is_blocked { self.apply_failure_policy() } else { Ok(()) }
    }

    /// Fails like [`Self::apply_failure_policy`] while writes to the archive are failing.
    pub fn check_disk(&self) -> Result<(), ServiceError> {
        if self.is_failing.load(Ordering::Acquire) { self.apply_failure_policy() } else { Ok(()) }
    }

    /// Raises an alarm that no recorded event has caused.
    pub fn report(&self, rule: Rule, account: u64, message: String) {
        self.raise(Alarm::new(rule, account, message));
    }

    /// Alerts the operator to a wrong clock or Raft group time.
    pub fn report_wrong_clock(&self, message: String) {
        self.report(Rule::WrongClock, self.operator(), message);
    }

    /// Counts and logs an alarm, and records it as an event for the sinks to deliver.
    pub(crate) fn raise(&self, alarm: Alarm) {
        let account = alarm.account;
        self.raise_for(alarm, Pool::Reports, account);
    }

    /// Like [`Self::raise`], for an alarm that a flood can repeat without end. It is only counted
    /// and logged once the account has no room for alarms. A search then warns of missing records.
    pub(crate) fn raise_if_room(&self, alarm: Alarm) {
        let room = self.backlog.lock().shares.room(Pool::Reports, alarm.account);
        if room == Room::Exhausted {
            self.count_and_log(&alarm);
        } else {
            self.raise(alarm);
        }
    }

    /// Like [`Self::raise`], at the expense of `payer`.
    pub(crate) fn raise_for(&self, alarm: Alarm, pool: Pool, payer: u64) {
        self.count_and_log(&alarm);
        self.append_service_event(&Event { pool: pool.into(), payer, ..self.alarm_event(alarm) });
    }

    pub(crate) fn count_and_log(&self, alarm: &Alarm) {
        let cluster = &self.cluster;
        let Alarm { account, message, cause, .. } = alarm;
        let rule = format!("{:?}", alarm.rule);
        cluster.metrics.audit_alarms.get_or_create(&RuleLabel { rule: rule.clone() }).inc();
        // Root logins and denials are routine in development mode.
        if !cause.is_empty() && Cluster::is_development(&cluster.views.load()) {
            tracing::info!(rule, account, cause, detail = message, "audit alarm raised");
        } else {
            tracing::warn!(rule, account, cause, detail = message, "audit alarm raised");
        }
    }

    /// Returns the event that records an alarm.
    pub(crate) fn alarm_event(&self, alarm: Alarm) -> Event {
        let Alarm { rule, account, message, cause, cause_time, cause_attributes, sink } = alarm;
        let facts = [
            (alarms::RULE, format!("{rule:?}")),
            ("message", tidegate_audit::truncate_text(&message)),
            ("cause", cause),
        ];
        let facts = facts
            .into_iter()
            .chain(cause_time.map(|time| (alarms::CAUSE_TIME, time.to_string())))
            .chain((!sink.is_empty()).then_some((alarms::SINK, sink)));
        Event {
            facts: facts.map(|(name, value)| (name.to_owned(), value)).collect(),
            read_only: true,
            cause_attributes,
            pool: Pool::Reports.into(),
            ..self.service_event(account, alarms::EVENT_NAME)
        }
    }

    /// Returns a new event for something that the cluster itself does in an account.
    pub fn service_event(&self, account: u64, name: &str) -> Event {
        Event {
            id: self.random_id().to_vec().into(),
            time: self.now(),
            account,
            service: "tidegate".to_owned(),
            name: name.to_owned(),
            region: self.cluster.region.to_string(),
            identity: Identity {
                kind: "AWSService".to_owned(),
                provider: "tidegate.dev".to_owned(),
                ..Identity::default()
            },
            address: "tidegate.dev".to_owned(),
            is_report: true,
            ..Event::default()
        }
    }

    /// Queues a [service event](Self::service_event) for signing.
    pub fn append_service_event(&self, event: &Event) {
        self.backlog.lock().push_service_event(event);
    }
}

pub(crate) fn internal(error: impl core::fmt::Display) -> ServiceError {
    ServiceError::internal(error)
}
