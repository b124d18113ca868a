//! The `[console]` configuration section.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use url::Url;

use super::ConfigError;

/// The `[console]` section.
#[derive(Clone, Debug, Default, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields, default)]
pub struct ConsoleConfig {
    /// The console's origin, such as `https://iam.example.com`. Cookies and passkeys are bound to
    /// it. For development, `http://localhost:PORT` serves plain HTTP, which browsers treat as
    /// secure.
    pub url: String,
    /// Path to the PEM certificate chain presented to browsers. Defaults to the node's certificate.
    pub certificate: Option<PathBuf>,
    /// Path to the PEM private key of that certificate.
    pub key: Option<PathBuf>,
    /// Replaces `listen.proxies` for the console's port. Only `tidegate serve` sets it.
    #[serde(skip)]
    pub proxies: Option<Vec<String>>,
    /// Replaces `listen.trusted_proxies` for the console's port. Only `tidegate serve` sets it.
    #[serde(skip)]
    pub trusted_proxies: Option<String>,
    /// Previous host names of the console. Passkeys registered for them are abandoned.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub former_names: Vec<String>,
    /// The S3 endpoint that the Storage page shows, such as `https://s3.example.com`. If it is
    /// empty, the page is hidden.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub storage_url: String,
}

fn is_localhost(origin: &str) -> bool {
    origin.strip_prefix("http://localhost:").is_some_and(|port| port.parse::<u16>().is_ok())
}

impl ConsoleConfig {
    /// Returns the URL's host, which is the certificate's name and the passkey relying party.
    pub fn host(&self) -> String {
        Url::parse(&self.url)
            .ok()
            .and_then(|url| url.host_str().map(str::to_owned))
            .unwrap_or_default()
    }

    /// Returns true for the console's origin. On localhost any port matches, because each node has
    /// its own.
    pub fn is_own_origin(&self, origin: &str) -> bool {
        if self.is_plain_http() {
            is_localhost(origin)
        } else {
            !origin.is_empty() && origin == self.url
        }
    }

    /// Returns true if the listener serves HTTP without TLS.
    pub fn is_plain_http(&self) -> bool {
        is_localhost(&self.url)
    }

    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn check(&self, listen: &str) -> Result<(), ConfigError> {
        let invalid =
            |key, reason: &str| Err(ConfigError::Value { key, reason: reason.to_owned() });
        if self.certificate.is_some() != self.key.is_some() {
            return invalid(
                "console.key",
                "console.certificate and console.key must be set together",
            );
        }
        // Users paste it into configuration files, so it must contain nothing else.
        let is_endpoint = Url::parse(&self.storage_url).is_ok_and(|url| {
            let origin = url.origin().ascii_serialization();
            let with_port = format!("{origin}:{}", url.port_or_known_default().unwrap_or_default());
            matches!(url.scheme(), "http" | "https")
                && [origin, with_port].contains(&self.storage_url)
        });
        if !(is_endpoint || self.storage_url.is_empty()) {
            return invalid(
                "console.storage_url",
                "must be an origin such as https://s3.example.com, without a path",
            );
        }
        let is_origin = Url::parse(&self.url).is_ok_and(|url| {
            (url.scheme() == "https" || self.is_plain_http())
                && url.domain().is_some()
                && url.origin().ascii_serialization() == self.url
        });
        if is_origin || (self.url.is_empty() && listen.is_empty()) {
            return Ok(());
        }
        invalid(
            "console.url",
            "must be an origin such as https://iam.example.com, without a path or IP address",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_url(url: &str) -> ConsoleConfig {
        ConsoleConfig { url: url.to_owned(), ..ConsoleConfig::default() }
    }

    #[test]
    fn url_must_be_canonical_secure_origin() {
        for valid in ["https://iam.example", "https://iam.example:8443", "http://localhost:7801"] {
            assert!(with_url(valid).check("[::]:1").is_ok(), "{valid}");
        }
        for bad in ["", "http://iam.example", "https://iam.example/", "https://iam.example:443"] {
            assert!(with_url(bad).check("[::]:1").is_err(), "{bad}");
        }
    }

    #[test]
    fn storage_url_must_be_origin() {
        let is_valid = |url: &str| {
            ConsoleConfig { storage_url: url.to_owned(), ..ConsoleConfig::default() }
                .check("")
                .is_ok()
        };
        for valid in ["", "https://s3.example", "https://s3.example:443", "http://127.0.0.1:9000"] {
            assert!(is_valid(valid), "{valid}");
        }
        for bad in ["s3.example", "ftp://s3.example", "https://s3.example/a", "https://s3\n.x"] {
            assert!(!is_valid(bad), "{bad}");
        }
    }

    #[test]
    fn only_localhost_accepts_any_port() {
        assert!(with_url("http://localhost:1").is_own_origin("http://localhost:2"));
        assert!(!with_url("http://localhost:1").is_own_origin("http://localhost:1@evil.example"));
        assert!(!with_url("https://iam.example").is_own_origin("https://iam.example:2"));
        assert!(!with_url("").is_own_origin(""));
    }
}
