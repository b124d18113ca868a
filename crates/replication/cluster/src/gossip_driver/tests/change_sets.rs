//! Tests that the records of one write reach the view together.

use tidegate_replica::{MergeBatch, Records as _};

use super::*;
use crate::{propagation_delay::PropagationModel, storage};

const ORIGIN: Origin = Origin::Group { group: GroupId(1), generation: 0 };

/// Returns the records of a write at `sequence` that creates `count` users.
fn users(sequence: u64, count: usize) -> Vec<Record> {
    let record = |number| {
        let name = format!("u{sequence}-{number}");
        let user = User { name: name.clone(), id: format!("AIDA{name}"), ..User::default() };
        Record {
            key: Key::User(ACCOUNT, name).encode(),
            value: Some(prost::Message::encode_to_vec(&user).into()),
            stamp: Stamp { epoch: 0, revision: sequence },
            dot: Dot { origin: ORIGIN, sequence },
        }
    };
    (0..count).map(record).collect()
}

/// Returns a merge that ends at `upto`, or else a spilled part of a catch-up.
fn merge(writes: Vec<Record>, upto: Option<u64>) -> Vec<MergeBatch> {
    vec![MergeBatch {
        id: 1,
        writes,
        rejected: Vec::new(),
        clock: upto.map(|upto| (ORIGIN, upto)).into_iter().collect(),
        replaced: None,
        publish: upto.is_some(),
        trace: None,
        proof: None,
    }]
}

#[tokio::test]
async fn a_large_write_is_one_page_and_one_delayed_update() {
    const COUNT: usize = 2_100;
    let (mut driver, _gossip, _queues) = driver().await;
    driver.propagation_delay.set(PropagationModel::Fixed(Duration::from_mins(10)), 0);
    for (sequence, count) in [(1, COUNT), (2, 1)] {
        driver.merge_in_steps(merge(users(sequence, count), Some(sequence))).await.unwrap();
        driver.sync_and_publish().await.unwrap();
    }
    let delayed = driver.propagation_delay.delayed_changes();
    assert!(delayed.iter().map(|change| change.records.len()).eq([COUNT, 1]));
    let page = driver.store.range(ORIGIN, 0, 1);
    assert_eq!((page.records.len(), page.upto, page.more), (COUNT, 1, true));
}

#[tokio::test]
async fn spilled_records_wait_until_the_position_has_passed_them() {
    let (mut driver, _gossip, _queues) = driver().await;
    driver.merge(merge(users(5, 1), None)).unwrap();
    driver.merge(merge(users(3, 1), Some(3))).unwrap();
    assert!(driver.pending.records.is_empty() && driver.pending.positions.is_empty());

    driver.merge(merge(users(5, 2), Some(5))).unwrap();
    let keys: BTreeSet<_> = driver.pending.records.iter().map(|record| &record.key).collect();
    assert_eq!((keys.len(), driver.pending.positions.get(ORIGIN)), (3, 5));
}

#[tokio::test]
async fn a_restart_discards_spilled_records() {
    let (mut driver, _gossip, _queues) = driver().await;
    driver.merge(merge(users(1, 1), Some(1))).unwrap();
    driver.merge(merge(users(5, 1), None)).unwrap();
    let (view, _) = storage::load(&driver.store, false).unwrap();
    assert_eq!(view.positions.get(ORIGIN), 0);
    assert!(driver.store.range(ORIGIN, 0, usize::MAX).records.is_empty());
}
