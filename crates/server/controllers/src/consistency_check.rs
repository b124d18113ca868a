//! Compares a Raft group's local state with that of a majority of its voters.
//!
//! Every acknowledgment includes a digest of the whole Raft group, and a mismatch raises a
//! `tidegate_replica::Alarm`. The node then asks all voters for their state (module `tally`):
//!
//! - If a majority agrees with it, it does nothing.
//! - A voter that is outvoted rejects its store, because its state must follow from its log.
//! - Any other node fences the accounts that differ. It serves no decisions for them, and supplies
//!   no copy of the group. A read replica also resyncs, but only if a majority differs from it.
//!
//! A read replica also checks its state against a hash signed by a voter ([`SelfCheck`]). In a
//! group that is never idle, no account can be singled out, but a replica that started with a
//! corrupt store still resyncs it. See
//! `docs/adr/0024-detect-replica-corruption-with-state-hashes.md`.

mod tally;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use tidegate_base::{AccountId, Timeout};
use tidegate_cluster::{
    Cluster, ClusterHandle, forks,
    gossip::{GossipInput, SelfCheck, SelfCheckVerdict},
    state_machine::generations,
    trust::{Cause, Untrusted},
};
use tidegate_model::Key;
use tidegate_proto::peer::v1::{
    AccountDigest, AccountDigestsRequest, AccountDigestsResponse, StateHash,
};
use tidegate_replica::{Clock, GroupId, NodeId, Origin, SetHash};
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

use self::tally::{Report, Tally, Verdict};
use crate::{
    error::ControllerError,
    membership::rejoin::encode_positions,
    rollback_detection::{self, StoreCounters},
    runner::{Controller, Requeue},
};

/// The suffix of the per-group key in the store.
const KEY_SUFFIX: &[u8] = b"fenced";
/// The timeout of a peer request.
const REQUEST_TIMEOUT: Timeout = Timeout::from_secs(10);
/// The delay between passes while a group is under investigation.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Passes after which an investigation that fenced nothing ends: the mismatch was transient, or
/// the group is never idle.
const PASSES_MAX: u32 = 40;
/// After [`PASSES_MAX`], a fenced group is compared only once in this many passes, because every
/// voter reads the whole group each time.
const BACKOFF_PASSES: u32 = 20;
/// Passes after which a resync is restarted.
const RESYNC_PASSES: u32 = 20;
/// A corrupt replica resyncs after this many passes in which the group was too busy to compare.
const BUSY_PASSES_MAX: u32 = 6;
/// Attempts to compute digests without a concurrent write.
const DIGEST_ATTEMPTS: u32 = 5;
/// Stands for records without an account. It is also fenced while a group is too busy to tell which
/// accounts differ.
const NO_ACCOUNT: u64 = 0;

/// An account that is fenced on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FencedAccount {
    /// The account ID.
    pub account: u64,
    /// The account's Raft group.
    pub group: GroupId,
    /// A voter whose state differs.
    pub peer: NodeId,
    /// Whether a resync is in progress.
    pub is_resyncing: bool,
}

/// The fenced accounts, and the number repaired since startup.
#[derive(Debug, Default)]
pub struct Fences {
    by_group: Mutex<BTreeMap<GroupId, Vec<FencedAccount>>>,
    repaired: Mutex<u64>,
}

impl Fences {
    /// Returns the fenced accounts and the number repaired since startup.
    pub fn snapshot(&self) -> (Vec<FencedAccount>, u64) {
        let all = self.by_group.lock().values().flatten().cloned().collect();
        (all, *self.repaired.lock())
    }

    fn accounts(&self, group: GroupId) -> BTreeSet<u64> {
        self.by_group.lock().get(&group).into_iter().flatten().map(|f| f.account).collect()
    }
}

fn key(group: GroupId) -> Bytes {
    NodeStore::group_key(group, KEY_SUFFIX)
}

/// Reads the persisted fences of each group.
fn read_fences(store: &NodeStore) -> Result<BTreeMap<GroupId, BTreeSet<u64>>, StoreError> {
    let mut fenced = BTreeMap::new();
    for (group, row) in store.group_rows(KEY_SUFFIX)? {
        let (accounts, []) = row.as_chunks() else {
            return Err(StoreError::Corrupt(format!("invalid fenced accounts of {group}")));
        };
        fenced.insert(group, accounts.iter().copied().map(u64::from_be_bytes).collect());
    }
    Ok(fenced)
}

async fn write_fences(
    store: &NodeStore,
    group: GroupId,
    accounts: &BTreeSet<u64>,
) -> Result<(), StoreError> {
    let mut batch = Batch::default();
    if accounts.is_empty() {
        batch.delete(Tree::Meta, key(group));
    } else {
        let row: Vec<u8> = accounts.iter().flat_map(|n| n.to_be_bytes()).collect();
        batch.put(Tree::Meta, key(group), row);
    }
    store.committer().commit(&batch).await
}

/// Digests by account.
type DigestsByAccount = BTreeMap<u64, [u8; 32]>;

/// Returns the digest of each stored account of a group and the positions they belong to, or `None`
/// if writes keep interfering.
fn digests(
    cluster: &Cluster,
    group: GroupId,
) -> Result<Option<(Clock, DigestsByAccount)>, StoreError> {
    let (past, current) =
        generations(group, &cluster.recoveries().ended(&cluster.views.load(), group));
    let origins: Vec<Origin> = past.into_iter().map(|(o, _)| o).chain([current]).collect();
    let positions = || -> Result<Clock, StoreError> {
        let pairs = origins.iter().map(|origin| Ok((*origin, cluster.store().position(*origin)?)));
        pairs.collect()
    };
    for _attempt in 0..DIGEST_ATTEMPTS {
        let before = positions()?;
        let mut accounts: BTreeMap<u64, SetHash> = BTreeMap::new();
        for origin in &origins {
            for record in cluster.store().page(*origin, 0, usize::MAX)?.records {
                // Skip tombstones, so that a deleted account has no digest.
                if record.value.is_some() {
                    let account = Key::account(&record.key).unwrap_or(NO_ACCOUNT);
                    accounts.entry(account).or_default().add(&record);
                }
            }
        }
        // Every write advances a position.
        if positions()? == before {
            let digests = accounts.into_iter().map(|(a, d)| (a, d.to_bytes())).collect();
            return Ok(Some((before, digests)));
        }
    }
    Ok(None)
}

/// Handles a request for this node's state of a Raft group.
pub fn handle(
    cluster: &Cluster,
    request: AccountDigestsRequest,
) -> Result<AccountDigestsResponse, StoreError> {
    let group = GroupId(request.group);
    let (positions, digests) = digests(cluster, group)?.unwrap_or_default();
    let digest = |(account, digest): (u64, [u8; 32])| AccountDigest {
        account,
        digest: Bytes::copy_from_slice(&digest),
    };
    let mut response = AccountDigestsResponse {
        positions: encode_positions(&positions),
        accounts: digests.into_iter().map(digest).collect(),
        ..AccountDigestsResponse::default()
    };
    if cluster.group(group).is_some_and(|running| running.is_full_voter()) {
        let hashes = cluster.attestation().state_hashes(group).into_iter();
        response.recent_hashes = hashes
            .map(|(position, hash)| StateHash { position, hash: Bytes::copy_from_slice(&hash) })
            .collect();
        let mut histories = forks::sign_local_histories(cluster).into_iter();
        response.history = histories.find(|history| history.group == group.0);
    }
    Ok(response)
}

/// Returns a group's voters as of its last completed membership change.
fn settled_voters(cluster: &ClusterHandle, group: GroupId) -> Vec<NodeId> {
    let view = cluster.views.load();
    let voters = view.directory.placement(group).into_iter().flat_map(|p| &p.settled_voters);
    voters.copied().map(NodeId).collect()
}

/// Asks the other voters for their reports, and records the histories in them.
async fn ask_voters(cluster: &Cluster, group: GroupId, ours: &Report, fenced_at: u64) -> Tally {
    let voters = settled_voters(cluster, group);
    let ask = async |voter: NodeId| -> Option<(NodeId, Report)> {
        if voter == cluster.me {
            return cluster.group(group).map(|_| (voter, ours.clone()));
        }
        if !cluster.views.load().directory.is_trusted_voter(voter.0, group) {
            return None;
        }
        let request = AccountDigestsRequest { group: group.0 };
        let call = cluster.peers().call(voter, REQUEST_TIMEOUT.get(), |mut c| async move {
            c.account_digests(request).await
        });
        let response = call.await.inspect_err(|error| {
            tracing::debug!(%group, %voter, %error, "failed to compare state with voter");
        });
        let response = response.ok()?;
        forks::record_histories(cluster, response.history.as_slice());
        Some((voter, response.into()))
    };
    let reports = join_all(voters.iter().copied().map(ask)).await;
    Tally { voters: voters.len(), reports: reports.into_iter().flatten().collect(), fenced_at }
}

/// Returns the accounts in which `ours` differs from any report at the same positions.
fn differing_accounts<'a>(
    cluster: &ClusterHandle,
    group: GroupId,
    ours: &Report,
    reports: impl Iterator<Item = &'a Report>,
) -> BTreeSet<u64> {
    // A voter is not authoritative for the accounts of other groups.
    let view = cluster.views.load();
    let belongs_to_group = |number: &u64| {
        *number == NO_ACCOUNT
            || ours.has_account(*number)
            || AccountId::from_u64(*number)
                .is_ok_and(|account| view.groups_of(account).contains(&group))
    };
    let differing = reports.filter_map(|theirs| ours.differing_accounts(theirs));
    differing.flatten().filter(belongs_to_group).collect()
}

/// Investigates the Raft groups whose state differs from a voter's.
pub(crate) struct ConsistencyCheck {
    fences: Arc<Fences>,
    counters: Arc<StoreCounters>,
    investigations: BTreeMap<GroupId, Investigation>,
}

impl ConsistencyCheck {
    pub(crate) fn new(fences: Arc<Fences>, counters: Arc<StoreCounters>) -> Self {
        Self { fences, counters, investigations: BTreeMap::new() }
    }
}

impl Controller for ConsistencyCheck {
    const NAME: &'static str = "consistency_check";

    async fn triggered(&mut self, cluster: &Cluster) {
        if self.investigations.is_empty() {
            cluster.gossip().suspicions.wait().await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        for group in cluster.gossip().suspicions.take() {
            self.investigations.entry(group).or_insert_with(|| Investigation::new(group));
        }
        let mut finished = Vec::new();
        for (group, investigation) in &mut self.investigations {
            investigation.passes += 1;
            let is_fenced = || self.fences.by_group.lock().contains_key(group);
            let is_old = investigation.passes > PASSES_MAX;
            if is_old && is_fenced() && !investigation.passes.is_multiple_of(BACKOFF_PASSES) {
                continue;
            }
            let result = investigation.check(cluster, &self.fences, &self.counters).await;
            let is_settled = result.unwrap_or_else(|error| {
                tracing::warn!(%group, %error, "failed to compare state with the voters");
                false
            });
            let has_expired = is_old && investigation.resync_started.is_none();
            if (is_settled || has_expired) && !is_fenced() {
                finished.push(*group);
            }
        }
        self.investigations.retain(|group, _| !finished.contains(group));
        Ok(Requeue::NOW)
    }
}

/// A group under investigation.
struct Investigation {
    group: GroupId,
    passes: u32,
    /// The pass in which a resync started.
    resync_started: Option<u32>,
    /// This node's position at the last pass that could not compare.
    position: u64,
    /// Passes since the last resync in which the replica was corrupt and its position advanced.
    busy_passes: u32,
    /// This node's position at the first pass that found the group fenced, or 0.
    fenced_at: u64,
}

impl Investigation {
    const fn new(group: GroupId) -> Self {
        Self { group, passes: 0, resync_started: None, position: 0, busy_passes: 0, fenced_at: 0 }
    }

    /// Compares once and acts on the verdict. Returns true if there is nothing more to find out.
    async fn check(
        &mut self,
        cluster: &Cluster,
        fences: &Fences,
        counters: &StoreCounters,
    ) -> Result<bool, StoreError> {
        let group = self.group;
        // The voters may be the ones that lost writes, in which case this copy must be kept.
        rollback_detection::exchange_histories(cluster, counters).await;
        let ours = Report::from(handle(cluster, AccountDigestsRequest { group: group.0 })?);
        if self.fenced_at == 0 && !fences.accounts(group).is_empty() {
            self.fenced_at = ours.position();
        }
        // A resync or a recovery can move this node's position back.
        let tally = ask_voters(cluster, group, &ours, self.fenced_at.min(ours.position())).await;
        if forks::check(cluster, group).is_err() {
            return Ok(true);
        }
        if cluster.recoveries().in_progress(&cluster.views.load(), group).is_some() {
            return Ok(false);
        }
        let (voters, should_resync) = match tally.verdict(&ours) {
            Verdict::Inconclusive if !self.check_signed_hash(cluster, &tally).await? => {
                return Ok(false);
            }
            Verdict::Agrees | Verdict::Inconclusive => {
                self.lift_fences(cluster, fences).await?;
                return Ok(true);
            }
            Verdict::Outvoted(voters) => {
                let voters: Vec<String> = voters.iter().map(NodeId::to_string).collect();
                let detail = format!("its state of {group} differs from {}", voters.join(" and "));
                cluster.reject_store(Untrusted::new(Cause::Outvoted, detail)).await;
                return Ok(true);
            }
            Verdict::Minority(voters) => (voters, cluster.group(group).is_none()),
            Verdict::NoMajority(voters) => (voters, false),
        };
        let reports = voters.iter().filter_map(|voter| tally.reports.get(voter));
        let accounts = differing_accounts(cluster, group, &ours, reports);
        let peer = voters.first().copied().unwrap_or(cluster.me);
        self.fence(cluster, fences, accounts, peer, should_resync).await?;
        if should_resync {
            self.start_resync(cluster).await;
        }
        Ok(false)
    }

    /// Lets the signed hash decide for a read replica that could not compare. Returns true if it is
    /// intact. A corrupt one resyncs after [`BUSY_PASSES_MAX`].
    async fn check_signed_hash(
        &mut self,
        cluster: &Cluster,
        tally: &Tally,
    ) -> Result<bool, StoreError> {
        let check = cluster.gossip().suspicions.self_check(self.group);
        let Some(SelfCheck { verdict, .. }) = check.filter(|check| tally.supports(check.signer))
        else {
            return Ok(false);
        };
        // A node without a directory trusts its configured peers, so only a comparison may drop it.
        if verdict == SelfCheckVerdict::Corrupt && self.group != GroupId::DIRECTORY {
            // A partitioned node does not advance, and keeps its data.
            let position = cluster.store().position(cluster.origin(self.group))?;
            self.busy_passes +=
                u32::from(core::mem::replace(&mut self.position, position) != position);
            if self.busy_passes >= BUSY_PASSES_MAX {
                self.start_resync(cluster).await;
            }
        }
        Ok(verdict == SelfCheckVerdict::Intact)
    }

    /// Starts a resync on a read replica, unless one is running.
    async fn start_resync(&mut self, cluster: &Cluster) {
        if self.resync_started.is_none_or(|started| self.passes >= started + RESYNC_PASSES) {
            self.resync_started = Some(self.passes);
            self.busy_passes = 0;
            cluster.gossip().send(GossipInput::Resync(self.group)).await;
        }
    }

    /// Fences the accounts that differ from `peer`. If none is known, the group's fences remain.
    async fn fence(
        &self,
        cluster: &Cluster,
        fences: &Fences,
        mut accounts: BTreeSet<u64>,
        peer: NodeId,
        is_resyncing: bool,
    ) -> Result<(), StoreError> {
        let group = self.group;
        let before = fences.accounts(group);
        if accounts.is_empty() {
            accounts = if before.is_empty() { [NO_ACCOUNT].into() } else { before.clone() };
        }
        // The fence must hold even if the disk is full.
        publish_fences(cluster, fences, group, peer, &accounts, is_resyncing);
        for account in accounts.difference(&before) {
            cluster.metrics.alarms.inc();
            tracing::error!(
                %group,
                account = format!("{account:012}"),
                %peer,
                is_resyncing,
                "account state differs from a voter's; not serving decisions for this account"
            );
        }
        if accounts != before {
            write_fences(cluster.store(), group, &accounts).await?;
        }
        Ok(())
    }

    /// Lifts the group's fences, because its state is that of a majority.
    async fn lift_fences(&self, cluster: &Cluster, fences: &Fences) -> Result<(), StoreError> {
        let group = self.group;
        let fenced = fences.accounts(group).len() as u64;
        if fenced > 0 {
            write_fences(cluster.store(), group, &BTreeSet::new()).await?;
            publish_fences(cluster, fences, group, cluster.me, &BTreeSet::new(), false);
        }
        if self.resync_started.is_some() {
            // In a busy group, the number of accounts that differed is unknown.
            let repaired = fenced.max(1);
            *fences.repaired.lock() += repaired;
            tracing::warn!(%group, repaired, "repaired diverged accounts");
        } else if fenced > 0 {
            tracing::warn!(%group, "state matches a majority of the voters; lifted all fences");
        }
        Ok(())
    }
}

/// Replaces the fenced accounts of a group.
fn publish_fences(
    cluster: &ClusterHandle,
    fences: &Fences,
    group: GroupId,
    peer: NodeId,
    accounts: &BTreeSet<u64>,
    is_resyncing: bool,
) {
    let fenced = |account: &u64| FencedAccount { account: *account, group, peer, is_resyncing };
    let all: BTreeSet<(GroupId, u64)> = {
        let mut by_group = fences.by_group.lock();
        if accounts.is_empty() {
            by_group.remove(&group);
        } else {
            by_group.insert(group, accounts.iter().map(fenced).collect());
        }
        by_group.values().flatten().map(|f| (f.group, f.account)).collect()
    };
    cluster.views.publish(|view| view.fenced = all.into_iter().collect());
}

/// Restores the fences from before the restart.
pub fn restore_fences(cluster: &Cluster, fences: &Fences) -> Result<(), StoreError> {
    for (group, accounts) in read_fences(cluster.store())? {
        let peer = settled_voters(cluster, group).into_iter().find(|voter| *voter != cluster.me);
        publish_fences(cluster, fences, group, peer.unwrap_or(cluster.me), &accounts, false);
        cluster.gossip().suspicions.add(group);
    }
    Ok(())
}
