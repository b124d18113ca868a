//! A follower whose connections fail. They pass through proxies, so the nodes keep running.

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use tidegate_client::{Client, Credentials};
use tidegate_follower::{DecideError, Follower};
use tidegate_proto::{
    common::v1::{ErrorReason, consistency::Mode},
    decision::v1::Effect,
    iam::v1::PutRolePolicyRequest,
    region::v1::RevokeSessionsBeforeRequest,
};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
};

use super::{
    DENY_SECRETS, ORDERS, at_least, get_order, message, patient, request, wait_for_effect,
    wait_until_stopped,
};
use crate::{
    harness::{Cluster, create_user, eventually, set_policy, setup},
    quarantine::{assume, user_with_key, with_role},
};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Link {
    Up,
    /// Closes all connections.
    Down,
    /// Keeps connections open, but forwards nothing.
    Silent,
}

struct Proxy {
    address: String,
    link: watch::Sender<Link>,
}

impl Proxy {
    async fn start(cluster: &Cluster, node: u64) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("https://{}", listener.local_addr().unwrap());
        let target = cluster.profile.address(node).trim_start_matches("https://").to_owned();
        let (link, state) = watch::channel(Link::Up);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(forward(client, target.clone(), state.clone()));
            }
        });
        Self { address, link }
    }

    fn set(&self, link: Link) {
        self.link.send_replace(link);
    }
}

async fn forward(mut client: TcpStream, target: String, mut link: watch::Receiver<Link>) {
    let mut node = TcpStream::connect(target).await.unwrap();
    tokio::select! {
        biased;
        _ = link.wait_for(|link| *link != Link::Up) => {}
        _ = tokio::io::copy_bidirectional(&mut client, &mut node) => return,
    }
    drop(link.wait_for(|link| *link != Link::Silent).await);
}

async fn connect(cluster: &Cluster, proxies: &[&Proxy], credentials: Credentials) -> Client {
    let addresses: Vec<String> = proxies.iter().map(|proxy| proxy.address.clone()).collect();
    let ca = fs::read_to_string(&cluster.profile.ca).unwrap();
    patient(&Client::connect(&addresses, &ca, credentials).await.unwrap())
}

/// Returns a client whose clock is ahead by the returned number of seconds.
fn with_adjustable_clock(client: &Client) -> (Client, Arc<AtomicU64>) {
    let seconds = Arc::new(AtomicU64::new(0));
    let ahead = Arc::clone(&seconds);
    let now = move || SystemTime::now() + Duration::from_secs(ahead.load(Ordering::SeqCst));
    (client.with_clock(now), seconds)
}

async fn disconnect(follower: &Follower, proxies: &[&Proxy]) {
    for proxy in proxies {
        proxy.set(Link::Down);
    }
    eventually("the follower is disconnected", async || !follower.status().is_connected).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn a_follower_fails_over_and_then_decides_up_to_its_staleness_limit() {
    let cluster = Cluster::running().await;
    let root = cluster.client(1).await;
    create_user(&root, "ada").await;
    let shop = user_with_key(&root, "shop").await;
    let early = set_policy(&root, "ada", DENY_SECRETS).await.metadata.unwrap().token;
    let (first, second) = (Proxy::start(&cluster, 1).await, Proxy::start(&cluster, 2).await);
    let (client, ahead) = with_adjustable_clock(&connect(&cluster, &[&first, &second], shop).await);
    let limit = Duration::from_secs(3_600);
    let follower = Follower::builder(client).max_staleness(limit).connect().await.unwrap();

    first.set(Link::Silent);
    let token = set_policy(&root, "ada", ORDERS).await.metadata.unwrap().token;
    wait_for_effect(&follower, Effect::Allow).await;
    assert_eq!(follower.status().node, "n2");
    follower.wait_for(std::slice::from_ref(&token)).await.unwrap();

    disconnect(&follower, &[&first, &second]).await;
    let unseen = set_policy(&root, "ada", DENY_SECRETS).await.metadata.unwrap().token;
    let earlier = follower.decide(&get_order()).unwrap();
    let later = follower.decide(&get_order()).unwrap();
    assert!(later.is_allowed() && later.staleness() >= earlier.staleness());
    for token in [token, early] {
        let covered = follower.authorize(&message(get_order(), Some(at_least(&token)))).await;
        assert_eq!(covered.unwrap().decision.unwrap().effect(), Effect::Allow);
    }
    for mode in [at_least(&unseen), at_least("forged"), Mode::Strong(true)] {
        follower.authorize(&message(get_order(), Some(mode))).await.unwrap_err();
    }

    // The monotonic clock does not advance while a machine is suspended, but the wall clock does.
    ahead.store(limit.as_secs(), Ordering::SeqCst);
    assert!(matches!(follower.decide(&get_order()), Err(DecideError::TooStale { .. })));
    let error = follower.authorize(&message(get_order(), None)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorReason::TooStale);
    assert!(!follower.status().is_ready);

    ahead.store(0, Ordering::SeqCst);
    first.set(Link::Up);
    wait_for_effect(&follower, Effect::ImplicitDeny).await;
    assert_eq!(follower.status().node, "n1");

    follower.shutdown().await;
    assert!(matches!(follower.decide(&get_order()), Err(DecideError::Unavailable(_))));
    assert!(!follower.status().is_connected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn a_follower_stops_when_its_session_ends_even_while_disconnected() {
    let cluster = Cluster::running().await;
    let root = cluster.client(1).await;
    let as_ada = root.with_credentials(with_role(&cluster, &root).await);
    let allow = PutRolePolicyRequest {
        role_name: "worker".to_owned(),
        policy_name: "follow".to_owned(),
        policy_document: r#"{"Version":"2012-10-17",
            "Statement":{"Effect":"Allow","Action":"tidegate:*","Resource":"*"}}"#
            .to_owned(),
        ..Default::default()
    };
    setup(&root, &allow).await;
    let proxy = Proxy::start(&cluster, 1).await;
    let session = assume(&as_ada, "first").await.unwrap();
    let (client, ahead) = with_adjustable_clock(&connect(&cluster, &[&proxy], session).await);
    let day = Duration::from_secs(86_400);
    let follower = Follower::builder(client).max_staleness(day).connect().await.unwrap();

    follower.set_credentials(assume(&as_ada, "second").await.unwrap());
    eventually("the follower decides as the new session", async || {
        let denied = follower.decide(&request("", "shop:Cancel", "*")).unwrap().into_response();
        denied.decision.unwrap().message.contains("worker/second")
    })
    .await;

    disconnect(&follower, &[&proxy]).await;
    assert!(follower.decide(&get_order()).unwrap().is_allowed());
    ahead.store(7_200, Ordering::SeqCst);
    assert_eq!(wait_until_stopped(&follower).await, "INVALID_CLIENT_TOKEN_ID");
    ahead.store(0, Ordering::SeqCst);
    assert!(follower.decide(&get_order()).unwrap().is_allowed());

    let role_arn = "arn:aws:iam::000000000001:role/worker".to_owned();
    setup(&root, &RevokeSessionsBeforeRequest { role_arn, issued_before: None }).await;
    proxy.set(Link::Up);
    assert_eq!(wait_until_stopped(&follower).await, "SESSION_REVOKED");
}
