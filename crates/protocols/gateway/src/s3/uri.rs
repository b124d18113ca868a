//! Decoding and encoding of hosts, paths, query strings and copy sources.

use std::{collections::BTreeMap, net::Ipv4Addr};

use http::{header::HOST, request::Parts, uri::Authority};
use percent_encoding::{AsciiSet, utf8_percent_encode};
use tidegate_base::{URI_RESERVED, percent_decode};

use super::error::{bad_request, invalid_argument};
use crate::Error;

const PATH: &AsciiSet = &URI_RESERVED.remove(b'/');

/// Decoded query parameters or headers, by name.
pub(super) type Fields = BTreeMap<String, String>;

/// The object that a copy reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CopySource {
    pub(super) bucket: String,
    pub(super) key: String,
    pub(super) version: Option<String>,
}

impl CopySource {
    pub(super) fn parse(value: &str) -> Result<Self, Error> {
        let invalid = || invalid_argument("The copy source must be bucket/key[?versionId=id]");
        // A signature does not distinguish an unencoded tab from a space.
        if value.contains('\t') {
            return Err(invalid());
        }
        let (path, query) = value.split_once('?').unwrap_or((value, ""));
        let mut query = parse_query(query)?;
        let version = query.remove("versionId");
        let path = decode(path)?;
        let path = path.strip_prefix('/').unwrap_or(&path);
        let (bucket, key) = path.split_once('/').ok_or_else(invalid)?;
        if !query.is_empty() {
            return Err(invalid());
        }
        Ok(Self { bucket: bucket.into(), key: key.into(), version })
    }

    pub(super) fn encode(&self) -> String {
        let path = format!("{}/{}", self.bucket, encode_key(&self.key));
        match &self.version {
            Some(version) => format!("{path}?versionId={version}"),
            None => path,
        }
    }
}

fn decode(text: &str) -> Result<String, Error> {
    percent_decode(text)
        .ok_or_else(|| bad_request("InvalidURI", "Couldn't parse the specified URI."))
}

/// Decodes a query component, in which `+` is a space.
pub(super) fn decode_form(text: &str) -> Result<String, Error> {
    decode(&text.replace('+', " "))
}

pub(super) fn insert_once(fields: &mut Fields, name: &str, value: String) -> Result<(), Error> {
    match fields.insert(name.into(), value) {
        Some(_) => Err(invalid_argument(format!("{name:?} is specified more than once"))),
        None => Ok(()),
    }
}

pub(super) fn parse_query(query: &str) -> Result<Fields, Error> {
    let mut fields = Fields::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        insert_once(&mut fields, &decode_form(name)?, decode_form(value)?)?;
    }
    Ok(fields)
}

pub(super) fn encode_query(fields: &Fields) -> String {
    let encode = |text| utf8_percent_encode(text, URI_RESERVED);
    let pairs: Vec<_> =
        fields.iter().map(|(k, v)| format!("{}={}", encode(k), encode(v))).collect();
    pairs.join("&")
}

pub(super) fn encode_key(key: &str) -> String {
    utf8_percent_encode(key, PATH).to_string()
}

/// Returns the ARN of a bucket, or of an object in it.
pub(super) fn arn(partition: &str, bucket: &str, key: Option<&str>) -> String {
    match key {
        Some(key) => format!("arn:{partition}:s3:::{bucket}/{key}"),
        None => format!("arn:{partition}:s3:::{bucket}"),
    }
}

/// Returns a path-style request target.
pub(super) fn encode_target(bucket: Option<&str>, key: Option<&str>, query: &Fields) -> String {
    let mut target = format!("/{}", bucket.unwrap_or_default());
    if let Some(key) = key {
        target.push('/');
        target.extend(utf8_percent_encode(key, PATH));
    }
    if !query.is_empty() {
        target.extend(["?", &encode_query(query)]);
    }
    target
}

/// Returns the bucket and the decoded key that a request addresses.
pub(super) fn parse_target(
    parts: &Parts,
    domains: &[String],
) -> Result<(Option<String>, Option<String>), Error> {
    let (bucket, key) = split_target(parts, domains)?;
    Ok((bucket, Some(decode(key)?).filter(|key| !key.is_empty())))
}

/// Returns the bucket that a request addresses, and the key before it is decoded.
pub(super) fn split_target<'a>(
    parts: &'a Parts,
    domains: &[String],
) -> Result<(Option<String>, &'a str), Error> {
    let path = parts.uri.path().strip_prefix('/');
    let path = path.ok_or_else(|| bad_request("InvalidURI", "The path must start with a slash"))?;
    let host = host(parts)?;
    let (bucket, key) = match virtual_bucket(&host, domains) {
        Some(bucket) => (bucket, path),
        None if path.is_empty() => return Ok((None, "")),
        None => path.split_once('/').unwrap_or((path, "")),
    };
    Ok((Some(bucket.into()), key))
}

/// Returns the lowercase host name, without a port or a final dot.
pub(super) fn host(parts: &Parts) -> Result<String, Error> {
    let invalid = || invalid_argument("The request must specify exactly one valid host");
    let mut authority = parts.uri.authority().cloned();
    for (index, value) in parts.headers.get_all(HOST).iter().enumerate() {
        let value = Authority::try_from(value.as_bytes()).map_err(|_| invalid())?;
        if index > 0 || *authority.get_or_insert_with(|| value.clone()) != value {
            return Err(invalid());
        }
    }
    let authority = authority.filter(|a| !a.as_str().contains('@')).ok_or_else(invalid)?;
    Ok(authority.host().trim_end_matches('.').to_ascii_lowercase())
}

/// Returns the labels that precede the longest matching domain.
pub(super) fn virtual_bucket<'a>(host: &'a str, domains: &[String]) -> Option<&'a str> {
    let labels = domains.iter().filter_map(|domain| {
        let rest = host.strip_suffix(&domain.to_ascii_lowercase())?;
        if rest.is_empty() { Some(rest) } else { rest.strip_suffix('.') }
    });
    labels.min_by_key(|labels| labels.len()).filter(|labels| !labels.is_empty())
}

/// Returns whether a name follows S3's naming rules for general purpose buckets.
pub(super) fn is_bucket_name(name: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty()
            && !label.starts_with('-')
            && !label.ends_with('-')
            && label.bytes().all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'-'))
    };
    (3..=63).contains(&name.len())
        && name.split('.').all(is_label)
        && name.parse::<Ipv4Addr>().is_err()
}
