//! Detects Raft groups whose voters have committed two different logs, and stops them.
//!
//! Voters sign and announce the [`History`] that they have applied. Every node keeps the longest
//! history of each group. Two contradictory signed histories prove a fork: a node that sees the
//! pair persists it, announces it, and stops changing that generation of the group until a
//! recovery. See `docs/adr/0016-halt-a-raft-group-on-a-fork.md`.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::join_all;
use prost::Message;
use tidegate_base::Timeout;
use tidegate_consensus::{Group, History, LogIdentity};
use tidegate_proto::{
    cluster::v1::{Branch, Fork},
    peer::v1::SignedHistory,
};
use tidegate_replica::{GroupId, NodeId, Origin};
use tidegate_service::{Reason, ServiceError};

pub use crate::histories::{Forks, GroupHistories};
use crate::{cluster::Cluster, histories::decode_history};

/// The maximum size of a valid encoded history.
const HISTORY_BYTES_MAX: usize = 4_096;
/// The timeout of the empty entry that probes a leader's log.
const PROBE_TIMEOUT: Timeout = Timeout::from_secs(1);

/// Returns the rows of each Raft group's current generation.
fn current_rows(cluster: &Cluster) -> Vec<(GroupId, GroupHistories)> {
    let (view, rows) = (cluster.views.load(), cluster.forks.rows.read().clone());
    rows.into_iter()
        .filter(|(group, row)| row.generation == cluster.generation(&view, *group))
        .collect()
}

/// Returns both sides of each fork. With `include_unforked`, also returns the longest history of
/// every other Raft group.
pub fn known_histories(cluster: &Cluster, include_unforked: bool) -> Vec<SignedHistory> {
    let rows =
        current_rows(cluster).into_iter().filter(|(_, row)| include_unforked || row.fork > 0);
    rows.flat_map(|(_, row)| row.histories).collect()
}

/// Records histories, ignoring any that are not signed by a voter of their Raft group.
pub fn record_histories(cluster: &Cluster, histories: &[SignedHistory]) {
    let view = cluster.views.load();
    // A node sends at most three per group: its own and both sides of a fork.
    for signed in histories.iter().take(3 * view.directory.placements().count()) {
        let group = GroupId(signed.group);
        let next = |rows: &BTreeMap<GroupId, GroupHistories>| {
            rows.get(&group).unwrap_or(&GroupHistories::default()).updated_with(signed)
        };
        let is_new = signed.history.len() <= HISTORY_BYTES_MAX
            && signed.generation == cluster.generation(&view, group)
            && next(&cluster.forks.rows.read()).is_some();
        if !is_new || !cluster.attestation.verify_history(signed) {
            continue;
        }
        let mut rows = cluster.forks.rows.write();
        let Some(row) = next(&rows) else { continue };
        if row.fork > 0 {
            cluster.metrics.alarms.inc();
            tracing::error!(
                %group,
                position = row.fork,
                "Raft group has forked and is halted; run `tidegate doctor` to see both histories"
            );
        }
        rows.insert(group, row);
        cluster.forks.unsaved.lock().insert(group);
        cluster.forks.changed.notify_one();
    }
}

/// Signs, records and returns the histories that this node's store has applied.
pub fn sign_local_histories(cluster: &Cluster) -> Vec<SignedHistory> {
    let view = cluster.views.load();
    let before = cluster.forks.last_signed.lock().clone();
    let sign = |group: GroupId| {
        let history = History::read(group, &cluster.store);
        let history =
            history.inspect_err(|error| tracing::error!(%error, "failed to read history")).ok()?;
        history.start()?;
        let log = LogIdentity::read(group, &cluster.store).ok()??;
        // The log of an ended generation does not describe the next one.
        if log.generation != cluster.generation(&view, group)
            || cluster.recoveries.in_progress(&view, group).is_some()
        {
            return None;
        }
        let history = Bytes::from(history.encode_to_vec());
        let known = before.get(&group).filter(|signed| signed.history == history).cloned();
        let (node, generation) = (cluster.me.0, cluster.generation(&view, group));
        let unsigned =
            SignedHistory { node, group: group.0, generation, history, ..SignedHistory::default() };
        Some((group, known.or_else(|| cluster.attestation.sign_history(unsigned))?))
    };
    let groups = view.directory.placements().filter(|p| p.members().any(|n| n == cluster.me.0));
    let own: BTreeMap<_, _> = groups.filter_map(|p| sign(GroupId(p.group))).collect();
    let signed: Vec<SignedHistory> = own.values().cloned().collect();
    *cluster.forks.last_signed.lock() = own;
    record_histories(cluster, &signed);
    signed
}

/// Returns true if this node's store has one side of a fork. Such a store must not be treated as
/// rolled back, or resynced.
pub fn has_fork_branch(cluster: &Cluster) -> bool {
    let has_branch = |(group, row): &(GroupId, GroupHistories)| {
        row.fork > 0 && History::read(*group, &cluster.store).is_ok_and(|own| own.index >= row.fork)
    };
    let view = cluster.views.load();
    let forked = current_rows(cluster).into_iter().filter(has_branch);
    let forked: Vec<_> = forked.filter_map(|(group, _)| view.directory.placement(group)).collect();
    // In a group with other voters, this store may be the only old copy and must not be trusted.
    let mut own = view.directory.placements().filter(|p| p.voters.contains(&cluster.me.0));
    !forked.is_empty() && own.all(|own| forked.iter().any(|p| p.voters == own.voters))
}

/// Proposes an empty entry on leaders whose log is shorter than a history that a voter signed.
///
/// A deposed leader cannot commit it. A leader elected by restored nodes can, which proves the
/// fork.
pub async fn probe_leaders(cluster: &Cluster) {
    let mut probes = Vec::new();
    for (group, row) in current_rows(cluster).into_iter().filter(|(_, row)| row.fork == 0) {
        let signed = row.histories.first().map_or(0, |longest| decode_history(longest).index);
        let leading = cluster.group(group).filter(Group::is_leading);
        if let Some(group) =
            leading.filter(|group| group.last_position().is_some_and(|at| at < signed))
        {
            probes.push(async move {
                let _result_shows_in_history =
                    group.propose(Bytes::new(), PROBE_TIMEOUT.get()).await;
            });
        }
    }
    join_all(probes).await;
}

/// Rejects a write or a strongly consistent read if the Raft group has forked.
pub fn check(cluster: &Cluster, group: GroupId) -> Result<(), ServiceError> {
    if cluster.forks.fork_index(cluster.origin(group)).is_none() {
        return Ok(());
    }
    let message = format!(
        "Raft group {group} has forked and is halted; nothing was changed. Run `tidegate doctor` \
         to see both histories"
    );
    Err(ServiceError::new(Reason::NoQuorum, message))
}

/// Returns true if gossip must not change this node's copy of an origin, because it has forked and
/// no recovery has chosen a side yet.
pub(crate) fn is_frozen(cluster: &Cluster, origin: Origin) -> bool {
    let is_chosen = |group| {
        cluster
            .recoveries
            .row(group)
            .is_some_and(|row| origin == Origin::Group { group, generation: row.generation })
    };
    cluster.forks.fork_index(origin).is_some()
        && origin.group().is_some_and(|group| cluster.origin(group) == origin && !is_chosen(group))
}

/// Returns the forks in the format of `DescribeNode`.
pub fn describe(cluster: &Cluster) -> Vec<Fork> {
    let branch = |signed: &SignedHistory| Branch {
        node: NodeId(signed.node).to_string(),
        position: decode_history(signed).index,
    };
    let fork = |(group, row): (GroupId, GroupHistories)| Fork {
        group: group.0,
        position: row.fork,
        branches: row.histories.iter().map(branch).collect(),
    };
    current_rows(cluster).into_iter().filter(|(_, row)| row.fork > 0).map(fork).collect()
}
