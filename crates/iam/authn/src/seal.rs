//! Authenticated encryption with the cluster key: AES-256-GCM, with an owner label as associated
//! data.

use std::sync::Arc;

use aws_lc_rs::{
    aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey},
    hmac,
};
use tidegate_base::text::trim_credential;

use crate::NodeKey;

/// The cluster's master keys, from which a separate key is derived for each purpose.
///
/// The active key seals and authenticates everything new. During a rotation there are further keys,
/// which only open and verify.
pub struct ClusterKey {
    active: MasterKey,
    inactive: Vec<MasterKey>,
    /// Sealing keys for secrets, newest first. Unlike the cluster key, not every node has them.
    secrets: Vec<SealingKey>,
    /// The node id and key that sign the sessions issued here.
    issuer: Option<(u64, Arc<NodeKey>)>,
}

/// The keys that are derived from one line of the cluster key file.
struct MasterKey {
    id: u32,
    sealing: LessSafeKey,
    mac: hmac::Key,
}

/// A key for encrypting stored secrets.
struct SealingKey {
    id: u32,
    key: LessSafeKey,
    derivation: hmac::Key,
}

impl core::fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("ClusterKey").field("id", &self.active.id).finish_non_exhaustive()
    }
}

/// An error loading a key, sealing or opening.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    /// The key file is invalid.
    #[error("a cluster key must be 64 hexadecimal digits")]
    InvalidKey,
    /// The data was sealed with a key that this node does not have.
    #[error("sealed with unknown key {0}")]
    UnknownKey(u8),
    /// The data was sealed with a cluster key that this node does not have.
    #[error("sealed with cluster key {0:08x}, which is not in the key file")]
    UnknownClusterKey(u32),
    /// The cluster key file has no keys, too many, or a duplicate.
    #[error("a cluster key file must contain 1 to {CLUSTER_KEYS_MAX} distinct keys, one per line")]
    InvalidClusterKeys,
    /// The data was sealed with a sealing key that this node does not have.
    #[error("sealed with unknown sealing key {0:08x}")]
    UnknownSealingKey(u32),
    /// The sealing key file has no keys, too many, or a duplicate.
    #[error("a sealing key file must contain 1 to {SEALING_KEYS_MAX} distinct keys, one per line")]
    InvalidSealingKeys,
    /// The data was modified or sealed for another owner.
    #[error("the sealed data was modified or belongs to another owner")]
    Altered,
}

/// First byte of data sealed with a cluster key whose id follows.
const FORMAT_CLUSTER_KEY: u8 = 1;
/// First byte of data sealed with an unspecified sealing key.
const FORMAT_UNNAMED_KEY: u8 = 2;
/// First byte of data sealed with a sealing key whose id follows.
const FORMAT_NAMED_KEY: u8 = 3;
/// Maximum number of cluster keys per node.
pub const CLUSTER_KEYS_MAX: usize = 4;
/// Maximum number of sealing keys per node.
pub const SEALING_KEYS_MAX: usize = 8;
const NONCE_BYTES: usize = 12;

impl SealError {
    /// Returns true if a node with other keys might be able to open the data.
    pub fn is_unknown_key(self) -> bool {
        matches!(
            self,
            Self::UnknownKey(_) | Self::UnknownClusterKey(_) | Self::UnknownSealingKey(_)
        )
    }
}

/// Returns the sealing key id recorded in a sealed secret, if any.
pub fn sealing_key_id(sealed: &[u8]) -> Option<u32> {
    key_id(sealed, FORMAT_NAMED_KEY)
}

/// Returns the id of the cluster key that sealed the data, if one did.
pub fn cluster_key_id(sealed: &[u8]) -> Option<u32> {
    key_id(sealed, FORMAT_CLUSTER_KEY)
}

fn key_id(sealed: &[u8], format: u8) -> Option<u32> {
    sealed.strip_prefix(&[format])?.first_chunk().map(|id| u32::from_be_bytes(*id))
}

/// Parses the lines of a key file, each of 64 hexadecimal digits.
fn parse_keys(text: &str) -> impl Iterator<Item = Result<[u8; 32], SealError>> {
    text.lines().map(trim_credential).filter(|line| !line.is_empty()).map(|line| {
        let mut master = [0; 32];
        hex::decode_to_slice(line, &mut master).map_err(|_| SealError::InvalidKey)?;
        Ok(master)
    })
}

fn derive(master: &[u8; 32], purpose: &str) -> [u8; 32] {
    let key = hmac::Key::new(hmac::HMAC_SHA256, master);
    let tag = hmac::sign(&key, purpose.as_bytes());
    let mut derived = [0; 32];
    for (out, byte) in derived.iter_mut().zip(tag.as_ref()) {
        *out = *byte;
    }
    derived
}

impl MasterKey {
    fn new(master: &[u8; 32]) -> Result<Self, SealError> {
        let sealing = UnboundKey::new(&AES_256_GCM, &derive(master, "tidegate seal v1"))
            .map_err(|_| SealError::InvalidKey)?;
        let mac = hmac::Key::new(hmac::HMAC_SHA256, &derive(master, "tidegate mac v1"));
        let [a, b, c, d, ..] = derive(master, "tidegate key id v1");
        Ok(Self { id: u32::from_be_bytes([a, b, c, d]), sealing: LessSafeKey::new(sealing), mac })
    }
}

impl ClusterKey {
    /// Creates a single key from 32 bytes of key material.
    pub fn new(master: &[u8; 32]) -> Result<Self, SealError> {
        let active = MasterKey::new(master)?;
        Ok(Self { active, inactive: Vec::new(), secrets: Vec::new(), issuer: None })
    }

    /// Parses a key file: 64 hexadecimal digits per line. The first key is the active one.
    pub fn from_hex(text: &str) -> Result<Self, SealError> {
        let mut masters = parse_keys(text);
        let mut keys = Self::new(&masters.next().ok_or(SealError::InvalidClusterKeys)??)?;
        for master in masters {
            let key = MasterKey::new(&master?)?;
            if keys.find(key.id).is_some() || keys.ids().count() == CLUSTER_KEYS_MAX {
                return Err(SealError::InvalidClusterKeys);
            }
            keys.inactive.push(key);
        }
        Ok(keys)
    }

    fn masters(&self) -> impl Iterator<Item = &MasterKey> {
        core::iter::once(&self.active).chain(&self.inactive)
    }

    fn find(&self, id: u32) -> Option<&MasterKey> {
        self.masters().find(|key| key.id == id)
    }

    /// Returns the ids of the cluster keys, the active one first. An id reveals nothing about its
    /// key.
    pub fn ids(&self) -> impl Iterator<Item = u32> {
        self.masters().map(|key| key.id)
    }

    /// Returns the id of the active cluster key.
    pub fn active_id(&self) -> u32 {
        self.active.id
    }

    /// Returns true if there is more than one cluster key.
    pub fn is_rotating(&self) -> bool {
        !self.inactive.is_empty()
    }

    /// Adds the sealing keys from a key file: 64 hexadecimal digits per line, newest first. Secrets
    /// sealed with them cannot be opened with the cluster key alone.
    pub fn with_sealing_keys(self, text: &str) -> Result<Self, SealError> {
        let mut secrets: Vec<SealingKey> = Vec::new();
        for master in parse_keys(text) {
            let master = master?;
            let key = UnboundKey::new(&AES_256_GCM, &derive(&master, "tidegate secrets v1"))
                .map_err(|_| SealError::InvalidKey)?;
            let [a, b, c, d, ..] = derive(&master, "tidegate secrets id v1");
            let id = u32::from_be_bytes([a, b, c, d]);
            if secrets.iter().any(|known| known.id == id) {
                return Err(SealError::InvalidSealingKeys);
            }
            let derivation =
                hmac::Key::new(hmac::HMAC_SHA256, &derive(&master, "tidegate derive v1"));
            secrets.push(SealingKey { id, key: LessSafeKey::new(key), derivation });
        }
        if !(1..=SEALING_KEYS_MAX).contains(&secrets.len()) {
            return Err(SealError::InvalidSealingKeys);
        }
        Ok(Self { secrets, ..self })
    }

    /// Returns the ids of this node's sealing keys, newest first. An id reveals nothing about its
    /// key.
    pub fn sealing_keys(&self) -> impl Iterator<Item = u32> {
        self.secrets.iter().map(|key| key.id)
    }

    /// Returns true if this node has at least one sealing key.
    pub fn has_sealing_keys(&self) -> bool {
        !self.secrets.is_empty()
    }

    /// Returns a proof that `node` has the sealing key `key_id`, or `None` if this node lacks it.
    pub fn prove_possession(&self, key_id: u32, node: u64) -> Option<Vec<u8>> {
        let key = self.secrets.iter().find(|key| key.id == key_id)?;
        Some(hmac::sign(&key.derivation, &possession_message(node)).as_ref().to_vec())
    }

    /// Returns true if `proof` is from [`Self::prove_possession`] with the same key and node.
    pub fn verify_possession(&self, key_id: u32, node: u64, proof: &[u8]) -> bool {
        let key = self.secrets.iter().find(|key| key.id == key_id);
        key.is_some_and(|key| {
            hmac::verify(&key.derivation, &possession_message(node), proof).is_ok()
        })
    }

    /// Seals a secret for `owner`. `nonce` must be random and never reused.
    ///
    /// If `key_id` is set, that sealing key is used and its id is recorded in the output. Otherwise
    /// the newest sealing key is used, or the cluster key if there is none.
    ///
    /// # Errors
    ///
    /// [`SealError::UnknownSealingKey`] if this node does not have the requested key.
    pub fn seal_secret(
        &self,
        owner: &str,
        plaintext: &[u8],
        nonce: [u8; NONCE_BYTES],
        key_id: Option<u32>,
    ) -> Result<Vec<u8>, SealError> {
        match (key_id, self.secrets.first()) {
            (Some(id), _) => {
                let key = self.secrets.iter().find(|key| key.id == id);
                let key = &key.ok_or(SealError::UnknownSealingKey(id))?.key;
                let mut header = vec![FORMAT_NAMED_KEY];
                header.extend(id.to_be_bytes());
                seal_with(key, header, owner, plaintext, nonce)
            }
            (None, Some(newest)) => {
                seal_with(&newest.key, vec![FORMAT_UNNAMED_KEY], owner, plaintext, nonce)
            }
            (None, None) => self.seal(owner, plaintext, nonce),
        }
    }

    /// Derives 32 secret bytes from `input` with the newest sealing key, which read replicas do not
    /// have. Without sealing keys it uses the cluster key, as [`Self::seal_secret`] does.
    pub fn derive_secret(&self, purpose: &str, input: &[u8]) -> Vec<u8> {
        let key = self.secrets.first().map_or(&self.active.mac, |newest| &newest.derivation);
        let message = [b"derive v1\0", purpose.as_bytes(), b"\0", input].concat();
        hmac::sign(key, &message).as_ref().to_vec()
    }

    /// Opens a secret that was sealed for `owner` with any of this node's keys.
    ///
    /// # Errors
    ///
    /// An [unknown-key error](SealError::is_unknown_key) if this node does not have the key.
    pub fn open_secret(&self, owner: &str, sealed: &[u8]) -> Result<Vec<u8>, SealError> {
        match sealed.split_first() {
            Some((&FORMAT_NAMED_KEY, rest)) => {
                let (id, rest) = rest.split_first_chunk().ok_or(SealError::Altered)?;
                let id = u32::from_be_bytes(*id);
                let key = self.secrets.iter().find(|key| key.id == id);
                open_with(&key.ok_or(SealError::UnknownSealingKey(id))?.key, owner, rest)
            }
            Some((&FORMAT_UNNAMED_KEY, rest)) if self.has_sealing_keys() => {
                let opened = self.secrets.iter().map(|key| open_with(&key.key, owner, rest));
                opened.reduce(Result::or).unwrap_or(Err(SealError::Altered))
            }
            _ => self.open(owner, sealed),
        }
    }

    /// Signs sealed sessions with this node's key, once that key [is
    /// registered](NodeKey::is_registered).
    #[must_use]
    pub fn with_issuer(self, node: u64, key: Arc<NodeKey>) -> Self {
        Self { issuer: Some((node, key)), ..self }
    }

    /// Returns true if this node can sign sessions now.
    pub fn can_issue(&self) -> bool {
        self.issuer().is_some()
    }

    /// Returns the id of the issuing node, if set.
    pub fn node(&self) -> Option<u64> {
        self.issuer.as_ref().map(|(node, _)| *node)
    }

    pub(crate) fn issuer(&self) -> Option<(u64, &NodeKey)> {
        self.issuer
            .as_ref()
            .filter(|(_, key)| key.is_registered())
            .map(|(node, key)| (*node, &**key))
    }

    /// Returns the MAC key of cluster key `id`, or of the active key if there is no such key.
    pub(crate) fn mac_key(&self, id: u32) -> &hmac::Key {
        &self.find(id).unwrap_or(&self.active).mac
    }

    /// Seals `plaintext` for `owner` with the active key. `nonce` must be random and never reused.
    pub fn seal(
        &self,
        owner: &str,
        plaintext: &[u8],
        nonce: [u8; NONCE_BYTES],
    ) -> Result<Vec<u8>, SealError> {
        let mut header = vec![FORMAT_CLUSTER_KEY];
        header.extend(self.active.id.to_be_bytes());
        seal_with(&self.active.sealing, header, owner, plaintext, nonce)
    }

    /// Opens data that was sealed for `owner` with any of the cluster keys.
    pub fn open(&self, owner: &str, sealed: &[u8]) -> Result<Vec<u8>, SealError> {
        let (format, rest) = sealed.split_first().ok_or(SealError::Altered)?;
        if *format != FORMAT_CLUSTER_KEY {
            return Err(SealError::UnknownKey(*format));
        }
        let (id, rest) = rest.split_first_chunk().ok_or(SealError::Altered)?;
        let id = u32::from_be_bytes(*id);
        open_with(&self.find(id).ok_or(SealError::UnknownClusterKey(id))?.sealing, owner, rest)
    }
}

fn possession_message(node: u64) -> Vec<u8> {
    [b"possession v1\0".as_slice(), &node.to_be_bytes()].concat()
}

/// Returns the header, the nonce and the ciphertext.
fn seal_with(
    key: &LessSafeKey,
    header: Vec<u8>,
    owner: &str,
    plaintext: &[u8],
    nonce: [u8; NONCE_BYTES],
) -> Result<Vec<u8>, SealError> {
    let mut body = plaintext.to_vec();
    let aad = Aad::from(owner.as_bytes());
    key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), aad, &mut body)
        .map_err(|_| SealError::Altered)?;
    let mut sealed = header;
    sealed.extend(nonce);
    sealed.extend(body);
    Ok(sealed)
}

/// Decrypts the nonce and ciphertext that follow the header.
fn open_with(key: &LessSafeKey, owner: &str, rest: &[u8]) -> Result<Vec<u8>, SealError> {
    let (nonce, body) = rest.split_first_chunk::<NONCE_BYTES>().ok_or(SealError::Altered)?;
    let mut body = body.to_vec();
    let nonce = Nonce::assume_unique_for_key(*nonce);
    let plaintext = key.open_in_place(nonce, Aad::from(owner.as_bytes()), &mut body);
    plaintext.map(|p| p.to_vec()).map_err(|_| SealError::Altered)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binds_owner_and_detects_tampering() {
        let key = ClusterKey::new(&[7; 32]).unwrap();
        let sealed = key.seal("AKIA1", b"secret", [3; 12]).unwrap();
        assert_eq!(key.open("AKIA1", &sealed).unwrap(), b"secret");
        assert_eq!(key.open("AKIA2", &sealed), Err(SealError::Altered));
        for index in 5..sealed.len() {
            let mut altered = sealed.clone();
            altered[index] ^= 1;
            assert_eq!(key.open("AKIA1", &altered), Err(SealError::Altered));
        }
    }

    #[test]
    fn rejects_invalid_key_files() {
        let file = |keys: &[&str]| keys.iter().map(|key| key.repeat(32) + "\n").collect::<String>();
        for (text, expected) in [
            (file(&["zz"]), SealError::InvalidKey),
            (file(&["ab", "c"]), SealError::InvalidKey),
            (file(&[""]), SealError::InvalidClusterKeys),
            (file(&["ab", "cd", "AB"]), SealError::InvalidClusterKeys),
            (file(&["01", "02", "03", "04", "05"]), SealError::InvalidClusterKeys),
        ] {
            assert_eq!(ClusterKey::from_hex(&text).unwrap_err(), expected, "{text:?}");
        }
    }

    #[test]
    fn adjacent_rotation_steps_open_each_others_data() {
        let (old, new) = ("ab".repeat(32), "cd".repeat(32));
        let steps = [old.clone(), format!("{old}\n{new}"), format!("{new}\n{old}"), new];
        let steps = steps.map(|text| ClusterKey::from_hex(&text).unwrap());
        let sealed = |key: &ClusterKey| key.seal("owner", b"data", [3; 12]).unwrap();
        for pair in steps.windows(2) {
            assert_eq!(pair[0].open("owner", &sealed(&pair[1])).unwrap(), b"data");
            assert_eq!(pair[1].open("owner", &sealed(&pair[0])).unwrap(), b"data");
        }
        let [before, added, promoted, after] = &steps;
        let (old, new) = (before.active_id(), after.active_id());
        assert_eq!(cluster_key_id(&sealed(promoted)), Some(new));
        assert_eq!(after.open("owner", &sealed(added)), Err(SealError::UnknownClusterKey(old)));
        let mut relabeled = sealed(before);
        relabeled[1..5].copy_from_slice(&new.to_be_bytes());
        assert_eq!(after.open("owner", &relabeled), Err(SealError::Altered));
    }

    fn cluster_key() -> ClusterKey {
        ClusterKey::new(&[7; 32]).unwrap()
    }

    #[test]
    fn secrets_require_sealing_key() {
        let voter = cluster_key().with_sealing_keys(&"ab".repeat(32)).unwrap();
        let sealed = voter.seal_secret("AKIA1", b"secret", [3; 12], None).unwrap();
        assert_eq!(voter.open_secret("AKIA1", &sealed).unwrap(), b"secret");
        assert_eq!(voter.open_secret("AKIA2", &sealed), Err(SealError::Altered));
        assert_eq!(cluster_key().open_secret("AKIA1", &sealed), Err(SealError::UnknownKey(2)));
        let other = cluster_key().with_sealing_keys(&"ac".repeat(32)).unwrap();
        assert_eq!(other.open_secret("AKIA1", &sealed), Err(SealError::Altered));
        // Secrets sealed before a sealing key was configured still open.
        let old = cluster_key().seal_secret("AKIA1", b"old", [4; 12], None).unwrap();
        assert_eq!(voter.open_secret("AKIA1", &old).unwrap(), b"old");
        for (text, expected) in [
            ("zz", SealError::InvalidKey),
            (" \n", SealError::InvalidSealingKeys),
            (&["ab".repeat(32), "ab".repeat(32)].join("\n"), SealError::InvalidSealingKeys),
        ] {
            assert_eq!(cluster_key().with_sealing_keys(text).unwrap_err(), expected, "{text:?}");
        }
    }

    #[test]
    fn supports_sealing_key_rotation() {
        let (old, new) = ("ab".repeat(32), "cd".repeat(32));
        let before = cluster_key().with_sealing_keys(&old).unwrap();
        let both = cluster_key().with_sealing_keys(&format!("{new}\n{old}\n")).unwrap();
        let after = cluster_key().with_sealing_keys(&new).unwrap();
        let ids: Vec<u32> = both.sealing_keys().collect();
        assert_eq!(
            [after.sealing_keys().next(), before.sealing_keys().next()],
            [0, 1].map(|n| ids.get(n).copied())
        );

        let unnamed = before.seal_secret("AKIA1", b"secret", [3; 12], None).unwrap();
        let named = before.seal_secret("AKIA1", b"secret", [4; 12], Some(ids[1])).unwrap();
        let newest = both.seal_secret("AKIA1", b"secret", [5; 12], Some(ids[0])).unwrap();
        for sealed in [&unnamed, &named, &newest] {
            assert_eq!(both.open_secret("AKIA1", sealed).unwrap(), b"secret");
            assert_eq!(both.open_secret("AKIA2", sealed), Err(SealError::Altered));
        }
        assert_eq!(after.open_secret("AKIA1", &unnamed), Err(SealError::Altered));
        let unknown = SealError::UnknownSealingKey(ids[1]);
        assert_eq!(after.open_secret("AKIA1", &named), Err(unknown));
        assert!(unknown.is_unknown_key());
        assert_eq!(after.seal_secret("AKIA1", b"secret", [6; 12], Some(ids[1])), Err(unknown));
        assert_eq!(after.open_secret("AKIA1", &newest).unwrap(), b"secret");
        assert_eq!(
            [&unnamed, &named, &newest].map(|s| sealing_key_id(s)),
            [None, Some(ids[1]), Some(ids[0])]
        );
        assert_eq!(both.open_secret("AKIA1", &named[..3]), Err(SealError::Altered));
    }
}
