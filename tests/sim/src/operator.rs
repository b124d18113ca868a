//! The simulated operator, which applies topology changes one at a time, and the roster of cluster
//! members.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tidegate_client::{CallError, Client};
use tidegate_proto::{
    cluster::v1::{
        ChangeVotersRequest, DescribeClusterRequest, DescribeNodeRequest, Group, Node,
        RegisterNodeRequest, RemoveNodeRequest,
    },
    membership::v1::{AddGroupRequest, MigrateAccountRequest},
    propagation::v1::GetReplicationStatusRequest,
};

use crate::{
    BoxError,
    network::{address, client, elapsed},
    plan::{HOME, Layout, VOTERS},
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Number of account Raft groups at startup. Their voters are [`VOTERS`].
pub const GROUPS: u32 = 2;
/// The account that all clients write to.
pub const ACCOUNT: &str = "000000000001";
/// Attempts to start a migration. An earlier migration that is waiting for an offline node blocks
/// new ones.
const MIGRATION_ATTEMPTS_MAX: u32 = 20;
/// A change to cluster membership or account placement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopologyChange {
    /// Add a node.
    Join { node: u64 },
    /// Wait until a node that lost its store votes again.
    Readmit { node: u64 },
    /// Remove a non-voter.
    Leave { node: u64 },
    /// Replace a node, including its voter roles. The old node is removed once it no longer votes.
    Replace { old: u64, new: u64 },
    /// Migrate the clients' account to another Raft group in its original home region or, if `home`
    /// is set, to or from a group in another region.
    Migrate {
        /// The only voter of the remote Raft group.
        home: Option<u64>,
    },
}

/// Cluster membership as shared between the clients, the operator and the simulator.
#[derive(Debug)]
pub struct Roster {
    layout: Layout,
    /// The initial voters and their replacements.
    ever_voters: BTreeSet<u64>,
    /// The region of every node, including removed ones.
    pub regions: BTreeMap<u64, String>,
    /// Nodes that clients send requests to.
    pub serving: BTreeSet<u64>,
    pub removed: BTreeSet<u64>,
    /// Nodes that are currently partitioned by a fault.
    pub partitioned: BTreeSet<u64>,
    /// Large writes that faults have asked the clients for.
    pub large_writes_due: u32,
    /// The current or future only voter of the remote Raft group. Its disk has the only copy of
    /// that group's log.
    pub sole_remote_voter: Option<u64>,
    /// Voters of the directory. During a change, only those that remain.
    pub voters: BTreeSet<u64>,
    /// Removed nodes whose hosts can be stopped.
    pub leaving: Vec<u64>,
    changes: VecDeque<TopologyChange>,
    busy: bool,
    closed: bool,
    pub changes_applied: u64,
    /// Account migrations that the directory accepted.
    pub migrations: u64,
    /// The subset of `migrations` that changed the home region.
    pub cross_region_migrations: u64,
}

/// A shared handle to the [`Roster`].
pub type SharedRoster = Arc<Mutex<Roster>>;

impl Default for Roster {
    fn default() -> Self {
        Self::new(Layout::default())
    }
}

impl Roster {
    /// Returns the roster of a new cluster.
    pub fn new(layout: Layout) -> Self {
        Self {
            layout,
            regions: layout.nodes().iter().map(|(n, r)| (*n, (*r).to_owned())).collect(),
            serving: layout.nodes().iter().map(|(n, _)| *n).collect(),
            ever_voters: BTreeSet::from(VOTERS),
            removed: BTreeSet::new(),
            partitioned: BTreeSet::new(),
            large_writes_due: 0,
            sole_remote_voter: None,
            voters: BTreeSet::from(VOTERS),
            leaving: Vec::new(),
            changes: VecDeque::new(),
            busy: false,
            closed: false,
            changes_applied: 0,
            migrations: 0,
            cross_region_migrations: 0,
        }
    }

    /// Returns `true` for a voter of the initial Raft groups, and for any node of a region that has
    /// all of them.
    pub fn is_with_voters(&self, node: u64) -> bool {
        match self.layout {
            Layout::Spanning => self.ever_voters.contains(&node),
            Layout::OneHome | Layout::ManyReplicas => self.region(node) == HOME,
        }
    }

    /// Returns `true` if no change is queued or in progress.
    pub fn is_idle(&self) -> bool {
        !self.busy && self.changes.is_empty()
    }

    /// Queues a change.
    pub fn enqueue(&mut self, change: TopologyChange) {
        if let TopologyChange::Replace { old, new } = change
            && self.ever_voters.contains(&old)
        {
            self.ever_voters.insert(new);
        }
        self.changes.push_back(change);
    }

    /// Signals that no further changes will be queued.
    pub fn close(&mut self) {
        self.closed = true;
    }

    /// Returns the region of a node.
    pub fn region(&self, node: u64) -> String {
        self.regions.get(&node).cloned().unwrap_or_default()
    }

    fn next(&mut self) -> Option<TopologyChange> {
        let change = self.changes.pop_front();
        self.busy = change.is_some();
        change
    }
}

/// Applies topology changes through the admin API.
struct Operator {
    roster: SharedRoster,
    random: ChaCha8Rng,
    requests: u64,
    voters: BTreeSet<u64>,
    /// The Raft group in another region, once created.
    remote_group: Option<u32>,
    /// The account's last known Raft group.
    account_group: u32,
}

/// Requests are retried indefinitely, so a permanent rejection shows up as a run that never
/// recovers.
impl Operator {
    fn random_client(&mut self) -> Result<Client, BoxError> {
        let serving: Vec<u64> = self.roster.lock().serving.iter().copied().collect();
        let index = self.random.random_range(0..serving.len().max(1));
        let node = serving.get(index).copied().unwrap_or(1);
        Ok(client(node, REQUEST_TIMEOUT)?)
    }

    fn request_id(&mut self) -> String {
        self.requests += 1;
        format!("operator-{}", self.requests)
    }

    async fn register(&mut self, node: u64) -> Result<(), BoxError> {
        let region = self.roster.lock().region(node);
        let (peer_address, client_address) = address(node);
        let node = Node { id: node, region, peer_address, client_address };
        let request = RegisterNodeRequest { request_id: self.request_id(), node: Some(node) };
        loop {
            match self.random_client()?.send(&request).await {
                Ok(_) => return Ok(()),
                Err(error) => log_retry("retrying node registration", &error),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn remove(&mut self, node: u64) -> Result<(), BoxError> {
        let request = RemoveNodeRequest { request_id: self.request_id(), id: node };
        loop {
            match self.random_client()?.send(&request).await {
                Ok(_) => return Ok(()),
                Err(error) => log_retry("retrying node removal", &error),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Returns `true` if a random node reports that `old` has left all voter sets. A lagging node
    /// may report it late.
    async fn is_voter_replaced(&mut self, old: u64) -> Result<bool, BoxError> {
        match self.random_client()?.send(&DescribeClusterRequest {}).await {
            Ok(response) => {
                let has_left = |g: &Group| !g.changing && !g.voters.contains(&old);
                Ok(response.groups.iter().all(has_left))
            }
            Err(error) => {
                log_retry("retrying DescribeCluster", &error);
                Ok(false)
            }
        }
    }

    /// Transfers the voter roles of `old`, if any, to `new` and waits for completion.
    async fn replace_voter(&mut self, old: u64, new: u64) -> Result<(), BoxError> {
        // Only the operator changes voters, so this set is accurate.
        if !self.voters.remove(&old) {
            return Ok(());
        }
        self.voters.insert(new);
        self.roster.lock().voters.remove(&old);
        let voters = self.voters.iter().copied().collect();
        let groups = (0..=GROUPS).collect();
        let request = ChangeVotersRequest {
            request_id: self.request_id(),
            voters,
            groups,
            home_region: String::new(),
        };
        loop {
            match self.random_client()?.send(&request).await {
                Ok(_) => break,
                Err(error) => log_retry("retrying voter change", &error),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        while !self.is_voter_replaced(old).await? {
            tokio::time::sleep(RETRY_DELAY).await;
        }
        self.roster.lock().voters.insert(new);
        Ok(())
    }

    /// Waits until a node serves all Raft groups, then makes it available to clients.
    async fn wait_until_serving(&mut self, node: u64) -> Result<(), BoxError> {
        let client = client(node, REQUEST_TIMEOUT)?;
        // One extra for the directory.
        let groups = 1 + GROUPS as usize + usize::from(self.remote_group.is_some());
        loop {
            match client.session().send(&GetReplicationStatusRequest {}).await {
                Ok(status) if status.groups.len() >= groups => break,
                Ok(_) => {}
                Err(error) => log_retry("node is not serving yet", &error),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        self.roster.lock().serving.insert(node);
        Ok(())
    }

    async fn apply(&mut self, change: TopologyChange) -> Result<(), BoxError> {
        match change {
            TopologyChange::Join { node } => {
                self.register(node).await?;
                self.wait_until_serving(node).await
            }
            // The node lost its store while its removal was in progress, so it never returns.
            TopologyChange::Readmit { node } if self.roster.lock().removed.contains(&node) => {
                Ok(())
            }
            TopologyChange::Readmit { node } => {
                let client = client(node, REQUEST_TIMEOUT)?;
                while !client
                    .send(&DescribeNodeRequest {})
                    .await
                    .is_ok_and(|description| description.learning.is_empty())
                {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                Ok(())
            }
            TopologyChange::Leave { node } => {
                self.roster.lock().serving.remove(&node);
                self.remove(node).await?;
                self.mark_removed(node);
                Ok(())
            }
            TopologyChange::Replace { old, new } => {
                self.register(new).await?;
                self.replace_voter(old, new).await?;
                self.wait_until_serving(new).await?;
                self.roster.lock().serving.remove(&old);
                self.remove(old).await?;
                self.mark_removed(old);
                Ok(())
            }
            TopologyChange::Migrate { home } => self.migrate_account(home).await,
        }
    }

    /// Returns the remote Raft group, creating it with `voter` as its only voter if needed.
    async fn ensure_remote_group(&mut self, voter: u64) -> Result<u32, BoxError> {
        if let Some(group) = self.remote_group {
            return Ok(group);
        }
        let request = AddGroupRequest { request_id: self.request_id(), voters: vec![voter] };
        loop {
            match self.random_client()?.send(&request).await {
                Ok(response) => {
                    self.remote_group = Some(response.group);
                    return Ok(response.group);
                }
                Err(error) => log_retry("retrying Raft group creation", &error),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Starts an account migration without waiting for it to finish.
    async fn migrate_account(&mut self, home: Option<u64>) -> Result<(), BoxError> {
        let remote = match home {
            Some(voter) => Some(self.ensure_remote_group(voter).await?),
            None => None,
        };
        let group = match remote {
            Some(remote) if self.account_group != remote => remote,
            _ => self.account_group % GROUPS + 1,
        };
        let (request_id, account_id) = (self.request_id(), ACCOUNT.to_owned());
        let request = MigrateAccountRequest { request_id, account_id, group };
        for _ in 0..MIGRATION_ATTEMPTS_MAX {
            match self.random_client()?.send(&request).await {
                Ok(response) => {
                    let is_cross_region =
                        [response.from, group].iter().any(|g| self.remote_group == Some(*g));
                    self.account_group = group;
                    let mut roster = self.roster.lock();
                    roster.migrations += 1;
                    roster.cross_region_migrations += u64::from(is_cross_region);
                    return Ok(());
                }
                Err(error) => log_retry("retrying account migration", &error),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        // The next migration reveals whether the account was already migrating to this group.
        self.account_group = group;
        Ok(())
    }

    fn mark_removed(&self, node: u64) {
        let mut roster = self.roster.lock();
        roster.removed.insert(node);
        roster.leaving.push(node);
    }
}

fn log_retry(message: &str, error: &CallError) {
    tracing::info!(reason = error.reason(), %error, "{message}");
}

/// Applies queued changes until the roster is closed and its queue is empty.
pub async fn run_operator(seed: u64, roster: SharedRoster) -> Result<(), BoxError> {
    let random = ChaCha8Rng::seed_from_u64(seed ^ 0x6f66_6669_6365);
    let voters = BTreeSet::from(VOTERS);
    let mut operator =
        Operator { roster, random, requests: 0, voters, remote_group: None, account_group: 1 };
    loop {
        let next = operator.roster.lock().next();
        if let Some(change) = next {
            tracing::info!(at = ?elapsed(), ?change, "starting topology change");
            operator.apply(change.clone()).await?;
            tracing::info!(at = ?elapsed(), ?change, "applied topology change");
            operator.roster.lock().changes_applied += 1;
            continue;
        }
        if operator.roster.lock().closed {
            return Ok(());
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
