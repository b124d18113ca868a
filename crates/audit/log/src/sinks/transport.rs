//! Sends bytes to each kind of sink: a directory, S3, syslog or a webhook.

use std::{io, path::Path};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use http::Request;
use tidegate_audit::{
    LoggedEvent, alarms,
    files::{self, File},
};
use tidegate_authn::{RequestSigner, Secret, amz_date, payload_hash, sigv4::Query};
use tidegate_aws_protocol::GLOBAL_REGION;
use tidegate_base::{Timeout, UnixMillis, text::escape};
use tidegate_cluster::config::audit::SinkTarget;
use tidegate_files::{Access, OutputDir};
use tidegate_net::egress::Fetcher;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// Timeout for one file or batch.
const TIMEOUT: Timeout = Timeout::from_secs(20);

/// Writes a file atomically and durably.
fn write_file(root: &Path, key: &str, bytes: &[u8]) -> io::Result<()> {
    OutputDir::open(root, Access::Shared)?.replace(key, bytes)
}

/// Formats an event as an RFC 5424 message with RFC 5425 length framing.
fn syslog_frame(logged: &LoggedEvent) -> String {
    // Facility "log audit", with severity warning or informational.
    let priority = if logged.event.name == alarms::EVENT_NAME { 108 } else { 110 };
    let line = format!(
        "<{priority}>1 {} n{} tidegate - - - {}",
        UnixMillis(logged.event.time),
        logged.node,
        escape(&logged.record().to_string())
    );
    format!("{} {line}", line.len())
}

async fn with_timeout(work: impl Future<Output = Result<(), String>>) -> Result<(), String> {
    let timed_out = |_| format!("no response within {} s", TIMEOUT.get().as_secs());
    tokio::time::timeout(TIMEOUT.get(), work).await.map_err(timed_out)?
}

/// Delivers a log file or a digest.
pub(super) async fn put(
    target: &SinkTarget,
    egress: &Fetcher,
    file: File,
    now: UnixMillis,
) -> Result<(), String> {
    let File { key, text, signature } = file;
    let join_error = |error: tokio::task::JoinError| error.to_string();
    let body = tokio::task::spawn_blocking(move || files::gzip(&text)).await.map_err(join_error)?;
    let body = body.map_err(|error| error.to_string())?;
    if target.kind == "folder" {
        let root = std::path::PathBuf::from(&target.address);
        let write_task = tokio::task::spawn_blocking(move || {
            if !signature.is_empty() {
                write_file(&root, &format!("{key}.signature"), signature.as_bytes())?;
            }
            write_file(&root, &key, &body)
        });
        return with_timeout(async {
            write_task.await.map_err(join_error)?.map_err(|e| format!("{}: {e}", target.address))
        })
        .await;
    }
    let (url, hash, date) = (target.url(), payload_hash(&body), amz_date(now));
    let host = url.authority().ok_or("the sink's address has no host")?.to_string();
    let (bucket, _) = target.bucket().ok_or("the sink has no bucket")?;
    let path = format!("/{bucket}/{key}");
    // Buckets with Object Lock require the checksum.
    let checksum = BASE64_STANDARD.encode(hex::decode(&hash).map_err(|e| e.to_string())?);
    let mut headers = vec![
        ("host", &*host),
        ("x-amz-checksum-sha256", &checksum),
        ("x-amz-content-sha256", &hash),
        ("x-amz-date", &date),
    ];
    if !signature.is_empty() {
        headers.extend([
            ("x-amz-meta-signature", &*signature),
            ("x-amz-meta-signature-algorithm", files::SIGNATURE_ALGORITHM),
        ]);
    }
    let region = if target.region.is_empty() { GLOBAL_REGION } else { &target.region };
    let secret = &Secret::new(target.secret.clone());
    let signed =
        RequestSigner { access_key_id: &target.access_key_id, secret, region, service: "s3" }
            .authorization("PUT", &path, &Query::default(), &headers, &hash, now);
    let request = Request::put(&path).header("authorization", signed);
    let request =
        headers.into_iter().fold(request, |request, (name, value)| request.header(name, value));
    with_timeout(egress.send(&url, request, body.into())).await
}

/// Formats events for syslog or a webhook.
pub(super) fn batch(target: &SinkTarget, events: &[LoggedEvent]) -> String {
    if target.kind == "syslog" {
        events.iter().map(syslog_frame).collect()
    } else {
        files::records(events)
    }
}

/// Delivers a batch.
pub(super) async fn post(
    target: &SinkTarget,
    egress: &Fetcher,
    batch: String,
) -> Result<(), String> {
    let url = target.url();
    if target.kind == "syslog" {
        return with_timeout(async {
            let mut stream = egress.dial(&url).await?;
            stream.write_all(batch.as_bytes()).await.map_err(|e| e.to_string())?;
            stream.shutdown().await.map_err(|e| e.to_string())?;
            // Syslog has no acknowledgment. A server that closes without a reset has read
            // everything.
            match stream.read(&mut [0]).await {
                Ok(0) => Ok(()),
                Ok(_) => Err("the server sent a response, so it is not a syslog server".to_owned()),
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
                Err(error) => Err(error.to_string()),
            }
        })
        .await;
    }
    let mut request = Request::post(url.path_and_query().map_or("/", |path| path.as_str()))
        .header("host", url.authority().map_or("", |host| host.as_str()))
        .header("content-type", "application/json");
    if !target.secret.is_empty() {
        request = request.header("authorization", format!("Bearer {}", target.secret).into_bytes());
    }
    with_timeout(egress.send(&url, request, batch.into())).await
}
