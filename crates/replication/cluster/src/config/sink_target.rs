//! The destination of an audit sink, and its validation.

use http::Uri;
use serde::{Deserialize, Serialize};

/// Maximum length of each text setting, in bytes.
const TEXT_BYTES_MAX: usize = 2_048;

/// The destination and credentials of a sink. Accounts' sinks are stored in this form.
#[derive(Clone, Serialize, Deserialize)]
pub struct SinkTarget {
    /// The sink's name.
    pub name: String,
    /// `folder`, `s3`, `syslog` or `webhook`.
    pub kind: String,
    /// A path, `https://HOST/BUCKET/PREFIX`, `HOST:PORT`, or a URL.
    pub address: String,
    /// The bucket's region. Empty means `us-east-1`.
    pub region: String,
    /// The access key that writes to the bucket.
    pub access_key_id: String,
    /// The access key's secret, or a webhook's bearer token.
    pub secret: String,
    /// Whether syslog or a webhook receives only alarms.
    pub alarms_only: bool,
}

impl core::fmt::Debug for SinkTarget {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Target").field("name", &self.name).finish_non_exhaustive()
    }
}

impl SinkTarget {
    /// Returns the address as a URI, or the default URI if it is not valid.
    pub fn url(&self) -> Uri {
        let scheme = if self.kind == "syslog" { "https://" } else { "" };
        format!("{scheme}{}", self.address).parse().unwrap_or_default()
    }

    /// Returns the host name in lowercase.
    pub fn host(&self) -> String {
        self.url().host().unwrap_or_default().to_ascii_lowercase()
    }

    /// Returns the bucket and prefix that digests name, or `None` if the sink receives no files. A
    /// folder counts as a bucket with the sink's name.
    pub fn bucket(&self) -> Option<(String, String)> {
        let url = self.url();
        let path = url.path().trim_matches('/');
        let (bucket, prefix) = match &*self.kind {
            "folder" => (&*self.name, ""),
            "s3" => path.split_once('/').unwrap_or((path, "")),
            _ => return None,
        };
        Some((bucket.to_owned(), prefix.to_owned()))
    }

    /// Validates the settings. The error is a user-facing message.
    pub fn check(&self, has_secret: bool) -> Result<(), &'static str> {
        let require = |condition: bool, rule| if condition { Ok(()) } else { Err(rule) };
        let has_valid_chars =
            self.name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
        require(
            has_valid_chars && (3..=63).contains(&self.name.len()),
            "the name must have 3 to 63 lowercase letters, digits and hyphens",
        )?;
        let texts = [&self.address, &self.region, &self.access_key_id, &self.secret];
        require(
            texts.iter().all(|text| text.len() <= TEXT_BYTES_MAX),
            "each setting must be at most 2048 bytes",
        )?;
        require(
            !(self.alarms_only && self.bucket().is_some()),
            "only syslog and webhook sinks can be limited to alarms",
        )?;
        let url = self.url();
        let is_url = matches!(url.scheme_str(), Some("https" | "http"))
            && url.authority().is_some_and(|a| !a.as_str().contains('@'));
        match &*self.kind {
            "folder" => require(
                !self.address.is_empty() && !self.address.contains("://"),
                "the address of a folder sink must be a path",
            ),
            "syslog" => {
                require(url.port().is_some(), "the address of a syslog sink must be HOST:PORT")
            }
            "webhook" => {
                require(is_url, "the address of a webhook sink must be a URL without credentials")
            }
            "s3" => {
                let is_valid_segment = |part: &str| {
                    !part.is_empty()
                        && !part.starts_with('.')
                        && part.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
                };
                let path = url.path().trim_matches('/');
                let is_bucket_url = is_url
                    && url.query().is_none()
                    && path.len() <= 256
                    && path.split('/').all(is_valid_segment);
                require(
                    is_bucket_url,
                    "the address of an s3 sink must be https://HOST/BUCKET or \
                     https://HOST/BUCKET/PREFIX",
                )?;
                require(
                    has_secret && !self.access_key_id.is_empty(),
                    "an s3 sink requires an access key ID and its secret",
                )
            }
            _ => Err("the kind must be folder, s3, syslog or webhook"),
        }
    }
}
