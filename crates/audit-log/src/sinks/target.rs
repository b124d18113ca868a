//! The four kinds of sink, and how bytes get to each.

use std::{
    fs::{self, DirBuilder},
    io::{self, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::Path,
    time::Duration,
};

use http::{Request, Uri};
use serde::{Deserialize, Serialize};
use tidegate_audit::{
    Found, alarms,
    files::{self, File},
};
use tidegate_authn::{Secret, amz_date, payload_hash, sign_put};
use tidegate_policy::UnixMillis;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use tidegate_api::jwks_cache::Fetcher;
use tidegate_cluster::config::audit::Sink;

/// A sink has this long for one file or batch.
const PATIENCE: Duration = Duration::from_secs(20);
/// Bytes of each text of a sink's settings.
const TEXT_BYTES_MAX: usize = 2_048;

/// The place of a sink, and the way in. Accounts' sinks are stored in this form.
#[derive(Clone, Serialize, Deserialize)]
pub struct Target {
    pub name: String,
    pub kind: String,
    pub address: String,
    pub region: String,
    pub access_key_id: String,
    pub secret: String,
    pub alarms_only: bool,
}

impl From<&Sink> for Target {
    fn from(sink: &Sink) -> Self {
        let Sink { name, kind, address, region, access_key_id, alarms_only, .. } = sink.clone();
        Self { name, kind, address, region, access_key_id, secret: String::new(), alarms_only }
    }
}

/// Writes a file whole or not at all, and waits for the disk.
fn write_file(root: &Path, key: &str, bytes: &[u8]) -> io::Result<()> {
    let path = root.join(key);
    let passing = path.with_extension("part");
    DirBuilder::new().recursive(true).mode(0o750).create(path.parent().unwrap_or(root))?;
    // Somebody may have put a link to one of the node's own files there.
    let _none = fs::remove_file(&passing);
    let mut file = fs::File::create_new(&passing)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(passing, &path)?;
    let mut folders = path.ancestors().skip(1).take_while(|folder| folder.starts_with(root));
    folders.try_for_each(|folder| fs::File::open(folder)?.sync_all())
}

/// Formats an event by RFC 5424, with the length before it by RFC 5425.
fn syslog_frame(found: &Found) -> String {
    // The facility "log audit", as a warning or as information.
    let priority = if found.event.name == alarms::EVENT { 108 } else { 110 };
    let line = format!(
        "<{priority}>1 {} n{} tidegate - - - {}",
        UnixMillis(found.event.time),
        found.node,
        found.record()
    );
    format!("{} {line}", line.len())
}

async fn in_time(work: impl Future<Output = Result<(), String>>) -> Result<(), String> {
    let late = |_| format!("it did not answer within {} s", PATIENCE.as_secs());
    tokio::time::timeout(PATIENCE, work).await.map_err(late)?
}

impl Target {
    fn url(&self) -> Uri {
        let scheme = if self.kind == "syslog" { "https://" } else { "" };
        format!("{scheme}{}", self.address).parse().unwrap_or_default()
    }

    pub fn host(&self) -> String {
        self.url().host().unwrap_or_default().to_ascii_lowercase()
    }

    /// The bucket and the prefix that digests name; `None`: the sink gets no files. A folder stands
    /// for a bucket with the sink's name.
    pub(super) fn bucket(&self) -> Option<(String, String)> {
        let url = self.url();
        let path = url.path().trim_matches('/');
        let (bucket, prefix) = match &*self.kind {
            "folder" => (&*self.name, ""),
            "s3" => path.split_once('/').unwrap_or((path, "")),
            _ => return None,
        };
        Some((bucket.to_owned(), prefix.to_owned()))
    }

    /// Refuses settings that can't work, with a sentence for people.
    pub fn check(&self, has_secret: bool) -> Result<(), &'static str> {
        let require = |holds: bool, rule| if holds { Ok(()) } else { Err(rule) };
        let is_plain =
            self.name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
        require(
            is_plain && (3..=63).contains(&self.name.len()),
            "a name has 3 to 63 small letters, digits and hyphens",
        )?;
        let texts = [&self.address, &self.region, &self.access_key_id, &self.secret];
        require(
            texts.iter().all(|text| text.len() <= TEXT_BYTES_MAX),
            "a setting has more than 2048 bytes",
        )?;
        require(
            !(self.alarms_only && self.bucket().is_some()),
            "only syslog and webhooks can get alarms alone",
        )?;
        let url = self.url();
        let is_url = matches!(url.scheme_str(), Some("https" | "http"))
            && url.authority().is_some_and(|a| !a.as_str().contains('@'));
        match &*self.kind {
            "folder" => require(
                !self.address.is_empty() && !self.address.contains("://"),
                "the address of a folder is its path",
            ),
            "syslog" => require(url.port().is_some(), "the address of syslog is HOST:PORT"),
            "webhook" => require(is_url, "the address of a webhook is a URL without a user"),
            "s3" => {
                let is_word = |part: &str| {
                    !part.is_empty()
                        && !part.starts_with('.')
                        && part.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
                };
                let path = url.path().trim_matches('/');
                let is_place = is_url
                    && url.query().is_none()
                    && path.len() <= 256
                    && path.split('/').all(is_word);
                require(
                    is_place,
                    "the address of a bucket is https://HOST/BUCKET or https://HOST/BUCKET/PREFIX",
                )?;
                require(
                    has_secret && !self.access_key_id.is_empty(),
                    "a bucket needs an access key id and its secret",
                )
            }
            _ => Err("the kind is folder, s3, syslog or webhook"),
        }
    }

    /// Delivers a log file or a digest.
    pub(super) async fn put(
        &self,
        dialer: &Fetcher,
        file: File,
        now: UnixMillis,
    ) -> Result<(), String> {
        let File { key, text, signature } = file;
        let blocked = |error: tokio::task::JoinError| error.to_string();
        let body =
            tokio::task::spawn_blocking(move || files::gzip(&text)).await.map_err(blocked)?;
        let body = body.map_err(|error| error.to_string())?;
        if self.kind == "folder" {
            let root = std::path::PathBuf::from(&self.address);
            let written = tokio::task::spawn_blocking(move || {
                if !signature.is_empty() {
                    write_file(&root, &format!("{key}.signature"), signature.as_bytes())?;
                }
                write_file(&root, &key, &body)
            });
            return in_time(async {
                written.await.map_err(blocked)?.map_err(|e| format!("{}: {e}", self.address))
            })
            .await;
        }
        let (url, hash, date) = (self.url(), payload_hash(&body), amz_date(now));
        let host = url.authority().map(ToString::to_string).unwrap_or_default();
        let path = format!("/{}/{key}", self.bucket().unwrap_or_default().0);
        // A bucket with Object Lock wants the checksum.
        let checksum = base64::Engine::encode(
            &base64::prelude::BASE64_STANDARD,
            hex::decode(&hash).unwrap_or_default(),
        );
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
        let region =
            if self.region.is_empty() { tidegate_frontend::aws::GLOBAL } else { &self.region };
        let signed = sign_put(
            &self.access_key_id,
            &Secret::new(self.secret.clone()),
            region,
            &path,
            &headers,
        );
        let request = Request::put(&path).header("authorization", signed);
        let request =
            headers.into_iter().fold(request, |request, (name, value)| request.header(name, value));
        in_time(dialer.send(&url, request, body.into())).await
    }

    /// Formats events for syslog or a webhook.
    pub(super) fn batch(&self, events: &[Found]) -> String {
        if self.kind == "syslog" {
            events.iter().map(syslog_frame).collect()
        } else {
            files::records(events)
        }
    }

    /// Delivers a batch.
    pub(super) async fn post(&self, dialer: &Fetcher, batch: String) -> Result<(), String> {
        let url = self.url();
        if self.kind == "syslog" {
            return in_time(async {
                let mut stream = dialer.dial(&url).await?;
                stream.write_all(batch.as_bytes()).await.map_err(|e| e.to_string())?;
                stream.shutdown().await.map_err(|e| e.to_string())?;
                // Syslog has no acknowledgement. A server that closes without a reset has read it all.
                match stream.read(&mut [0]).await {
                    Ok(0) => Ok(()),
                    Ok(_) => Err("it answers, which no syslog server does".to_owned()),
                    Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
                    Err(error) => Err(error.to_string()),
                }
            })
            .await;
        }
        let mut request = Request::post(url.path_and_query().map_or("/", |path| path.as_str()))
            .header("host", url.authority().map_or("", |host| host.as_str()))
            .header("content-type", "application/json");
        if !self.secret.is_empty() {
            request = request.header("authorization", format!("Bearer {}", self.secret));
        }
        in_time(dialer.send(&url, request, batch.into())).await
    }
}
