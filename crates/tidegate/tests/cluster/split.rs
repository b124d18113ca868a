//! `doctor` leads with the cause if a restore or a recovery leaves the old voters running.

use tidegate_model::version::APPLY_VERSION;
use tidegate_proto::{cluster::v1::DescribeClusterRequest, iam::v1::CreateAccessKeyRequest};

use crate::{
    harness::{Cluster, eventually, setup, tidegate},
    migrate_command::{back_up, json, run, succeed},
    spares::check_still_counted,
};

/// Waits until the report starts with `lead`, and leaves its consequences to `--all` and JSON.
async fn check_report(cluster: &Cluster, lead: &str, check: &str) {
    eventually("the peer checks fail", async || {
        let report = json(cluster, "doctor").await;
        let mut findings = report["findings"].as_array().into_iter().flatten();
        findings.any(|f| f["check"] == "peer" && f["caused_by"]["check"] == check)
    })
    .await;
    eventually("doctor leads with the cause", async || {
        let (code, text) = run(cluster, "doctor").await;
        code == 5 && text.starts_with(lead) && !text.contains("peer ports")
    })
    .await;
    assert!(run(cluster, "doctor --all").await.1.contains("peer ports"));
}

/// n5 rejects a key that n4 has created since the partition, but still serves other keys.
async fn check_that_a_new_key_cannot_decommission_n5(cluster: &Cluster) {
    let created = setup(&cluster.client(4).await, &CreateAccessKeyRequest::default()).await;
    let key = created.access_key.unwrap();
    let text = std::fs::read_to_string(cluster.path().join("profile.toml")).unwrap();
    let mut profile: toml::Table = text.parse().unwrap();
    profile.insert("access_key_id".to_owned(), key.access_key.unwrap().access_key_id.into());
    profile.insert("secret_access_key".to_owned(), key.secret_access_key.into());
    let path = cluster.path().join("new-key.toml");
    std::fs::write(&path, profile.to_string()).unwrap();
    let mut command = tidegate();
    command.args(["--at", "n4", "cluster", "decommission", "5", "--profile"]).arg(path);
    let stderr = String::from_utf8(command.output().unwrap().stderr).unwrap();
    assert!(stderr.contains("still serves clients"), "{stderr}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn doctor_reports_a_restore_beside_the_old_disks() {
    let mut cluster = Cluster::running().await;
    let file = back_up(&cluster).await;
    cluster.kill_nine(1);
    cluster.configure(1, |settings| {
        settings["data"] = cluster.path().join("restored").to_str().unwrap().into();
    });
    let mut restore = tidegate();
    restore.arg("restore").arg(file).arg("--config").arg(cluster.config(1));
    assert!(restore.status().unwrap().success());
    cluster.start(1);
    check_report(&cluster, "The profile reaches 2 different clusters.", "cluster id").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn doctor_reports_a_recovery_beside_a_partitioned_majority() {
    let mut cluster = Cluster::running().await;
    let standby = cluster.client(4).await;
    eventually("the directory has the latest apply version", async || {
        let groups = setup(&standby, &DescribeClusterRequest {}).await.groups;
        groups.iter().all(|group| group.apply_version == APPLY_VERSION)
    })
    .await;
    succeed(&cluster, "user create before --wait").await;
    succeed(&cluster, "cluster partition us-east-1").await;
    let preview = succeed(&cluster, "--at n4 cluster recover 4").await;
    assert!(preview.contains("The surviving state is at most"), "{preview}");
    succeed(&cluster, "--at n4 cluster recover 4 --yes").await;
    check_report(&cluster, "The old voters kept their quorum", "generation").await;

    // The recovery has evicted the read replica n5 too, which still serves.
    check_still_counted(&cluster, 4, 5).await;
    let (code, text) = run(&cluster, "--at n4 cluster decommission 5").await;
    assert!(code == 1 && text.contains("still serves clients"), "{text}");
    check_that_a_new_key_cannot_decommission_n5(&cluster).await;
    cluster.kill_nine(5);
    succeed(&cluster, "--at n4 cluster decommission 5").await;
    succeed(&cluster, "--at n4 user create grace --wait").await;

    // No node that knows of the recovery is left, and n1 has a change that it discarded.
    succeed(&cluster, "--at n1 user create discarded").await;
    for node in 2..=4 {
        cluster.kill_nine(node);
    }
    let (code, text) = run(&cluster, "--at n1 cluster recover 1 --yes").await;
    assert!(code == 1 && text.contains("n1 has missed the recovery of g0"), "{text}");
}
