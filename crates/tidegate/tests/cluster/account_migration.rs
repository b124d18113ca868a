//! An account migrates between Raft groups and home regions under load. No write is lost, reordered
//! or duplicated, and consistency tokens stay valid.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use tidegate_proto::{
    common::v1::{AtLeastAsFresh, Consistency, ResponseMetadata, consistency::Mode},
    decision::v1::Effect,
    membership::v1::{
        AddGroupRequest, DescribeMembershipRequest, DescribeMembershipResponse,
        MigrateAccountRequest, MigrateAccountResponse,
    },
};
use tonic::Code;

use crate::harness::{
    Cluster, NODES, Profile, any_authorize_request, authorize, call, create, create_user,
    eventually, put_policy, setup, status, throttle, until, users, users_strong,
};

const MEMBERS: &str = "/tidegate.membership.v1.MembershipService/DescribeMembership";
const MOVE_ACCOUNT: &str = "/tidegate.membership.v1.MembershipService/MigrateAccount";
const ACCOUNT: &str = "000000000001";

/// The name, ID and response metadata of each user that one writer created, in order.
type CreatedUsers = Vec<(String, String, ResponseMetadata)>;

const WRITERS: usize = 3;

/// State shared between the test and its load generators.
#[derive(Default)]
struct Load {
    stop: AtomicBool,
    /// Acknowledged writes of each writer.
    written: [AtomicUsize; WRITERS],
    /// Decisions checked at a consistency token.
    checked: AtomicUsize,
}

impl Load {
    /// Waits until every generator has completed a few more requests.
    async fn advance(&self) {
        let counters = self.written.iter().chain([&self.checked]);
        let targets: Vec<_> = counters.map(|c| (c, c.load(Ordering::Relaxed) + 4)).collect();
        eventually("the load makes progress", async || {
            targets.iter().all(|(counter, target)| counter.load(Ordering::Relaxed) >= *target)
        })
        .await;
    }
}

fn token(metadata: Option<ResponseMetadata>) -> Mode {
    let tokens = metadata.into_iter().map(|m| m.token).collect();
    Mode::AtLeastAsFresh(AtLeastAsFresh { tokens })
}

/// Creates users until stopped, retrying each on the next node until it is acknowledged.
async fn write(profile: Profile, writer: usize, load: Arc<Load>) -> CreatedUsers {
    let (mut created, mut turn) = (CreatedUsers::new(), writer);
    while !load.stop.load(Ordering::Relaxed) {
        let name = format!("w{writer}-{}", created.len());
        loop {
            turn += 1;
            let node = NODES[turn % NODES.len()];
            let Some(client) = profile.connect(node).await else { continue };
            match create(&client, &name).await {
                Ok(response) => {
                    let id = response.user.unwrap().user_id;
                    created.push((name, id, response.metadata.unwrap()));
                    load.written[writer].fetch_add(1, Ordering::Relaxed);
                    break;
                }
                Err(error) => assert_ne!(error.code(), Code::AlreadyExists, "{name}: {error}"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        throttle(created.len()).await;
    }
    created
}

/// Alternately grants and revokes access, and checks each decision on other nodes with the write's
/// token.
async fn toggle(profile: Profile, load: Arc<Load>) {
    let mut turn = 0;
    while !load.stop.load(Ordering::Relaxed) {
        turn += 1;
        let policy_effect = if turn % 2 == 0 { "Allow" } else { "Deny" };
        let document = format!(
            r#"{{"Version":"2012-10-17","Statement":{{"Effect":"{policy_effect}","Action":"s3:*",
                "Resource":"*"}}}}"#
        );
        // One of the nodes may be down.
        let mut nodes = NODES.into_iter().cycle().skip(turn % NODES.len());
        let response = loop {
            let Some(client) = profile.connect(nodes.next().unwrap()).await else { continue };
            match put_policy(&client, "toggled", &document).await {
                Ok(response) => break response,
                Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        };
        let mut request = any_authorize_request();
        if let Some(inner) = &mut request.request {
            inner.as_caller = false;
            inner.principal = format!("arn:aws:iam::{ACCOUNT}:user/toggled");
        }
        request.consistency = Some(Consistency { mode: Some(token(response.metadata)) });
        for other in [turn + 1, turn + 2, turn + 3] {
            let node = NODES[other % NODES.len()];
            let Some(client) = profile.connect(node).await else { continue };
            let Ok(response) = authorize(&client, request.clone()).await else { continue };
            let effect = response.decision.unwrap().effect();
            let expected =
                if policy_effect == "Allow" { Effect::Allow } else { Effect::ExplicitDeny };
            assert_eq!(effect, expected, "n{node} at the token of change {turn}");
            load.checked.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Starts migrating the account to `group`.
async fn start_migration(cluster: &Cluster, group: u32, node: u64) {
    let client = cluster.client(node).await;
    let message = MigrateAccountRequest {
        request_id: format!("{:032x}", rand::random::<u128>()),
        account_id: ACCOUNT.to_owned(),
        group,
    };
    eventually("the migration is accepted", async || {
        let result: Result<MigrateAccountResponse, _> =
            call(&client, MOVE_ACCOUNT, message.clone()).await;
        result.is_ok()
    })
    .await;
}

async fn wait_for_migration(cluster: &Cluster, nodes: &[u64]) {
    for node in nodes {
        eventually("the migration has finished", async || {
            let Some(client) = cluster.profile.connect(*node).await else { return false };
            let members: Result<DescribeMembershipResponse, _> =
                call(&client, MEMBERS, DescribeMembershipRequest {}).await;
            members.is_ok_and(|m| m.migrations.is_empty())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn migration_under_load_loses_nothing() {
    let mut cluster = Cluster::running().await;
    let home = cluster.client(1).await;
    create_user(&home, "toggled").await;
    let added =
        setup(&home, &AddGroupRequest { voters: vec![4], ..AddGroupRequest::default() }).await;
    assert_eq!(added.region, "us-east-1");

    let load = Arc::new(Load::default());
    let writers: Vec<_> = (0..WRITERS)
        .map(|n| tokio::spawn(write(cluster.profile.clone(), n, Arc::clone(&load))))
        .collect();
    let toggler = tokio::spawn(toggle(cluster.profile.clone(), Arc::clone(&load)));
    load.advance().await;
    // Migrate to another home region, killing the old group's leader midway, then to two other Raft
    // groups.
    let leader: u64 = until("the group has a leader", async || {
        status(&cluster.profile, 1).await?.groups[1].leader.trim_start_matches('n').parse().ok()
    })
    .await;
    start_migration(&cluster, added.group, leader % 3 + 1).await;
    cluster.kill_nine(leader);
    let rest: Vec<u64> = NODES.into_iter().filter(|n| *n != leader).collect();
    load.advance().await;
    cluster.start(leader);
    wait_for_migration(&cluster, &NODES).await;
    load.advance().await;
    start_migration(&cluster, 2, rest[0]).await;
    wait_for_migration(&cluster, &NODES).await;
    start_migration(&cluster, 1, rest[1]).await;
    wait_for_migration(&cluster, &NODES).await;
    load.advance().await;
    load.stop.store(true, Ordering::Relaxed);

    let mut all = Vec::new();
    for writer in writers {
        let created = writer.await.unwrap();
        let revisions: Vec<u64> = created.iter().map(|(.., m)| m.revision).collect();
        assert!(
            revisions.is_sorted_by(|a, b| a < b),
            "a writer's revisions increase: {revisions:?}"
        );
        assert!(created.len() > 10, "only {} writes", created.len());
        all.extend(created);
    }
    toggler.await.unwrap();
    let checked = load.checked.load(Ordering::Relaxed);
    assert!(checked > 10, "only {checked} decisions at tokens");
    let distinct: BTreeSet<u64> = all.iter().map(|(.., m)| m.revision).collect();
    assert_eq!(distinct.len(), all.len(), "revisions are unique");

    // Idempotency records migrate with the account: each retry returns its original result.
    let home = cluster.client(1).await;
    for (name, id, metadata) in all.iter().step_by(all.len() / 50 + 1) {
        let retried = create_user(&home, name).await;
        assert_eq!(retried.user.unwrap().user_id, *id, "{name}");
        assert_eq!(retried.metadata.unwrap().revision, metadata.revision, "{name}");
    }
    cluster.wait_converged(&NODES).await;
    for node in NODES {
        let client = cluster.client(node).await;
        // Tokens from before, during and after the migrations are all honored.
        for (name, _, metadata) in all.iter().step_by(all.len() / 10 + 1) {
            let present = users(&client, Some(token(Some(metadata.clone())))).await.unwrap();
            assert!(present.contains(name), "n{node} lacks {name} at its token");
        }
        let present = users_strong(&client).await;
        assert_eq!(present.len(), all.len() + 1, "n{node}");
        assert!(all.iter().all(|(name, ..)| present.contains(name)), "n{node} is missing users");
        assert_eq!(cluster.metric(node, "tidegate_state_digest_mismatch_total"), 0);
        assert_eq!(cluster.metric(node, "tidegate_alarms_total"), 0);
    }
    println!("{} users created, {checked} decisions at tokens", all.len());
}
