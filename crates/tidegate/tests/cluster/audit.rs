//! The audit log under node failures and full disks. `kill_nine` and `power_cut` reuse its checks.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use serde_json::Value;
use tidegate_proto::{
    audit::v1::{LookupAttribute, LookupEventsRequest},
    iam::v1::CreateRoleRequest,
    workload::v1::{GetRoleCredentialsRequest, RegisterInstanceRequest},
};

use crate::{
    harness::{Cluster, create, eventually},
    kill_nine::Writers,
};

/// How long [`Sessions`] waits for one node before it tries the next.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A workload that repeatedly requests sessions, cycling through the nodes.
pub(crate) struct Sessions {
    issued: Arc<Mutex<BTreeSet<String>>>,
    _task: tokio::task::JoinSet<()>,
}

impl Sessions {
    pub(crate) async fn start(cluster: &Cluster, nodes: &'static [u64], role: &str) -> Self {
        let trust = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
            "Action":"sts:AssumeRole","Principal":{"Service":"ec2.amazonaws.com"}}}"#;
        let client = cluster.client(nodes[0]).await.session();
        let create_role = CreateRoleRequest {
            role_name: role.into(),
            assume_role_policy_document: trust.into(),
            request_id: role.into(),
            ..Default::default()
        };
        eventually("the role is created", async || client.send(&create_role).await.is_ok()).await;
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
            let mut rate_limit = tokio::time::interval(Duration::from_millis(20));
            rate_limit.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            for node in nodes.iter().cycle() {
                rate_limit.tick().await;
                let fetch =
                    async { profile.connect(*node).await?.send(&request).await.ok()?.credentials };
                if let Ok(Some(credentials)) = tokio::time::timeout(REQUEST_TIMEOUT, fetch).await {
                    shared.lock().unwrap().insert(credentials.access_key_id);
                }
            }
        });
        let sessions = Self { issued, _task: task };
        eventually("a session is issued", async || !sessions.issued().is_empty()).await;
        sessions
    }

    /// Returns the access key IDs of the issued sessions.
    pub(crate) fn issued(&self) -> BTreeSet<String> {
        self.issued.lock().unwrap().clone()
    }
}

/// Returns a node's records of the successful requests for an operation, or `None` on an error.
pub(crate) async fn records(cluster: &Cluster, node: u64, name: &str) -> Option<Vec<Value>> {
    let attribute =
        LookupAttribute { attribute_key: "EventName".into(), attribute_value: name.into() };
    let mut request = LookupEventsRequest {
        lookup_attributes: vec![attribute],
        page_size: 1_000,
        ..Default::default()
    };
    let (client, mut all) = (cluster.client(node).await, Vec::<Value>::new());
    loop {
        let page = client.send(&request).await.ok()?;
        all.extend(
            page.events.iter().map(|event| serde_json::from_str::<Value>(&event.record).unwrap()),
        );
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            all.retain(|record| record["errorCode"].is_null());
            return Some(all);
        }
    }
}

/// Waits until a node has the record of each of these users and sessions.
pub(crate) async fn wait_for_records(
    cluster: &Cluster,
    node: u64,
    users: &BTreeSet<String>,
    sessions: &BTreeSet<String>,
) {
    wait_for_each_record(cluster, node, "CreateUser", "/requestParameters/userName", users).await;
    let key = "/responseElements/credentials/accessKeyId";
    wait_for_each_record(cluster, node, "GetRoleCredentials", key, sessions).await;
}

/// Waits until a node has, for each expected value, a `name` record with that value at `member`.
pub(crate) async fn wait_for_each_record(
    cluster: &Cluster,
    node: u64,
    name: &str,
    member: &str,
    expected: &BTreeSet<String>,
) {
    eventually(&format!("n{node} has a record of each {name}"), async || {
        let Some(all) = records(cluster, node, name).await else { return false };
        let value = |record: &Value| record.pointer(member).unwrap().as_str().unwrap().to_owned();
        expected.is_subset(&all.iter().map(value).collect())
    })
    .await;
}

/// Users whose creation was acknowledged.
struct Acknowledged {
    all: BTreeSet<String>,
    /// The last one. It took a single request, whereas [`Writers`] retry and each retry is
    /// recorded.
    last: String,
}

/// Creates users through n1 and kills it right after an acknowledgment. It has usually not signed
/// its last events by then, so they exist only in the voters' outboxes.
async fn write_and_kill_n1(cluster: &mut Cluster) -> Acknowledged {
    let writers = Writers::start(&cluster.profile, &[1], "w");
    eventually("writes are acknowledged", async || writers.acknowledged().len() >= 40).await;
    let (client, mut attempt) = (cluster.client(1).await, 0);
    eventually("the last write is acknowledged", async || {
        attempt += 1;
        create(&client, &format!("last-{attempt}")).await.is_ok()
    })
    .await;
    cluster.kill_nine(1);
    let (mut all, last) = (writers.stop().await, format!("last-{attempt}"));
    all.insert(last.clone());
    Acknowledged { all, last }
}

/// Waits until `node` has a record of every user, and checks that no request is recorded twice.
async fn assert_recorded_once(cluster: &Cluster, node: u64, users: &Acknowledged) {
    wait_for_records(cluster, node, &users.all, &BTreeSet::new()).await;
    let mut found = None;
    eventually("the lookup succeeds", async || {
        found = records(cluster, node, "CreateUser").await;
        found.is_some()
    })
    .await;
    let all = found.unwrap();
    assert_eq!(all.iter().map(|r| r["eventID"].as_str()).collect::<BTreeSet<_>>().len(), all.len());
    assert_eq!(all.iter().filter(|r| r["requestParameters"]["userName"] == users.last).count(), 1);
    let recovered = all.iter().filter(|r| r["addendum"]["reason"] == "SERVICE_OUTAGE").count();
    println!("n{node}: {} records, {recovered} of them from the voters' outboxes", all.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn voters_record_changes_of_lost_node() {
    let mut cluster = Cluster::running().await;
    let users = write_and_kill_n1(&mut cluster).await;
    for node in [2, 4, 5] {
        assert_recorded_once(&cluster, node, &users).await;
    }
}

/// The remaining voters purge their Raft logs several times and crash before they sign n1's events.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn outbox_survives_log_purges_and_a_crash() {
    let mut cluster = Cluster::configured().await;
    for node in 1..=3 {
        cluster.configure(node, |settings| {
            let raft = settings.entry("raft").or_insert(toml::Table::new().into());
            raft.as_table_mut().unwrap().insert("snapshot_every".into(), 16.into());
        });
    }
    cluster.start_all().await;
    let mut users = write_and_kill_n1(&mut cluster).await;
    let later = Writers::start(&cluster.profile, &[2, 3], "x");
    eventually("the log grows", async || later.acknowledged().len() >= 60).await;
    for node in [2, 3] {
        cluster.kill_nine(node);
    }
    users.all.extend(later.stop().await);
    for node in [2, 3] {
        cluster.start(node);
    }
    cluster.wait_ready(2).await;
    assert_recorded_once(&cluster, 2, &users).await;
}

/// Tests that need root and a loop device.
mod privileged {
    use std::fs;

    use tidegate_client::reason;

    use super::*;
    use crate::{disk, full_disk::fill, harness::users};

    const MIB: u64 = 1 << 20;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "integration tier"]
    async fn full_disk_drops_read_events_then_rejects_writes() {
        let mut cluster = Cluster::configured().await;
        let image = cluster.path().join("small.img");
        disk::make_image(&image, 64 * MIB).unwrap();
        let mounted = disk::mount(&image, &cluster.path().join("small"), "noatime").unwrap();
        for (node, on_failure) in [(1, "reject"), (2, "alarm")] {
            let text = format!(
                "directory = '{}'\nreserve_bytes = {}\non_failure = '{on_failure}'",
                mounted.path.display(),
                24 * MIB
            );
            cluster.configure(node, |settings| {
                drop(settings.insert("audit".into(), toml::Value::Table(text.parse().unwrap())));
            });
        }
        cluster.start_all().await;
        let (strict, lenient) = (cluster.client(1).await, cluster.client(2).await);
        fill(&mounted.path, 16 * MIB);
        eventually("read events are dropped", async || {
            users(&strict, None).await.is_ok()
                && cluster.metric(1, "tidegate_audit_dropped_total") > 0
        })
        .await;
        let (mut created, mut number) = (BTreeSet::new(), 0);
        let mut change = async |client| {
            number += 1;
            let name = format!("u{number}");
            create(client, &name)
                .await
                .map(|_| created.insert(name))
                .map_err(|status| reason(&status).0)
        };
        eventually("a write succeeds using the reserve", async || change(&strict).await.is_ok())
            .await;

        // The file system keeps some blocks for root.
        let mut rest = fs::File::create(mounted.path.join("rest")).unwrap();
        eventually("n1 rejects writes and n2 continues", async || {
            std::io::copy(&mut std::io::repeat(1), &mut rest).unwrap_err();
            let is_failing = cluster.metric(2, "tidegate_audit_failing") == 1;
            (change(&strict).await, change(&lenient).await)
                == (Err("DISK_FULL".to_owned()), Ok(true))
                && is_failing
        })
        .await;
        drop(rest);
        for name in ["rest", "ballast"] {
            fs::remove_file(mounted.path.join(name)).unwrap();
        }
        eventually("writes succeed again", async || change(&strict).await.is_ok()).await;
        wait_for_records(&cluster, 1, &created, &BTreeSet::new()).await;
        assert!(cluster.metric(2, "tidegate_audit_alarms_total{rule=\"RecordsLost\"}") > 0);
        drop(cluster);
    }
}
