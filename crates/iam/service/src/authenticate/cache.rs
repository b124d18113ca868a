//! The results of opening and verifying tokens.
//!
//! An entry records only facts that cannot change: a token's contents, and the public key that
//! verified it. Every use checks again that the token is within its lifetime and that the key is
//! still listed, and then checks the caller's status. No entry thus has to be invalidated.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use tidegate_authn::{ClusterKey, RequestSignature, SigningKey, SigningKeyCache};
use tidegate_model::{CallerRef, TenantCache};

use super::bearer_validity::BearerValidity;
use crate::View;

/// Estimated size of the cached sessions.
const SESSION_BYTES_MAX: usize = 8 << 20;
/// Estimated size of the cached bearer tokens.
const BEARER_BYTES_MAX: usize = 24 << 20;
/// Estimated size of a signing key.
const SIGNING_KEY_BYTES: usize = 1_400;

/// A node's caches for authentication.
#[derive(Debug)]
pub struct CredentialCache {
    /// The signing keys of long-term access keys, and the verified signatures of sessions.
    pub signing_keys: SigningKeyCache,
    sessions: TenantCache<Arc<VerifiedSession>>,
    bearers: TenantCache<Arc<VerifiedBearer>>,
}

/// An opened session token, with its signing key for one date, region and service.
#[derive(Debug)]
pub(crate) struct VerifiedSession {
    pub(crate) reference: CallerRef,
    /// The public key that verified the issuer's signature.
    pub(crate) issuer_key: Bytes,
    pub(crate) signing_key: SigningKey,
}

/// A bearer token that is valid for one audience.
#[derive(Debug)]
pub(crate) struct VerifiedBearer {
    pub(crate) reference: CallerRef,
    /// Seconds since the Unix epoch.
    pub(crate) issued: u64,
    pub(crate) validity: Arc<BearerValidity>,
    /// The public key that verified the signature.
    pub(crate) jwk: String,
}

impl Default for CredentialCache {
    fn default() -> Self {
        Self {
            signing_keys: SigningKeyCache::default(),
            sessions: TenantCache::new(SESSION_BYTES_MAX),
            bearers: TenantCache::new(BEARER_BYTES_MAX),
        }
    }
}

/// Returns the scope of the tokens that these cluster keys have opened.
fn scope(key: &ClusterKey) -> u64 {
    key.ids().fold(0, |scope: u64, id| scope.rotate_left(16) ^ u64::from(id))
}

/// Returns `None` unless the request's session can be cached. The key of a Version 2 signature is
/// as powerful as the secret.
fn session_key(presented: &RequestSignature) -> Option<[&str; 5]> {
    if presented.kind.is_version_2() {
        return None;
    }
    let RequestSignature { access_key_id, session_token, date, region, service, .. } = presented;
    Some([session_token.as_ref()?, access_key_id, date, region, service].map(String::as_str))
}

/// Returns a generous estimate of a caller's size in memory.
fn estimated_bytes(reference: &CallerRef) -> usize {
    size_of::<CallerRef>() + 3 * reference.encoded_len()
}

impl CredentialCache {
    pub(crate) fn session(
        &self,
        key: &ClusterKey,
        presented: &RequestSignature,
    ) -> Option<Arc<VerifiedSession>> {
        self.sessions.get(scope(key), &session_key(presented)?)
    }

    /// Caches a session. Call this only after its key has verified `presented`: a client that has
    /// only seen the token could otherwise fill its tenant's share with arbitrary regions.
    pub(crate) fn insert_session(
        &self,
        view: &View,
        key: &ClusterKey,
        presented: &RequestSignature,
        session: VerifiedSession,
    ) {
        let Some(parts) = session_key(presented) else { return };
        let holder = view.directory.tenancy(session.reference.account).part();
        let bytes = SIGNING_KEY_BYTES + estimated_bytes(&session.reference);
        self.sessions.insert(holder, scope(key), &parts, Arc::new(session), bytes);
    }

    pub(crate) fn bearer(
        &self,
        key: &ClusterKey,
        token: &str,
        audience: &str,
    ) -> Option<Arc<VerifiedBearer>> {
        self.bearers.get(scope(key), &[token, audience])
    }

    pub(crate) fn insert_bearer(
        &self,
        view: &View,
        key: &ClusterKey,
        token: &str,
        audience: &str,
        bearer: Arc<VerifiedBearer>,
    ) {
        let holder = view.directory.tenancy(bearer.reference.account).part();
        let bytes = bearer.jwk.len() + estimated_bytes(&bearer.reference);
        self.bearers.insert(holder, scope(key), &[token, audience], bearer, bytes);
    }
}
