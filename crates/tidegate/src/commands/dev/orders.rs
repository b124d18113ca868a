//! `tidegate dev reset` and `tidegate dev stop`: what a running development cluster is told.

use std::{process::ExitCode, time::Duration};

use serde_json::Value;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use crate::{
    Failure,
    commands::{Globals, output},
    profile::{self, Admin},
};

/// How long a cluster may take to do what it is told.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(60);
/// The order to end.
const STOP: &str = "/stop";
/// Pause between two looks whether a process has ended.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// Longest answer that is read, in bytes.
const ANSWER_MAX: u64 = 64 << 10;

/// Sends one request and gives the whole answer.
async fn ask(address: &str, token: &str, path: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    let request = format!(
        "POST {path} HTTP/1.1\r\nhost: {address}\r\nauthorization: Bearer {token}\r\n\
         content-length: 0\r\nconnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    stream.take(ANSWER_MAX).read_to_string(&mut answer).await?;
    Ok(answer)
}

/// Gives the cluster of the profile an order; gives its answer and where it was reached.
async fn order(globals: &Globals, path: &str) -> Result<(Value, Admin), Failure> {
    let profile = profile::read(&globals.profile)?;
    let admin = profile
        .admin
        .ok_or("the profile has no admin endpoint: use the one that `tidegate dev` wrote")?;
    let asked = ask(&admin.address, &admin.token, path);
    let answer = timeout(ANSWER_WAIT_MAX, asked)
        .await
        .map_err(|_| format!("`{}` did not answer within {ANSWER_WAIT_MAX:?}", admin.address))?
        .map_err(|e| format!("no cluster runs at `{}`: {e}", admin.address))?;
    if path == STOP && answer.is_empty() {
        // The process ended before its answer was on its way.
        return Ok((Value::Null, admin));
    }
    let (head, body) = answer.split_once("\r\n\r\n").ok_or("the answer is no HTTP")?;
    let body: Value = serde_json::from_str(body)?;
    if !head.starts_with("HTTP/1.1 200 ") {
        let message = body.get("message").and_then(Value::as_str);
        return Err(message.unwrap_or("the cluster refused").to_owned().into());
    }
    Ok((body, admin))
}

/// Lets the cluster begin anew and prints its answer.
pub(super) async fn reset(globals: &Globals) -> Result<ExitCode, Failure> {
    let (body, _) = order(globals, "/reset").await?;
    if !output::for_programs(globals.output, &body)? {
        let id = body.get("cluster_id").and_then(Value::as_str).unwrap_or_default();
        let took = body.get("milliseconds").and_then(Value::as_f64);
        let took = took.unwrap_or_default();
        output::print(&format!("The cluster {id} began anew within {took:.0} ms.\n"))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Ends the cluster's process. Returns once its ports are free and its folder can be used again.
pub(super) async fn stop(globals: &Globals) -> Result<ExitCode, Failure> {
    let (_, admin) = order(globals, STOP).await?;
    // The address stays open until the process ends.
    let ended = async {
        while TcpStream::connect(&admin.address).await.is_ok() {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    };
    let late = |_| format!("the cluster still runs after {ANSWER_WAIT_MAX:?}");
    timeout(ANSWER_WAIT_MAX, ended).await.map_err(late)?;
    eprintln!("The cluster has stopped.");
    Ok(ExitCode::SUCCESS)
}
