//! Fuzzes browser uploads. A form must have one meaning, and must stay within its policy.

#![no_main]

use base64::{Engine as _, engine::general_purpose::STANDARD};
use libfuzzer_sys::fuzz_target;
use tidegate_gateway_protocol::s3::{
    Head, Operation, Profile,
    form::{Reader, Upload},
};
use tidegate_policy::UnixMillis;

/// 2013-05-24T00:00:00Z, the time in the seeds.
const NOW: UnixMillis = UnixMillis(1_369_353_600_000);
const POLICY: &str = r#"{"expiration": "2013-05-25T00:00:00Z", "conditions": [
    {"bucket": "bucket"}, ["starts-with", "$key", "up/"], ["content-length-range", 1, 64],
    ["starts-with", "$Content-Type", "image/"]]}"#;

/// Returns the upload and its file, if the form is accepted in pieces of `size` bytes.
fn read(body: &[u8], size: usize) -> Option<(Upload, Vec<u8>)> {
    let request = http::Request::post("/bucket")
        .header("host", "localhost")
        .header("content-type", "multipart/form-data; boundary=X");
    let head = request.body(()).unwrap().into_parts().0;
    let (mut reader, mut pieces) = (Reader::new(&head, &[]).unwrap().unwrap(), body.chunks(size));
    while !reader.push(pieces.next()?).ok()? {}
    let mut upload = reader.finish(Some("us-east-1"), NOW).ok()?;
    let mut file = upload.file.push(&[]).ok()?.to_vec();
    for piece in pieces {
        file.extend_from_slice(&upload.file.push(piece).ok()?);
    }
    assert_eq!(upload.file.finish().ok()?, file.len() as u64);
    Some((upload, file))
}

/// Checks the invariants of every form, and returns the request, its file and its content type.
fn check(body: &[u8], size: usize) -> Option<(Head, Vec<u8>, Vec<String>)> {
    let (whole, split) = (read(body, usize::MAX), read(body, size));
    assert_eq!(whole.is_some(), split.is_some());
    let ((upload, file), (other, other_file)) = (whole?, split?);
    assert_eq!((&upload.head.uri, &upload.head.headers), (&other.head.uri, &other.head.headers));
    assert_eq!(file, other_file);
    assert!(!file.windows(5).any(|window| window == b"\r\n--X"));
    let response = upload.reply.response("http://localhost", http::HeaderMap::new());
    assert!(matches!(response.status().as_u16(), 200 | 201 | 204 | 303));
    let head = Head::parse(&upload.head, &[], Profile::Moto).ok()?;
    assert_eq!((head.operation(), head.bucket()), (Operation::PutObject, Some("bucket")));
    let text = |(name, value): (&http::HeaderName, &http::HeaderValue)| {
        format!("{name}: {}", String::from_utf8_lossy(value.as_bytes()).trim_ascii_start())
    };
    Some((head, file, upload.head.headers.iter().map(text).collect()))
}

fuzz_target!(|data: &[u8]| {
    let Some((&size, body)) = data.split_first() else { return };
    let size = usize::from(size) + 1;
    check(body, size);

    // The same form, after the fields of a signed policy.
    let (policy, signature) = (STANDARD.encode(POLICY), STANDARD.encode([0; 20]));
    let mut signed = Vec::new();
    for (name, value) in [("AWSAccessKeyId", "A"), ("policy", &*policy), ("signature", &*signature)]
    {
        let part = format!("--X\r\nContent-Disposition: form-data; name={name}\r\n\r\n{value}\r\n");
        signed.extend_from_slice(part.as_bytes());
    }
    signed.extend_from_slice(body);
    let Some((upload, _)) = read(&signed, size) else { return };
    // If the input extends the last field, its signature differs, but the policy cannot.
    assert_eq!(upload.signature.unwrap().signed.string_to_sign, policy);
    let Some((head, file, headers)) = check(&signed, size) else { return };
    assert!(head.key().unwrap().starts_with("up/") && (1..=64).contains(&file.len()));
    let is_allowed = |h: &String| h == "host: localhost" || h.starts_with("content-type: image/");
    assert!(headers.len() == 2 && headers.iter().all(is_allowed), "{headers:?}");
});
