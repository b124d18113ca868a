//! A majority of the home region is permanently lost. Operations that need no quorum keep working,
//! and the rest resume after recovery.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use tidegate_client::QuarantineEvent;
use tidegate_proto::{
    cluster::v1::{
        ChangeVotersRequest, DescribeClusterRequest, DescribeClusterResponse, Link, SetLinkRequest,
    },
    common::v1::{AtLeastAsFresh, Consistency, consistency::Mode},
    region::v1::{QuarantineRequest, Target, target::Target as Whom},
    sts::v1::GetCallerIdentityRequest,
};
use tonic::{Code, Status};
use tonic_types::StatusExt;

use crate::{
    harness::{
        CREATE_USER, Cluster, NODES, any_authorize_request, authorize, call, create, create_user,
        eventually, rejection, setup, tidegate, user, users,
    },
    store_counters,
};

const DESCRIBE: &str = "/tidegate.cluster.v1.ClusterService/DescribeCluster";

fn reason(status: &Status) -> String {
    status.get_details_error_info().map_or_default(|info| info.reason)
}

/// Runs `tidegate cluster recover` on a node. Returns its success, JSON output and stderr.
fn recover(
    cluster: &Cluster,
    node: u64,
    voters: &str,
    extra_args: &[&str],
) -> (bool, serde_json::Value, String) {
    let output = tidegate()
        .args([
            "cluster",
            "recover",
            voters,
            "-o",
            "json",
            "--at",
            &format!("n{node}"),
            "--profile",
        ])
        .arg(cluster.path().join("profile.toml"))
        .args(extra_args)
        .output()
        .unwrap();
    let response = serde_json::from_slice(&output.stdout).unwrap_or_default();
    (output.status.success(), response, String::from_utf8_lossy(&output.stderr).into_owned())
}

/// Retries the recovery until it succeeds, since a node may be slow to respond.
async fn recover_until_done(cluster: &Cluster, node: u64, voters: &str) -> serde_json::Value {
    let mut result = serde_json::Value::Null;
    eventually("the groups are recovered", async || {
        let (done, response, stderr) = recover(cluster, node, voters, &["--yes"]);
        if !done {
            eprintln!("not yet: {stderr}");
        }
        result = response;
        done
    })
    .await;
    result
}

/// Returns `true` if all Raft groups have these voters and no change is in progress.
async fn has_voters(cluster: &Cluster, node: u64, voters: &[u64]) -> bool {
    has_voters_at(cluster, cluster.profile.address(node), voters).await
}

/// Like `has_voters`, for the node at an address.
async fn has_voters_at(cluster: &Cluster, address: &str, voters: &[u64]) -> bool {
    let Some(client) = cluster.profile.connect_to(address).await else { return false };
    let response: Result<DescribeClusterResponse, _> =
        call(&client, DESCRIBE, DescribeClusterRequest {}).await;
    response.is_ok_and(|response| {
        response.groups.iter().all(|g| g.voters == voters && g.leaving.is_empty() && !g.changing)
    })
}

/// Loses two of three voters under load. Returns how many acknowledged writes no survivor had.
#[expect(clippy::too_many_lines, reason = "one linear scenario")]
async fn recover_from_one_voter() -> usize {
    let mut cluster = Cluster::running().await;
    let client = cluster.client(4).await;
    create_user(&client, "before").await;
    let (done, _, stderr) = recover(&cluster, 4, "3", &[]);
    assert!(!done && stderr.contains("nothing to recover"), "{stderr}");

    // Write as fast as possible while the majority is killed.
    let writer = cluster.client(5).await;
    let count = Arc::new(AtomicUsize::new(0));
    let killed = Arc::new(AtomicBool::new(false));
    let (counted, is_killed) = (Arc::clone(&count), Arc::clone(&killed));
    let writing = tokio::spawn(async move {
        let mut acknowledged = BTreeMap::new();
        for n in 0u32.. {
            let name = format!("w{n}");
            let mut request = writer.sign(CREATE_USER, user(&name)).unwrap();
            request.set_timeout(Duration::from_secs(3));
            match crate::harness::send(&writer, CREATE_USER, request).await {
                Ok(done) => {
                    let done: tidegate_proto::iam::v1::CreateUserResponse = done;
                    acknowledged.insert(name, done.metadata.unwrap().token);
                    counted.fetch_add(1, Ordering::Relaxed);
                }
                Err(_) if is_killed.load(Ordering::Relaxed) => return acknowledged,
                Err(_) => {}
            }
        }
        unreachable!()
    });
    eventually("some are acknowledged", async || count.load(Ordering::Relaxed) >= 20).await;
    cluster.kill_nine(1);
    cluster.kill_nine(2);
    killed.store(true, Ordering::Relaxed);
    let acknowledged = writing.await.unwrap();
    assert!(acknowledged.len() >= 20, "{}", acknowledged.len());

    // Reads, authentication and quarantines keep working. Writes fail with a specific reason.
    assert!(users(&client, None).await.unwrap().contains("before"));
    authorize(&client, any_authorize_request()).await.unwrap();
    setup(&client, &GetCallerIdentityRequest {}).await;
    let target = Target {
        target: Some(Whom::PrincipalArn("arn:aws:iam::000000000001:user/before".to_owned())),
    };
    let request = QuarantineRequest {
        target: Some(target),
        reason: "incident response".to_owned(),
        duration: Some(prost_types::Duration { seconds: 3_600, nanos: 0 }),
        ..QuarantineRequest::default()
    };
    let mut receipts = client.quarantine(request, Duration::from_secs(1)).await.unwrap();
    let first = receipts.next().await.unwrap();
    assert!(matches!(first, Some(QuarantineEvent::Accepted(_))));
    drop(receipts);
    let rejected = rejection(&client, &user("in-vain")).await;
    assert!(["NO_QUORUM", "UNKNOWN_OUTCOME"].contains(&reason(&rejected).as_str()), "{rejected:?}");

    // Without `--yes`, the command only prints the plan.
    let (succeeded, plan, stderr) = recover(&cluster, 4, "3", &[]);
    assert!(succeeded, "{stderr}");
    assert_eq!(plan["executed"], false);
    assert_eq!(plan["lost"], serde_json::json!([1, 2]));
    assert_eq!(plan["groups"].as_array().unwrap().len(), 5);
    let (done, _, stderr) = recover(&cluster, 4, "4,5", &["--yes"]);
    assert!(!done && stderr.contains("1, 3, 5 or 7"), "{stderr}");
    rejection(&client, &user("still-in-vain")).await;
    let mut surviving = BTreeSet::new();
    for node in [3, 4, 5] {
        surviving.extend(users(&cluster.client(node).await, None).await.unwrap());
    }

    let response = recover_until_done(&cluster, 4, "3").await;
    assert_eq!(response["executed"], true);
    eventually("the survivor is the only voter", async || has_voters(&cluster, 4, &[3]).await)
        .await;
    eventually("writes succeed", async || create(&client, "after").await.is_ok()).await;
    cluster.wait_converged(&[3, 4, 5]).await;
    let present = users(&client, None).await.unwrap();
    let mut lost = 0;
    for (name, token) in &acknowledged {
        let mode = Mode::AtLeastAsFresh(AtLeastAsFresh { tokens: vec![token.clone()] });
        let mut request = any_authorize_request();
        request.consistency = Some(Consistency { mode: Some(mode) });
        match authorize(&client, request).await {
            Ok(_) => assert!(
                present.contains(name),
                "{name}'s token is accepted, but the user is missing"
            ),
            Err(status) => {
                assert_eq!(reason(&status), "POSITION_DROPPED", "{status:?}");
                lost += 1;
            }
        }
    }
    assert!(present.is_superset(&surviving), "a survivor had {:?}", surviving.difference(&present));

    // The recovered state survives a restart.
    for node in [3, 4] {
        cluster.kill_nine(node);
        cluster.start(node);
        cluster.wait_ready(node).await;
    }
    eventually("writes succeed", async || {
        create(&cluster.client(4).await, "after-a-restart").await.is_ok()
    })
    .await;
    cluster.wait_converged(&[3, 4, 5]).await;
    assert!(users(&cluster.client(3).await, None).await.unwrap().is_superset(&present));
    lost
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn recovery_keeps_everything_survivors_had() {
    recover_from_one_voter().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn recovers_in_other_region_and_rejects_dropped_tokens() {
    let mut cluster = Cluster::running().await;
    for node in [6, 7] {
        cluster.join(node, "us-east-1").await;
    }
    let home = cluster.client(1).await;
    create_user(&home, "before").await;
    cluster.wait_converged(&[1, 2, 3, 4, 5]).await;

    // Make a change that only two voters have.
    cluster.kill_nine(3);
    for node in [1, 2] {
        let client = cluster.client(node).await;
        for other in ["us-east-1", "ap-southeast-2"] {
            let (from_region, to_region) = ("eu-central-1".to_owned(), other.to_owned());
            let link = Link { from_region, to_region, partitioned: true, ..Link::default() };
            setup(&client, &SetLinkRequest { link: Some(link) }).await;
        }
    }
    let token = create_user(&home, "dropped").await.metadata.unwrap().token;
    cluster.kill_nine(1);
    cluster.kill_nine(2);

    let client = cluster.client(4).await;
    let (succeeded, plan, stderr) = recover(&cluster, 4, "4,6,7", &[]);
    assert!(succeeded && plan["lost"] == serde_json::json!([1, 2, 3]), "{plan} {stderr}");
    assert!(plan["groups"][0]["source"] == "gossip", "{plan}");
    let response = recover_until_done(&cluster, 4, "4,6,7").await;
    assert_eq!(response["executed"], true);
    eventually("the others vote", async || has_voters(&cluster, 4, &[4, 6, 7]).await).await;
    eventually("writes succeed", async || create(&client, "after").await.is_ok()).await;

    let mode = Mode::AtLeastAsFresh(AtLeastAsFresh { tokens: vec![token] });
    let mut request = any_authorize_request();
    request.consistency = Some(Consistency { mode: Some(mode) });
    let rejected = authorize(&client, request).await.unwrap_err();
    assert_eq!(
        (rejected.code(), reason(&rejected).as_str()),
        (Code::FailedPrecondition, "POSITION_DROPPED")
    );

    // A node that joins later learns the new voters, although none of them voted originally.
    let joined = cluster.join_via(4, 8, "us-east-1").await;
    let eighth = cluster.client_at(&joined).await;
    assert!(users(&eighth, None).await.unwrap().contains("after"));

    // So does a returning former voter. It resyncs, even if it is stopped midway.
    for _ in 0..2 {
        cluster.start(1);
        eventually("n1 has rejoined", async || {
            let Some(rejoined) = cluster.profile.connect(1).await else { return false };
            let present = users(&rejoined, None).await.unwrap_or_default();
            present.contains("after") && !present.contains("dropped")
        })
        .await;
        cluster.wait_converged(&[1, 4, 5]).await;
        cluster.kill_nine(1);
    }
    let log = std::fs::read_to_string(cluster.log(1)).unwrap();
    assert!(log.contains("was evicted while offline"), "n1 was notified of its eviction: {log}");
    assert!(has_voters(&cluster, 4, &[4, 6, 7]).await, "n1 is not a voter");
}

/// Such a voter has an empty log, and no longer receives the directory by gossip.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn new_voters_of_a_recovered_directory_may_stop_before_its_snapshot_arrives() {
    let mut cluster = Cluster::running().await;
    cluster.wait_converged(&NODES).await;
    cluster.kill_nine(1);
    cluster.kill_nine(2);
    recover_until_done(&cluster, 4, "3").await;
    eventually("one node votes", async || has_voters(&cluster, 4, &[3]).await).await;

    // Node 1 bootstrapped the cluster and returns as a read replica. Node 6 is new.
    let filter = "warn,openraft=off,tidegate_controllers::topology=info";
    cluster.environment.push(("TIDEGATE_LOG".to_owned(), filter.to_owned()));
    cluster.start(1);
    let sixth = cluster.join_via(3, 6, "eu-central-1").await;
    eventually("n1 has rejoined", async || {
        has_voters_at(&cluster, cluster.profile.address(1), &[3]).await
    })
    .await;
    cluster.wait_converged(&[1, 3]).await;

    let voter = cluster.client(3).await;
    // Delay the voter's messages past the timeout of a Raft request, so that it sends no snapshot.
    let set_delay = async |millis| {
        let (from_region, to_region) = ("eu-central-1".to_owned(), "eu-central-1".to_owned());
        let delay = Duration::from_millis(millis).try_into().ok();
        let link = Some(Link { from_region, to_region, delay, ..Link::default() });
        voter.send(&SetLinkRequest { link }).await.unwrap();
    };
    set_delay(650).await;
    let change = ChangeVotersRequest { voters: vec![1, 3, 6], ..ChangeVotersRequest::default() };
    eventually("the change is accepted", async || voter.send(&change).await.is_ok()).await;
    let logs = |cluster: &Cluster, node| {
        let log = std::fs::read_to_string(cluster.log(node)).unwrap();
        log.lines().filter(|l| l.contains("created a Raft log") && l.contains(r#""g0""#)).count()
    };
    // Gossip may have delivered every entry before n1 created its logs, so keep adding entries.
    let writes = std::cell::Cell::new(0);
    eventually("n1 reports that it is stuck", async || {
        let name = format!("user-{}", writes.replace(writes.get() + 1));
        create(&voter, &name).await.is_ok() && cluster.logged(1, "n1 is stuck") > 0
    })
    .await;
    eventually("doctor names n1", async || {
        let profile = cluster.path().join("profile.toml");
        let output = tidegate().args(["doctor", "--profile"]).arg(profile).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        text.lines().any(|line| line.contains("n1") && line.contains("does not advance"))
    })
    .await;
    for node in [1, 6] {
        eventually("it creates its log", async || logs(&cluster, node) > 0).await;
        cluster.stop(node).await;
    }
    assert!(!has_voters(&cluster, 3, &[1, 3, 6]).await, "the change is still waiting");
    set_delay(0).await;
    cluster.start(1);
    cluster.start(6);
    for address in [cluster.profile.address(1), &sixth] {
        eventually("all three vote", async || has_voters_at(&cluster, address, &[1, 3, 6]).await)
            .await;
    }
    assert_eq!((logs(&cluster, 1), logs(&cluster, 6)), (1, 1), "each node keeps its Raft ID");
    cluster.kill_nine(3);
    let client = cluster.client(1).await;
    eventually("the remaining two voters accept writes", async || {
        create(&client, "after").await.is_ok()
    })
    .await;
}

/// The key pair from RFC 8410, sections 10.1 and 10.3, and an unrelated private key.
const PUBLIC: &str = "-----BEGIN PUBLIC KEY-----\n\
     MCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=\n-----END PUBLIC KEY-----\n";
const PRIVATE: &str = "-----BEGIN PRIVATE KEY-----\n\
     MC4CAQAwBQYDK2VwBCIEINTuctv5E1hK1bbY8fdp+K06/nwoy/HU++CXqI9EdVhC\n-----END PRIVATE \
     KEY-----\n";
const OTHER: &str = "-----BEGIN PRIVATE KEY-----\n\
     MC4CAQAwBQYDK2VwBCIEIAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB\n-----END PRIVATE \
     KEY-----\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn recovery_requires_valid_signature() {
    let mut cluster = Cluster::configured().await;
    let [public, private, other] = ["public.pem", "private.pem", "other.pem"].map(|name| {
        let path = cluster.path().join(name);
        path.display().to_string()
    });
    for (path, text) in [(&public, PUBLIC), (&private, PRIVATE), (&other, OTHER)] {
        std::fs::write(path, text).unwrap();
    }
    for node in NODES {
        cluster.configure(node, |settings| {
            settings.insert("recovery_key".to_owned(), toml::Value::String(public.clone()));
            if node == 4 {
                // Simulate a compromised node that requires no signature.
                settings.remove("recovery_key");
            }
        });
    }
    // Remove the private key from the profile.
    let profile = cluster.path().join("profile.toml");
    let text = std::fs::read_to_string(&profile).unwrap();
    let lines = text.lines().filter(|line| !line.starts_with("recovery_key"));
    std::fs::write(&profile, lines.collect::<Vec<_>>().join("\n")).unwrap();
    cluster.start_all().await;
    let client = cluster.client(4).await;
    create_user(&client, "before").await;
    cluster.wait_converged(&[1, 2, 3, 4, 5]).await;
    cluster.kill_nine(1);
    cluster.kill_nine(2);

    // The compromised node also reports that no signature is needed.
    let (succeeded, plan, stderr) = recover(&cluster, 4, "3", &[]);
    assert!(succeeded && plan["requires_signed_plan"] == false, "{plan} {stderr}");
    let (succeeded, plan, stderr) = recover(&cluster, 5, "3", &[]);
    assert!(succeeded && plan["requires_signed_plan"] == true, "{plan} {stderr}");
    let key = |path: &'static str| cluster.path().join(path).display().to_string();
    let [private, other, public] = [key("private.pem"), key("other.pem"), key("public.pem")];
    let rejected: [(u64, &[&str], &str); 5] = [
        (4, &["--yes"], "n5 rejected the recovery step: recovery requires a plan signed"),
        (5, &["--yes"], "n5 rejected the recovery: recovery requires a plan signed"),
        (
            4,
            &["--yes", "--recovery-key", &other],
            "n4 rejected the recovery: it has no `recovery_key`",
        ),
        (
            5,
            &["--yes", "--recovery-key", &other],
            "n5 rejected the recovery: the request is not signed by",
        ),
        (5, &["--yes", "--recovery-key", &public], "not an Ed25519 private key"),
    ];
    for (node, extra_args, needle) in rejected {
        let (done, _, stderr) = recover(&cluster, node, "3", extra_args);
        assert!(!done && stderr.contains(needle), "{needle}: {stderr}");
    }
    // The rejected attempts halted nothing: once a lost voter returns, writes resume.
    cluster.start(1);
    cluster.wait_ready(1).await;
    eventually("two of three write", async || create(&client, "back").await.is_ok()).await;
    cluster.kill_nine(1);

    let signed = ["--yes", "--recovery-key", &private];
    eventually("the groups are recovered", async || {
        let (done, response, stderr) = recover(&cluster, 5, "3", &signed);
        if !done {
            eprintln!("not yet: {stderr}");
        }
        done && response["executed"] == true
    })
    .await;
    eventually("the survivor is the only voter", async || has_voters(&cluster, 4, &[3]).await)
        .await;
    eventually("writes succeed", async || create(&client, "after").await.is_ok()).await;
    let present = users(&cluster.client(3).await, None).await.unwrap();
    assert!(["before", "back", "after"].iter().all(|name| present.contains(*name)), "{present:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn production_cluster_requires_recovery_key() {
    let mut cluster = Cluster::configured().await;
    for node in NODES {
        cluster.configure(node, |settings| {
            settings.remove("recovery_key");
            if let Some(bootstrap) = settings.get_mut("bootstrap") {
                bootstrap["development"] = false.into();
            }
        });
        cluster.start(node);
    }
    eventually("the first voter reports the missing key", async || {
        let log = std::fs::read_to_string(cluster.log(1)).unwrap();
        log.contains("a new cluster requires `recovery_key`")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn recovers_revoked_voters_group_with_lagging_node() {
    let mut cluster = Cluster::running().await;
    store_counters::rounds(&cluster, &NODES, 1).await;
    cluster.stop(2).await;
    let profile = cluster.path().join("profile.toml");
    let run_cli = |args: &[&str]| {
        let done =
            tidegate().args(["--at", "n1", "--profile"]).arg(&profile).args(args).output().unwrap();
        assert!(done.status.success(), "{done:?}");
    };
    run_cli(&["cluster", "add-group", "4"]);
    eventually("n1 has some of the new group", async || {
        let status = crate::harness::status(&cluster.profile, 1).await.unwrap_or_default();
        status.groups.iter().any(|group| group.group == 5 && group.published > 0)
    })
    .await;
    run_cli(&["cluster", "revoke-node", "4", "--yes"]);
    cluster.kill_nine(4);
    cluster.start(2);
    cluster.wait_ready(2).await;
    recover_until_done(&cluster, 1, "1,2,3").await;
    eventually("the group has its new voters", async || has_voters(&cluster, 1, &[1, 2, 3]).await)
        .await;
    cluster.wait_converged(&[1, 2, 3, 5]).await;
}

mod release {
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "release check"]
    async fn replication_lag_loses_at_most_the_writes_in_flight() {
        let lost = super::recover_from_one_voter().await;
        assert!(lost <= 2, "{lost} acknowledged writes reached no survivor");
    }
}
