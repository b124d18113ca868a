//! Only voters have the sealing key. A read replica verifies callers that a voter has attested,
//! forwards everything else, and cannot impersonate clients.

use std::{fs, path::PathBuf};

use prost::Message as _;
use tidegate_client::{Client, Credentials};
use tidegate_model::{
    CallerRef, Command, Envelope,
    command::{CreateUser, caller_kind},
    version::APPLY_VERSION,
};
use tidegate_proto::{
    cluster::v1::{DescribeClusterRequest, DescribeNodeRequest},
    iam::v1::{CreateAccessKeyRequest, CreateUserRequest, CreateUserResponse, ListUsersRequest},
    membership::v1::{AddGroupRequest, TransferLeaderRequest},
    peer::{self, v1::ForwardRequest},
};
use tonic::Code;

use crate::{
    harness::{
        CREATE_USER, Cluster, any_authorize_request, authorize, call, create_user, eventually,
        rejection, retry, set_policy, setup, user, users,
    },
    peer_authorization::as_node,
};

/// Hex bytes that are repeated to form the keys.
const OLD: &str = "5e";
const NEW: &str = "e5";
const ALLOW_LIST: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
    "Action":"iam:ListUsers","Resource":"*"}}"#;
const VOTERS: [u64; 3] = [1, 2, 3];
const REPLICA: u64 = 5;

/// Creates an access key for a user.
async fn create_access_key(client: &Client, user: &str) -> Credentials {
    let message = CreateAccessKeyRequest {
        user_name: user.to_owned(),
        request_id: format!("key-{user}"),
        ..Default::default()
    };
    let created = setup(client, &message).await;
    let key = created.access_key.unwrap();
    Credentials {
        access_key_id: key.access_key.unwrap().access_key_id,
        secret_access_key: key.secret_access_key,
        session_token: None,
    }
}

/// Forges a command that claims to come from the operator's root user.
fn forged_request(cluster: &Cluster) -> ForwardRequest {
    let mut account = String::new();
    cluster.configure(1, |s| {
        s["bootstrap"]["operator_account"].as_str().unwrap().clone_into(&mut account);
    });
    let account = account.parse().unwrap();
    let caller = CallerRef {
        kind: caller_kind::ROOT,
        account,
        access_key: cluster.profile.access_key_id.clone(),
        ..CallerRef::default()
    };
    let user =
        CreateUser { name: "eve".to_owned(), id: "AIDAEVE".to_owned(), ..Default::default() };
    let envelope = Envelope {
        account,
        caller: Some(caller),
        command: Some(Command::CreateUser(user)),
        ..Envelope::default()
    };
    ForwardRequest {
        group: 1,
        generation: 0,
        envelope: envelope.encode_to_vec().into(),
        timeout_ms: 5_000,
        ..ForwardRequest::default()
    }
}

/// Starts five nodes whose voters have a sealing key. Also returns the key file.
async fn with_sealing_key() -> (Cluster, PathBuf) {
    let mut cluster = Cluster::configured().await;
    let file = cluster.path().join("sealing.key");
    fs::write(&file, OLD.repeat(32)).unwrap();
    for node in VOTERS {
        cluster.configure(node, |settings| {
            let path = toml::Value::String(file.to_str().unwrap().to_owned());
            settings.insert("sealing_key".to_owned(), path);
        });
    }
    cluster.start_all().await;
    (cluster, file)
}

/// Returns a node's sealing keys, and the number of secrets sealed under each.
async fn sealing_status(cluster: &Cluster, node: u64) -> (Vec<String>, Vec<(String, u64)>) {
    let client = cluster.client(node).await;
    let response = setup(&client, &DescribeNodeRequest {}).await;
    let uses = response.sealed_secrets.into_iter().map(|s| (s.sealing_key, s.secrets));
    (response.sealing_keys, uses.collect())
}

/// Runs `action` while all voters are down.
async fn with_voters_down(cluster: &mut Cluster, action: impl AsyncFnOnce()) {
    for voter in VOTERS {
        cluster.kill_nine(voter);
    }
    action().await;
    for voter in VOTERS {
        cluster.start(voter);
    }
    for voter in VOTERS {
        cluster.wait_ready(voter).await;
    }
}

/// Restarts the voters one at a time.
async fn restart_voters(cluster: &mut Cluster) {
    for voter in VOTERS {
        cluster.kill_nine(voter);
        cluster.start(voter);
        cluster.wait_ready(voter).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn rotates_sealing_key_without_downtime() {
    let (mut cluster, file) = with_sealing_key().await;
    let home = cluster.client(1).await;
    create_user(&home, "ada").await;
    set_policy(&home, "ada", ALLOW_LIST).await;
    let ada = create_access_key(&home, "ada").await;
    let (old, _uses) = sealing_status(&cluster, 1).await;
    let old = old.concat();
    assert_eq!(sealing_status(&cluster, REPLICA).await, (Vec::new(), Vec::new()));
    let is_sealed_under = async |key: &str, node| {
        let uses = sealing_status(&cluster, node).await.1;
        uses.len() == 1 && uses[0].0 == key && uses[0].1 >= 2
    };
    // The first secret was sealed at bootstrap, before any node had announced its keys.
    eventually("all secrets are sealed under the first key", async || {
        is_sealed_under(&old, 1).await
    })
    .await;

    // The new key is listed first, but is not used until every voter has it.
    let next = cluster.path().join("next.key");
    fs::write(&next, format!("{}\n{}\n", NEW.repeat(32), OLD.repeat(32))).unwrap();
    for voter in [1, 2] {
        cluster.configure(voter, |settings| {
            let path = toml::Value::String(next.to_str().unwrap().to_owned());
            settings.insert("sealing_key".to_owned(), path);
        });
        cluster.kill_nine(voter);
        cluster.start(voter);
        cluster.wait_ready(voter).await;
    }
    let (keys, _uses) = sealing_status(&cluster, 1).await;
    assert_eq!((keys.len(), &keys[1]), (2, &old));
    let new = keys[0].clone();
    let home = cluster.client(1).await;
    create_user(&home, "bob").await;
    let _bob = create_access_key(&home, "bob").await;
    let uses = sealing_status(&cluster, 1).await.1;
    assert!(uses.iter().all(|(key, _)| *key == old), "{uses:?}");

    let at_replica = cluster.client(REPLICA).await.with_credentials(ada.clone());
    eventually("ada is known at the replica", async || users(&at_replica, None).await.is_ok())
        .await;

    // Once all voters have it, existing secrets are resealed and new ones use it.
    fs::copy(&next, &file).unwrap();
    cluster.kill_nine(3);
    cluster.start(3);
    cluster.wait_ready(3).await;
    for voter in VOTERS {
        eventually("all secrets are sealed under the new key", async || {
            let uses = sealing_status(&cluster, voter).await.1;
            uses.len() == 1 && uses[0].0 == new
        })
        .await;
    }
    // The replica still verifies known callers, because their secrets are unchanged.
    cluster.wait_converged(&[1, 2, 3, 4, 5]).await;
    with_voters_down(&mut cluster, async || drop(users(&at_replica, None).await.unwrap())).await;
    let home = cluster.client(1).await;
    let replica = cluster.client(REPLICA).await;
    for endpoint in [&home, &replica] {
        let as_ada = endpoint.with_credentials(ada.clone());
        eventually("ada's key still works", async || users(&as_ada, None).await.is_ok()).await;
    }

    // The old key can now be removed.
    for path in [&next, &file] {
        fs::write(path, NEW.repeat(32)).unwrap();
    }
    restart_voters(&mut cluster).await;
    assert_eq!(sealing_status(&cluster, 2).await.0, core::slice::from_ref(&new));
    let home = cluster.client(1).await;
    let as_ada = home.with_credentials(ada);
    eventually("ada's key still works", async || users(&as_ada, None).await.is_ok()).await;
    create_user(&home, "cyd").await;
    cluster.wait_converged(&[1, 2, 3, 4, 5]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn read_replica_has_no_secrets_and_cannot_impersonate() {
    let (mut cluster, _file) = with_sealing_key().await;

    // The replica forwards writes to a voter, and can then read them.
    let replica = cluster.client(REPLICA).await;
    create_user(&replica, "ada").await;
    create_user(&replica, "bob").await;
    eventually("the forwarded writes have arrived", async || {
        users(&replica, None)
            .await
            .is_ok_and(|present| present.contains("ada") && present.contains("bob"))
    })
    .await;
    let duplicate = CreateUserRequest { request_id: "again".to_owned(), ..user("ada") };
    let error = retry(async || {
        call::<_, CreateUserResponse>(&replica, CREATE_USER, duplicate.clone()).await
    })
    .await
    .unwrap_err();
    assert_eq!(error.code(), Code::AlreadyExists, "a voter's error is passed through: {error}");
    for name in ["ada", "bob"] {
        set_policy(&replica, name, ALLOW_LIST).await;
    }

    // Keys created through the replica work there. Bob's key is used only in the home region.
    let ada = replica.with_credentials(create_access_key(&replica, "ada").await);
    let home = cluster.client(1).await;
    let key = create_access_key(&replica, "bob").await;
    let (bob, bob_at_home) = (replica.with_credentials(key.clone()), home.with_credentials(key));
    let can_list = async |caller: &Client| users(caller, None).await.is_ok();
    eventually("ada is known at the replica", async || can_list(&ada).await).await;
    eventually("bob is known at home", async || can_list(&bob_at_home).await).await;
    cluster.wait_converged(&[1, 2, 3, 4, 5]).await;

    // Voters do not trust the replica's claims about a caller.
    for voter in VOTERS {
        let mut endpoint = as_node(&cluster, REPLICA, voter).await;
        let error = endpoint.forward(forged_request(&cluster)).await.unwrap_err();
        assert_eq!(error.code(), Code::PermissionDenied, "{error}");
    }
    assert!(!users(&home, None).await.unwrap().contains("eve"));

    // Without voters, the replica serves recent callers but cannot verify any others.
    for voter in VOTERS {
        cluster.kill_nine(voter);
    }
    users(&ada, None).await.unwrap();
    authorize(&replica, any_authorize_request()).await.unwrap();
    let error = rejection(&bob, &ListUsersRequest::default()).await;
    assert!(error.message().contains("stores no secrets"), "{error}");
    let error = rejection(&replica, &user("cyd")).await;
    assert_eq!(error.code(), Code::Unavailable, "{error}");

    for voter in VOTERS {
        cluster.start(voter);
    }
    eventually("a voter attests bob's key", async || can_list(&bob).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn voter_has_no_authority_over_other_groups() {
    let cluster = Cluster::running().await;
    let home = cluster.client(1).await;
    let add = AddGroupRequest { voters: vec![4], ..AddGroupRequest::default() };
    let added = setup(&home, &add).await;
    eventually("n4 votes in a group of its own", async || {
        let client = cluster.client(4).await;
        let response = setup(&client, &DescribeClusterRequest {}).await;
        let own = response.groups.iter().find(|group| group.id == added.group);
        own.is_some_and(|g| g.voters == [4] && !g.changing && g.apply_version == APPLY_VERSION)
    })
    .await;
    cluster.wait_converged(&[1, 2, 3, 4, 5]).await;

    for voter in VOTERS {
        let mut endpoint = as_node(&cluster, 4, voter).await;
        let error = endpoint.forward(forged_request(&cluster)).await.unwrap_err();
        assert_eq!(error.code(), Code::PermissionDenied, "{error}");
        let transfer = peer::v1::TransferLeaderRequest { group: 1, to: 2 };
        let error = endpoint.transfer_leader(transfer).await.unwrap_err();
        assert_eq!(error.code(), Code::PermissionDenied, "{error}");
    }
    assert!(!users(&home, None).await.unwrap().contains("eve"));

    // Its own clients are unaffected, because it forwards their requests to the voters.
    let present = cluster.client(4).await;
    create_user(&present, "ada").await;
    for id in [2, 1] {
        let lead = TransferLeaderRequest { id, groups: vec![1] };
        setup(&present, &lead).await;
    }
}
