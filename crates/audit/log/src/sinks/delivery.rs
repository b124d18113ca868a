//! Delivers the archive to one sink, at least once and in order of arrival.
//!
//! The timestamp of a file or digest is made durable before the file is sent. A retry therefore
//! rewrites the same files and never leaves a file that no digest lists.
//!
//! A quarantine of its creator suspends a sink: it only learns that alarms were raised, and the
//! cursor is rewound when it resumes. A deleted sink first receives a notice of its deletion, and
//! then the earlier events that it still lacks.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tidegate_archive::Fact;
use tidegate_audit::{
    Block, BlockContents, BlockKind, DigestRecord, LoggedEvent, SinkStatus,
    alarms::{Alarm, Rule},
    files::{DigestChain, File, Layout, strip_sink_prefix},
};
use tidegate_authn::{JwsAlgorithm, TokenKey, cluster_key_id, payload_hash};
use tidegate_base::text::trim_credential;
use tidegate_model::resource::{SinkDeletion, deleted_sink_name};
use tidegate_net::{egress::Fetcher, fair_limiter::FairQueue, telemetry::metrics::SinkLabel};
use tokio::{sync::OnceCell, time::sleep};

use super::{
    IDLE_INTERVAL, REPORT_MILLIS, Sink,
    access::{Access, deletion_notice},
    check_allowed, transport,
};
use crate::{backlog::DAY_MILLIS, blocks, log::AuditLog, pull};

/// The shortest time between two steps that find no further work.
const STEP_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum delay between retries.
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Consecutive failures that raise an alarm.
const ALARM_AFTER_FAILURES: u32 = 3;
/// Bytes of events read at once for log files.
const FILE_BYTES_MAX: usize = 4 << 20;
/// Bytes of events in one syslog or webhook batch.
const BATCH_BYTES_MAX: usize = 128 << 10;
/// Concurrent deliveries to accounts' sinks. Healthy and failing sinks each have this limit.
const CONCURRENCY_MAX: usize = 8;
/// The part of [`CONCURRENCY_MAX`] that one tenant can use.
const TENANT_CONCURRENCY_MAX: usize = 2;
/// A digest this far in the future was created with a wrong clock; the next one does not wait for
/// it.
const CLOCK_SKEW_MAX_MILLIS: u64 = DAY_MILLIS;
/// How long the events that preceded a sink's deletion may take to arrive from other nodes. It
/// covers the recovery of a crashed node's events from the outbox.
const SETTLE_MILLIS: u64 = 30_000;
/// The status of a suspended sink.
const SUSPENDED: &str = "suspended because its creator was quarantined";
/// Name of the fact that stores this node's encrypted RSA key.
const DIGEST_KEY: &str = "digest-key";

type DeliveryError = Box<dyn core::error::Error + Send + Sync>;

/// State shared by all of a node's delivery tasks.
pub(super) struct DeliveryShared {
    key: OnceCell<TokenKey>,
    healthy: FairQueue,
    failing: FairQueue,
}

impl Default for DeliveryShared {
    fn default() -> Self {
        Self {
            key: OnceCell::new(),
            healthy: FairQueue::new(TENANT_CONCURRENCY_MAX, CONCURRENCY_MAX),
            failing: FairQueue::new(TENANT_CONCURRENCY_MAX, CONCURRENCY_MAX),
        }
    }
}

/// The durable state of a sink. Times are milliseconds since the Unix epoch.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
struct SinkCursor {
    /// All blocks up to this row are delivered.
    row: u64,
    /// The last row of the current round of files.
    upto: u64,
    /// The timestamp of the current round.
    round: u64,
    /// True if the round ends with digests that have not all been delivered yet.
    is_closing: bool,
    /// True if a chain may be [urgent](DigestChain::is_urgent).
    has_urgent: bool,
    delivered: u64,
    digested: u64,
    /// While the sink is suspended, the value of `row` to return to.
    suspended_at: Option<u64>,
    /// When the sink received the notice of its deletion; 0 before that.
    notified: u64,
}

async fn load<T: DeserializeOwned + Default>(
    log: &AuditLog,
    name: String,
) -> Result<T, DeliveryError> {
    let fact = log.with_archive(move |archive| archive.fact(&name)).await?;
    Ok(fact.map(|fact| serde_json::from_slice(&fact)).transpose()?.unwrap_or_default())
}

async fn store_digest_key(log: &AuditLog, pkcs8: &[u8]) -> Result<(), DeliveryError> {
    let [_, _, _, _, nonce @ ..] = log.random_id();
    let fact = (DIGEST_KEY.to_owned(), log.cluster.cluster_key().seal(DIGEST_KEY, pkcs8, nonce)?);
    log.store_facts(vec![fact]).await?;
    Ok(())
}

/// Returns the stored key that signs digests, and re-encrypts it if the cluster key has changed.
pub(super) async fn load_digest_key(log: &AuditLog) -> Result<Option<TokenKey>, DeliveryError> {
    let keys = log.cluster.cluster_key();
    let Some(sealed) = log.with_archive(|archive| archive.fact(DIGEST_KEY)).await? else {
        return Ok(None);
    };
    let Ok(pkcs8) = keys.open(DIGEST_KEY, &sealed) else {
        // An error would permanently stop all deliveries.
        tracing::warn!("failed to decrypt the key that signs audit digests; it will be replaced");
        return Ok(None);
    };
    if cluster_key_id(&sealed) != Some(keys.active_id()) {
        store_digest_key(log, &pkcs8).await?;
    }
    Ok(Some(TokenKey::from_pkcs8(JwsAlgorithm::Rs256, &pkcs8)?))
}

async fn digest_key(log: &AuditLog) -> Result<TokenKey, DeliveryError> {
    if let Some(key) = load_digest_key(log).await? {
        return Ok(key);
    }
    let key = tokio::task::spawn_blocking(|| TokenKey::generate(JwsAlgorithm::Rs256)).await??;
    store_digest_key(log, &key.to_pkcs8()?).await?;
    Ok(key)
}

fn layout(status: &SinkStatus, account: u64) -> Layout<'_> {
    Layout {
        bucket: &status.bucket,
        prefix: &status.prefix,
        trail: &status.name,
        region: &status.region,
        account,
    }
}

struct Delivery<'d> {
    log: &'d Arc<AuditLog>,
    shared: &'d DeliveryShared,
    sink: Sink,
    cursor: SinkCursor,
    is_loaded: bool,
    /// True once a deleted sink has received everything.
    is_finished: bool,
    access: Access,
    status: SinkStatus,
}

impl Delivery<'_> {
    fn egress(&self) -> &Fetcher {
        if self.sink.account == 0 { &self.log.operator_egress } else { &self.log.account_egress }
    }

    async fn put(&self, file: File) -> Result<(), String> {
        let now = self.log.cluster.platform.real_wall();
        transport::put(&self.sink.target, self.egress(), file, now).await
    }

    fn chain_prefix(&self) -> String {
        format!("chain/{}/", self.sink.id)
    }

    async fn save(
        &mut self,
        cursor: SinkCursor,
        mut facts: Vec<Fact>,
    ) -> Result<(), DeliveryError> {
        facts.push((format!("sink/{}", self.sink.id), serde_json::to_vec(&cursor)?));
        self.log.store_facts(facts).await?;
        self.cursor = cursor;
        Ok(())
    }

    /// Publishes the sink's status and new digests to all nodes, atomically with `facts`.
    async fn announce(
        &self,
        digests: Vec<DigestRecord>,
        facts: Vec<Fact>,
    ) -> Result<(), DeliveryError> {
        let statuses = if self.is_finished {
            // Tells the next delivering node that there is nothing left to do.
            let name = deleted_sink_name(&self.sink.resource_id);
            vec![SinkStatus { name, ..self.status.clone() }]
        } else {
            // A new sink may have taken the name of a deleted one.
            Vec::from_iter(self.access.deletion.is_none().then(|| self.status.clone()))
        };
        if digests.is_empty() && statuses.is_empty() && facts.is_empty() {
            return Ok(());
        }
        let contents = BlockContents { digests, statuses, ..BlockContents::default() };
        let block = blocks::metadata_block(self.log, BlockKind::Delivery, contents);
        let log = Arc::clone(self.log);
        self.log.with_archive(move |_| log.store_blocks(&[block], &facts)).await?;
        Ok(())
    }

    /// Reads the events after the cursor and up to row `end` that the sink may receive. Also
    /// returns the last row that was read.
    async fn read(
        &self,
        end: u64,
        bytes_max: usize,
    ) -> Result<(Vec<LoggedEvent>, u64), DeliveryError> {
        let (Sink { account, since, target, .. }, after) = (self.sink.clone(), self.cursor.row);
        let access = self.access.clone();
        let read = self.log.with_archive(move |archive| {
            let (events, row) = archive.events(after, end, (account, since), bytes_max)?;
            let wanted = events.into_iter().filter(|e| !target.alarms_only || e.event.is_alarm());
            Ok((wanted.filter_map(|logged| access.filter(&target.name, logged)).collect(), row))
        });
        Ok(read.await?)
    }

    /// Sends one batch to syslog or a webhook. Returns true if more events up to row `end` are
    /// waiting.
    async fn send_batch(&mut self, end: u64) -> Result<bool, DeliveryError> {
        let (events, row) = self.read(end, BATCH_BYTES_MAX).await?;
        if !events.is_empty() {
            let target = self.sink.target.clone();
            let batch = self.log.with_archive(move |_| Ok(transport::batch(&target, &events)));
            transport::post(&self.sink.target, self.egress(), batch.await?).await?;
            self.save(SinkCursor { row, delivered: self.log.now(), ..self.cursor }, Vec::new())
                .await?;
        }
        self.cursor.row = row;
        Ok(row < end)
    }

    /// Delivers the round's next log files.
    async fn deliver_logs(&mut self) -> Result<(), DeliveryError> {
        let cursor = self.cursor;
        let (events, row) = self.read(cursor.upto, FILE_BYTES_MAX).await?;
        let delivered = if events.is_empty() { cursor.delivered } else { cursor.round };
        let (facts, is_urgent) = self.put_log_files(events, cursor.round).await?;
        // A restore reads only the operator's sinks.
        let has_urgent = cursor.has_urgent || is_urgent && self.sink.account == 0;
        self.save(SinkCursor { row, has_urgent, delivered, ..cursor }, facts).await
    }

    /// Writes one log file per account. Returns the updated chains, and whether one is urgent.
    async fn put_log_files(
        &self,
        events: Vec<LoggedEvent>,
        time: u64,
    ) -> Result<(Vec<Fact>, bool), DeliveryError> {
        let mut accounts: BTreeMap<u64, Vec<LoggedEvent>> = BTreeMap::new();
        for logged in events {
            // A compromised node could name any number of accounts.
            let claimed_account = logged.event.account;
            let is_known = self.log.account_exists(claimed_account)
                || self.log.cluster.views.load().directory.was_closed(claimed_account);
            accounts
                .entry(if is_known { claimed_account } else { self.log.operator() })
                .or_default()
                .push(logged);
        }
        let (mut facts, mut is_urgent) = (Vec::new(), false);
        for (account, events) in accounts {
            let name = format!("{}{account:012}", self.chain_prefix());
            let (mut chain, status): (DigestChain, _) =
                (load(self.log, name.clone()).await?, self.status.clone());
            let task = tokio::task::spawn_blocking(move || {
                (chain.add_log_file(&layout(&status, account), &events, time), chain)
            });
            let (file, chain) = task.await?;
            self.put(file).await?;
            is_urgent |= chain.is_urgent;
            facts.push((name, serde_json::to_vec(&chain)?));
        }
        Ok((facts, is_urgent))
    }

    /// Ends the round with a digest for each account that has ever had a log file. If those are
    /// not due yet, only urgent chains get one.
    async fn deliver_digests(&mut self, key: &TokenKey) -> Result<(), DeliveryError> {
        let (end, mut after) = (self.cursor.round, String::new());
        loop {
            let prefix = self.chain_prefix();
            let stored_chains = self
                .log
                .with_archive(move |archive| archive.facts(&prefix, &after, Block::ITEMS_MAX - 1))
                .await?;
            let Some((last, _)) = stored_chains.last() else { break };
            after = last.clone();
            let (mut records, mut facts) = (Vec::new(), Vec::new());
            for (name, chain) in stored_chains {
                let account: u64 = name.rsplit_once('/').ok_or("invalid chain name")?.1.parse()?;
                let mut chain: DigestChain = serde_json::from_slice(&chain)?;
                if chain.start > end + CLOCK_SKEW_MAX_MILLIS {
                    chain.start = end.saturating_sub(1_000);
                }
                let is_due = self.cursor.is_closing || chain.is_urgent;
                let is_over = chain.files.is_empty() && !self.log.account_exists(account);
                if chain.start >= end || is_over || !is_due {
                    continue;
                }
                let file = chain.close(&layout(&self.status, account), key, end)?;
                let (key, hash) =
                    (strip_sink_prefix(&file.key).to_owned(), payload_hash(file.text.as_bytes()));
                self.put(file).await?;
                records.push(DigestRecord {
                    account,
                    sink: self.status.name.clone(),
                    end,
                    key,
                    hash,
                });
                facts.push((name, serde_json::to_vec(&chain)?));
            }
            if self.cursor.is_closing || !records.is_empty() {
                self.status.digested = end;
                self.announce(records, facts).await?;
            }
        }
        let digested = if self.cursor.is_closing { end } else { self.cursor.digested };
        let cursor = SinkCursor { is_closing: false, has_urgent: false, digested, ..self.cursor };
        self.save(cursor, Vec::new()).await
    }

    /// Performs the next step of a round of files. Returns true if there is more work.
    async fn step_files(&mut self, upto: u64) -> Result<bool, DeliveryError> {
        let (log, cursor, shared) = (self.log, self.cursor, self.shared);
        if !pull::is_voter(log, log.cluster.me) {
            return Err(format!(
                "only a directory voter can sign digests, and {} is not one",
                log.cluster.me
            )
            .into());
        }
        // Do not mistake an unmounted disk for an empty one.
        let target = &self.sink.target;
        if target.kind == "folder"
            && cursor.delivered > 0
            && !tokio::fs::try_exists(format!("{}/AWSLogs", target.address)).await?
        {
            return Err(format!(
                "the AWSLogs directory is missing from {}: mount the volume or recreate the \
                 directory",
                target.address
            )
            .into());
        }
        let key = shared.key.get_or_try_init(|| digest_key(log)).await?;
        self.status.public_key = key.public_key().to_vec().into();
        let (settings, round) = (&log.cluster.config.audit, log.now() / 1_000 * 1_000);
        let is_closing = round / settings.digest_interval_ms
            > cursor.digested / settings.digest_interval_ms
            || cursor.digested > round + CLOCK_SKEW_MAX_MILLIS
            // A deleted sink's last round ends with a digest, whenever the next one is due.
            || self.settled_at().is_some_and(|time| (cursor.digested + 1..=round).contains(&time));
        if cursor.row < cursor.upto {
            self.deliver_logs().await?;
        } else if cursor.is_closing || cursor.has_urgent {
            self.deliver_digests(key).await?;
        } else if is_closing
            || round / settings.file_interval_ms != cursor.round / settings.file_interval_ms
        {
            self.save(SinkCursor { upto, round, is_closing, ..cursor }, Vec::new()).await?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Returns the time by which every event for a deleted sink has arrived, once it is notified.
    fn settled_at(&self) -> Option<u64> {
        (self.cursor.notified > 0).then(|| self.cursor.notified + SETTLE_MILLIS)
    }

    /// Suspends or resumes the sink, and raises an alarm if that changes its state.
    async fn update_suspension(&mut self) -> Result<(), DeliveryError> {
        let (cursor, state) = match (self.access.is_restricted, self.cursor.suspended_at) {
            (true, None) => {
                (SinkCursor { suspended_at: Some(self.cursor.row), ..self.cursor }, SUSPENDED)
            }
            (false, Some(row)) => (
                SinkCursor { suspended_at: None, row, upto: row, ..self.cursor },
                "resuming because its creator is no longer quarantined",
            ),
            _ => return Ok(()),
        };
        self.save(cursor, Vec::new()).await?;
        let sink = self.sink.target.name.clone();
        let message = format!("sink {sink} is {state}");
        self.log.raise(Alarm { sink, ..Alarm::new(Rule::SinkChanged, self.sink.account, message) });
        Ok(())
    }

    /// Tells a deleted sink about its deletion, ahead of any events that are waiting.
    async fn send_notice(&mut self, deletion: &SinkDeletion) -> Result<(), DeliveryError> {
        let notice = vec![deletion_notice(self.log, &self.sink, deletion)];
        let facts = if self.status.bucket.is_empty() {
            let batch = transport::batch(&self.sink.target, &notice);
            transport::post(&self.sink.target, self.egress(), batch).await?;
            Vec::new()
        } else {
            self.put_log_files(notice, deletion.time / 1_000 * 1_000).await?.0
        };
        self.save(SinkCursor { notified: self.log.now(), ..self.cursor }, facts).await
    }

    /// Performs the next step for a deleted sink. Returns true if there is more work.
    async fn step_deleted(
        &mut self,
        deletion: &SinkDeletion,
        end: u64,
    ) -> Result<bool, DeliveryError> {
        // Lifting a quarantine must not release what it withheld. A node that has never delivered
        // to the sink cannot tell whether anything was withheld.
        self.access.is_restricted |=
            self.cursor.suspended_at.is_some() || self.cursor.delivered == 0;
        if self.access.is_restricted && self.cursor.suspended_at.is_none() {
            let suspended_at = Some(self.cursor.row);
            self.save(SinkCursor { suspended_at, ..self.cursor }, Vec::new()).await?;
        }
        let Some(settled_at) = self.settled_at() else {
            return self.send_notice(deletion).await.map(|()| true);
        };
        let has_more = self.deliver(end).await?;
        let reached =
            if self.status.bucket.is_empty() { self.log.now() } else { self.cursor.digested };
        if !has_more && reached >= settled_at {
            self.is_finished = true;
            // If this fails, the next delivering node only repeats the notice.
            let _result = self.announce(Vec::new(), Vec::new()).await;
        }
        Ok(has_more)
    }

    async fn deliver(&mut self, end: u64) -> Result<bool, DeliveryError> {
        if self.status.bucket.is_empty() {
            self.send_batch(end).await
        } else {
            self.step_files(end).await
        }
    }

    async fn load(&mut self) -> Result<(), DeliveryError> {
        let (account, name) = (self.sink.account, deleted_sink_name(&self.sink.resource_id));
        self.cursor = load(self.log, format!("sink/{}", self.sink.id)).await?;
        let statuses = self.log.with_archive(move |archive| archive.statuses(account)).await?;
        self.is_finished = statuses.iter().any(|(.., status)| status.name == name);
        self.is_loaded = true;
        Ok(())
    }

    async fn step(&mut self, has_failed: bool) -> Result<bool, DeliveryError> {
        if !self.is_loaded {
            self.load().await?;
        }
        if self.is_finished {
            return Ok(false);
        }
        let limiter = if has_failed { &self.shared.failing } else { &self.shared.healthy };
        let _permit = if self.sink.account == 0 {
            None
        } else {
            check_allowed(self.log, &self.sink.target)?;
            limiter.acquire(self.log.tenancy(self.sink.account)).await
        };
        // The operator can change the secret without a restart.
        if let Some(path) = &self.sink.secret_file {
            let secret = tokio::fs::read_to_string(path)
                .await
                .map_err(|e| format!("{}: {e}", path.display()))?;
            trim_credential(&secret).clone_into(&mut self.sink.target.secret);
        }
        // Reading the view last ensures that no event up to `end` is newer than the decision.
        let end = self.log.with_archive(tidegate_archive::Archive::last_row).await?;
        let Some(access) = Access::current(self.log, &self.sink) else { return Ok(false) };
        self.access = access;
        let end = end.max(self.cursor.row);
        if let Some(deletion) = self.access.deletion.clone() {
            return self.step_deleted(&deletion, end).await;
        }
        self.update_suspension().await?;
        self.deliver(end).await
    }
}

fn initial_status(log: &AuditLog, sink: &Sink) -> SinkStatus {
    let (bucket, prefix) = sink.target.bucket().unwrap_or_default();
    SinkStatus {
        account: sink.account,
        name: sink.target.name.clone(),
        kind: sink.target.kind.clone(),
        bucket,
        prefix,
        region: log.cluster.region.to_string(),
        alarms_only: sink.target.alarms_only,
        sink_id: sink.resource_id.clone(),
        ..SinkStatus::default()
    }
}

/// Returns the time until the next round of files or digests, at most [`IDLE_INTERVAL`].
fn until_next_round(log: &AuditLog) -> Duration {
    let (settings, round) = (&log.cluster.config.audit, log.now() / 1_000 * 1_000);
    let until = |interval: u64| Duration::from_millis(interval - round % interval);
    until(settings.file_interval_ms).min(until(settings.digest_interval_ms)).min(IDLE_INTERVAL)
}

/// Delivers to the sink until the task is aborted, or the sink is deleted and has received
/// everything.
pub(super) async fn run(log: Arc<AuditLog>, shared: Arc<DeliveryShared>, sink: Sink) {
    let (name, account) = (sink.target.name.clone(), sink.account);
    let status = initial_status(&log, &sink);
    let mut delivery = Delivery {
        log: &log,
        shared: &shared,
        sink,
        cursor: SinkCursor::default(),
        is_loaded: false,
        is_finished: false,
        access: Access::default(),
        status,
    };
    let (mut failures, mut announced) = (0_u32, (0, SinkStatus::default()));
    let (mut archive, mut views) = (log.archive_changed.subscribe(), log.cluster.views.changes());
    loop {
        let next_round = sleep(until_next_round(&log));
        let result = delivery.step(failures > 0).await;
        if delivery.is_finished {
            return;
        }
        failures = if result.is_ok() { 0 } else { failures.saturating_add(1) };
        let status = &mut delivery.status;
        (status.delivered, status.digested) = (delivery.cursor.delivered, delivery.cursor.digested);
        status.error = match &result {
            Err(error) => tidegate_audit::truncate_text(&error.to_string()),
            Ok(_) if delivery.cursor.suspended_at.is_some() => SUSPENDED.to_owned(),
            Ok(_) => String::new(),
        };
        if failures == ALARM_AFTER_FAILURES {
            let owner = if account == 0 { log.operator() } else { account };
            log.report(
                Rule::SinkFailed,
                owner,
                format!("delivery to sink {name} is failing: {}", status.error),
            );
        }
        if account == 0 {
            log.cluster
                .metrics
                .audit_sink_failing
                .get_or_create(&SinkLabel { sink: name.clone() })
                .set((failures >= ALARM_AFTER_FAILURES).into());
        }
        let age = log.now().abs_diff(announced.0);
        let has_changed = status.error != announced.1.error
            || *status != announced.1
                && (announced.1.delivered == 0 || age >= log.cluster.config.audit.file_interval_ms);
        if (has_changed || age >= REPORT_MILLIS)
            && delivery.announce(Vec::new(), Vec::new()).await.is_ok()
        {
            announced = (log.now(), delivery.status.clone());
        }
        if matches!(result, Ok(true)) {
            tokio::task::yield_now().await;
            continue;
        }
        sleep(STEP_INTERVAL.saturating_mul(failures.max(1)).min(BACKOFF_MAX)).await;
        if failures == 0 && delivery.access.deletion.is_none() {
            tokio::select! {
                biased;
                Ok(()) = archive.changed() => {}
                Ok(()) = views.changed() => {}
                () = next_round => {}
            }
        }
    }
}
