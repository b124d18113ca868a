//! Detects accounts whose local state differs from the voters', fences them, and repairs them.
//!
//! Every acknowledgment includes a digest of the whole Raft group, and a mismatch raises a
//! `tidegate_replica::Alarm`. The node then requests per-account digests from a voter, and serves
//! no decisions for accounts that differ. A read replica resyncs the group. A voter cannot, because
//! its state must follow from its log, so it stays fenced until it is replaced.
//!
//! A read replica also checks its state against a hash signed by a voter ([`SelfCheck`]). In a
//! group that is never idle, no account can be singled out or fenced, but a replica that started
//! with a corrupt store still resyncs it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use tidegate_base::{AccountId, Timeout};
use tidegate_cluster::{
    Cluster, ClusterHandle, forks,
    gossip::{GossipInput, SelfCheck, SelfCheckVerdict},
    peers::PeerCallError,
    state_machine::generations,
};
use tidegate_model::Key;
use tidegate_proto::peer::v1::{AccountDigest, AccountDigestsRequest, AccountDigestsResponse};
use tidegate_replica::{Clock, GroupId, NodeId, Origin, SetHash};
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

use crate::{
    error::ControllerError,
    membership::rejoin::{decode_positions, encode_positions},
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
/// Passes after which a resync is restarted.
const RESYNC_PASSES: u32 = 20;
/// A corrupt replica resyncs after this many passes in which the group was too busy to compare.
const BUSY_PASSES_MAX: u32 = 6;
/// Attempts to compute digests without a concurrent write.
const DIGEST_ATTEMPTS: u32 = 5;

/// The reason why two states could not be compared.
#[derive(Debug, thiserror::Error)]
enum CompareError {
    #[error("request to the voter failed")]
    Call(#[from] PeerCallError),
    #[error("store operation failed")]
    Store(#[from] StoreError),
    #[error("the nodes are at different positions")]
    PositionMismatch,
}

/// An account that is fenced on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FencedAccount {
    /// The account ID.
    pub account: u64,
    /// The account's Raft group.
    pub group: GroupId,
    /// The voter whose state differs.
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
/// if writes keep interfering. Records without an account count as account 0.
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
                    let account = Key::account(&record.key).unwrap_or_default();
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

/// Handles a peer's request for account digests.
pub fn handle(
    cluster: &Cluster,
    request: AccountDigestsRequest,
) -> Result<AccountDigestsResponse, StoreError> {
    let Some((positions, digests)) = digests(cluster, GroupId(request.group))? else {
        return Ok(AccountDigestsResponse::default());
    };
    let digest = |(account, digest): (u64, [u8; 32])| AccountDigest {
        account,
        digest: Bytes::copy_from_slice(&digest),
    };
    Ok(AccountDigestsResponse {
        positions: encode_positions(&positions),
        accounts: digests.into_iter().map(digest).collect(),
    })
}

/// Returns the accounts whose state differs from a voter's at the same positions.
async fn compare(
    cluster: &Cluster,
    group: GroupId,
    peer: NodeId,
) -> Result<BTreeSet<u64>, CompareError> {
    let request = AccountDigestsRequest { group: group.0 };
    let theirs = cluster
        .peers()
        .call(peer, REQUEST_TIMEOUT.get(), |mut c| async move { c.account_digests(request).await });
    let theirs = theirs.await?;
    let their_positions = decode_positions(&theirs.positions);
    let (our_positions, ours) = digests(cluster, group)?.ok_or(CompareError::PositionMismatch)?;
    if our_positions != their_positions || their_positions.is_empty() {
        return Err(CompareError::PositionMismatch);
    }
    let theirs: BTreeMap<u64, Bytes> =
        theirs.accounts.into_iter().map(|a| (a.account, a.digest)).collect();
    // A voter is not authoritative for the accounts of other groups.
    let view = cluster.views.load();
    let belongs_to_group = |number: &&u64| {
        **number == 0
            || AccountId::from_u64(**number)
                .is_ok_and(|account| view.groups_of(account).contains(&group))
    };
    let all = ours.keys().chain(theirs.keys().filter(belongs_to_group)).copied();
    let differs =
        |account: &u64| ours.get(account).map(|d| &d[..]) != theirs.get(account).map(|d| &d[..]);
    Ok(all.filter(differs).collect())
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
        for (group, peer) in cluster.gossip().suspicions.take() {
            self.investigations.entry(group).or_insert(Investigation::new(peer)).peer = peer;
        }
        let mut finished = Vec::new();
        for (group, investigation) in &mut self.investigations {
            investigation.passes += 1;
            match check_group(cluster, &self.fences, &self.counters, *group, investigation).await {
                Ok(true) => finished.push(*group),
                Ok(false) => {}
                Err(error) => {
                    tracing::info!(
                        %group,
                        peer = %investigation.peer,
                        %error,
                        "failed to compare state with voter"
                    );
                }
            }
            let is_fenced = self.fences.by_group.lock().contains_key(group);
            if investigation.passes >= PASSES_MAX
                && !is_fenced
                && investigation.resync_started.is_none()
            {
                finished.push(*group);
            }
        }
        self.investigations.retain(|group, _| !finished.contains(group));
        Ok(Requeue::NOW)
    }
}

/// A group under investigation.
struct Investigation {
    peer: NodeId,
    passes: u32,
    /// The pass in which a resync started.
    resync_started: Option<u32>,
    /// This node's position at the last pass that could not compare.
    position: u64,
    /// Passes since the last comparison in which the replica was corrupt and its position advanced.
    busy_passes: u32,
}

impl Investigation {
    const fn new(peer: NodeId) -> Self {
        Self { peer, passes: 0, resync_started: None, position: 0, busy_passes: 0 }
    }

    /// Starts a resync on a read replica, unless one is running.
    async fn start_resync(&mut self, cluster: &Cluster, group: GroupId) {
        let is_resyncing =
            self.resync_started.is_some_and(|started| self.passes < started + RESYNC_PASSES);
        if cluster.group(group).is_none() && !is_resyncing {
            (self.resync_started, self.busy_passes) = (Some(self.passes), 0);
            cluster.gossip().send(GossipInput::Resync(group)).await;
        }
    }
}

/// Returns the accounts that differ. If the comparison fails, the signed hash decides: an intact
/// replica has none, and a corrupt one resyncs after [`BUSY_PASSES_MAX`].
async fn differing(
    cluster: &Cluster,
    group: GroupId,
    investigation: &mut Investigation,
) -> Result<BTreeSet<u64>, CompareError> {
    let error = match compare(cluster, group, investigation.peer).await {
        Ok(differing) => {
            investigation.busy_passes = 0;
            return Ok(differing);
        }
        Err(error) => error,
    };
    match cluster.gossip().suspicions.self_check(group) {
        Some(SelfCheck { signer, verdict: SelfCheckVerdict::Intact })
            if signer == investigation.peer
                && cluster.views.load().directory.is_trusted_voter(signer.0, group) =>
        {
            return Ok(BTreeSet::new());
        }
        // A node without a directory trusts its configured peers, so only a comparison may drop it.
        Some(SelfCheck { verdict: SelfCheckVerdict::Corrupt, .. })
            if group != GroupId::DIRECTORY =>
        {
            // A partitioned node does not advance, and keeps its data.
            let position = cluster.store().position(cluster.origin(group))?;
            investigation.busy_passes +=
                u32::from(core::mem::replace(&mut investigation.position, position) != position);
            if investigation.busy_passes >= BUSY_PASSES_MAX {
                investigation.start_resync(cluster, group).await;
            }
        }
        _ => {}
    }
    Err(error)
}

/// Compares once and updates the fences. Returns true if nothing differs.
async fn check_group(
    cluster: &Cluster,
    fences: &Fences,
    counters: &StoreCounters,
    group: GroupId,
    investigation: &mut Investigation,
) -> Result<bool, CompareError> {
    // The voters may be the ones that lost writes, in which case this copy must be kept.
    rollback_detection::exchange_histories(cluster, counters).await;
    if forks::check(cluster, group).is_err() {
        return Ok(true);
    }
    let is_voter = cluster.group(group).is_some();
    // Among voters the leader is the reference. The read finds out which node that is.
    let _position = cluster.read_index(group, REQUEST_TIMEOUT.get()).await.ok();
    match cluster.last_leader(group) {
        Some(leader) if leader == cluster.me => return Ok(true),
        Some(leader) => investigation.peer = leader,
        None => {}
    }
    let differing = differing(cluster, group, investigation).await?;
    let before: BTreeSet<u64> = {
        let fences = fences.by_group.lock();
        fences.get(&group).into_iter().flatten().map(|f| f.account).collect()
    };
    if before != differing {
        write_fences(cluster.store(), group, &differing).await?;
        let repaired = before.difference(&differing).count() as u64;
        *fences.repaired.lock() += repaired;
        fence(cluster, fences, group, investigation.peer, &differing, !is_voter);
        for account in differing.difference(&before) {
            cluster.metrics.alarms.inc();
            tracing::error!(
                %group,
                account = format!("{account:012}"),
                peer = %investigation.peer,
                is_voter,
                "account state differs from a voter's; not serving decisions for this account"
            );
        }
        if repaired > 0 {
            tracing::warn!(%group, repaired, "repaired diverged accounts");
        }
    }
    if !differing.is_empty() {
        investigation.start_resync(cluster, group).await;
        return Ok(false);
    }
    if before.is_empty() && investigation.resync_started.is_some() {
        // The number of accounts that differed is unknown, but at least one did.
        *fences.repaired.lock() += 1;
        tracing::warn!(%group, "resynced Raft group; state matches the voters");
    }
    Ok(true)
}

/// Replaces the fenced accounts of a group.
fn fence(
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
    let fenced = read_fences(cluster.store())?;
    for (group, accounts) in &fenced {
        let view = cluster.views.load();
        let voters = view.directory.placement(*group).map(|p| p.settled_voters.clone());
        let peer = voters.and_then(|v| v.into_iter().find(|n| *n != cluster.me.0));
        if let Some(peer) = peer {
            cluster.gossip().suspicions.add(*group, NodeId(peer));
        }
        fence(cluster, fences, *group, NodeId(peer.unwrap_or_default()), accounts, true);
    }
    Ok(())
}
