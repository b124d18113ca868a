//! The text that a client needs to find out why its signature does not match.

use std::fmt;

use super::{CanonicalRequest, RequestSignature};

/// Maximum size of a canonical request that is returned. Its client is not authenticated, and S3's
/// format makes it several times larger.
const CANONICAL_REQUEST_BYTES_MAX: usize = 16 << 10;
/// The headers that a browser adds and hides from scripts. A script could list one as signed to
/// read it from the error, such as the console's cookie, which every port of its host receives.
const HIDDEN_HEADERS: [&str; 2] = ["cookie", "proxy-authorization"];

/// The expected input of a signature. It can contain a session token or an encryption key, so it
/// belongs only in the response to the client that sent it, and never in a log.
#[derive(Clone, PartialEq, Eq)]
pub struct SignatureDetails {
    /// The access key ID that the client presented.
    pub access_key_id: String,
    /// The signature that the client presented; empty without a canonical request.
    pub signature: String,
    /// The string to sign.
    pub string_to_sign: String,
    /// The canonical request; empty if the signature has none. A header's value need not be UTF-8.
    pub canonical_request: Vec<u8>,
}

impl fmt::Debug for SignatureDetails {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SignatureDetails(…)")
    }
}

impl SignatureDetails {
    /// Returns the text that AWS services other than S3 append to the error's message.
    pub fn message_suffix(&self) -> String {
        format!(
            "\n\nThe Canonical String for this request should have been\n'{}'\n\n\
             The String-to-Sign should have been\n'{}'\n",
            String::from_utf8_lossy(&self.canonical_request),
            self.string_to_sign
        )
    }
}

impl RequestSignature {
    /// Returns the details for a mismatch of this signature, or `None` if they are too large or
    /// would reveal a header that the client's code may not know.
    pub fn details(&self, request: CanonicalRequest) -> Option<SignatureDetails> {
        let canonical_request = [&request.text[..], self.content_sha256.as_bytes()].concat();
        let is_safe = canonical_request.len() <= CANONICAL_REQUEST_BYTES_MAX
            && !HIDDEN_HEADERS.iter().any(|name| self.signs_header(name));
        is_safe.then(|| SignatureDetails {
            access_key_id: self.access_key_id.clone(),
            signature: hex::encode(self.signature),
            string_to_sign: self.string_to_sign(request),
            canonical_request,
        })
    }

    /// Like [`Self::details`], for a signature that has no canonical request.
    pub fn details_of_text(&self, string_to_sign: &str) -> Option<SignatureDetails> {
        (string_to_sign.len() <= CANONICAL_REQUEST_BYTES_MAX).then(|| SignatureDetails {
            access_key_id: self.access_key_id.clone(),
            signature: String::new(),
            string_to_sign: string_to_sign.to_owned(),
            canonical_request: Vec::new(),
        })
    }
}
