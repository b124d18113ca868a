//! Bootstraps the cluster and completes account creation and closure, on the directory's leader.

mod closing;

use std::{collections::BTreeSet, fs, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use tidegate_base::{AccountId, UnixMillis, text::trim_credential};
use tidegate_cluster::{
    Cluster,
    config::{BootstrapConfig, NodeConfig},
};
use tidegate_model::{
    Command, Envelope,
    command::{ActivateAccount, CreateCluster, InitAccount, RaiseVersion},
    record::{AccessKey, AccountPlacement, Cluster as ClusterRecord, Node, Placement},
    version::APPLY_VERSION,
};
use tidegate_replica::GroupId;
use tidegate_service::View;
use tokio::sync::watch;

use crate::{
    error::ControllerError,
    proposal::{propose, system_envelope},
    runner::{Controller, RECHECK_INTERVAL, Requeue, delay_until},
    upgrade,
};

/// The longest wait for a view change while there is work.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How often to look for new work while a proposal is in flight.
const RESCAN_INTERVAL: Duration = Duration::from_millis(200);

/// Creates the cluster, and completes the creation and closure of accounts.
pub(crate) struct Bootstrap {
    directory: watch::Receiver<()>,
    /// The result of [`next_work`], which reads all accounts. Most views have the same directory.
    due: Option<UnixMillis>,
}

impl Bootstrap {
    pub(crate) fn new(cluster: &Cluster) -> Self {
        let directory = cluster.views.directory_changes();
        Self { directory, due: next_work(&cluster.views.load()) }
    }
}

impl Controller for Bootstrap {
    const NAME: &'static str = "bootstrap";
    const VOTERS_ONLY: bool = true;

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        if !cluster.leads(GroupId::DIRECTORY) {
            return Ok(Requeue::on_view(Some(RECHECK_INTERVAL)));
        }
        if self.directory.has_changed().unwrap_or(true) {
            self.directory.mark_unchanged();
            self.due = next_work(&cluster.views.load());
        }
        let due = self.due;
        if due.is_some_and(|due| due <= cluster.platform.wall()) {
            step(cluster).await;
            return Ok(Requeue::on_view(Some(POLL_INTERVAL)));
        }
        Ok(Requeue::on_view(Some(delay_until(cluster, due))))
    }
}

/// Returns true if an account is being created or closed.
fn is_pending(account: &AccountPlacement) -> bool {
    !account.active || account.closing
}

/// Returns the earliest time at which [`step`] has something to do.
fn next_work(view: &View) -> Option<UnixMillis> {
    if !view.directory.accounts().any(|account| account.active) {
        return Some(UnixMillis(0));
    }
    let pending = view.directory.accounts().filter(|account| is_pending(account));
    pending.map(|account| UnixMillis(account.reopenable_until)).min()
}

async fn step(cluster: &Cluster) {
    let view = cluster.views.load();
    if view.directory.cluster().is_none() {
        if let Some(bootstrap) = &cluster.config.bootstrap {
            match create_cluster(cluster, bootstrap) {
                Ok(envelope) => log_failure(
                    "failed to bootstrap the cluster",
                    propose(cluster, GroupId::DIRECTORY, &envelope).await,
                ),
                Err(reason) => tracing::error!(reason, "failed to bootstrap the cluster"),
            }
        }
        return;
    }
    let has_accounts = view.directory.accounts().any(|account| account.active);
    // A new cluster has no older nodes to wait for.
    let version = view.directory.version() + 1;
    if !has_accounts
        && version <= cluster.config.raft.apply_version_max.min(APPLY_VERSION)
        && is_alone(cluster)
    {
        let raise = system_envelope(0, Command::RaiseVersion(RaiseVersion { version }));
        let raised = propose(cluster, GroupId::DIRECTORY, &raise).await;
        return log_failure("failed to raise the apply version", raised);
    }
    // Nothing is acknowledged to a client while only the first voter has the directory. The
    // operator's group has the same voters, and needs their announcements to raise its version.
    let is_forming = |placement: &Placement| {
        placement.is_changing() || !upgrade::voters_have_announced(&view.directory, placement)
    };
    if !has_accounts && view.directory.placement(GroupId::DIRECTORY).is_some_and(is_forming) {
        return;
    }
    drop(view);
    complete_pending(cluster).await;
}

/// Tries once to finish each account's creation or closure. The Raft groups proceed independently,
/// so that one without a quorum does not delay the accounts of the others.
async fn complete_pending(cluster: &Cluster) {
    let mut attempted = BTreeSet::new();
    let mut busy_groups = BTreeSet::new();
    let mut running = FuturesUnordered::new();
    loop {
        let now = cluster.platform.wall().0;
        for account in cluster.views.load().directory.accounts() {
            if is_pending(account)
                && account.reopenable_until <= now
                && !busy_groups.contains(&account.group)
                && attempted.insert((account.account, account.closing))
            {
                busy_groups.insert(account.group);
                running.push(complete(cluster, account.clone()));
            }
        }
        match tokio::time::timeout(RESCAN_INTERVAL, running.next()).await {
            Ok(Some(group)) => busy_groups.retain(|busy| *busy != group),
            Ok(None) => return,
            Err(_elapsed) => {}
        }
    }
}

/// Tries to finish an account's creation or closure, and returns its Raft group.
async fn complete(cluster: &Cluster, account: AccountPlacement) -> u32 {
    if account.is_suspended() {
        closing::expire(cluster, &account).await;
    } else if account.closing {
        closing::erase(cluster, &account).await;
    } else {
        complete_account(cluster, &account).await;
    }
    account.group
}

/// Returns true if no other node has a log of the directory.
fn is_alone(cluster: &Cluster) -> bool {
    cluster.group(GroupId::DIRECTORY).is_some_and(|group| group.members().all.len() == 1)
}

fn log_failure<T>(message: &str, result: Result<T, tidegate_service::ServiceError>) {
    if let Err(error) = result {
        tracing::warn!(%error, "{message}");
    }
}

/// Runs the second and third step of account creation. Both are idempotent.
async fn complete_account(cluster: &Cluster, account: &AccountPlacement) {
    let view = cluster.views.load();
    if let Err(error) = upgrade::raise_if_due(cluster, &view, GroupId(account.group)).await {
        tracing::debug!(%error, group = account.group, "failed to raise apply version; will retry");
        return;
    }
    let control_minimum = view.directory.cluster().and_then(|c| c.control_minimum.clone());
    drop(view);

    let init = InitAccount {
        name: account.name.clone(),
        email: account.email.clone(),
        root_key: account.root_key.clone(),
        access_role: account.access_role.clone(),
        partition: account.partition.clone(),
        control_minimum,
    };
    let envelope = Envelope {
        request_id: format!("init-{:012}-{}", account.account, account.created),
        ..system_envelope(account.account, Command::InitAccount(init))
    };
    if let Err(error) = propose(cluster, GroupId(account.group), &envelope).await {
        tracing::debug!(
            %error,
            account = account.account,
            "failed to initialize account; will retry"
        );
        return;
    }
    let command = Command::ActivateAccount(ActivateAccount { account: account.account });
    let activate = Envelope {
        request_id: format!("activate-{:012}-{}", account.account, account.created),
        ..system_envelope(account.account, command)
    };
    log_failure(
        "failed to activate account",
        propose(cluster, GroupId::DIRECTORY, &activate).await,
    );
}

/// Returns the configured nodes, this one first.
pub(crate) fn nodes(config: &NodeConfig) -> Vec<Node> {
    let address = |advertised: &Option<String>, listen: &String| {
        advertised.clone().unwrap_or_else(|| listen.clone())
    };
    let mut nodes = vec![Node {
        id: config.node,
        region: config.region.clone(),
        peer_address: address(&config.listen.advertised_peer, &config.listen.peer),
        client_address: address(&config.listen.advertised_grpc, &config.listen.grpc),
        ..Node::default()
    }];
    nodes.extend(config.peers.iter().map(|p| Node {
        id: p.node,
        region: p.region.clone(),
        peer_address: p.address.clone(),
        client_address: p.grpc.clone(),
        ..Node::default()
    }));
    nodes
}

/// Returns the directory, followed by the Raft groups for accounts. The first of those is the
/// operator's. It has the directory's voters, so that an operator can act whenever the directory
/// can.
fn placements(
    config: &NodeConfig,
    bootstrap: &BootstrapConfig,
    nodes: &[Node],
) -> Result<Vec<Placement>, String> {
    let region_of = |id: &u64| match nodes.iter().find(|node| node.id == *id) {
        Some(node) => Ok(node.region.clone()),
        None => Err(format!("the voter n{id} is not listed in `peers`")),
    };
    let groups = bootstrap.groups as usize;
    let shared = if bootstrap.homes.is_empty() { groups } else { 1 };
    let mut layout = vec![(config.region.clone(), bootstrap.voters.clone()); shared];
    for voters in &bootstrap.homes {
        let regions: Vec<String> = voters.iter().map(region_of).collect::<Result<_, _>>()?;
        let home = regions.into_iter().next().unwrap_or_default();
        layout.extend(vec![(home, voters.clone()); groups]);
    }
    let directory = Placement::new(0, config.region.clone(), bootstrap.voters.clone());
    let directory = directory.seeded_by(config.node).changing_to(bootstrap.voters.clone());
    let accounts = (1..).zip(layout).map(|(group, (home, mut voters))| {
        voters.sort_unstable();
        Placement::new(group, home, voters)
    });
    Ok([directory].into_iter().chain(accounts).collect())
}

fn create_cluster(cluster: &Cluster, bootstrap: &BootstrapConfig) -> Result<Envelope, String> {
    let config = &cluster.config;
    let mut id = [0; 16];
    cluster.platform.entropy(&mut id);
    let operator: AccountId =
        bootstrap.operator_account.parse().map_err(|e| format!("invalid operator_account: {e}"))?;
    let secret = fs::read_to_string(&bootstrap.operator_secret_file)
        .map_err(|e| format!("failed to read operator_secret_file: {e}"))?;
    let mut nonce = [0; 12];
    cluster.platform.entropy(&mut nonce);
    let key_id = &bootstrap.operator_access_key_id;
    let sealed = cluster
        .cluster_key()
        .seal_secret(key_id, trim_credential(&secret).as_bytes(), nonce, None)
        .map_err(|e| e.to_string())?;
    let nodes = nodes(config);
    let placements = placements(config, bootstrap, &nodes)?;
    let root_key = AccessKey {
        id: key_id.clone(),
        active: true,
        sealed_secret: sealed,
        ..AccessKey::default()
    };
    let operator = AccountPlacement {
        account: operator.as_u64(),
        group: 1,
        email: bootstrap.operator_email.clone(),
        name: "operator".to_owned(),
        active: false,
        root_key: Some(root_key),
        ..AccountPlacement::default()
    };
    let record = ClusterRecord {
        id: hex::encode(id),
        name: config.cluster.clone(),
        development: bootstrap.development,
        operator: operator.account,
        ..ClusterRecord::default()
    };
    if bootstrap.development {
        tracing::warn!(
            "creating the cluster in DEVELOPMENT MODE: fault injection is enabled, do not use it \
             in production"
        );
    }
    let command =
        CreateCluster { cluster: Some(record), nodes, placements, operator: Some(operator) };
    Ok(Envelope {
        request_id: "found".to_owned(),
        ..system_envelope(0, Command::CreateCluster(Box::new(command)))
    })
}
