//! Strict percent-decoding. IAM returns policy documents percent-encoded.

/// Percent-decodes `text` (RFC 3986). Returns `None` for a malformed escape or invalid UTF-8.
pub fn percent_decode(text: &str) -> Option<String> {
    // `percent_encoding` passes malformed escapes through instead of rejecting them.
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(is_escape) {
        return None;
    }
    Some(percent_encoding::percent_decode_str(text).decode_utf8().ok()?.into_owned())
}
