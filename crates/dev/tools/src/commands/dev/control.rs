//! `tidegate dev reset` and `tidegate dev stop`: clients of the development cluster's admin
//! endpoint.

use std::{io::ErrorKind, process::ExitCode, time::Duration};

use http::{Request, StatusCode, header::AUTHORIZATION};
use serde_json::Value;
use tidegate_net::http_client;
use tokio::{net::TcpStream, time::timeout};

use tidegate_cli::{
    BoxError,
    commands::{GlobalOptions, output},
    profile::{self, AdminEndpoint},
};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
const STOP_PATH: &str = "/stop";
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_RESPONSE_BYTES: usize = 64 << 10;

/// Calls the profile's admin endpoint. Returns the response body and the endpoint.
async fn admin_request(
    globals: &GlobalOptions,
    path: &str,
) -> Result<(Value, AdminEndpoint), BoxError> {
    let profile = profile::read(&globals.profile)?;
    let admin = profile
        .admin
        .ok_or("the profile has no admin endpoint: use the profile written by `tidegate dev`")?;
    let request = Request::post(path).header(AUTHORIZATION, format!("Bearer {}", admin.token));
    let request = http_client::send(&admin.address, request, MAX_RESPONSE_BYTES);
    let result = timeout(RESPONSE_TIMEOUT, request)
        .await
        .map_err(|_| format!("`{}` did not respond within {RESPONSE_TIMEOUT:?}", admin.address))?;
    if path == STOP_PATH && result.as_ref().is_err_and(|e| e.kind() == ErrorKind::UnexpectedEof) {
        // The process exited before it sent a response.
        return Ok((Value::Null, admin));
    }
    let response =
        result.map_err(|e| format!("no cluster is running at `{}`: {e}", admin.address))?;
    let body: Value = serde_json::from_slice(response.body())?;
    if response.status() != StatusCode::OK {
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
