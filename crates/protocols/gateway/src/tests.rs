//! Tests of the modules together, in the documented order of calls.

use bytes::Bytes;
use http::{Request, request::Parts};
use tidegate_authn::{Secret, sigv4::LastSigningKey};
use tidegate_base::UnixMillis;

use crate::{
    Error, ErrorKind, Permission, UpstreamBody,
    payload::{Decoder, Step},
    s3::{self, Outcome, Profile},
    signature::{self, Authentication, Destination, Parsed, Signature, UpstreamKey},
    signed_requests::{SECRET, head, is_valid, published_uploads},
};

/// 2013-05-24T00:00:00Z, the time of the published uploads.
const NOW: UnixMillis = UnixMillis(1_369_353_600_000);
const REGION: &str = "us-east-1";
const UPSTREAM_SECRET: &str = "upstream";

fn sign(secret: &str, service: &str, request: Request<impl Into<UpstreamBody>>) -> Parts {
    let secret = Secret::new(secret.into());
    let key = UpstreamKey { access_key_id: "key".into(), secret, session_token: None };
    let destination = Destination { host: "store", region: REGION, service };
    key.sign(request, destination, NOW, &LastSigningKey::default()).unwrap().into_parts().0
}

fn require(is_met: bool, kind: ErrorKind) -> Result<(), Error> {
    if is_met { Ok(()) } else { Err(Error::new(kind, "")) }
}

fn verify(secret: &str, signature: &Signature) -> Result<(), Error> {
    require(is_valid(secret, &signature.signed), ErrorKind::SignatureDoesNotMatch)
}

fn is_allowed(permission: &Permission) -> bool {
    permission.resource == "arn:aws:s3:::examplebucket/chunkObject.txt"
}

/// Passes an upload through a gateway that expects a signature with `secret`.
fn proxy(secret: &str, head: &Parts, body: &[u8]) -> Result<(Parts, Vec<u8>), Error> {
    let Parsed { authentication, head } = signature::parse(head, NOW)?;
    let body = Bytes::copy_from_slice(body);
    match authentication {
        Authentication::Anonymous => Err(Error::new(ErrorKind::MissingAuthentication, "")),
        Authentication::S3(signature) => upload(secret, &signature, &head, body),
        Authentication::NeedsBody(_) => Err(Error::new(ErrorKind::InvalidRequest, "not for S3")),
    }
}

fn upload(
    secret: &str,
    signature: &Signature,
    head: &Parts,
    mut body: Bytes,
) -> Result<(Parts, Vec<u8>), Error> {
    let parsed = s3::Head::parse(head, &[], Profile::Garage)?;
    let mut decoder = Decoder::new(head, Some(&signature.signed))?;
    let request = parsed.into_request(&Bytes::new(), "aws", NOW)?;
    verify(secret, signature)?;
    let Outcome::Forward(forward) = request.authorize(is_allowed) else {
        return Err(Error::new(ErrorKind::AccessDenied, ""));
    };
    let (mut sent_head, mut sent) = (None, Vec::new());
    loop {
        match decoder.step(&mut body, true)? {
            Step::NeedInput => panic!("the input has ended"),
            Step::Verify(batch) => {
                if batch.signatures().all(|signed| is_valid(secret, &signed)) {
                    decoder.confirm(batch);
                }
            }
            Step::Start(framing) => {
                let mut request = forward.upstream_request()?;
                framing.apply(request.headers_mut());
                sent_head = Some(sign(UPSTREAM_SECRET, "s3", request));
            }
            Step::Data(data) => sent.extend_from_slice(&data),
            Step::Done(_) => return Ok((sent_head.unwrap(), sent)),
        }
    }
}

#[test]
fn chunked_uploads_reach_the_upstream_decoded_and_signed() {
    for mut sample in published_uploads() {
        let (sent_head, sent) = proxy(SECRET, &head(&sample.head), &sample.body).unwrap();
        assert_eq!(sent, vec![b'a'; 66_560]);
        let mut names: Vec<_> = sent_head.headers.keys().map(http::HeaderName::as_str).collect();
        names.sort_unstable();
        let expected = "authorization content-length host x-amz-content-sha256 x-amz-date \
            x-amz-storage-class";
        assert_eq!(names.join(" "), expected);
        assert_eq!(sent_head.headers["host"], "store");
        assert_eq!(proxy(UPSTREAM_SECRET, &sent_head, &sent).unwrap().1, sent);

        sample.body[1000] = b'b';
        assert!(proxy(SECRET, &head(&sample.head), &sample.body).is_err());
    }
}

#[test]
fn a_signature_reaches_only_its_own_service_and_resources() {
    use ErrorKind::{AccessDenied, InvalidRequest, NotImplemented};
    let purge = "POST /\nx-amz-target: AmazonSQS.PurgeQueue";
    let put = "PUT /examplebucket/chunkObject.txt";
    for (service, text, body, expected) in [
        ("s3", put, "data", None),
        ("s3", "PUT /examplebucket/other", "data", Some(AccessDenied)),
        ("s3", &format!("{put}?x-amz-copy-source=other/key"), "", Some(AccessDenied)),
        ("s3", purge, r#"{"QueueUrl":"mine"}"#, Some(NotImplemented)),
        ("sqs", put, "data", Some(InvalidRequest)),
    ] {
        let signed = sign(SECRET, service, Request::from_parts(head(text), Bytes::from(body)));
        let result = proxy(SECRET, &signed, body.as_bytes());
        assert_eq!(result.as_ref().err().map(|error| error.kind), expected, "{service} {text}");
        if let Ok((sent_head, sent)) = result {
            assert_eq!(proxy(UPSTREAM_SECRET, &sent_head, &sent).unwrap().1, body.as_bytes());
        }
    }
}
