//! Tests of the traffic and the failover of an idle Raft group, on a paused clock.

use super::*;

/// Confirms a read every 40 ms for two seconds, as probes do. Returns the number of messages.
async fn probe(cluster: &Cluster) -> u64 {
    let leader = cluster.group(cluster.leader());
    cluster.transport.1.store(0, Ordering::Relaxed);
    for _ in 0..50 {
        leader.read_index().await.unwrap();
        tokio::time::sleep(Duration::from_millis(40)).await;
    }
    cluster.transport.1.swap(0, Ordering::Relaxed)
}

#[tokio::test(start_paused = true)]
async fn reads_replace_heartbeats_until_they_stop() {
    let cluster = Cluster::start().await;
    cluster.propose("first").await;
    probe(&cluster).await;
    assert_eq!(probe(&cluster).await, 100, "one message per read and follower");

    let leader = cluster.group(cluster.leader());
    let before = leader.status();
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(leader.status(), before);
    assert!(!leader.has_lost_quorum());
}

#[tokio::test(start_paused = true)]
async fn quiet_followers_elect_a_leader_on_time() {
    let cluster = Cluster::start().await;
    cluster.propose("first").await;
    probe(&cluster).await;
    let old = cluster.group(cluster.leader());
    cluster.stop_node(cluster.leader()).await;
    assert_eq!(old.stopped().await, None);
    // The old leader's lease and the longest election timeout are 600 ms each.
    tokio::time::sleep(Duration::from_millis(1_200)).await;
    assert!(cluster.transport.0.lock().values().any(Group::is_leading));
}

#[tokio::test(start_paused = true)]
async fn a_sole_voter_sends_heartbeats_to_its_learners() {
    let cluster = Cluster::start().await;
    cluster.propose("first").await;
    let leader = cluster.leader();
    cluster.change_voters([RaftId::new(leader, 0)].into()).await;
    probe(&cluster).await;
    assert!(probe(&cluster).await >= 40, "a heartbeat to each learner at least every 100 ms");
}
