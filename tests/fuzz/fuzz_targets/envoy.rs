//! Fuzzes Envoy's external authorization requests. An independent URL parser must find the same
//! segments in an accepted path, and no path may change the account or the fields of a resource.

#![no_main]

use libfuzzer_sys::fuzz_target;
use tidegate_api::ops::proxies::envoy::{RequestPath, Route};
use tidegate_base::{AccountId, percent_decode};
use tidegate_frontend::grpc::decode_check_request;
use url::Url;

/// Encodes a length-delimited protobuf field whose tag is below 16.
fn field(tag: u8, value: &[u8]) -> Vec<u8> {
    let mut encoded = vec![(tag << 3) | 2];
    prost::encode_length_delimiter(value.len(), &mut encoded).expect("a vector grows");
    encoded.extend_from_slice(value);
    encoded
}

/// Sends `bytes` as the path and as a header. Envoy can be configured to forward a request after an
/// error, so nothing that a client controls may make the message undecodable.
fn check_client_bytes(bytes: &[u8]) {
    let header = [field(1, bytes), field(2, bytes)].concat();
    let http = [field(3, &header), field(4, bytes), field(6, bytes)].concat();
    let message = field(1, &field(4, &field(2, &http)));
    let request = decode_check_request(&message).expect("a client cannot cause an error");
    let text = String::from_utf8_lossy(bytes).into_owned();
    assert_eq!(request.target, text);
    assert_eq!(request.headers.get(&text.to_ascii_lowercase()), Some(&text));
    assert!(request.settings.is_empty() && request.address.is_none() && !request.is_secure);
}

/// Checks that an upstream that normalizes paths serves the one that was authorized.
fn check_path(target: &str, path: &RequestPath) {
    let url = Url::parse(&format!("http://upstream{target}")).expect("the target is valid");
    assert_eq!(url.host_str(), Some("upstream"));
    let segments = url.path_segments().expect("an HTTP URL has a path");
    let decoded: Option<Vec<String>> = segments.map(percent_decode).collect();
    assert_eq!(decoded.as_ref(), Some(&path.0), "{target}");
    assert!(path.0.iter().all(|segment| !segment.contains(['/', '\\', '%', ';'])), "{target}");
}

fuzz_target!(|data: &[u8]| {
    check_client_bytes(data);

    // The input is a `CheckRequest` without its gRPC frame.
    let Ok(request) = decode_check_request(data) else { return };
    let route = Route::parse(&request.settings);
    let Ok(path) = RequestPath::parse(&request.target) else { return };
    check_path(&request.target, &path);
    let Ok(route) = route else { return };
    let Some(resource) = route.resource(&path) else { return };
    assert_eq!(AccountId::in_arn(&resource), Some(route.account), "{resource}");
    let template = &request.settings["tidegate_resource"];
    assert_eq!(resource.matches(':').count(), template.matches(':').count(), "{resource}");
});
