//! The scratch buckets. Every request of a test is built here, and addresses one of them.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode};
use parking_lot::Mutex;
use tidegate_gateway_protocol::{
    Error,
    s3::{
        Operation, Profile,
        probed::{self, Capabilities, Capability},
        purge,
    },
};

use super::{Check, Probe, ProbeFailure, require};
use crate::upstream::element;

/// Some stores make racing writers back off, so the last of eight can wait for over 20 seconds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The operations that create an object.
pub(super) const WRITES: [Operation; 3] =
    [Operation::PutObject, Operation::CopyObject, Operation::CompleteMultipartUpload];
pub(super) const BYPASS: (&str, &str) = ("x-amz-bypass-governance-retention", "true");
pub(super) const RELEASE: &str = "<LegalHold><Status>OFF</Status></LegalHold>";

pub(super) type Headers<'a> = &'a [(&'a str, &'a str)];
pub(super) type Reply = Response<String>;

/// The versioning state of a bucket.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Plain,
    Versioned,
    Locked,
}

/// The state of a bucket that the cleanup needs.
pub(super) struct Contents {
    pub(super) name: String,
    kind: Kind,
    /// The targets to delete that are not objects. Uploads are never listed for this, because some
    /// stores list those of all buckets.
    extras: Mutex<Vec<String>>,
}

/// A scratch bucket.
pub(super) struct Bucket<'a> {
    probe: &'a Probe,
    contents: Arc<Contents>,
}

/// A write of which only the last request remains to be sent.
pub(super) struct Pending {
    line: String,
    source: Option<String>,
    body: String,
}

/// Returns a response header, or an empty string.
pub(super) fn header<'a>(reply: &'a Reply, name: &str) -> &'a str {
    reply.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Returns the ID of the version that a write created.
pub(super) fn version(reply: &Reply) -> Check<String> {
    let id = header(reply, "x-amz-version-id");
    require(!matches!(id, "" | "null"), "a write returns no version ID")?;
    Ok(id.to_owned())
}

fn random() -> String {
    format!("{:.12}", tidegate_client::request_id())
}

impl Probe {
    pub(super) async fn create(&self, kind: Kind) -> Check<Bucket<'_>> {
        self.check_running()?;
        let name = format!("{}{}", self.prefix, random());
        let contents = Arc::new(Contents { name, kind, extras: Mutex::default() });
        // Recorded first, because a request that fails can still create it.
        self.buckets.lock().push(Arc::clone(&contents));
        let bucket = Bucket { probe: self, contents };
        let lock = [("x-amz-bucket-object-lock-enabled", "true")];
        bucket.send("PUT", if kind == Kind::Locked { &lock } else { &[] }, "").await?;
        if kind == Kind::Versioned {
            bucket.set_versioning("Enabled").await?;
        }
        Ok(bucket)
    }

    /// Tries once to delete each scratch bucket. Returns whether none remains.
    pub(super) async fn delete_buckets(&self) -> bool {
        let buckets = self.buckets.lock().clone();
        for contents in buckets {
            Bucket { probe: self, contents }.delete().await;
        }
        self.buckets.lock().is_empty()
    }

    fn check_running(&self) -> Check {
        if self.is_stopped() { Err(ProbeFailure::Unknown("interrupted".into())) } else { Ok(()) }
    }

    async fn fetch(
        &self,
        request: Result<Request<Bytes>, Error>,
    ) -> Result<Response<Bytes>, String> {
        let request = request.map_err(|error| error.message)?;
        match tokio::time::timeout(REQUEST_TIMEOUT, Box::pin(self.upstream.fetch(request))).await {
            Ok(response) => response.map_err(|error| error.message),
            Err(_) => Err(format!("no response in {REQUEST_TIMEOUT:?}")),
        }
    }
}

impl Bucket<'_> {
    pub(super) fn is_versioned(&self) -> bool {
        self.contents.kind != Kind::Plain
    }

    /// Returns the `x-amz-copy-source` of a key, which can have a version ID.
    pub(super) fn source(&self, target: &str) -> String {
        format!("{}/{target}", self.contents.name)
    }

    /// Sends a request such as `PUT key?tagging`. Fails unless it succeeds.
    pub(super) async fn send(&self, line: &str, headers: Headers<'_>, body: &str) -> Check<Reply> {
        self.probe.check_running()?;
        self.send_always(line, headers, body).await
    }

    /// Like [`Self::send`], even if the probe has been stopped.
    async fn send_always(&self, line: &str, headers: Headers<'_>, body: &str) -> Check<Reply> {
        let request = probed::request(&self.contents.name, line, headers, body);
        let line = line.split('=').next().unwrap_or(line).escape_debug();
        let reply = self.probe.fetch(request).await;
        let reply = reply.map_err(|error| ProbeFailure::Unknown(format!("`{line}`: {error}")))?;
        let reply = reply.map(|body| String::from_utf8_lossy(&body).into_owned());
        let code = element(reply.body(), "Code");
        // A copy or the completion of an upload can fail after it has sent its status.
        let is_late = reply.status().is_success() && !reply.body().contains("<DeleteResult");
        let status = match code.filter(|_| is_late) {
            Some("PreconditionFailed") => 412,
            Some(_) => 500,
            None => reply.status().as_u16(),
        };
        let code: String = code.unwrap_or_default().escape_debug().take(64).collect();
        let message = format!("`{line}` returns {status} {code}").trim_end().to_owned();
        match status {
            200..=299 => Ok(reply),
            501 => Err(ProbeFailure::Absent(message)),
            400..=499 if !matches!(status, 408 | 429) => {
                Err(ProbeFailure::Rejected(status, message))
            }
            _ => Err(ProbeFailure::Unknown(message)),
        }
    }

    /// Returns an object or a configuration, or `None` if it does not exist.
    pub(super) async fn get(&self, target: &str) -> Check<Option<String>> {
        match self.send(&format!("GET {target}"), &[], "").await {
            Err(ProbeFailure::Rejected(404, _)) => Ok(None),
            result => result.map(|reply| Some(reply.into_body())),
        }
    }

    /// Returns whether a configuration or listing exists and contains `text`.
    pub(super) async fn shows(&self, target: &str, text: &str) -> Check<bool> {
        Ok(self.get(target).await?.is_some_and(|body| body.contains(text)))
    }

    /// Fails with `problem` unless an object has this content.
    pub(super) async fn holds(&self, target: &str, content: &str, problem: &str) -> Check {
        require(self.get(target).await?.as_deref() == Some(content), problem)
    }

    pub(super) async fn put(&self, target: &str, body: &str) -> Check<Reply> {
        self.send(&format!("PUT {target}"), &[], body).await
    }

    pub(super) async fn copy(&self, source: &str, key: &str) -> Check<Reply> {
        self.send(&format!("PUT {key}"), &[("x-amz-copy-source", &self.source(source))], "").await
    }

    pub(super) async fn remove(&self, target: &str, headers: Headers<'_>) -> Check<Reply> {
        self.send(&format!("DELETE {target}"), headers, "").await
    }

    /// Like [`Self::remove`], with `DeleteObjects`.
    pub(super) async fn remove_in_batch(&self, target: &str, headers: Headers<'_>) -> Check<Reply> {
        let fields = match target.split_once("?versionId=") {
            Some((key, id)) => format!("<Key>{key}</Key><VersionId>{id}</VersionId>"),
            None => format!("<Key>{target}</Key>"),
        };
        let document = format!("<Delete><Object>{fields}</Object></Delete>");
        self.send("POST ?delete", headers, &document).await
    }

    /// Tries both ways to delete something, which the store may reject.
    pub(super) async fn try_removing(&self, target: &str, headers: Headers<'_>) -> Check {
        super::is_rejected(self.remove(target, headers).await)?;
        super::is_rejected(self.remove_in_batch(target, headers).await).map(drop)
    }

    pub(super) async fn set_versioning(&self, status: &str) -> Check<Reply> {
        let root = "VersioningConfiguration";
        self.put("?versioning", &format!("<{root}><Status>{status}</Status></{root}>")).await
    }

    /// Sets a configuration of the bucket. Some stores keep it after the bucket, so the cleanup
    /// deletes it.
    pub(super) async fn configure(&self, target: &str, document: &str) -> Check<Reply> {
        self.contents.extras.lock().push(target.to_owned());
        self.put(target, document).await
    }

    /// Replaces the empty bucket with a new one of the same name.
    pub(super) async fn recreate(&self) -> Check {
        self.remove("", &[]).await?;
        self.send_always("PUT", &[], "").await.map(drop)
    }

    /// Starts a multipart upload, and returns its ID.
    pub(super) async fn start_upload(&self, key: &str, headers: Headers<'_>) -> Check<String> {
        let reply = self.send(&format!("POST {key}?uploads"), headers, "").await?;
        let id = element(reply.body(), "UploadId").filter(|id| !id.is_empty());
        let id = id.ok_or_else(|| ProbeFailure::Unknown("an upload has no ID".into()))?;
        self.contents.extras.lock().push(format!("{key}?uploadId={id}"));
        Ok(id.to_owned())
    }

    /// Prepares one of the [`WRITES`]. `headers` are for the start of a multipart upload.
    pub(super) async fn prepare(
        &self,
        operation: Operation,
        key: &str,
        headers: Headers<'_>,
        content: &str,
    ) -> Check<Pending> {
        let line = format!("PUT {key}");
        match operation {
            Operation::PutObject => Ok(Pending { line, source: None, body: content.into() }),
            Operation::CopyObject => {
                let source = random();
                self.put(&source, content).await?;
                Ok(Pending { line, source: Some(self.source(&source)), body: String::new() })
            }
            _ => {
                let id = self.start_upload(key, headers).await?;
                let part = self.put(&format!("{key}?uploadId={id}&partNumber=1"), content).await?;
                Ok(Pending::completion(key, &id, header(&part, "etag")))
            }
        }
    }

    pub(super) async fn commit(&self, write: &Pending, headers: Headers<'_>) -> Check<Reply> {
        let mut headers = headers.to_vec();
        if let Some(source) = &write.source {
            headers.push(("x-amz-copy-source", source));
            // The gateway always sends this with a copy.
            headers.push(("x-amz-tagging-directive", "REPLACE"));
        }
        self.send(&write.line, &headers, &write.body).await
    }

    /// Creates an object with one of the [`WRITES`], and with the properties in `headers`.
    pub(super) async fn write(
        &self,
        operation: Operation,
        key: &str,
        headers: Headers<'_>,
        content: &str,
    ) -> Check<Reply> {
        let write = self.prepare(operation, key, headers, content).await?;
        let is_upload = operation == Operation::CompleteMultipartUpload;
        self.commit(&write, if is_upload { &[] } else { headers }).await
    }

    /// Tries once to delete the bucket with all that is in it.
    pub(super) async fn delete(&self) {
        let Contents { name, kind, extras } = &*self.contents;
        let targets = extras.lock().clone();
        for target in targets {
            let result = self.send_always(&format!("DELETE {target}"), &[], "").await;
            if !matches!(result, Err(ProbeFailure::Unknown(_))) {
                extras.lock().retain(|other| *other != target);
            }
        }
        let features = [Capability::DirectoryMarkers, Capability::Versioning];
        let profile = Profile::Conservative(Capabilities::of(&features));
        for list in purge::list_requests(profile, name).unwrap_or_default() {
            let Ok(listing) = self.probe.fetch(Ok(list)).await else { continue };
            for mut request in purge::delete_requests(profile, name, &listing).unwrap_or_default() {
                if *kind == Kind::Locked {
                    request.headers_mut().insert(BYPASS.0, HeaderValue::from_static(BYPASS.1));
                }
                let response = self.probe.fetch(Ok(request.clone())).await;
                if *kind == Kind::Locked && !response.is_ok_and(|r| r.status().is_success()) {
                    let key = request.uri().path().rsplit('/').next().unwrap_or_default();
                    let query = request.uri().query().unwrap_or_default();
                    let release = format!("PUT {key}?legal-hold&{query}");
                    self.send_always(&release, &[], RELEASE).await.ok();
                }
            }
        }
        let response = self.probe.fetch(probed::request(name, "DELETE", &[], "")).await;
        if response.is_ok_and(|r| r.status().is_success() || r.status() == StatusCode::NOT_FOUND) {
            self.probe.buckets.lock().retain(|bucket| bucket.name != *name);
        }
    }
}

impl Pending {
    /// Returns the completion of an upload with one part.
    pub(super) fn completion(key: &str, id: &str, etag: &str) -> Self {
        let part = format!("<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>");
        let body = format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>");
        Self { line: format!("POST {key}?uploadId={id}"), source: None, body }
    }
}
