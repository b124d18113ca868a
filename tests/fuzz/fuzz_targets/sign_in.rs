//! Fuzzes the unauthenticated parts of sign-in requests. Parsing must not panic, and no accepted
//! redirect may lead to another host.

#![no_main]

use http::{HeaderMap, HeaderValue, header::COOKIE};
use libfuzzer_sys::fuzz_target;
use tidegate_api::sign_in::input;
use tidegate_authn::verify_dpop;
use url::Url;

const CONSOLE: &str = "https://console.example.com/signin";

fn check_field(console: &Url, value: &str) {
    if input::is_local_path(value) {
        let target = console.join(value).expect("a local path is a valid reference");
        assert_eq!(target.origin(), console.origin(), "{value}");
    }
    if let Some(port) = input::loopback_port(value) {
        let target = Url::parse(value).expect("a redirect URI is a valid URL");
        assert_eq!(target.host_str(), Some("127.0.0.1"));
        assert_eq!(target.port_or_known_default(), Some(port));
    }
    let _ = input::passkey_response(value);
    // The fuzzer cannot produce a signature.
    assert!(verify_dpop(value, CONSOLE, 1_800_000_000).is_none());
}

fuzz_target!(|data: &[u8]| {
    // One line each for the query, the cookie header and the form.
    let mut lines = data.splitn(3, |byte| *byte == b'\n');
    let mut line = || lines.next().unwrap_or_default();
    let (query, cookies, form) = (String::from_utf8_lossy(line()), line(), line());

    let fields = input::fields(&query, form);
    assert!(fields.len() <= 2 * input::FIELDS_MAX);
    for (name, value) in input::fields("", form) {
        assert_eq!(fields.get(&name), Some(&value), "the query replaced a form field");
    }
    let console = Url::parse(CONSOLE).expect("the console's URL is valid");
    fields.values().for_each(|value| check_field(&console, value));

    if let Ok(cookies) = HeaderValue::from_bytes(cookies) {
        let headers = HeaderMap::from_iter([(COOKIE, cookies)]);
        let session = input::cookie(&headers, "__Host-tidegate-session");
        assert!(session.is_none_or(|value| !value.contains(';')));
    }
});
