//! The `[console]` configuration section.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use url::Url;

use super::ConfigError;

/// The table `[console]`.
#[derive(Clone, Debug, Default, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields, default)]
pub struct Console {
    /// The one origin of the cluster's console, such as `https://iam.example.com`. Cookies and
    /// passkeys belong to it. With `http://localhost:PORT` the listener speaks plain HTTP, which is
    /// for development: browsers take that name as secure.
    pub url: String,
    /// PEM file of the certificate chain that browsers get. Absent: the node's own.
    pub certificate: Option<PathBuf>,
    /// PEM file of its private key.
    pub key: Option<PathBuf>,
    /// Host names that the console had before. Their passkeys are given up.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub former_names: Vec<String>,
}

fn is_localhost(origin: &str) -> bool {
    origin.strip_prefix("http://localhost:").is_some_and(|port| port.parse::<u16>().is_ok())
}

impl Console {
    /// The host of the URL: the name in the certificate, and the relying party of passkeys.
    pub fn host(&self) -> String {
        Url::parse(&self.url)
            .ok()
            .and_then(|url| url.host_str().map(str::to_owned))
            .unwrap_or_default()
    }

    /// True for the console's origin. On localhost any port counts: each node has its own.
    pub fn is_own_origin(&self, origin: &str) -> bool {
        if self.is_plain() {
            is_localhost(origin)
        } else {
            !origin.is_empty() && origin == self.url
        }
    }

    /// True if the listener speaks HTTP without TLS.
    pub fn is_plain(&self) -> bool {
        is_localhost(&self.url)
    }

    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn check(&self, listen: &str) -> Result<(), ConfigError> {
        let refuse = |key, why: &str| Err(ConfigError::Value { key, why: why.to_owned() });
        if self.certificate.is_some() != self.key.is_some() {
            return refuse("console.key", "a certificate and its key are named together");
        }
        let is_origin = Url::parse(&self.url).is_ok_and(|url| {
            (url.scheme() == "https" || self.is_plain())
                && url.domain().is_some()
                && url.origin().ascii_serialization() == self.url
        });
        if is_origin || (self.url.is_empty() && listen.is_empty()) {
            return Ok(());
        }
        refuse(
            "console.url",
            "an origin such as https://iam.example.com is needed: no path, and no IP address",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(url: &str) -> Console {
        Console { url: url.to_owned(), ..Console::default() }
    }

    #[test]
    fn the_url_is_a_secure_origin_as_browsers_write_it() {
        for good in ["https://iam.example", "https://iam.example:8443", "http://localhost:7801"] {
            assert!(at(good).check("[::]:1").is_ok(), "{good}");
        }
        for bad in ["", "http://iam.example", "https://iam.example/", "https://iam.example:443"] {
            assert!(at(bad).check("[::]:1").is_err(), "{bad}");
        }
    }

    #[test]
    fn only_localhost_has_more_than_one_port() {
        assert!(at("http://localhost:1").is_own_origin("http://localhost:2"));
        assert!(!at("http://localhost:1").is_own_origin("http://localhost:1@evil.example"));
        assert!(!at("https://iam.example").is_own_origin("https://iam.example:2"));
        assert!(!at("").is_own_origin(""));
    }
}
