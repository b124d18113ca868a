//! Password hashing with Argon2id, using OWASP's minimum parameters.

use core::fmt::Display;

use argon2::{
    ARGON2ID_IDENT, Algorithm, Argon2, Block, Params, PasswordHash, Version,
    password_hash::phc::{Output, ParamsString, Salt},
};
use unicode_normalization::UnicodeNormalization as _;
use zeroize::Zeroizing;

use crate::Secret;

/// Memory per hash. Callers bound total memory by limiting the number of concurrent hashes.
const MEMORY_KIB: u32 = 19 << 10;
const PASSES: u32 = 2;
const PARALLELISM: u32 = 1;
const VERSION: Version = Version::V0x13;
/// Longer text exceeds the maximum password length of 128 characters in every normalization form.
const NORMALIZE_BYTES_MAX: usize = 4096;

/// An error hashing or verifying a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PasswordError {
    /// Hashing failed, or the stored hash is invalid.
    #[error("failed to hash the password: {0}")]
    Hash(String),
    /// The password does not match.
    #[error("incorrect password")]
    Incorrect,
}

fn hash_error(error: impl Display) -> PasswordError {
    PasswordError::Hash(error.to_string())
}

/// Converts a password to Unicode Normalization Form C, as in RFC 8265, section 4.2.2. Keyboards
/// differ in whether they send an accented letter as one code point or as several.
///
/// Call this before validating or comparing passwords. [`hash_password`] and [`verify_password`]
/// call it themselves. Text longer than 4 KiB is never a valid password, and is returned unchanged.
pub fn normalize_password(password: &str) -> Secret {
    if password.len() > NORMALIZE_BYTES_MAX {
        return Secret::new(password.to_owned());
    }
    // NFC at most triples the length. A reallocation would leave a copy that is never wiped.
    let mut normalized = String::with_capacity(password.len() * 3);
    normalized.extend(password.nfc());
    Secret::new(normalized)
}

/// Runs Argon2id in a buffer that is wiped afterwards. `argon2` does not wipe the buffers that it
/// allocates itself, and their contents would allow cheap guessing of the password.
fn derive(password: &Secret, salt: &[u8], params: Params) -> Result<Output, PasswordError> {
    let mut memory = Zeroizing::new(vec![Block::new(); params.block_count()].into_boxed_slice());
    let mut output = [0; Params::DEFAULT_OUTPUT_LEN];
    Argon2::new(Algorithm::Argon2id, VERSION, params)
        .hash_password_into_with_memory(
            normalize_password(password.expose()).expose().as_bytes(),
            salt,
            &mut output,
            &mut memory,
        )
        .map_err(hash_error)?;
    Output::new(&output).map_err(hash_error)
}

/// Hashes a password and returns a PHC string. `salt` must be random.
///
/// Blocks for tens of milliseconds.
pub fn hash_password(password: &Secret, salt: &[u8; 16]) -> Result<String, PasswordError> {
    let params = Params::new(MEMORY_KIB, PASSES, PARALLELISM, None).map_err(hash_error)?;
    let hash = PasswordHash {
        algorithm: ARGON2ID_IDENT,
        version: Some(VERSION.into()),
        params: ParamsString::try_from(&params).map_err(hash_error)?,
        salt: Some(Salt::new(salt).map_err(hash_error)?),
        hash: Some(derive(password, salt, params)?),
    };
    Ok(hash.to_string())
}

/// Verifies a password against a PHC string in constant time. Blocks as long as hashing does.
///
/// A hash that costs more than those of [`hash_password`] is rejected before any work is done.
pub fn verify_password(password: &Secret, hash: &str) -> Result<(), PasswordError> {
    let stored = PasswordHash::new(hash).map_err(hash_error)?;
    if stored.algorithm != ARGON2ID_IDENT || stored.version != Some(VERSION.into()) {
        return Err(hash_error("the stored hash is not Argon2id version 19"));
    }
    // `Params::try_from` multiplies `p` without checking for overflow, so check the limits first.
    for (name, limit) in [("m", MEMORY_KIB), ("t", PASSES), ("p", PARALLELISM)] {
        let mut values = stored.params.iter().filter(|(key, _)| key.as_str() == name);
        if !values.all(|(_, value)| value.decimal().is_ok_and(|value| value <= limit)) {
            return Err(hash_error(format!("parameter `{name}` must be at most {limit}")));
        }
    }
    let params = Params::try_from(&stored).map_err(hash_error)?;
    let (Some(salt), Some(expected)) = (stored.salt, stored.hash) else {
        return Err(hash_error("the stored hash is incomplete"));
    };
    // `Output` compares in constant time.
    if derive(password, &salt, params)? == expected {
        Ok(())
    } else {
        Err(PasswordError::Incorrect)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values come from an independent implementation, OpenSSL's.
    #[test]
    fn hashes_match_test_vectors() {
        for (length, salt_and_hash) in [
            (0, "AAAAAAAAAAAAAAAAAAAAAA$+DMg0Hsxx2CZGOKL/waFFg82zXwGXdCIU5N1SN6XKPQ"),
            (1, "AQEBAQEBAQEBAQEBAQEBAQ$nILqPeHt4bRhFKvxHG9X3vZapY2vriQk41dGqyAieGI"),
            (8, "CAgICAgICAgICAgICAgICA$MWnn7aIcMxU5FSrVznoIDyIQIVd5brn78uAE/bngaZY"),
            (31, "Hx8fHx8fHx8fHx8fHx8fHw$xiVeU2/sneMa1+HOlBAcFMvmNRZV/ISKbTjssOBPjX0"),
            (32, "ICAgICAgICAgICAgICAgIA$b2X9ghPKbn6lI//++UqUxjJfF+kcS048FPjD3RXjc/E"),
            (33, "ISEhISEhISEhISEhISEhIQ$MV40tO1FMoDafI/y7PHhPpezeTYE8B8cY6crTLQfQJE"),
            (64, "QEBAQEBAQEBAQEBAQEBAQA$76bo0q97Y5jUCc6+ibX8CvEHiAvmEKNhHfN8wbudD7s"),
            (128, "gICAgICAgICAgICAgICAgA$XkQ7pvR984y5cQzK9N4amkrS7vNo4KkzlsqIMNCGqJI"),
        ] {
            let password = Secret::new("ü".repeat(usize::from(length)));
            let expected = format!("$argon2id$v=19$m=19456,t=2,p=1${salt_and_hash}");
            assert_eq!(verify_password(&password, &expected), Ok(()));
            assert_eq!(hash_password(&password, &[length; 16]), Ok(expected));
        }
    }

    #[test]
    fn costlier_and_malformed_hashes_are_rejected() {
        let password = Secret::new("Passw0rd".into());
        let hash = hash_password(&password, &[7; 16]).unwrap();
        let (_, output) = hash.split_at(hash.rfind('$').unwrap());
        for (from, to) in [
            ("t=2", "t=3"),
            ("t=2", "t=2,t=3"),
            ("m=19456", "m=19457"),
            ("p=1", "p=2"),
            ("p=1", "p=4294967295"),
            ("argon2id", "argon2i"),
            ("v=19", "v=16"),
            (output, ""),
        ] {
            let result = verify_password(&password, &hash.replace(from, to));
            assert!(matches!(result, Err(PasswordError::Hash(_))), "{from} -> {to}: {result:?}");
        }
    }

    #[test]
    fn only_canonically_equivalent_passwords_match() {
        let [composed, decomposed, compatible] =
            ["caf\u{e9}2", "cafe\u{301}2", "caf\u{e9}\u{b2}"].map(|text| Secret::new(text.into()));
        assert_eq!(normalize_password(decomposed.expose()), composed);
        let hash = hash_password(&decomposed, &[7; 16]).unwrap();
        assert_eq!(verify_password(&composed, &hash), Ok(()));
        assert_eq!(verify_password(&decomposed, &hash), Ok(()));
        assert_eq!(verify_password(&compatible, &hash), Err(PasswordError::Incorrect));
    }

    #[test]
    fn accepts_only_the_same_password() {
        let (right, wrong) = (Secret::new("Passw0rd".into()), Secret::new("passw0rd".into()));
        let hash = hash_password(&right, &[7; 16]).unwrap();
        assert!(hash.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"), "{hash}");
        assert_eq!(verify_password(&right, &hash), Ok(()));
        assert_eq!(verify_password(&wrong, &hash), Err(PasswordError::Incorrect));
        assert_ne!(hash_password(&right, &[8; 16]).unwrap(), hash);
        assert!(matches!(verify_password(&right, "x"), Err(PasswordError::Hash(_))));
    }
}
