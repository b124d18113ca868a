//! Truncated, modified and mixed backup files are rejected.

use tidegate_authn::ClusterKey;
use tidegate_model::{
    Key,
    record::{ApplyVersion, Cluster},
    version::TEST_VERSION,
};
use tidegate_replica::{Dot, Frame as Pushed, GroupId, Message as Pushing, Origin, Record, Stamp};

use super::*;

fn key() -> ClusterKey {
    ClusterKey::new(&[7; 32]).unwrap()
}

/// Builds a one-part backup that contains only the directory and an empty audit log.
fn file(id: u8, cluster: &str) -> Vec<u8> {
    file_with(id, cluster, Vec::new())
}

/// Like [`file`], with further keys and values in the directory.
fn file_with(id: u8, cluster: &str, more: Vec<(Key, Vec<u8>)>) -> Vec<u8> {
    let origin = Origin::Group { group: GroupId::DIRECTORY, generation: 0 };
    let cluster_record = Cluster { id: cluster.to_owned(), ..Cluster::default() };
    let record = Record {
        key: Key::Cluster.encode(),
        value: Some(cluster_record.encode_to_vec().into()),
        stamp: Stamp { epoch: 0, revision: 1 },
        dot: Dot { origin, sequence: 1 },
    };
    let (mut records, after, upto) = (vec![record.clone()], 0, 1);
    for (key, value) in more {
        records.push(Record { key: key.encode(), value: Some(value.into()), ..record.clone() });
    }
    let frame = Pushed { origin, after, upto, records, trace: None, proof: None };
    let data = [&[0][..], &Pushing::Push { frame, hops: 0 }.encode()].concat().into();
    let head = BackupHeader { cluster_id: cluster.to_owned(), ..BackupHeader::default() };
    let frames = [
        Frame { header: Some(head), ..Frame::default() },
        Frame { chunk: Some(Chunk { group: 0, index: 1, time: 1, data }), ..Frame::default() },
        Frame { audit_coverage: Some(AuditCoverage::default()), ..Frame::default() },
        Frame { end: Some(End {}), ..Frame::default() },
    ];
    let id = [id; ID_BYTES];
    let mut file = [MAGIC, &id].concat();
    for (number, frame) in (0..).zip(frames) {
        let nonce = [u8::try_from(number).unwrap(); 12];
        let sealed = key().seal(&frame_aad(&id, number), &frame.encode_to_vec(), nonce).unwrap();
        file.extend(u32::try_from(sealed.len()).unwrap().to_be_bytes());
        file.extend(sealed);
    }
    file
}

#[test]
fn rejects_truncated_or_modified_backup() {
    let intact = file(1, "one");
    let read = |bytes: &[u8]| Backup::read(bytes, &key());
    assert_eq!(read(&intact).unwrap().header().cluster_id, "one");
    for end in 0..intact.len() {
        assert!(read(&intact[..end]).is_err(), "truncated at {end}");
    }
    for offset in 0..intact.len() {
        let mut altered = intact.clone();
        altered[offset] ^= 1;
        assert!(read(&altered).is_err(), "byte {offset}");
    }
    let other = ClusterKey::new(&[8; 32]).unwrap();
    assert!(matches!(Backup::read(&*intact, &other), Err(BackupError::Decrypt(_))));
}

#[test]
fn rejects_mismatched_parts() {
    for second in [file(2, "one"), file(2, "two")] {
        let both = [file(1, "one"), second].concat();
        assert!(matches!(Backup::read(&*both, &key()), Err(BackupError::MismatchedParts(_))));
    }
}

#[test]
fn rejects_other_formats() {
    let read = |first_line: &str| {
        let file = [first_line.as_bytes(), &file(1, "one")[MAGIC.len()..]].concat();
        Backup::read(&*file, &key()).unwrap_err()
    };
    assert!(matches!(read("tidegate backup 3\n"), BackupError::NewerFormat));
    assert!(matches!(read("tidegate backup 10\n"), BackupError::NewerFormat));
    assert!(matches!(read("something else entirely\n"), BackupError::NotABackup));
}

#[test]
fn rejects_a_newer_apply_version() {
    let version = ApplyVersion { version: TEST_VERSION }.encode_to_vec();
    let file = file_with(1, "one", vec![(Key::ApplyVersion(0), version)]);
    let contents = Backup::read(&*file, &key()).unwrap().contents(&key());
    assert!(matches!(contents, Err(BackupError::NewerVersion(GroupId::DIRECTORY, TEST_VERSION))));
}
