//! A minimal S3 client. It signs requests in advance, and verifies every byte of a response body.

use std::{
    sync::{Arc, LazyLock},
    time::{Duration, SystemTime},
};

use aws_sigv4::{
    http_request::{PayloadChecksumKind, SignableBody, SignableRequest, SigningSettings, sign},
    sign::v4,
};
use tidegate_bench::BoxError;
use tidegate_client::Credentials;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
    sync::Mutex,
    time::timeout,
};

use crate::stats::{Round, load};

/// The content of every object, repeated as necessary. It is a sequence of counters, so that
/// reordered parts do not match.
static BLOCK: LazyLock<Vec<u8>> =
    LazyLock::new(|| (0..65_521_u32).flat_map(u32::to_le_bytes).collect());
const READ_BUFFER_BYTES: usize = 256 << 10;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns at most `limit` bytes of an object, starting at `offset`.
fn content(offset: usize, limit: usize) -> &'static [u8] {
    let (_, rest) = BLOCK.split_at(offset % BLOCK.len());
    rest.get(..limit).unwrap_or(rest)
}

/// The address of an S3 server, and credentials for it.
pub(super) struct Endpoint {
    pub(super) address: String,
    pub(super) credentials: Credentials,
}

impl Endpoint {
    /// Returns the head of a request with `length` bytes of content. It is valid for 15 minutes.
    fn sign(&self, method: &str, path: &str, length: usize) -> Result<String, BoxError> {
        let Credentials { access_key_id: id, secret_access_key: secret, session_token: token } =
            &self.credentials;
        let identity =
            aws_credential_types::Credentials::new(id, secret, token.clone(), None, "bench").into();
        let mut settings = SigningSettings::default();
        settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
        let params = v4::SigningParams::builder()
            .identity(&identity)
            .region("us-east-1")
            .name("s3")
            .time(SystemTime::now())
            .settings(settings)
            .build()?
            .into();
        let body =
            if length == 0 { SignableBody::Bytes(&[]) } else { SignableBody::UnsignedPayload };
        let headers = [("host", self.address.as_str())];
        let url = format!("http://{}{path}", self.address);
        let signable = SignableRequest::new(method, url, headers.into_iter(), body)?;
        let (instructions, _) = sign(signable, &params)?.into_parts();
        let mut head = format!("{method} {path} HTTP/1.1\r\n");
        if method == "PUT" {
            head.extend(["content-length: ", &length.to_string(), "\r\n"]);
        }
        for (name, value) in headers.into_iter().chain(instructions.headers()) {
            head.extend([name, ": ", value, "\r\n"]);
        }
        Ok(head + "\r\n")
    }

    /// Sends one request on a new connection, and ignores the body of the response.
    async fn send(&self, method: &str, path: &str, length: usize) -> Result<(), BoxError> {
        let head = self.sign(method, path, length)?;
        let result =
            timeout(RESPONSE_TIMEOUT, Connection::open(self).await?.send(&head, length)).await?;
        result.map(drop).map_err(|error| format!("{method} {path}: {error}").into())
    }

    /// Succeeds if the server is ready to list its buckets.
    pub(super) async fn check(&self) -> Result<(), BoxError> {
        self.send("GET", "/", 0).await
    }

    /// Creates a bucket, or an object of `length` bytes.
    pub(super) async fn put(&self, path: &str, length: usize) -> Result<(), BoxError> {
        self.send("PUT", path, length).await
    }
}

/// A persistent connection.
struct Connection(BufReader<TcpStream>);

impl Connection {
    async fn open(to: &Endpoint) -> Result<Self, BoxError> {
        let stream = TcpStream::connect(&to.address).await?;
        stream.set_nodelay(true)?;
        Ok(Self(BufReader::with_capacity(READ_BUFFER_BYTES, stream)))
    }

    /// Sends a request with `length` bytes of content, and reads the head of the response, which
    /// must be successful. Returns the response's `Content-Length`.
    async fn send(&mut self, head: &str, length: usize) -> Result<Option<usize>, BoxError> {
        self.0.write_all(head.as_bytes()).await?;
        let mut offset = 0;
        while offset < length {
            offset += self.0.write(content(offset, length - offset)).await?;
        }
        let mut response = String::new();
        while !response.ends_with("\r\n\r\n") {
            if self.0.read_line(&mut response).await? == 0 {
                return Err("the connection was closed".into());
            }
        }
        if !response.starts_with("HTTP/1.1 200") {
            return Err(format!("{response}{}", String::from_utf8_lossy(self.0.buffer())).into());
        }
        let mut headers = response.lines().filter_map(|line| line.split_once(':'));
        let header = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-length"));
        Ok(header.map(|(_, value)| value.trim().parse()).transpose()?)
    }

    /// Sends a GET, and checks that the response is an object of `length` bytes.
    async fn get(&mut self, head: &str, length: usize) -> Result<(), BoxError> {
        let actual = self.send(head, 0).await?;
        if actual != Some(length) {
            return Err(format!("the response's length is {actual:?} instead of {length}").into());
        }
        let mut offset = 0;
        while offset < length {
            let received = self.0.fill_buf().await?;
            let expected = content(offset, received.len().min(length - offset));
            if received.is_empty() || !received.starts_with(expected) {
                return Err(
                    format!("the response is wrong or truncated after byte {offset}").into()
                );
            }
            self.0.consume(expected.len());
            offset += expected.len();
        }
        Ok(())
    }
}

/// Connections that each repeat one signed GET.
pub(super) struct Readers {
    connections: Arc<[(Mutex<Connection>, String)]>,
    length: usize,
}

impl Readers {
    /// Opens a connection for each of `paths`, and reads its object of `length` bytes once.
    pub(super) async fn open(
        to: &Endpoint,
        paths: impl IntoIterator<Item = impl AsRef<str>>,
        length: usize,
    ) -> Result<Self, BoxError> {
        let mut connections = Vec::new();
        for path in paths {
            let head = to.sign("GET", path.as_ref(), 0)?;
            let mut connection = Connection::open(to).await?;
            timeout(RESPONSE_TIMEOUT, connection.get(&head, length)).await??;
            connections.push((Mutex::new(connection), head));
        }
        Ok(Self { connections: connections.into(), length })
    }

    /// Keeps the first `count` connections busy for `time`. Fails on any error or wrong response.
    pub(super) async fn measure(&self, count: usize, time: Duration) -> Result<Round, BoxError> {
        let round = load(count, time, 1, |task| {
            let (connections, length) = (Arc::clone(&self.connections), self.length);
            move || {
                let connections = Arc::clone(&connections);
                async move {
                    let (connection, head) = connections.get(task).ok_or("no connection")?;
                    connection.lock().await.get(head, length).await
                }
            }
        });
        timeout(time + RESPONSE_TIMEOUT, round).await?
    }
}
