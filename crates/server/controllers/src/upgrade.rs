//! Rolling upgrades: each node announces the highest apply version it supports, and a group's
//! leader raises the version once every voter supports the next one.
//!
//! The directory goes first. Its version is what takes older nodes out of service, because they do
//! not accept a newer one from the voters of another group, who could be compromised.

use std::time::Duration;

use tidegate_cluster::{Cluster, sealing};
use tidegate_model::{
    Command, DirectoryState,
    command::{AnnounceNode, RaiseVersion},
    record::{Node, Placement},
    version::APPLY_VERSION,
};
use tidegate_replica::GroupId;
use tidegate_service::{ServiceError, View};

use crate::{
    error::ControllerError,
    proposal::{node_envelope, propose, propose_and_wait, system_envelope},
    runner::{Controller, RECHECK_INTERVAL, Requeue},
};

/// The shortest delay between two announcements.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);

/// Returns a group whose apply version is above `max`, if any.
pub fn find_unsupported_group(view: &View, max: u32) -> Option<(GroupId, u32)> {
    let groups = core::iter::once(0).chain(view.groups.keys().copied()).map(GroupId);
    groups.map(|group| (group, view.apply_version(group))).find(|(_, version)| *version > max)
}

/// Returns the highest version that a node announces and starts with. The test-only version needs
/// both an explicit setting and a cluster in development mode.
pub fn supported_version(configured: u32, development: bool) -> u32 {
    if development { configured } else { configured.min(APPLY_VERSION) }
}

/// Returns true if every current and outgoing voter of a group has announced `version`.
fn voters_support(directory: &DirectoryState, placement: &Placement, version: u32) -> bool {
    let supports = |n| directory.node(n).is_some_and(|node| node.apply_version_max >= version);
    placement.members().all(supports)
}

/// Returns true if every voter of a group has announced an apply version.
pub(crate) fn voters_have_announced(directory: &DirectoryState, placement: &Placement) -> bool {
    voters_support(directory, placement, 1)
}

/// Announces this node's apply version, and raises that of the Raft groups it leads.
pub(crate) struct Upgrade;

impl Controller for Upgrade {
    const NAME: &'static str = "upgrade";
    const DEBOUNCE: Duration = Duration::from_millis(20);
    const IS_QUIET: bool = true;

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let view = cluster.views.load();
        let has_announced = announce_if_outdated(cluster, &view).await?;
        for group in view.directory.placements().map(|placement| GroupId(placement.group)) {
            if cluster.leads(group) {
                raise_if_due(cluster, &view, group).await?;
            }
        }
        if has_announced {
            return Ok(Requeue::After(ANNOUNCE_INTERVAL));
        }
        Ok(Requeue::on_view(Some(RECHECK_INTERVAL)))
    }
}

/// Updates this node's entry in the directory. Returns false if that was not necessary.
async fn announce_if_outdated(cluster: &Cluster, view: &View) -> Result<bool, ServiceError> {
    let max = own_version_max(cluster, view);
    let keys = || cluster.cluster_key().sealing_keys();
    let standby_proof = sealing::standby_proof(view, cluster.cluster_key(), cluster.me.0)
        .filter(|_| cluster.config.standby);
    let aws_port = cluster.config.listen.aws.rsplit_once(':');
    let aws_port: u32 = aws_port.and_then(|(_, port)| port.parse().ok()).unwrap_or(0);
    let is_outdated = |node: &Node| {
        node.apply_version_max != max
            || !node.sealing_keys.iter().copied().eq(keys())
            || node.standby != standby_proof.is_some()
            || node.aws_port != aws_port
    };
    if !view.directory.node(cluster.me.0).is_some_and(is_outdated) {
        return Ok(false);
    }
    let announce = Command::AnnounceNode(AnnounceNode {
        node: cluster.me.0,
        apply_version_max: max,
        sealing_keys: keys().collect(),
        standby_proof: standby_proof.unwrap_or_default(),
        aws_port,
    });
    propose_and_wait(cluster, &node_envelope(announce)).await?;
    Ok(true)
}

/// Raises a group's apply version as far as this node and all of the group's voters support.
/// A group for accounts never goes ahead of the directory.
///
/// A new group starts at version 1. Call this before creating an account in it, so that the
/// account's first commands are not rejected as too new.
///
/// # Errors
///
/// Fails if the group does not commit the change in time.
pub async fn raise_if_due(
    cluster: &Cluster,
    view: &View,
    group: GroupId,
) -> Result<(), ServiceError> {
    let Some(placement) = view.directory.placement(group) else { return Ok(()) };
    for next in view.apply_version(group) + 1..=own_version_max(cluster, view) {
        let is_due = group == GroupId::DIRECTORY || next <= view.directory.version();
        if !is_due || !voters_support(&view.directory, placement, next) {
            break;
        }
        let raise = Command::RaiseVersion(RaiseVersion { version: next });
        propose(cluster, group, &system_envelope(0, raise)).await?;
        tracing::info!(%group, version = next, "raised apply version");
    }
    Ok(())
}

fn own_version_max(cluster: &Cluster, view: &View) -> u32 {
    supported_version(cluster.config.raft.apply_version_max, Cluster::is_development(view))
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use tidegate_model::{Key, record::ApplyVersion, version::TEST_VERSION};
    use tidegate_replica::{Dot, Origin, Record, Stamp};

    use super::*;
    use tidegate_cluster::config::RaftConfig;

    fn put(directory: &mut DirectoryState, key: &Key, value: &impl Message) {
        let origin = Origin::Group { group: GroupId::DIRECTORY, generation: 0 };
        let record = Record {
            key: key.encode(),
            value: Some(value.encode_to_vec().into()),
            stamp: Stamp { epoch: 0, revision: 1 },
            dot: Dot { origin, sequence: 1 },
        };
        directory.apply_record(&record).unwrap();
    }

    #[test]
    fn test_version_requires_setting_and_development_mode() {
        let default = RaftConfig::default().apply_version_max;
        assert_eq!(supported_version(default, false), APPLY_VERSION);
        assert_eq!(supported_version(default, true), APPLY_VERSION);
        assert_eq!(supported_version(TEST_VERSION, false), APPLY_VERSION);
        assert_eq!(supported_version(TEST_VERSION, true), TEST_VERSION);
    }

    #[test]
    fn only_voters_block_version_raise() {
        let mut directory = DirectoryState::default();
        for (id, apply_version_max) in [(1, 2), (2, 2), (3, 1), (4, 0)] {
            put(&mut directory, &Key::Node(id), &Node { id, apply_version_max, ..Node::default() });
        }
        let can_raise = |voters: &[u64], leaving: &[u64]| {
            let (voters, leaving) = (voters.to_vec(), leaving.to_vec());
            voters_support(&directory, &Placement { voters, leaving, ..Placement::default() }, 2)
        };
        assert!(can_raise(&[1, 2], &[]));
        assert!(!can_raise(&[1, 2, 3], &[]));
        assert!(!can_raise(&[1, 2], &[3]), "an outgoing voter still applies entries");
        assert!(!can_raise(&[1, 2, 4], &[]), "n4 has not announced a version");
    }

    #[test]
    fn detects_group_at_newer_version() {
        let mut view = View::default();
        assert_eq!(find_unsupported_group(&view, APPLY_VERSION), None);
        put(&mut view.directory, &Key::ApplyVersion(0), &ApplyVersion { version: TEST_VERSION });
        assert_eq!(
            find_unsupported_group(&view, APPLY_VERSION),
            Some((GroupId::DIRECTORY, TEST_VERSION))
        );
        assert_eq!(find_unsupported_group(&view, TEST_VERSION), None);
    }
}
