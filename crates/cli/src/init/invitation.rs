//! Invitations, and the machine keys that they are encrypted to (ADR 58).
//!
//! An invitation is sealed with HPKE (RFC 9180) to an X25519 key that the machine uses once. The
//! file does not reveal that key, so an attacker with only the file can neither read nor forge one.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use rcgen::SubjectPublicKeyInfo;
use rustls::crypto::{
    aws_lc_rs::hpke::DH_KEM_X25519_HKDF_SHA256_AES_256 as HPKE,
    hpke::{EncapsulatedSecret, Hpke as _, HpkePrivateKey, HpkePublicKey},
};
use serde::{Deserialize, Serialize};
use tidegate_cluster::{
    config::PeerConfig,
    join_token::{Assignment, JoinToken},
};

use crate::BoxError;

const NEW_MACHINE_PREFIX: &str = "tidegate-machine-";
const NODE_PREFIX: &str = "tidegate-node-";
/// The start of the file, which also separates this use of HPKE from any other.
const FILE_PREFIX: &str = "tidegate-invitation-1:";
/// The length of an X25519 key, and of an encapsulated one.
const KEY_BYTES: usize = 32;

/// The public keys that a machine prints.
pub(crate) struct MachineKey {
    encryption: [u8; KEY_BYTES],
    pub(crate) holder: Holder,
}

/// The machine's own, unverified account of itself.
pub(crate) enum Holder {
    /// A new machine, with the key for its certificate as a DER `SubjectPublicKeyInfo`.
    New(Vec<u8>),
    /// The machine of this node. Anyone can claim that, so its invitation has no secrets.
    Node(u64),
}

impl MachineKey {
    pub(crate) fn to_text(&self) -> String {
        let (prefix, rest) = match &self.holder {
            Holder::New(key) => (NEW_MACHINE_PREFIX, key.clone()),
            Holder::Node(node) => (NODE_PREFIX, node.to_be_bytes().to_vec()),
        };
        format!("{prefix}{}", BASE64.encode([&self.encryption[..], &rest].concat()))
    }

    pub(crate) fn parse(text: &str) -> Result<Self, BoxError> {
        let decode = |prefix: &str| {
            let bytes = BASE64.decode(text.trim().strip_prefix(prefix)?).ok()?;
            let (encryption, rest) = bytes.split_first_chunk()?;
            Some((*encryption, rest.to_vec()))
        };
        if let Some((encryption, key)) = decode(NEW_MACHINE_PREFIX)
            && SubjectPublicKeyInfo::from_der(&key).is_ok()
        {
            return Ok(Self { encryption, holder: Holder::New(key) });
        }
        if let Some((encryption, node)) = decode(NODE_PREFIX)
            && let Ok(node) = node.try_into()
        {
            return Ok(Self { encryption, holder: Holder::Node(u64::from_be_bytes(node)) });
        }
        Err("invalid machine key: pass the whole line that `tidegate join DIR` prints".into())
    }

    /// Fails if nothing can be encrypted to this key.
    pub(crate) fn check(&self) -> Result<(), BoxError> {
        let sealed = HPKE.seal(&[], &[], &[], &HpkePublicKey(self.encryption.to_vec()));
        Ok(sealed.map(drop).map_err(|_| "invalid machine key: it cannot be encrypted to")?)
    }

    /// Returns the key that the node's certificate is issued for.
    pub(super) fn certificate_key(&self) -> Result<SubjectPublicKeyInfo, BoxError> {
        match &self.holder {
            Holder::New(key) => Ok(SubjectPublicKeyInfo::from_der(key)?),
            Holder::Node(node) => Err(format!("the machine already is n{node}").into()),
        }
    }

    /// Returns the text of a file that only this machine can open.
    pub(crate) fn seal(&self, invitation: &Invitation) -> Result<String, BoxError> {
        let key = HpkePublicKey(self.encryption.to_vec());
        let plaintext = serde_json::to_vec(invitation)?;
        let (secret, ciphertext) = HPKE.seal(FILE_PREFIX.as_bytes(), &[], &plaintext, &key)?;
        Ok(format!("{FILE_PREFIX}{}\n", BASE64.encode([secret.0, ciphertext].concat())))
    }
}

/// The key pair with which a machine opens its invitation.
pub(crate) struct JoinKey {
    public: [u8; KEY_BYTES],
    private: HpkePrivateKey,
}

impl JoinKey {
    pub(crate) fn generate() -> Result<Self, BoxError> {
        let (public, private) = HPKE.generate_key_pair()?;
        Ok(Self { public: public.0.as_slice().try_into()?, private })
    }

    pub(crate) fn to_text(&self) -> String {
        format!("{}\n", hex::encode([&self.public[..], self.private.secret_bytes()].concat()))
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let bytes = hex::decode(text.trim()).ok()?;
        let (public, private) = bytes.split_first_chunk()?;
        (private.len() == KEY_BYTES)
            .then(|| Self { public: *public, private: private.to_vec().into() })
    }

    pub(crate) fn machine_key(&self, holder: Holder) -> MachineKey {
        MachineKey { encryption: self.public, holder }
    }

    /// Decrypts an invitation, whether or not it has expired.
    pub(crate) fn open(&self, text: &str) -> Result<Invitation, BoxError> {
        let encoded = text.trim().strip_prefix(FILE_PREFIX);
        let encoded = encoded.ok_or("not an invitation; create one with `tidegate invite`")?;
        let decrypt = || {
            let bytes = BASE64.decode(encoded).ok()?;
            let (secret, ciphertext) = bytes.split_at_checked(KEY_BYTES)?;
            let secret = EncapsulatedSecret(secret.to_vec());
            HPKE.open(&secret, FILE_PREFIX.as_bytes(), &[], ciphertext, &self.private).ok()
        };
        let plaintext = decrypt().ok_or("the invitation is for another machine, or is damaged")?;
        // The parser's message could quote a secret.
        Ok(serde_json::from_slice(&plaintext)
            .map_err(|_| "the invitation needs another version of Tidegate")?)
    }
}

/// The contents of an invitation.
#[derive(Deserialize, Serialize)]
pub(crate) struct Invitation {
    pub(crate) cluster: String,
    pub(crate) node: u64,
    /// The expiry time, in milliseconds since the Unix epoch.
    pub(crate) expires: u64,
    /// The cluster's voters and standbys.
    pub(crate) peers: Vec<PeerConfig>,
    /// `None` if the machine already is the node, and only receives the peers.
    pub(crate) new_node: Option<NewNode>,
}

/// The part of an invitation that makes a machine a node.
#[derive(Deserialize, Serialize)]
pub(crate) struct NewNode {
    /// The node's settings, without `peers`.
    pub(crate) settings: String,
    /// Its certificates and the cluster's keys, by file name.
    pub(crate) files: BTreeMap<String, String>,
    pub(crate) registration: Registration,
    /// The credentials for the registration, or `None` if that is complete.
    pub(crate) token: Option<JoinToken>,
}

/// A new node's entry in the directory.
#[derive(Deserialize, Serialize)]
pub(crate) struct Registration {
    pub(crate) region: String,
    pub(crate) peer_address: String,
    pub(crate) client_address: String,
    pub(crate) assignment: Assignment,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_its_machine_opens_an_intact_invitation() {
        let key = JoinKey::parse(&JoinKey::generate().unwrap().to_text()).unwrap();
        let machine = MachineKey::parse(&key.machine_key(Holder::Node(6)).to_text()).unwrap();
        assert!(matches!(machine.holder, Holder::Node(6)));
        let invitation = Invitation {
            cluster: "prod".to_owned(),
            node: 6,
            expires: 1,
            peers: Vec::new(),
            new_node: None,
        };
        let text = machine.seal(&invitation).unwrap();
        assert_eq!(key.open(&text).unwrap().cluster, "prod");
        assert!(JoinKey::generate().unwrap().open(&text).is_err());
        for index in 0..text.trim().len() {
            let mut damaged = text.clone().into_bytes();
            damaged[index] = if damaged[index] == b'A' { b'Q' } else { b'A' };
            assert!(key.open(&String::from_utf8(damaged).unwrap()).is_err(), "byte {index}");
            assert!(key.open(&text[..index]).is_err(), "{index} bytes");
        }
    }
}
