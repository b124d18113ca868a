//! Detects configured `peers` that have fallen behind the cluster's membership.
//!
//! A node follows the directory for as long as it has its disk. With an empty disk, it has only its
//! `peers`: it needs one of them to rejoin, and it trusts them all.

use tidegate_replica::GroupId;
use tidegate_service::View;

use crate::config::NodeConfig;

/// Returns what would go wrong if this node lost its disk, if anything.
pub fn describe(config: &NodeConfig, view: &View) -> Option<String> {
    let directory = &view.directory;
    let trusted = || config.peers.iter().filter(|peer| !peer.untrusted).map(|peer| peer.node);
    if let Some(revoked) = trusted().find(|node| directory.is_revoked(*node)) {
        return Some(format!("`peers` lists the revoked n{revoked}, which a new disk would trust"));
    }
    let is_voter = |node: u64| directory.is_trusted_voter(node, GroupId::DIRECTORY);
    let has_other_voter = directory.nodes().any(|node| node.id != config.node && is_voter(node.id));
    let can_rejoin =
        trusted().any(|node| is_voter(node) || directory.standbys().any(|n| n == node));
    if has_other_voter && !can_rejoin {
        return Some(
            "`peers` lists no voter or standby, so a new disk could not rejoin".to_owned(),
        );
    }
    None
}
