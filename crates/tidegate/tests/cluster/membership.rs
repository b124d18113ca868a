//! Draining, decommissioning, evicting and rejoining nodes loses no acknowledged write and
//! resurrects no deleted data. An evicted node hands off the records that only it has.

use std::time::Duration;

use tidegate_client::{Client, QuarantineEvent, request_id};
use tidegate_proto::{
    cluster::v1::{DescribeClusterRequest, Link, SetLinkRequest, SetLinkResponse},
    iam::v1::DeleteUserRequest,
    membership::v1::{
        DescribeMembershipRequest, DescribeMembershipResponse, DrainNodeRequest, DrainNodeResponse,
        EvictNodeRequest, EvictNodeResponse, RetireNodeRequest, RetireNodeResponse,
        TransferLeaderRequest, TransferLeaderResponse,
    },
    region::v1::{
        ListQuarantinesRequest, ListQuarantinesResponse, QuarantineRequest, Target,
        target::Target as Whom,
    },
};
use tonic::{Code, Status};

use crate::harness::{
    Cluster, NODES, call, create, create_user, eventually, retry, setup, status, users,
};

const MEMBERS: &str = "/tidegate.membership.v1.MembershipService/DescribeMembership";
const DRAIN: &str = "/tidegate.membership.v1.MembershipService/DrainNode";
const RETIRE: &str = "/tidegate.membership.v1.MembershipService/RetireNode";
const EVICT: &str = "/tidegate.membership.v1.MembershipService/EvictNode";
const TRANSFER: &str = "/tidegate.membership.v1.MembershipService/TransferLeader";
const SET_LINK: &str = "/tidegate.cluster.v1.ClusterService/SetLink";
const QUARANTINES: &str = "/tidegate.region.v1.QuarantineService/ListQuarantines";
/// The only node of the last region.
const ISOLATED_NODE: u64 = 5;

/// Returns each Raft group's leader, as seen by one node.
async fn leaders(cluster: &Cluster, node: u64) -> Vec<String> {
    let status = status(&cluster.profile, node).await;
    status.map_or_default(|s| s.groups.into_iter().map(|g| g.leader).collect())
}

async fn drain(client: &Client, id: u64, end: bool) -> Result<DrainNodeResponse, Status> {
    let request = DrainNodeRequest { id, end, request_id: request_id() };
    retry(async || call(client, DRAIN, request.clone()).await).await
}

async fn evict(client: &Client, id: u64) -> Result<EvictNodeResponse, Status> {
    let request = EvictNodeRequest { id, request_id: request_id() };
    retry(async || call(client, EVICT, request.clone()).await).await
}

/// Returns the members and their states, as seen by one node.
async fn members(client: &Client) -> Vec<(u64, String)> {
    let members: Result<DescribeMembershipResponse, _> =
        call(client, MEMBERS, DescribeMembershipRequest {}).await;
    members.map_or_default(|m| m.nodes.into_iter().map(|n| (n.id, n.state)).collect())
}

async fn has_member(client: &Client, node: u64) -> bool {
    members(client).await.iter().any(|(id, _)| *id == node)
}

/// Partitions the last region from the others.
async fn partition(cluster: &Cluster) {
    for node in NODES {
        let client = cluster.client(node).await;
        for other in ["eu-central-1", "us-east-1"] {
            for (from, to) in [(other, "ap-southeast-2"), ("ap-southeast-2", other)] {
                let (from_region, to_region) = (from.to_owned(), to.to_owned());
                let link = Link { from_region, to_region, partitioned: true, ..Link::default() };
                let message = SetLinkRequest { link: Some(link) };
                setup(&client, &message).await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn transfers_leadership_and_avoids_drained_nodes() {
    let cluster = Cluster::running().await;
    let client = cluster.client(4).await;
    let message = |id, groups: &[u32]| TransferLeaderRequest { id, groups: groups.to_vec() };
    for (id, groups, needle) in [
        (5, &[][..], "not a voter of any Raft group"),
        (4, &[0], "is not a voter of g0"),
        (1, &[77], "g77"),
    ] {
        let error: Result<TransferLeaderResponse, _> =
            call(&client, TRANSFER, message(id, groups)).await;
        let error = error.unwrap_err();
        assert_eq!(error.code(), Code::InvalidArgument);
        assert!(error.message().contains(needle), "{}", error.message());
    }
    for id in [2, 3] {
        eventually("it leads all groups", async || {
            let result: Result<TransferLeaderResponse, _> =
                call(&client, TRANSFER, message(id, &[])).await;
            result.is_ok() && leaders(&cluster, 1).await.iter().all(|l| *l == format!("n{id}"))
        })
        .await;
    }

    drain(&client, 3, false).await.unwrap();
    eventually("it leads nothing", async || {
        let leaders = leaders(&cluster, 1).await;
        !leaders.is_empty() && leaders.iter().all(|l| ["n1", "n2"].contains(&l.as_str()))
    })
    .await;
    let third = cluster.client(3).await;
    assert!(members(&third).await.contains(&(3, "DRAINING".to_owned())));
    eventually("the drained node still serves requests", async || {
        create(&third, "late").await.is_ok()
    })
    .await;
    eventually("all voters but one are drained", async || drain(&client, 2, false).await.is_ok())
        .await;
    let error = drain(&client, 1, false).await.unwrap_err();
    assert!(error.message().contains("no active voter left"), "{}", error.message());
    drain(&client, 3, true).await.unwrap();
    let result = async || {
        let message = message(3, &[0]);
        let result: Result<TransferLeaderResponse, _> = call(&client, TRANSFER, message).await;
        result.is_ok()
    };
    eventually("it may lead again", result).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn decommissioned_voter_is_replaced() {
    let mut cluster = Cluster::running().await;
    let joined = cluster.join(6, "eu-central-1").await;
    let home = cluster.client(1).await;
    let retire =
        |id, replacement| RetireNodeRequest { id, replacement, ..RetireNodeRequest::default() };
    for (id, replacement, needle) in
        [(3, 0, "Specify a replacement"), (3, 4, "in the region"), (5, 6, "needs no replacement")]
    {
        let error: Result<RetireNodeResponse, _> =
            call(&home, RETIRE, retire(id, replacement)).await;
        let error = error.unwrap_err();
        assert!(error.message().contains(needle), "{}", error.message());
    }
    let third = cluster.client(3).await;
    create_user(&third, "before").await;
    setup(&home, &retire(3, 6)).await;
    eventually("n3 is removed", async || !has_member(&home, 3).await).await;
    let described = setup(&home, &DescribeClusterRequest {}).await;
    for group in described.groups {
        assert_eq!((group.voters, group.leaving.len()), (vec![1, 2, 6], 0));
    }
    eventually("n3 rejects requests", async || {
        let reasons = ["is leaving the cluster", "was permanently removed"];
        users(&third, None).await.is_err_and(|e| reasons.iter().any(|r| e.message().contains(r)))
    })
    .await;
    cluster.kill_nine(3);
    eventually("the remaining nodes accept writes", async || create(&home, "after").await.is_ok())
        .await;
    let sixth = cluster.client_at(&joined).await;
    eventually("the new voter has all users", async || {
        let present = users(&sixth, None).await.unwrap_or_default();
        present.contains("after") && present.contains("before")
    })
    .await;
    cluster.wait_converged(&[1, 2, 4, 5]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn evicted_node_hands_off_local_records_and_resyncs() {
    let mut cluster = Cluster::running().await;
    let home = cluster.client(1).await;
    for name in ["ada", "bob"] {
        create_user(&home, name).await;
    }
    cluster.wait_converged(&NODES).await;
    let error = evict(&home, 2).await.unwrap_err();
    assert!(error.message().contains("from its Raft groups first"), "{}", error.message());

    // While partitioned, n5 accepts a quarantine that no other node has, and misses a deletion.
    partition(&cluster).await;
    let isolated = cluster.client(ISOLATED_NODE).await;
    let target = Target {
        target: Some(Whom::PrincipalArn("arn:aws:iam::000000000001:user/ada".to_owned())),
    };
    let request = QuarantineRequest {
        target: Some(target),
        reason: "its laptop was stolen".to_owned(),
        duration: Some(prost_types::Duration { seconds: 3_600, nanos: 0 }),
        ..QuarantineRequest::default()
    };
    let mut receipts = isolated.quarantine(request, Duration::from_secs(1)).await.unwrap();
    let first = receipts.next().await.unwrap();
    assert!(matches!(first, Some(QuarantineEvent::Accepted(_))));
    drop(receipts);
    let delete = DeleteUserRequest { user_name: "bob".to_owned(), ..DeleteUserRequest::default() };
    setup(&home, &delete).await;
    evict(&home, ISOLATED_NODE).await.unwrap();
    eventually("n5 is removed", async || !has_member(&home, ISOLATED_NODE).await).await;
    assert!(users(&isolated, None).await.unwrap().contains("bob"), "n5 has not seen the deletion");

    heal(&cluster).await;
    eventually("n5 has rejoined", async || has_member(&home, ISOLATED_NODE).await).await;
    eventually("n5's quarantine is on every node", async || {
        for node in NODES {
            let Some(client) = cluster.profile.connect(node).await else { return false };
            let listed: Result<ListQuarantinesResponse, _> =
                call(&client, QUARANTINES, ListQuarantinesRequest::default()).await;
            let has_quarantine =
                |l: ListQuarantinesResponse| l.quarantines.iter().any(|q| q.node == "n5");
            if !listed.is_ok_and(has_quarantine) {
                return false;
            }
        }
        true
    })
    .await;
    let log = std::fs::read_to_string(cluster.log(ISOLATED_NODE)).unwrap();
    for needle in ["was evicted while offline", "set the old store aside"] {
        assert!(log.contains(needle), "the log does not contain `{needle}`");
    }
    cluster.wait_converged(&NODES).await;
    let present = users(&cluster.client(ISOLATED_NODE).await, None).await.unwrap();
    assert!(
        present.contains("ada") && !present.contains("bob"),
        "a deleted user reappeared: {present:?}"
    );

    // A node that is evicted while down finds out at startup.
    cluster.kill_nine(ISOLATED_NODE);
    evict(&home, ISOLATED_NODE).await.unwrap();
    create_user(&home, "cleo").await;
    cluster.start(ISOLATED_NODE);
    eventually("n5 has rejoined", async || has_member(&home, ISOLATED_NODE).await).await;
    cluster.wait_converged(&NODES).await;
    assert!(users(&cluster.client(ISOLATED_NODE).await, None).await.unwrap().contains("cleo"));
    for node in NODES {
        assert_eq!(cluster.metric(node, "tidegate_state_digest_mismatch_total"), 0);
    }
}

/// Heals the last region. Its node may stop serving as soon as it learns of its eviction.
async fn heal(cluster: &Cluster) {
    let mut clients = Vec::new();
    for node in NODES {
        clients.push((node, cluster.client(node).await));
    }
    for to in ["eu-central-1", "us-east-1"] {
        for (from_region, to_region) in [("ap-southeast-2", to), (to, "ap-southeast-2")] {
            let (from_region, to_region) = (from_region.to_owned(), to_region.to_owned());
            let link = Link { from_region, to_region, ..Link::default() };
            for (node, client) in &clients {
                let message = SetLinkRequest { link: Some(link.clone()) };
                let healed: Result<SetLinkResponse, _> = call(client, SET_LINK, message).await;
                assert!(healed.is_ok() || *node == ISOLATED_NODE, "{healed:?}");
            }
        }
    }
}
