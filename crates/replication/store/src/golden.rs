//! Golden tests for the store's own row encodings.

use std::path::Path;

use bytes::Bytes;
use tidegate_golden::{Format, check, unlisted_messages};
use tidegate_replica::{Dot, GroupId, NodeId, Origin, Record, Stamp};

use crate::{
    Tree,
    disk::Plan,
    keys,
    manifest::{Manifest, Position},
    rows,
};

#[test]
fn golden_rows_round_trip() {
    let group = Origin::Group { group: GroupId(3), generation: 1 };
    let node = Origin::Node { node: NodeId(4), incarnation: 7 };
    let record = |origin, value: Option<&'static [u8]>| Record {
        key: "key".into(),
        value: value.map(Bytes::from_static),
        stamp: Stamp { epoch: 5, revision: 6 },
        dot: Dot { origin, sequence: 2 },
    };
    let records = [record(group, Some(b"value")), record(node, Some(b"")), record(group, None)];
    let records = records.map(|r| rows::write(&r).to_vec());
    let rewrite = |bytes: &[u8]| {
        let record = rows::read("key".into(), &Bytes::copy_from_slice(bytes)).ok()?;
        Some(rows::write(&record).into())
    };
    let index = [group, node].map(|origin| keys::index(origin, 2, b"key").to_vec());
    let rewrite_index = |bytes: &[u8]| {
        let (origin, sequence, key) = keys::read_index(bytes)?;
        Some(keys::index(origin, sequence, &key).into())
    };
    let trees = (0..=u8::MAX).filter_map(Tree::from_byte);
    let trees =
        trees.map(|tree| keys::full_key(tree, &keys::group_key(GroupId(3), b"name")).to_vec());
    let rewrite_key = |bytes: &[u8]| {
        let (tree, rest) = bytes.split_first()?;
        let (group, name) = rest.split_first_chunk()?;
        let group = GroupId(u32::from_be_bytes(*group));
        Some(keys::full_key(Tree::from_byte(*tree)?, &keys::group_key(group, name)).into())
    };
    let forms = [
        Format::message::<rows::RowV1>(),
        Format::message::<Manifest>(),
        Format::message::<Position>(),
        Format::message::<Plan>(),
        Format::bytes("Record", records, rewrite),
        Format::bytes("Index", index, rewrite_index),
        Format::bytes("Key", trees, rewrite_key),
    ];
    let dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    assert_eq!(unlisted_messages(&dir.join("src"), &forms), [""; 0]);
    assert_eq!(check(&dir.join("testdata/golden/rows.txt"), &forms), [""; 0]);
}
