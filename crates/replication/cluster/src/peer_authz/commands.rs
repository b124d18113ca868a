//! Determines which commands a peer may forward to a leader.

use bytes::Bytes;
use tidegate_base::AccountId;
use tidegate_model::{
    Command, Envelope,
    command::{AddSigningKey, ClaimLogs, caller_kind},
    membership::{ChangeMembership, MembershipChange, MigrationStep, ResumeMigration},
    recovery::RecoverGroups,
};
use tidegate_replica::{GroupId, NodeId};
use tonic::Status;

use super::{check_is_self, check_member, check_trusted, is_voter, rate_limit, require};
use crate::{
    cluster::{Cluster, ClusterHandle},
    sealing::is_standby_proof,
};

/// The size limit of a command that a node issues about itself.
const SELF_COMMAND_BYTES_MAX: usize = 1_024;

/// Checks a forwarded command. A group's voters may act for its clients, directory voters for the
/// cluster, and any node for itself.
pub(super) fn check_forwarded_command(
    cluster: &Cluster,
    peer: NodeId,
    group: GroupId,
    envelope: &Bytes,
) -> Result<(), Status> {
    let decoded = Envelope::from_bytes(envelope)
        .map_err(|e| Status::invalid_argument(format!("malformed command: {e}")))?;
    // Any member may append these to the log, so they must be small, rate limited and without a
    // client's request ID.
    let check_small = || {
        let is_plain = group == GroupId::DIRECTORY
            && decoded.request_id.is_empty()
            && decoded.audit.is_empty();
        require(
            is_plain && envelope.len() <= SELF_COMMAND_BYTES_MAX,
            "not a valid command for a node to issue about itself",
        )?;
        if cluster.leads(group) { rate_limit(cluster, peer) } else { Ok(()) }
    };
    let is_system = decoded.caller.as_ref().is_some_and(|c| c.kind == caller_kind::SYSTEM);
    match &decoded.command {
        Some(Command::AnnounceNode(command)) => {
            check_is_self(peer, command.node).and_then(|()| check_small())?;
            let (view, proof) = (cluster.views.load(), &command.standby_proof);
            require(
                proof.is_empty() || is_standby_proof(&view, &cluster.cluster_key, peer.0, proof),
                "a standby must have the sealing key that is in use",
            )
        }
        Some(
            Command::AddSigningKey(AddSigningKey { node, .. })
            | Command::ClaimLogs(ClaimLogs { node, .. }),
        ) => check_is_self(peer, *node).and_then(|()| check_small()),
        // An evicted node may no longer know any voter, so any member may forward its readmission.
        Some(Command::ChangeMembership(c))
            if matches!(c.change, Some(MembershipChange::Readmit(_))) =>
        {
            check_small()
        }
        // Only the directory's leader decides that a voter is dead, whatever caller is named.
        Some(Command::ChangeMembership(ChangeMembership {
            change: Some(MembershipChange::BeginSwap(_) | MembershipChange::EndSwap(_)),
        })) => require(
            is_voter(cluster, peer, GroupId::DIRECTORY),
            "only directory voters may swap a spare for a voter",
        ),
        Some(Command::RecoverGroups(command)) if is_agreed_recovery(cluster, peer, command) => {
            Ok(())
        }
        _ if !is_system => require(
            is_voter(cluster, peer, group),
            "only a Raft group's voters may act for its clients; forward the whole request instead",
        ),
        _ if is_voter(cluster, peer, GroupId::DIRECTORY) => Ok(()),
        _ => {
            let is_allowed = authoritative_group(cluster, group, &decoded)
                .is_some_and(|authority| is_voter(cluster, peer, authority));
            require(is_allowed, "only directory voters may act for the cluster")?;
            if group == GroupId::DIRECTORY { check_small() } else { Ok(()) }
        }
    }
}

/// Checks the node for which a voter relays a command. The relay must be allowed to send the
/// command too, so that neither of the two gains the other's authority.
pub(super) fn check_origin(
    cluster: &Cluster,
    relay: NodeId,
    origin: NodeId,
    group: GroupId,
    envelope: &Bytes,
) -> Result<(), Status> {
    require(is_voter(cluster, relay, group), "only a Raft group's voters may relay its commands")?;
    let view = cluster.views.load();
    check_trusted(&view, origin)?;
    check_member(cluster, &view, origin)?;
    // Only its sender's certificate attests such a command, and it uses up their rate limit.
    let is_open_to_all = match Envelope::from_bytes(envelope).unwrap_or_default().command {
        Some(Command::AnnounceNode(_) | Command::AddSigningKey(_) | Command::ClaimLogs(_)) => true,
        Some(Command::ChangeMembership(c)) => {
            matches!(c.change, Some(MembershipChange::Readmit(_)))
        }
        _ => false,
    };
    require(!is_open_to_all, "a node's command about itself cannot be relayed")?;
    check_forwarded_command(cluster, origin, group, envelope)
}

/// Returns true if this node has closed every generation in the command. The signed plan lists no
/// lost nodes, so only its voters may declare a reachable node lost.
fn is_agreed_recovery(cluster: &Cluster, peer: NodeId, command: &RecoverGroups) -> bool {
    cluster.recoveries.has_closed(&cluster.views.load(), command)
        && (command.voters.contains(&peer.0)
            || command.lost.iter().all(|node| is_lost(cluster, NodeId(*node))))
}

/// Returns true if a node is not alive, and has had time to answer if this one is asking it.
fn is_lost(cluster: &Cluster, node: NodeId) -> bool {
    let contact = cluster.peers.contact(node);
    if contact.is_linked { contact.is_silent() } else { !contact.is_alive() }
}

/// Returns the group whose voters may send this command to the group `to`: the completion of its
/// voter change, the continuation of its time reset, or a migration step for an account that is
/// leaving it.
fn authoritative_group(
    cluster: &ClusterHandle,
    to: GroupId,
    envelope: &Envelope,
) -> Option<GroupId> {
    let view = cluster.views.load();
    let source_group = |account: u64, epoch: u64| {
        let placement = view.directory.account(AccountId::from_u64(account).ok()?)?;
        (placement.epoch == epoch && placement.previous != 0).then_some(GroupId(placement.previous))
    };
    match envelope.command.as_ref()? {
        Command::Migrate(c) => {
            let MigrationStep::Adopt(c) = c.step.as_ref()? else { return None };
            let target = view.directory.account(AccountId::from_u64(envelope.account).ok()?)?;
            source_group(envelope.account, c.epoch).filter(|_| target.group == to.0)
        }
        Command::ResetTime(_) => Some(to),
        _ if to != GroupId::DIRECTORY => None,
        Command::VotersChanged(c) => Some(GroupId(c.group)),
        Command::ChangeMembership(c) => match c.change.as_ref()? {
            // The directory ignores it unless an operator has requested this migration.
            MembershipChange::Start(c) => {
                let placement = view.directory.account(AccountId::from_u64(c.account).ok()?)?;
                (placement.requested_group == c.to).then_some(GroupId(placement.group))
            }
            MembershipChange::Moved(c) => source_group(c.account, c.epoch),
            MembershipChange::Released(c) => source_group(c.account, c.epoch),
            // Only a recovered source can have lost its fence. It may not replace a complete copy.
            MembershipChange::Resume(c) => {
                let account = AccountId::from_u64(c.account).ok()?;
                let placement = view.directory.account(account)?;
                let source = source_group(c.account, placement.epoch)?;
                let may_restart = !view.generation_ends(source).is_empty()
                    && view.group_of(account) == Ok(source);
                (may_restart && *c == ResumeMigration::restart(placement)).then_some(source)
            }
            _ => None,
        },
        _ => None,
    }
}
