//! Tests of the proxy's settings, and of the destinations that use it.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;
use crate::platform::TokioPlatform;

fn config(hosts: &[&str]) -> ProxyConfig {
    ProxyConfig {
        url: Some("http://ada:s3cret@[::1]:3128".to_owned().try_into().unwrap()),
        hosts: hosts.iter().map(|host| (*host).to_owned().try_into().unwrap()).collect(),
    }
}

#[test]
fn rejects_ambiguous_settings() {
    for url in [
        "",
        "proxy:3128",
        "http://proxy",
        "http://:3128",
        "https://proxy:3128",
        "http://ada:12/34@proxy:3128",
        "http://ada:12#34@proxy:3128",
        "http://ada:12@34@proxy:3128",
    ] {
        assert!(ProxyUrl::try_from(url.to_owned()).is_err(), "{url}");
    }
    for host in ["", "*", "*.", "*example.com", "a.*.com", "10.0.0.1", "*.1", "a.com:443"] {
        assert!(HostPattern::try_from(host.to_owned()).is_err(), "{host}");
    }
}

#[test]
fn hides_credentials() {
    let mut url = config(&[]).url.unwrap();
    assert_eq!(format!("{url:?}"), "http://[::1]:3128");
    url.hide_credentials("hidden");
    assert_eq!(String::from(url), "http://hidden@[::1]:3128");
}

#[tokio::test]
async fn serves_listed_names_and_public_addresses() {
    let config = config(&["login.example.com", "*.Corp.example"]);
    for (host, expected) in [
        ("LOGIN.example.com", true),
        ("a.b.corp.example", true),
        ("a.login.example.com", false),
        ("corp.example", false),
        ("evilcorp.example", false),
        ("127.0.0.1;.corp.example", false),
    ] {
        assert_eq!(config.for_name(host).is_some(), expected, "{host}");
    }
    for (host, expected) in [("1.1.1.1", true), ("10.0.0.1", false), ("[::1]", false)] {
        let proxy = config.for_operator(host, &TokioPlatform::new()).await;
        assert_eq!(proxy.is_some(), expected, "{host}");
    }
}

#[tokio::test]
async fn names_an_ipv6_target_in_brackets_and_hides_the_response() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = ProxyUrl::try_from(format!("http://{}", listener.local_addr().unwrap())).unwrap();
    let proxy = tokio::spawn(async move {
        let mut stream = listener.accept().await.unwrap().0;
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            request.push(stream.read_u8().await.unwrap());
        }
        stream.write_all(b"HTTP/1.1 403 Internal rule\r\n\r\n").await.unwrap();
        request
    });
    let platform: Arc<dyn Platform> = Arc::new(TokioPlatform::new());
    let error = url.tunnel(&platform, "[2606:4700::1]:443").await.err().unwrap().to_string();
    assert!(error.contains("the proxy") && !error.contains("rule"), "{error}");
    assert!(proxy.await.unwrap().starts_with(b"CONNECT [2606:4700::1]:443 HTTP/1.1\r\n"));
}
