//! Fuzzes the gateway's S3 parser. A rebuilt request must need only the actions and resources that
//! were authorized, and must rebuild to itself.

#![no_main]

use http::request::Parts;
use libfuzzer_sys::fuzz_target;
use tidegate_gateway_protocol::{
    Error, UpstreamBody,
    s3::{Head, Operation, Outcome, Profile, Request, encode_error},
};
use tidegate_policy::UnixMillis;

/// Parses a request line, followed by one `name:value` header per line.
fn parts(head: &str) -> Option<Parts> {
    let mut lines = head.lines();
    let (method, target) = lines.next()?.split_once(' ')?;
    let mut request = http::Request::builder().method(method).uri(target);
    for (name, value) in lines.filter_map(|line| line.split_once(':')) {
        request = request.header(name, value);
    }
    Some(request.body(()).ok()?.into_parts().0)
}

fn parse(parts: &Parts, body: Vec<u8>, profile: Profile) -> Result<Request, Error> {
    let head = Head::parse(parts, &["s3.test".into()], profile)?;
    head.into_request(&body.into(), "aws", UnixMillis(0))
}

fn rebuild(request: Request) -> Option<(Parts, Vec<u8>)> {
    let Outcome::Forward(forward) = request.authorize(|_| true) else { return None };
    let (mut parts, body) = forward.upstream_request().expect("it can be rebuilt").into_parts();
    parts.headers.insert("host", http::HeaderValue::from_static("upstream"));
    Some((parts, if let UpstreamBody::Full(body) = body { body.to_vec() } else { Vec::new() }))
}

fuzz_target!(|data: &[u8]| {
    let Some((selector, data)) = data.split_first() else { return };
    let profile = Profile::ALL[usize::from(*selector) % Profile::ALL.len()];
    let text = String::from_utf8_lossy(data);
    let (head, body) = text.split_once("\n\n").unwrap_or((&*text, ""));
    let Some(original) = parts(head) else { return };
    let request = match parse(&original, body.into(), profile) {
        Ok(request) => request,
        Err(error) => {
            let body = encode_error(&error, "id").body;
            roxmltree::Document::parse(str::from_utf8(&body).expect("UTF-8")).expect("valid XML");
            return;
        }
    };
    // Garage has no versions, so this is forwarded as `ListObjects`, which is another action.
    if (profile, request.head().operation()) == (Profile::Garage, Operation::ListObjectVersions) {
        return;
    }
    let Some((first, body)) = rebuild(request.clone()) else { return };
    let reparsed = parse(&first, body.clone(), profile).expect("a rebuilt request is valid");
    for needed in reparsed.permissions() {
        let mut authorized = request.permissions();
        assert!(authorized.any(|p| p.action == needed.action && p.resource == needed.resource));
    }
    let (second, second_body) = rebuild(reparsed).expect("it is forwarded again");
    assert_eq!((first.uri, first.headers, body), (second.uri, second.headers, second_body));
});
