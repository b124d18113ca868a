//! Fetching and caching of identity provider keys, on an in-memory network with a paused clock.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Weak,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer as Authority, KeyPair};
use rustls::{ServerConfig, pki_types::PrivateKeyDer};
use serde_json::{Value, json};
use tidegate_authn::{JwsAlgorithm, TokenKey, certificate_thumbprint};
use tidegate_base::UnixMillis;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::TlsAcceptor;

use super::*;
use tidegate_net::platform::{BoxFuture, BoxedIo, Listener, TokioPlatform};

fn tenant(account: u64) -> Tenancy {
    Tenancy { account, sponsor: account, is_operator: false }
}

/// An in-memory network and a monotonic clock that the test sets.
#[derive(Debug, Default)]
struct TestPlatform {
    real: TokioPlatform,
    seconds: AtomicU64,
    servers: Mutex<BTreeMap<String, Weak<Server>>>,
}

impl Platform for TestPlatform {
    fn bind(&self, _address: &str) -> BoxFuture<io::Result<Box<dyn Listener>>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }
    fn connect(&self, address: &str) -> BoxFuture<io::Result<BoxedIo>> {
        let server = self.servers.lock().get(address).and_then(Weak::upgrade);
        Box::pin(async move { Ok(server.ok_or(io::ErrorKind::ConnectionRefused)?.connect()) })
    }
    fn resolve(&self, host: &str, port: u16) -> BoxFuture<io::Result<Vec<SocketAddr>>> {
        let ip =
            if host == "localhost" { Ipv4Addr::LOCALHOST.into() } else { host.parse().unwrap() };
        Box::pin(async move { Ok(vec![SocketAddr::new(ip, port)]) })
    }
    fn wall(&self) -> UnixMillis {
        self.real.wall()
    }
    fn monotonic(&self) -> Duration {
        Duration::from_secs(self.seconds.load(Ordering::SeqCst))
    }
    fn entropy(&self, buffer: &mut [u8]) {
        self.real.entropy(buffer);
    }
}

/// Responses by path: the status line with any extra headers, and the body.
type Pages = Arc<Mutex<BTreeMap<String, (String, String)>>>;

/// A document server, reachable until it is dropped.
struct Server {
    address: SocketAddr,
    pages: Pages,
    request_count: Arc<AtomicUsize>,
    tls: Option<TlsAcceptor>,
}

async fn respond(mut io: BoxedIo, pages: Pages, request_count: Arc<AtomicUsize>) -> io::Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(io.read_u8().await?);
    }
    request_count.fetch_add(1, Ordering::SeqCst);
    let head = String::from_utf8(head).unwrap();
    let path = head.split(' ').nth(1).unwrap();
    let page = pages.lock().get(path).cloned();
    let (status, body) = page.unwrap_or_else(|| ("404 Not Found".to_owned(), String::new()));
    if status == "silence" {
        return core::future::pending().await;
    }
    let length = body.len();
    let response =
        format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{body}");
    io.write_all(response.as_bytes()).await?;
    io.shutdown().await
}

impl Server {
    fn connect(&self) -> BoxedIo {
        let (client, io) = tokio::io::duplex(64 << 10);
        let (tls, pages, request_count) =
            (self.tls.clone(), Arc::clone(&self.pages), Arc::clone(&self.request_count));
        tokio::spawn(async move {
            let io: BoxedIo = match tls {
                Some(tls) => Box::new(tls.accept(io).await?),
                None => Box::new(io),
            };
            respond(io, pages, request_count).await
        });
        Box::new(client)
    }

    fn page(&self, path: &str, status: &str, body: &str) {
        self.pages.lock().insert(path.to_owned(), (status.to_owned(), body.to_owned()));
    }

    /// Publishes a discovery document and these keys.
    fn publish(&self, issuer: &str, keys: &[&TokenKey]) {
        let named = keys.iter().enumerate().map(|(n, key)| key.jwk(&format!("k{n}")));
        let keys = json!({ "keys": named.collect::<Vec<Value>>() });
        self.page("/keys", "200 OK", &keys.to_string());
        let document = json!({ "issuer": issuer, "jwks_uri": format!("{issuer}/keys") });
        self.page("/.well-known/openid-configuration", "200 OK", &document.to_string());
    }

    fn request_count(&self) -> usize {
        self.request_count.load(Ordering::SeqCst)
    }
}

struct Fixture {
    platform: Arc<TestPlatform>,
    cache: JwksCache,
}

impl Fixture {
    fn new() -> Self {
        let platform = Arc::new(TestPlatform::default());
        let issuers = JwksCache::new(
            &config::FederationConfig::default(),
            &config::ProxyConfig::default(),
            1_024,
            Arc::clone(&platform) as _,
            &Reloader::default(),
        );
        Self { platform, cache: issuers.unwrap() }
    }

    fn serve(&self, tls: Option<TlsAcceptor>) -> Arc<Server> {
        let mut servers = self.platform.servers.lock();
        let port = 8000 + u16::try_from(servers.len()).unwrap();
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let server =
            Arc::new(Server { address, pages: Arc::default(), request_count: Arc::default(), tls });
        servers.insert(address.to_string(), Arc::downgrade(&server));
        server
    }

    fn set_time(&self, seconds: u64) {
        self.platform.seconds.store(seconds, Ordering::SeqCst);
    }

    async fn keys(&self, issuer: &str, token: &Jws) -> Result<Arc<JwkSet>, FetchError> {
        self.cache.keys(tenant(1), issuer, Vec::new(), true, token).await
    }

    async fn get(&self, url: &str) -> Result<Vec<u8>, FetchError> {
        self.cache.fetcher.get(url, &[], true).await
    }
}

fn key() -> TokenKey {
    TokenKey::generate(JwsAlgorithm::Es384).unwrap()
}

fn signed(key: &TokenKey, id: &str) -> Jws {
    Jws::parse(&key.sign(id, &json!({})).unwrap()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn caches_keys_and_rate_limits_refetches() {
    let fixture = Fixture::new();
    let server = fixture.serve(None);
    let issuer = format!("http://{}", server.address);
    let (old, new) = (key(), key());
    server.publish(&issuer, &[&old]);
    let by_old = signed(&old, "k0");
    for second in [0, 1, 899] {
        fixture.set_time(second);
        assert_eq!(fixture.keys(&issuer, &by_old).await.unwrap().verify(&by_old), Ok(()));
    }
    assert_eq!(server.request_count(), 2, "one fetch each for the discovery document and the keys");
    // The issuer rotates its key, and a token signed with the new key triggers a fetch.
    server.publish(&issuer, &[&old, &new]);
    let by_new = signed(&new, "k1");
    assert_eq!(fixture.keys(&issuer, &by_new).await.unwrap().verify(&by_new), Ok(()));
    assert_eq!(server.request_count(), 4);
    // Unknown key IDs cause at most one fetch every ten seconds.
    for _ in 0..50 {
        let forged = signed(&new, "k2");
        assert!(!fixture.keys(&issuer, &forged).await.unwrap().has_key_for(&forged));
    }
    assert_eq!(server.request_count(), 4);
    fixture.set_time(910);
    fixture.keys(&issuer, &signed(&new, "k2")).await.unwrap();
    assert_eq!(server.request_count(), 6);
    // A withdrawn key is rejected once the cache is refreshed.
    server.publish(&issuer, &[&new]);
    fixture.set_time(910 + 900);
    let keys = fixture.keys(&issuer, &by_old).await.unwrap();
    assert!(keys.verify(&by_old).is_err());
}

#[tokio::test(start_paused = true)]
async fn serves_stale_keys_for_a_day() {
    let fixture = Fixture::new();
    let server = fixture.serve(None);
    let issuer = format!("http://{}", server.address);
    let signing_key = key();
    server.publish(&issuer, &[&signing_key]);
    let token = signed(&signing_key, "k0");
    fixture.keys(&issuer, &token).await.unwrap();
    drop(server);
    for second in [900, 3_600, 86_399] {
        fixture.set_time(second);
        assert_eq!(fixture.keys(&issuer, &token).await.unwrap().verify(&token), Ok(()), "{second}");
    }
    fixture.set_time(86_400);
    assert_eq!(fixture.keys(&issuer, &token).await.unwrap_err(), FetchError::Unreachable);
    // Within ten seconds, the cached error is returned without a fetch.
    assert_eq!(fixture.keys(&issuer, &token).await.unwrap_err(), FetchError::Unreachable);
}

#[tokio::test(start_paused = true)]
async fn coalesces_concurrent_fetches() {
    let fixture = Fixture::new();
    let server = fixture.serve(None);
    let issuer = format!("http://{}", server.address);
    let signing_key = key();
    server.publish(&issuer, &[&signing_key]);
    let token = signed(&signing_key, "k0");
    let all = (0..20).map(|_| fixture.keys(&issuer, &token));
    assert!(futures::future::join_all(all).await.into_iter().all(|keys| keys.is_ok()));
    assert_eq!(server.request_count(), 2);
    // The number of waiters on a slow issuer is bounded.
    let slow = fixture.serve(None);
    slow.page("/.well-known/openid-configuration", "silence", "");
    let issuer = format!("http://{}", slow.address);
    let all = (0..40).map(|_| fixture.keys(&issuer, &token));
    let results = futures::future::join_all(all).await;
    let throttled = results.iter().filter(|v| matches!(v, Err(FetchError::Throttled))).count();
    assert_eq!(throttled, 40 - WAITERS_MAX.0);
    assert!(results.iter().all(Result::is_err));
}

#[tokio::test(start_paused = true)]
async fn slow_providers_do_not_block_other_accounts() {
    let fixture = Fixture::new();
    let (slow, good) = (fixture.serve(None), fixture.serve(None));
    let signing_key = key();
    let token = signed(&signing_key, "k0");
    for n in 0..99 {
        slow.page(&format!("/{n}/.well-known/openid-configuration"), "silence", "");
    }
    let issuers: Vec<_> = (0..99).map(|n| format!("http://{}/{n}", slow.address)).collect();
    let all = issuers.iter().map(|issuer| fixture.keys(issuer, &token));
    let mut waiting = std::pin::pin!(futures::future::join_all(all));
    // The paused clock advances only once every task is blocked.
    assert!(tokio::time::timeout(Duration::from_secs(1), &mut waiting).await.is_err());
    assert_eq!(slow.request_count(), FETCHES_PER_TENANT_MAX);
    let issuer = format!("http://{}", good.address);
    good.publish(&issuer, &[&signing_key]);
    let other = fixture.cache.keys(tenant(2), &issuer, Vec::new(), true, &token);
    tokio::select! {
        biased;
        _ = &mut waiting => panic!("the other account waited for the slow providers"),
        keys = other => assert_eq!(keys.unwrap().verify(&token), Ok(())),
    }
    assert_eq!(slow.request_count(), FETCHES_PER_TENANT_MAX);
}

#[tokio::test(start_paused = true)]
async fn rejects_invalid_discovery_documents() {
    let fixture = Fixture::new();
    let server = fixture.serve(None);
    let issuer = format!("http://{}", server.address);
    let (signing_key, elsewhere) = (key(), fixture.serve(None));
    let token = signed(&signing_key, "k0");
    let document = "/.well-known/openid-configuration";
    let mut second = 0;
    let mut check = async |expected: FetchError| {
        second += 10;
        fixture.set_time(second);
        assert_eq!(fixture.keys(&issuer, &token).await.unwrap_err(), expected);
    };
    check(FetchError::Status).await;
    let other = format!("http://{}", elsewhere.address);
    server.page(document, &format!("302 Found\r\nlocation: {other}{document}"), "");
    elsewhere.publish(&issuer, &[&signing_key]);
    check(FetchError::Status).await;
    assert_eq!(elsewhere.request_count(), 0, "redirects are not followed");
    server.publish(&other, &[&signing_key]);
    check(FetchError::Content).await;
    server.publish(&issuer, &[&signing_key]);
    server.page("/keys", "200 OK", "{}");
    check(FetchError::Content).await;
    server.page("/keys", "200 OK", &" ".repeat((256 << 10) + 1));
    check(FetchError::Content).await;
    for bad in ["http://example.com/keys", "file:///etc/passwd", "https://u:p@127.0.0.1/", "x"] {
        let page = json!({ "issuer": issuer, "jwks_uri": bad });
        server.page(document, "200 OK", &page.to_string());
        check(FetchError::Url).await;
    }
    for bad in ["https://169.254.169.254/", "https://10.0.0.1/", "https://[fe80::1]/"] {
        let page = json!({ "issuer": issuer, "jwks_uri": bad });
        server.page(document, "200 OK", &page.to_string());
        check(FetchError::Address).await;
    }
}

#[tokio::test(start_paused = true)]
async fn times_out_on_unresponsive_issuer() {
    let fixture = Fixture::new();
    let server = fixture.serve(None);
    server.page("/silent", "silence", "");
    let url = format!("http://{}/silent", server.address);
    let result = tokio::time::timeout(Duration::from_secs(30), fixture.get(&url)).await;
    assert_eq!(result.unwrap().unwrap_err(), FetchError::Unreachable);
}

#[tokio::test(start_paused = true)]
async fn rejects_loopback_outside_development() {
    let fixture = Fixture::new();
    let server = fixture.serve(None);
    for (url, expected) in [
        (format!("http://{}/", server.address), FetchError::Url),
        (format!("https://{}/", server.address), FetchError::Address),
        (format!("https://localhost:{}/", server.address.port()), FetchError::Address),
    ] {
        let result = fixture.cache.fetcher.get(&url, &[], false).await;
        assert_eq!(result.unwrap_err(), expected, "{url}");
    }
    assert_eq!(server.request_count(), 0);
}

#[tokio::test(start_paused = true)]
async fn trusts_registered_thumbprints() {
    let ca_key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let mut params = CertificateParams::new(Vec::<String>::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = params.self_signed(&ca_key).unwrap();
    let authority = Authority::new(params, ca_key);
    let leaf_key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let leaf = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    let leaf = leaf.signed_by(&leaf_key, &authority).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![leaf.der().clone(), ca.der().clone()],
            PrivateKeyDer::try_from(leaf_key.serialize_der()).unwrap(),
        )
        .unwrap();
    let fixture = Fixture::new();
    let server = fixture.serve(Some(TlsAcceptor::from(Arc::new(config))));
    server.page("/x", "200 OK", "here");
    let get = async |host: &str, thumbprints: &[String]| {
        let url = format!("https://{host}:{}/x", server.address.port());
        fixture.cache.fetcher.get(&url, thumbprints, true).await
    };
    let (by_ca, by_leaf) = (certificate_thumbprint(ca.der()), certificate_thumbprint(leaf.der()));
    assert_eq!(get("localhost", &[]).await.unwrap_err(), FetchError::Certificate);
    let other = "0".repeat(40);
    assert_eq!(get("localhost", &[other]).await.unwrap_err(), FetchError::Certificate);
    for registered in [by_ca, by_leaf.to_uppercase()] {
        let registered = [registered];
        assert_eq!(get("localhost", &registered).await.unwrap(), b"here");
        // The host name must match even with a registered thumbprint.
        assert_eq!(get("127.0.0.1", &registered).await.unwrap_err(), FetchError::Certificate);
    }
}
