//! Keeps a node from authenticating with the keys of a Raft group in which it is stuck.

use tidegate_cluster::Cluster;
use tidegate_replica::GroupId;
use tidegate_service::ServiceError;

use crate::operation::{Flag, Operation, Service};

/// The operations that can end the cause. An operator needs them even if every node is stuck.
const REPAIRS: [&str; 11] = [
    "ChangeVoters",
    "ClearLinks",
    "DrainNode",
    "EvictNode",
    "ListEndpoints",
    "ListLinks",
    "RecoverCluster",
    "RemoveNode",
    "RetireNode",
    "SetLink",
    "TransferLeader",
];

/// Rejects an access key that may have been created or deleted without this node's knowledge. The
/// operator's keys can still read the status and repair the cluster.
pub(super) fn check_key(
    cluster: &Cluster,
    operation: &Operation,
    access_key_id: &str,
) -> Result<(), ServiceError> {
    if !cluster.serving().is_stuck() {
        return Ok(());
    }
    let view = cluster.views.load();
    let Some(account) = view.directory.account_of_key(access_key_id) else {
        return cluster.check_not_stuck(&[GroupId::DIRECTORY]);
    };
    let is_operator = view.directory.cluster().is_some_and(|c| c.operator == account.as_u64());
    let is_repair = operation.service == Service::Tidegate && REPAIRS.contains(&operation.name);
    if is_operator && (is_repair || operation.has(Flag::Status)) {
        return Ok(());
    }
    cluster.check_not_stuck(&view.groups_of(account))
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_repair_is_an_operation() {
        let operations = include_str!("../../testdata/operations.txt");
        for name in super::REPAIRS {
            assert!(operations.contains(&format!("rpc tidegate:{name} ")), "{name}");
        }
    }
}
