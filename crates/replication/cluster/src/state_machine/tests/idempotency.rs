//! Tests of the stored idempotency records: retries within a step, and rows of earlier releases.

use tidegate_store::Tree;

use super::*;

#[test]
fn a_retry_in_the_same_step_gets_the_first_outcome() {
    let entry = |(index, envelope): (u64, Envelope)| CommittedEntry {
        position: EntryPosition { index, term: 1, time: 1_000 },
        payload: Some(envelope.to_bytes()),
    };
    let entries: Vec<_> = (1..).zip(history()).map(entry).collect();
    let responses = fixture(store(), 0).machine.apply(&entries).unwrap().responses;
    let outcome = |n: usize| tidegate_model::Outcome::decode(responses[n].clone()).unwrap();
    assert_eq!(outcome(3), replayed(&outcome(2)));
}

#[test]
fn a_voter_that_lacks_the_record_of_a_retry_stops() {
    let (voter, init) = (fixture(store(), 0), history().remove(0));
    voter.apply(1, &init);
    let mut batch = Batch::default();
    local_rows::replace(&voter.store, GROUP, Vec::new(), &mut batch).unwrap();
    voter.store.engine().apply(&batch).unwrap();
    let position = EntryPosition { index: 2, term: 1, time: 1_002 };
    let retry = CommittedEntry { position, payload: Some(init.to_bytes()) };
    assert!(voter.machine.apply(&[retry]).is_err());
}

/// Any number of the rows can be converted already, if an earlier start was interrupted.
#[test]
fn rows_and_packs_of_earlier_releases_are_converted() {
    let history = history();
    for (converted, is_packed) in [(0, false), (0, true), (1, false), (1, true)] {
        let old = fixture(store(), 0);
        let outcomes: Vec<_> = (1..).zip(&history[..3]).map(|(n, e)| old.apply(n, e)).collect();
        let (mut batch, mut pack) = (Batch::default(), local_rows::Pack::default());
        let rows = local_rows::read(&old.store, GROUP).unwrap();
        for (row, envelope) in rows.into_iter().zip(&history).skip(converted) {
            batch.delete(Tree::Local, NodeStore::group_key(GROUP, &row.key));
            let id = envelope.request_id.as_bytes();
            pack.keys.push([&ACCOUNT.to_be_bytes()[..], &[0; 8], id].concat().into());
            pack.values.extend(row.value);
        }
        if is_packed {
            let key = NodeStore::group_key(GROUP, pack.keys.last().unwrap());
            batch.put(Tree::Local, key, [&[0][..], &pack.encode_to_vec()].concat());
        } else {
            for (key, value) in pack.keys.iter().zip(&pack.values) {
                batch.put(Tree::Local, NodeStore::group_key(GROUP, key), value.clone());
            }
        }
        old.store.engine().apply(&batch).unwrap();

        for (index, n) in (4..).zip(0..3) {
            let restarted = fixture(old.store.clone(), index - 1);
            assert_eq!(restarted.apply(index, &history[n]), replayed(&outcomes[n]));
        }
        let rows = local_rows::read(&old.store, GROUP).unwrap();
        assert_eq!(rows.len(), 3);
        assert!(rows.iter().all(|row| tidegate_model::IdempotencyStore::is_row_key(&row.key)));
    }
}
