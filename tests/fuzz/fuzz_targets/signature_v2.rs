//! Fuzzes presigned URLs with Signature Version 2. The string to sign must determine the request.

#![no_main]

use libfuzzer_sys::fuzz_target;
use tidegate_authn::sigv4::SignatureKind;
use tidegate_gateway_protocol::{
    s3::{Head, Profile, parse_version_2},
    signature::{self, Authentication},
};
use tidegate_policy::UnixMillis;

/// 2013-05-24T00:00:00Z, the time in the seeds.
const NOW: UnixMillis = UnixMillis(1_369_353_600_000);
const WEEK_MILLIS: u64 = 7 * 24 * 3_600_000;

/// Parses a request, and returns its string to sign and its meaning.
fn parse(method: &str, uri: &str, headers: &[(&str, &str)]) -> Option<(String, Head)> {
    let mut request = http::Request::builder().method(method).uri(uri);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let (raw, domains) = (request.body(()).ok()?.into_parts().0, ["s3.test".to_owned()]);
    if !signature::is_version_2(&raw) {
        return None;
    }
    assert!(signature::parse(&raw, NOW).is_err(), "accepted without the option");
    let parsed = parse_version_2(&raw, &domains, "us-east-1", NOW).ok()?;
    let Authentication::S3(signature) = parsed.authentication else { panic!("not for S3") };
    let text = signature.signed.string_to_sign;
    let expires_at = SignatureKind::UrlV2.signed_expiration(&text).unwrap();
    assert_eq!(signature.credential.expires_at, Some(expires_at));
    assert!((NOW.0..=NOW.0 + WEEK_MILLIS).contains(&expires_at.0));
    assert_eq!(SignatureKind::FormV2.signed_expiration(&text), None);
    Some((text, Head::parse(&parsed.head, &domains, Profile::Moto).ok()?))
}

fuzz_target!(|data: &[u8]| {
    // The method and URI, and one line per header.
    let Ok(input) = std::str::from_utf8(data) else { return };
    let mut lines = input.lines();
    let Some((method, uri)) = lines.next().and_then(|line| line.split_once(' ')) else { return };
    // As with Version 4, other standard headers need no signature.
    let is_signed = |(name, _): &(&str, &str)| {
        name.starts_with("x-amz-") || ["host", "content-type", "content-md5"].contains(name)
    };
    let headers: Vec<_> = lines.filter_map(|l| l.split_once(": ")).filter(is_signed).collect();
    let Some((text, head)) = parse(method, uri, &headers) else { return };
    // This is the one parameter that has an effect without being signed.
    if format!("{head:?}").contains("encoding-type") {
        return;
    }

    // Removing a parameter or a header changes either the string to sign or nothing.
    let check = |uri: &str, headers: &[(&str, &str)]| {
        if let Some((other_text, other)) = parse(method, uri, headers) {
            assert!(other_text != text || other == head, "{head:?} and {other:?} share {text:?}");
        }
    };
    let Some((path, query)) = uri.split_once('?') else { return };
    let pairs: Vec<_> = query.split('&').collect();
    for index in 0..pairs.len() {
        let mut rest = pairs.clone();
        rest.remove(index);
        check(&format!("{path}?{}", rest.join("&")), &headers);
    }
    for index in 0..headers.len() {
        let mut rest = headers.clone();
        rest.remove(index);
        check(uri, &rest);
    }
    // So does merging two parameters into one value.
    for (index, _) in uri.match_indices('&') {
        check(&format!("{}%26{}", &uri[..index], &uri[index + 1..]), &headers);
    }
});
