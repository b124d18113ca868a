//! `tidegate dev reset` and `tidegate dev stop`: clients of the development cluster's admin
//! endpoint.

use std::{process::ExitCode, time::Duration};

use serde_json::Value;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use tidegate_cli::{
    BoxError,
    commands::{GlobalOptions, output},
    profile::{self, AdminEndpoint},
};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
const STOP_PATH: &str = "/stop";
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_RESPONSE_BYTES: u64 = 64 << 10;

/// Sends a POST request and returns the raw HTTP response.
async fn post(address: &str, token: &str, path: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    let request = format!(
        "POST {path} HTTP/1.1\r\nhost: {address}\r\nauthorization: Bearer {token}\r\n\
         content-length: 0\r\nconnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.take(MAX_RESPONSE_BYTES).read_to_string(&mut response).await?;
    Ok(response)
}

/// Calls the profile's admin endpoint. Returns the response body and the endpoint.
async fn admin_request(
    globals: &GlobalOptions,
    path: &str,
) -> Result<(Value, AdminEndpoint), BoxError> {
    let profile = profile::read(&globals.profile)?;
    let admin = profile
        .admin
        .ok_or("the profile has no admin endpoint: use the profile written by `tidegate dev`")?;
    let request = post(&admin.address, &admin.token, path);
    let response = timeout(RESPONSE_TIMEOUT, request)
        .await
        .map_err(|_| format!("`{}` did not respond within {RESPONSE_TIMEOUT:?}", admin.address))?
        .map_err(|e| format!("no cluster is running at `{}`: {e}", admin.address))?;
    if path == STOP_PATH && response.is_empty() {
        // The process exited before it sent a response.
        return Ok((Value::Null, admin));
    }
    let (head, body) = response.split_once("\r\n\r\n").ok_or("invalid HTTP response")?;
    let body: Value = serde_json::from_str(body)?;
    if !head.starts_with("HTTP/1.1 200 ") {
        let message = body.get("message").and_then(Value::as_str);
        return Err(message.unwrap_or("the cluster rejected the request").to_owned().into());
    }
    Ok((body, admin))
}

/// Resets the cluster and prints the result.
pub(super) async fn reset(globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let (body, _) = admin_request(globals, "/reset").await?;
    if !output::print_structured(globals.output, &body)? {
        let id = body.get("cluster_id").and_then(Value::as_str).unwrap_or_default();
        let elapsed_ms = body.get("milliseconds").and_then(Value::as_f64);
        let elapsed_ms = elapsed_ms.unwrap_or_default();
        output::print(&format!("Reset cluster {id} in {elapsed_ms:.0} ms.\n"))?;
        match body.get("upstream_reset").and_then(Value::as_bool) {
            Some(true) => output::print("Deleted all data in moto.\n")?,
            Some(false) => output::print(
                "The upstream's data was kept. Its buckets have no owner now: register them with \
                 `tidegate gateway adopt`.\n",
            )?,
            None => {}
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Stops the cluster. Returns once its ports and data directory are released.
pub(super) async fn stop(globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let (_, admin) = admin_request(globals, STOP_PATH).await?;
    // The admin port stays open until the process exits.
    let exited = async {
        while TcpStream::connect(&admin.address).await.is_ok() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let timed_out = |_| format!("the cluster is still running after {RESPONSE_TIMEOUT:?}");
    timeout(RESPONSE_TIMEOUT, exited).await.map_err(timed_out)?;
    eprintln!("Cluster stopped.");
    Ok(ExitCode::SUCCESS)
}
