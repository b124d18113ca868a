//! Initial records for scale runs, shared between all nodes to save memory.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use tidegate_replica::{Dot, GroupId, Record, Stamp, StateDigest};

use super::group_log::origin;

/// The initial position of each Raft group, at which all base records were written.
pub(crate) const POSITION: u64 = 1;
/// A value of typical size for a small account.
const VALUE: &[u8] = &[7; 24];

/// The base records of one Raft group.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct BaseRows {
    records: BTreeMap<Bytes, Record>,
    pub(crate) digest: StateDigest,
}

impl BaseRows {
    pub(crate) fn get(&self, key: &[u8]) -> Option<&Record> {
        self.records.get(key)
    }
}

/// The base records of all Raft groups. They are never replicated, so a node that joined later
/// would not get them.
pub(crate) type Base = BTreeMap<GroupId, Arc<BaseRows>>;

/// Returns the key of an entity.
pub(crate) fn key(group: GroupId, number: u32) -> Bytes {
    let group = u8::try_from(group.0).unwrap_or(u8::MAX);
    [&[group][..], &number.to_be_bytes()].concat().into()
}

/// Creates `keys` entities in each Raft group.
pub(crate) fn fill(groups: impl Iterator<Item = GroupId>, keys: u32) -> Base {
    let rows = |group: GroupId| {
        let mut rows = BaseRows::default();
        let dot = Dot { origin: origin(group), sequence: POSITION };
        let stamp = Stamp { epoch: 0, revision: POSITION };
        for number in 0..keys {
            let key = key(group, number);
            let record =
                Record { key: key.clone(), value: Some(Bytes::from_static(VALUE)), stamp, dot };
            rows.digest.add(&record);
            rows.records.insert(key, record);
        }
        (group, Arc::new(rows))
    };
    groups.map(rows).collect()
}
