//! Tests against AWS's examples and recorded uploads: split, truncated and modified.

use http::HeaderMap;
use proptest::prelude::*;
use tidegate_authn::payload_hash;

use super::*;
use crate::{
    signature::{self, Authentication},
    signed_requests::{SECRET, Sample, head, is_valid, published_uploads, recorded, sign},
};

/// The upstream's view of an upload.
#[derive(Debug, Default)]
struct Outcome {
    framing: Option<Framing>,
    data: Vec<u8>,
    batches: Vec<usize>,
    error: Option<ErrorKind>,
}

fn prepare(sample: &Sample) -> (Parts, Option<SignedString>) {
    let parsed = signature::parse(&head(&sample.head), sample.time()).unwrap();
    let Authentication::S3(signature) = parsed.authentication else { panic!("not S3") };
    (parsed.head, Some(signature.signed))
}

/// Decodes a body in pieces, and checks that the upstream's request is complete only on success.
fn run((head, seed): &(Parts, Option<SignedString>), body: &[u8], sizes: &[usize]) -> Outcome {
    let mut decoder = Decoder::new(head, seed.as_ref()).unwrap();
    let (mut rest, mut input) = (Bytes::copy_from_slice(body), Bytes::new());
    let (mut sizes, mut is_end, mut out) = (sizes.iter().cycle(), false, Outcome::default());
    while out.error.is_none() {
        match decoder.step(&mut input, is_end) {
            Ok(Step::NeedInput) => {
                is_end = rest.is_empty();
                input = rest.split_to(rest.len().min(*sizes.next().unwrap()));
            }
            Ok(Step::Verify(batch)) => {
                out.batches.push(batch.signatures().count());
                if batch.signatures().all(|signed| is_valid(SECRET, &signed)) {
                    decoder.confirm(batch);
                }
            }
            Ok(Step::Start(framing)) => assert!(out.framing.replace(framing).is_none()),
            Ok(Step::Data(data)) => {
                assert!(out.framing.is_some());
                out.data.extend_from_slice(&data);
            }
            Ok(Step::Done(_)) => break,
            Err(error) => {
                assert_eq!(decoder.step(&mut Bytes::new(), true).unwrap_err(), error);
                out.error = Some(error.kind);
            }
        }
    }
    let is_complete =
        out.framing.as_ref().is_some_and(|f| out.data.len() as u64 >= f.content_length());
    assert_eq!(is_complete, out.error.is_none());
    out
}

fn uploads() -> Vec<Sample> {
    recorded()
        .into_iter()
        .filter(|s| s.head.starts_with("PUT"))
        .chain(published_uploads())
        .collect()
}

#[test]
fn decodes_published_and_recorded_uploads() {
    assert_eq!(uploads().len(), 18);
    for sample in uploads() {
        for size in [if sample.body.len() < 1000 { 1 } else { 61 }, usize::MAX] {
            let out = run(&prepare(&sample), &sample.body, &[size]);
            assert_eq!(out.error, None, "{}", sample.name);
            match sample.name.split(' ').next().unwrap() {
                "published" => assert_eq!(out.data, vec![b'a'; 66_560]),
                // The content is random. The decoder has compared it with `content-md5`.
                "restic" => assert_eq!(out.batches, [2]),
                _ => assert!(out.data.is_empty() || out.data == b"0123456789".repeat(4)),
            }
        }
    }
}

#[test]
fn rejects_every_modified_truncated_or_extended_body() {
    for sample in uploads() {
        let (request, body) = (prepare(&sample), &sample.body);
        let fails = |body: &[u8]| run(&request, body, &[4099]).error.is_some();
        assert!(fails(&[body, &b"x"[..]].concat()), "{}", sample.name);
        // Presigned uploads have no hash or checksum.
        let is_protected = !sample.head.contains("X-Amz-Signature");
        // Within a long run of equal bytes, only the ends are tested.
        let is_in_run = |i: usize| i > 0 && body.get(i - 1..i + 2) == Some(b"aaa");
        for index in (0..body.len()).filter(|index| !is_in_run(*index)) {
            let mut modified = body.clone();
            modified[index] ^= 1;
            assert_eq!(fails(&modified), is_protected, "{}: byte {index}", sample.name);
            assert!(fails(&body[..index]), "{}: length {index}", sample.name);
        }
    }
}

#[test]
fn does_not_start_an_unverified_empty_body() {
    for (header, expected) in [
        (format!("x-amz-content-sha256: {}", payload_hash(b"x")), ErrorKind::ContentHashMismatch),
        ("x-amz-checksum-crc32: AAAAAQ==".into(), ErrorKind::BadDigest),
        ("content-md5: nwrgOA7Sfb9rhShD0u7OHw==".into(), ErrorKind::BadDigest),
    ] {
        let out = run(&(head(&format!("PUT /b/k\n{header}")), None), b"", &[1]);
        assert_eq!((out.error, out.framing.is_some()), (Some(expected), false));
    }
    let (request, mut body) = signed_upload(&[]);
    assert_eq!(run(&request, &body, &[1]).error, None);
    body[20] = if body[20] == b'0' { b'1' } else { b'0' };
    let out = run(&request, &body, &[1]);
    assert_eq!((out.error, out.framing.is_some()), (Some(ErrorKind::SignatureDoesNotMatch), false));
}

/// Returns a request and a body with signed chunks of the given sizes.
fn signed_upload(sizes: &[usize]) -> ((Parts, Option<SignedString>), Vec<u8>) {
    let (mut head, seed) = prepare(&published_uploads()[0]);
    head.headers.insert("x-amz-decoded-content-length", sizes.iter().sum::<usize>().into());
    let (mut previous, mut body) = (hex::encode(&seed.as_ref().unwrap().signature), Vec::new());
    for size in sizes.iter().chain(&[0]) {
        let data = vec![b'x'; *size];
        let text = format!(
            "AWS4-HMAC-SHA256-PAYLOAD\n20130524T000000Z\n20130524/us-east-1/s3/aws4_request\n\
             {previous}\n{}\n{}",
            payload_hash(b""),
            payload_hash(&data)
        );
        previous = hex::encode(sign(SECRET, &text));
        let header = format!("{size:x};chunk-signature={previous}\r\n");
        body.extend_from_slice(&[header.as_bytes(), &data, b"\r\n"].concat());
    }
    ((head, seed), body)
}

#[test]
fn verifies_long_bodies_in_bounded_batches() {
    let (request, mut body) = signed_upload(&[8192; BATCH_CHUNKS_MAX + 1]);
    let out = run(&request, &body, &[usize::MAX]);
    assert_eq!((out.error, out.batches), (None, vec![BATCH_CHUNKS_MAX, 2]));
    body[100] ^= 1;
    let out = run(&request, &body, &[usize::MAX]);
    assert_eq!((out.error, out.batches.len()), (Some(ErrorKind::SignatureDoesNotMatch), 1));

    let (request, body) = signed_upload(&[8191, 1]);
    let expected = ErrorKind::Service(403, "InvalidChunkSizeError");
    assert_eq!(run(&request, &body, &[usize::MAX]).error, Some(expected));
}

const UNSIGNED_CHUNKS: &str = "PUT /b/k\nx-amz-content-sha256: STREAMING-UNSIGNED-PAYLOAD-TRAILER\n\
    x-amz-trailer: x-amz-checksum-crc32\nx-amz-decoded-content-length: 9\n\
    content-encoding: gzip, aws-chunked\ntransfer-encoding: chunked\n\
    x-amz-sdk-checksum-algorithm: CRC32";

#[test]
fn parses_chunks_and_trailers_strictly() {
    let body = "4\r\n1234\r\n5\r\n56789\r\n0\r\nx-amz-checksum-crc32:y/Q5Jg==\r\n\r\n";
    for (from, to, is_accepted) in [
        ("", "", true),
        ("==\r\n", "==\n\r\n", true),
        ("4\r", "+4\r", false),
        ("4\r", "4;a=b\r", false),
        ("4\r", "ffffffffffffffff\r", false),
        ("==\r\n", "==\r\nx-amz-acl:public-read\r\n", false),
        ("==\r\n", &format!("=={}", "\r\n".repeat(300)), false),
        ("x-amz-checksum-crc32:y/Q5Jg==\r\n", "", false),
    ] {
        let out = run(&(head(UNSIGNED_CHUNKS), None), body.replacen(from, to, 1).as_bytes(), &[3]);
        assert_eq!(out.error.is_none(), is_accepted, "{to:?}");
    }
}

#[test]
fn describes_the_decoded_body() {
    let check = |text: &str, body: &[u8], expected: &str| {
        let request = (head(text), None);
        let mut headers = HeaderMap::new();
        run(&request, body, &[9]).framing.unwrap().apply(&mut headers);
        assert_eq!(headers, head(&format!("PUT /\n{expected}")).headers);
    };
    let unsigned = "x-amz-content-sha256: UNSIGNED-PAYLOAD";
    let body = b"9\r\n123456789\r\n0\r\nx-amz-checksum-crc32:y/Q5Jg==\r\n\r\n";
    check(UNSIGNED_CHUNKS, body, &format!("content-length: 9\n{unsigned}"));
    let hashed = format!("content-length: 1\nx-amz-content-sha256: {}", payload_hash(b"x"));
    check(&format!("PUT /b/k\n{hashed}"), b"x", &hashed);
    // This checksum is the assembled object's, so it is not compared.
    let completion = format!("{hashed}\nx-amz-checksum-crc32: y/Q5Jg==");
    check(&format!("POST /b/k?uploadId=1\n{completion}"), b"x", &hashed);
}

#[test]
fn rejects_contradictory_headers() {
    let plain = "PUT /b/k\ncontent-length: 1";
    for (base, from, to, expected) in [
        (UNSIGNED_CHUNKS, "UNSIGNED", "AWS4-HMAC-SHA256", "requires Signature Version 4"),
        (UNSIGNED_CHUNKS, "UNSIGNED", "AWS4-ECDSA-P256-SHA256", "not supported"),
        (UNSIGNED_CHUNKS, "x-amz-trailer", "a", "contradict"),
        (UNSIGNED_CHUNKS, "x-amz-checksum-crc32", "x-amz-acl", "not supported"),
        (UNSIGNED_CHUNKS, "\n", "\nx-amz-checksum-crc32: a\n", "more than one"),
        (UNSIGNED_CHUNKS, "x-amz-decoded-", "", "is required"),
        (UNSIGNED_CHUNKS, ": 9", ": +9", "not a number"),
        (plain, "\n", "\ncontent-encoding: AWS-chunked\n", "requires a streaming"),
        (plain, "\n", "\nx-amz-trailer: x-amz-checksum-crc32\n", "contradict"),
        (plain, "\n", "\ncontent-length: 2\n", "repeated"),
        (plain, "content-length", "transfer-encoding", "is required"),
    ] {
        let error = Decoder::new(&head(&base.replacen(from, to, 1)), None).unwrap_err();
        assert!(error.message.contains(expected), "{to}: {error}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn result_does_not_depend_on_how_the_body_is_split(
        sample in prop::sample::select(uploads()),
        sizes in prop::collection::vec(1..120_usize, 1..8),
    ) {
        let request = prepare(&sample);
        let whole = run(&request, &sample.body, &[usize::MAX]);
        let split = run(&request, &sample.body, &sizes);
        prop_assert_eq!((split.error, split.data), (None, whole.data));
    }
}
