//! Hashes and checksums of the decoded body.

use aws_lc_rs::digest::{self, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use crc_fast::CrcAlgorithm;
use md5::{Digest as _, Md5};

use crate::{Error, ErrorKind};

/// A checksum algorithm that the gateway can verify.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Algorithm {
    /// CRC-32, as in gzip.
    Crc32,
    /// CRC-32 with Castagnoli's polynomial.
    Crc32c,
    /// CRC-64, as in the `NVMe` specification.
    Crc64Nvme,
    /// SHA-1.
    Sha1,
    /// SHA-256.
    Sha256,
}

impl Algorithm {
    const ALL: [Self; 5] = [Self::Crc32, Self::Crc32c, Self::Crc64Nvme, Self::Sha1, Self::Sha256];

    /// Parses a name such as `CRC32`, ignoring case.
    pub(crate) fn parse(name: &str) -> Result<Self, Error> {
        Self::find(name, Self::name)
    }

    /// Parses a header name such as `x-amz-checksum-crc32`, ignoring case.
    pub(crate) fn for_header(name: &str) -> Result<Self, Error> {
        Self::find(name, Self::header)
    }

    fn find(name: &str, spelling: fn(Self) -> &'static str) -> Result<Self, Error> {
        Self::ALL.into_iter().find(|a| spelling(*a).eq_ignore_ascii_case(name)).ok_or_else(|| {
            let message = format!(
                "the checksum `{name:.64}` is not supported; use CRC32, CRC32C, CRC64NVME, SHA1 \
                 or SHA256"
            );
            Error::new(ErrorKind::NotImplemented, message)
        })
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Crc32 => "CRC32",
            Self::Crc32c => "CRC32C",
            Self::Crc64Nvme => "CRC64NVME",
            Self::Sha1 => "SHA1",
            Self::Sha256 => "SHA256",
        }
    }

    /// Returns the name of the header or trailer that contains the checksum.
    pub fn header(self) -> &'static str {
        match self {
            Self::Crc32 => "x-amz-checksum-crc32",
            Self::Crc32c => "x-amz-checksum-crc32c",
            Self::Crc64Nvme => "x-amz-checksum-crc64nvme",
            Self::Sha1 => "x-amz-checksum-sha1",
            Self::Sha256 => "x-amz-checksum-sha256",
        }
    }

    /// Returns the CRC's definition and its size in bytes.
    fn crc(self) -> Option<(CrcAlgorithm, usize)> {
        match self {
            Self::Crc32 => Some((CrcAlgorithm::Crc32IsoHdlc, 4)),
            Self::Crc32c => Some((CrcAlgorithm::Crc32Iscsi, 4)),
            Self::Crc64Nvme => Some((CrcAlgorithm::Crc64Nvme, 8)),
            Self::Sha1 | Self::Sha256 => None,
        }
    }

    pub(super) fn hasher(self) -> Hasher {
        let sha = |algorithm| Box::new(digest::Context::new(algorithm));
        match self.crc() {
            Some((crc, size)) => Hasher::Crc(Box::new(crc_fast::Digest::new(crc)), size),
            None if self == Self::Sha1 => Hasher::Sha(sha(&SHA1_FOR_LEGACY_USE_ONLY)),
            None => Hasher::Sha(sha(&SHA256)),
        }
    }

    /// Returns the Base64-encoded checksum of `data`.
    pub(crate) fn compute(self, data: &[u8]) -> String {
        let mut hasher = self.hasher();
        hasher.update(data);
        hasher.into_base64()
    }

    /// Returns the Base64-encoded checksum of concatenated parts, given each one's decoded checksum
    /// and size. Returns `None` unless the algorithm is a CRC.
    pub(crate) fn combine<'a>(
        self,
        parts: impl Iterator<Item = (&'a [u8], u64)>,
    ) -> Option<String> {
        let (crc, width) = self.crc()?;
        let number = |bytes: &[u8]| bytes.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
        let values = parts.map(|(bytes, size)| (number(bytes), size));
        let (value, _) = values.reduce(|(before, _), (next, size)| {
            (crc_fast::checksum_combine(crc, before, next, size), 0)
        })?;
        Some(encode_crc(value, width))
    }
}

fn encode_crc(value: u64, size: usize) -> String {
    STANDARD.encode(value.to_be_bytes().split_at(8 - size).1)
}

/// A checksum and its algorithm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checksum {
    /// The algorithm.
    pub algorithm: Algorithm,
    /// The Base64-encoded value.
    pub value: String,
}

/// The running state of a checksum algorithm.
pub(super) enum Hasher {
    /// A CRC, with its size in bytes.
    Crc(Box<crc_fast::Digest>, usize),
    Sha(Box<digest::Context>),
}

impl Hasher {
    fn update(&mut self, data: &[u8]) {
        match self {
            Self::Crc(crc, _) => crc.update(data),
            Self::Sha(context) => context.update(data),
        }
    }

    fn into_base64(self) -> String {
        match self {
            Self::Crc(crc, size) => encode_crc(crc.finalize(), size),
            Self::Sha(context) => STANDARD.encode(context.finish()),
        }
    }
}

/// The checksum that a request declares.
pub(super) struct Expected {
    pub algorithm: Algorithm,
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
        let Some(Expected { algorithm, hasher, value: in_header }) = self.checksum.take() else {
            return Ok(None);
        };
        let value = hasher.into_base64();
        if in_header.or(trailer).as_ref() != Some(&value) {
            return Err(mismatch(algorithm.header()));
        }
        Ok(Some(Checksum { algorithm, value }))
    }
}
