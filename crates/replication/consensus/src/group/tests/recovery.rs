//! Tests the start of a new generation.

use super::*;

/// Two of three voters are lost. The survivor commits its log, restarts alone after it, and adds
/// new voters by snapshot.
#[tokio::test(start_paused = true)]
async fn survivor_restarts_after_its_last_entry() {
    let mut cluster = Cluster::start().await;
    let mut written = 0;
    for n in 0..20 {
        written = cluster.propose(&format!("a{n}")).await.index;
    }
    let survivor = VOTERS.into_iter().find(|n| *n != cluster.leader()).unwrap();
    // The other two form a quorum, so the survivor could otherwise lag arbitrarily.
    cluster.rows(survivor, written).await;
    let last = cluster.propose("acknowledged").await;
    for node in VOTERS {
        cluster.stop_node(node).await;
    }
    let engine: Arc<dyn Engine> = cluster.engines[&survivor].clone();
    let store = NodeStore::open(Arc::clone(&engine), Committer::inline(engine)).unwrap();
    let machine = || Arc::new(RecordingMachine::read(&*engine_of(&store)));
    let end = crate::log_end(GroupId(1), &store).unwrap();
    let tail = crate::unapplied_entries(GroupId(1), &store, machine()).unwrap();
    assert_eq!(end.last - end.applied, tail.len() as u64);
    let base = crate::commit_tail(GroupId(1), &store, machine()).await.unwrap();
    assert_eq!((base, crate::log_end(GroupId(1), &store).unwrap().applied), (end.last, end.last));
    // The survivor may or may not have the last entry, but it has all earlier ones.
    assert!(base + 1 >= last.index);

    let id = |node| RaftId::new(node, u64::from(node != survivor));
    let identity = LogIdentity::new(id(survivor), 1);
    initialize_log(GroupId(1), &store, identity, &[id(survivor)], (base, 7)).await.unwrap();
    let reinit = crate::log_end(GroupId(1), &store).unwrap();
    assert_eq!((reinit.last, reinit.applied), (base, base));
    let others: BTreeSet<NodeId> = VOTERS.into_iter().filter(|n| *n != survivor).collect();
    for node in &others {
        cluster.engines.insert(*node, Arc::default());
        let mut batch = Batch::default();
        LogIdentity::new(id(*node), 1).write(GroupId(1), &mut batch);
        cluster.store(*node).engine().apply(&batch).unwrap();
        cluster.start_node(*node).await;
    }
    cluster.start_node(survivor).await;
    let first = cluster.propose("restarted").await;
    assert!(first.index > base, "indexes continue after the base");
    cluster.change_voters(VOTERS.map(id).into()).await;
    let after = cluster.propose("by three").await;
    for node in VOTERS {
        let rows = cluster.rows(node, after.index).await;
        let texts: Vec<&[u8]> = rows.iter().map(|(_, _, b)| &**b).collect();
        assert!(texts.len() >= 22 && texts.contains(&&b"a19"[..]), "{node}");
        assert!(texts.ends_with(&[b"by three"]) && texts.contains(&&b"restarted"[..]), "{node}");
    }
}
