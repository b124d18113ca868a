//! Compares the cost of verifying a Query protocol request with the cost of signing it with
//! `aws-sigv4`. Run with `cargo bench -p tidegate-authn --bench signature`.

#![allow(clippy::expect_used, missing_docs, reason = "a benchmark should panic on invalid input")]

use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use aws_sigv4::{
    http_request::{SignableBody, SignableRequest, SigningSettings, sign},
    sign::v4,
};
use tidegate_authn::{HttpRequest, RequestSignature, Secret, SigningKey};
use tidegate_base::UnixMillis;

const NOW: UnixMillis = UnixMillis(1_795_467_600_000);
const BODY: &[u8] = b"Action=GetUser&Version=2010-05-08&UserName=ada";
const SECRET: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
const HEADERS: [(&str, &str); 2] = [
    ("host", "127.0.0.1:7701"),
    ("content-type", "application/x-www-form-urlencoded; charset=utf-8"),
];

fn main() {
    divan::main();
}

/// Returns the request's headers after signing with `aws-sigv4`.
fn signed_headers() -> Vec<(String, String)> {
    let identity = Credentials::new("AKIAEXAMPLE", SECRET, None, None, "bench").into();
    let params = v4::SigningParams::builder()
        .identity(&identity)
        .region("us-east-1")
        .name("iam")
        .time(SystemTime::UNIX_EPOCH + Duration::from_millis(NOW.0))
        .settings(SigningSettings::default())
        .build()
        .expect("all signing parameters are set")
        .into();
    let body = SignableBody::Bytes(BODY);
    let request =
        SignableRequest::new("POST", "https://127.0.0.1:7701/", HEADERS.into_iter(), body)
            .expect("the request can be signed");
    let (instructions, _) = sign(request, &params).expect("signing succeeds").into_parts();
    let added = instructions.headers().map(|(n, v)| (n.to_owned(), v.to_owned()));
    let own = HEADERS.into_iter().map(|(n, v)| (n.to_owned(), v.to_owned()));
    own.chain(added).collect()
}

/// Baseline: `aws-sigv4`, which derives the signing key for every request.
#[divan::bench]
fn sign_with_aws_sigv4() -> usize {
    signed_headers().len()
}

fn verify(headers: &[(String, String)], key: Option<&SigningKey>) {
    let header = |name: &str| headers.iter().find(|(n, _)| n == name).map(|(_, v)| v.clone());
    let request = HttpRequest { method: "POST", path: "/", query: "", header: &header, body: BODY };
    let presented = RequestSignature::parse_http(&request).expect("the signature parses");
    let derive = || SigningKey::derive(&Secret::new(SECRET.to_owned()), &presented);
    let derived = key.is_none().then(derive);
    let key = key.or(derived.as_ref()).expect("the key is cached or derived");
    presented.verify_http(key, &request, NOW).expect("the signature is valid");
}

/// The first request of the day with an access key.
#[divan::bench]
fn verify_with_key_derivation(bencher: divan::Bencher<'_, '_>) {
    let headers = signed_headers();
    bencher.bench_local(|| verify(&headers, None));
}

/// Later requests, with the signing key cached.
#[divan::bench]
fn verify_with_cached_key(bencher: divan::Bencher<'_, '_>) {
    let headers = signed_headers();
    let key = SigningKey::new(&Secret::new(SECRET.to_owned()), "20261123", "us-east-1", "iam");
    bencher.bench_local(|| verify(&headers, Some(&key)));
}
