//! Opaque tokens authenticated with the cluster key, such as consistency and pagination tokens.

use aws_lc_rs::hmac;
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use subtle::ConstantTimeEq;

use crate::ClusterKey;

/// The HMAC is truncated to 128 bits.
const TAG_BYTES: usize = 16;
const TOKEN_BYTES_MAX: usize = 4_096;

/// A token that this cluster did not issue for this purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the token is malformed or was not issued by this cluster for this purpose")]
pub struct MacError;

/// Encodes and verifies authenticated tokens for one purpose.
#[derive(Clone, Copy, Debug)]
pub struct Mac<'a> {
    key: &'a ClusterKey,
    purpose: &'static str,
}

impl<'a> Mac<'a> {
    /// Creates a codec. `purpose` provides domain separation: tokens for other purposes are
    /// rejected.
    pub fn new(key: &'a ClusterKey, purpose: &'static str) -> Self {
        Self { key, purpose }
    }

    fn tag(&self, key_id: u32, payload: &[u8]) -> hmac::Tag {
        let mut context = hmac::Context::with_key(self.key.mac_key(key_id));
        context.update(self.purpose.as_bytes());
        context.update(&[0]);
        context.update(payload);
        context.sign()
    }

    /// Encodes `payload` as an authenticated, URL-safe token.
    pub fn encode(&self, payload: &[u8]) -> String {
        self.encode_with_key(self.key.active_id(), payload)
    }

    /// Like [`Mac::encode`], but uses the cluster key `key_id` if this node has it.
    pub fn encode_with_key(&self, key_id: u32, payload: &[u8]) -> String {
        let tag = self.tag(key_id, payload);
        let bytes: Vec<u8> = tag.as_ref().iter().take(TAG_BYTES).chain(payload).copied().collect();
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Like [`Mac::encode`], but avoids a leading hyphen, which a command line would parse as an
    /// option. `payload` is called with increasing salts and must return equivalent payloads.
    pub fn encode_without_leading_hyphen(&self, payload: impl Fn(u32) -> Vec<u8>) -> String {
        let mut texts = (0..).map(|n| self.encode(&payload(n)));
        texts.find(|text| !text.starts_with('-')).unwrap_or_default()
    }

    /// Verifies a token from [`Mac::encode`] against every cluster key and returns its payload.
    pub fn decode(&self, text: &str) -> Result<Vec<u8>, MacError> {
        if text.len() > TOKEN_BYTES_MAX {
            return Err(MacError);
        }
        let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| MacError)?;
        let (tag, payload) = bytes.split_at_checked(TAG_BYTES).ok_or(MacError)?;
        let is_valid = |key_id| {
            let expected = self.tag(key_id, payload);
            expected.as_ref().get(..TAG_BYTES).is_some_and(|e| bool::from(e.ct_eq(tag)))
        };
        if self.key.ids().any(is_valid) { Ok(payload.to_vec()) } else { Err(MacError) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_inactive_key_until_it_is_removed() {
        let (old, new) = ("ab".repeat(32), "cd".repeat(32));
        let keys = [old.clone(), format!("{new}\n{old}"), new];
        let keys = keys.map(|text| ClusterKey::from_hex(&text).unwrap());
        let [before, both, after] = keys.each_ref().map(|key| Mac::new(key, "token"));
        let token = before.encode(b"payload");
        assert_eq!(both.decode(&token).unwrap(), b"payload");
        assert_eq!(after.decode(&token), Err(MacError));
        assert_eq!(both.encode(b"payload"), after.encode(b"payload"));
        assert_eq!(both.encode_with_key(keys[0].active_id(), b"payload"), token);
    }

    #[test]
    fn round_trips_and_rejects_forgeries() {
        let key = ClusterKey::new(&[7; 32]).unwrap();
        let mac = Mac::new(&key, "token");
        let text = mac.encode(b"payload");
        assert_eq!(mac.decode(&text).unwrap(), b"payload");
        assert_eq!(Mac::new(&key, "page").decode(&text), Err(MacError));
        for bad in ["", "x", &text[1..], &"A".repeat(9_000), "####"] {
            assert_eq!(mac.decode(bad), Err(MacError));
        }
    }
}
