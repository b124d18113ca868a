//! The kinds of signature that S3 accepts, and the expiration times in their strings to sign.
//!
//! No string is valid for two kinds that share a key. A policy is one line of Base64, and every
//! other string to sign has several lines.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::Deserialize;
use serde_json::Value;
use tidegate_base::{UnixMillis, parse_date};

/// Maximum length of a policy, or of the string to sign of a Version 2 URL.
const TEXT_BYTES_MAX: usize = 64 << 10;

/// The signed content and the algorithm of a signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignatureKind {
    /// A request with Signature Version 4, in a header or a presigned URL.
    Request,
    /// The policy of a browser upload, with Signature Version 4.
    Form,
    /// A presigned URL with Signature Version 2.
    UrlV2,
    /// The policy of a browser upload, with Signature Version 2.
    FormV2,
}

impl SignatureKind {
    /// Returns true if the signature is an HMAC-SHA1 under the secret itself. It then covers
    /// neither a signing time nor a scope.
    pub fn is_version_2(self) -> bool {
        matches!(self, Self::UrlV2 | Self::FormV2)
    }

    /// Returns the expiration time in a string to sign, or `None` unless the string is of this
    /// kind and contains one.
    pub fn signed_expiration(self, string_to_sign: &str) -> Option<UnixMillis> {
        match self {
            Self::Request => None,
            Self::Form | Self::FormV2 => Some(PostPolicy::decode(string_to_sign).ok()?.expires_at),
            Self::UrlV2 => url_expiration(string_to_sign),
        }
    }
}

/// Reads the lines of a Version 2 string to sign: the method, `Content-MD5`, `Content-Type`,
/// `Expires`, any `x-amz-*` headers and the resource.
fn url_expiration(text: &str) -> Option<UnixMillis> {
    let mut lines = Some(text).filter(|text| text.len() <= TEXT_BYTES_MAX)?.split('\n');
    let (method, seconds, resource) = (lines.next()?, lines.nth(2)?, lines.next_back()?);
    let is_valid = matches!(method, "GET" | "HEAD" | "PUT" | "POST" | "DELETE")
        && seconds.bytes().all(|byte| byte.is_ascii_digit())
        && lines.all(|line| line.starts_with("x-amz-"))
        && resource.starts_with('/');
    seconds.parse::<u64>().ok().filter(|_| is_valid)?.checked_mul(1000).map(UnixMillis)
}

/// The policy document of a browser upload.
#[derive(Debug)]
pub struct PostPolicy {
    /// The time after which the form is rejected.
    pub expires_at: UnixMillis,
    /// The conditions on the form, which have not been validated.
    pub conditions: Vec<Value>,
}

impl PostPolicy {
    /// Decodes the `policy` field of a form.
    ///
    /// # Errors
    /// Returns the reason why the policy is malformed.
    pub fn decode(text: &str) -> Result<Self, &'static str> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Document {
            expiration: String,
            conditions: Vec<Value>,
        }
        if text.len() > TEXT_BYTES_MAX {
            return Err("it is too large");
        }
        let json = STANDARD.decode(text).map_err(|_| "it must be Base64 without line breaks")?;
        let Document { expiration, conditions } = serde_json::from_slice(&json)
            .map_err(|_| "it must be a JSON object with `expiration` and `conditions`")?;
        let expires_at = parse_date(&expiration)
            .filter(|_| expiration.contains('T'))
            .and_then(|millis| u64::try_from(millis).ok())
            .ok_or("`expiration` must have the form 2026-11-23T21:00:00Z")?;
        Ok(Self { expires_at: UnixMillis(expires_at), conditions })
    }
}
