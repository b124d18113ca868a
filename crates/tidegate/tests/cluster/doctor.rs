//! A node whose copy of an account differs from the voters' fences the account and repairs it if it
//! can, and `tidegate doctor` reports it.

use std::{path::Path, sync::Arc};

use prost::Message;
use tidegate_client::Client;
use tidegate_model::{Key, record::User};
use tidegate_proto::{
    cluster::v1::{Link, SetLinkRequest},
    iam::v1::{CreateAccountRequest, ListUsersRequest, ListUsersResponse},
};
use tidegate_replica::{Clock, Record};
use tidegate_store::{Committer, Engine, NodeStore, SledEngine, SledOptions};
use tonic_types::StatusExt;

use crate::harness::{
    Cluster, LIST_USERS, Profile, any_authorize_request, authorize, call, create, eventually,
    put_policy, setup, tidegate, users,
};

/// Part of the line that a node logs when it fences an account.
pub(crate) const FENCED: &str = "not serving decisions for this account";
pub(crate) const DENY_ALL: &str =
    r#"{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"*","Resource":"*"}]}"#;

/// Creates an account, and returns its ID and its root user's profile.
pub(crate) async fn create_member_account(cluster: &Cluster) -> (u64, Profile) {
    let message = CreateAccountRequest {
        name: "member".to_owned(),
        email: "member@example.com".to_owned(),
        ..CreateAccountRequest::default()
    };
    let created = setup(&cluster.client(1).await, &message).await;
    let key = created.root_access_key.unwrap();
    let profile = Profile {
        access_key_id: key.access_key.unwrap().access_key_id,
        secret_access_key: key.secret_access_key,
        ..cluster.profile.clone()
    };
    (created.account.unwrap().id.parse().unwrap(), profile)
}

/// Corrupts a user's record in a stopped node's store: same key and timestamp, different value.
pub(crate) fn corrupt(store: &Path, account: u64, user: &str) {
    let options = SledOptions::default();
    let engine: Arc<dyn Engine> = Arc::new(SledEngine::open(store, options).unwrap());
    let store = NodeStore::open(Arc::clone(&engine), Committer::inline(engine)).unwrap();
    let key = Key::User(account, user.to_owned()).encode();
    let row = store.record(&key).unwrap().unwrap();
    let mut value = User::decode(row.value.clone().unwrap()).unwrap();
    "/somewhere/else/".clone_into(&mut value.path);
    let corrupted = Record { value: Some(value.encode_to_vec().into()), ..row };
    let (batch, changes) = store.merge(&[corrupted], &Clock::default(), None).unwrap();
    assert_eq!(changes.len(), 1);
    store.engine().apply(&batch).unwrap();
    store.engine().sync().unwrap();
}

pub(crate) async fn error_reason(client: &Client) -> String {
    match authorize(client, any_authorize_request()).await {
        Ok(_) => String::new(),
        Err(status) => status.get_details_error_info().map_or_default(|i| i.reason),
    }
}

/// Returns the level, subject and message of the doctor's account findings.
pub(crate) fn account_findings(cluster: &Cluster) -> Vec<(String, String, String)> {
    let result = tidegate()
        .args(["doctor", "-o", "json", "--profile"])
        .arg(cluster.path().join("profile.toml"))
        .output()
        .unwrap();
    let report: serde_json::Value = serde_json::from_slice(&result.stdout).unwrap();
    let findings = report["findings"].as_array().unwrap();
    let matching = findings.iter().filter(|f| f["check"] == "account");
    let string = |value: &serde_json::Value| value.as_str().unwrap().to_owned();
    matching.map(|f| (string(&f["level"]), string(&f["subject"]), string(&f["message"]))).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn corrupt_account_is_fenced_locally_and_repaired() {
    let mut cluster = Cluster::running().await;
    let (account, profile) = create_member_account(&cluster).await;
    eventually("the account has a user", async || {
        let Some(client) = profile.connect(1).await else { return false };
        create(&client, "ada").await.is_ok()
    })
    .await;
    cluster.wait_converged(&[1, 2, 3, 4, 5]).await;
    assert_eq!(account_findings(&cluster), []);

    // A read replica resyncs the account.
    cluster.kill_nine(4);
    corrupt(&cluster.path().join("n4").join("store"), account, "ada");
    cluster.start(4);
    cluster.wait_ready(4).await;
    let member_client = profile.connect(4).await.unwrap();
    // The fence lasts under a second, so check the log.
    eventually("the account is fenced", async || {
        let log = std::fs::read_to_string(cluster.log(4)).unwrap();
        log.contains(FENCED)
    })
    .await;
    assert_eq!(error_reason(&cluster.client(4).await).await, "", "other accounts are still served");
    assert_eq!(
        error_reason(&profile.connect(5).await.unwrap()).await,
        "",
        "other nodes still serve the account"
    );
    eventually("the account is repaired", async || error_reason(&member_client).await.is_empty())
        .await;
    assert!(users(&member_client, None).await.unwrap().contains("ada"));
    cluster.wait_converged(&[1, 2, 3, 4, 5]).await;
    assert!(cluster.metric(4, "tidegate_alarms_total") > 0);
    eventually("the doctor reports it", async || {
        let found = account_findings(&cluster);
        found.len() == 1 && found[0].0 == "warn" && found[0].1 == "n4"
    })
    .await;

    // A voter is outvoted, and heals.
    cluster.kill_nine(3);
    corrupt(&cluster.path().join("n3").join("store"), account, "ada");
    cluster.start(3);
    wait_set_aside(&cluster, 3, "outvoted").await;
    eventually("the voter has healed", async || has_intact_user(&profile, 3).await).await;
    cluster.wait_converged(&[1, 2, 3, 4, 5]).await;
    for node in [1, 2, 5] {
        assert_eq!(cluster.logged(node, FENCED), 0, "n{node} is in the majority");
    }
}

/// Waits until a node has set its store aside for `cause`.
pub(crate) async fn wait_set_aside(cluster: &Cluster, node: u64, cause: &str) {
    let directory = cluster.path().join(format!("n{node}/store/set-aside"));
    eventually("the store is set aside", async || {
        let mut entries = std::fs::read_dir(&directory).into_iter().flatten();
        entries.any(|entry| entry.unwrap().file_name().to_str().unwrap().ends_with(cause))
    })
    .await;
}

/// Returns `true` if a node lists `ada` with the original path, which `corrupt` changes.
pub(crate) async fn has_intact_user(profile: &Profile, node: u64) -> bool {
    let Some(client) = profile.connect(node).await else { return false };
    let page: Result<ListUsersResponse, _> =
        call(&client, LIST_USERS, ListUsersRequest::default()).await;
    page.is_ok_and(|page| page.users.iter().any(|u| u.user_name == "ada" && u.path == "/"))
}

/// Delays the voters' messages to node 4 by 10 to 400 ms. Without a delay, a read replica keeps up
/// with any load and can always compare digests.
async fn delay_unevenly(cluster: &Cluster) {
    let millis = |n: i32| Some(prost_types::Duration { seconds: 0, nanos: n * 1_000_000 });
    let (from_region, to_region) = ("eu-central-1".to_owned(), "us-east-1".to_owned());
    let (delay, delay_max) = (millis(10), millis(400));
    let link = Some(Link { from_region, to_region, delay, delay_max, ..Link::default() });
    let request = SetLinkRequest { link };
    for node in [1, 2, 3] {
        setup(&cluster.client(node).await, &request).await;
    }
}

/// Digests are compared at equal log positions, which a lagging replica or one in a busy Raft group
/// may never reach.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn corrupt_replica_is_repaired_when_lagging_or_under_load() {
    let mut cluster = Cluster::running().await;
    let (account, profile) = create_member_account(&cluster).await;
    eventually("the account has a user", async || {
        let Some(client) = profile.connect(1).await else { return false };
        create(&client, "ada").await.is_ok()
    })
    .await;
    let (home, store) = (profile.connect(1).await.unwrap(), cluster.path().join("n4/store"));
    cluster.wait_converged(&[1, 2, 3, 4, 5]).await;

    cluster.kill_nine(4);
    corrupt(&store, account, "ada");
    eventually("it misses a write", async || create(&home, "bob").await.is_ok()).await;
    cluster.start(4);
    let log = cluster.log(4);
    let has_logged = |text: &str| std::fs::read_to_string(&log).unwrap().contains(text);
    eventually("the account is fenced", async || has_logged(FENCED)).await;
    eventually("the account is unfenced", async || has_logged("repaired diverged accounts")).await;
    eventually("the account is repaired", async || has_intact_user(&profile, 4).await).await;
    cluster.wait_converged(&[1, 2, 3, 4, 5]).await;

    cluster.kill_nine(4);
    corrupt(&store, account, "ada");
    delay_unevenly(&cluster).await;
    let mut writers = tokio::task::JoinSet::new();
    for _writer in 0..4 {
        let home = home.clone();
        writers.spawn(async move {
            loop {
                let _any_outcome = put_policy(&home, "bob", DENY_ALL).await;
            }
        });
    }
    cluster.start(4);
    eventually("the account is repaired under load", async || has_intact_user(&profile, 4).await)
        .await;
    eventually("the doctor reports it", async || {
        account_findings(&cluster).iter().any(|found| found.0 == "warn" && found.1 == "n4")
    })
    .await;
    writers.shutdown().await;
    cluster.wait_converged(&[1, 2, 3, 4, 5]).await;
    assert!(!has_logged("forgery"), "it blames no peer for its own damage");
    assert!(!std::fs::read_to_string(cluster.log(5)).unwrap().contains("hash signed by a voter"));
}
