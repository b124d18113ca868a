//! A voter that has only its log for the audit events of changes.

use core::ops::Bound;
use std::pin::Pin;

use tidegate_audit::{Carried, Form, PendingRow};
use tidegate_consensus::{
    Group, GroupConfig, RaftMessage, Timings, Transport, TransportError, held_payload, holds_prefix,
};

use super::*;
use crate::audit::pending;

struct Alone;

impl Transport for Alone {
    fn call(
        &self,
        _: NodeId,
        _: RaftMessage,
        _: Duration,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes, TransportError>> + Send>> {
        Box::pin(async { Err(TransportError::Deadline) })
    }
}

async fn start(store: &NodeStore) -> Group {
    let millis = Duration::from_millis;
    let timings = Timings {
        heartbeat: millis(10),
        election_min: millis(50),
        election_max: millis(100),
        snapshot_every: 8,
    };
    let config = GroupConfig { me: NodeId(1), group: GROUP, timings, now: Arc::new(|| 1) };
    let applied = tidegate_consensus::applied_index(GROUP, store).unwrap();
    let machine = Arc::new(rig(store.clone(), applied).machine);
    let group = Group::start(config, store.clone(), Arc::new(Alone), machine).await.unwrap();
    group.initialize(&[NodeId(1)]).await.unwrap();
    group
}

/// Proposes a command with an event, unless that is empty. Gives its index.
async fn propose(group: &Group, envelope: &Envelope, event: &str) -> u64 {
    let mut entry = envelope.encode_to_vec();
    if !event.is_empty() {
        let carried = Carried { event: event.as_bytes(), id_term: 7, node: 2 };
        carried.append_to(&mut entry, Envelope::AUDIT_TAG, Form::Labeled);
    }
    for _ in 0..500 {
        if let Ok(done) = group.propose(entry.clone().into(), Duration::from_secs(30)).await {
            return done.index;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("the group has no leader");
}

/// Makes the account, and raises the group to holds. Before that an event is copied.
async fn begin(group: &Group, store: &NodeStore) -> u64 {
    let first = propose(group, &history()[0], "old").await;
    assert_eq!(copies(store), [("old".into(), format!("{GROUP}:{first}"), String::new())].into());
    first
}

/// Writes until a purge has taken an entry.
async fn purge(group: &Group, store: &NodeStore, index: u64) {
    for _ in 0..500 {
        if held_payload(GROUP, store, index).unwrap().is_none() {
            return;
        }
        propose(group, &history()[1], "").await;
    }
    panic!("entry {index} is never purged");
}

/// The event, place and error code of each copy.
fn copies(store: &NodeStore) -> BTreeSet<(Bytes, String, String)> {
    let start = NodeStore::group_key(GroupId(u32::MAX), &[]);
    let rows = store.engine().scan(Tree::Local, Bound::Included(&start), Bound::Unbounded, 99);
    let all = rows.unwrap().into_iter().flat_map(|(_, row)| PendingRow::unpack(&row).unwrap());
    all.map(|pending| (pending.event, pending.place, pending.error_code)).collect()
}

#[tokio::test]
async fn an_event_outlives_purges_a_restart_and_the_log_itself() {
    for begins_anew in [false, true] {
        let (store, history) = (store(), history());
        let group = start(&store).await;
        let before = begin(&group, &store).await;
        let mut expected = copies(&store);
        let made = propose(&group, &history[1], "CreateUser AIDAada AIDAada AIDAada").await;
        let again = Envelope { request_id: "again".into(), ..history[1].clone() };
        let refused = propose(&group, &again, "refused").await;
        expected.insert((
            "refused".into(),
            format!("{GROUP}:{refused}"),
            "EntityAlreadyExists".into(),
        ));
        assert_eq!(copies(&store), expected, "only a refusal is copied at once");
        purge(&group, &store, refused).await;
        group.shutdown().await;

        let group = start(&store).await;
        let later = propose(&group, &history[2], "").await;
        purge(&group, &store, later).await;
        group.shutdown().await;
        assert_eq!(held_payload(GROUP, &store, before).unwrap(), None);

        if begins_anew {
            pending::begin_at(GROUP, &store, NodeId(1), 999, 1).await.unwrap();
        } else {
            pending::forget_group(GROUP, &store).await.unwrap();
        }
        let event = "CreateUser AIDAada AIDAada AIDAada".into();
        expected.insert((event, format!("{GROUP}:{made}"), String::new()));
        assert_eq!(copies(&store), expected);
        assert_eq!(store.engine().last(Tree::Local, &holds_prefix(GROUP)).unwrap(), None);
    }
}

#[tokio::test]
async fn a_damaged_entry_loses_only_its_own_event() {
    let (store, history) = (store(), history());
    let group = start(&store).await;
    begin(&group, &store).await;
    let mut expected = copies(&store);
    let damaged = propose(&group, &history[1], "lost").await;
    let whole = propose(&group, &history[2], "kept").await;
    group.shutdown().await;
    let mut batch = Batch::default();
    batch.put(Tree::Log, NodeStore::group_key(GROUP, &damaged.to_be_bytes()), "damaged");
    store.engine().apply(&batch).unwrap();
    pending::forget_group(GROUP, &store).await.unwrap();
    expected.insert(("kept".into(), format!("{GROUP}:{whole}"), String::new()));
    assert_eq!(copies(&store), expected);
}

#[tokio::test]
async fn a_purge_takes_an_entry_once_its_hold_has_ended() {
    let (store, history) = (store(), history());
    let group = start(&store).await;
    begin(&group, &store).await;
    let made = propose(&group, &history[1], "event").await;
    let later = propose(&group, &history[2], "").await;
    purge(&group, &store, later).await;
    assert!(held_payload(GROUP, &store, made).unwrap().is_some());
    let mut batch = Batch::default();
    let (hold, _) = store.engine().last(Tree::Local, &holds_prefix(GROUP)).unwrap().unwrap();
    batch.delete(Tree::Local, hold);
    store.engine().apply(&batch).unwrap();
    purge(&group, &store, made).await;
    group.shutdown().await;
}
