//! The secret with which a workload proves which instance it runs on. It includes the account and
//! instance ids, so any node can look it up.

use aws_lc_rs::digest;
use subtle::ConstantTimeEq;
use tidegate_base::{AccountId, text::trim_credential};

use crate::Secret;

/// A fixed prefix, so that secret scanners can recognize these secrets.
const PREFIX: &str = "tgi";
const SECRET_BYTES: usize = 32;

/// A string that is not a valid instance secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an instance secret must have the form `tgi_ACCOUNT_INSTANCE_SECRET`")]
pub struct InstanceSecretError;

/// An instance's identity and secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstanceSecret {
    /// The instance's account.
    pub account: AccountId,
    /// The instance's id.
    pub instance: String,
    /// 32 random bytes in hexadecimal.
    secret: Secret,
}

impl InstanceSecret {
    /// Creates a secret from random bytes.
    pub fn new(account: AccountId, instance: &str, entropy: [u8; SECRET_BYTES]) -> Self {
        Self { account, instance: instance.to_owned(), secret: Secret::new(hex::encode(entropy)) }
    }

    /// Parses the `tgi_ACCOUNT_INSTANCE_SECRET` form.
    pub fn parse(text: &str) -> Result<Self, InstanceSecretError> {
        let parts: Vec<&str> = trim_credential(text).split('_').collect();
        let [PREFIX, account, instance, secret] = parts.as_slice() else {
            return Err(InstanceSecretError);
        };
        let is_hex =
            secret.len() == 2 * SECRET_BYTES && secret.bytes().all(|b| b.is_ascii_hexdigit());
        if !is_hex || instance.is_empty() || instance.len() > 64 {
            return Err(InstanceSecretError);
        }
        Ok(Self {
            account: account.parse().map_err(|_| InstanceSecretError)?,
            instance: (*instance).to_owned(),
            secret: Secret::new((*secret).to_owned()),
        })
    }

    /// Returns the full secret string. Use it only to display the secret once or to authenticate.
    pub fn expose(&self) -> String {
        [PREFIX, &self.account.to_string(), &self.instance, self.secret.expose()].join("_")
    }

    /// Returns the hash to store. The secret has 256 random bits, so a fast hash is sufficient.
    pub fn hash(&self) -> Vec<u8> {
        let bound = format!("{}\0{}", self.instance, self.secret.expose());
        digest::digest(&digest::SHA256, bound.as_bytes()).as_ref().to_vec()
    }

    /// Compares the secret with a stored hash in constant time.
    pub fn matches_hash(&self, hash: &[u8]) -> bool {
        self.hash().as_slice().ct_eq(hash).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_and_matches_only_its_hash() {
        let account: AccountId = "000000000042".parse().unwrap();
        let secret = InstanceSecret::new(account, "i-0123456789abcdef0", [7; 32]);
        let text = secret.expose();
        assert!(text.starts_with("tgi_000000000042_i-0123456789abcdef0_0707"), "{text}");
        assert_eq!(InstanceSecret::parse(&format!(" {text}\n")).unwrap(), secret);
        assert!(secret.matches_hash(&secret.hash()));
        let other = InstanceSecret::new(account, "i-0123456789abcdef0", [8; 32]);
        assert!(!secret.matches_hash(&other.hash()) && !secret.matches_hash(&[]));
        // The same random bytes are not valid for another instance.
        let other_instance = InstanceSecret::new(account, "i-0123456789abcdef1", [7; 32]);
        assert!(!other_instance.matches_hash(&secret.hash()));
        assert!(!format!("{secret:?}").contains("0707"));
        for bad in
            ["", "tgi", "tgi_1_i_00", &text[1..], &text[..text.len() - 1], "tgi_000000000042__"]
        {
            assert_eq!(InstanceSecret::parse(bad), Err(InstanceSecretError), "{bad}");
        }
    }
}
