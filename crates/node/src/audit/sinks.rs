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

pub(crate) use self::target::Target;
use super::{now, operator, pull, report};
use crate::core::Core;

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
pub(crate) fn check_allowed(core: &Core, target: &Target) -> Result<(), String> {
    if !matches!(&*target.kind, "s3" | "webhook") {
        return Err("an account's sink is of the kind s3 or webhook".to_owned());
    }
    if !target.address.starts_with("https://") && !Core::development(&core.views.load()) {
        return Err("an account's sink needs https".to_owned());
    }
    let host = target.host();
    if !core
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
fn silent(core: &Core) -> Vec<u64> {
    let running = core.platform.monotonic().saturating_sub(core.own.started);
    let age =
        |at: Option<u64>| at.map_or(running, |at| Duration::from_millis(now(core).abs_diff(at)));
    pull::gaps(core)
        .into_iter()
        .filter(|(.., at)| age(*at) >= SILENCE)
        .map(|(node, ..)| node.0)
        .collect()
}

/// The operator's sinks whose node is silent or no member, each with that node.
async fn orphaned(core: &Core) -> BTreeSet<(String, u64)> {
    let reported = core.trail.with(|archive| archive.statuses(0)).await.unwrap_or_default();
    let (view, silent) = (core.views.load(), silent(core));
    let named =
        core.config.audit.sinks.iter().filter(|sink| view.directory.node(sink.node).is_none());
    let reported = reported.into_iter().filter(|(node, ..)| silent.contains(node));
    named
        .map(|sink| (sink.name.clone(), sink.node))
        .chain(reported.map(|(node, _, status)| (status.name, node)))
        .collect()
}

/// The last reports of the sinks that get an account's records.
pub(crate) async fn statuses(
    core: &Core,
    account: AccountId,
) -> Result<Vec<(u64, SinkStatus)>, ServiceError> {
    let since = now(core).saturating_sub(3 * REPORT_MILLIS);
    let known = core.trail.with(move |archive| archive.statuses(account.as_u64())).await?;
    let (silent, mut all) = (silent(core), Vec::new());
    for (node, time, mut status) in known {
        if silent.contains(&node) {
            status.error = format!("n{node} delivers it, and is not heard");
        } else if time < since {
            continue;
        }
        all.push((node, status));
    }
    let view = core.views.load();
    let stands = |name: &str| {
        view.account(account)
            .is_ok_and(|state| state.resource(ResourceKind::AuditSink, name).is_some())
    };
    all.retain(|(_, status)| status.account == 0 || stands(&status.name));
    Ok(all)
}

fn of_operator(core: &Core) -> impl Iterator<Item = Sink> {
    core.config.audit.sinks.iter().filter(|sink| sink.node == core.me.0).map(|sink| Sink {
        // The cursor belongs to the name, so an address can be mended without sending everything again.
        id: payload_hash(format!("{} {}", sink.kind, sink.name).as_bytes()),
        account: 0,
        since: 0,
        target: sink.into(),
        secret_file: sink.secret_file.clone(),
    })
}

/// The directory's voter with the lowest number delivers for all accounts.
fn of_accounts(core: &Core) -> Option<Vec<Sink>> {
    let view = core.views.load();
    let voters = view.directory.placement(GroupId::DIRECTORY)?.voters.iter();
    if voters.filter(|node| !view.directory.is_distrusted(**node)).min() != Some(&core.me.0) {
        return None;
    }
    let accounts = view.groups.values().flat_map(tidegate_model::GroupState::accounts);
    let stored = accounts.flat_map(|state| {
        state.resources(ResourceKind::AuditSink).map(|r| (state.id().as_u64(), &r.value))
    });
    let opened = stored.filter_map(|(account, resource)| {
        let Some(Body::AuditSink(sink)) = &resource.body else { return None };
        let plain = core.cluster_key.open_secret(&resource.id, &sink.sealed).ok()?;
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
pub(crate) fn seal(core: &Core, id: &str, target: &Target) -> Result<Vec<u8>, ServiceError> {
    core.seal_secret(id, &serde_json::to_vec(&(now(core), target)).map_err(super::internal)?)
}

/// Runs as long as the node does.
pub(crate) async fn run(core: Arc<Core>) {
    while operator(&core) == 0 {
        tokio::time::sleep(LOOK_EVERY / 4).await;
    }
    let mut orphans = BTreeSet::new();
    let shared = Arc::new(delivery::Shared::default());
    let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<String, AbortHandle>::new());
    loop {
        let sinks = of_operator(&core).chain(of_accounts(&core).unwrap_or_default());
        let sinks: BTreeMap<String, Sink> = sinks.map(|sink| (sink.id.clone(), sink)).collect();
        for (_, task) in running.extract_if(.., |id, _| !sinks.contains_key(id)) {
            task.abort();
        }
        for (id, sink) in sinks {
            running.entry(id).or_insert_with(|| {
                tasks.spawn(delivery::run(Arc::clone(&core), Arc::clone(&shared), sink))
            });
        }
        let before = core::mem::replace(&mut orphans, orphaned(&core).await);
        for (name, node) in orphans.difference(&before) {
            report(
                &core,
                Rule::SinkFailed,
                operator(&core),
                format!("nobody delivers to the sink {name}: n{node} is silent or no member"),
            );
        }
        while tasks.try_join_next().is_some() {}
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
