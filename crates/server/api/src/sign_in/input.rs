//! Parses the unauthenticated parts of a sign-in request. Public so that it can be fuzzed.

use std::collections::BTreeMap;

use http::{HeaderMap, header};
use webauthn_rs_core::proto::PublicKeyCredential;

/// Further fields of a query or form are ignored.
pub const FIELDS_MAX: usize = 32;

/// Returns the fields of a query and a form. An attacker controls a link's query, so it cannot
/// replace or crowd out a form field.
pub fn fields(query: &str, form: &[u8]) -> BTreeMap<String, String> {
    [query.as_bytes(), form]
        .into_iter()
        .flat_map(|text| url::form_urlencoded::parse(text).into_owned().take(FIELDS_MAX))
        .collect()
}

/// Returns the value of the first cookie with this name.
pub fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let lines = headers.get_all(header::COOKIE).into_iter();
    lines
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'))
        // A page on a related host can add any cookie, which must not hide the others.
        .filter_map(|pair| str::from_utf8(pair).ok().filter(|pair| pair.is_ascii()))
        .find_map(|pair| pair.trim().strip_prefix(name)?.strip_prefix('='))
}

/// Returns true if a redirect to `path` stays on the console's origin.
pub fn is_local_path(path: &str) -> bool {
    let is_plain = path.len() < 2_048 && path.bytes().all(|b| b.is_ascii_graphic() && b != b'\\');
    is_plain && path.starts_with('/') && !path.starts_with("//")
}

/// Returns the port in the redirect URI of an `aws login` on the browser's own device.
pub fn loopback_port(uri: &str) -> Option<u16> {
    let port = uri.strip_prefix("http://127.0.0.1:")?.strip_suffix("/oauth/callback")?;
    port.parse().ok().filter(|_| !port.starts_with('+'))
}

/// Returns a passkey's unverified response, with the account and entity that it claims.
pub fn passkey_response(json: &str) -> Option<(PublicKeyCredential, u64, String)> {
    let response: PublicKeyCredential = serde_json::from_str(json).ok()?;
    let (account, entity) = str::from_utf8(response.get_user_unique_id()?).ok()?.split_once('/')?;
    let (account, entity) = (account.parse().ok()?, entity.to_owned());
    Some((response, account, entity))
}
