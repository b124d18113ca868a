//! The signature's parameters, from the `authorization` header or the query.

use std::collections::BTreeMap;

use http::HeaderMap;
use percent_encoding::percent_decode_str;
use tidegate_authn::{Secret, amz_date};
use tidegate_base::{UnixMillis, parse_date};

use super::{ALGORITHM, Credential, DATE, Query, SECURITY_TOKEN, incomplete, single};
use crate::{
    Error,
    signed_string::{parse_decimal, parse_hex},
};

/// The query parameters of a presigned request.
const PRESIGNED: [&str; 7] = [
    "X-Amz-Algorithm",
    "X-Amz-Credential",
    "X-Amz-Date",
    "X-Amz-Expires",
    "X-Amz-Security-Token",
    "X-Amz-Signature",
    "X-Amz-SignedHeaders",
];
/// Maximum validity of a presigned request: seven days.
const EXPIRES_MAX_SECONDS: u64 = 604_800;
/// Maximum length of an access key ID, region or service.
const NAME_MAX: usize = 128;
const VERSION_2: &str = "Signature Version 2 is not supported; use AWS4-HMAC-SHA256 (in boto3, \
                         set signature_version to s3v4)";

pub(super) struct Params {
    pub credential: Credential,
    pub signed_headers: String,
    pub signature: [u8; 32],
}

/// Returns true if `name` is a query parameter of a presigned request, in any case.
pub(super) fn is_presigned_param(name: &str) -> bool {
    PRESIGNED.iter().any(|known| known.eq_ignore_ascii_case(name))
}

impl Params {
    /// Returns `None` if the request is anonymous.
    pub(super) fn parse(headers: &HeaderMap, query: &Query) -> Result<Option<Self>, Error> {
        let in_query = presigned_params(query)?;
        let token = single(headers, SECURITY_TOKEN)?;
        match (single(headers, "authorization")?, in_query.is_empty()) {
            (Some(_), false) => Err(incomplete(
                "the signature must be in either the `authorization` header or the query, not both",
            )),
            (Some(value), true) => {
                Self::from_header(value, single(headers, DATE)?, token).map(Some)
            }
            (None, false) => Self::from_query(&in_query, token).map(Some),
            (None, true) if token.is_some() => {
                Err(incomplete("the request has a session token but no signature"))
            }
            (None, true) => Ok(None),
        }
    }

    fn from_header(value: &str, time: Option<&str>, token: Option<&str>) -> Result<Self, Error> {
        let (algorithm, rest) = value.split_once(' ').unwrap_or((value, ""));
        check_algorithm(algorithm)?;
        let malformed = || {
            incomplete(
                "`authorization` must have `Credential`, `SignedHeaders` and `Signature` once each",
            )
        };
        let parts: Vec<&str> = rest.splitn(4, ',').map(str::trim).collect();
        if parts.len() != 3 {
            return Err(malformed());
        }
        let part = |name| parts.iter().find_map(|p| p.strip_prefix(name)).ok_or_else(malformed);
        let time = time.ok_or_else(|| incomplete("the `x-amz-date` header is missing"))?;
        let credential = credential(part("Credential=")?, time, token)?;
        Self::new(credential, part("SignedHeaders=")?, part("Signature=")?)
    }

    fn from_query(params: &BTreeMap<&str, String>, token: Option<&str>) -> Result<Self, Error> {
        let param = |name: &str| {
            let missing = || incomplete(format!("the query parameter `{name}` is missing"));
            params.get(name).map(String::as_str).ok_or_else(missing)
        };
        check_algorithm(param("X-Amz-Algorithm")?)?;
        let token = match (params.get("X-Amz-Security-Token"), token) {
            (Some(_), Some(_)) => return Err(incomplete("the request has two session tokens")),
            (in_query, in_header) => in_query.map(String::as_str).or(in_header),
        };
        let seconds = parse_decimal(param("X-Amz-Expires")?)
            .filter(|seconds| *seconds <= EXPIRES_MAX_SECONDS)
            .ok_or_else(|| incomplete("`X-Amz-Expires` must be at most 604800 seconds"))?;
        let mut credential = credential(param("X-Amz-Credential")?, param("X-Amz-Date")?, token)?;
        credential.expires_at = Some(UnixMillis(credential.signed_at.0 + seconds * 1000));
        Self::new(credential, param("X-Amz-SignedHeaders")?, param("X-Amz-Signature")?)
    }

    fn new(credential: Credential, signed_headers: &str, signature: &str) -> Result<Self, Error> {
        let signature = parse_hex(signature)
            .ok_or_else(|| incomplete("the signature must be 64 lowercase hexadecimal digits"))?;
        Ok(Self { credential, signed_headers: signed_headers.to_owned(), signature })
    }
}

/// Returns the decoded signature parameters in the query.
fn presigned_params(query: &Query) -> Result<BTreeMap<&str, String>, Error> {
    let mut params = BTreeMap::new();
    for (name, value) in &query.0 {
        if name == "AWSAccessKeyId" {
            return Err(incomplete(VERSION_2));
        }
        if !is_presigned_param(name) {
            continue;
        }
        let error = |problem| incomplete(format!("the query parameter `{name}` {problem}"));
        if !PRESIGNED.contains(&name.as_str()) {
            return Err(error("has the wrong case"));
        }
        let value = percent_decode_str(value).decode_utf8().map_err(|_| error("is not UTF-8"))?;
        if params.insert(name.as_str(), value.into_owned()).is_some() {
            return Err(error("is repeated"));
        }
    }
    Ok(params)
}

fn check_algorithm(algorithm: &str) -> Result<(), Error> {
    match algorithm {
        ALGORITHM => Ok(()),
        "AWS" => Err(incomplete(VERSION_2)),
        "AWS4-ECDSA-P256-SHA256" => {
            Err(incomplete("Signature Version 4A is not supported; use AWS4-HMAC-SHA256"))
        }
        // The value is not quoted, because it may be another scheme's secret.
        _ => Err(incomplete("the signing algorithm must be AWS4-HMAC-SHA256")),
    }
}

fn credential(text: &str, time: &str, token: Option<&str>) -> Result<Credential, Error> {
    let malformed = || incomplete("the credential must be KEY/DATE/REGION/SERVICE/aws4_request");
    let [key, date, region, service, "aws4_request"] = *text.splitn(5, '/').collect::<Vec<_>>()
    else {
        return Err(malformed());
    };
    // The region and the service become parts of ARNs, and all three are logged.
    let is_name = |name: &str| {
        (1..=NAME_MAX).contains(&name.len())
            && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
    };
    if ![key, region, service].into_iter().all(is_name) {
        return Err(malformed());
    }
    let signed_at = parse_time(time)
        .ok_or_else(|| incomplete("`X-Amz-Date` must have the form 20261123T210000Z"))?;
    if time.get(..8) != Some(date) {
        return Err(incomplete("the credential's date must match `X-Amz-Date`"));
    }
    Ok(Credential {
        access_key_id: key.to_owned(),
        // Some clients send an empty token with long-term credentials.
        session_token: token.filter(|t| !t.is_empty()).map(|t| Secret::new(t.to_owned())),
        date: date.to_owned(),
        region: region.to_owned(),
        service: service.to_owned(),
        signed_at,
        expires_at: None,
    })
}

/// Parses a time that is exactly as [`amz_date`] would format it.
fn parse_time(text: &str) -> Option<UnixMillis> {
    let (year, month, day_hour) = (text.get(..4)?, text.get(4..6)?, text.get(6..11)?);
    let iso = format!("{year}-{month}-{day_hour}:{}:{}", text.get(11..13)?, text.get(13..)?);
    let time = UnixMillis(parse_date(&iso)?.try_into().ok()?);
    (amz_date(time) == text).then_some(time)
}
