//! Delivers the trail to one sink: at least once, in the order of arrival, from the archive alone.
//!
//! The time of a file or digest is durable before the file is sent. So a delivery that is repeated
//! writes the same files again, and leaves none behind that no digest lists.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tidegate_archive::Fact;
use tidegate_audit::{
    Block, Contents, DigestNote, Found, Kind, SinkStatus,
    alarms::{self, Rule},
    files::{Chain, Layout, below_prefix},
};
use tidegate_authn::{JwsAlgorithm, TokenKey, payload_hash};
use tidegate_replica::GroupId;
use tokio::sync::{OnceCell, Semaphore};

use super::{REPORT_MILLIS, Sink, check_allowed};
use crate::{
    log::{now, operator, report},
    writer,
};
use tidegate_api::{context, jwks_cache::Fetcher};
use tidegate_cluster::cluster::Cluster;
use tidegate_net::telemetry::metrics::SinkLabel;

/// The pause between two looks at the archive, and the longest one after failures.
const PAUSE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));
/// A sink that has failed so many times in a row raises the alarm.
const TRIES: u32 = 3;
/// Bytes of events that are read for log files at once, and for one batch of a stream.
const BYTES_MAX: (usize, usize) = (4 << 20, 128 << 10);
/// Sinks of accounts that deliver at once, of those that work and of those that fail each.
const AT_ONCE_MAX: usize = 8;
/// A last digest this far ahead was made under a wrong clock, and the next one does not wait for it.
const WRONG_MILLIS: u64 = 86_400_000;
/// The fact with this node's RSA key, sealed.
const DIGEST_KEY: &str = "digest-key";

type Failure = Box<dyn core::error::Error + Send + Sync>;

/// The things that all sinks of a node share.
pub(super) struct Shared {
    key: OnceCell<TokenKey>,
    working: Semaphore,
    failing: Semaphore,
}

impl Default for Shared {
    fn default() -> Self {
        Self {
            key: OnceCell::new(),
            working: Semaphore::new(AT_ONCE_MAX),
            failing: Semaphore::new(AT_ONCE_MAX),
        }
    }
}

/// The durable state of a sink. Times are milliseconds since the Unix epoch.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
struct Cursor {
    /// All blocks up to this row are delivered.
    row: u64,
    /// The present round of files goes up to this row.
    upto: u64,
    /// The time of that round.
    round: u64,
    /// True if digests end that round, and are not all delivered yet.
    is_closing: bool,
    delivered: u64,
    digested: u64,
}

async fn recall<T: DeserializeOwned + Default>(
    cluster: &Cluster,
    name: String,
) -> Result<T, Failure> {
    let fact = cluster.trail.with(move |archive| archive.fact(&name)).await?;
    Ok(fact.map(|fact| serde_json::from_slice(&fact)).transpose()?.unwrap_or_default())
}

async fn digest_key(cluster: &Cluster) -> Result<TokenKey, Failure> {
    let sealed = cluster.trail.with(|archive| archive.fact(DIGEST_KEY)).await?;
    if let Some(plain) =
        sealed.and_then(|sealed| cluster.cluster_key.open(DIGEST_KEY, &sealed).ok())
    {
        return Ok(TokenKey::from_pkcs8(JwsAlgorithm::Rs256, &plain)?);
    }
    let key = tokio::task::spawn_blocking(|| TokenKey::generate(JwsAlgorithm::Rs256)).await??;
    let [_, _, _, _, nonce @ ..] = context::draw(cluster);
    let fact =
        (DIGEST_KEY.to_owned(), cluster.cluster_key.seal(DIGEST_KEY, &key.to_pkcs8()?, nonce)?);
    cluster.trail.with(|archive| archive.append(&[], &[fact], 0)).await?;
    Ok(key)
}

fn is_open(cluster: &Cluster, account: u64) -> bool {
    tidegate_policy::AccountId::from_u64(account)
        .is_ok_and(|id| cluster.views.load().directory.account(id).is_some())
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
    cluster: &'d Cluster,
    shared: &'d Shared,
    sink: Sink,
    cursor: Cursor,
    is_loaded: bool,
    status: SinkStatus,
}

impl Delivery<'_> {
    fn dialer(&self) -> &Fetcher {
        let [of_operator, of_accounts] = &self.cluster.trail.dialers;
        if self.sink.account == 0 { of_operator } else { of_accounts }
    }

    fn chains(&self) -> String {
        format!("chain/{}/", self.sink.id)
    }

    async fn save(&mut self, cursor: Cursor, mut facts: Vec<Fact>) -> Result<(), Failure> {
        facts.push((format!("sink/{}", self.sink.id), serde_json::to_vec(&cursor)?));
        self.cluster.trail.with(move |archive| archive.append(&[], &facts, 0)).await?;
        self.cursor = cursor;
        Ok(())
    }

    /// Tells all nodes the sink's state and new digests, in one write with the facts.
    async fn announce(&self, digests: Vec<DigestNote>, facts: Vec<Fact>) -> Result<(), Failure> {
        let contents =
            Contents { digests, statuses: vec![self.status.clone()], ..Contents::default() };
        let (block, now) =
            (writer::notes(self.cluster, Kind::Delivery, contents), now(self.cluster));
        self.cluster.trail.with(move |archive| archive.append(&[block], &facts, now)).await?;
        Ok(())
    }

    /// Sends one batch to syslog or a webhook. True if more is waiting.
    async fn stream(&mut self) -> Result<bool, Failure> {
        let (Sink { account, since, target, .. }, after) = (self.sink.clone(), self.cursor.row);
        let read = self.cluster.trail.with(move |archive| {
            let end = archive.end()?.max(after);
            let (mut events, row) = archive.events(after, end, (account, since), BYTES_MAX.1)?;
            events.retain(|found| {
                !target.alarms_only || found.event.is_report && found.event.name == alarms::EVENT
            });
            Ok(((!events.is_empty()).then(|| target.batch(&events)), row, end))
        });
        let (batch, row, end) = read.await?;
        if let Some(batch) = batch {
            self.sink.target.post(self.dialer(), batch).await?;
            self.save(Cursor { row, delivered: now(self.cluster), ..self.cursor }, Vec::new())
                .await?;
        }
        self.cursor.row = row;
        Ok(row < end)
    }

    /// Delivers the next log files of the round, one for each account.
    async fn logs(&mut self) -> Result<(), Failure> {
        let (mut cursor, scope) = (self.cursor, (self.sink.account, self.sink.since));
        let read = self
            .cluster
            .trail
            .with(move |archive| archive.events(cursor.row, cursor.upto, scope, BYTES_MAX.0));
        let (events, row) = read.await?;
        let mut accounts: BTreeMap<u64, Vec<Found>> = BTreeMap::new();
        for found in events {
            // A taken node could name any number of accounts.
            let named = found.event.account;
            let is_real = is_open(self.cluster, named)
                || self.cluster.views.load().directory.was_closed(named);
            accounts
                .entry(if is_real { named } else { operator(self.cluster) })
                .or_default()
                .push(found);
        }
        let mut facts = Vec::new();
        for (account, events) in accounts {
            let name = format!("{}{account:012}", self.chains());
            let (mut chain, status): (Chain, _) =
                (recall(self.cluster, name.clone()).await?, self.status.clone());
            let made = tokio::task::spawn_blocking(move || {
                (chain.log(&layout(&status, account), &events, cursor.round), chain)
            });
            let (file, chain) = made.await?;
            self.sink.target.put(self.dialer(), file, self.cluster.platform.real_wall()).await?;
            facts.push((name, serde_json::to_vec(&chain)?));
            cursor.delivered = cursor.round;
        }
        self.save(Cursor { row, ..cursor }, facts).await
    }

    /// Ends the round with a digest for each account that ever had a file.
    async fn digests(&mut self, key: &TokenKey) -> Result<(), Failure> {
        let (end, mut after) = (self.cursor.round, String::new());
        loop {
            let prefix = self.chains();
            let chains = self
                .cluster
                .trail
                .with(move |archive| archive.facts(&prefix, &after, Block::ITEMS_MAX - 1))
                .await?;
            let Some((last, _)) = chains.last() else { break };
            after = last.clone();
            let (mut notes, mut facts) = (Vec::new(), Vec::new());
            for (name, chain) in chains {
                let account: u64 = name.rsplit('/').next().unwrap_or_default().parse()?;
                let mut chain: Chain = serde_json::from_slice(&chain)?;
                if chain.start > end + WRONG_MILLIS {
                    chain.start = end.saturating_sub(1_000);
                }
                if chain.start >= end || chain.files.is_empty() && !is_open(self.cluster, account) {
                    continue;
                }
                let file = chain.close(&layout(&self.status, account), key, end)?;
                let (key, hash) =
                    (below_prefix(&file.key).to_owned(), payload_hash(file.text.as_bytes()));
                self.sink
                    .target
                    .put(self.dialer(), file, self.cluster.platform.real_wall())
                    .await?;
                notes.push(DigestNote { account, sink: self.status.name.clone(), end, key, hash });
                facts.push((name, serde_json::to_vec(&chain)?));
            }
            self.status.digested = end;
            self.announce(notes, facts).await?;
        }
        self.save(Cursor { is_closing: false, digested: end, ..self.cursor }, Vec::new()).await
    }

    /// Takes the next step of a round of files. True if more is waiting.
    async fn files(&mut self) -> Result<bool, Failure> {
        let (cluster, cursor, shared) = (self.cluster, self.cursor, self.shared);
        if !cluster.views.load().directory.votes(cluster.me.0, GroupId::DIRECTORY) {
            return Err(format!(
                "only a voter of the directory signs digests, and {} is none",
                cluster.me
            )
            .into());
        }
        // A disk that is not mounted must not be taken for an empty one.
        let target = &self.sink.target;
        if target.kind == "folder"
            && cursor.delivered > 0
            && !tokio::fs::try_exists(format!("{}/AWSLogs", target.address)).await?
        {
            return Err(format!(
                "{} has lost its folder AWSLogs: mount it, or make it anew",
                target.address
            )
            .into());
        }
        let key = shared.key.get_or_try_init(|| digest_key(cluster)).await?;
        self.status.public_key = key.public_key().to_vec().into();
        let (settings, round) = (&cluster.config.audit, now(cluster) / 1_000 * 1_000);
        let is_closing = round / settings.digests_every_ms
            > cursor.digested / settings.digests_every_ms
            || cursor.digested > round + WRONG_MILLIS;
        if cursor.row < cursor.upto {
            self.logs().await?;
        } else if cursor.is_closing {
            self.digests(key).await?;
        } else if is_closing
            || round / settings.files_every_ms != cursor.round / settings.files_every_ms
        {
            let upto = cluster.trail.with(tidegate_archive::Archive::end).await?;
            self.save(Cursor { upto, round, is_closing, ..cursor }, Vec::new()).await?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    async fn step(&mut self, has_failed: bool) -> Result<bool, Failure> {
        if !self.is_loaded {
            self.cursor = recall(self.cluster, format!("sink/{}", self.sink.id)).await?;
            self.is_loaded = true;
        }
        let lane = if has_failed { &self.shared.failing } else { &self.shared.working };
        let _place = if self.sink.account == 0 {
            None
        } else {
            check_allowed(self.cluster, &self.sink.target)?;
            Some(lane.acquire().await?)
        };
        // The operator can change the secret without a restart.
        if let Some(path) = &self.sink.secret_file {
            let secret = tokio::fs::read_to_string(path)
                .await
                .map_err(|e| format!("{}: {e}", path.display()))?;
            secret.trim().clone_into(&mut self.sink.target.secret);
        }
        if self.status.bucket.is_empty() { self.stream().await } else { self.files().await }
    }
}

/// Runs until the sink is deleted.
pub(super) async fn run(cluster: Arc<Cluster>, shared: Arc<Shared>, sink: Sink) {
    let (name, kind, account) = (sink.target.name.clone(), sink.target.kind.clone(), sink.account);
    let (bucket, prefix) = sink.target.bucket().unwrap_or_default();
    let status = SinkStatus {
        account,
        name: name.clone(),
        kind,
        bucket,
        prefix,
        region: cluster.region.to_string(),
        ..SinkStatus::default()
    };
    let mut delivery = Delivery {
        cluster: &cluster,
        shared: &shared,
        sink,
        cursor: Cursor::default(),
        is_loaded: false,
        status,
    };
    let (mut failures, mut told) = (0_u32, (0, SinkStatus::default()));
    loop {
        let stepped = delivery.step(failures > 0).await;
        failures = if stepped.is_ok() { 0 } else { failures.saturating_add(1) };
        let status = &mut delivery.status;
        (status.delivered, status.digested) = (delivery.cursor.delivered, delivery.cursor.digested);
        status.error = stepped
            .as_ref()
            .err()
            .map(|error| tidegate_audit::cut(&error.to_string()))
            .unwrap_or_default();
        if failures == TRIES {
            let owner = if account == 0 { operator(&cluster) } else { account };
            report(
                &cluster,
                Rule::SinkFailed,
                owner,
                format!("the sink {name} fails: {}", status.error),
            );
        }
        if account == 0 {
            cluster
                .metrics
                .audit_sink_failing
                .get_or_create(&SinkLabel { sink: name.clone() })
                .set((failures >= TRIES).into());
        }
        let age = now(&cluster).abs_diff(told.0);
        let is_news = status.error != told.1.error
            || *status != told.1
                && (told.1.delivered == 0 || age >= cluster.config.audit.files_every_ms);
        if (is_news || age >= REPORT_MILLIS)
            && delivery.announce(Vec::new(), Vec::new()).await.is_ok()
        {
            told = (now(&cluster), delivery.status.clone());
        }
        match stepped {
            Ok(true) => tokio::task::yield_now().await,
            _ => tokio::time::sleep(PAUSE.0.saturating_mul(failures.max(1)).min(PAUSE.1)).await,
        }
    }
}
