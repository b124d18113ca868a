//! Re-encrypts stored secrets after the sealing key changes.
//!
//! A sealing key is used once every voter has announced it, so that any leader can decrypt what
//! another encrypted. Each leader then re-encrypts its group's secrets, skipping those that change
//! concurrently. A key that no secret uses can be removed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tidegate_authn::{SEALING_KEYS_MAX, sealed_under};
use tidegate_cluster::{Cluster, sealing::voters};
use tidegate_model::{
    AccountState, CallerRef, Command, Envelope, GroupState,
    command::caller_kind,
    secrets::{Reseal, Resealed, SealedSecret},
};
use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError, View};

use crate::{
    error::ControllerError,
    runner::{Controller, Requeue},
};

/// The delay between passes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The delay after a full scan that found nothing to do, and after any other.
const REST: (Duration, Duration) = (Duration::from_secs(600), Duration::from_secs(10));
/// How long scans stay frequent after the key changes. A secret that was sealed before the change
/// may be committed only after a scan has found nothing.
const SETTLING_PERIOD: Duration = Duration::from_secs(60);
/// The timeout of one proposal.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// Accounts scanned per pass.
const ACCOUNTS_AT_ONCE: usize = 10_000;
/// Secrets re-encrypted per proposal, and per pass.
const SECRETS_AT_ONCE: (usize, usize) = (64, 512);

const _: () = assert!(SEALING_KEYS_MAX <= tidegate_model::secrets::SEALING_KEYS_MAX);

/// Returns a group's complete accounts, without those that are partly migrated.
fn served(state: &GroupState) -> impl Iterator<Item = &Arc<AccountState>> {
    state.accounts().filter(|account| state.account(account.id()).is_some())
}

/// Counts the secrets by sealing key. `None` counts those that name no key: they were sealed while
/// the voters had none in common.
pub fn uses(view: &View) -> BTreeMap<Option<u32>, u64> {
    let mut uses = BTreeMap::new();
    for account in view.groups.values().flat_map(served) {
        for secret in account.sealed_secrets() {
            *uses.entry(sealed_under(secret.sealed)).or_default() += 1;
        }
    }
    uses
}

/// The progress of a scan of one group's secrets.
#[derive(Debug, Default)]
struct Pass {
    key: u32,
    /// When this node began to scan for `key`, on the monotonic clock.
    key_since: Duration,
    /// The last account that was scanned.
    after: u64,
    sealed: u64,
    lost: u64,
    put_off: u64,
    rest_until: Duration,
}

/// Re-encrypts secrets under the current sealing key, and warns about missing keys.
#[derive(Default)]
pub(crate) struct KeyRotation {
    passes: BTreeMap<GroupId, Pass>,
    /// The missing keys that were already reported.
    missing: BTreeSet<u32>,
}

impl Controller for KeyRotation {
    const NAME: &'static str = "key_rotation";
    const INITIAL_DELAY: Duration = POLL_INTERVAL;

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let view = cluster.views.load();
        warn_of_missing(cluster, &view, &mut self.missing);
        let Some(key) = cluster.key_in_use(&view) else {
            return Ok(Requeue::After(POLL_INTERVAL));
        };
        for (number, state) in &view.groups {
            let group = GroupId(*number);
            if !cluster.group(group).is_some_and(|handle| handle.is_leading()) {
                self.passes.remove(&group);
                continue;
            }
            let pass = self.passes.entry(group).or_default();
            if pass.key != key {
                *pass = Pass { key, key_since: cluster.platform.monotonic(), ..Pass::default() };
            }
            if let Err(error) = scan(cluster, group, state, pass).await {
                tracing::debug!(%error, %group, "secrets are sealed anew later");
            }
        }
        Ok(Requeue::After(POLL_INTERVAL))
    }
}

/// On a voter, warns once about each sealing key that another voter prefers and this one lacks.
fn warn_of_missing(cluster: &Cluster, view: &View, missed: &mut BTreeSet<u32>) {
    let voters = voters(view);
    if !voters.contains(&cluster.me.0) {
        return;
    }
    let nodes = voters.iter().filter_map(|n| view.directory.node(*n));
    for node in nodes {
        let Some(key) = node.sealing_keys.first().copied() else { continue };
        let here = cluster.cluster_key.sealing_keys().any(|mine| mine == key);
        if !here && missed.insert(key) {
            let key = format!("{key:08x}");
            tracing::warn!(%key, at = node.id, "this node votes and does not hold the sealing key of another voter: it counts once every voter holds it");
        }
    }
}

/// Scans the next batch of a group's accounts.
async fn scan(
    cluster: &Cluster,
    group: GroupId,
    state: &GroupState,
    pass: &mut Pass,
) -> Result<(), ServiceError> {
    let now = cluster.platform.monotonic();
    if now < pass.rest_until {
        return Ok(());
    }
    let after = pass.after;
    let rest = served(state).skip_while(|account| account.id().as_u64() <= after);
    let (mut seen, mut sealed) = (0, 0);
    for account in rest {
        if seen >= ACCOUNTS_AT_ONCE || sealed >= SECRETS_AT_ONCE.1 {
            return Ok(());
        }
        seen += 1;
        sealed += reseal(cluster, group, account, pass).await?;
        pass.after = account.id().as_u64();
    }
    let key = format!("{:08x}", pass.key);
    if pass.lost > 0 {
        tracing::error!(%group, %key, lost = pass.lost, "secrets of the group are sealed under a key that this node does not hold: give it back to every voter");
    }
    if pass.sealed > 0 {
        tracing::info!(%group, %key, secrets = pass.sealed, "secrets are sealed under the newest key that every voter holds");
    }
    let Pass { key, key_since, .. } = *pass;
    let is_settling = now < key_since + SETTLING_PERIOD;
    let rest = if is_settling || pass.sealed + pass.put_off > 0 { REST.1 } else { REST.0 };
    *pass = Pass { key, key_since, rest_until: now + rest, ..Pass::default() };
    Ok(())
}

/// Re-encrypts an account's secrets that use another key. Returns how many there were.
async fn reseal(
    cluster: &Cluster,
    group: GroupId,
    account: &AccountState,
    pass: &mut Pass,
) -> Result<usize, ServiceError> {
    let stale: Vec<SealedSecret<'_>> =
        account.sealed_secrets().filter(|s| sealed_under(s.sealed) != Some(pass.key)).collect();
    for some in stale.chunks(SECRETS_AT_ONCE.0) {
        let mut secrets = Vec::new();
        for secret in some {
            let Ok(plain) = cluster.cluster_key.open_secret(&secret.owner, secret.sealed) else {
                pass.lost += 1;
                continue;
            };
            secrets.push(Resealed {
                kind: secret.kind,
                id: secret.id.to_owned(),
                from: secret.sealed.to_vec(),
                sealed: cluster.seal_under(&secret.owner, &plain, Some(pass.key))?,
            });
        }
        if secrets.is_empty() {
            continue;
        }
        let done = u64::try_from(secrets.len()).unwrap_or(u64::MAX);
        let envelope = Envelope {
            account: account.id().as_u64(),
            caller: Some(CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() }),
            command: Some(Command::Reseal(Reseal { secrets })),
            ..Envelope::default()
        };
        match cluster.propose(group, &envelope, STEP_TIMEOUT).await {
            Ok(_) => pass.sealed += done,
            // The whole group is unavailable.
            Err(e) if matches!(e.reason, Reason::NoQuorum | Reason::UnknownOutcome) => {
                return Err(e);
            }
            // The account is being migrated or erased, which must not block the others.
            Err(error) => {
                tracing::debug!(%error, account = %account.id(), "its secrets are sealed anew later");
                pass.put_off += 1;
            }
        }
    }
    Ok(stale.len())
}
