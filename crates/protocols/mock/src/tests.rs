//! Tests of signed requests, in the documented order of calls.

use aws_lc_rs::hmac;
use bytes::Bytes;
use http::{Request, request::Parts};
use tidegate_authn::{Secret, SigningKey, sigv4::LastSigningKey};
use tidegate_base::UnixMillis;
use tidegate_gateway_protocol::{
    Error, ErrorKind, Scope,
    signature::{self, Authentication, Destination, Parsed, UpstreamKey},
};

use crate::services::{Services, Step};

/// 2013-05-24T00:00:00Z.
const NOW: UnixMillis = UnixMillis(1_369_353_600_000);
const REGION: &str = "us-east-1";
const ALLOWED_QUEUE: &str = "arn:aws:sqs:us-east-1:123456789012:mine";

fn sign(secret: &str, service: &str, request: Request<Bytes>) -> (Parts, Bytes) {
    let (secret, body) = (Secret::new(secret.into()), request.body().clone());
    let key = UpstreamKey { access_key_id: "key".into(), secret, session_token: None };
    let destination = Destination { host: "mock", region: REGION, service };
    let signed = key.sign(request, destination, NOW, &LastSigningKey::default()).unwrap();
    (signed.into_parts().0, body)
}

/// Passes a request through a gateway that expects a signature with `secret`.
fn proxy(secret: &str, (head, body): &(Parts, Bytes)) -> Result<(Parts, Bytes), Error> {
    let Parsed { authentication, head } = signature::parse(head, NOW)?;
    let Authentication::NeedsBody(pending) = authentication else { panic!("read as S3") };
    let signature = pending.with_body(body);
    let (service, signed) = (&signature.credential.service, &signature.signed);
    let key = SigningKey::derive_bytes(&Secret::new(secret.into()), "20130524", REGION, service);
    let key = hmac::Key::new(hmac::HMAC_SHA256, &key);
    hmac::verify(&key, signed.string_to_sign.as_bytes(), &signed.signature).unwrap();

    let scope = Scope { partition: "aws", region: REGION, account: "123456789012" };
    let step = Services::default().parse(service, &head, body)?.resolve(scope)?;
    let Step::Ready(plan) = step else { panic!("unexpected look-up") };
    if plan.permissions.iter().any(|permission| permission.resource != ALLOWED_QUEUE) {
        return Err(Error::new(ErrorKind::AccessDenied, ""));
    }
    Ok(sign("upstream", service, plan.request))
}

#[test]
fn a_signature_reaches_only_its_own_service_and_resources() {
    use ErrorKind::{AccessDenied, InvalidRequest};
    let purge = || Request::post("/").header("x-amz-target", "AmazonSQS.PurgeQueue");
    for (service, head, body, expected) in [
        ("sqs", purge(), r#"{"QueueUrl":"mine"}"#, None),
        ("sqs", purge(), r#"{"QueueUrl":"other"}"#, Some(AccessDenied)),
        ("sqs", Request::put("/examplebucket/chunkObject.txt"), "data", Some(InvalidRequest)),
        ("dynamodb", purge(), r#"{"QueueUrl":"mine"}"#, Some(AccessDenied)),
    ] {
        let signed = sign("client", service, head.body(Bytes::from(body)).unwrap());
        let result = proxy("client", &signed);
        assert_eq!(result.as_ref().err().map(|error| error.kind), expected, "{service} {body}");
        if let Ok(sent) = result {
            assert_eq!(proxy("upstream", &sent).unwrap().1, body.as_bytes());
        }
    }
}
