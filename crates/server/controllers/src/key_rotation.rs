//! Re-encrypts stored secrets after the sealing key changes.
//!
//! A sealing key is used once every voter and standby has announced it, so that all of them can
//! decrypt new secrets. Each leader then re-encrypts its group's secrets, skipping those that
//! change concurrently. A key that no secret uses can be removed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tidegate_authn::{SEALING_KEYS_MAX, sealing_key_id};
use tidegate_base::Timeout;
use tidegate_cluster::{Cluster, sealing::voters};
use tidegate_model::{
    AccountState, Command, GroupState,
    secrets::{Reseal, ResealedSecret, SealedSecret},
};
use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError, View};

use crate::{
    error::ControllerError,
    proposal::{propose, system_envelope},
    runner::{Controller, RECHECK_INTERVAL, Requeue},
};

/// The shortest delay between passes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The delay after a full scan that found nothing to do, and after any other.
const RESCAN_DELAY: (Duration, Duration) = (Duration::from_secs(600), Duration::from_secs(10));
/// How long scans stay frequent after the key changes. A secret that was sealed before the change
/// may be committed only after a scan has found nothing.
const SETTLING_PERIOD: Timeout = Timeout::from_secs(60);
/// Accounts scanned per pass.
const ACCOUNTS_PER_PASS: usize = 10_000;
/// Secrets re-encrypted per proposal, and per pass.
const SECRET_BATCH_LIMITS: (usize, usize) = (64, 512);

const _: () = assert!(SEALING_KEYS_MAX <= tidegate_model::secrets::SEALING_KEYS_MAX);

/// Returns a group's complete accounts, without those that are partly migrated.
fn complete_accounts(state: &GroupState) -> impl Iterator<Item = &Arc<AccountState>> {
    state.accounts().filter(|account| state.account(account.id()).is_some())
}

/// Counts the secrets by sealing key. `None` counts those that name no key: they were sealed while
/// the voters had none in common.
pub fn count_secrets_by_key(view: &View) -> BTreeMap<Option<u32>, u64> {
    let mut counts = BTreeMap::new();
    for account in view.groups.values().flat_map(complete_accounts) {
        for (header, count) in account.sealed_headers() {
            *counts.entry(sealing_key_id(header)).or_default() += count as u64;
        }
    }
    counts
}

/// The progress of a scan of one group's secrets.
#[derive(Debug, Default)]
struct ScanProgress {
    key: u32,
    /// When this node began to scan for `key`, on the monotonic clock.
    key_since: Duration,
    /// The last account that was scanned.
    after: u64,
    resealed: u64,
    undecryptable: u64,
    deferred: u64,
    next_scan: Duration,
}

/// Re-encrypts secrets under the current sealing key, and warns about missing keys.
#[derive(Default)]
pub(crate) struct KeyRotation {
    scans: BTreeMap<GroupId, ScanProgress>,
    /// The missing keys that were already reported.
    missing: BTreeSet<u32>,
}

impl Controller for KeyRotation {
    const NAME: &'static str = "key_rotation";
    const DEBOUNCE: Duration = POLL_INTERVAL;

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let view = cluster.views.load();
        warn_about_missing_keys(cluster, &view, &mut self.missing);
        let Some(key) = cluster.key_in_use(&view) else {
            return Ok(Requeue::on_view(Some(RECHECK_INTERVAL)));
        };
        let mut delay = RECHECK_INTERVAL;
        for (number, state) in &view.groups {
            let group = GroupId(*number);
            if !cluster.leads(group) {
                self.scans.remove(&group);
                continue;
            }
            let progress = self.scans.entry(group).or_default();
            if progress.key != key {
                *progress = ScanProgress {
                    key,
                    key_since: cluster.platform.monotonic(),
                    ..ScanProgress::default()
                };
            }
            if let Err(error) = scan(cluster, group, state, progress).await {
                tracing::debug!(%error, %group, "failed to re-encrypt secrets; will retry");
            }
            delay = delay.min(progress.next_scan.saturating_sub(cluster.platform.monotonic()));
        }
        Ok(Requeue::on_view(Some(delay.max(POLL_INTERVAL))))
    }
}

/// On a voter or standby, warns once about each key that a voter prefers and this node lacks.
fn warn_about_missing_keys(cluster: &Cluster, view: &View, reported: &mut BTreeSet<u32>) {
    let voters = voters(view);
    if !voters.contains(&cluster.me.0) && !cluster.config.standby {
        return;
    }
    let nodes = voters.iter().filter_map(|n| view.directory.node(*n));
    for node in nodes {
        let Some(key) = node.sealing_keys.first().copied() else { continue };
        let has_key = cluster.cluster_key().sealing_keys().any(|local_key| local_key == key);
        if !has_key && reported.insert(key) {
            let key = format!("{key:08x}");
            tracing::warn!(%key, voter = node.id, "this node lacks another voter's sealing key; \
                 the key is not used until every voter and standby has it");
        }
    }
}

/// Scans the next batch of a group's accounts.
async fn scan(
    cluster: &Cluster,
    group: GroupId,
    state: &GroupState,
    progress: &mut ScanProgress,
) -> Result<(), ServiceError> {
    let now = cluster.platform.monotonic();
    if now < progress.next_scan {
        return Ok(());
    }
    let after = progress.after;
    let rest = complete_accounts(state).skip_while(|account| account.id().as_u64() <= after);
    let (mut scanned, mut sealed) = (0, 0);
    for account in rest {
        if scanned >= ACCOUNTS_PER_PASS || sealed >= SECRET_BATCH_LIMITS.1 {
            return Ok(());
        }
        scanned += 1;
        sealed += reseal(cluster, group, account, progress).await?;
        progress.after = account.id().as_u64();
    }
    let key = format!("{:08x}", progress.key);
    if progress.undecryptable > 0 {
        tracing::error!(%group, %key, undecryptable = progress.undecryptable, "secrets are \
             encrypted with a sealing key that this node lacks; restore the key on every voter");
    }
    if progress.resealed > 0 {
        tracing::info!(
            %group,
            %key,
            secrets = progress.resealed,
            "re-encrypted secrets with the newest sealing key shared by all voters"
        );
    }
    let ScanProgress { key, key_since, .. } = *progress;
    let is_settling = now < key_since + SETTLING_PERIOD.get();
    let rest = if is_settling || progress.resealed + progress.deferred > 0 {
        RESCAN_DELAY.1
    } else {
        RESCAN_DELAY.0
    };
    *progress = ScanProgress { key, key_since, next_scan: now + rest, ..ScanProgress::default() };
    Ok(())
}

/// Re-encrypts an account's secrets that use another key. Returns how many there were.
async fn reseal(
    cluster: &Cluster,
    group: GroupId,
    account: &AccountState,
    progress: &mut ScanProgress,
) -> Result<usize, ServiceError> {
    if account.sealed_headers().all(|(header, _)| sealing_key_id(header) == Some(progress.key)) {
        return Ok(0);
    }
    let stale: Vec<SealedSecret<'_>> = account
        .sealed_secrets()
        .filter(|s| sealing_key_id(s.sealed) != Some(progress.key))
        .collect();
    for batch in stale.chunks(SECRET_BATCH_LIMITS.0) {
        let mut secrets = Vec::new();
        for secret in batch {
            let Ok(plain) = cluster.cluster_key().open_secret(&secret.owner, secret.sealed) else {
                progress.undecryptable += 1;
                continue;
            };
            secrets.push(ResealedSecret {
                kind: secret.kind,
                id: secret.id.to_owned(),
                from: secret.sealed.to_vec(),
                sealed: cluster.seal_under(&secret.owner, &plain, Some(progress.key))?,
            });
        }
        if secrets.is_empty() {
            continue;
        }
        let count = u64::try_from(secrets.len()).unwrap_or(u64::MAX);
        let envelope = system_envelope(account.id().as_u64(), Command::Reseal(Reseal { secrets }));
        match propose(cluster, group, &envelope).await {
            Ok(_) => progress.resealed += count,
            // The whole group is unavailable.
            Err(e) if matches!(e.reason, Reason::NoQuorum | Reason::UnknownOutcome) => {
                return Err(e);
            }
            // The account is being migrated or erased, which must not block the others.
            Err(error) => {
                tracing::debug!(
                    %error,
                    account = %account.id(),
                    "failed to re-encrypt the account's secrets; will retry"
                );
                progress.deferred += 1;
            }
        }
    }
    Ok(stale.len())
}
