//! Advancing or freezing a development cluster's clock affects session expiry on all nodes, but not
//! signature validation.

use std::time::Instant;

use tidegate_client::{Client, reason};
use tidegate_proto::{
    cluster::v1::{Clock, DescribeClusterRequest, SetClockRequest, SetClockResponse},
    sts::v1::{GetCallerIdentityRequest, GetCallerIdentityResponse},
};
use tonic::Status;

use crate::{
    harness::{Cluster, NODES, call, eventually, setup},
    quarantine::{assume, rejection_reason, with_role},
};

const SET_CLOCK: &str = "/tidegate.cluster.v1.ClusterService/SetClock";
const GET_CALLER_IDENTITY: &str = "/tidegate.sts.v1.StsService/GetCallerIdentity";

fn advance(seconds: i64) -> SetClockRequest {
    let advance = Some(prost_types::Duration { seconds, nanos: 0 });
    SetClockRequest { advance, ..SetClockRequest::default() }
}

async fn set(client: &Client, request: SetClockRequest) -> Result<Clock, Status> {
    let response: SetClockResponse = call(client, SET_CLOCK, request).await?;
    Ok(response.clock.unwrap())
}

async fn clock(client: &Client) -> Option<Clock> {
    setup(client, &DescribeClusterRequest {}).await.clock
}

fn millis(clock: &Clock) -> i64 {
    let now = clock.now.unwrap();
    now.seconds * 1_000 + i64::from(now.nanos / 1_000_000)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn sessions_follow_cluster_clock_but_signatures_do_not() {
    let mut cluster = Cluster::running().await;
    let root = cluster.client(1).await;
    assert_eq!(clock(&root).await, None);
    let ada = with_role(&cluster, &root).await;
    let as_ada = root.with_credentials(ada.clone());
    let session = assume(&as_ada, "worker").await.unwrap();
    for node in NODES {
        eventually("the session is valid", async || {
            rejection_reason(&cluster, node, &session).await.is_empty()
        })
        .await;
    }
    let error = set(&root.with_credentials(session.clone()), advance(1)).await.unwrap_err();
    assert_eq!(reason(&error).0, "ACCESS_DENIED");
    let both = SetClockRequest { freeze: true, thaw: true, ..SetClockRequest::default() };
    assert_eq!(reason(&set(&root, both).await.unwrap_err()).0, "VALIDATION_ERROR");
    let too_far = set(&root, advance(20 * 365 * 86_400)).await.unwrap_err();
    assert_eq!(reason(&too_far).0, "VALIDATION_ERROR");
    assert_eq!(clock(&root).await, None, "rejected requests change nothing");

    // After two hours, the one-hour session has expired on every node, but access keys still work.
    let later = setup(&root, &advance(7_200)).await.clock.unwrap();
    assert_eq!((later.offset.unwrap().seconds, later.frozen), (7_200, false));
    for node in NODES {
        eventually("the session has expired", async || {
            rejection_reason(&cluster, node, &session).await == "EXPIRED_TOKEN"
        })
        .await;
        let client = cluster.client(node).await.with_credentials(ada.clone());
        let identity: Result<GetCallerIdentityResponse, _> =
            call(&client, GET_CALLER_IDENTITY, GetCallerIdentityRequest {}).await;
        assert!(identity.is_ok(), "signatures use the system clock");
    }
    let fresh = assume(&as_ada, "again").await.unwrap();
    assert_eq!(
        rejection_reason(&cluster, 1, &fresh).await,
        "",
        "a new session uses the adjusted clock"
    );

    // The clock stays frozen across a restart, and resumes from the same time.
    let freeze = SetClockRequest { freeze: true, ..advance(0) };
    let frozen = setup(&root, &freeze).await.clock.unwrap();
    assert!(frozen.frozen);
    cluster.kill_nine(5);
    cluster.start(5);
    cluster.wait_ready(5).await;

    let other = cluster.client(5).await;
    eventually("the frozen clock reaches n5", async || {
        clock(&other).await.is_some_and(|c| c.frozen)
    })
    .await;
    assert_eq!(clock(&other).await.map(|c| c.now), Some(frozen.now));
    let thawing = Instant::now();
    let resumed = setup(&root, &SetClockRequest { thaw: true, ..advance(0) }).await.clock.unwrap();
    // The time spent frozen does not count: the clock has run only since the request was sent.
    let ran = i64::try_from(thawing.elapsed().as_millis()).unwrap() + 1;
    assert!(
        !resumed.frozen && millis(&resumed) <= millis(&frozen) + ran,
        "{resumed:?}, {frozen:?}"
    );
    eventually("the clock advances", async || {
        millis(&clock(&root).await.unwrap()) > millis(&resumed)
    })
    .await;
    cluster.wait_converged(&NODES).await;
}
