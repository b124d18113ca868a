//! Base64 values as `BinaryEquals` compares them: by their decoded bytes, with optional padding.

use base64::{
    Engine as _, alphabet,
    engine::{GeneralPurpose, general_purpose::NO_PAD},
};

const ENGINE: GeneralPurpose =
    GeneralPurpose::new(&alphabet::STANDARD, NO_PAD.with_decode_allow_trailing_bits(true));
/// Authorization must not allocate, so request values are decoded in chunks on the stack.
const CHUNK_BYTES: usize = 48;
const CHUNK_DIGITS: usize = CHUNK_BYTES / 3 * 4;

/// Strips complete padding. Incomplete padding is left for the decoder to reject.
fn unpadded(text: &str) -> &[u8] {
    let stripped = text.strip_suffix("==").or_else(|| text.strip_suffix('='));
    stripped.filter(|_| text.len().is_multiple_of(4)).unwrap_or(text).as_bytes()
}

/// Decodes `text`, or returns `None` if it is not valid base64.
pub(crate) fn decode(text: &str) -> Option<Box<[u8]>> {
    ENGINE.decode(unpadded(text)).ok().map(Vec::into_boxed_slice)
}

/// Returns whether `text` is valid base64, without allocating.
pub fn is_valid(text: &str) -> bool {
    let mut buffer = [0; CHUNK_BYTES];
    unpadded(text).chunks(CHUNK_DIGITS).all(|chunk| ENGINE.decode_slice(chunk, &mut buffer).is_ok())
}

/// Returns whether `text` decodes to `bytes`, without allocating.
pub(crate) fn decodes_to(text: &str, bytes: &[u8]) -> bool {
    let (chunks, expected) = (unpadded(text).chunks(CHUNK_DIGITS), bytes.chunks(CHUNK_BYTES));
    let mut buffer = [0; CHUNK_BYTES];
    chunks.len() == expected.len()
        && chunks.zip(expected).all(|(chunk, expected)| {
            let length = ENGINE.decode_slice(chunk, &mut buffer);
            length.is_ok_and(|length| buffer.get(..length) == Some(expected))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_test_vectors() {
        // RFC 4648, section 10.
        for (text, expected) in [
            ("", Some("")),
            ("Zg==", Some("f")),
            ("Zg", Some("f")),
            ("Zm8=", Some("fo")),
            ("Zm9v", Some("foo")),
            ("Zm9vYmFy", Some("foobar")),
            ("Zm9vY", None),
            ("Zm9=v", None),
            ("Z=", None),
            ("Zm9-", None),
            ("Zh==", Some("f")),
            ("Zg=", None),
            ("Zm9v====", None),
            ("Zg==Zg==", None),
        ] {
            assert_eq!(decode(text).as_deref(), expected.map(str::as_bytes), "{text}");
            assert_eq!(is_valid(text), expected.is_some(), "{text}");
            assert_eq!(decodes_to(text, b"f"), expected == Some("f"), "{text}");
        }
    }

    #[test]
    fn values_are_compared_across_chunks() {
        let bytes: Vec<u8> = (0..150).collect();
        for length in 0..=bytes.len() {
            let text = base64::prelude::BASE64_STANDARD.encode(&bytes[..length]);
            assert!(is_valid(&text), "{text}");
            assert!(!is_valid(&format!("{text}!!!!")), "{text}");
            for other in 0..=bytes.len() {
                assert_eq!(decodes_to(&text, &bytes[..other]), other == length, "{text}");
            }
        }
        let (text, mut changed) = (ENGINE.encode(&bytes), bytes);
        changed[149] ^= 1;
        assert!(!decodes_to(&text, &changed));
        assert!(!is_valid(&format!("{}==AAAA", "A".repeat(CHUNK_DIGITS - 2))));
    }
}
