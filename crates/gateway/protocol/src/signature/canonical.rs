//! The canonical request and the string to sign.
//!
//! See "Create a signed AWS API request" in the IAM User Guide.

use http::request::Parts;
use percent_encoding::{percent_decode_str, percent_encode};
use tidegate_authn::{amz_date, payload_hash};
use tidegate_base::UnixMillis;

use super::{ALGORITHM, FIELDS_MAX, S3, incomplete, invalid};
use crate::{
    Error, ErrorKind,
    syntax::{RESERVED, has_valid_escapes},
};

/// The canonically encoded names and values of a query, in their original order.
pub(super) struct Query(pub Vec<(String, String)>);

impl Query {
    pub(super) fn parse(query: &str) -> Result<Self, Error> {
        let mut pairs = Vec::new();
        for pair in query.replace('+', " ").split('&').filter(|pair| !pair.is_empty()) {
            if pairs.len() == FIELDS_MAX {
                return Err(Error::new(ErrorKind::TooLarge, "the query has too many parameters"));
            }
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            pairs.push((reencode(name)?, reencode(value)?));
        }
        Ok(Self(pairs))
    }

    fn canonical(&self) -> String {
        let mut pairs: Vec<_> =
            self.0.iter().filter(|(name, _)| name != "X-Amz-Signature").collect();
        pairs.sort();
        pairs.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join("&")
    }
}

/// Decodes a URI component and encodes it canonically.
fn reencode(text: &str) -> Result<String, Error> {
    if !has_valid_escapes(text) {
        return Err(invalid("the URI has a malformed percent-encoding"));
    }
    Ok(percent_encode(&percent_decode_str(text).collect::<Vec<_>>(), RESERVED).to_string())
}

/// Removes `.`, `..` and empty segments from a path.
pub(super) fn remove_dots(path: &str) -> String {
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

/// S3 keeps every segment and encodes it once. Other services normalize and encode twice.
fn path(path: &str, service: &str) -> Result<String, Error> {
    let segments: Vec<String> = if service == S3 {
        path.split('/').map(reencode).collect::<Result<_, _>>()?
    } else {
        let encode = |segment: &str| percent_encode(segment.as_bytes(), RESERVED).to_string();
        remove_dots(path).split('/').map(encode).collect()
    };
    Ok(segments.join("/"))
}

/// Returns the canonical request up to the payload hash. `names` are the sorted signed headers.
pub(super) fn request(
    head: &Parts,
    query: &Query,
    names: &[&str],
    service: &str,
) -> Result<Vec<u8>, Error> {
    let path = path(head.uri.path(), service)?;
    let mut out = format!("{}\n{path}\n{}\n", head.method, query.canonical()).into_bytes();
    for &name in names {
        if !head.headers.contains_key(name) {
            return Err(incomplete(format!("the signed header `{name:.64}` is missing")));
        }
        out.extend(name.as_bytes());
        for (index, value) in head.headers.get_all(name).iter().enumerate() {
            out.push(if index == 0 { b':' } else { b',' });
            let words = value.as_bytes().split(u8::is_ascii_whitespace).filter(|w| !w.is_empty());
            out.extend(words.collect::<Vec<_>>().join(&b' '));
        }
        out.push(b'\n');
    }
    out.extend(format!("\n{}\n", names.join(";")).as_bytes());
    Ok(out)
}

pub(super) fn scope(date: &str, region: &str, service: &str) -> String {
    format!("{date}/{region}/{service}/aws4_request")
}

/// Returns the string to sign for the output of [`request`] and a payload hash.
pub(super) fn string_to_sign(
    time: UnixMillis,
    scope: &str,
    mut request: Vec<u8>,
    hash: &[u8],
) -> String {
    request.extend(hash);
    format!("{ALGORITHM}\n{}\n{scope}\n{}", amz_date(time), payload_hash(&request))
}
