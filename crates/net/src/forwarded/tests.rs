//! Tests of the setting and of both header families.

use super::*;

/// Returns the client that a trusted proxy reports with the header `lines`, or the problem.
fn check(family: &str, lines: &str) -> String {
    let proxies: HttpProxies = format!("{family}=10.0.0.0/8").parse().unwrap();
    let mut headers = HeaderMap::new();
    for line in lines.lines() {
        let (name, value) = line.split_once(": ").unwrap();
        headers.append(name.parse::<http::HeaderName>().unwrap(), value.parse().unwrap());
    }
    assert_eq!(proxies.client(IpAddr::from([11, 0, 0, 1]), &headers), Ok(None));
    match proxies.client(IpAddr::from([10, 0, 0, 1]), &headers).map(Option::unwrap) {
        Ok(client) => format!("{} {}", client.address, client.is_secure),
        Err(error) => error.problem.to_owned(),
    }
}

#[test]
fn x_forwarded_is_read_from_the_right() {
    for (addresses, scheme, expected) in [
        ("192.0.2.1", "https", "192.0.2.1 true"),
        ("192.0.2.9, 192.0.2.1:80,10.0.0.2", "HTTP", "192.0.2.1 false"),
        ("unknown, \", ::ffff:192.0.2.1", "https, http", "192.0.2.1 false"),
        ("[2001:db8::1]:80", "http,https", "2001:db8::1 false"),
        ("10.0.0.3, 10.0.0.2", "https,https", "10.0.0.3 true"),
        ("192.0.2.1, unknown", "https", "is malformed"),
        ("192.0.2.1,, 10.0.0.2", "https", "is malformed"),
        ("0.0.0.0", "https", "is malformed"),
        ("", "https", "is malformed"),
        ("192.0.2.1", "on", "is malformed"),
        ("192.0.2.1\nx-forwarded-for: 192.0.2.1", "https", "is repeated"),
        ("192.0.2.1", "https\nx-forwarded-proto: https", "is repeated"),
    ] {
        let lines = format!("x-forwarded-for: {addresses}\nx-forwarded-proto: {scheme}");
        assert_eq!(check("x-forwarded", &lines), expected, "{lines}");
        assert_eq!(check("forwarded", &lines), "is missing");
    }
    assert_eq!(check("x-forwarded", "x-forwarded-for: 192.0.2.1"), "is missing");
}

#[test]
fn forwarded_is_read_from_the_right() {
    for (value, expected) in [
        ("for=192.0.2.1;proto=https", "192.0.2.1 true"),
        (r#"Proto=http; For="[2001:db8::1]";host="a:1";by=_b"#, "2001:db8::1 false"),
        ("for=192.0.2.1;proto=http, for=10.0.0.2;proto=https", "192.0.2.1 false"),
        (r#"for=192.0.2.9;proto=https;a=", for=192.0.2.1;proto=http"#, "192.0.2.1 false"),
        (r#"for=192.0.2.1;host="a,for=192.0.2.9;a=";proto=http"#, "is malformed"),
        (r#"for=192.0.2.1;host="a,for=192.0.2.9;a=\"";proto=http"#, "is malformed"),
        ("for=192.0.2.1;for=192.0.2.9;proto=https", "is malformed"),
        ("for=192.0.2.1;proto=http;proto=https", "is malformed"),
        ("for=192.0.2.9;proto=https, for=_hidden;proto=https", "is malformed"),
        ("for=192.0.2.9;proto=https, for=192.0.2.1", "is malformed"),
    ] {
        let line = format!("forwarded: {value}");
        assert_eq!(check("forwarded", &line), expected, "{value}");
        assert_eq!(check("x-forwarded", &line), "is missing");
    }
}

#[test]
fn the_authority_cannot_add_an_element() {
    let proxies: HttpProxies = "forwarded=10.0.0.0/8".parse().unwrap();
    let check = |uri| proxies.check_host(&Uri::from_static(uri), &HeaderMap::new());
    assert!(check("https://a:1/b,c").is_ok());
    assert!(check("https://a,for=192.0.2.9;proto=https/").is_err());
}

#[test]
fn the_setting_names_one_family_and_its_proxies() {
    for valid in ["", "forwarded=::1", "x-forwarded=10.0.0.0/8, fd00::/8,min-tls=1.2"] {
        assert!(valid.parse::<HttpProxies>().is_ok(), "{valid}");
    }
    for invalid in [
        "10.0.0.0/8",
        "forwarded=",
        "forwarded=min-tls=1.2",
        "forwarded=::1,min-tls=1.1",
        "forwarded=::1,min-tls=1.2,min-tls=1.3",
        "forwarded=::1,x-forwarded=::2",
    ] {
        assert!(invalid.parse::<HttpProxies>().is_err(), "{invalid}");
    }
}
