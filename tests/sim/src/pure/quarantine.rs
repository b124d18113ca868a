//! Quarantines in the `pure` world. Any node, even a partitioned one, can write one to its
//! node-local log. A Raft group lifts it by committing its dot.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidegate_replica::{Dot, GroupId, NodeId, Origin, Record, Stamp};

use super::state::{LOCAL_LOGS, ModelStore};

/// Follows the Raft group ID in the key of a record that lifts a quarantine.
const LIFT: &[u8] = b"lift";

/// Returns the origin of a node's local log. One incarnation suffices because a node that loses its
/// disk returns with a new ID.
pub(crate) fn local_origin(node: NodeId) -> Origin {
    Origin::Node { node, incarnation: 1 }
}

/// Returns the node that owns `origin`, if it is a node-local log.
pub(crate) fn writer(origin: Origin) -> Option<NodeId> {
    match origin {
        Origin::Node { node, .. } => Some(node),
        Origin::Group { .. } => None,
    }
}

/// Builds a quarantine record.
pub(crate) fn quarantine(node: NodeId, sequence: u64) -> Record {
    let prefix = [u8::try_from(LOCAL_LOGS.0).unwrap_or(u8::MAX)];
    let key = [&prefix[..], &node.0.to_be_bytes(), &sequence.to_be_bytes()].concat();
    Record {
        key: key.into(),
        value: Some("contained".into()),
        stamp: Stamp { epoch: 0, revision: sequence },
        dot: Dot { origin: local_origin(node), sequence },
    }
}

/// Returns the key under which a Raft group lifts a quarantine.
pub(crate) fn lift_key(group: GroupId, dot: Dot) -> Bytes {
    let group = [u8::try_from(group.0).unwrap_or(u8::MAX)];
    [&group[..], LIFT, &dot.origin.to_bytes(), &dot.sequence.to_be_bytes()].concat().into()
}

/// Returns the quarantine that `key` lifts, if any.
fn parse_lift_key(key: &[u8]) -> Option<Dot> {
    let (origin, sequence) = key.get(1..)?.strip_prefix(LIFT)?.split_at_checked(13)?;
    let sequence = u64::from_be_bytes(sequence.try_into().ok()?);
    Some(Dot { origin: Origin::from_bytes(origin)?, sequence })
}

/// Returns the quarantines in a view that have not been lifted.
pub(crate) fn active_quarantines(view: &ModelStore) -> BTreeSet<Dot> {
    let keys = view.groups.values().flat_map(|g| g.records.keys());
    let lifted: BTreeSet<Dot> = keys.filter_map(|k| parse_lift_key(k)).collect();
    let all = view.live(LOCAL_LOGS).map(|r| r.dot);
    all.filter(|dot| !lifted.contains(dot)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pure::{bug::Bug, state::WriteBatch};

    #[test]
    fn quarantine_is_active_until_lifted() {
        let mut view = ModelStore::new(Bug::None, 3);
        let record = quarantine(NodeId(4), 1);
        view.apply(&WriteBatch { records: vec![record.clone()], ..WriteBatch::default() });
        assert_eq!(active_quarantines(&view), BTreeSet::from([record.dot]));
        let key = lift_key(GroupId(2), record.dot);
        assert_eq!(parse_lift_key(&key), Some(record.dot));
        let dot = Dot { origin: Origin::Group { group: GroupId(2), generation: 0 }, sequence: 7 };
        let stamp = Stamp { epoch: 0, revision: 7 };
        let lift_key = Record { key, value: Some("lifted".into()), stamp, dot };
        view.apply(&WriteBatch { records: vec![lift_key], ..WriteBatch::default() });
        assert_eq!(active_quarantines(&view), BTreeSet::new());
    }
}
