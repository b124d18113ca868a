//! Exports the audit log: runs one delivery task for each sink that this node is responsible for.

mod access;
mod delivery;
mod operator;
mod transport;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use futures::{
    FutureExt as _,
    future::{BoxFuture, join},
};
use tidegate_audit::{SinkStatus, alarms::Rule};
use tidegate_authn::payload_hash;
use tidegate_base::AccountId;
use tidegate_cluster::Cluster;
pub use tidegate_cluster::config::audit::SinkTarget;
use tidegate_policy::wildcard_matches;
use tidegate_replica::NodeId;
use tidegate_service::ServiceError;
use tokio::{
    task::{AbortHandle, JoinError, JoinSet},
    time::{sleep, timeout},
};

use crate::{
    log::{AuditLog, internal},
    pull,
};

/// The shortest time between two checks for new and deleted sinks.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(2);
/// The longest time that a task waits for a change.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// A sink reports its status at least this often. After three missed reports it counts as deleted.
const REPORT_MILLIS: u64 = 3_600_000;

/// A node's sinks count as failed once it has been silent for this long.
const FAILED_AFTER: Duration = Duration::from_mins(5);

/// The status of every sink of a restored cluster, until an operator resumes delivery.
pub const PAUSED: &str = "paused since the restore: an operator can run `tidegate sink resume`";

/// A sink that this node delivers to.
#[derive(Clone)]
struct Sink {
    /// Key of its cursor in the archive.
    id: String,
    /// The unique ID of an account's sink. Empty for the operator's.
    resource_id: String,
    /// The owning account, or 0 for the operator.
    account: u64,
    /// Time of the first event to deliver.
    since: u64,
    target: SinkTarget,
    secret_file: Option<PathBuf>,
}

/// Rejects a target that the operator does not allow accounts to use. The egress client checks the
/// resolved address separately.
pub fn check_allowed(log: &AuditLog, target: &SinkTarget) -> Result<(), String> {
    if !matches!(&*target.kind, "s3" | "webhook") {
        return Err("an account's sink must be of kind s3 or webhook".to_owned());
    }
    if !target.address.starts_with("https://")
        && !Cluster::is_development(&log.cluster.views.load())
    {
        return Err("an account's sink must use https".to_owned());
    }
    let host = target.host();
    let allowed = &log.cluster.config.audit.account_hosts;
    if !allowed.iter().any(|pattern| wildcard_matches(&pattern.to_ascii_lowercase(), &host)) {
        return Err(format!(
            "the operator does not allow host {host}: see the audit.account_hosts setting"
        ));
    }
    Ok(())
}

/// Returns the nodes that have been silent for [`FAILED_AFTER`].
fn unreachable(log: &AuditLog) -> Vec<u64> {
    let (view, peers) = (log.cluster.views.load(), log.cluster.peers());
    let has_failed = |node: &NodeId| peers.contact(*node).silence >= FAILED_AFTER;
    let mut nodes: Vec<u64> = peers.known().into_iter().filter(has_failed).map(|n| n.0).collect();
    if log.uptime() >= FAILED_AFTER {
        nodes.extend(view.directory.unaccounted_nodes().map(|node| node.id));
    }
    nodes
}

/// Returns the operator's sinks whose node is unreachable or not a member, each with that node.
async fn orphaned(log: &AuditLog) -> BTreeSet<(String, u64)> {
    let reported = log
        .with_archive(|archive| archive.statuses(0))
        .await
        .inspect_err(|error| tracing::warn!(%error, "failed to read the status of audit sinks"))
        .unwrap_or_default();
    let (view, unreachable) = (log.cluster.views.load(), unreachable(log));
    let sinks = &log.cluster.config.audit.sinks;
    let configured = sinks.iter().filter(|sink| view.directory.node(sink.node).is_none());
    let reported = reported.into_iter().filter(|(node, ..)| unreachable.contains(node));
    configured
        .map(|sink| (sink.name.clone(), sink.node))
        .chain(reported.map(|(node, _, status)| (status.name, node)))
        .collect()
}

/// Returns the latest status of each sink that receives the account's events, with the node that
/// delivers to it.
pub async fn statuses(
    log: &AuditLog,
    account: AccountId,
) -> Result<Vec<(u64, SinkStatus)>, ServiceError> {
    let since = log.now().saturating_sub(3 * REPORT_MILLIS);
    let reported = log.with_archive(move |archive| archive.statuses(account.as_u64())).await?;
    let (unreachable, mut all) = (unreachable(log), Vec::new());
    let view = log.cluster.views.load();
    for (node, time, mut status) in reported {
        if view.directory.are_sinks_paused() {
            PAUSED.clone_into(&mut status.error);
        } else if unreachable.contains(&node) {
            status.error = format!("n{node}, which delivers to this sink, is unreachable");
        } else if time < since {
            continue;
        }
        all.push((node, status));
    }
    // A new sink may have taken the name of a deleted one, whose status says nothing about it.
    let exists = |id: &str| {
        view.account(account).is_ok_and(|state| state.sinks().any(|(stored, _)| stored.id == id))
    };
    all.retain(|(_, status)| status.account == 0 || exists(&status.sink_id));
    Ok(all)
}

fn operator_sinks(log: &AuditLog) -> impl Iterator<Item = Sink> {
    log.cluster.config.audit.sinks.iter().filter(|sink| sink.node == log.cluster.me.0).map(|sink| {
        Sink {
            // The cursor is keyed by name, so correcting an address does not resend everything.
            id: payload_hash(format!("{} {}", sink.kind, sink.name).as_bytes()),
            resource_id: String::new(),
            account: 0,
            since: 0,
            target: sink.into(),
            secret_file: sink.secret_file.clone(),
        }
    })
}

/// Returns true if this node delivers to the accounts' sinks: it is the non-revoked directory voter
/// with the lowest id.
pub(crate) fn delivers_for_accounts(log: &AuditLog) -> bool {
    pull::first_voter(log, |_| true) == Some(log.cluster.me.0)
}

/// Returns the accounts' sinks, including recently deleted ones, if this node delivers to them.
/// Adds the account and name of each sink that cannot be decrypted to `unreadable`.
fn account_sinks(log: &AuditLog, unreadable: &mut BTreeSet<(u64, String)>) -> Vec<Sink> {
    if !delivers_for_accounts(log) {
        return Vec::new();
    }
    let view = log.cluster.views.load();
    let accounts = view.groups.values().flat_map(tidegate_model::GroupState::accounts);
    let stored =
        accounts.flat_map(|state| state.all_sinks().map(|sink| (state.id().as_u64(), sink)));
    let now = log.cluster.platform.wall().0;
    let decrypted = stored.filter_map(|(account, (resource, sink))| {
        if sink.deletion.as_ref().is_some_and(|deletion| deletion.has_expired(now)) {
            return None;
        }
        let plaintext = log.cluster.cluster_key().open_secret(&resource.id, &sink.sealed).ok();
        let Some((since, target)) = plaintext.and_then(|text| serde_json::from_slice(&text).ok())
        else {
            unreadable.insert((account, resource.name.clone()));
            return None;
        };
        Some(Sink {
            id: format!("{account}-{}", resource.id),
            resource_id: resource.id.clone(),
            account,
            since,
            target,
            secret_file: None,
        })
    });
    decrypted.collect()
}

/// Encrypts the settings of an account's new sink, bound to the sink's id.
pub fn seal(log: &AuditLog, id: &str, target: &SinkTarget) -> Result<Vec<u8>, ServiceError> {
    log.cluster.seal_secret(id, &serde_json::to_vec(&(log.now(), target)).map_err(internal)?)
}

/// Starts and stops delivery tasks as sinks are created and deleted. Never returns.
pub fn run(log: Arc<AuditLog>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        // The next digest may not be due until after the old cluster key has been removed.
        if let Err(error) = delivery::load_digest_key(&log).await {
            tracing::warn!(%error, "failed to load the key that signs audit digests");
        }
        // A restored cluster may be a drill, and its sinks those of the production cluster.
        let is_paused =
            || log.operator() == 0 || log.cluster.views.load().directory.are_sinks_paused();
        let mut views = log.cluster.views.changes();
        while is_paused() && views.changed().await.is_ok() {}
        let removed = operator::report_changes(&log).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "failed to compare the sinks with those of the previous run");
            Vec::new()
        });
        let (mut orphans, mut unreadable) = (BTreeSet::new(), BTreeSet::new());
        let shared = Arc::new(delivery::DeliveryShared::default());
        let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<String, AbortHandle>::new());
        for target in removed {
            tasks.spawn(operator::notify_removed(Arc::clone(&log), target));
        }
        loop {
            let reported = core::mem::take(&mut unreadable);
            let sinks = operator_sinks(&log).chain(account_sinks(&log, &mut unreadable));
            for (account, name) in unreadable.difference(&reported) {
                let message = format!("sink {name} receives nothing: its settings are unreadable");
                log.report(Rule::SinkFailed, *account, message);
            }
            let sinks: BTreeMap<String, Sink> = sinks.map(|sink| (sink.id.clone(), sink)).collect();
            for (_, task) in running.extract_if(.., |id, _| !sinks.contains_key(id)) {
                task.abort();
            }
            for (id, sink) in sinks {
                running.entry(id).or_insert_with(|| {
                    tasks.spawn(delivery::run(Arc::clone(&log), Arc::clone(&shared), sink))
                });
            }
            let before = core::mem::replace(&mut orphans, orphaned(&log).await);
            for (name, node) in orphans.difference(&before) {
                log.report(
                    Rule::SinkFailed,
                    log.operator(),
                    format!(
                        "no node is delivering to sink {name}: n{node} is unreachable or not a \
                     cluster member"
                    ),
                );
            }
            while let Some(result) = tasks.try_join_next() {
                // The task of a deleted sink is canceled. A panic must reach the node's supervisor.
                if let Err(Ok(panic)) = result.map_err(JoinError::try_into_panic) {
                    std::panic::resume_unwind(panic);
                }
            }
            let change = timeout(IDLE_INTERVAL, views.changed()).map(drop);
            join(sleep(RECONCILE_INTERVAL), change).await;
        }
    })
}
