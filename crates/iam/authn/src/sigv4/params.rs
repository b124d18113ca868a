//! The signature's parameters, from the `authorization` header or the query.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use tidegate_base::UnixMillis;

use super::{ALGORITHM, Query, RequestSignature, SignatureKind};

/// Validity of a presigned request. `X-Amz-Expires` is ignored, as in AWS STS:
/// <https://github.com/aws/aws-sdk-go/issues/2167>.
const PRESIGNED_TTL_MILLIS: u64 = 900_000;

/// The reason why a signature cannot be parsed. Each protocol has its own messages for these.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Malformed<'a> {
    /// Another algorithm or authentication scheme. Its name may be a secret; do not report it.
    Algorithm(&'a str),
    /// The `authorization` header has an unknown parameter.
    Unknown,
    /// The `authorization` header has a parameter twice.
    Duplicate,
    /// The `authorization` header lacks this parameter.
    Missing(&'static str),
    /// The `x-amz-date` header is missing.
    MissingTime,
    /// The query lacks this parameter.
    QueryMissing(&'static str),
    /// The query has this parameter twice.
    QueryDuplicate(&'a str),
    /// This query parameter is not UTF-8.
    QueryEncoding(&'a str),
    /// The credential is not `KEY/DATE/REGION/SERVICE/aws4_request`.
    Credential,
    /// The signing time does not have the form `20261123T210000Z`.
    Time,
    /// The credential's date differs from the signing time's.
    Date,
    /// The signature is not 64 lowercase hexadecimal digits.
    Signature,
}

impl Query {
    /// Returns the decoded values of the parameters that `is_selected` accepts, by name.
    pub fn select(
        &self,
        is_selected: impl Fn(&str) -> bool,
    ) -> Result<BTreeMap<&str, String>, Malformed<'_>> {
        let mut params = BTreeMap::new();
        for (name, value) in self.pairs().iter().filter(|(name, _)| is_selected(name)) {
            let value = percent_decode_str(value).decode_utf8();
            let value = value.map_err(|_| Malformed::QueryEncoding(name))?;
            if params.insert(name.as_str(), value.into_owned()).is_some() {
                return Err(Malformed::QueryDuplicate(name));
            }
        }
        Ok(params)
    }
}

impl RequestSignature {
    /// Parses the values of the headers `authorization`, `x-amz-date` and `x-amz-security-token`.
    pub fn from_header<'a>(
        authorization: &'a str,
        time: Option<&str>,
        token: Option<&str>,
    ) -> Result<Self, Malformed<'a>> {
        let (algorithm, rest) = authorization.split_once(' ').unwrap_or((authorization, ""));
        if algorithm != ALGORITHM {
            return Err(Malformed::Algorithm(algorithm));
        }
        let (mut credential, mut signed_headers, mut signature) = (None, None, None);
        let mut has_unknown = false;
        for part in rest.split(',') {
            let (name, value) = part.trim().split_once('=').ok_or(Malformed::Unknown)?;
            let slot = match name {
                "Credential" => &mut credential,
                "SignedHeaders" => &mut signed_headers,
                "Signature" => &mut signature,
                _ => {
                    has_unknown = true;
                    continue;
                }
            };
            if slot.replace(value).is_some() {
                return Err(Malformed::Duplicate);
            }
        }
        // A misspelled parameter is reported as a missing one.
        let parsed = Self::from_params(
            credential.ok_or(Malformed::Missing("Credential"))?,
            signed_headers.ok_or(Malformed::Missing("SignedHeaders"))?,
            signature.ok_or(Malformed::Missing("Signature"))?,
            time.ok_or(Malformed::MissingTime)?,
            token,
        )?;
        if has_unknown { Err(Malformed::Unknown) } else { Ok(parsed) }
    }

    /// Parses the [selected](Query::select) parameters of a presigned request. It expires after 15
    /// minutes; a service that honors `X-Amz-Expires` must replace `expires_at`.
    pub fn from_query<'a>(params: &'a BTreeMap<&str, String>) -> Result<Self, Malformed<'a>> {
        let param = |name: &'static str| params.get(name).ok_or(Malformed::QueryMissing(name));
        let algorithm = param("X-Amz-Algorithm")?;
        if algorithm != ALGORITHM {
            return Err(Malformed::Algorithm(algorithm));
        }
        let parsed = Self::from_params(
            param("X-Amz-Credential")?,
            param("X-Amz-SignedHeaders")?,
            param("X-Amz-Signature")?,
            param("X-Amz-Date")?,
            params.get("X-Amz-Security-Token").map(String::as_str),
        )?;
        let expires_at = Some(UnixMillis(parsed.signed_at.0 + PRESIGNED_TTL_MILLIS));
        Ok(Self { expires_at, ..parsed })
    }

    /// Parses the fields of a browser upload with Signature Version 4, which `field` looks up by
    /// their lowercase names. The caller must set `expires_at`.
    pub fn from_form<'a>(field: impl Fn(&str) -> Option<&'a str>) -> Result<Self, Malformed<'a>> {
        let required = |name: &'static str| field(name).ok_or(Malformed::Missing(name));
        let algorithm = required("x-amz-algorithm")?;
        if algorithm != ALGORITHM {
            return Err(Malformed::Algorithm(algorithm));
        }
        let parsed = Self::from_params(
            required("x-amz-credential")?,
            "",
            required("x-amz-signature")?,
            required("x-amz-date")?,
            field("x-amz-security-token"),
        )?;
        Ok(Self { kind: SignatureKind::Form, ..parsed })
    }

    /// Returns a credential without a signature or an expiration time.
    pub fn for_scope(
        kind: SignatureKind,
        access_key_id: String,
        session_token: Option<String>,
        (region, service): (String, String),
        signed_at: UnixMillis,
    ) -> Self {
        let amz_date = super::amz_date(signed_at);
        Self {
            kind,
            access_key_id,
            date: amz_date.chars().take(8).collect(),
            region,
            service,
            amz_date,
            content_sha256: String::new(),
            session_token,
            signed_headers: String::new(),
            signature: [0; 32],
            signed_at,
            expires_at: None,
        }
    }

    fn from_params(
        credential: &str,
        signed_headers: &str,
        signature: &str,
        time: &str,
        token: Option<&str>,
    ) -> Result<Self, Malformed<'static>> {
        let mut parts = credential.splitn(5, '/');
        let [id, date, region, service, "aws4_request"] =
            core::array::from_fn(|_| parts.next().unwrap_or_default())
        else {
            return Err(Malformed::Credential);
        };
        let signed_at = parse_amz_date(time).ok_or(Malformed::Time)?;
        if time.get(..8) != Some(date) {
            return Err(Malformed::Date);
        }
        Ok(Self {
            kind: SignatureKind::Request,
            access_key_id: id.to_owned(),
            session_token: token.map(str::to_owned),
            date: date.to_owned(),
            region: region.to_owned(),
            service: service.to_owned(),
            signed_at,
            expires_at: None,
            content_sha256: String::new(),
            signature: parse_hex(signature).ok_or(Malformed::Signature)?,
            amz_date: time.to_owned(),
            signed_headers: signed_headers.to_owned(),
        })
    }
}

/// Parses a signature or SHA-256 hash: exactly 64 lowercase hexadecimal digits.
pub fn parse_hex(text: &str) -> Option<[u8; 32]> {
    let is_lowercase = text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    is_lowercase.then(|| hex::decode_to_array(text).ok()).flatten()
}

/// Parses a time that is exactly as [`amz_date`](super::amz_date) would format it.
fn parse_amz_date(text: &str) -> Option<UnixMillis> {
    UnixMillis::parse_with_format("%Y%m%dT%H%M%SZ", text)
        .filter(|time| super::amz_date(*time) == text)
}
