//! The HTTP proxy through which a node reaches hosts outside the cluster (ADR 59).

use std::{fmt, io, net::IpAddr, sync::Arc};

use http::Uri;
use hyper_util::{
    client::{
        legacy::connect::proxy::Tunnel,
        proxy::matcher::{Intercept, Matcher},
    },
    rt::TokioIo,
};
use serde::{Deserialize, Serialize};
use tidegate_base::Timeout;
use tower::Service as _;

use super::address::{AddressClass, classify};
use crate::platform::{BoxedIo, Platform};

/// Time limit for opening a tunnel. It is below that of a fetch, so that the cause is logged.
const TUNNEL_TIMEOUT: Timeout = Timeout::from_secs(4);

/// The `[proxy]` section of a node's settings.
#[derive(Clone, Debug, Default, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields, default)]
pub struct ProxyConfig {
    /// The proxy for public addresses and for `hosts`. If unset, all connections are direct.
    pub url: Option<ProxyUrl>,
    /// The names that the proxy resolves. A node cannot check their addresses.
    pub hosts: Vec<HostPattern>,
}

impl ProxyConfig {
    /// Returns true if nothing is set.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the proxy if `host` is one of the names that it resolves.
    pub(super) fn for_name(&self, host: &str) -> Option<&ProxyUrl> {
        let is_listed = self.hosts.iter().any(|pattern| pattern.matches(host));
        if is_listed { self.url.as_ref() } else { None }
    }

    /// Returns the proxy if `address` is public. To the proxy, a private address could mean another
    /// machine, such as itself.
    pub(super) fn for_address(&self, address: IpAddr) -> Option<&ProxyUrl> {
        if classify(address) == AddressClass::Public { self.url.as_ref() } else { None }
    }

    /// Returns the proxy for a host that the operator chose, for a client that connects by name.
    /// There is none if the host has only private addresses.
    pub async fn for_operator(&self, host: &str, platform: &dyn Platform) -> Option<&ProxyUrl> {
        if self.url.is_none() || self.for_name(host).is_some() {
            return self.url.as_ref();
        }
        match platform.resolve(host.trim_matches(['[', ']']), 0).await {
            Ok(addresses) => addresses.iter().find_map(|address| self.for_address(address.ip())),
            Err(_) => self.url.as_ref(),
        }
    }
}

/// A DNS name, or `*.` and a domain for all names below it.
#[derive(Clone, Debug, Deserialize, Serialize, PartialEq)]
#[serde(try_from = "String")]
pub struct HostPattern(String);

/// Returns true for a DNS name that no resolver reads as an address, unlike `127.1` or `0x7f`.
fn is_dns_name(text: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
    };
    let last_label = text.rsplit('.').next().unwrap_or_default();
    text.split('.').all(is_label) && last_label.starts_with(|c: char| c.is_ascii_alphabetic())
}

impl TryFrom<String> for HostPattern {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if is_dns_name(text.strip_prefix("*.").unwrap_or(&text)) {
            Ok(Self(text.to_ascii_lowercase()))
        } else {
            Err("expected a DNS name such as login.example.com or *.example.com")
        }
    }
}

impl HostPattern {
    fn matches(&self, host: &str) -> bool {
        let host = host.to_ascii_lowercase();
        match self.0.strip_prefix('*') {
            Some(suffix) => is_dns_name(&host) && host.ends_with(suffix),
            None => host == self.0,
        }
    }
}

/// A proxy's URL: `http://HOST:PORT`, with optional credentials. `Debug` omits them.
#[derive(Clone, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub struct ProxyUrl {
    text: String,
    parsed: Intercept,
}

impl TryFrom<String> for ProxyUrl {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        // An unescaped delimiter in a password would turn a part of it into the host.
        let is_origin = |rest: &str| {
            !rest.trim_end_matches('/').contains(['/', '?', '#']) && rest.matches('@').count() <= 1
        };
        let matcher = Matcher::builder().all(text.as_str()).build_strict().ok();
        let destination = Uri::from_static("https://example.com");
        match matcher.and_then(|matcher| matcher.intercept(&destination)) {
            Some(parsed)
                if text.strip_prefix("http://").is_some_and(is_origin)
                    && parsed.uri().host().is_some_and(|host| !host.is_empty())
                    && parsed.uri().port().is_some() =>
            {
                Ok(Self { text, parsed })
            }
            _ => Err("expected http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, with the \
                      credentials percent-encoded"),
        }
    }
}

impl From<ProxyUrl> for String {
    fn from(url: ProxyUrl) -> Self {
        url.text
    }
}

impl PartialEq for ProxyUrl {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl fmt::Debug for ProxyUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "http://{}", self.address())
    }
}

impl ProxyUrl {
    fn address(&self) -> &str {
        self.parsed.uri().authority().map_or("", |authority| authority.as_str())
    }

    /// Replaces the credentials in the serialized form with `placeholder`.
    pub fn hide_credentials(&mut self, placeholder: &str) {
        if self.parsed.basic_auth().is_some() {
            self.text = format!("http://{placeholder}@{}", self.address());
        }
    }

    /// Opens a tunnel to `target` (`host:port`). An error contains neither the proxy's address nor
    /// its response, so a tenant may see it.
    pub(super) async fn tunnel(
        &self,
        platform: &Arc<dyn Platform>,
        target: &str,
    ) -> io::Result<BoxedIo> {
        let target: Uri = format!("https://{target}").parse().map_err(io::Error::other)?;
        let (platform, address) = (Arc::clone(platform), self.address().to_owned());
        let connector = tower::service_fn(move |_: Uri| {
            let connecting = platform.connect(&address);
            async move { connecting.await.map(TokioIo::new) }
        });
        let mut tunnel = Tunnel::new(self.parsed.uri().clone(), connector);
        if let Some(authorization) = self.parsed.basic_auth() {
            tunnel = tunnel.with_auth(authorization.clone());
        }
        let cause = match tokio::time::timeout(TUNNEL_TIMEOUT.get(), tunnel.call(target)).await {
            Ok(Ok(io)) => return Ok(io.into_inner()),
            Ok(Err(error)) => match std::error::Error::source(&error) {
                Some(source) => source.to_string(),
                None => error.to_string(),
            },
            Err(_) => "no response".to_owned(),
        };
        Err(io::Error::other(format!("the proxy did not open a tunnel ({cause})")))
    }
}

#[cfg(test)]
mod tests;
