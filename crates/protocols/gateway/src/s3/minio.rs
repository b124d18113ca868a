//! Validation of the keys and opaque values that `MinIO` interprets.
//!
//! Upload IDs and continuation tokens are Base64. `MinIO` decodes them and appends a part of the
//! result to a directory's path, so a forged one reaches the objects of any bucket.

use base64::{
    Engine, alphabet,
    engine::{
        DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig, general_purpose::URL_SAFE_NO_PAD,
    },
};

/// Accepts every encoding that `MinIO` accepts.
const LENIENT: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Returns whether `id` is the encoding of `DEPLOYMENT.UPLOAD`, where both are plain names.
pub(super) fn is_upload_id(id: &str) -> bool {
    let is_name = |name: &str| {
        !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
    };
    let Ok(decoded) = URL_SAFE_NO_PAD.decode(id) else { return false };
    let names = str::from_utf8(&decoded).ok().and_then(|text| text.split_once('.'));
    names.is_some_and(|(deployment, upload)| is_name(deployment) && is_name(upload))
}

/// Returns when an upload was started, in milliseconds since the Unix epoch, if its ID ends with
/// `xNANOSECONDS`. That is in the name of the upload's directory, so a client cannot change it.
pub(super) fn upload_time(id: &str) -> Option<i64> {
    let decoded = String::from_utf8(URL_SAFE_NO_PAD.decode(id).ok()?).ok()?;
    // The file system may ignore case.
    let (_, nanos) = decoded.split_once('.')?.1.split_once(['x', 'X'])?;
    Some(nanos.parse::<i64>().ok()? / 1_000_000)
}

/// Returns whether `id` is the canonical spelling of a version ID. `MinIO` also accepts other UUID
/// formats, and the nil UUID for `null`, which would evade a condition on `s3:versionid`.
pub(super) fn is_version_id(id: &str) -> bool {
    id == "null" || (is_uuid(id) && id != "00000000-0000-0000-0000-000000000000")
}

fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f' | b'-'))
}

/// Returns whether a segment of a key has a special meaning.
pub(super) fn is_reserved_segment(segment: &str) -> bool {
    // The directory marker `a/` is stored as `a__XLDIR__`.
    segment.ends_with("__XLDIR__")
        // These files belong to the object that is named by the preceding segments.
        || matches!(segment, "xl.meta" | "xl.meta.bkp")
        // Virtual objects in this directory report the capacity of the whole store.
        || segment == ".system-d26a9498-cb7c-4a87-a44a-8ae204f5ba6c"
}

/// Returns whether a marker is a plain key, or `KEY[minio_cache:OPTIONS]` with options that `MinIO`
/// could have issued. They name the directory that the listing is saved in, and index its drives.
pub(super) fn is_safe_marker(marker: &str) -> bool {
    let Some((_, options)) = marker.rsplit_once("[minio_cache:") else { return true };
    let is_option = |option: &str| match option.split_once(':') {
        Some(("return", "")) => true,
        Some(("id", id)) => is_uuid(id),
        Some(("p" | "s", index)) => index.parse::<u16>().is_ok(),
        _ => false,
    };
    let options = options.strip_prefix("v2,").and_then(|rest| rest.strip_suffix(']'));
    options.is_some_and(|options| options.split(',').all(is_option))
}

/// Like [`is_safe_marker`], for an encoded marker. `MinIO` rejects a token that it cannot decode.
pub(super) fn is_safe_token(token: &str) -> bool {
    is_safe_marker(&String::from_utf8_lossy(&LENIENT.decode(token).unwrap_or_default()))
}
