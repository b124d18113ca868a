//! Time-based one-time passwords (RFC 6238): six digits from HMAC-SHA-1, as authenticator apps use.
//!
//! This module only deals in time step numbers. The caller chooses the step length and the accepted
//! window.

use core::ops::RangeInclusive;

use aws_lc_rs::hmac;
use data_encoding::BASE32_NOPAD;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use crate::Secret;

/// Size of a generated seed: 320 bits, or 64 Base32 characters, as in AWS.
pub const SEED_BYTES: usize = 40;
/// RFC 4226 requires at least 128 bits.
const SEED_BYTES_MIN: usize = 16;
/// Maximum size of an imported seed: one SHA-1 block. HMAC gains nothing from a longer key.
const SEED_BYTES_MAX: usize = 64;
const DIGITS: usize = 6;

/// The secret shared by an MFA device and the cluster.
pub struct Seed {
    bytes: Zeroizing<Vec<u8>>,
    key: hmac::Key,
}

/// A seed that is too short.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a seed must have at least 128 bits")]
pub struct SeedError;

impl core::fmt::Debug for Seed {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Seed(…)")
    }
}

impl Seed {
    /// Creates a seed from random bytes.
    pub fn new(bytes: Vec<u8>) -> Result<Self, SeedError> {
        let bytes = Zeroizing::new(bytes);
        if bytes.len() < SEED_BYTES_MIN {
            return Err(SeedError);
        }
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &bytes);
        Ok(Self { bytes, key })
    }

    /// Parses a vendor's seed, ignoring case, whitespace and padding. Returns `None` unless the
    /// text is Base32 of 128 to 512 bits.
    pub fn from_base32(text: &Secret) -> Option<Self> {
        let mut letters = Zeroizing::new(text.expose().to_ascii_uppercase());
        letters.retain(|c| !c.is_ascii_whitespace() && c != '=');
        let seed = Self::new(BASE32_NOPAD.decode(letters.as_bytes()).ok()?).ok()?;
        (seed.bytes.len() <= SEED_BYTES_MAX).then_some(seed)
    }

    /// Returns the raw seed. Use it only for sealing.
    pub fn expose(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the seed for manual entry: Base32 (RFC 4648) without padding.
    pub fn base32(&self) -> Secret {
        Secret::new(BASE32_NOPAD.encode(&self.bytes))
    }

    /// Computes the 31-bit dynamic truncation of RFC 4226.
    fn truncated(&self, step: u64) -> u32 {
        let tag = hmac::sign(&self.key, &step.to_be_bytes());
        let bytes = tag.as_ref();
        let offset = usize::from(bytes.last().copied().unwrap_or_default() & 0x0f);
        let word = bytes.get(offset..).and_then(|rest| rest.first_chunk::<4>());
        u32::from_be_bytes(word.copied().unwrap_or_default()) & 0x7fff_ffff
    }

    /// Returns the code for a time step.
    pub fn code(&self, step: u64) -> Secret {
        Secret::new(format!("{:0DIGITS$}", self.truncated(step) % 1_000_000))
    }

    fn is_code(&self, code: &str, step: u64) -> bool {
        self.code(step).expose().as_bytes().ct_eq(code.as_bytes()).into()
    }

    /// Returns the first step in `steps` that matches `code`. Every step is checked, so timing does
    /// not reveal the match.
    pub fn find_step(&self, code: &str, steps: RangeInclusive<u64>) -> Option<u64> {
        steps
            .rev()
            .fold(None, |found, step| if self.is_code(code, step) { Some(step) } else { found })
    }

    /// Finds two consecutive codes and returns the step of the second.
    pub fn find_step_of_pair(
        &self,
        codes: (&str, &str),
        steps: RangeInclusive<u64>,
    ) -> Option<u64> {
        steps.rev().fold(None, |found, step| {
            let before = step.checked_sub(1).is_some_and(|before| self.is_code(codes.0, before));
            if before & self.is_code(codes.1, step) { Some(step) } else { found }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rfc_seed() -> Seed {
        Seed::new(b"12345678901234567890".to_vec()).unwrap()
    }

    /// The SHA-1 rows of RFC 6238, appendix B, which have eight digits.
    #[test]
    fn matches_rfc_6238_vectors() {
        for (seconds, code) in [
            (59, 94_287_082),
            (1_111_111_109, 7_081_804),
            (1_111_111_111, 14_050_471),
            (1_234_567_890, 89_005_924),
            (2_000_000_000, 69_279_037),
            (20_000_000_000_u64, 65_353_130),
        ] {
            let step = seconds / 30;
            assert_eq!(rfc_seed().truncated(step) % 100_000_000, code);
            assert_eq!(rfc_seed().code(step).expose(), format!("{:06}", code % 1_000_000));
        }
    }

    /// RFC 4226, appendix D: the codes of the counters 0 to 9.
    #[test]
    fn matches_rfc_4226_vectors() {
        let codes = [
            "755224", "287082", "359152", "969429", "338314", "254676", "287922", "162583",
            "399871", "520489",
        ];
        for (step, code) in (0..).zip(codes) {
            assert_eq!(rfc_seed().code(step).expose(), code);
            assert_eq!(rfc_seed().find_step(code, 0..=9), Some(step));
        }
        assert_eq!(rfc_seed().find_step("755224", 1..=9), None);
        assert_eq!(rfc_seed().find_step("75522", 0..=9), None);
        assert_eq!(rfc_seed().find_step("", 0..=9), None);
    }

    #[test]
    fn pair_must_be_consecutive() {
        let pair = |a, b| rfc_seed().find_step_of_pair((a, b), 0..=9);
        assert_eq!(pair("287082", "359152"), Some(2));
        assert_eq!(pair("359152", "287082"), None);
        assert_eq!(pair("287082", "287082"), None);
        assert_eq!(pair("287082", "969429"), None);
    }

    #[test]
    fn validates_length_and_encodes_base32() {
        assert_eq!(Seed::new(vec![0; 15]).unwrap_err(), SeedError);
        assert_eq!(rfc_seed().base32().expose(), "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ");
        assert_eq!(Seed::new(vec![7; SEED_BYTES]).unwrap().base32().expose().len(), 64);
        assert!(!format!("{:?}", rfc_seed()).contains("49"));
    }
}
