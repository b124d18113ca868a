//! Authenticates local callers, and keeps web pages out.

use std::{fs::File, io::Read as _, net::IpAddr, os::unix::fs::MetadataExt as _, path::Path};

use aws_lc_rs::digest::{Digest, SHA256, digest};
use http::{
    header::{AUTHORIZATION, HOST, ORIGIN},
    request::Parts,
    uri::Authority,
};
use subtle::ConstantTimeEq as _;
use tidegate_service::{Reason, ServiceError};

use crate::config::StartError;

/// Enough for 128 bits in hexadecimal. Guesses are not rate limited.
const TOKEN_BYTES_MIN: usize = 32;
const TOKEN_BYTES_MAX: usize = 1_024;
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The digest of the token that callers must present. Comparing digests hides the token's length.
pub(crate) struct Token(Digest);

impl Token {
    /// Reads a token, which must be long and must not be accessible to all users.
    pub(crate) fn read(path: &Path) -> Result<Self, StartError> {
        let invalid = |problem: &str| {
            Err(StartError::Invalid(format!("the token file `{}` {problem}", path.display())))
        };
        let file = File::open(path).map_err(StartError::file("read the token file", path))?;
        if file.metadata().map_err(StartError::file("inspect", path))?.mode() & 0o006 != 0 {
            return invalid("is accessible to all users: run `chmod o-rw` on it");
        }
        let mut contents = Vec::new();
        let mut file = file.take(2 * TOKEN_BYTES_MAX as u64);
        file.read_to_end(&mut contents).map_err(StartError::file("read the token file", path))?;
        let token = contents.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&contents).trim_ascii();
        if !(TOKEN_BYTES_MIN..=TOKEN_BYTES_MAX).contains(&token.len())
            || !token.iter().all(u8::is_ascii_graphic)
        {
            return invalid(&format!(
                "must contain {TOKEN_BYTES_MIN} to {TOKEN_BYTES_MAX} printable characters without \
                 spaces, such as the output of `openssl rand -hex 32`"
            ));
        }
        Ok(Self(digest(&SHA256, token)))
    }

    /// Checks the request's bearer token in constant time.
    pub(crate) fn verify(&self, parts: &Parts) -> Result<(), ServiceError> {
        let header = parts.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let message = match header.and_then(|text| text.split_once(' ')) {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => {
                let presented = digest(&SHA256, token.trim().as_bytes());
                if presented.as_ref().ct_eq(self.0.as_ref()).into() {
                    return Ok(());
                }
                "the bearer token does not match the agent's token file"
            }
            _ => {
                "this agent requires its token: set TIDEGATE_AGENT_TOKEN_FILE, or send \
                 `Authorization: Bearer TOKEN`"
            }
        };
        Err(ServiceError::new(Reason::MissingAuthenticationToken, message))
    }
}

/// Returns the host and port that a request is addressed to.
pub(crate) fn authority(parts: &Parts) -> Option<Authority> {
    let from_header = || parts.headers.get(HOST)?.to_str().ok()?.parse::<Authority>().ok();
    parts.uri.authority().cloned().or_else(from_header).filter(|a| !a.as_str().contains('@'))
}

/// Rejects a request that a web page made. After DNS rebinding, a page can send requests without an
/// `Origin`, but they name the page's own host.
pub(crate) fn reject_browsers(parts: &Parts) -> Result<(), ServiceError> {
    let is_local = |authority: Authority| {
        let host = authority.host().trim_start_matches('[').trim_end_matches(']');
        host.eq_ignore_ascii_case("localhost")
            || host.parse().is_ok_and(|a: IpAddr| a.is_loopback())
    };
    let message = if parts.headers.contains_key(ORIGIN) {
        "the agent does not accept requests from web pages"
    } else if !authority(parts).is_some_and(is_local) {
        "the request's host must be `localhost` or a loopback address"
    } else {
        return Ok(());
    };
    Err(ServiceError::new(Reason::AccessDenied, message))
}
