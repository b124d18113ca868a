//! Protects a console on the same machine. Cookies ignore ports, so a browser treats the gateway's
//! port under the console's host name as part of the console.

use http::{
    HeaderMap, HeaderValue, Uri,
    header::{CONTENT_SECURITY_POLICY, COOKIE, HOST},
};
use tidegate_gateway_protocol::{Error, ErrorKind};

use crate::Config;

/// Rejects a request for the console's own origin. The certificate is valid for both ports, so an
/// attacker on the network could divert a connection, and serve an object as the console's script.
pub(crate) fn check_origin(config: &Config, request: &HeaderMap) -> Result<(), Error> {
    let console = config.console_url.as_ref().and_then(Uri::authority);
    if let Some((console, host)) = console.zip(request.get(HOST))
        && host.as_bytes().eq_ignore_ascii_case(console.as_str().as_bytes())
    {
        let message = "The Host header names the console, but this port serves S3.";
        return Err(Error::new(ErrorKind::InvalidRequest, message));
    }
    Ok(())
}

/// Removes a request's cookies. A client can list them as a signed header, and the signature error
/// would then show them to any page that the bucket's CORS rules allow.
pub(crate) fn remove_cookies(config: &Config, request: &mut HeaderMap) {
    if config.console_url.is_some() {
        request.remove(COOKIE);
    }
}

/// Keeps a page under the console's host name from running scripts, which could set its cookies.
pub(crate) fn sandbox(config: &Config, request: &HeaderMap, response: &mut HeaderMap) {
    let Some(console) = config.console_url.as_ref().and_then(Uri::host) else { return };
    let host = request.get(HOST).and_then(|host| host.to_str().ok()?.split(':').next());
    if host.is_none_or(|host| host.trim_end_matches('.').eq_ignore_ascii_case(console)) {
        response.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    }
}
