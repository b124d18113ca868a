//! Passwords as they are stored: Argon2id, with OWASP's least memory and passes.
//!
//! `argon2-rust` takes half the time of the crate `argon2`, so a node checks twice as many tries under a
//! flood. It is young and has no audit: its version is fixed, and a test compares the two.

use argon2_rust::{Algorithm, Argon2, Error, Params, Version, params::Memory};

use crate::Secret;

/// OWASP's floor for two passes. No stored hash may ask for more.
const COST: Params = Params::builder().memory(Memory::mib(19)).passes(2).lanes(1).build_or_panic();

/// A password that can't be hashed or checked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PasswordError {
    /// The library refused.
    #[error("the password can't be hashed: {0}")]
    Hash(String),
    /// It is another password.
    #[error("the password is not the right one")]
    Wrong,
}

/// The hash of a password, in the form that names its own parameters. Takes tens of milliseconds: call it where waiting is allowed.
/// `salt` must be drawn at random.
pub fn hash_password(password: &Secret, salt: &[u8; 16]) -> Result<String, PasswordError> {
    Argon2::new(Algorithm::Argon2id, Version::V0x13, COST)
        .hash_encoded(password.expose().as_bytes(), salt)
        .map_err(|error| PasswordError::Hash(error.to_string()))
}

/// Checks a password against a hash, in constant time. Takes as long as hashing it.
pub fn verify_password(password: &Secret, hash: &str) -> Result<(), PasswordError> {
    Argon2::verify_encoded_bounded(hash, password.expose().as_bytes(), Algorithm::Argon2id, &COST)
        .map_err(|error| match error {
            Error::VerifyMismatch => PasswordError::Wrong,
            other => PasswordError::Hash(other.to_string()),
        })
}

#[cfg(test)]
mod tests {
    use argon2::{PasswordHasher as _, password_hash::SaltString};

    use super::*;

    #[test]
    fn another_implementation_gives_the_same_hashes() {
        for length in [0, 1, 8, 31, 32, 33, 64, 128] {
            let (password, salt) = ("ü".repeat(usize::from(length)), [length; 16]);
            let encoded = SaltString::encode_b64(&salt).unwrap();
            let theirs =
                argon2::Argon2::default().hash_password(password.as_bytes(), &encoded).unwrap();
            assert_eq!(hash_password(&Secret::new(password), &salt), Ok(theirs.to_string()));
        }
    }

    #[test]
    fn a_stored_hash_cannot_ask_for_more_work() {
        let password = Secret::new("Passw0rd".into());
        let costly = hash_password(&password, &[7; 16]).unwrap().replace("t=2", "t=3");
        assert!(matches!(verify_password(&password, &costly), Err(PasswordError::Hash(_))));
    }

    #[test]
    fn only_the_same_password_is_right() {
        let (right, wrong) = (Secret::new("Passw0rd".into()), Secret::new("passw0rd".into()));
        let hash = hash_password(&right, &[7; 16]).unwrap();
        assert!(hash.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"), "{hash}");
        assert_eq!(verify_password(&right, &hash), Ok(()));
        assert_eq!(verify_password(&wrong, &hash), Err(PasswordError::Wrong));
        assert_ne!(hash_password(&right, &[8; 16]).unwrap(), hash);
        assert!(matches!(verify_password(&right, "x"), Err(PasswordError::Hash(_))));
    }
}
