//! Size-limits and verifies gossip messages on the link's task, before the driver gets them.

use bytes::Bytes;
use prost::Message as _;
use tidegate_base::AccountId;
use tidegate_model::{
    DirectoryState, Key,
    record::{ApplyVersion, Placement},
};
use tidegate_replica::{
    Clock, Continuation, Dot, Exchange, Frame, GroupId, Message, NodeId, Origin, Probe, Record,
};
use tidegate_service::View;

use super::{check_trusted, is_member};
use crate::{
    cluster::{Cluster, ClusterHandle},
    forks,
    gossip::GossipInput,
    local_log::are_records_obsolete,
    signing::RejectedFrame,
};

/// Maximum number of Raft groups or directory generations that a peer may be ahead by.
pub(super) const MAX_UNKNOWN: usize = 64;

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

/// Keeps only the reports that a voter of the directory has sent about members.
fn admit_reports(view: &View, from: NodeId, exchange: &mut Exchange) {
    if exchange.reports_version.is_some()
        && view.directory.is_trusted_voter(from.0, GroupId::DIRECTORY)
    {
        exchange.reports.retain(|report| view.directory.node(report.node.0).is_some());
    } else {
        exchange.reports_version = None;
        exchange.reports.clear();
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
            admit_reports(view, from, exchange);
            if let Some(Probe { groups, .. }) = &mut exchange.probe {
                groups.sort_unstable();
                groups.dedup();
                groups.retain(is_known);
            }
        }
        Message::Ack { published, digests } => {
            bound_with_digests(published, digests);
        }
        // A request leaves no state behind.
        Message::Pull { .. } => {}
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

/// Converts a peer's message into a driver input, or returns `None` to drop it, as for any message
/// from a node that is revoked, evicted or not a member yet.
pub fn admit(cluster: &Cluster, from: NodeId, bytes: Bytes) -> Option<GossipInput> {
    let view = cluster.views.load();
    check_trusted(&view, from).ok()?;
    if view.directory.departed(from.0).is_some() || !is_member(cluster, &view, from) {
        return None;
    }
    let decoded = Message::decode(bytes).inspect_err(|error| {
        tracing::warn!(%from, %error, "dropped malformed gossip message");
        cluster.metrics.alarms.inc();
    });
    let mut message = decoded.ok()?;
    let has_only_roster = view.directory.cluster().is_none() && view.directory.has_signing_keys();
    let is_dropped = match &message {
        // It cannot be verified yet, and rejecting it would restart the pull of the directory.
        Message::Push { .. } if has_only_roster => true,
        Message::Push { frame, .. } | Message::PullReply { frame, .. } => {
            forks::is_frozen(cluster, frame.origin) || !may_resync_from(cluster, from, &message)
        }
        Message::Digest { .. } | Message::Ack { .. } => !may_resync_from(cluster, from, &message),
        Message::Pull { .. } => false,
    };
    (!is_dropped).then(|| match check(cluster, &view, from, &mut message) {
        Ok(()) => GossipInput::Verified { from, message },
        Err(mut rejection) => {
            // A node that cannot interpret the directory has no basis for an accusation.
            rejection.reason.take_if(|_| view.is_unsupported(GroupId::DIRECTORY));
            GossipInput::Rejected { from, rejection }
        }
    })
}
