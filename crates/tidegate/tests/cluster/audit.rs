//! The audit trail when nodes die and disks fill. `kill_nine` and `power_cut` use its checks, too.

use std::{
    collections::BTreeSet,
    fs,
    sync::{Arc, Mutex},
    time::Duration,
};

use serde_json::Value;
use tidegate_client::reason;
use tidegate_proto::{
    audit::v1::{LookupAttribute, LookupEventsRequest},
    iam::v1::CreateRoleRequest,
    workload::v1::{GetRoleCredentialsRequest, RegisterInstanceRequest},
};

use crate::{
    disk,
    full_disk::fill,
    harness::{Cluster, create, eventually, users},
    kill_nine::Writers,
};

const MIB: u64 = 1 << 20;

/// A workload that asks for one session after the other, at each node in turn.
pub(crate) struct Sessions {
    issued: Arc<Mutex<BTreeSet<String>>>,
    _task: tokio::task::JoinSet<()>,
}

impl Sessions {
    pub(crate) async fn start(cluster: &Cluster, nodes: &'static [u64], role: &str) -> Self {
        let trust = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"Service":"ec2.amazonaws.com"}}}"#;
        let client = cluster.client(nodes[0]).await.session();
        let made = CreateRoleRequest {
            role_name: role.into(),
            assume_role_policy_document: trust.into(),
            request_id: role.into(),
            ..Default::default()
        };
        eventually("the role is made", async || client.send(&made).await.is_ok()).await;
        let mut request = GetRoleCredentialsRequest::default();
        eventually("the instance has a secret", async || {
            let instance = client
                .send(&RegisterInstanceRequest { role_name: role.into(), ..Default::default() })
                .await;
            request.instance_secret = instance.unwrap_or_default().instance_secret;
            !request.instance_secret.is_empty()
        })
        .await;
        let (issued, mut task) =
            (Arc::<Mutex<BTreeSet<String>>>::default(), tokio::task::JoinSet::new());
        let (profile, shared) = (cluster.profile.clone(), Arc::clone(&issued));
        task.spawn(async move {
            for node in nodes.iter().cycle() {
                let asked =
                    async { profile.connect(*node).await?.send(&request).await.ok()?.credentials };
                if let Ok(Some(given)) = tokio::time::timeout(Duration::from_secs(2), asked).await {
                    shared.lock().unwrap().insert(given.access_key_id);
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        });
        let sessions = Self { issued, _task: task };
        eventually("a session is issued", async || !sessions.issued().is_empty()).await;
        sessions
    }

    /// The ids of their keys.
    pub(crate) fn issued(&self) -> BTreeSet<String> {
        self.issued.lock().unwrap().clone()
    }
}

/// A node's records of the successful calls of an operation.
async fn records(cluster: &Cluster, node: u64, name: &str) -> Vec<Value> {
    let named = LookupAttribute { attribute_key: "EventName".into(), attribute_value: name.into() };
    let mut request = LookupEventsRequest {
        lookup_attributes: vec![named],
        page_size: 1_000,
        ..Default::default()
    };
    let (client, mut all) = (cluster.client(node).await, Vec::<Value>::new());
    loop {
        let page = client.send(&request).await.unwrap_or_default();
        all.extend(
            page.events.iter().map(|event| serde_json::from_str::<Value>(&event.record).unwrap()),
        );
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            all.retain(|record| record["errorCode"].is_null());
            return all;
        }
    }
}

/// Waits until a node has the record of each of these users and sessions.
pub(crate) async fn has_all(
    cluster: &Cluster,
    node: u64,
    users: &BTreeSet<String>,
    sessions: &BTreeSet<String>,
) {
    has_each(cluster, node, "CreateUser", "/requestParameters/userName", users).await;
    let key = "/responseElements/credentials/accessKeyId";
    has_each(cluster, node, "GetRoleCredentials", key, sessions).await;
}

/// Waits until a node has, for each of these values, a record of an operation with that value in a member.
pub(crate) async fn has_each(
    cluster: &Cluster,
    node: u64,
    name: &str,
    member: &str,
    wanted: &BTreeSet<String>,
) {
    eventually(&format!("n{node} has a record of each {name}"), async || {
        tokio::time::sleep(Duration::from_millis(300)).await;
        let all = records(cluster, node, name).await;
        let value = |record: &Value| record.pointer(member).unwrap().as_str().unwrap().to_owned();
        wanted.is_subset(&all.iter().map(value).collect())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn voters_record_the_changes_of_a_node_that_never_comes_back() {
    let mut cluster = Cluster::running().await;
    let writers = Writers::start(&cluster.profile, &[1], "w");
    eventually("writes are acknowledged", async || writers.acknowledged().len() >= 40).await;
    let client = cluster.client(1).await;
    eventually("the last write is acknowledged", async || create(&client, "last").await.is_ok())
        .await;
    cluster.kill_nine(1);
    let mut wanted = writers.stop().await;
    wanted.insert("last".to_owned());
    for node in [2, 4, 5] {
        has_all(&cluster, node, &wanted, &BTreeSet::new()).await;
    }
    let all = records(&cluster, 5, "CreateUser").await;
    assert_eq!(all.iter().map(|r| r["eventID"].as_str()).collect::<BTreeSet<_>>().len(), all.len());
    let recovered = all.iter().filter(|r| r["addendum"]["reason"] == "SERVICE_OUTAGE").count();
    println!("{} records, {recovered} of them from the voters' log", all.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn such_changes_outlive_purges_of_the_log_and_a_crash() {
    outlive(Duration::ZERO).await;
}

/// After half a minute the voters copy the events out of their log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn such_changes_outlive_their_holds() {
    outlive(Duration::from_secs(31)).await;
}

/// The voters' log is the only copy. Raft purges it many times, and the voters are down for a while, before they sign.
async fn outlive(down: Duration) {
    let mut cluster = Cluster::laid_out().await;
    for node in 1..=3 {
        cluster.configure(node, |settings| {
            let raft = settings.entry("raft").or_insert(toml::Table::new().into());
            raft.as_table_mut().unwrap().insert("snapshot_every".into(), 16.into());
        });
    }
    cluster.start_all().await;

    let writers = Writers::start(&cluster.profile, &[1], "w");
    eventually("writes are acknowledged", async || writers.acknowledged().len() >= 40).await;
    let client = cluster.client(1).await;
    eventually("the last write is acknowledged", async || create(&client, "last").await.is_ok())
        .await;
    cluster.kill_nine(1);
    let later = Writers::start(&cluster.profile, &[2, 3], "x");
    let mut wanted = writers.stop().await;
    wanted.insert("last".to_owned());
    eventually("the log goes on", async || later.acknowledged().len() >= 60).await;
    for node in [2, 3] {
        cluster.kill_nine(node);
    }
    wanted.extend(later.stop().await);
    tokio::time::sleep(down).await;
    for node in [2, 3] {
        cluster.start(node);
    }
    cluster.serves(2).await;
    has_all(&cluster, 2, &wanted, &BTreeSet::new()).await;
    let all = records(&cluster, 2, "CreateUser").await;
    let recovered = all.iter().filter(|r| r["addendum"]["reason"] == "SERVICE_OUTAGE").count();
    println!("{} records, {recovered} of them from the voters' log", all.len());
}

async fn fill_the_audit_disk() {
    let mut cluster = Cluster::laid_out().await;
    let image = cluster.path().join("small.img");
    let mounted = disk::create(&image, 64 * MIB, &cluster.path().join("small"), "noatime");
    for (node, on_failure) in [(1, "refuse"), (2, "alarm")] {
        let text = format!(
            "folder = '{}'\nreserve_bytes = {}\non_failure = '{on_failure}'",
            mounted.at.display(),
            24 * MIB
        );
        cluster.configure(node, |settings| {
            drop(settings.insert("audit".into(), toml::Value::Table(text.parse().unwrap())));
        });
    }
    cluster.start_all().await;
    let (strict, lenient) = (cluster.client(1).await, cluster.client(2).await);
    fill(&mounted.at, 16 * MIB);
    eventually("reads lose their records", async || {
        users(&strict, None).await.is_ok() && cluster.metric(1, "tidegate_audit_dropped_total") > 0
    })
    .await;
    let (mut made, mut number) = (BTreeSet::new(), 0);
    let mut change = async |client| {
        number += 1;
        let name = format!("u{number}");
        create(client, &name).await.map(|_| made.insert(name)).map_err(|status| reason(&status).0)
    };
    eventually("the reserve takes a change", async || change(&strict).await.is_ok()).await;

    // The file system keeps some blocks for root.
    let mut rest = fs::File::create(mounted.at.join("rest")).unwrap();
    eventually("n1 refuses changes, and n2 goes on", async || {
        std::io::copy(&mut std::io::repeat(1), &mut rest).unwrap_err();
        let is_failing = cluster.metric(2, "tidegate_audit_failing") == 1;
        (change(&strict).await, change(&lenient).await) == (Err("DISK_FULL".to_owned()), Ok(true))
            && is_failing
    })
    .await;
    drop(rest);
    for name in ["rest", "ballast"] {
        fs::remove_file(mounted.at.join(name)).unwrap();
    }
    eventually("changes are taken again", async || change(&strict).await.is_ok()).await;
    has_all(&cluster, 1, &made, &BTreeSet::new()).await;
    assert!(cluster.metric(2, "tidegate_audit_alarms_total{rule=\"RecordsLost\"}") > 0);
    drop(cluster);
}

mod privileged {
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "integration tier"]
    async fn a_full_disk_costs_reads_first_and_then_refuses_changes() {
        super::fill_the_audit_disk().await;
    }
}
