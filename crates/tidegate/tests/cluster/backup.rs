//! Takes a backup under load and restores it next to the original cluster with the same settings,
//! which is the worst case for a restore drill.

use std::{
    collections::BTreeSet,
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use tidegate_client::Client;
use tidegate_proto::{
    cluster::v1::ChangeVotersRequest,
    definition::v1::{GetServiceDefinitionRequest, PutServiceDefinitionRequest},
    resource::v1::{AdoptResourceRequest, GetResourceRequest, PutResourcePolicyRequest, Resource},
};
use tokio::sync::Mutex;

use crate::{
    harness::{Cluster, NODES, create, create_user, eventually, setup, tidegate, users},
    store_counters,
};

/// Process number of the restored node. Its node ID is 1.
const DRILL: u64 = 9;

const BUCKET: &str = "arn:aws:s3:::photos";

/// Defines a service and registers a bucket with a policy. Returns both as they are stored.
async fn create_resources(client: &Client) -> (String, Resource) {
    let document = r#"{"prefix":"docs","actions":{"Read":{"accessLevel":"Read"}}}"#.to_owned();
    client.send(&PutServiceDefinitionRequest { document, ..Default::default() }).await.unwrap();
    let (arn, account_id) = (BUCKET.to_owned(), "000000000001".to_owned());
    let adopt = AdoptResourceRequest { arn, account_id, ..Default::default() };
    let Resource { arn, account_id, claim_id, .. } =
        client.send(&adopt).await.unwrap().resource.unwrap();
    let policy = format!(
        r#"{{"Statement":{{"Effect":"Deny","Principal":"*","Action":"*","Resource":"{arn}"}}}}"#
    );
    let put = PutResourcePolicyRequest { arn, account_id, claim_id, policy, ..Default::default() };
    client.send(&put).await.unwrap();
    stored_resources(client).await
}

async fn stored_resources(client: &Client) -> (String, Resource) {
    let request = GetServiceDefinitionRequest { prefix: "docs".into(), consistency: None };
    let document = client.send(&request).await.unwrap().definition.unwrap().document;
    let request = GetResourceRequest { arn: BUCKET.to_owned(), consistency: None };
    (document, client.send(&request).await.unwrap().resource.unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn restore_has_all_users_and_buckets_and_does_not_affect_original() {
    let mut cluster = Cluster::running().await;
    let resources = create_resources(&cluster.client(1).await).await;
    let (created, stop) = (Arc::new(Mutex::new(BTreeSet::new())), Arc::new(AtomicBool::new(false)));
    let (writer, stopped, recorded) =
        (cluster.client(1).await, Arc::clone(&stop), Arc::clone(&created));
    let load = tokio::spawn(async move {
        for n in 0.. {
            if stopped.load(Ordering::Acquire) {
                return;
            }
            let name = format!("u{n}");
            if create(&writer, &name).await.is_ok() {
                recorded.lock().await.insert(name);
            }
        }
    });
    eventually("there is something to back up", async || created.lock().await.len() > 50).await;

    let before = created.lock().await.clone();
    let backups = cluster.path().join("backups");
    let profile = cluster.path().join("profile.toml");
    let mut command = tidegate();
    command.args(["backup", "create", "--to"]).arg(&backups).arg("--profile").arg(profile);
    let backup = tokio::task::spawn_blocking(move || command.status().unwrap());
    assert!(backup.await.unwrap().success());
    stop.store(true, Ordering::Release);
    load.await.unwrap();
    let file = fs::read_dir(&backups).unwrap().next().unwrap().unwrap().path();

    // Reuse n1's certificates, keys and peers. Only the data directory and ports differ.
    cluster.clone_config(1, DRILL);
    let dir = cluster.path().join("drill");
    let mut address = String::new();
    cluster.configure(DRILL, |settings| {
        settings["data"] = dir.join("store").to_str().unwrap().into();

        address = format!("https://{}", settings["listen"]["grpc"].as_str().unwrap());
    });
    let restore = || {
        let mut command = tidegate();
        command.arg("restore").arg(&file).arg("--config").arg(cluster.config(DRILL));
        command.output().unwrap()
    };
    let restored = restore();
    assert!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));
    assert!(!restore().status.success(), "restore never overwrites existing data");
    cluster.start(DRILL);

    // The original access key still works.
    eventually("all earlier users exist", async || {
        let Some(drill) = cluster.profile.connect_to(&address).await else { return false };
        users(&drill, None).await.is_ok_and(|present| present.is_superset(&before))
    })
    .await;
    let drill = cluster.client_at(&address).await;
    let (definition, mut bucket) = stored_resources(&drill).await;
    assert!(bucket.restore_date.take().is_some());
    assert_eq!((definition, bucket), resources);
    eventually("the restored node accepts writes", async || create(&drill, "false").await.is_ok())
        .await;
    // In its config, n2 and n3 are the original cluster's nodes.
    let message = ChangeVotersRequest { voters: vec![1, 2, 3], ..ChangeVotersRequest::default() };
    setup(&drill, &message).await;
    eventually("n2 rejects the restored node", async || {
        cluster.logged(2, "rejected a node of another cluster") > 0
    })
    .await;
    store_counters::rounds(&cluster, &NODES, 3).await;

    let home = cluster.client(1).await;
    create_user(&home, "true").await;
    cluster.wait_converged(&NODES).await;
    let present = users(&home, None).await.unwrap();
    assert!(present.contains("true") && !present.contains("false"));
    assert!(present.is_superset(&*created.lock().await));
}
