//! Percent-encoding (RFC 3986) as AWS uses it in signatures, URIs and policy documents.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC};

/// The bytes that AWS percent-encodes: all but RFC 3986's unreserved characters.
pub const URI_RESERVED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Returns whether two hexadecimal digits follow every `%`. `percent_encoding` passes malformed
/// escapes through instead of rejecting them.
pub fn has_valid_escapes(text: &str) -> bool {
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    text.split('%').skip(1).all(is_escape)
}

/// Percent-decodes `text`. Returns `None` for a malformed escape or invalid UTF-8.
pub fn percent_decode(text: &str) -> Option<String> {
    let decoded = percent_encoding::percent_decode_str(text).decode_utf8().ok()?;
    has_valid_escapes(text).then(|| decoded.into_owned())
}
