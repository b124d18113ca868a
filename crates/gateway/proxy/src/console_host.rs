//! Protects a console on the same machine. Cookies ignore ports, so a browser treats the gateway's
//! port under the console's host name as part of the console.

use http::{
    HeaderMap, HeaderValue,
    header::{CONTENT_SECURITY_POLICY, COOKIE, HOST},
};

use crate::Config;

/// Removes a request's cookies. A client can list them as a signed header, and the signature error
/// would then show them to any page that the bucket's CORS rules allow.
pub(crate) fn remove_cookies(config: &Config, request: &mut HeaderMap) {
    if config.console_host.is_some() {
        request.remove(COOKIE);
    }
}

/// Keeps a page under the console's host name from running scripts, which could set its cookies.
pub(crate) fn sandbox(config: &Config, request: &HeaderMap, response: &mut HeaderMap) {
    let Some(console) = &config.console_host else { return };
    let host = request.get(HOST).and_then(|host| host.to_str().ok()?.split(':').next());
    if host.is_none_or(|host| host.trim_end_matches('.').eq_ignore_ascii_case(console)) {
        response.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    }
}
