//! Finds the sinks that this node delivers to, and runs one task for each.

mod delivery;
mod target;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use tidegate_audit::{SinkStatus, alarms::Rule};
use tidegate_authn::payload_hash;
use tidegate_model::{ResourceKind, resource::Body};
use tidegate_policy::{AccountId, wildcard_matches};
use tidegate_replica::GroupId;
use tidegate_service::ServiceError;
use tokio::task::{AbortHandle, JoinSet};

pub use self::target::Target;
use crate::{
    log::{now, operator, report},
    pull,
};
use tidegate_cluster::cluster::Cluster;

/// The node looks this often for new and deleted sinks.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// A sink reports at least this often, in milliseconds. After three such times it counts as gone.
const REPORT_MILLIS: u64 = 3_600_000;

/// The sinks of a node that was not heard for this long count as failed.
const SILENCE: Duration = Duration::from_mins(5);

/// A sink of this node.
#[derive(Clone)]
struct Sink {
    /// Names its cursor.
    id: String,
    /// Its owner; 0: the operator.
    account: u64,
    /// It gets the records from this time on.
    since: u64,
    target: Target,
    secret_file: Option<PathBuf>,
}

/// Refuses an address that the operator does not allow accounts. The dialer checks where it leads.
pub fn check_allowed(cluster: &Cluster, target: &Target) -> Result<(), String> {
    if !matches!(&*target.kind, "s3" | "webhook") {
        return Err("an account's sink is of the kind s3 or webhook".to_owned());
    }
    if !target.address.starts_with("https://") && !Cluster::development(&cluster.views.load()) {
        return Err("an account's sink needs https".to_owned());
    }
    let host = target.host();
    if !cluster
        .config
        .audit
        .account_hosts
        .iter()
        .any(|pattern| wildcard_matches(&pattern.to_ascii_lowercase(), &host))
    {
        return Err(format!(
            "the operator does not allow the host {host}: see the setting audit.account_hosts"
        ));
    }
    Ok(())
}

/// The members that this node has not heard for minutes.
fn silent(cluster: &Cluster) -> Vec<u64> {
    let running = cluster.platform.monotonic().saturating_sub(cluster.own.started);
    let age =
        |at: Option<u64>| at.map_or(running, |at| Duration::from_millis(now(cluster).abs_diff(at)));
    pull::gaps(cluster)
        .into_iter()
        .filter(|(.., at)| age(*at) >= SILENCE)
        .map(|(node, ..)| node.0)
        .collect()
}

/// The operator's sinks whose node is silent or no member, each with that node.
async fn orphaned(cluster: &Cluster) -> BTreeSet<(String, u64)> {
    let reported = cluster.trail.with(|archive| archive.statuses(0)).await.unwrap_or_default();
    let (view, silent) = (cluster.views.load(), silent(cluster));
    let named =
        cluster.config.audit.sinks.iter().filter(|sink| view.directory.node(sink.node).is_none());
    let reported = reported.into_iter().filter(|(node, ..)| silent.contains(node));
    named
        .map(|sink| (sink.name.clone(), sink.node))
        .chain(reported.map(|(node, _, status)| (status.name, node)))
        .collect()
}

/// The last reports of the sinks that get an account's records.
pub async fn statuses(
    cluster: &Cluster,
    account: AccountId,
) -> Result<Vec<(u64, SinkStatus)>, ServiceError> {
    let since = now(cluster).saturating_sub(3 * REPORT_MILLIS);
    let known = cluster.trail.with(move |archive| archive.statuses(account.as_u64())).await?;
    let (silent, mut all) = (silent(cluster), Vec::new());
    for (node, time, mut status) in known {
        if silent.contains(&node) {
            status.error = format!("n{node} delivers it, and is not heard");
        } else if time < since {
            continue;
        }
        all.push((node, status));
    }
    let view = cluster.views.load();
    let stands = |name: &str| {
        view.account(account)
            .is_ok_and(|state| state.resource(ResourceKind::AuditSink, name).is_some())
    };
    all.retain(|(_, status)| status.account == 0 || stands(&status.name));
    Ok(all)
}

fn of_operator(cluster: &Cluster) -> impl Iterator<Item = Sink> {
    cluster.config.audit.sinks.iter().filter(|sink| sink.node == cluster.me.0).map(|sink| Sink {
        // The cursor belongs to the name, so an address can be mended without sending everything again.
        id: payload_hash(format!("{} {}", sink.kind, sink.name).as_bytes()),
        account: 0,
        since: 0,
        target: sink.into(),
        secret_file: sink.secret_file.clone(),
    })
}

/// The directory's voter with the lowest number delivers for all accounts.
fn of_accounts(cluster: &Cluster) -> Option<Vec<Sink>> {
    let view = cluster.views.load();
    let voters = view.directory.placement(GroupId::DIRECTORY)?.voters.iter();
    if voters.filter(|node| !view.directory.is_distrusted(**node)).min() != Some(&cluster.me.0) {
        return None;
    }
    let accounts = view.groups.values().flat_map(tidegate_model::GroupState::accounts);
    let stored = accounts.flat_map(|state| {
        state.resources(ResourceKind::AuditSink).map(|r| (state.id().as_u64(), &r.value))
    });
    let opened = stored.filter_map(|(account, resource)| {
        let Some(Body::AuditSink(sink)) = &resource.body else { return None };
        let plain = cluster.cluster_key.open_secret(&resource.id, &sink.sealed).ok()?;
        let (since, target) = serde_json::from_slice(&plain).ok()?;
        Some(Sink {
            id: format!("{account}-{}", resource.id),
            account,
            since,
            target,
            secret_file: None,
        })
    });
    Some(opened.collect())
}

/// Seals the settings of an account's new sink for its id.
pub fn seal(cluster: &Cluster, id: &str, target: &Target) -> Result<Vec<u8>, ServiceError> {
    cluster.seal_secret(id, &serde_json::to_vec(&(now(cluster), target)).map_err(super::internal)?)
}

/// Runs as long as the node does.
pub async fn run(cluster: Arc<Cluster>) {
    while operator(&cluster) == 0 {
        tokio::time::sleep(LOOK_EVERY / 4).await;
    }
    let mut orphans = BTreeSet::new();
    let shared = Arc::new(delivery::Shared::default());
    let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<String, AbortHandle>::new());
    loop {
        let sinks = of_operator(&cluster).chain(of_accounts(&cluster).unwrap_or_default());
        let sinks: BTreeMap<String, Sink> = sinks.map(|sink| (sink.id.clone(), sink)).collect();
        for (_, task) in running.extract_if(.., |id, _| !sinks.contains_key(id)) {
            task.abort();
        }
        for (id, sink) in sinks {
            running.entry(id).or_insert_with(|| {
                tasks.spawn(delivery::run(Arc::clone(&cluster), Arc::clone(&shared), sink))
            });
        }
        let before = core::mem::replace(&mut orphans, orphaned(&cluster).await);
        for (name, node) in orphans.difference(&before) {
            report(
                &cluster,
                Rule::SinkFailed,
                operator(&cluster),
                format!("nobody delivers to the sink {name}: n{node} is silent or no member"),
            );
        }
        while tasks.try_join_next().is_some() {}
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
