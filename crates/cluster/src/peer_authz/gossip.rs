//! Bounds and verifies a gossip message, on its stream's task, before the driver sees it.

use bytes::Bytes;
use prost::Message as _;
use tidegate_model::{
    DirectoryState, Key,
    record::{ApplyVersion, Placement},
};
use tidegate_policy::AccountId;
use tidegate_replica::{Clock, Continuation, Dot, Frame, GroupId, Message, NodeId, Origin, Record};
use tidegate_service::View;
use tonic::{Status, metadata::MetadataValue};

use super::{check_trusted, membership};
use crate::{
    cluster::Cluster, forks, gossip::Input, local_log::is_gone, peers::EVICTED, signing::Refused,
};

/// A peer may know so many groups, or generations of the directory, that have not arrived here.
pub(super) const UNHEARD_OF: usize = 64;

/// Refuses gossip of a node that was evicted, and lets it know.
pub(super) fn check_not_evicted(view: &View, peer: NodeId) -> Result<(), Status> {
    if !view.directory.departed(peer.0).is_some_and(|gone| gone.may_return) {
        return Ok(());
    }
    let mut refusal = Status::permission_denied(format!("{peer} was evicted"));
    refusal.metadata_mut().insert(EVICTED, MetadataValue::from_static("1"));
    Err(refusal)
}

/// True if the directory gives an origin a place in clocks.
pub fn exists(cluster: &Cluster, view: &View, origin: Origin) -> bool {
    let directory = &view.directory;
    match origin {
        // The directory's next generation is what tells of a recovery.
        Origin::Group { group: GroupId::DIRECTORY, generation: theirs } => {
            theirs.saturating_sub(cluster.generation(view, GroupId::DIRECTORY)) as usize
                <= UNHEARD_OF
        }
        Origin::Group { group, generation: theirs } => {
            directory.placement(group).is_some()
                && (theirs == 0 || theirs <= cluster.generation(view, group))
        }
        Origin::Node { node, .. } => {
            (directory.node(node.0).is_some() || directory.departed(node.0).is_some())
                && !is_gone(directory, node, cluster.platform.wall().0)
        }
    }
}

/// Says if a key is a group's to write. `None`: the directory can't tell yet.
///
/// All groups share one key space in the store, so another group's record would take the owner's place.
fn owns(directory: &DirectoryState, group: GroupId, key: &[u8]) -> Option<bool> {
    // A later build's key is in nobody's way here.
    let Some((epoch, read)) = Key::decode_at(key) else { return Some(true) };
    // Two of the directory's keys have the kinds of an account's.
    let Some(account) =
        Key::account(key).filter(|_| !matches!(read, Key::Alias(_) | Key::Features))
    else {
        return Some(
            group
                == if let Key::ApplyVersion(of) = read { GroupId(of) } else { GroupId::DIRECTORY },
        );
    };
    let place = directory.account(AccountId::from_u64(account).ok()?);
    let Some(place) = place else { return directory.was_closed(account).then_some(true) };
    Some(match place.epoch.checked_sub(epoch)? {
        0 => place.group == group.0,
        1 if place.previous != 0 => place.previous == group.0,
        _ => true,
    })
}

/// True for an apply version with which this node would refuse to start again.
fn is_beyond(cluster: &Cluster, record: &Record) -> bool {
    let version = || ApplyVersion::decode(record.value.clone()?).ok();
    Key::account(&record.key).is_none()
        && matches!(Key::decode(&record.key), Some(Key::ApplyVersion(_)))
        && version().is_some_and(|read| read.version > cluster.config.raft.apply_version_max)
}

/// Refuses a frame of an origin that there is not, or with keys of another group.
pub fn check_frame(cluster: &Cluster, view: &View, frame: &Frame) -> Result<(), Refused> {
    let refuse =
        |why| Err(Refused { dot: Dot { origin: frame.origin, sequence: frame.upto }, why });
    if !exists(cluster, view, frame.origin) {
        return refuse(None);
    }
    let (Some(group), directory) = (frame.origin.group(), &view.directory) else { return Ok(()) };
    // Voters of the directory place accounts, so their groups need not wait until that has arrived.
    let places = || {
        let mut voters = directory.placement(group).into_iter().flat_map(Placement::speakers);
        voters
            .all(|node| directory.votes(node, GroupId::DIRECTORY) || directory.is_distrusted(node))
    };
    for record in &frame.records {
        match owns(directory, group, &record.key) {
            Some(false) => return refuse(Some(format!("{} has another group's key", record.dot))),
            None if !places() => return refuse(None),
            _ if is_beyond(cluster, record) && !places() => return refuse(None),
            _ => {}
        }
    }
    Ok(())
}

fn check(
    cluster: &Cluster,
    view: &View,
    from: NodeId,
    message: &mut Message,
) -> Result<(), Refused> {
    let bound = |clock: &mut Clock| {
        clock.retain(|origin| exists(cluster, view, origin));
        clock.trim();
    };
    let is_known = |group: &GroupId| {
        view.directory.placement(*group).is_some() || cluster.group(*group).is_some()
    };
    match message {
        Message::Push { frame, .. } => check_frame(cluster, view, frame)?,
        Message::PullReply { frame, cut, next, replaces, .. } => {
            let declines = *next == Continuation::Done && *cut == u64::MAX;
            // Nodes delete nothing, so none of them has a whole state to put in the place of its records.
            if declines || (*replaces && frame.origin.node().is_some()) {
                return Err(Refused {
                    dot: Dot { origin: frame.origin, sequence: frame.upto },
                    why: None,
                });
            }
            check_frame(cluster, view, frame)?;
        }
        Message::Digest { merged, published, digests } => {
            bound(merged);
            bound(published);
            digests.truncate(view.directory.placements().count());
        }
        Message::Ack { published, digests } => {
            bound(published);
            digests.truncate(view.directory.placements().count());
        }
        Message::Probe { groups, .. } => {
            groups.sort_unstable();
            groups.dedup();
            groups.retain(is_known);
        }
        // The machine keeps nothing of these, or only answers to its own questions and rumours of members.
        Message::Pull { .. }
        | Message::Ping { .. }
        | Message::Pong { .. }
        | Message::Echo { .. }
        | Message::Swim(_) => {}
    }
    cluster.attestation.check(from, message)
}

/// False if this node's store was emptied, and the message could fill it from a history that has ended.
fn may_fill(cluster: &Cluster, from: NodeId, message: &Message) -> bool {
    let mut refill = cluster.peer_authz.refill.lock();
    let Some(refill) = refill.as_mut() else { return true };
    if let (Message::Digest { merged, .. }, Some(generation)) = (message, refill.generation) {
        let present = Origin::Group { group: GroupId::DIRECTORY, generation };
        if merged.of_group(GroupId::DIRECTORY).is_some_and(|(theirs, _)| theirs >= present) {
            refill.sources.insert(from);
        }
    }
    refill.sources.contains(&from)
}

/// The input that a peer's message becomes; `None`: it is dropped.
///
/// # Errors
/// The peer was evicted or distrusted. Its stream ends.
pub fn admit(cluster: &Cluster, from: NodeId, bytes: Bytes) -> Result<Option<Input>, Status> {
    let view = cluster.views.load();
    check_trusted(&view, from)?;
    check_not_evicted(&view, from)?;
    if !membership(cluster, &view, from).member {
        // Its registration may be on its way, so its stream stays.
        return Ok(None);
    }
    cluster.peer_authz.heard.lock().insert(from, cluster.platform.monotonic());
    let Ok(mut message) = Message::decode(bytes.clone()) else {
        return Ok(Some(Input::Received { from, message: bytes }));
    };
    let is_dropped = match &message {
        Message::Push { frame, .. } | Message::PullReply { frame, .. } => {
            forks::is_frozen(cluster, frame.origin) || !may_fill(cluster, from, &message)
        }
        Message::Digest { .. } | Message::Ack { .. } => !may_fill(cluster, from, &message),
        _ => false,
    };
    Ok((!is_dropped).then(|| match check(cluster, &view, from, &mut message) {
        Ok(()) => Input::Said { from, message },
        Err(refused) => Input::Refused { from, refused },
    }))
}
