//! Determines which commands a peer may forward to a leader.

use bytes::Bytes;
use tidegate_model::{
    Command, Envelope,
    command::caller_kind,
    membership::{Change, Relocation},
    recovery::RecoverGroups,
};
use tidegate_policy::AccountId;
use tidegate_replica::{GroupId, NodeId};
use tonic::Status;

use super::{check_itself, hears, pace, require, votes};
use crate::cluster::Cluster;

/// No command of a node about itself is longer, in bytes.
const OWN_BYTES: usize = 1_024;

/// Voters of a group speak for its clients, voters of the directory for the cluster, and each node
/// for itself.
pub(super) fn check_speaker(
    cluster: &Cluster,
    peer: NodeId,
    group: GroupId,
    envelope: &Bytes,
) -> Result<(), Status> {
    let read = Envelope::from_bytes(envelope)
        .map_err(|e| Status::invalid_argument(format!("the command can't be read: {e}")))?;
    // Any member may write these into the log, so they are short and rare, and take no client's id.
    let check_small = || {
        let is_plain =
            group == GroupId::DIRECTORY && read.request_id.is_empty() && read.audit.is_empty();
        require(is_plain && envelope.len() <= OWN_BYTES, "no node says this of itself")?;
        if cluster.group(group).is_some_and(|group| group.is_leading()) {
            pace(cluster, peer)
        } else {
            Ok(())
        }
    };
    let is_system = read.caller.as_ref().is_some_and(|c| c.kind == caller_kind::SYSTEM);
    match &read.command {
        Some(Command::AnnounceNode(said)) => {
            check_itself(peer, said.node).and_then(|()| check_small())
        }
        Some(Command::AddSigningKey(key)) => {
            check_itself(peer, key.node).and_then(|()| check_small())
        }
        // An evicted node may know no voter any more: the member that it reaches hands this on.
        Some(Command::ChangeMembership(c)) if matches!(c.change, Some(Change::Readmit(_))) => {
            check_small()
        }
        Some(Command::RecoverGroups(said)) if is_ordered(cluster, peer, said) => Ok(()),
        _ if !is_system => require(
            votes(cluster, peer, group),
            "only voters of a group act for its clients: carry the whole call",
        ),
        _ if votes(cluster, peer, GroupId::DIRECTORY) => Ok(()),
        _ => {
            let may = concerned(cluster, group, &read).is_some_and(|of| votes(cluster, peer, of));
            require(may, "only voters of the directory act for the cluster")?;
            if group == GroupId::DIRECTORY { check_small() } else { Ok(()) }
        }
    }
}

/// True if this node has promised all that a command says. The order names no lost nodes, so only its
/// voters may call a node lost that this one hears.
fn is_ordered(cluster: &Cluster, peer: NodeId, said: &RecoverGroups) -> bool {
    cluster.recoveries.has_closed(&cluster.views.load(), said)
        && (said.voters.contains(&peer.0)
            || !said.lost.iter().any(|node| hears(cluster, NodeId(*node))))
}

/// The group whose voters may say this to the group `to`: that its voters are changed, and what becomes of an account that it hands over.
fn concerned(cluster: &Cluster, to: GroupId, envelope: &Envelope) -> Option<GroupId> {
    let view = cluster.views.load();
    let leaves = |account: u64, epoch: u64| {
        let placement = view.directory.account(AccountId::from_u64(account).ok()?)?;
        (placement.epoch == epoch && placement.previous != 0).then_some(GroupId(placement.previous))
    };
    match envelope.command.as_ref()? {
        Command::Relocate(c) => {
            let Relocation::Adopt(c) = c.step.as_ref()? else { return None };
            let place = view.directory.account(AccountId::from_u64(envelope.account).ok()?)?;
            leaves(envelope.account, c.epoch).filter(|_| place.group == to.0)
        }
        _ if to != GroupId::DIRECTORY => None,
        Command::VotersChanged(c) => Some(GroupId(c.group)),
        Command::ChangeMembership(c) => match c.change.as_ref()? {
            Change::Moved(c) => leaves(c.account, c.epoch),
            Change::Released(c) => leaves(c.account, c.epoch),
            _ => None,
        },
        _ => None,
    }
}
