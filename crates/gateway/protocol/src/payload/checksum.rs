//! Hashes and checksums of the decoded body.

use aws_lc_rs::digest::{self, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use crc_fast::CrcAlgorithm;
use md5::{Digest as _, Md5};

use crate::{Error, ErrorKind};

/// A verified checksum of the body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checksum {
    /// The header name, such as `x-amz-checksum-crc32`.
    pub name: &'static str,
    /// The Base64-encoded value.
    pub value: String,
}

/// The running state of a checksum algorithm.
pub(super) enum Hasher {
    Crc32(crc_fast::Digest),
    Crc64(crc_fast::Digest),
    Sha(digest::Context),
}

impl Hasher {
    /// Returns the canonical name and the hasher for a checksum header.
    pub(super) fn for_header(name: &str) -> Result<(&'static str, Self), Error> {
        let (crc, sha) = (crc_fast::Digest::new, digest::Context::new);
        Ok(match name.to_ascii_lowercase().strip_prefix("x-amz-checksum-") {
            Some("crc32") => ("x-amz-checksum-crc32", Self::Crc32(crc(CrcAlgorithm::Crc32IsoHdlc))),
            Some("crc32c") => ("x-amz-checksum-crc32c", Self::Crc32(crc(CrcAlgorithm::Crc32Iscsi))),
            Some("crc64nvme") => {
                ("x-amz-checksum-crc64nvme", Self::Crc64(crc(CrcAlgorithm::Crc64Nvme)))
            }
            Some("sha1") => ("x-amz-checksum-sha1", Self::Sha(sha(&SHA1_FOR_LEGACY_USE_ONLY))),
            Some("sha256") => ("x-amz-checksum-sha256", Self::Sha(sha(&SHA256))),
            _ => {
                let message = format!(
                    "the checksum `{name:.64}` is not supported; use CRC32, CRC32C, CRC64NVME, \
                     SHA1 or SHA256"
                );
                return Err(Error::new(ErrorKind::NotImplemented, message));
            }
        })
    }

    fn update(&mut self, data: &[u8]) {
        match self {
            Self::Crc32(crc) | Self::Crc64(crc) => crc.update(data),
            Self::Sha(context) => context.update(data),
        }
    }

    fn into_base64(self) -> String {
        match self {
            Self::Crc32(crc) => STANDARD.encode(crc.finalize().to_be_bytes().split_at(4).1),
            Self::Crc64(crc) => STANDARD.encode(crc.finalize().to_be_bytes()),
            Self::Sha(context) => STANDARD.encode(context.finish()),
        }
    }
}

/// The checksum that a request declares.
pub(super) struct Expected {
    pub name: &'static str,
    pub hasher: Hasher,
    /// `None` if the value is in the trailer.
    pub value: Option<String>,
}

/// The digests that a request declares, each with its expected value.
pub(super) struct Verifier {
    /// From `x-amz-content-sha256`.
    pub sha256: Option<(digest::Context, [u8; 32])>,
    /// From `content-md5`.
    pub md5: Option<(Md5, String)>,
    /// From an `x-amz-checksum-*` header or trailer.
    pub checksum: Option<Expected>,
}

impl Verifier {
    pub(super) fn update(&mut self, data: &[u8]) {
        if let Some((context, _)) = &mut self.sha256 {
            context.update(data);
        }
        if let Some((md5, _)) = &mut self.md5 {
            md5.update(data);
        }
        if let Some(Expected { hasher, .. }) = &mut self.checksum {
            hasher.update(data);
        }
    }

    /// Compares all digests. `trailer` is the checksum from the trailer.
    pub(super) fn finish(&mut self, trailer: Option<String>) -> Result<Option<Checksum>, Error> {
        if self.sha256.take().is_some_and(|(hash, expected)| hash.finish().as_ref() != expected) {
            let message = "the body does not match `x-amz-content-sha256`";
            return Err(Error::new(ErrorKind::ContentHashMismatch, message));
        }
        let mismatch =
            |name| Error::new(ErrorKind::BadDigest, format!("the body does not match `{name}`"));
        if self.md5.take().is_some_and(|(md5, value)| STANDARD.encode(md5.finalize()) != value) {
            return Err(mismatch("content-md5"));
        }
        let Some(Expected { name, hasher, value: in_header }) = self.checksum.take() else {
            return Ok(None);
        };
        let value = hasher.into_base64();
        if in_header.or(trailer).as_ref() != Some(&value) {
            return Err(mismatch(name));
        }
        Ok(Some(Checksum { name, value }))
    }
}
