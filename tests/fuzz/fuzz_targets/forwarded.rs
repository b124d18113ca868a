//! Fuzzes the headers of trusted proxies. Whatever a client sends, the result is the address and
//! scheme that its proxy observed, or a rejection.

#![no_main]

use std::net::IpAddr;

use http::{HeaderMap, HeaderValue};
use libfuzzer_sys::fuzz_target;
use tidegate_net::forwarded::HttpProxies;

/// Returns the client that a trusted proxy reports with these headers, unless they are rejected.
fn identify(family: &str, lines: &[(&'static str, &[u8])]) -> Option<(IpAddr, bool)> {
    let proxies: HttpProxies = format!("{family}=10.0.0.0/8").parse().expect("a valid setting");
    let mut headers = HeaderMap::new();
    for (name, value) in lines {
        headers.append(*name, HeaderValue::from_bytes(value).expect("a valid header"));
    }
    assert_eq!(proxies.client(IpAddr::from([11, 0, 0, 1]), &headers), Ok(None));
    let client = proxies.client(IpAddr::from([10, 0, 0, 1]), &headers).ok()?;
    let client = client.expect("a trusted proxy is never the client by default");
    assert!(!client.address.is_unspecified() && client.address == client.address.to_canonical());
    Some((client.address, client.is_secure))
}

fn join(before: &str, data: &[u8], after: &str) -> Vec<u8> {
    [before.as_bytes(), data, after.as_bytes()].concat()
}

fuzz_target!(|data: &[u8]| {
    if HeaderValue::from_bytes(data).is_err() {
        return;
    }
    let (xff, xfp) = ("x-forwarded-for", "x-forwarded-proto");
    let observed = Some((IpAddr::from([192, 0, 2, 1]), false));
    let (http, address): (&[u8], &[u8]) = (b"http", b"192.0.2.1");

    // Any header is parsed without a panic, and neither family stands in for the other.
    identify("forwarded", &[("forwarded", data)]);
    identify("x-forwarded", &[(xff, data), (xfp, http)]);
    assert_eq!(identify("forwarded", &[(xff, data), (xfp, http)]), None);
    assert_eq!(identify("x-forwarded", &[("forwarded", data)]), None);

    // Two proxies append to the client's header.
    let list = join("", data, ", 192.0.2.1, 10.0.0.2");
    assert_eq!(identify("x-forwarded", &[(xff, &list[..]), (xfp, http)]), observed);
    let list = join("", data, ", for=192.0.2.1;proto=http, for=10.0.0.2;proto=https");
    assert_eq!(identify("forwarded", &[("forwarded", &list[..])]), observed);
    let schemes = join("", data, ", http");
    let result = identify("x-forwarded", &[(xff, address), (xfp, &schemes[..])]);
    assert!(result.is_none() || result == observed);

    // A proxy quotes the client's host in its own element.
    let mut host = Vec::new();
    for &byte in data {
        if byte == b'"' || byte == b'\\' {
            host.push(b'\\');
        }
        host.push(byte);
    }
    for (before, after) in [
        ("for=192.0.2.1;host=\"", "\";proto=http"),
        ("for=192.0.2.1;proto=http;host=\"", "\""),
        ("host=\"", "\";for=192.0.2.1;proto=http"),
    ] {
        let element = join(before, &host, after);
        let result = identify("forwarded", &[("forwarded", &element[..])]);
        assert!(result.is_none() || result == observed);
    }
});
