//! A read replica reports what may have happened to a write that it forwarded.

use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tidegate_client::reason;

use crate::harness::{Cluster, NODES, create, create_user};

fn signal(cluster: &Cluster, node: u64, signal: Signal) {
    let pid = Pid::from_raw(cluster.pid(node).try_into().unwrap()).unwrap();
    kill_process(pid, signal).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn outcome_stays_unknown_if_a_later_attempt_finds_no_quorum() {
    let mut cluster = Cluster::running().await;
    let replica = cluster.client(4).await;
    create_user(&replica, "ada").await;
    cluster.wait_converged(&NODES).await;
    for voter in 1..=3 {
        signal(&cluster, voter, Signal::STOP);
    }

    let resume_leader = async {
        // Meanwhile, the replica's first attempt times out.
        tokio::time::sleep(Duration::from_secs(4)).await;
        cluster.kill_nine(2);
        cluster.kill_nine(3);
        signal(&cluster, 1, Signal::CONT);
    };
    let (result, ()) = tokio::join!(create(&replica, "bob"), resume_leader);
    let error = result.unwrap_err();
    assert_eq!(reason(&error).0, "UNKNOWN_OUTCOME", "{error:?}");
}
