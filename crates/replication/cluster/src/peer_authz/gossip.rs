//! Size-limits and verifies gossip messages on the stream's task, before the driver gets them.

use bytes::Bytes;
use prost::Message as _;
use tidegate_base::AccountId;
use tidegate_model::{
    DirectoryState, Key,
    record::{ApplyVersion, Placement},
};
use tidegate_replica::{
    Clock, Continuation, Dot, Frame, GroupId, Message, NodeId, Origin, PeerReport, Record,
};
use tidegate_service::View;
use tonic::{Status, metadata::MetadataValue};

use super::{check_trusted, is_member};
use crate::{
    cluster::{Cluster, ClusterHandle},
    forks,
    gossip::GossipInput,
    local_log::are_records_obsolete,
    peers::EVICTED_HEADER,
    signing::RejectedFrame,
};

/// Maximum number of Raft groups or directory generations that a peer may be ahead by.
pub(super) const MAX_UNKNOWN: usize = 64;

/// Rejects gossip from an evicted or removed node, with metadata that notifies it.
pub(super) fn check_not_evicted(view: &View, peer: NodeId) -> Result<(), Status> {
    if view.directory.departed(peer.0).is_none() {
        return Ok(());
    }
    let mut status = Status::permission_denied(format!("{peer} was evicted or removed"));
    status.metadata_mut().insert(EVICTED_HEADER, MetadataValue::from_static("1"));
    Err(status)
}

/// Returns true if the directory allows an origin to appear in clocks.
pub fn is_known_origin(cluster: &Cluster, view: &View, origin: Origin) -> bool {
    let directory = &view.directory;
    match origin {
        // A node must know where a generation ended before it merges the next one, or it could mix
        // the two. For the directory, it learns that from a roster.
        Origin::Group { group, generation: theirs } => {
            (group == GroupId::DIRECTORY || directory.placement(group).is_some())
                && (theirs == 0 || theirs <= cluster.generation(view, group))
        }
        Origin::Node { node, .. } => {
            (directory.node(node.0).is_some() || directory.departed(node.0).is_some())
                && !are_records_obsolete(directory, node, cluster.platform.wall().0)
        }
    }
}

/// Returns whether `group` may write `key`, or `None` if the directory does not know yet.
///
/// All groups share one key space in the store, so another group's record would overwrite the
/// owner's.
fn owns_key(directory: &DirectoryState, group: GroupId, key: &[u8]) -> Option<bool> {
    // A key from a newer build cannot collide with anything on this node.
    let Some((epoch, decoded)) = Key::decode_at(key) else { return Some(true) };
    // One directory key has a kind in the account range.
    let Some(account) = Key::account(key).filter(|_| !matches!(decoded, Key::Alias(_))) else {
        return Some(
            group
                == if let Key::ApplyVersion(number) = decoded {
                    GroupId(number)
                } else {
                    GroupId::DIRECTORY
                },
        );
    };
    let placement = directory.account(AccountId::from_u64(account).ok()?);
    let Some(placement) = placement else { return directory.was_closed(account).then_some(true) };
    Some(match placement.epoch.checked_sub(epoch)? {
        0 => placement.group == group.0,
        _ if placement.previous != 0 && epoch == placement.previous_epoch => {
            placement.previous == group.0
        }
        _ => true,
    })
}

/// Returns true for an apply version that would prevent this node from restarting. Only directory
/// voters have that authority. After an honest upgrade, the directory has the version too.
fn is_unsupported_version(cluster: &ClusterHandle, record: &Record) -> bool {
    let version = || ApplyVersion::decode(record.value.clone()?).ok();
    Key::account(&record.key).is_none()
        && matches!(Key::decode(&record.key), Some(Key::ApplyVersion(_)))
        && version().is_some_and(|decoded| decoded.version > cluster.config.raft.apply_version_max)
}

/// Rejects a frame from an unknown origin, or one that contains another group's keys.
pub fn check_frame(cluster: &Cluster, view: &View, frame: &Frame) -> Result<(), RejectedFrame> {
    let reject = |reason| {
        Err(RejectedFrame { dot: Dot { origin: frame.origin, sequence: frame.upto }, reason })
    };
    if !is_known_origin(cluster, view, frame.origin) {
        return reject(None);
    }
    let (Some(group), directory) = (frame.origin.group(), &view.directory) else { return Ok(()) };
    // Directory voters assign accounts to groups, so their groups need not wait for the assignment
    // to arrive.
    let has_directory_voters = || {
        let mut voters = directory.placement(group).into_iter().flat_map(Placement::members);
        voters.all(|node| {
            directory.is_trusted_voter(node, GroupId::DIRECTORY) || directory.is_revoked(node)
        })
    };
    for record in &frame.records {
        match owns_key(directory, group, &record.key) {
            Some(false) => {
                return reject(Some(format!("{} writes a key of another Raft group", record.dot)));
            }
            None if !has_directory_voters() => return reject(None),
            _ if is_unsupported_version(cluster, record) && !has_directory_voters() => {
                return reject(None);
            }
            _ => {}
        }
    }
    Ok(())
}

/// Keeps the reports that a voter of the directory has sent about members, and records when each
/// member was last active.
fn admit_reports(cluster: &Cluster, view: &View, from: NodeId, reports: &mut Vec<PeerReport>) {
    if reports.is_empty() || !view.directory.is_trusted_voter(from.0, GroupId::DIRECTORY) {
        return reports.clear();
    }
    reports.retain(|report| view.directory.node(report.node.0).is_some());
    let now = cluster.platform.monotonic();
    let mut last_reported = cluster.peer_authz.last_reported.lock();
    for report in reports {
        let last = last_reported.entry(report.node).or_default();
        *last = now.saturating_sub(report.silence).max(*last);
    }
}

fn check(
    cluster: &Cluster,
    view: &View,
    from: NodeId,
    message: &mut Message,
) -> Result<(), RejectedFrame> {
    let bound = |clock: &mut Clock| {
        clock.retain(|origin| is_known_origin(cluster, view, origin));
        clock.trim();
    };
    // A digest covers all generations of its group, so it is meaningless without the latest one.
    let bound_with_digests = |published: &mut Clock, digests: &mut Vec<(GroupId, [u8; 32])>| {
        digests.truncate(view.directory.placements().count());
        digests.retain(|(group, _)| {
            let latest = published.latest_of_group(*group);
            latest.is_some_and(|(origin, _)| is_known_origin(cluster, view, origin))
        });
        bound(published);
    };
    let is_known = |group: &GroupId| {
        view.directory.placement(*group).is_some() || cluster.group(*group).is_some()
    };
    match message {
        Message::Push { frame, .. } => check_frame(cluster, view, frame)?,
        Message::PullReply { frame, cut, next, replaces, .. } => {
            let is_declined = *next == Continuation::Done && *cut == u64::MAX;
            // Node-local logs have no deletions, so they never need a full state replacement.
            if is_declined || (*replaces && frame.origin.node().is_some()) {
                return Err(RejectedFrame {
                    dot: Dot { origin: frame.origin, sequence: frame.upto },
                    reason: None,
                });
            }
            check_frame(cluster, view, frame)?;
        }
        Message::Digest { merged, published, digests, exchange } => {
            bound(merged);
            bound_with_digests(published, digests);
            if let Some(exchange) = exchange {
                admit_reports(cluster, view, from, &mut exchange.reports);
            }
        }
        Message::Ack { published, digests } => {
            bound_with_digests(published, digests);
        }
        Message::Probe { groups, .. } => {
            groups.sort_unstable();
            groups.dedup();
            groups.retain(is_known);
        }
        // These leave no state behind, except responses to this node's own requests and liveness
        // updates about members.
        Message::Pull { .. }
        | Message::Ping { .. }
        | Message::Pong { .. }
        | Message::Echo { .. }
        | Message::Swim(_) => {}
    }
    cluster.attestation.check(from, message)
}

/// Returns false if this node has a replacement store, and the message could refill it from an
/// ended generation.
fn may_resync_from(cluster: &Cluster, from: NodeId, message: &Message) -> bool {
    let mut resync = cluster.peer_authz.resync.lock();
    let Some(resync) = resync.as_mut() else { return true };
    if let (Message::Digest { merged, .. }, Some(generation)) = (message, resync.generation) {
        let current = Origin::Group { group: GroupId::DIRECTORY, generation };
        if merged.latest_of_group(GroupId::DIRECTORY).is_some_and(|(theirs, _)| theirs >= current) {
            resync.sources.insert(from);
        }
    }
    resync.sources.contains(&from)
}

/// Converts a peer's message into a driver input, or returns `None` to drop it.
///
/// # Errors
///
/// Fails if the peer was evicted or revoked, which ends its stream.
pub fn admit(cluster: &Cluster, from: NodeId, bytes: Bytes) -> Result<Option<GossipInput>, Status> {
    let view = cluster.views.load();
    check_trusted(&view, from)?;
    check_not_evicted(&view, from)?;
    if !is_member(cluster, &view, from) {
        // The peer's registration may still be propagating, so keep its stream open.
        return Ok(None);
    }
    cluster.peer_authz.last_seen.lock().insert(from, cluster.platform.monotonic());
    let Ok(mut message) = Message::decode(bytes.clone()) else {
        return Ok(Some(GossipInput::Received { from, message: bytes }));
    };
    let has_only_roster = view.directory.cluster().is_none() && view.directory.has_signing_keys();
    let is_dropped = match &message {
        // It cannot be verified yet, and rejecting it would restart the pull of the directory.
        Message::Push { .. } if has_only_roster => true,
        Message::Push { frame, .. } | Message::PullReply { frame, .. } => {
            forks::is_frozen(cluster, frame.origin) || !may_resync_from(cluster, from, &message)
        }
        Message::Digest { .. } | Message::Ack { .. } => !may_resync_from(cluster, from, &message),
        _ => false,
    };
    Ok((!is_dropped).then(|| match check(cluster, &view, from, &mut message) {
        Ok(()) => GossipInput::Verified { from, message },
        Err(mut rejection) => {
            // A node that cannot interpret the directory has no basis for an accusation.
            rejection.reason.take_if(|_| view.is_unsupported(GroupId::DIRECTORY));
            GossipInput::Rejected { from, rejection }
        }
    }))
}
