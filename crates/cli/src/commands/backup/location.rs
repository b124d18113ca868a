//! Storage locations for backups and audit logs: a local directory or an S3 bucket.

use std::{
    fs::{self, File},
    io::{ErrorKind, Read as _, Seek as _, Write as _},
    net::IpAddr,
    path::{Path, PathBuf},
    str::FromStr,
    sync::Arc,
    time::SystemTime,
};

use futures::StreamExt as _;
use object_store::{
    Attribute, ClientConfigKey, GetOptions, GetRange, ObjectStore, ObjectStoreExt as _,
    WriteMultipart,
    aws::{AmazonS3Builder, AmazonS3ConfigKey},
    path::Path as Key,
};
use reqwest::Certificate;
use tempfile::NamedTempFile;
use tidegate_audit::files::FILE_BYTES_MAX;
use tidegate_files::{InputDir, Limits};
use tidegate_net::{egress::ProxyConfig, platform::TokioPlatform};

use super::{BoxError, SUFFIX, io_error, transfer::Connector};

const S3_SCHEME: &str = "s3://";
/// Minimum size of a multipart upload part.
const PART_BYTES_MIN: u64 = 16 << 20;
/// The number of parts that S3 allows.
const PARTS_MAX: u64 = 10_000;
const MAX_CONCURRENT_PARTS: usize = 2;
const INVALID_ENDPOINT: &str = "invalid S3 endpoint: expected a URL such as https://s3.example.com";
/// The addresses of the instance and container metadata services, in the syntax of `NO_PROXY`.
const CREDENTIAL_SERVICES: &str = "169.254.0.0/16,fd00:ec2::/32,localhost,127.0.0.0/8,::1";
const ALL_HOSTS: &str = "*,0.0.0.0/0,::/0";

/// An audit log can span years, and its files are read one at a time.
const LIMITS: Limits =
    Limits { file_bytes: FILE_BYTES_MAX, total_bytes: u64::MAX, entries: 100_000_000 };

fn open_dir(path: &Path) -> Result<InputDir, BoxError> {
    InputDir::with_limits(path, LIMITS).map_err(io_error("read", path))
}

/// Reads an untrusted file. It reads as empty if it is missing, or if `input` refuses it.
fn read_regular_file(input: &InputDir, path: &Path) -> Result<Vec<u8>, BoxError> {
    input.read(path).or_else(|error| match error.kind() {
        ErrorKind::NotFound | ErrorKind::InvalidFilename | ErrorKind::InvalidData => Ok(Vec::new()),
        // Report I/O errors as errors, not as tampering.
        _ => Err(io_error("read", path)(error)),
    })
}

/// A stored backup.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BackupEntry {
    pub(super) written: SystemTime,
    /// File name within the location.
    pub(super) name: String,
    pub(super) bytes: u64,
}

/// Returns the S3 error message if there is one, otherwise the first line of the error and its
/// root cause, such as a rejected certificate.
fn error_message(error: &object_store::Error) -> String {
    let text = error.to_string();
    let message = text.split_once("<Message>").and_then(|(_, rest)| rest.split_once("</Message>"));
    if let Some((message, _)) = message {
        return message.to_owned();
    }
    let line = text.lines().next().unwrap_or_default();
    let causes = std::iter::successors(std::error::Error::source(error), |cause| cause.source());
    match causes.last().map(ToString::to_string) {
        Some(cause) if !text.contains(&cause) => format!("{line}: {cause}"),
        _ => line.to_owned(),
    }
}

/// Describes an S3 request for `address` that failed.
fn s3_error(verb: &str, address: &str, error: &object_store::Error) -> String {
    format!("failed to {verb} `{address}`: {}", error_message(error))
}

async fn upload_parts(
    upload: &mut WriteMultipart,
    file: &Path,
    part_bytes: usize,
) -> Result<(), BoxError> {
    let mut source = File::open(file)?;
    loop {
        let mut part = Vec::with_capacity(part_bytes);
        if (&mut source).take(part_bytes as u64).read_to_end(&mut part)? == 0 {
            return Ok(());
        }
        upload.wait_for_capacity(MAX_CONCURRENT_PARTS).await.map_err(|e| error_message(&e))?;
        upload.put(part.into());
    }
}

/// Reads the standard AWS variables. `object_store` knows all of them but `AWS_CA_BUNDLE`.
fn builder_from_env() -> Result<AmazonS3Builder, BoxError> {
    let builder = AmazonS3Builder::from_env();
    let path = std::env::var_os("AWS_CA_BUNDLE").unwrap_or_default();
    if path.is_empty() {
        return Ok(builder.with_http_connector(Connector { cas: Vec::new() }));
    }
    let invalid = |error: String| format!("cannot use AWS_CA_BUNDLE: {error}");
    let bundle = crate::files::read(Path::new(&path)).map_err(invalid)?;
    let cas =
        Certificate::from_pem_bundle(bundle.as_bytes()).map_err(|e| invalid(e.to_string()))?;
    Ok(builder.with_http_connector(Connector { cas }))
}

/// Returns the configured endpoint, or `None` for AWS.
fn endpoint(builder: &AmazonS3Builder) -> Result<Option<http::Uri>, &'static str> {
    let endpoint = builder
        .get_config_value(&AmazonS3ConfigKey::S3Endpoint)
        .or_else(|| builder.get_config_value(&AmazonS3ConfigKey::Endpoint));
    // The client panics on a malformed URL. The error omits it, because it may contain a password.
    endpoint.map(|endpoint| endpoint.parse()).transpose().map_err(|_| INVALID_ENDPOINT)
}

/// Applies a node's proxy settings, in place of variables such as `HTTPS_PROXY`.
async fn with_proxy(builder: AmazonS3Builder, proxy: &ProxyConfig) -> AmazonS3Builder {
    let url = match endpoint(&builder).ok().flatten().as_ref().and_then(http::Uri::host) {
        Some(host) => proxy.for_operator(host, &TokioPlatform::new()).await,
        None => proxy.url.as_ref(),
    };
    match url {
        Some(url) => builder.with_proxy_url(url.clone()).with_proxy_excludes(CREDENTIAL_SERVICES),
        // The client ignores the variables only if it has a proxy, so it gets an unused one.
        None => builder.with_proxy_url("http://unused.invalid").with_proxy_excludes(ALL_HOSTS),
    }
}

/// Allows plain HTTP only to this machine, or with `AWS_ALLOW_HTTP=true`. It exposes session tokens
/// and audit files, and lets the network acknowledge an upload that was never stored.
fn restrict_http(builder: AmazonS3Builder) -> Result<AmazonS3Builder, BoxError> {
    let Some(endpoint) = endpoint(&builder)? else { return Ok(builder) };
    match endpoint.scheme_str() {
        Some("https") => return Ok(builder),
        Some("http") => {}
        _ => return Err(INVALID_ENDPOINT.into()),
    }
    let host = endpoint.host().ok_or(INVALID_ENDPOINT)?;
    let is_loopback = host == "localhost"
        || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    let setting = builder.get_config_value(&AmazonS3ConfigKey::Client(ClientConfigKey::AllowHttp));
    if is_loopback || setting.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return Ok(builder.with_allow_http(true));
    }
    Err(format!("the S3 endpoint {host} uses plain HTTP: use https, or set AWS_ALLOW_HTTP=true")
        .into())
}

/// A directory or `s3://BUCKET/PREFIX`.
#[derive(Clone, Debug)]
pub enum StorageLocation {
    Directory(PathBuf),
    /// A prefix in a bucket. The endpoint and credentials come from the standard AWS environment
    /// variables.
    Bucket {
        store: Arc<dyn ObjectStore>,
        bucket: String,
        prefix: Key,
    },
}

impl FromStr for StorageLocation {
    type Err = BoxError;

    fn from_str(text: &str) -> Result<Self, BoxError> {
        match text.strip_prefix(S3_SCHEME) {
            Some(address) => Self::bucket(address, builder_from_env()?),
            None => Ok(Self::Directory(text.into())),
        }
    }
}

impl StorageLocation {
    /// Parses a location that a node writes to.
    pub(super) async fn for_node(text: &str, proxy: &ProxyConfig) -> Result<Self, BoxError> {
        let Some(address) = text.strip_prefix(S3_SCHEME) else { return text.parse() };
        let builder = builder_from_env()?;
        Self::bucket(address, with_proxy(builder, proxy).await)
    }

    fn bucket(address: &str, builder: AmazonS3Builder) -> Result<Self, BoxError> {
        let text = format!("{S3_SCHEME}{address}");
        let (bucket, prefix) = address.split_once('/').unwrap_or((address, ""));
        if bucket.is_empty() {
            return Err(
                format!("missing bucket name in `{text}`: expected s3://BUCKET/PREFIX").into()
            );
        }
        let store = restrict_http(builder)?.with_bucket_name(bucket);
        let prefix = Key::parse(prefix).map_err(|e| format!("`{text}`: {e}"))?;
        Ok(Self::Bucket { store: Arc::new(store.build()?), bucket: bucket.to_owned(), prefix })
    }

    /// Returns the path or URL of the backup `name`.
    pub(super) fn address(&self, name: &str) -> String {
        match self {
            Self::Directory(dir) => dir.join(name).display().to_string(),
            Self::Bucket { bucket, prefix, .. } => {
                format!("{S3_SCHEME}{bucket}/{}", prefix.clone().join(name))
            }
        }
    }

    /// Returns the directory for a backup in progress: the destination itself, or the system's
    /// temporary directory for a bucket.
    pub(super) fn staging_dir(&self) -> Result<PathBuf, BoxError> {
        match self {
            Self::Directory(dir) => {
                fs::create_dir_all(dir).map_err(io_error("create", dir))?;
                Ok(dir.clone())
            }
            Self::Bucket { .. } => Ok(std::env::temp_dir()),
        }
    }

    /// Stores a finished backup as `name`.
    pub(super) async fn persist(&self, file: NamedTempFile, name: &str) -> Result<(), BoxError> {
        match self {
            Self::Directory(dir) => {
                let path = dir.join(name);
                file.persist(&path).map_err(|e| io_error("write", &path)(e.error))?;
                File::open(dir)?.sync_all()?;
            }
            Self::Bucket { store, prefix, .. } => {
                let key = prefix.clone().join(name);
                let to_error = |e| s3_error("write", &self.address(name), &e);
                let bytes = file.as_file().metadata()?.len();
                let part_bytes = usize::try_from(bytes.div_ceil(PARTS_MAX).max(PART_BYTES_MIN))?;
                let upload = store.put_multipart(&key).await.map_err(to_error)?;
                let mut upload = WriteMultipart::new_with_chunk_size(upload, part_bytes);
                if let Err(error) = upload_parts(&mut upload, file.path(), part_bytes).await {
                    // Abort the upload, because S3 bills for incomplete parts.
                    let _aborted = upload.abort().await;
                    return Err(error);
                }
                upload.finish().await.map_err(to_error)?;
            }
        }
        Ok(())
    }

    /// Lists the backups, newest first.
    pub(super) async fn list_backups(&self) -> Result<Vec<BackupEntry>, BoxError> {
        let mut found = Vec::new();
        match self {
            Self::Directory(dir) => {
                for entry in open_dir(dir)?.entries(dir).map_err(io_error("read", dir))? {
                    let name = entry.name;
                    if !name.starts_with('.') && name.ends_with(SUFFIX) {
                        let metadata = entry.path.symlink_metadata()?;
                        found.push(BackupEntry {
                            written: metadata.modified()?,
                            name,
                            bytes: metadata.len(),
                        });
                    }
                }
            }
            Self::Bucket { store, prefix, .. } => {
                let listed = store.list_with_delimiter(Some(prefix)).await;
                let listed = listed.map_err(|e| s3_error("list", &self.address(""), &e))?;
                for object in listed.objects {
                    if let Some(name) = object.location.filename().filter(|n| n.ends_with(SUFFIX)) {
                        let (name, written) = (name.to_owned(), object.last_modified.into());
                        found.push(BackupEntry { written, name, bytes: object.size });
                    }
                }
            }
        }
        found.sort();
        found.reverse();
        Ok(found)
    }

    /// Recursively lists the files under `path`, relative to the location.
    pub(crate) async fn list_files(&self, path: &str) -> Result<Vec<String>, BoxError> {
        let mut found = Vec::new();
        match self {
            Self::Directory(root) => {
                let input = open_dir(root)?;
                input.entries(root).map_err(io_error("read", root))?;
                let mut pending = Vec::from_iter(root.join(path).is_dir().then(|| path.to_owned()));
                while let Some(path) = pending.pop() {
                    let full_path = root.join(&path);
                    for entry in input.entries(&full_path).map_err(io_error("read", &full_path))? {
                        // Report symlinks and non-UTF-8 names as files, so that they cannot hide
                        // anything.
                        let list = if entry.file_type.is_dir() && entry.path.ends_with(&entry.name)
                        {
                            &mut pending
                        } else {
                            &mut found
                        };
                        list.push(format!("{path}/{}", entry.name));
                    }
                }
            }
            Self::Bucket { store, prefix, .. } => {
                let mut objects = store.list(Some(&Key::from(format!("{prefix}/{path}"))));
                while let Some(object) = objects.next().await {
                    let key = object.map_err(|e| s3_error("list", &self.address(""), &e))?.location;
                    let rest = key.as_ref().strip_prefix(prefix.as_ref());
                    found.extend(rest.map(|rest| rest.trim_start_matches('/').to_owned()));
                }
            }
        }
        Ok(found)
    }

    /// Reads a file and the signature that a sink stores with a digest. Either is empty if it is
    /// missing or is not a file that a node could have written.
    pub(crate) async fn read(&self, path: &str) -> Result<(Vec<u8>, String), BoxError> {
        match self {
            Self::Directory(root) => {
                let input = open_dir(root)?;
                let signature = read_regular_file(&input, &root.join(format!("{path}.signature")))?;
                Ok((
                    read_regular_file(&input, &root.join(path))?,
                    String::from_utf8(signature).unwrap_or_default(),
                ))
            }
            Self::Bucket { store, prefix, .. } => {
                let to_error = |e| s3_error("read", path, &e).replace(char::is_control, " ");
                let Ok(key) = Key::parse(format!("{prefix}/{path}")) else {
                    return Ok(Default::default());
                };
                let object = store.get(&key).await.map_err(to_error)?;
                if object.meta.size > FILE_BYTES_MAX {
                    return Ok(Default::default());
                }
                let signature = object.attributes.get(&Attribute::Metadata("signature".into()));
                let signature = signature.map_or_default(|value| value.as_ref().to_owned());
                Ok((object.bytes().await.map_err(to_error)?.into(), signature))
            }
        }
    }

    /// Deletes a backup.
    pub(super) async fn delete(&self, name: &str) -> Result<(), BoxError> {
        match self {
            Self::Directory(dir) => {
                let path = dir.join(name);
                fs::remove_file(&path).map_err(io_error("delete", &path))?;
            }
            Self::Bucket { store, prefix, .. } => {
                let deleted = store.delete(&prefix.clone().join(name)).await;
                deleted.map_err(|e| s3_error("delete", &self.address(name), &e))?;
            }
        }
        Ok(())
    }
}

/// Opens a local backup file, or downloads `s3://BUCKET/PREFIX/NAME` to a temporary file.
pub(super) async fn open(address: &str) -> Result<File, BoxError> {
    let (store, key) = match StorageLocation::from_str(address)? {
        StorageLocation::Directory(path) => {
            return File::open(&path).map_err(io_error("read", &path));
        }
        StorageLocation::Bucket { store, prefix, .. } => (store, prefix),
    };
    let to_error = |e: object_store::Error| s3_error("read", address, &e);
    let mut object = store.get(&key).await.map_err(to_error)?;
    let e_tag = object.meta.e_tag.clone();
    let mut file = tempfile::tempfile()?;
    // `object_store` resumes a download only in its first three minutes.
    loop {
        let start = file.stream_position()?;
        let mut chunks = object.into_stream();
        let error = loop {
            match chunks.next().await {
                Some(Ok(chunk)) => file.write_all(&chunk)?,
                Some(Err(error)) => break error,
                None => {
                    file.rewind()?;
                    return Ok(file);
                }
            }
        };
        let end = file.stream_position()?;
        if end == start {
            return Err(to_error(error).into());
        }
        let rest = GetOptions::new().with_range(Some(GetRange::Offset(end)));
        object = store.get_opts(&key, rest.with_if_match(e_tag.clone())).await.map_err(to_error)?;
    }
}

/// Reads the first `bytes` of a backup, or all of a shorter one.
pub(super) async fn read_start(address: &str, bytes: u64) -> Result<Vec<u8>, BoxError> {
    let mut start = Vec::new();
    match StorageLocation::from_str(address)? {
        StorageLocation::Directory(path) => {
            let read = File::open(&path).and_then(|file| file.take(bytes).read_to_end(&mut start));
            read.map_err(io_error("read", &path))?;
        }
        StorageLocation::Bucket { store, prefix, .. } => {
            let to_error = |e: object_store::Error| s3_error("read", address, &e);
            // S3 rejects any range of an empty object.
            let end = bytes.min(store.head(&prefix).await.map_err(to_error)?.size);
            if end > 0 {
                start.extend(store.get_range(&prefix, 0..end).await.map_err(to_error)?);
            }
        }
    }
    Ok(start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_needs_loopback_or_consent() {
        for (endpoint, has_consent, is_allowed) in [
            ("https://s3.example.com", false, true),
            ("http://127.0.0.1:9000", false, true),
            ("http://[::1]:9000", false, true),
            ("http://s3.example.com", false, false),
            ("http://127.0.0.1.example.com", false, false),
            ("http://s3.example.com", true, true),
            (" https://s3.example.com", true, false),
            ("s3.example.com", true, false),
        ] {
            let builder =
                AmazonS3Builder::new().with_endpoint(endpoint).with_allow_http(has_consent);
            assert_eq!(restrict_http(builder).is_ok(), is_allowed, "{endpoint}");
        }
    }
}
