//! Decoding of Garage's continuation tokens.

use base64::{Engine, engine::general_purpose::STANDARD};

/// Returns the key at which a listing continues. A token is `[` (inclusive) or `]` (exclusive),
/// followed by the key in Base64.
pub(super) fn token_key(token: &str) -> Option<String> {
    String::from_utf8(STANDARD.decode(token.strip_prefix(['[', ']'])?).ok()?).ok()
}
