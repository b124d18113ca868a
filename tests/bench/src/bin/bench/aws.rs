//! Benchmarks `GetUser` on the AWS endpoint, including TLS, HTTP/1.1, signature verification,
//! authorization and XML encoding.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use aws_credential_types::Credentials as AwsCredentials;
use aws_sigv4::{
    http_request::{SignableBody, SignableRequest, SigningSettings, sign},
    sign::v4,
};
use rustls::pki_types::{CertificateDer, ServerName, pem::PemObject};
use tidegate_bench::{BoxError, Cluster};
use tidegate_client::Credentials;
use tidegate_proto::iam::v1::{CreateUserRequest, iam_service_client::IamServiceClient};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::Mutex,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::stats::{Round, load, millis, min_median_max};

/// Options for the AWS endpoint benchmark.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Number of rounds
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Seconds per round
    #[arg(long, default_value_t = 2)]
    seconds: u64,
}

/// Concurrency levels: one client for latency, and enough to saturate two CPUs.
const CLIENTS: [usize; 2] = [1, 32];
const BODY: &str = "Action=GetUser&Version=2010-05-08&UserName=ada";

/// Returns a raw HTTP request signed with `aws-sigv4`. It is valid for 15 minutes.
fn request(address: &str, credentials: &Credentials) -> Result<Vec<u8>, BoxError> {
    let (id, secret) = (&credentials.access_key_id, &credentials.secret_access_key);
    let identity = AwsCredentials::new(id, secret, None, None, "bench").into();
    let params = v4::SigningParams::builder()
        .identity(&identity)
        .region("us-east-1")
        .name("iam")
        .time(SystemTime::now())
        .settings(SigningSettings::default())
        .build()?
        .into();
    let content_type = "application/x-www-form-urlencoded; charset=utf-8";
    let headers = [("host", address), ("content-type", content_type)];
    let body = SignableBody::Bytes(BODY.as_bytes());
    let url = format!("https://{address}/");
    let signable = SignableRequest::new("POST", url, headers.into_iter(), body)?;
    let (instructions, _) = sign(signable, &params)?.into_parts();
    let mut head = format!("POST / HTTP/1.1\r\ncontent-length: {}\r\n", BODY.len());
    for (name, value) in headers.into_iter().chain(instructions.headers()) {
        head.extend([name, ": ", value, "\r\n"]);
    }
    head.extend(["\r\n", BODY]);
    Ok(head.into_bytes())
}

/// A persistent connection.
struct Connection {
    stream: TlsStream<TcpStream>,
    buffer: Vec<u8>,
}

impl Connection {
    async fn open(address: &str, ca_pem: &str) -> Result<Self, BoxError> {
        let mut roots = rustls::RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(ca_pem.as_bytes()) {
            roots.add(certificate?)?;
        }
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let config = rustls::ClientConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let name = ServerName::try_from("localhost")?;
        let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await?;
        Ok(Self { stream, buffer: Vec::new() })
    }

    /// Sends a request and reads the full response, which must be successful.
    async fn call(&mut self, request: &[u8]) -> Result<(), BoxError> {
        self.stream.write_all(request).await?;
        self.buffer.clear();
        loop {
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return Err("the connection was closed".into());
            }
            let Some(end) = self.buffer.windows(4).position(|w| w == b"\r\n\r\n") else { continue };
            let head = core::str::from_utf8(self.buffer.get(..end).unwrap_or_default())?;
            let length = head.lines().find_map(|line| {
                let (name, value) = line.split_once(':')?;
                name.eq_ignore_ascii_case("content-length").then(|| value.trim().parse::<usize>())
            });
            if !head.starts_with("HTTP/1.1 200") {
                return Err(String::from_utf8_lossy(&self.buffer).into_owned().into());
            }
            if self.buffer.len()
                >= end + 4 + length.ok_or("the response has no content-length")??
            {
                return Ok(());
            }
        }
    }
}

async fn round(
    clients: usize,
    seconds: u64,
    cluster: &Cluster,
    request: &Arc<Vec<u8>>,
) -> Result<Round, BoxError> {
    let (address, ca_pem) = (cluster.aws_address(1)?, cluster.ca_pem()?);
    let mut connections = Vec::new();
    for _ in 0..clients {
        let connection = Connection::open(&address, &ca_pem).await?;
        connections.push(Arc::new(Mutex::new(connection)));
    }
    load(clients, Duration::from_secs(seconds), 1, |task| {
        let (connection, request) = (connections.get(task).cloned(), Arc::clone(request));
        move || {
            let (connection, request) = (connection.clone(), Arc::clone(&request));
            async move { connection.ok_or("no connection")?.lock().await.call(&request).await }
        }
    })
    .await
}

/// Runs the benchmark and prints a table.
pub(crate) async fn run(binary: &Path, args: &Args) -> Result<(), BoxError> {
    let dir = tempfile::tempdir()?;
    let mut cluster = Cluster::create(binary, dir.path())?;
    cluster.retain_nodes(&[1])?;
    cluster.start(1)?;
    let operator = cluster.client(1).await?;
    let message = CreateUserRequest {
        user_name: "ada".to_owned(),
        request_id: "bench".to_owned(),
        ..Default::default()
    };
    let message = operator.sign("/tidegate.iam.v1.IamService/CreateUser", message)?;
    IamServiceClient::new(operator.channel()).create_user(message).await?;
    let request = Arc::new(request(&cluster.aws_address(1)?, &cluster.operator())?);
    println!("| clients | requests/s | p50 | p99 |\n|---|---|---|---|");
    for clients in CLIENTS {
        let mut rounds = Vec::new();
        for _ in 0..args.rounds {
            rounds.push(round(clients, args.seconds, &cluster, &request).await?);
        }
        let (min, median, max) = min_median_max(rounds.iter().map(|r| r.rate));
        let time = |metric: fn(&Round) -> Duration| {
            let (_, median, _) = min_median_max(rounds.iter().map(|r| metric(r).as_secs_f64()));
            millis(Duration::from_secs_f64(median))
        };
        let (p50, p99) = (time(|r| r.p50), time(|r| r.p99));
        println!("| {clients} | {median:.0} ({min:.0} to {max:.0}) | {p50} | {p99} |");
    }
    Ok(())
}
