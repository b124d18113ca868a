//! Stateless sessions: all of a session's data is sealed in its token.

mod federation;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use prost::Message;

use crate::{ClusterKey, SealError, Secret, merkle, verify_signature};

pub use federation::{FederationKey, SessionFederation};

/// The kind of identity that a session acts as.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SessionKind {
    /// An assumed role.
    #[default]
    Role,
    /// The user or root user that requested it.
    User,
    /// A federated user created by a user or root user.
    Federated,
}

impl SessionKind {
    /// Converts the number stored in a token.
    fn from_number(number: u32) -> Option<Self> {
        [Self::Role, Self::User, Self::Federated].into_iter().find(|k| *k as u32 == number)
    }
}

/// A session tag.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SessionTag {
    /// The tag key.
    #[prost(string, tag = "1")]
    pub key: String,
    /// The tag value.
    #[prost(string, tag = "2")]
    pub value: String,
    /// True if chained sessions inherit the tag.
    #[prost(bool, tag = "3")]
    pub transitive: bool,
}

/// Attributes set when a session was created.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SessionAttributes {
    /// The session's tags, including inherited ones.
    #[prost(message, repeated, tag = "1")]
    pub tags: Vec<SessionTag>,
    /// The source identity, which chained sessions inherit; empty if none.
    #[prost(string, tag = "2")]
    pub source_identity: String,
    /// The time of MFA authentication, in milliseconds since the Unix epoch.
    #[prost(uint64, optional, tag = "3")]
    pub mfa_at: Option<u64>,
    /// How many milliseconds the issue time was moved forward to fall after a session revocation.
    #[prost(uint64, tag = "4")]
    pub ahead: u64,
    /// How many times the account's time had been reset when the session was issued.
    #[prost(uint64, tag = "5")]
    pub time_resets: u64,
    /// True if the caller of `AssumeRole` had used MFA. Unlike `mfa_at`, policies cannot test it.
    #[prost(bool, tag = "6")]
    pub is_assumed_with_mfa: bool,
}

/// Temporary credentials and the identity that they represent.
#[derive(Clone, PartialEq, Eq)]
pub struct Session {
    /// The kind of identity.
    pub kind: SessionKind,
    /// The account id.
    pub account: u64,
    /// The unique id of the role (`AROA…`) or user (`AIDA…`); empty for the root user.
    pub role_id: String,
    /// The session name; empty for a user's own session.
    pub name: String,
    /// The temporary access key id (`ASIA…`).
    pub access_key_id: String,
    /// The secret access key.
    pub secret: Secret,
    /// The issue time, in milliseconds since the Unix epoch.
    pub issued: u64,
    /// The expiration time, in milliseconds since the Unix epoch.
    pub expires: u64,
    /// Session policies as JSON, or `None` if none were passed.
    pub policies: Option<Vec<String>>,
    /// The principals and access keys that the session derives from, as unique ids or `root`. A
    /// quarantine of any of them covers the session.
    pub lineage: Vec<String>,
    /// The identity provider's claims, for a federated session.
    pub federation: Option<SessionFederation>,
    /// Tags, source identity and MFA status.
    pub attributes: SessionAttributes,
}

impl core::fmt::Debug for Session {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Session")
            .field("role_id", &self.role_id)
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SessionV1 {
    #[prost(uint64, tag = "1")]
    account: u64,
    #[prost(string, tag = "2")]
    role_id: String,
    #[prost(string, tag = "3")]
    name: String,
    #[prost(string, tag = "4")]
    access_key_id: String,
    #[prost(string, tag = "5")]
    secret: String,
    #[prost(uint64, tag = "6")]
    issued: u64,
    #[prost(uint64, tag = "7")]
    expires: u64,
    #[prost(string, repeated, tag = "8")]
    policies: Vec<String>,
    #[prost(bool, tag = "9")]
    has_policies: bool,
    #[prost(string, repeated, tag = "30")]
    lineage: Vec<String>,
    #[prost(message, optional, tag = "45")]
    federation: Option<SessionFederation>,
    #[prost(uint32, tag = "40")]
    kind: u32,
    #[prost(message, optional, tag = "41")]
    attributes: Option<SessionAttributes>,
    #[prost(uint64, tag = "131")]
    issuer: u64,
    #[prost(bytes = "vec", tag = "132")]
    issuer_key: Vec<u8>,
}

/// The issuing node's signature. It is appended to the encoded session and covers all preceding
/// bytes.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Signature {
    #[prost(bytes = "vec", tag = "133")]
    signature: Vec<u8>,
}

/// Domain separation label for session signatures.
const SIGNATURE_PURPOSE: &str = "tidegate session v1";
/// Length of the public key prefix that serves as a key id.
const KEY_ID_BYTES: usize = 8;

/// A token's claimed issuer. It is untrusted until [`IssuerSignature::is_valid`] succeeds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssuerSignature {
    /// The issuing node's id.
    pub node: u64,
    /// A prefix of the signing public key.
    key_id: Vec<u8>,
    signed: Vec<u8>,
    signature: Vec<u8>,
}

impl IssuerSignature {
    /// Returns true if the token's key id matches this public key.
    pub fn matches_key(&self, public: &[u8]) -> bool {
        self.key_id.len() == KEY_ID_BYTES && public.starts_with(&self.key_id)
    }

    /// Verifies the signature with this public key.
    pub fn is_valid(&self, public: &[u8]) -> bool {
        verify_signature(public, SIGNATURE_PURPOSE, &[&self.signed], &self.signature)
    }

    /// Returns a hash of the inputs to [`IssuerSignature::is_valid`], for caching its result.
    pub fn digest(&self, public: &[u8]) -> merkle::Hash {
        merkle::leaf([SIGNATURE_PURPOSE.as_bytes(), public, &self.signed, &self.signature])
    }
}

/// An error opening a session token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// The token is malformed or was modified.
    #[error("the session token is not valid")]
    Invalid,
    /// The token was sealed with a key that this node does not have.
    #[error("the session token was sealed with cluster key {0:08x}, which is not in use")]
    UnknownKey(u32),
    /// The session has expired.
    #[error("the session has expired")]
    Expired,
}

const SEAL_LABEL: &str = "session v1";

impl Session {
    /// Seals the session into a token. `nonce` must be random and never reused.
    pub fn seal(&self, key: &ClusterKey, nonce: [u8; 12]) -> Result<String, SealError> {
        let wire = SessionV1 {
            account: self.account,
            role_id: self.role_id.clone(),
            name: self.name.clone(),
            access_key_id: self.access_key_id.clone(),
            secret: self.secret.expose().to_owned(),
            issued: self.issued,
            expires: self.expires,
            policies: self.policies.clone().unwrap_or_default(),
            has_policies: self.policies.is_some(),
            lineage: self.lineage.clone(),
            federation: self.federation.clone(),
            kind: self.kind as u32,
            attributes: Some(self.attributes.clone()),
            issuer: key.issuer().map_or(0, |(node, _)| node),
            issuer_key: key.issuer().map_or_default(|(_, key)| {
                key.public().iter().take(KEY_ID_BYTES).copied().collect()
            }),
        };
        let mut plaintext = wire.encode_to_vec();
        if let Some((_, key)) = key.issuer() {
            let signature =
                Signature { signature: key.sign(SIGNATURE_PURPOSE, &[&plaintext]).to_vec() };
            plaintext.extend(signature.encode_to_vec());
        }
        Ok(STANDARD.encode(key.seal(SEAL_LABEL, &plaintext, nonce)?))
    }

    /// Opens a token that has not expired at `now` (milliseconds since the Unix epoch).
    pub fn open(key: &ClusterKey, token: &str, now: u64) -> Result<Self, SessionError> {
        Self::open_with_issuer(key, token, now).map(|(session, _)| session)
    }

    /// Like [`Self::open`], but also returns the issuer's signature if the token has one.
    pub fn open_with_issuer(
        key: &ClusterKey,
        token: &str,
        now: u64,
    ) -> Result<(Self, Option<IssuerSignature>), SessionError> {
        let sealed = STANDARD.decode(token).map_err(|_| SessionError::Invalid)?;
        let plaintext = key.open(SEAL_LABEL, &sealed).map_err(|e| match e {
            SealError::UnknownClusterKey(id) => SessionError::UnknownKey(id),
            _ => SessionError::Invalid,
        })?;
        let wire = SessionV1::decode(&*plaintext).map_err(|_| SessionError::Invalid)?;
        if now >= wire.expires {
            return Err(SessionError::Expired);
        }
        let signature = Signature::decode(&*plaintext).map_err(|_| SessionError::Invalid)?;
        let mut signed = plaintext;
        signed.truncate(signed.len().saturating_sub(signature.encoded_len()));
        let issued = (!signature.signature.is_empty()).then_some(IssuerSignature {
            node: wire.issuer,
            key_id: wire.issuer_key,
            signed,
            signature: signature.signature,
        });
        let session = Self {
            // Reject a kind from a newer build, whose restrictions this build cannot enforce.
            kind: SessionKind::from_number(wire.kind).ok_or(SessionError::Invalid)?,
            account: wire.account,
            role_id: wire.role_id,
            name: wire.name,
            access_key_id: wire.access_key_id,
            secret: Secret::new(wire.secret),
            issued: wire.issued,
            expires: wire.expires,
            policies: wire.has_policies.then_some(wire.policies),
            lineage: wire.lineage,
            federation: wire.federation,
            attributes: wire.attributes.unwrap_or_default(),
        };
        Ok((session, issued))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::NodeKey;

    fn session() -> Session {
        Session {
            kind: SessionKind::Federated,
            account: 1,
            role_id: "AROA".into(),
            name: "s".into(),
            access_key_id: "ASIA".into(),
            secret: Secret::new("x".into()),
            issued: 1,
            expires: 100,
            policies: Some(vec![]),
            lineage: vec!["AIDA".into(), "AKIA".into()],
            federation: Some(SessionFederation {
                provider: "arn:p".into(),
                ..SessionFederation::default()
            }),
            attributes: SessionAttributes {
                tags: vec![SessionTag { key: "k".into(), value: "v".into(), transitive: true }],
                source_identity: "ada".into(),
                mfa_at: Some(7),
                ahead: 0,
                time_resets: 0,
                is_assumed_with_mfa: true,
            },
        }
    }

    #[test]
    fn issuer_signature_cannot_be_forged() {
        let node_key = |seed: u8| {
            let key = Arc::new(NodeKey::from_seed(&[seed; 32]).unwrap());
            key.mark_registered();
            key
        };
        let (issuer, other) = (node_key(1), node_key(2));
        let key = ClusterKey::new(&[7; 32]).unwrap().with_issuer(3, Arc::clone(&issuer));
        let token = session().seal(&key, [1; 12]).unwrap();
        // Opening requires only the cluster key.
        let other_node = ClusterKey::new(&[7; 32]).unwrap();
        let (opened, issued) = Session::open_with_issuer(&other_node, &token, 9).unwrap();
        let issued = issued.unwrap();
        assert_eq!((opened, issued.node), (session(), 3));
        assert!(issued.matches_key(&issuer.public()) && !issued.matches_key(&other.public()));
        assert!(issued.is_valid(&issuer.public()));
        assert!(!issued.is_valid(&other.public()));
        // A node with the cluster key can claim another issuer but cannot forge its signature.
        let forger = ClusterKey::new(&[7; 32]).unwrap().with_issuer(3, Arc::clone(&other));
        let forged = session().seal(&forger, [2; 12]).unwrap();
        let (_, issued) = Session::open_with_issuer(&other_node, &forged, 9).unwrap();
        let issued = issued.unwrap();
        assert_eq!(issued.node, 3);
        assert!(!issued.is_valid(&issuer.public()));
        let longer =
            IssuerSignature { signed: [&issued.signed[..], b"x"].concat(), ..issued.clone() };
        assert!(!longer.is_valid(&other.public()) && issued.is_valid(&other.public()));
        let unsigned = session().seal(&other_node, [3; 12]).unwrap();
        assert_eq!(Session::open_with_issuer(&other_node, &unsigned, 9).unwrap().1, None);
    }

    #[test]
    fn round_trips_until_expiration() {
        let key = ClusterKey::new(&[7; 32]).unwrap();
        let session = session();
        let token = session.seal(&key, [1; 12]).unwrap();
        assert_eq!(Session::open(&key, &token, 99).unwrap(), session);
        assert_eq!(Session::open(&key, &token, 100), Err(SessionError::Expired));
        assert_eq!(Session::open(&key, "AQAA", 1), Err(SessionError::Invalid));
        let debug = format!("{session:?}");
        assert!(!debug.contains('x'), "{debug}");
        assert_eq!(SessionKind::from_number(3), None);
    }
}
