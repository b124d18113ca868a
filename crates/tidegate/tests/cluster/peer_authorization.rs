//! A node certificate alone grants little. A read replica cannot act for the cluster or in a Raft
//! group that it does not vote in, and a removed node is rejected even with a valid certificate.
//! Unauthenticated clients cannot lock peers out.

use std::sync::Arc;

use futures::{FutureExt as _, future::join_all};
use hyper_util::rt::TokioIo;
use prost::Message as _;
use tidegate_model::{
    CallerRef, Command, Envelope,
    command::{ActivateAccount, caller_kind},
    membership::{MembershipChange, ReadmitNode},
};
use tidegate_proto::{
    cluster::v1::{Node, RegisterNodeRequest, RemoveNodeRequest},
    peer::v1::{
        ForwardRequest, MethodCall, RaftRequest, ReadIndexRequest, call::Request,
        peer_service_client::PeerServiceClient,
    },
};
use tokio_rustls::{
    TlsConnector,
    rustls::{
        ClientConfig, RootCertStore,
        pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
    },
};
use tonic::{
    Code, Streaming,
    transport::{Channel, Endpoint},
};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use crate::{
    harness::{Cluster, TIMEOUT, create, eventually, setup, users},
    raw_link::RawLink,
};

/// Connects to the peer API of `target` with the certificate of node `number`.
pub(crate) async fn as_node(
    cluster: &Cluster,
    number: u64,
    target: u64,
) -> PeerServiceClient<Channel> {
    let (mut tls, mut address) = (toml::Table::new(), String::new());
    cluster.configure(number, |s| tls = s["tls"].as_table().unwrap().clone());
    cluster.configure(target, |s| s["listen"]["peer"].as_str().unwrap().clone_into(&mut address));
    let file = |name: &str| cluster.path().join(tls[name].as_str().unwrap());
    let certificates = |name: &str| {
        let read = CertificateDer::pem_file_iter(file(name)).unwrap();
        read.collect::<Result<Vec<_>, _>>().unwrap()
    };
    let mut roots = RootCertStore::empty();
    for ca in certificates("ca") {
        roots.add(ca).unwrap();
    }
    let provider = Arc::new(tokio_rustls::rustls::crypto::aws_lc_rs::default_provider());
    let key = PrivateKeyDer::from_pem_file(file("key")).unwrap();
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_client_auth_cert(certificates("certificate"), key)
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let connector = TlsConnector::from(Arc::new(config));
    let mut name = String::new();
    cluster.configure(target, |s| {
        name = format!("n{target}.{}.tidegate", s["cluster"].as_str().unwrap());
    });
    let dial = tower::service_fn(move |_| {
        let (connector, address) = (connector.clone(), address.clone());
        let name = ServerName::try_from(name.clone()).unwrap();
        async move {
            let stream = tokio::net::TcpStream::connect(address).await?;
            connector.connect(name, stream).await.map(TokioIo::new)
        }
    });
    let endpoint = Endpoint::from_static("http://peer").timeout(TIMEOUT);
    PeerServiceClient::new(endpoint.connect_with_connector(dial).await.unwrap())
}

/// Builds a command that claims to come from the system itself.
fn forged() -> ForwardRequest {
    let caller = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
    let command = Command::ActivateAccount(ActivateAccount { account: 1 });
    let envelope = Envelope { caller: Some(caller), command: Some(command), ..Envelope::default() };
    ForwardRequest {
        group: 0,
        generation: 0,
        envelope: envelope.encode_to_vec().into(),
        timeout_ms: 5_000,
        ..ForwardRequest::default()
    }
}

/// Builds an evicted node's request to be readmitted.
fn readmission() -> ForwardRequest {
    let caller = CallerRef { kind: caller_kind::NODE, ..CallerRef::default() };
    let command = MembershipChange::Readmit(ReadmitNode { node: 99 }).into();
    let envelope = Envelope { caller: Some(caller), command: Some(command), ..Envelope::default() };
    ForwardRequest {
        group: 0,
        generation: 0,
        envelope: envelope.encode_to_vec().into(),
        timeout_ms: 5_000,
        ..ForwardRequest::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_alone_is_not_enough() {
    let mut cluster = Cluster::running().await;
    let home = cluster.client(1).await;

    // n5 is a member but not a voter.
    let mut replica = as_node(&cluster, 5, 1).await;
    replica
        .read_index(ReadIndexRequest { groups: vec![1], unreachable: Vec::new() })
        .await
        .unwrap();
    let error = replica.forward(forged()).await.unwrap_err();
    assert_eq!(error.code(), Code::PermissionDenied, "{error}");
    // A replica may relay readmissions, which are validated as commands.
    replica.forward(readmission()).await.unwrap();
    // n2 is a directory voter, so it may send system commands, which are then validated.
    as_node(&cluster, 2, 1).await.forward(forged()).await.unwrap();
    // A relayed command needs the authority of both its origin and its relay.
    for (relay, origin, request, is_allowed) in [
        (2, 3, forged(), true),
        (2, 5, forged(), false),
        (5, 2, forged(), false),
        (2, 99, forged(), false),
        (2, 5, readmission(), false),
    ] {
        let request = ForwardRequest { origin, ..request };
        let result = as_node(&cluster, relay, 1).await.forward(request).await;
        let expected = (!is_allowed).then_some(Code::PermissionDenied);
        assert_eq!(result.err().map(|error| error.code()), expected, "n{relay} for n{origin}");
    }

    cluster.add_node(6, "us-east-1");
    let node = Node {
        id: 6,
        region: "us-east-1".to_owned(),
        peer_address: "127.0.0.1:1".to_owned(),
        client_address: String::new(),
    };
    let request = ReadIndexRequest { groups: vec![1], unreachable: Vec::new() };
    let mut outsider = as_node(&cluster, 6, 1).await;
    assert_eq!(
        outsider.read_index(request.clone()).await.unwrap_err().code(),
        Code::PermissionDenied
    );
    let message = RegisterNodeRequest { request_id: "join".to_owned(), node: Some(node) };
    setup(&home, &message).await;
    eventually("a registered node is accepted as a peer", async || {
        outsider.clone().read_index(request.clone()).await.is_ok()
    })
    .await;
    let message = RemoveNodeRequest { request_id: "leave".to_owned(), id: 6 };
    setup(&home, &message).await;
    eventually("a removed node is rejected", async || {
        outsider
            .clone()
            .read_index(request.clone())
            .await
            .is_err_and(|e| e.code() == Code::PermissionDenied)
    })
    .await;

    cluster.kill_nine(5);
    check_replica_link(&cluster).await;
}

/// The same rules apply on a link, and a node can open only a few links.
async fn check_replica_link(cluster: &Cluster) {
    let mut link = RawLink::open(cluster, 5, 1).await;
    let vote = link.call(Request::Raft(RaftRequest { group: 1, ..RaftRequest::default() })).await;
    assert_eq!(vote.refusal.unwrap(), "only a Raft group's voters may send it Raft messages");

    let message = forged().encode_to_vec();
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    let forward = MethodCall {
        path: "/tidegate.peer.v1.PeerService/Forward".to_owned(),
        body: [&[0], &length[..], &message].concat().into(),
    };
    let trailers = link.call(Request::Method(forward)).await.trailers;
    let status = trailers.iter().find(|trailer| trailer.name == "grpc-status").unwrap();
    assert_eq!(Code::from_bytes(&status.value), Code::PermissionDenied);

    // On a slow machine, the first links fall silent and close before the last ones open.
    eventually("the node refuses a further link", async || {
        let links = join_all((0..12).map(|_| RawLink::claiming(cluster, 5, 5, 1))).await;
        let mut errors = links.iter().filter_map(|link| link.as_ref().err());
        errors.any(|error| error.code() == Code::ResourceExhausted)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn unauthenticated_watches_are_charged_to_the_memory_budget() {
    // The smallest budget is 64 MiB, and a request costs at least 16 KiB.
    const MAX_WATCHES: usize = 4_096;
    let mut cluster = Cluster::configured().await;
    cluster.configure(4, |settings| {
        let limits = settings.entry("limits").or_insert(toml::Table::new().into());
        let limits = limits.as_table_mut().unwrap();
        limits.insert("connections_max".into(), 1_024.into());
        limits.insert("message_bytes_max".into(), (1 << 20).into());
    });
    cluster.start_all().await;
    let watch = async |channel: &Channel| {
        let mut health = HealthClient::new(channel.clone());
        let mut watch = health.watch(HealthCheckRequest::default()).await?.into_inner();
        watch.message().await.map(|_| watch)
    };
    // Each connection supports 256 streams.
    let open_watches = async |connections: usize| {
        let mut open = Vec::new();
        for _ in 0..connections {
            let channel = cluster.client(4).await.channel();
            open.extend(join_all((0..200).map(|_| watch(&channel))).await.into_iter().flatten());
        }
        open
    };
    // Reads what has arrived, without waiting for more.
    let is_open = |watch: &mut Streaming<_>| loop {
        match tokio::task::unconstrained(watch.message()).now_or_never() {
            Some(Ok(Some(_))) => {}
            next => return next.is_none(),
        }
    };
    let mut open = open_watches(6).await;
    open.retain_mut(is_open);
    assert_eq!(open.len(), 1_200, "one address can use the budget while there is room");

    open.extend(open_watches(16).await);
    eventually("the excess watches end", async || {
        open.retain_mut(is_open);
        open.len() <= MAX_WATCHES
    })
    .await;
    users(&cluster.client(4).await, None).await.unwrap();
}

mod release {
    use std::time::{Duration, Instant};

    use tokio::io::AsyncReadExt as _;

    use super::*;

    /// Opens idle connections that reconnect when they are closed.
    fn flood(address: &str, count: u32) -> tokio::task::JoinSet<()> {
        let mut idle = tokio::task::JoinSet::new();
        for _ in 0..count {
            let address = address.to_owned();
            idle.spawn(async move {
                loop {
                    if let Ok(mut stream) = tokio::net::TcpStream::connect(&address).await {
                        let _end = stream.read(&mut [0]).await;
                    }
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            });
        }
        idle
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "release check"]
    async fn idle_connections_do_not_block_peers() {
        const MAX_CONNECTIONS: u32 = 64;
        let mut cluster = Cluster::configured().await;
        let mut ports = Vec::new();
        for node in [1, 3] {
            cluster.configure(node, |settings| {
                ports.push(settings["listen"]["peer"].as_str().unwrap().to_owned());
                let limits = toml::Table::from_iter([(
                    "connections_max".to_owned(),
                    i64::from(MAX_CONNECTIONS).into(),
                )]);
                settings.insert("limits".to_owned(), limits.into());
            });
        }
        cluster.start_all().await;
        // Measures how long a restarted node takes to accept a write, which requires the other
        // voters.
        let mut time_restart = async |name: &str| {
            cluster.kill_nine(2);
            cluster.start(2);
            let started = Instant::now();
            cluster.wait_ready(2).await;
            let client = cluster.client(2).await;
            eventually("a write succeeds", async || create(&client, name).await.is_ok()).await;
            started.elapsed()
        };
        // A node whose peers remember a recent run waits 1.5 s to see if that run continues. Both
        // measured restarts must include this wait.
        time_restart("first").await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let baseline = time_restart("ada").await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        // Idle connections time out after 5 s, which alone would nearly meet the bound if the flood
        // began earlier.
        let _idle: Vec<_> = ports.iter().map(|port| flood(port, 3 * MAX_CONNECTIONS)).collect();
        tokio::time::sleep(Duration::from_millis(100)).await;
        let flooded = time_restart("bob").await;
        println!("writes resume after {flooded:.2?} under the flood and {baseline:.2?} without it");
        assert!(
            flooded < baseline + Duration::from_secs(2),
            "{flooded:?} under the flood, {baseline:?} without it"
        );
    }
}
