//! A backup is taken under load and restored beside the cluster that it comes from, with that cluster's own settings: the
//! worst that a drill can do.

use std::{
    collections::BTreeSet,
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use tidegate_proto::cluster::v1::ChangeVotersRequest;
use tokio::sync::Mutex;

use crate::{
    harness::{Cluster, NODES, create, create_user, eventually, setup, tidegate, users},
    marks,
};

/// The file of the restored node beside those of the old ones; in it stands the number 1.
const DRILL: u64 = 9;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn a_restored_backup_has_every_name_and_the_old_cluster_notices_nothing() {
    let mut cluster = Cluster::running().await;
    let (made, stop) = (Arc::new(Mutex::new(BTreeSet::new())), Arc::new(AtomicBool::new(false)));
    let (writer, ended, noted) = (cluster.client(1).await, Arc::clone(&stop), Arc::clone(&made));
    let load = tokio::spawn(async move {
        for n in 0.. {
            if ended.load(Ordering::Acquire) {
                return;
            }
            let name = format!("u{n}");
            if create(&writer, &name).await.is_ok() {
                noted.lock().await.insert(name);
            }
        }
    });
    eventually("there is something to back up", async || made.lock().await.len() > 50).await;

    let before = made.lock().await.clone();
    let backups = cluster.path().join("backups");
    let profile = cluster.path().join("profile.toml");
    let taken = tokio::task::spawn_blocking({
        let (profile, backups) = (profile.clone(), backups.clone());
        move || {
            let mut command = tidegate();
            command.args(["backup", "create", "--to"]).arg(backups);
            command.arg("--profile").arg(profile).status().unwrap()
        }
    });
    assert!(taken.await.unwrap().success());
    stop.store(true, Ordering::Release);
    load.await.unwrap();
    let file = fs::read_dir(&backups).unwrap().next().unwrap().unwrap().path();

    // Certificates, keys and peers are those of the old n1: only folder and ports are others.
    cluster.clone_config(1, DRILL);
    let folder = cluster.path().join("drill");
    let mut address = String::new();
    cluster.configure(DRILL, |settings| {
        settings["data"] = folder.join("store").to_str().unwrap().into();

        address = format!("https://{}", settings["listen"]["grpc"].as_str().unwrap());
    });
    let restore = || {
        let mut command = tidegate();
        command.arg("restore").arg(&file).arg("--config").arg(cluster.config(DRILL));
        command.output().unwrap()
    };
    let restored = restore();
    assert!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));
    assert!(!restore().status.success(), "what is there is never overwritten");
    cluster.start(DRILL);

    // The old access key signs.
    eventually("every name from before is there", async || {
        let Some(drill) = cluster.profile.connect_to(&address).await else { return false };
        users(&drill, None).await.is_ok_and(|there| there.is_superset(&before))
    })
    .await;
    let drill = cluster.client_at(&address).await;
    eventually("it takes writes", async || create(&drill, "false").await.is_ok()).await;
    // By its settings n2 and n3 are the old ones.
    let message = ChangeVotersRequest { voters: vec![1, 2, 3], ..ChangeVotersRequest::default() };
    setup(&drill, &message).await;
    eventually("n2 rejects the restored node", async || {
        cluster.logged(2, "a node of another cluster calls this one") > 0
    })
    .await;
    marks::rounds(&cluster, &NODES, 3).await;

    let home = cluster.client(1).await;
    create_user(&home, "true").await;
    cluster.agree(&NODES).await;
    let there = users(&home, None).await.unwrap();
    assert!(there.contains("true") && !there.contains("false"));
    assert!(there.is_superset(&*made.lock().await));
}
