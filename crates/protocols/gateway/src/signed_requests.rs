//! Signed requests for tests, and a stand-in for the node that verifies them.

use aws_lc_rs::hmac;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::request::Parts;
use tidegate_authn::{Secret, SigningKey};
use tidegate_base::{UnixMillis, parse_date};

use crate::SignedString;

/// The secret access key in the S3 API reference.
pub(crate) const SECRET: &str = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";

#[derive(Clone, Debug)]
pub(crate) struct Sample {
    pub name: String,
    /// The request line and headers, separated by newlines.
    pub head: String,
    pub body: Vec<u8>,
}

impl Sample {
    /// Returns the signing time.
    pub(crate) fn time(&self) -> UnixMillis {
        let lowercase = self.head.to_ascii_lowercase();
        let (_, t) = lowercase.split_once("x-amz-date").unwrap();
        let t = t.trim_start_matches([':', '=', ' ']);
        if t.starts_with([';', ',']) {
            return Self { head: t.into(), ..self.clone() }.time();
        }
        let (date, time) = (format!("{}-{}-{}", &t[..4], &t[4..6], &t[6..8]), &t[9..]);
        let iso = format!("{date}T{}:{}:{}Z", &time[..2], &time[2..4], &time[4..6]);
        UnixMillis(parse_date(&iso).unwrap().unsigned_abs())
    }
}

pub(crate) fn head(text: &str) -> Parts {
    let mut lines = text.lines();
    let (method, target) = lines.next().unwrap().split_once(' ').unwrap();
    let mut request =
        http::Request::builder().method(method).uri(target.trim_end_matches(" HTTP/1.1"));
    for (name, value) in lines.map(|line| line.split_once(':').unwrap()) {
        request = request.header(name, value.trim().as_bytes());
    }
    request.body(()).unwrap().into_parts().0
}

pub(crate) fn sign(secret: &str, string_to_sign: &str) -> hmac::Tag {
    let scope: Vec<&str> = string_to_sign.lines().nth(2).unwrap().split('/').collect();
    let key = SigningKey::derive_bytes(&Secret::new(secret.into()), scope[0], scope[1], scope[2]);
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), string_to_sign.as_bytes())
}

pub(crate) fn is_valid(secret: &str, signed: &SignedString) -> bool {
    sign(secret, &signed.string_to_sign).as_ref() == signed.signature
}

/// Returns the requests in `testdata/signed`.
pub(crate) fn recorded() -> Vec<Sample> {
    let sample = |(index, line)| {
        let row: serde_json::Value = serde_json::from_str(line).unwrap();
        let field = |name: &str| row[name].as_str().unwrap();
        let body = STANDARD.decode(field("body")).unwrap();
        Sample { name: format!("{} {index}", field("client")), head: field("head").into(), body }
    };
    (1..).zip(include_str!("../testdata/signed/requests.jsonl").lines()).map(sample).collect()
}

fn chunked_example(name: &str, head: &str, signatures: [&str; 3], trailer: &str) -> Sample {
    let head = format!(
        "PUT /examplebucket/chunkObject.txt\nhost: s3.amazonaws.com\n\
         x-amz-date: 20130524T000000Z\nx-amz-storage-class: REDUCED_REDUNDANCY\n\
         content-encoding: aws-chunked\nx-amz-decoded-content-length: 66560\n\
         authorization: AWS4-HMAC-SHA256 \
         Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,{head}"
    );
    let [first, second, last] = signatures;
    let body = format!(
        "10000;chunk-signature={first}\r\n{}\r\n400;chunk-signature={second}\r\n{}\r\n\
         0;chunk-signature={last}\r\n{trailer}\r\n",
        "a".repeat(65_536),
        "a".repeat(1024)
    );
    Sample { name: name.into(), head, body: body.into() }
}

/// Returns the two chunked uploads in the S3 API reference: without and with a trailer.
pub(crate) fn published_uploads() -> [Sample; 2] {
    let plain = chunked_example(
        "published chunks",
        "SignedHeaders=content-encoding;content-length;host;x-amz-content-sha256;x-amz-date;\
         x-amz-decoded-content-length;x-amz-storage-class,\
         Signature=4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9\n\
         content-length: 66824\nx-amz-content-sha256: STREAMING-AWS4-HMAC-SHA256-PAYLOAD",
        [
            "ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648",
            "0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497",
            "b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9",
        ],
        "",
    );
    let with_trailer = chunked_example(
        "published trailer",
        "SignedHeaders=content-encoding;host;x-amz-content-sha256;x-amz-date;\
         x-amz-decoded-content-length;x-amz-storage-class;x-amz-trailer,\
         Signature=106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e\n\
         x-amz-trailer: x-amz-checksum-crc32c\n\
         x-amz-content-sha256: STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER",
        [
            "b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2",
            "1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7",
            "2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992",
        ],
        "x-amz-checksum-crc32c:sOO8/Q==\r\nx-amz-trailer-signature:\
         d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435\r\n",
    );
    [plain, with_trailer]
}
