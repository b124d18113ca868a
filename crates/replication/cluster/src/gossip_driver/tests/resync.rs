//! Tests a restart in the middle of a resync.

use tidegate_model::record;

use super::*;
use crate::{resync, storage};

const DIRECTORY: Origin = Origin::Group { group: GroupId::DIRECTORY, generation: 0 };

async fn deliver(driver: &mut GossipDriver, message: Message) {
    driver.handle_input(GossipInput::Verified { from: HOME, message });
    driver.process_outputs().await.unwrap();
}

/// Starts a resync, then replaces the view and the pending state with those of a restarted node.
fn resync_and_restart(driver: &mut GossipDriver, group: GroupId) {
    driver.handle_input(GossipInput::Resync(group));
    driver.start_pending_resyncs();
    let (loaded, _) = storage::load(&driver.store, true).unwrap();
    driver.pending = PendingMerges::resume(&driver.store, &loaded).unwrap();
    driver.views.publish(|view| *view = loaded);
}

/// Returns a driver whose directory lists n1 as its voter and n3, up to position 3.
async fn driver_with_directory() -> GossipDriver {
    let (mut driver, ..) = driver().await;
    driver.replica.set_members([member(HOME, vec![GroupId::DIRECTORY]), member(ME, Vec::new())]);
    deliver_directory(&mut driver, 3).await;
    driver
}

/// Delivers the first three records of a directory, the last of which lists the node `id`.
async fn deliver_directory(driver: &mut GossipDriver, id: u64) {
    let cluster = record::Cluster { id: "c1".to_owned(), ..record::Cluster::default() };
    let placement = record::Placement { voters: vec![HOME.0], ..record::Placement::default() };
    let node = record::Node { id, ..record::Node::default() };
    deliver(driver, push(DIRECTORY, 1, Key::Cluster.encode(), &cluster)).await;
    deliver(driver, push(DIRECTORY, 2, Key::Placement(0).encode(), &placement)).await;
    deliver(driver, push(DIRECTORY, 3, Key::Node(id).encode(), &node)).await;
}

#[tokio::test]
async fn old_directory_is_kept_until_the_new_one_is_stored() {
    let mut driver = driver_with_directory().await;
    for _ in 0..2 {
        resync_and_restart(&mut driver, GroupId::DIRECTORY);
        assert_eq!(driver.store.position(DIRECTORY).unwrap(), 0);
        assert!(driver.views.load().directory.node(3).is_some());
        assert_eq!(resync::read(&driver.store, GroupId::DIRECTORY).unwrap(), 3);
    }
    deliver_directory(&mut driver, 4).await;
    assert!(driver.views.load().directory.node(4).is_some());
    assert!(driver.views.load().directory.node(3).is_none(), "the new state replaces the old");
    assert_eq!(driver.store.retained().unwrap(), []);
}

#[tokio::test]
async fn only_a_voter_may_supply_an_older_directory() {
    let mut driver = driver_with_directory().await;
    resync_and_restart(&mut driver, GroupId::DIRECTORY);
    for (from, upto, is_rejected) in [(3, 2, true), (3, 3, false), (HOME.0, 2, false)] {
        let found = driver.rolls_back_directory(NodeId(from), DIRECTORY, upto).unwrap();
        assert_eq!(found, is_rejected, "n{from} at {upto}");
    }
}

#[tokio::test]
async fn interrupted_resync_is_marked_complete_at_the_old_position() {
    let (mut driver, ..) = driver().await;
    let origin = Origin::Group { group: GroupId(1), generation: 0 };
    let user = |sequence: u64| {
        let user = User { name: format!("u{sequence}"), ..User::default() };
        push(origin, sequence, Key::User(ACCOUNT, user.name.clone()).encode(), &user)
    };
    deliver(&mut driver, user(1)).await;
    deliver(&mut driver, user(2)).await;
    resync_and_restart(&mut driver, GroupId(1));
    deliver(&mut driver, user(1)).await;
    assert!(resync::any(&driver.store).unwrap());
    deliver(&mut driver, user(2)).await;
    assert!(!resync::any(&driver.store).unwrap());

    // The node stops after storing the state, but before clearing the mark.
    let mut batch = Batch::default();
    resync::write(&mut batch, GroupId(1), 2);
    driver.store.engine().apply(&batch).unwrap();
    storage::load(&driver.store, true).unwrap();
    assert!(!resync::any(&driver.store).unwrap());
}
