//! The headers that describe a body, in the client's request and in the upstream's.

use aws_lc_rs::digest::{self, SHA256};
use base64::{Engine, engine::general_purpose::STANDARD};
use http::{HeaderMap, HeaderName, HeaderValue, Method, request::Parts};
use md5::Md5;
use tidegate_authn::{UNSIGNED_PAYLOAD, sigv4::parse_hex};

use super::{
    Batch, Chunked, Verifier,
    checksum::{Algorithm, Expected},
    invalid,
};
use crate::{
    Error, SignedString,
    signed_string::parse_decimal,
    syntax::{CONTENT_SHA256, single},
};

pub(super) const DECODED_LENGTH: &str = "x-amz-decoded-content-length";
pub(super) const TRAILER: &str = "x-amz-trailer";

/// The headers that describe the decoded body to the upstream.
#[derive(Clone, Debug)]
pub struct Framing {
    content_length: u64,
    content_sha256: HeaderValue,
    /// The algorithm of the body's checksum.
    pub(crate) algorithm: Option<Algorithm>,
    /// Whether that checksum follows the body.
    pub(crate) has_trailer: bool,
}

impl Framing {
    /// Returns the length of the decoded body.
    pub fn content_length(&self) -> u64 {
        self.content_length
    }

    /// Sets the length and payload hash of the rebuilt request.
    pub fn apply(&self, headers: &mut HeaderMap) {
        headers.insert("content-length", self.content_length.into());
        headers.insert(CONTENT_SHA256, self.content_sha256.clone());
    }
}

/// The client's description of its body.
pub(super) struct Declared {
    pub framing: Framing,
    pub chunked: Option<Chunked>,
    pub verifier: Verifier,
}

impl Declared {
    pub(super) fn parse(head: &Parts, seed: Option<&SignedString>) -> Result<Self, Error> {
        let headers = &head.headers;
        let form = single(headers, CONTENT_SHA256)?.unwrap_or(UNSIGNED_PAYLOAD);
        let hash = parse_hex(form);
        let (batch, has_trailer) = match form {
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" => (Some(Batch::first(seed)?), false),
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER" => (Some(Batch::first(seed)?), true),
            "STREAMING-UNSIGNED-PAYLOAD-TRAILER" => (None, true),
            _ if form == UNSIGNED_PAYLOAD || hash.is_some() => (None, false),
            _ => return Err(invalid(format!("`{CONTENT_SHA256}: {form:.80}` is not supported"))),
        };
        let is_chunked = batch.is_some() || has_trailer;
        if !is_chunked && declares_chunks(headers) {
            return Err(invalid(format!("`aws-chunked` requires a streaming `{CONTENT_SHA256}`")));
        }
        let trailer = single(headers, TRAILER)?;
        if trailer.is_some() != has_trailer {
            return Err(invalid(format!(
                "`{TRAILER}` and `{CONTENT_SHA256}` contradict each other"
            )));
        }
        let checksum = checksum(head, trailer)?;
        let algorithm = checksum.as_ref().map(|checksum| checksum.algorithm);
        let trailer = algorithm.filter(|_| has_trailer).map(Algorithm::header);
        let framing = Framing {
            algorithm,
            has_trailer,
            content_length: content_length(headers, is_chunked)?,
            content_sha256: hash
                .and(headers.get(CONTENT_SHA256).cloned())
                .unwrap_or(HeaderValue::from_static(UNSIGNED_PAYLOAD)),
        };
        let verifier = Verifier {
            sha256: hash.map(|hash| (digest::Context::new(&SHA256), hash)),
            md5: content_md5(headers)?.map(|value| (Md5::default(), value.to_owned())),
            checksum,
        };
        Ok(Self { framing, chunked: is_chunked.then(|| Chunked::new(batch, trailer)), verifier })
    }
}

/// Returns the body's checksum algorithm and, unless it is in the trailer, its value.
fn checksum(head: &Parts, trailer: Option<&str>) -> Result<Option<Expected>, Error> {
    // In `CompleteMultipartUpload`, checksum headers describe the object and not the body.
    let mut params = head.uri.query().unwrap_or_default().split('&');
    let is_completion = head.method == Method::POST && params.any(|p| p.starts_with("uploadId="));
    let is_checksum = |name: &&str| {
        let suffix = name.strip_prefix("x-amz-checksum-");
        !is_completion && suffix.is_some_and(|s| !matches!(s, "algorithm" | "mode" | "type"))
    };
    let mut names = head.headers.keys().map(HeaderName::as_str).filter(is_checksum).chain(trailer);
    let Some(name) = names.next() else { return Ok(None) };
    if names.next().is_some() {
        return Err(invalid("the request has more than one `x-amz-checksum-*` header or trailer"));
    }
    let algorithm = Algorithm::for_header(name)?;
    let value = if trailer.is_some() { None } else { single(&head.headers, name)? };
    Ok(Some(Expected { algorithm, hasher: algorithm.hasher(), value: value.map(str::to_owned) }))
}

fn content_md5(headers: &HeaderMap) -> Result<Option<&str>, Error> {
    let value = single(headers, "content-md5")?;
    if value.is_some_and(|value| !STANDARD.decode(value).is_ok_and(|digest| digest.len() == 16)) {
        let message = "`content-md5` is not an MD5 digest in Base64";
        return Err(Error::service(400, "InvalidDigest", message));
    }
    Ok(value)
}

fn content_length(headers: &HeaderMap, is_chunked: bool) -> Result<u64, Error> {
    let name = if is_chunked { DECODED_LENGTH } else { "content-length" };
    match single(headers, name)? {
        Some(text) => {
            parse_decimal(text).ok_or_else(|| invalid(format!("`{name}` is not a number")))
        }
        None if is_chunked || headers.contains_key("transfer-encoding") => Err(Error::service(
            411,
            "MissingContentLength",
            format!("the `{name}` header is required"),
        )),
        None => Ok(0),
    }
}

fn declares_chunks(headers: &HeaderMap) -> bool {
    let values = headers.get_all("content-encoding").iter();
    let mut codings = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    codings.any(|coding| coding.trim_ascii().eq_ignore_ascii_case(b"aws-chunked"))
}
