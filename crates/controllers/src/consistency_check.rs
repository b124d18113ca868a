//! Detects accounts whose local state differs from the voters', fences them, and repairs them.
//!
//! Every acknowledgement includes a digest of the whole group, and a mismatch raises a
//! `tidegate_replica::Alarm`. The node then asks a voter for per-account digests, and serves no
//! decisions for accounts that differ. A read replica resyncs the group. A voter cannot, because
//! its state must follow from its log, so it stays fenced until it is replaced.
//!
//! A read replica also checks its state against a hash signed by a voter ([`Examined`]). In a group
//! that is never idle, no account can be singled out or fenced, but a replica that started with a
//! corrupt store still resyncs it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use tidegate_cluster::{
    Cluster, forks,
    gossip::{Examined, Input, Verdict},
    peers::CallError,
    state_machine::generations,
};
use tidegate_model::Key;
use tidegate_policy::AccountId;
use tidegate_proto::peer::v1::{
    AccountDigest, AccountDigestsRequest, AccountDigestsResponse, OriginPosition,
};
use tidegate_replica::{Clock, GroupId, NodeId, Origin, SetHash};
use tidegate_store::{Batch, NodeStore, StoreError, Tree};

use crate::{
    error::ControllerError,
    rollback_detection::{self, StoreCounters},
    runner::{Controller, Requeue},
};

/// The suffix of the per-group key in the store.
const NAME: &[u8] = b"fenced";
/// The timeout of a peer request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay between passes while a group is under investigation.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Passes after which a group without fences is dropped: the mismatch was transient, or the group
/// is never idle.
const PASSES_MAX: u32 = 40;
/// Passes after which a resync is restarted.
const FETCH_PASSES: u32 = 20;
/// A corrupt replica resyncs after this many passes in which the group was too busy to compare.
const BUSY_PASSES_MAX: u32 = 6;
/// Attempts to compute digests without a concurrent write.
const DIGEST_ATTEMPTS: u32 = 5;

/// The reason why two states could not be compared.
#[derive(Debug, thiserror::Error)]
enum CompareError {
    #[error("the voter does not answer")]
    Call(#[from] CallError),
    #[error("the store can't be read or written")]
    Store(#[from] StoreError),
    #[error("they are at different positions")]
    PositionMismatch,
}

/// An account that is fenced on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fenced {
    /// The account ID.
    pub account: u64,
    /// The account's Raft group.
    pub group: GroupId,
    /// The voter whose state differs.
    pub with: NodeId,
    /// Whether a resync is in progress.
    pub fetching: bool,
}

/// The fenced accounts, and the number repaired since startup.
#[derive(Debug, Default)]
pub struct Fences {
    of: Mutex<BTreeMap<GroupId, Vec<Fenced>>>,
    mended: Mutex<u64>,
}

impl Fences {
    /// Returns the fenced accounts and the number repaired since startup.
    pub fn all(&self) -> (Vec<Fenced>, u64) {
        let all = self.of.lock().values().flatten().cloned().collect();
        (all, *self.mended.lock())
    }
}

fn key(group: GroupId) -> Bytes {
    NodeStore::group_key(group, NAME)
}

/// Reads the persisted fences of each group.
fn read(store: &NodeStore) -> Result<BTreeMap<GroupId, BTreeSet<u64>>, StoreError> {
    let (all, none) = (core::ops::Bound::Unbounded, core::ops::Bound::Unbounded);
    let mut fenced = BTreeMap::new();
    for (key, row) in store.engine().scan(Tree::Meta, all, none, usize::MAX)? {
        let Some((group, NAME)) = key.split_first_chunk::<4>() else { continue };
        let accounts = row.chunks_exact(8).filter_map(|n| n.try_into().ok());
        let accounts: BTreeSet<u64> = accounts.map(u64::from_be_bytes).collect();
        fenced.insert(GroupId(u32::from_be_bytes(*group)), accounts);
    }
    Ok(fenced)
}

async fn write(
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
type Accounts = BTreeMap<u64, [u8; 32]>;

/// Returns the digest of each stored account of a group and the positions they belong to, or `None`
/// if writes keep interfering. Records without an account count as account 0.
fn digests(cluster: &Cluster, group: GroupId) -> Result<Option<(Clock, Accounts)>, StoreError> {
    let (past, present) =
        generations(group, &cluster.recoveries.ended(&cluster.views.load(), group));
    let origins: Vec<Origin> = past.into_iter().map(|(o, _)| o).chain([present]).collect();
    let positions = || -> Result<Clock, StoreError> {
        let at = origins.iter().map(|origin| Ok((*origin, cluster.store.position(*origin)?)));
        at.collect()
    };
    for _try in 0..DIGEST_ATTEMPTS {
        let before = positions()?;
        let mut accounts: BTreeMap<u64, SetHash> = BTreeMap::new();
        for origin in &origins {
            for record in cluster.store.page(*origin, 0, usize::MAX)?.records {
                // Tombstones alone do not make an account.
                if record.value.is_some() {
                    let account = Key::account(&record.key).unwrap_or_default();
                    accounts.entry(account).or_insert_with(|| cluster.digests.empty()).add(&record);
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
    let Some((at, digests)) = digests(cluster, GroupId(request.group))? else {
        return Ok(AccountDigestsResponse::default());
    };
    let position = |(origin, sequence): (Origin, u64)| OriginPosition {
        origin: Bytes::copy_from_slice(&origin.to_bytes()),
        sequence,
    };
    let digest = |(account, digest): (u64, [u8; 32])| AccountDigest {
        account,
        digest: Bytes::copy_from_slice(&digest),
    };
    Ok(AccountDigestsResponse {
        positions: at.iter().map(position).collect(),
        accounts: digests.into_iter().map(digest).collect(),
    })
}

/// Returns the accounts whose state differs from a voter's at the same positions.
async fn compare(
    cluster: &Cluster,
    group: GroupId,
    with: NodeId,
) -> Result<BTreeSet<u64>, CompareError> {
    let request = AccountDigestsRequest { group: group.0 };
    let theirs = cluster
        .peers
        .call(with, REQUEST_TIMEOUT, |mut c| async move { c.account_digests(request).await });
    let theirs = theirs.await?;
    let at: Clock = theirs
        .positions
        .iter()
        .filter_map(|p| Some((Origin::from_bytes(&p.origin)?, p.sequence)))
        .collect();
    let (here, ours) = digests(cluster, group)?.ok_or(CompareError::PositionMismatch)?;
    if here != at || at.is_empty() {
        return Err(CompareError::PositionMismatch);
    }
    let theirs: BTreeMap<u64, Bytes> =
        theirs.accounts.into_iter().map(|a| (a.account, a.digest)).collect();
    // A voter is not authoritative for the accounts of other groups.
    let view = cluster.views.load();
    let lives_there = |number: &&u64| {
        **number == 0
            || AccountId::from_u64(**number)
                .is_ok_and(|account| view.groups_of(account).contains(&group))
    };
    let all = ours.keys().chain(theirs.keys().filter(lives_there)).copied();
    let differs =
        |account: &u64| ours.get(account).map(|d| &d[..]) != theirs.get(account).map(|d| &d[..]);
    Ok(all.filter(differs).collect())
}

/// Investigates the Raft groups whose state differs from a voter's.
pub(crate) struct ConsistencyCheck {
    fences: Arc<Fences>,
    counters: Arc<StoreCounters>,
    watched: BTreeMap<GroupId, Watched>,
}

impl ConsistencyCheck {
    pub(crate) fn new(fences: Arc<Fences>, counters: Arc<StoreCounters>) -> Self {
        Self { fences, counters, watched: BTreeMap::new() }
    }
}

impl Controller for ConsistencyCheck {
    const NAME: &'static str = "consistency_check";

    async fn triggered(&mut self, cluster: &Cluster) {
        if self.watched.is_empty() {
            cluster.gossip.suspicions.wait().await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        for (group, with) in cluster.gossip.suspicions.take() {
            self.watched.entry(group).or_insert(Watched::new(with)).with = with;
        }
        let mut finished = Vec::new();
        for (group, of) in &mut self.watched {
            of.passes += 1;
            match check_group(cluster, &self.fences, &self.counters, *group, of).await {
                Ok(true) => finished.push(*group),
                Ok(false) => {}
                Err(error) => {
                    tracing::info!(%group, with = %of.with, %error, "states could not be compared");
                }
            }
            let is_fenced = self.fences.of.lock().contains_key(group);
            if of.passes >= PASSES_MAX && !is_fenced && of.fetched.is_none() {
                finished.push(*group);
            }
        }
        self.watched.retain(|group, _| !finished.contains(group));
        Ok(Requeue::NOW)
    }
}

/// A group under investigation.
struct Watched {
    with: NodeId,
    passes: u32,
    /// The pass in which a resync started.
    fetched: Option<u32>,
    /// This node's position at the last pass that could not compare.
    position: u64,
    /// Passes since the last comparison in which the replica was corrupt and its position advanced.
    busy_passes: u32,
}

impl Watched {
    const fn new(with: NodeId) -> Self {
        Self { with, passes: 0, fetched: None, position: 0, busy_passes: 0 }
    }

    /// Starts a resync on a read replica, unless one is running. A recovered group cannot resync.
    async fn fetch(&mut self, cluster: &Cluster, group: GroupId) {
        let fetching = self.fetched.is_some_and(|at| self.passes < at + FETCH_PASSES);
        let one_generation = cluster.recoveries.ended(&cluster.views.load(), group).is_empty();
        if cluster.group(group).is_none() && !fetching && one_generation {
            (self.fetched, self.busy_passes) = (Some(self.passes), 0);
            cluster.gossip.tell(Input::FetchAnew(group)).await;
        }
    }
}

/// Returns the accounts that differ. If the comparison fails, the signed hash decides: an intact
/// replica has none, and a corrupt one resyncs after [`BUSY_PASSES_MAX`].
async fn differing(
    cluster: &Cluster,
    group: GroupId,
    of: &mut Watched,
) -> Result<BTreeSet<u64>, CompareError> {
    let error = match compare(cluster, group, of.with).await {
        Ok(differing) => {
            of.busy_passes = 0;
            return Ok(differing);
        }
        Err(error) => error,
    };
    match cluster.gossip.suspicions.examined(group) {
        Some(Examined { signer, verdict: Verdict::Intact })
            if signer == of.with && cluster.views.load().directory.votes(signer.0, group) =>
        {
            return Ok(BTreeSet::new());
        }
        // A node without a directory trusts its configured peers, so only a comparison may drop it.
        Some(Examined { verdict: Verdict::Damaged, .. }) if group != GroupId::DIRECTORY => {
            // A partitioned node does not advance, and keeps its data.
            let position = cluster.store.position(cluster.origin(group))?;
            of.busy_passes += u32::from(core::mem::replace(&mut of.position, position) != position);
            if of.busy_passes >= BUSY_PASSES_MAX {
                of.fetch(cluster, group).await;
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
    of: &mut Watched,
) -> Result<bool, CompareError> {
    // The voters may be the ones that lost writes, in which case this copy must be kept.
    rollback_detection::exchange_histories(cluster, counters).await;
    if forks::check(cluster, group).is_err() {
        return Ok(true);
    }
    let votes = cluster.group(group).is_some();
    // Among voters the leader is the reference. The read finds out which node that is.
    let _position = cluster.read_index(group, REQUEST_TIMEOUT).await.ok();
    let leader = cluster.leaders.read().get(&group).copied();
    match leader {
        Some(leader) if leader == cluster.me => return Ok(true),
        Some(leader) => of.with = leader,
        None => {}
    }
    let differing = differing(cluster, group, of).await?;
    let before: BTreeSet<u64> = {
        let fences = fences.of.lock();
        fences.get(&group).into_iter().flatten().map(|f| f.account).collect()
    };
    if before != differing {
        write(&cluster.store, group, &differing).await?;
        let mended = before.difference(&differing).count() as u64;
        *fences.mended.lock() += mended;
        fence(cluster, fences, group, of.with, &differing, !votes);
        for account in differing.difference(&before) {
            cluster.metrics.alarms.inc();
            tracing::error!(%group, account = format!("{account:012}"), with = %of.with, votes, "this node's state of the account differs from a voter's: it decides nothing about the account");
        }
        if mended > 0 {
            tracing::warn!(%group, mended, "accounts that differed are as the voters have them");
        }
    }
    if !differing.is_empty() {
        of.fetch(cluster, group).await;
        return Ok(false);
    }
    if before.is_empty() && of.fetched.is_some() {
        // The number of accounts that differed is unknown, but at least one did.
        *fences.mended.lock() += 1;
        tracing::warn!(%group, "the group was fetched anew, and is as the voters have it");
    }
    Ok(true)
}

/// Replaces the fenced accounts of a group.
fn fence(
    cluster: &Cluster,
    fences: &Fences,
    group: GroupId,
    with: NodeId,
    accounts: &BTreeSet<u64>,
    fetching: bool,
) {
    let fenced = |account: &u64| Fenced { account: *account, group, with, fetching };
    let all: BTreeSet<(GroupId, u64)> = {
        let mut of = fences.of.lock();
        if accounts.is_empty() {
            of.remove(&group);
        } else {
            of.insert(group, accounts.iter().map(fenced).collect());
        }
        of.values().flatten().map(|f| (f.group, f.account)).collect()
    };
    cluster.views.publish(|view| view.fenced = all.into_iter().collect());
}

/// Restores the fences from before the restart.
pub fn restore_fences(cluster: &Cluster, fences: &Fences) -> Result<(), StoreError> {
    let fenced = read(&cluster.store)?;
    for (group, accounts) in &fenced {
        let view = cluster.views.load();
        let voters = view.directory.placement(*group).map(|p| p.voters.clone());
        let with = voters.and_then(|v| v.into_iter().find(|n| *n != cluster.me.0));
        if let Some(with) = with {
            cluster.gossip.suspicions.add(*group, NodeId(with));
        }
        fence(cluster, fences, *group, NodeId(with.unwrap_or_default()), accounts, true);
    }
    Ok(())
}
