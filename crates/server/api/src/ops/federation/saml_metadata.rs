//! The stored form of a SAML provider's metadata document.

use miniz_oxide::{deflate::compress_to_vec, inflate::decompress_to_vec_with_limit};
use tidegate_audit::redaction::REQUEST_BYTES_MAX;
use tidegate_authn::{SamlError, SamlMetadata};
use tidegate_model::resource::SamlProvider;

const COMPRESSION_LEVEL: u8 = 6;
const CORRUPT: SamlError = SamlError::Malformed("the provider's stored metadata is corrupt");

/// Returns the value of [`SamlProvider::metadata`] for a document.
pub(crate) fn compress(document: &str) -> Vec<u8> {
    compress_to_vec(document.as_bytes(), COMPRESSION_LEVEL)
}

/// Returns the provider's document as it was uploaded.
pub(crate) fn document(provider: &SamlProvider) -> Result<String, SamlError> {
    // A larger document could not have been recorded, and was therefore rejected.
    let bytes = decompress_to_vec_with_limit(&provider.metadata, REQUEST_BYTES_MAX).ok();
    let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
    text.ok_or(CORRUPT)
}

/// Parses the provider's document.
///
/// # Errors
/// [`SamlError::Malformed`] if it is corrupt. It was valid when it was uploaded.
pub(crate) fn parse(provider: &SamlProvider) -> Result<SamlMetadata, SamlError> {
    SamlMetadata::parse(&document(provider)?).map_err(|_| CORRUPT)
}
