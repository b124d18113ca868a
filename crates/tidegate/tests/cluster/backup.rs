//! A backup is taken under load and restored beside the cluster that it comes from, with that cluster's own settings: the
//! worst that a drill can do.

use std::{
    collections::BTreeSet,
    fs,
    net::TcpListener,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tidegate_proto::cluster::v1::{ChangeVotersRequest, ChangeVotersResponse};
use tokio::sync::Mutex;

use crate::harness::{Cluster, NODES, call, create, eventually, tidegate, users};

const CHANGE_VOTERS: &str = "/tidegate.cluster.v1.ClusterService/ChangeVoters";
/// The file of the restored node beside those of the old ones; in it stands the number 1.
const DRILL: u64 = 9;
/// In this time a voter would have taken what a new leader sends.
const LONG_ENOUGH: Duration = Duration::from_secs(4);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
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
    fs::copy(cluster.config(1), cluster.config(DRILL)).unwrap();
    let folder = cluster.path().join("drill");
    let mut address = String::new();
    cluster.configure(DRILL, |settings| {
        settings["data"] = folder.join("store").to_str().unwrap().into();
        let listen = settings["listen"].as_table_mut().unwrap();
        for (_, at) in listen.iter_mut().filter(|(_, at)| at.is_str()) {
            let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
            *at = free.to_string().into();
        }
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
    let drill = cluster.profile.connect_to(&address).await.unwrap();
    eventually("it takes writes", async || create(&drill, "false").await.is_ok()).await;
    // By its settings n2 and n3 are the old ones.
    let message = ChangeVotersRequest { voters: vec![1, 2, 3], ..ChangeVotersRequest::default() };
    let _changed: ChangeVotersResponse = call(&drill, CHANGE_VOTERS, message).await.unwrap();
    tokio::time::sleep(LONG_ENOUGH).await;

    let home = cluster.client(1).await;
    create(&home, "true").await.unwrap();
    cluster.agree(&NODES).await;
    let there = users(&home, None).await.unwrap();
    assert!(there.contains("true") && !there.contains("false"));
    assert!(there.is_superset(&*made.lock().await));
    let log = fs::read_to_string(cluster.log(2)).unwrap();
    assert!(log.contains("a node of another cluster calls this one"), "{log}");
}
