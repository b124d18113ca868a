//! Tests of the mark on an untrusted store, and of what its replacement takes over.

use prost::Message as _;
use tidegate_model::node_local::{NodeLocalKey, SessionRevocation};
use tidegate_replica::{Clock, Dot, Origin, Record, Stamp};
use tidegate_store::{Committer, DataDirectory, SledOptions};

use super::*;
use crate::audit_outbox;

const ME: NodeId = NodeId(1);

fn open(disk: &Arc<dyn Disk>) -> NodeStore {
    let engine = Arc::clone(disk).open().unwrap();
    NodeStore::open(Arc::clone(&engine), Committer::inline(engine)).unwrap()
}

fn revocation(role: &str, before: u64) -> (NodeLocalKey, Bytes) {
    let value = SessionRevocation { before, role: role.to_owned(), issuer: String::new() };
    (NodeLocalKey::SessionRevocation(7, role.to_owned()), value.encode_to_vec().into())
}

fn write(store: &NodeStore, node: NodeId, writes: &[(NodeLocalKey, Bytes)]) {
    let origin = Origin::Node { node, incarnation: 1 };
    let record = |(key, value): &(NodeLocalKey, Bytes)| Record {
        key: key.encode(origin).unwrap(),
        value: Some(value.clone()),
        stamp: Stamp { epoch: 0, revision: 1 },
        dot: Dot { origin, sequence: 1 },
    };
    let records: Vec<Record> = writes.iter().map(record).collect();
    let (batch, _) = store.merge(&records, &Clock::from_iter([(origin, 1)]), None).unwrap();
    store.engine().apply(&batch).unwrap();
    store.engine().sync().unwrap();
}

#[test]
fn a_damaged_mark_still_rejects_the_store() {
    let directory = tempfile::tempdir().unwrap();
    let disk = DataDirectory::lock(directory.path(), SledOptions::default()).unwrap();
    assert_eq!(Untrusted::read_mark(&disk), Ok(None));
    for cause in Cause::ALL {
        let untrusted = Untrusted::new(cause, "g1: differs");
        untrusted.write_mark(&disk).unwrap();
        assert_eq!(Untrusted::read_mark(&disk), Ok(Some(untrusted)));
    }
    for contents in [&b""[..], b"evicte: x", b"\xff\xff"] {
        assert_eq!(Untrusted::parse(contents).cause, Cause::Damaged);
    }
}

#[tokio::test]
async fn the_new_store_takes_over_denials_that_no_peer_has() {
    let directory = tempfile::tempdir().unwrap();
    let disk: Arc<dyn Disk> =
        Arc::new(DataDirectory::lock(directory.path(), SledOptions::default()).unwrap());
    let quarantine = |id: &str| (NodeLocalKey::Quarantine(7, id.to_owned()), Bytes::new());
    let event_key = [&audit_outbox::key_prefix()[..], b"event"].concat();
    {
        let old = open(&disk);
        old.engine().apply(&Batch::of(Tree::Local, event_key.clone(), "event")).unwrap();
        let last_used = (NodeLocalKey::LastUsed(7, "key".to_owned()), Bytes::new());
        let revocations = [revocation("newer here", 5), revocation("newer there", 5)];
        let own = [&[quarantine("only here"), quarantine("sent"), last_used][..], &revocations];
        write(&old, ME, &own.concat());
        write(&old, NodeId(2), &[quarantine("another node's")]);
    }
    let trust = Trust::new(ME, Arc::clone(&disk), Some(Untrusted::new(Cause::Outvoted, "g1")));
    trust.set_aside(UnixMillis(0)).unwrap();
    assert_eq!(trust.count_disk_faults(), Ok(1));
    // The replacement is damaged too, before it has appended anything.
    trust.set_aside(UnixMillis(60_000)).unwrap();

    let new = open(&disk);
    assert_eq!(has_salvaged_records(&new), Ok(true));
    assert!(is_replacement(&new).unwrap() && new.clock().unwrap().is_empty());
    assert_eq!(audit_outbox::scan(&new, None).unwrap(), [(event_key.into(), "event".into())]);
    let sent = [quarantine("sent"), revocation("newer here", 4), revocation("newer there", 6)];
    write(&new, ME, &sent);
    let salvaged = read_salvaged(&new, ME).unwrap().unwrap();
    assert_eq!(salvaged.writes, [quarantine("only here"), revocation("newer here", 5)]);
    assert!(salvaged.alarm.unwrap().contains("kept 4 and found 0 unreadable"));
    delete_salvaged(&new).await.unwrap();
    assert!(read_salvaged(&new, ME).unwrap().is_none());
}

#[test]
fn clients_do_not_learn_the_data_directory() {
    let untrusted = Untrusted::new(Cause::Damaged, "`/srv/n1/journal-3` has a bad frame");
    let trust = Trust::new(ME, Arc::new(tidegate_store::MemoryEngine::default()), Some(untrusted));
    trust.set_obstacle("restore a backup");
    assert_eq!(
        trust.describe(Path::new("/srv/n1")).unwrap(),
        "n1 does not trust its store: `journal-3` has a bad frame; restore a backup"
    );
}
