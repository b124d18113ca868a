//! Identifies the client of a request that passed through HTTP proxies, from `Forwarded` (RFC 7239)
//! or from `X-Forwarded-For` and `X-Forwarded-Proto`.
//!
//! Each proxy appends the address that it received the request from, and a client can put anything
//! before that. The list is therefore read from the right, and only as far as the first address
//! that is not a trusted proxy's. Nothing to the left of it has any effect.

use std::{
    net::{IpAddr, Ipv6Addr, SocketAddr},
    str::FromStr,
};

use http::{HeaderMap, HeaderValue, Uri, header::HOST};

use crate::proxy_protocol::TrustedProxies;

const FORWARDED: &str = "forwarded";
const FORWARDED_FOR: &str = "x-forwarded-for";
const FORWARDED_PROTO: &str = "x-forwarded-proto";
/// The headers that [`HttpProxies::client`] reads.
pub const HEADERS: [&str; 3] = [FORWARDED, FORWARDED_FOR, FORWARDED_PROTO];
const MISSING: &str = "is missing";

/// The headers that the proxies write. They pass the other family through from the client, so it
/// is never read.
#[derive(Clone, Copy, Debug, Default)]
enum Family {
    Forwarded,
    #[default]
    XForwarded,
}

/// The HTTP proxies whose headers are trusted. By default, there are none.
///
/// The text form is `forwarded=` or `x-forwarded=`, followed by addresses and CIDR blocks that are
/// separated by commas. The list may include `min-tls=1.2` or `min-tls=1.3`, the oldest version
/// that the proxies accept from clients. An empty text trusts no proxy.
#[derive(Clone, Debug, Default)]
pub struct HttpProxies {
    family: Family,
    addresses: TrustedProxies,
    tls_version: Option<&'static str>,
}

/// A client, as trusted proxies report it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Client {
    /// The rightmost address that is not a trusted proxy's, or the leftmost one if all are.
    pub address: IpAddr,
    /// True if the client used HTTPS.
    pub is_secure: bool,
    /// The oldest TLS version that the proxies accept, if it is configured.
    pub tls_version: Option<&'static str>,
}

/// The reason why a trusted proxy's request does not identify its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the request comes from a trusted proxy, but its `{header}` header {problem}")]
pub struct UnknownClient {
    header: &'static str,
    problem: &'static str,
}

impl UnknownClient {
    /// Returns true if a header is missing, as in a request that a proxy makes on its own behalf.
    /// A client of the proxy can cause the other problems.
    pub fn is_missing(&self) -> bool {
        self.problem == MISSING
    }
}

impl FromStr for HttpProxies {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (family, list) = match text.split_once('=') {
            None if text.is_empty() => return Ok(Self::default()),
            Some(("forwarded", list)) => (Family::Forwarded, list),
            Some(("x-forwarded", list)) => (Family::XForwarded, list),
            _ => return Err("must start with `forwarded=` or `x-forwarded=`".to_owned()),
        };
        let (mut blocks, mut tls_version) = (Vec::new(), None);
        for entry in list.split(',').map(str::trim) {
            match (entry, tls_version) {
                ("min-tls=1.2", None) => tls_version = Some("1.2"),
                ("min-tls=1.3", None) => tls_version = Some("1.3"),
                _ => blocks.push(entry.to_owned()),
            }
        }
        if blocks.is_empty() {
            return Err("must list an IP address or CIDR block".to_owned());
        }
        Ok(Self { family, addresses: TrustedProxies::parse(&blocks)?, tls_version })
    }
}

impl HttpProxies {
    /// Returns whether `address` belongs to a trusted proxy.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.addresses.contains(address)
    }

    /// Returns the client of a request that `peer` sent, or `None` if that is not a trusted proxy.
    ///
    /// # Errors
    /// A trusted proxy's header is missing, repeated or malformed. The request must be rejected,
    /// or its client would be taken for the proxy.
    pub fn client(
        &self,
        peer: IpAddr,
        headers: &HeaderMap,
    ) -> Result<Option<Client>, UnknownClient> {
        if !self.addresses.contains(peer) {
            return Ok(None);
        }
        let (address, is_secure) = match self.family {
            Family::Forwarded => self.first_untrusted(headers, FORWARDED, parse_element)?,
            Family::XForwarded => {
                let is_secure = is_always_https(headers)?;
                let parse = |entry: &str| Some((parse_address(entry)?, is_secure));
                self.first_untrusted(headers, FORWARDED_FOR, parse)?
            }
        };
        Ok(Some(Client { address, is_secure, tls_version: self.tls_version }))
    }

    /// Rejects a host that could add an element to `Forwarded`, because nginx copies it without
    /// escaping. HTTP/2 has the host in the URI.
    pub fn check_host(&self, uri: &Uri, headers: &HeaderMap) -> Result<(), UnknownClient> {
        let authority = uri.authority().map(|authority| authority.as_str().as_bytes());
        let mut hosts = headers.get_all(HOST).iter().map(HeaderValue::as_bytes).chain(authority);
        if matches!(self.family, Family::Forwarded) && hosts.any(|host| host.contains(&b',')) {
            return Err(UnknownClient { header: "host", problem: "is malformed" });
        }
        Ok(())
    }

    fn first_untrusted(
        &self,
        headers: &HeaderMap,
        header: &'static str,
        parse: impl Fn(&str) -> Option<(IpAddr, bool)>,
    ) -> Result<(IpAddr, bool), UnknownClient> {
        let mut hop = None;
        for entry in entries_from_right(headers, header)? {
            hop = entry.and_then(&parse);
            if !hop.is_some_and(|(address, _)| self.addresses.contains(address)) {
                break;
            }
        }
        hop.ok_or(UnknownClient { header, problem: "is malformed" })
    }
}

/// Splits a header at every comma. Quotes are ignored, because a client could open one to swallow
/// the proxy's entry. An entry is `None` unless it is UTF-8.
fn entries_from_right<'a>(
    headers: &'a HeaderMap,
    header: &'static str,
) -> Result<impl Iterator<Item = Option<&'a str>>, UnknownClient> {
    let mut values = headers.get_all(header).iter();
    let value = values.next().ok_or(UnknownClient { header, problem: MISSING })?;
    // Proxies differ in which of several lines they append to.
    if values.next().is_some() {
        return Err(UnknownClient { header, problem: "is repeated" });
    }
    let entries = value.as_bytes().rsplit(|byte| *byte == b',');
    Ok(entries.map(|entry| str::from_utf8(entry.trim_ascii()).ok()))
}

/// Reads `X-Forwarded-Proto`. Some proxies append to it and others do not, so its entries cannot be
/// matched with addresses.
fn is_always_https(headers: &HeaderMap) -> Result<bool, UnknownClient> {
    entries_from_right(headers, FORWARDED_PROTO)?
        .try_fold(true, |all, entry| Some(is_https(entry?)? && all))
        .ok_or(UnknownClient { header: FORWARDED_PROTO, problem: "is malformed" })
}

fn is_https(scheme: &str) -> Option<bool> {
    let is_https = scheme.eq_ignore_ascii_case("https");
    (is_https || scheme.eq_ignore_ascii_case("http")).then_some(is_https)
}

/// Parses an IP address, which may have a port.
fn parse_address(text: &str) -> Option<IpAddr> {
    let in_brackets = || text.strip_prefix('[')?.strip_suffix(']')?.parse::<Ipv6Addr>().ok();
    let with_port = || text.parse::<SocketAddr>().ok().map(|socket| socket.ip());
    let address = text.parse().ok().or_else(with_port).or_else(|| in_brackets().map(IpAddr::V6));
    // To a node, the unspecified address means that `aws:SourceIp` is absent.
    address.map(|address| address.to_canonical()).filter(|address| !address.is_unspecified())
}

/// Parses one proxy's element of `Forwarded`, which must have one `for` and one `proto`.
fn parse_element(element: &str) -> Option<(IpAddr, bool)> {
    let (mut address, mut is_secure) = (None, None);
    for pair in element.split(';').map(str::trim_ascii).filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=')?;
        let unquoted = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        let value = unquoted.unwrap_or(value);
        // A client chooses `host`. If it contains a separator, the split has left a stray quote.
        if [name, value].iter().any(|text| text.contains(['"', '\\'])) {
            return None;
        }
        let is_repeated = match name.to_ascii_lowercase().as_str() {
            "for" => address.replace(parse_address(value)?).is_some(),
            "proto" => is_secure.replace(is_https(value)?).is_some(),
            _ => false,
        };
        if is_repeated {
            return None;
        }
    }
    address.zip(is_secure)
}

#[cfg(test)]
mod tests;
