//! Tests of what a voter finds after a power loss.

use futures::FutureExt as _;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_write_syncs_only_the_log_and_leaves_a_tail() {
    let cluster = Cluster::start().await;
    cluster.propose("first").await;
    let written = cluster.propose("second").await.index;
    for node in VOTERS {
        cluster.rows(node, written).await;
        assert_eq!(cluster.tails(node), [(GroupId(1), written)], "{node}");
        cluster.engines[&node].sync().unwrap();
        assert_eq!(cluster.tails(node), [], "{node}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_covers_an_uncommitted_entry_until_its_state_is_synced() {
    let cluster = Cluster::start().await;
    let written = cluster.propose("first").await.index;
    let leader = cluster.leader();
    let group = cluster.group(leader);
    let nodes = core::mem::take(&mut *cluster.transport.0.lock());
    let pending = group.propose("pending".into(), Duration::from_millis(10)).await;
    assert_eq!(pending, Err(ProposeError::Unknown));
    assert_eq!(cluster.tails(leader), [(GroupId(1), written + 1)]);
    group.checkpoint();
    cluster.engines[&leader].sync().unwrap();
    assert_eq!(cluster.tails(leader), []);

    *cluster.transport.0.lock() = nodes;
    cluster.rows(leader, written + 1).await;
    let durable = MemoryEngine::default();
    durable.restore(cluster.engines[&leader].snapshot());
    let rows = RecordingMachine::read(&durable).rows.into_inner();
    assert_eq!(rows.last().map(|(_, _, bytes)| &**bytes), Some(&b"pending"[..]));

    cluster.propose("last").await;
    group.shutdown().await;
    assert_eq!(cluster.tails(leader), []);
}

#[tokio::test(start_paused = true)]
async fn state_is_not_publishable_before_its_entry_is_durable() {
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    let store = NodeStore::open(Arc::clone(&engine), Committer::inline(engine)).unwrap();
    let durability = GroupLog::open(GroupId(1), store).unwrap().durability;
    let is_publishable = |index| durability.wait_until_publishable(index).now_or_never().is_some();
    durability.on_append(1, 3);
    assert!(!is_publishable(1));
    durability.on_flush(3);
    assert!(is_publishable(3));
    // A new leader replaces the last two entries.
    durability.on_append(2, 2);
    assert!(is_publishable(1) && !is_publishable(2));
}

#[tokio::test(start_paused = true)]
async fn a_slow_state_machine_does_not_write_to_a_deleted_log() {
    let cluster = Cluster::start().await;
    cluster.propose("first").await;
    let (group, store) = (cluster.group(cluster.leader()), cluster.store(cluster.leader()));
    let delay = Duration::from_secs(5);
    let raft = &group.0.raft;
    raft.external_state_machine_request(move |_| tokio::time::sleep(delay).boxed()).await.unwrap();
    assert_eq!(group.propose("late".into(), delay / 2).await, Err(ProposeError::Unknown));
    let applied = group.status().applied;

    group.shutdown_and_join().await;
    crate::delete_log(GroupId(1), &store).await.unwrap();
    tokio::time::sleep(delay).await;
    assert_eq!(group.status().applied, applied + 1, "the entry was applied after Raft stopped");
    assert_eq!(crate::applied_index(GroupId(1), &store).unwrap(), 0);
}
