//! The unit of signature verification.

use core::fmt;

/// A string to sign and the signature that the client presented for it.
///
/// It is valid if `signature` is the HMAC of `string_to_sign` under the signing key.
#[derive(Clone)]
pub struct SignedString {
    /// The text that was signed. Its format depends on the kind of the signature.
    pub string_to_sign: String,
    /// The unverified signature.
    pub signature: Vec<u8>,
}

impl fmt::Debug for SignedString {
    // A chunk's string to sign contains the previous signature, so both fields are redacted.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SignedString(…)")
    }
}

/// Parses a decimal number without a sign.
pub(crate) fn parse_decimal(text: &str) -> Option<u64> {
    text.bytes().all(|b| b.is_ascii_digit()).then(|| text.parse().ok()).flatten()
}
