//! What a node's certificate is worth: a read replica may not speak for the cluster, nor in a group that it does not vote in; and who was
//! removed is no peer any more, however long its certificate lasts. Who has none keeps no node out.

use std::sync::Arc;

use futures::FutureExt as _;
use hyper_util::rt::TokioIo;
use prost::Message as _;
use tidegate_model::{
    CallerRef, Command, Envelope,
    command::{ActivateAccount, caller_kind},
    membership::{Change, ReadmitNode},
};
use tidegate_proto::{
    cluster::v1::{Node, RegisterNodeRequest, RemoveNodeRequest},
    peer::v1::{
        ForwardRequest, RaftRequest, ReadIndexRequest, peer_service_client::PeerServiceClient,
        raft_response::Result as Answer,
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

use crate::harness::{Cluster, TIMEOUT, create, eventually, setup};

/// The peer door of a node, opened with another node's certificate.
pub(crate) async fn as_node(
    cluster: &Cluster,
    number: u64,
    door: u64,
) -> PeerServiceClient<Channel> {
    let (mut tls, mut address) = (toml::Table::new(), String::new());
    cluster.configure(number, |s| tls = s["tls"].as_table().unwrap().clone());
    cluster.configure(door, |s| s["listen"]["peer"].as_str().unwrap().clone_into(&mut address));
    let file = |name: &str| cluster.path().join(tls[name].as_str().unwrap());
    let certificates = |name: &str| {
        let read = CertificateDer::pem_file_iter(file(name)).unwrap();
        read.collect::<Result<Vec<_>, _>>().unwrap()
    };
    let mut roots = RootCertStore::empty();
    for authority in certificates("ca") {
        roots.add(authority).unwrap();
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
    cluster
        .configure(door, |s| name = format!("n{door}.{}.tidegate", s["cluster"].as_str().unwrap()));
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

/// A command in the name of the cluster itself.
fn forged() -> ForwardRequest {
    let caller = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
    let command = Command::ActivateAccount(ActivateAccount { account: 1 });
    let envelope = Envelope { caller: Some(caller), command: Some(command), ..Envelope::default() };
    ForwardRequest { group: 0, envelope: envelope.encode_to_vec().into(), patience_ms: 5_000 }
}

/// What an evicted node asks the node that it reached: to be taken in again.
fn readmission() -> ForwardRequest {
    let caller = CallerRef { kind: caller_kind::NODE, ..CallerRef::default() };
    let command = Change::Readmit(ReadmitNode { node: 99 }).into();
    let envelope = Envelope { caller: Some(caller), command: Some(command), ..Envelope::default() };
    ForwardRequest { group: 0, envelope: envelope.encode_to_vec().into(), patience_ms: 5_000 }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_alone_is_not_enough() {
    let cluster = Cluster::running().await;
    let home = cluster.client(1).await;

    // n5 is a member that votes in nothing.
    let mut replica = as_node(&cluster, 5, 1).await;
    replica.read_index(ReadIndexRequest { groups: vec![1] }).await.unwrap();
    let refused = replica.forward(forged()).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied, "{refused}");
    // Of that it speaks for others, and the command is judged.
    replica.forward(readmission()).await.unwrap();
    let vote = RaftRequest { number: 1, group: 1, ..RaftRequest::default() };
    let mut answers = replica.raft(tokio_stream::iter([vote])).await.unwrap().into_inner();
    let answer = answers.message().await.unwrap().unwrap().result.unwrap();
    assert_eq!(answer, Answer::Refusal("only voters of a group speak in it".to_owned()));
    // n2 votes in the directory: its word is the cluster's, and is judged as a command.
    as_node(&cluster, 2, 1).await.forward(forged()).await.unwrap();

    cluster.add_node(6, "us-east-1");
    let node = Node {
        id: 6,
        region: "us-east-1".to_owned(),
        peer_address: "127.0.0.1:1".to_owned(),
        client_address: String::new(),
    };
    let ask = ReadIndexRequest { groups: vec![1] };
    let mut stranger = as_node(&cluster, 6, 1).await;
    assert_eq!(stranger.read_index(ask.clone()).await.unwrap_err().code(), Code::PermissionDenied);
    let message = RegisterNodeRequest { request_id: "join".to_owned(), node: Some(node) };
    setup(&home, &message).await;
    eventually("who is registered is a peer", async || {
        stranger.clone().read_index(ask.clone()).await.is_ok()
    })
    .await;
    let message = RemoveNodeRequest { request_id: "leave".to_owned(), id: 6 };
    setup(&home, &message).await;
    eventually("who was removed is none any more", async || {
        stranger
            .clone()
            .read_index(ask.clone())
            .await
            .is_err_and(|e| e.code() == Code::PermissionDenied)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "integration tier"]
async fn watches_without_a_signature_give_way_to_new_ones() {
    const AT_ONCE: usize = 1_024;
    let mut cluster = Cluster::laid_out().await;
    cluster.start_all().await;
    let watch = async |channel: &Channel| {
        let mut health = HealthClient::new(channel.clone());
        let mut watch = health.watch(HealthCheckRequest::default()).await?.into_inner();
        watch.message().await.map(|_| watch)
    };
    let mut open = Vec::new();
    for _ in 0..6 {
        // A connection has room for 256 of them.
        let channel = cluster.client(4).await.channel();
        for _ in 0..200 {
            open.push(watch(&channel).await.unwrap());
        }
    }
    // Reads what has arrived, without waiting for more.
    let is_open = |watch: &mut Streaming<_>| loop {
        match tokio::task::unconstrained(watch.message()).now_or_never() {
            Some(Ok(Some(_))) => {}
            next => return next.is_none(),
        }
    };
    eventually("the excess watches end", async || {
        open.retain_mut(is_open);
        open.len() <= AT_ONCE
    })
    .await;
    assert_eq!(open.len(), AT_ONCE);
}

mod release {
    use std::time::{Duration, Instant};

    use tokio::io::AsyncReadExt as _;

    use super::*;

    /// Connections that say nothing, and come again when they are thrown out.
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
    async fn connections_that_say_nothing_keep_no_node_out() {
        const PLACES: u32 = 64;
        let mut cluster = Cluster::laid_out().await;
        let mut ports = Vec::new();
        for node in [1, 3] {
            cluster.configure(node, |settings| {
                ports.push(settings["listen"]["peer"].as_str().unwrap().to_owned());
                let limits = toml::Table::from_iter([(
                    "connections_max".to_owned(),
                    i64::from(PLACES).into(),
                )]);
                settings.insert("limits".to_owned(), limits.into());
            });
        }
        cluster.start_all().await;
        // How long a node needs until it writes again, which takes the other voters.
        let mut again = async |name: &str| {
            cluster.kill_nine(2);
            cluster.start(2);
            let begun = Instant::now();
            cluster.serves(2).await;
            let back = cluster.client(2).await;
            eventually("it writes", async || create(&back, name).await.is_ok()).await;
            begun.elapsed()
        };
        // A node whose peers remember a recent run waits 1.5 s to see if that run continues. Both
        // measured restarts must include this wait.
        again("first").await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let peace = again("ada").await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        // Idle connections time out after 5 s, which alone would nearly meet the bound if the flood
        // began earlier.
        let _idle: Vec<_> = ports.iter().map(|port| flood(port, 3 * PLACES)).collect();
        tokio::time::sleep(Duration::from_millis(100)).await;
        let flooded = again("bob").await;
        println!("it writes again after {flooded:.2?}, and after {peace:.2?} in peace");
        assert!(flooded < peace + Duration::from_secs(2), "{flooded:?}, and {peace:?} in peace");
    }
}
