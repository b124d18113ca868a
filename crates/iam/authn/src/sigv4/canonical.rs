//! The canonical request and the string to sign.
//!
//! See "Create a signed AWS API request" in the IAM User Guide.

use std::fmt;

use percent_encoding::{percent_decode_str, percent_encode};
use tidegate_base::URI_RESERVED;

use super::{ALGORITHM, GRPC_SERVICE, payload_hash};

/// The canonically encoded names and values of a query, in their original order.
#[derive(Default)]
pub struct Query(Vec<(String, String)>);

impl fmt::Debug for Query {
    // A presigned query contains a signature and a session token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Query(…)")
    }
}

impl Query {
    /// Parses a raw query string, in which `+` is a space.
    pub fn parse(query: &str) -> Self {
        let query = query.replace('+', " ");
        let pairs = query.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            (reencode(name), reencode(value))
        });
        Self(pairs.collect())
    }

    /// Returns the encoded names and values.
    pub fn pairs(&self) -> &[(String, String)] {
        &self.0
    }

    /// Returns the canonical query string. A presigned request's signature does not cover itself.
    pub(super) fn canonical(&self, is_presigned: bool) -> String {
        let mut pairs: Vec<_> =
            self.0.iter().filter(|(name, _)| !is_presigned || name != "X-Amz-Signature").collect();
        pairs.sort();
        pairs.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join("&")
    }
}

/// Decodes a URI component and encodes it canonically. Malformed escapes and invalid UTF-8 are
/// preserved, so that components with different bytes never share a canonical form.
fn reencode(text: &str) -> String {
    percent_encode(&percent_decode_str(text).collect::<Vec<_>>(), URI_RESERVED).to_string()
}

/// Removes `.`, `..` and empty segments from a path.
pub fn remove_dots(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            name => segments.push(name),
        }
    }
    if matches!(path.rsplit('/').next(), Some("" | "." | "..")) {
        segments.push("");
    }
    format!("/{}", segments.join("/"))
}

/// Returns the canonical form of a raw path. gRPC signs it unchanged. S3 keeps every segment and
/// encodes it once. Other services normalize the path and encode it a second time.
pub(super) fn path(path: &str, service: &str) -> String {
    let encode = |segment: &str| percent_encode(segment.as_bytes(), URI_RESERVED).to_string();
    let segments: Vec<String> = match service {
        GRPC_SERVICE => return path.to_owned(),
        "s3" if path.bytes().all(|b| b.is_ascii_alphanumeric() || b"/-._~".contains(&b)) => {
            return path.to_owned();
        }
        "s3" => path.split('/').map(reencode).collect(),
        _ => remove_dots(path).split('/').map(encode).collect(),
    };
    segments.join("/")
}

/// A canonical request without its last line, the payload hash, which may not be known yet.
#[derive(Clone)]
pub struct CanonicalRequest {
    pub(super) text: Vec<u8>,
    /// The value of `SignedHeaders`.
    pub(super) names: String,
}

impl fmt::Debug for CanonicalRequest {
    // The text can contain a session token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CanonicalRequest(…)")
    }
}

impl CanonicalRequest {
    /// `path` and `query` are canonical. `headers` are sorted by name; a repeated header has one
    /// entry for each value.
    pub(super) fn new(
        method: &str,
        path: &str,
        query: &str,
        headers: &[(&str, impl AsRef<[u8]>)],
    ) -> Self {
        let mut text = Vec::with_capacity(512);
        for line in [method, path, query] {
            text.extend(line.as_bytes());
            text.push(b'\n');
        }
        let mut names = Vec::new();
        for values in headers.chunk_by(|a, b| a.0 == b.0) {
            for (index, (name, value)) in values.iter().enumerate() {
                if index == 0 {
                    names.push(*name);
                    text.extend(name.as_bytes());
                }
                text.push(if index == 0 { b':' } else { b',' });
                let words = value.as_ref().split(u8::is_ascii_whitespace).filter(|w| !w.is_empty());
                for (index, word) in words.enumerate() {
                    text.extend((index > 0).then_some(b' '));
                    text.extend(word);
                }
            }
            text.push(b'\n');
        }
        let names = names.join(";");
        for part in ["\n", &names, "\n"] {
            text.extend(part.as_bytes());
        }
        Self { text, names }
    }

    pub(super) fn string_to_sign(mut self, amz_date: &str, scope: &str, hash: &str) -> String {
        self.text.extend(hash.as_bytes());
        [ALGORITHM, amz_date, scope, &payload_hash(&self.text)].join("\n")
    }
}

/// Returns the credential scope.
pub(super) fn scope(date: &str, region: &str, service: &str) -> String {
    [date, region, service, "aws4_request"].join("/")
}
