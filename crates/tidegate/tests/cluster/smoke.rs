//! The shortest end-to-end path through a real cluster. Runs in `cargo test --workspace`.

use std::collections::BTreeSet;

use crate::{
    audit,
    disk_replacement::has_users,
    harness::{Cluster, NODES, create_user, eventually},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_and_its_audit_record_survive_kill_nine_and_replicate() {
    let mut cluster = Cluster::running().await;
    create_user(&cluster.client(1).await, "ada").await;
    for node in NODES {
        cluster.kill_nine(node);
    }
    cluster.start_all().await;
    let written = BTreeSet::from(["ada".to_owned()]);
    for node in NODES {
        eventually("the node has the write", async || has_users(&cluster, node, &written).await)
            .await;
        audit::wait_for_records(&cluster, node, &written, &BTreeSet::new()).await;
    }
    cluster.wait_converged(&NODES).await;
}
