//! A minimal client of the Organizations API, with the operator's credentials.

use serde_json::Value;
use tidegate_authn::{RequestSigner, Secret, amz_date, payload_hash, sigv4::Query};
use tidegate_base::UnixMillis;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use turmoil::net::TcpStream;

use super::REQUEST_TIMEOUT;
use crate::{
    BoxError,
    network::{EPOCH, KEY_ID, SECRET, elapsed, host},
};

/// The port of the AWS front end.
pub(super) const PORT: u16 = 7400;

/// A successful response.
pub(super) struct Response {
    body: Value,
    pub(super) token: String,
}

impl Response {
    /// Returns the string at a JSON pointer.
    pub(super) fn text(&self, pointer: &str) -> Result<String, BoxError> {
        let text = self.body.pointer(pointer).and_then(Value::as_str);
        Ok(text.ok_or_else(|| format!("no {pointer} in {}", self.body))?.to_owned())
    }
}

/// Sends one request to `node`. Equal requests count as retries, and take effect once.
pub(super) async fn call(node: u64, operation: &str, input: &Value) -> Result<Response, BoxError> {
    let (body, now) = (input.to_string(), UnixMillis((EPOCH + elapsed()).as_millis().try_into()?));
    let invocation = payload_hash(format!("{operation}{body}").as_bytes());
    let headers = [
        ("amz-sdk-invocation-id", format!("{invocation:.32}")),
        ("content-type", "application/x-amz-json-1.1".to_owned()),
        ("host", format!("{}:{PORT}", host(node))),
        ("x-amz-date", amz_date(now)),
        ("x-amz-target", format!("AWSOrganizationsV20161128.{operation}")),
    ];
    let signer = RequestSigner {
        access_key_id: KEY_ID,
        secret: &Secret::new(SECRET.to_owned()),
        region: "us-east-1",
        service: "organizations",
    };
    let hash = payload_hash(body.as_bytes());
    let authorization = signer.authorization("POST", "/", &Query::default(), &headers, &hash, now);
    let request = format!(
        "POST / HTTP/1.1\r\n{}authorization: {authorization}\r\nconnection: close\r\n\
         content-length: {}\r\n\r\n{body}",
        headers.map(|(name, value)| format!("{name}: {value}\r\n")).concat(),
        body.len()
    );
    let mut response = String::new();
    let exchange = async {
        let mut stream = TcpStream::connect((host(node), PORT)).await?;
        stream.write_all(request.as_bytes()).await?;
        stream.read_to_string(&mut response).await
    };
    tokio::time::timeout(REQUEST_TIMEOUT, exchange).await??;
    let parts = response.strip_prefix("HTTP/1.1 200").and_then(|rest| rest.split_once("\r\n\r\n"));
    let (head, body) = parts.ok_or_else(|| format!("{operation} failed at n{node}: {response}"))?;
    let token = head.lines().find_map(|line| line.strip_prefix("x-tidegate-token: "));
    let token = token.ok_or_else(|| format!("{operation} returned no token"))?.to_owned();
    Ok(Response { body: serde_json::from_str(body).unwrap_or_default(), token })
}
