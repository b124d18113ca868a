//! A node joins with a single-use token that is bound to its ID.

use std::process::Output;

use crate::harness::{Cluster, NODES, create_user, eventually, tidegate};

/// Creates a join token for a node.
fn create_token(cluster: &Cluster, node: &str, extra_args: &[&str]) -> Output {
    let profile = cluster.path().join("profile.toml");
    let mut command = tidegate();
    command.arg("--profile").arg(profile);
    command
        .args(["cluster", "create-join-token", node, "us-east-1", "-o", "json"])
        .args(extra_args);
    command.output().unwrap()
}

/// Starts a node that must fail to join, and returns its stderr.
fn failed_join_stderr(cluster: &Cluster, node: u64, token: &str) -> String {
    let mut command = tidegate();
    command.args(["node", "--config"]).arg(cluster.config(node)).args(["--join", token]);
    let output = command.output().unwrap();
    assert!(!output.status.success());
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn node_joins_with_single_use_token() {
    let mut cluster = Cluster::running().await;
    let home = cluster.client(1).await;
    create_user(&home, "ada").await;
    for node in [6, 7] {
        cluster.add_node(node, "us-east-1");
        cluster.configure(node, |settings| drop(settings.remove("peers")));
    }

    let existing = create_token(&cluster, "3", &[]);
    assert!(String::from_utf8_lossy(&existing.stderr).contains("n3 cannot join"), "{existing:?}");
    let short = create_token(&cluster, "6", &["--lifetime", "10s"]);
    assert!(String::from_utf8_lossy(&short.stderr).contains("between 900"), "{short:?}");
    let created = create_token(&cluster, "6", &["--lifetime", "20m"]);
    let created: serde_json::Value = serde_json::from_slice(&created.stdout).unwrap();
    let secret = created["token"].as_str().unwrap();

    let output = failed_join_stderr(&cluster, 6, "tidegate-join-nothing");
    assert!(output.contains("create-join-token"), "{output}");
    let output = failed_join_stderr(&cluster, 7, secret);
    assert!(
        output.contains("failed to join the cluster") && output.contains("ACCESS_DENIED"),
        "{output}"
    );

    cluster.environment.push(("TIDEGATE_JOIN".to_owned(), secret.to_owned()));
    cluster.start(6);
    let mut address = String::new();
    cluster.configure(6, |settings| {
        settings["listen"]["grpc"].as_str().unwrap().clone_into(&mut address);
    });
    let address = format!("https://{address}");
    eventually("the node has caught up", async || {
        let Some(joined) = cluster.profile.connect_to(&address).await else { return false };
        crate::harness::users(&joined, None).await.is_ok_and(|present| present.contains("ada"))
    })
    .await;

    // The node restarts with the same arguments, even though the token was used.
    cluster.kill_nine(6);
    cluster.start(6);
    eventually("it serves again", async || cluster.profile.connect_to(&address).await.is_some())
        .await;
    let mut command = tidegate();
    command.args(["node", "--resync", "--config"]).arg(cluster.config(7));
    let output = command.output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("requires `peers`"), "{output:?}");

    // The token cannot be reused to replace the node that joined.
    let data = cluster.path().join("elsewhere");
    cluster.configure(6, |settings| {
        settings.insert("data".to_owned(), toml::Value::String(data.display().to_string()));
        let listen = settings["listen"].as_table_mut().unwrap();
        listen.insert("peer".to_owned(), toml::Value::String("127.0.0.1:1".to_owned()));
    });
    let output = failed_join_stderr(&cluster, 6, secret);
    assert!(output.contains("n6 is already a member"), "{output}");
    cluster.wait_converged(&NODES).await;
}
