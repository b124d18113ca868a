//! A partitioned region keeps issuing sessions and serving signed reads, and every response reports
//! its staleness bound.

use std::{collections::BTreeMap, time::Duration};

use tidegate_client::{Client, Credentials, reason};
use tidegate_proto::{
    common::v1::ConsistencyMetadata,
    iam::v1::{
        CreateAccessKeyRequest, CreateRoleRequest, ListUsersRequest, ListUsersResponse,
        PutRolePolicyRequest,
    },
    sts::v1::{AssumeRoleRequest, AssumeRoleResponse},
};
use tokio::time::Instant;
use tonic::Status;

use crate::{
    harness::{
        Cluster, LIST_USERS, NODES, call, create_user, eventually, rejection, set_policy, setup,
        until, user,
    },
    partition::{REMOTE, set_partitioned},
};

const ASSUME_ROLE: &str = "/tidegate.sts.v1.StsService/AssumeRole";

const TRUST: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
    "Principal":{"AWS":"arn:aws:iam::000000000001:root"},"Action":"sts:AssumeRole"}}"#;
const ALLOW_ASSUME: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
    "Action":"sts:AssumeRole","Resource":"*"}}"#;
const ALLOW_LIST: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
    "Action":"iam:ListUsers","Resource":"*"}}"#;

/// Allowance for clock drift between the test and a node, and for in-flight probes.
const SLACK: Duration = Duration::from_secs(1);

fn staleness_bound(metadata: Option<ConsistencyMetadata>) -> Duration {
    let Some(staleness_bound) = metadata.unwrap().staleness_bound else { return Duration::MAX };
    Duration::new(staleness_bound.seconds.unsigned_abs(), staleness_bound.nanos.unsigned_abs())
}

async fn assume(client: &Client) -> Result<AssumeRoleResponse, Status> {
    let message = AssumeRoleRequest {
        role_arn: "arn:aws:iam::000000000001:role/reader".to_owned(),
        role_session_name: "alone".to_owned(),
        ..Default::default()
    };
    call(client, ASSUME_ROLE, message).await
}

/// Assumes the role and reads with the session. Returns the staleness bounds of both responses.
async fn assume_and_read(ada: &Client) -> Result<[Duration; 2], Status> {
    let assumed = assume(ada).await?;
    let credentials = assumed.credentials.unwrap();
    let session = ada.with_credentials(Credentials {
        access_key_id: credentials.access_key_id,
        secret_access_key: credentials.secret_access_key,
        session_token: Some(credentials.session_token),
    });
    let read: ListUsersResponse = call(&session, LIST_USERS, ListUsersRequest::default()).await?;
    assert!(read.users.iter().any(|u| u.user_name == "ada"), "{read:?}");
    let metadata = read.consistency_metadata.as_ref().unwrap();
    assert_eq!((metadata.region.as_str(), metadata.node.as_str()), (REMOTE, "n5"));
    Ok([staleness_bound(assumed.consistency_metadata), staleness_bound(read.consistency_metadata)])
}

/// Creates a user that can assume the role `reader`, and returns its client for the remote node.
async fn prepare(home: &Client, remote: &Client) -> Client {
    create_user(home, "ada").await;
    set_policy(home, "ada", ALLOW_ASSUME).await;
    let message = CreateRoleRequest {
        role_name: "reader".to_owned(),
        assume_role_policy_document: TRUST.to_owned(),
        request_id: "role".to_owned(),
        ..Default::default()
    };
    setup(home, &message).await;
    let message = PutRolePolicyRequest {
        role_name: "reader".to_owned(),
        policy_name: "list".to_owned(),
        policy_document: ALLOW_LIST.to_owned(),
        request_id: "role-policy".to_owned(),
        ..Default::default()
    };
    setup(home, &message).await;
    let message = CreateAccessKeyRequest {
        user_name: "ada".to_owned(),
        request_id: "key".to_owned(),
        ..Default::default()
    };
    let created = setup(home, &message).await;
    let key = created.access_key.unwrap();
    remote.with_credentials(Credentials {
        access_key_id: key.access_key.unwrap().access_key_id,
        secret_access_key: key.secret_access_key,
        session_token: None,
    })
}

/// Partitions the remote region until its staleness bound has grown by `duration`.
async fn serves_while_partitioned(duration: Duration) {
    let mut cluster = Cluster::configured().await;
    for node in NODES {
        cluster.configure(node, |settings| {
            let limits = settings["limits"].as_table_mut().unwrap();
            limits.insert("wait_ms_max".to_owned(), toml::Value::Integer(10_000));
        });
    }
    cluster.start_all().await;
    let mut clients = BTreeMap::new();
    for node in NODES {
        clients.insert(node, cluster.client(node).await);
    }
    let ada = prepare(&clients[&1], &clients[&5]).await;
    let (connected, initial) = until("the role has arrived, with a staleness bound", async || {
        let start = Instant::now();
        let [assumed, read] = assume_and_read(&ada).await.ok()?;
        Some((start, assumed.max(read)))
            .filter(|(_, staleness_bound)| *staleness_bound < Duration::MAX)
    })
    .await;

    set_partitioned(&clients, true).await;
    let partitioned_at = Instant::now();
    let mut rounds = 0;
    loop {
        let before = partitioned_at.elapsed();
        let bounds = assume_and_read(&ada).await.expect("an isolated region keeps serving");
        for staleness_bound in bounds {
            // The bound covers the partition, and grows no faster than time. Load breaks neither.
            assert!(staleness_bound + SLACK >= before, "{staleness_bound:?} after {before:?}");
            assert!(
                staleness_bound <= initial + connected.elapsed() + SLACK,
                "{staleness_bound:?} after {before:?}"
            );
        }
        rounds += 1;
        if rounds > 1 && bounds[1] > initial + duration {
            break;
        }
        // Paces the load.
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
    let metadata = assume(&ada).await.unwrap().consistency_metadata.unwrap();
    assert_eq!((metadata.region.as_str(), metadata.node.as_str()), (REMOTE, "n5"));
    // Requests that need the home region fail with a specific reason.
    let error = rejection(&clients[&5], &user("never")).await;
    assert!(["NO_QUORUM", "UNKNOWN_OUTCOME"].contains(&reason(&error).0.as_str()), "{error:?}");
    let last = assume_and_read(&ada).await.unwrap()[1];
    println!(
        "{rounds} rounds in {:?} of isolation; the last read's bound: {last:?}",
        partitioned_at.elapsed()
    );

    set_partitioned(&clients, false).await;
    eventually("the view is fresh again", async || {
        assume_and_read(&ada)
            .await
            .is_ok_and(|bounds| bounds.iter().all(|b| *b < Duration::from_secs(3)))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn isolated_region_serves_and_reports_staleness() {
    serves_while_partitioned(Duration::from_secs(3)).await;
}

mod soak {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "soak test"]
    async fn a_region_serves_through_a_long_partition() {
        serves_while_partitioned(crate::harness::soak_duration()).await;
    }
}
