//! Decides whether the node that issued a session is trusted with it.
//!
//! The signature is verified once. Trust in the signer can end at any time, so
//! [`check_caller_status`](crate::check_caller_status) checks it whenever the session is used.

use bytes::Bytes;
use tidegate_authn::{IssuerSignature, SigningKeyCache};
use tidegate_base::AccountId;
use tidegate_model::{CallerRef, SessionIssuer, ids::is_long_term_key_id};

use crate::{Reason, ServiceError, View, quarantine_status::foreign_lineage};

/// Returns true if `node` had already been removed from the cluster at the given time.
fn issued_after_removal(view: &View, node: u64, issued_at: u64) -> bool {
    let departed = view.directory.departed(node).filter(|_| view.directory.node(node).is_none());
    departed.is_some_and(|departed| issued_at > departed.removed_at)
}

/// Returns true if `node` can issue the session as a voter does: for all nodes, and with its full
/// lifetime.
pub(crate) fn is_full_issuer(view: &View, node: u64, session: &CallerRef) -> bool {
    let directory = &view.directory;
    AccountId::from_u64(session.account).is_ok_and(|account| {
        directory.issues_everywhere(node, account)
            || directory.was_authoritative_for(node, account, session.issued, session.expires)
    })
}

/// Returns true if the session derives from an access key that is deleted or inactive.
fn has_revoked_key(view: &View, session: &CallerRef) -> bool {
    let is_revoked = |account: u64, lineage: &[String]| {
        let state = view.readable_account(account);
        let is_active = |id: &str| state.and_then(|s| s.access_key(id)).is_some_and(|k| k.active);
        lineage.iter().any(|entry| is_long_term_key_id(entry) && !is_active(entry))
    };
    is_revoked(session.account, &session.lineage)
        || foreign_lineage(&session.lineage).iter().any(|(id, lineage)| is_revoked(*id, lineage))
}

/// Returns why other nodes reject a session that `node` has issued, if they do.
fn reason_to_reject(view: &View, node: u64, session: &CallerRef) -> Option<&'static str> {
    if is_full_issuer(view, node, session) {
        None
    } else if view.directory.standbys().any(|id| id == node) {
        // A partitioned standby still accepts a key that was revoked since.
        has_revoked_key(view, session).then_some("and its access key is deleted or inactive")
    } else {
        Some("so it is read-only and valid only at that node")
    }
}

fn invalid(message: impl Into<String>) -> ServiceError {
    ServiceError::new(Reason::InvalidClientTokenId, message)
}

fn unknown_key(node: u64) -> ServiceError {
    invalid(format!(
        "the session token refers to an unknown key of node n{node}; the key may not have \
         propagated yet"
    ))
}

/// Verifies that a cluster node issued the session. Every node can seal a token with the cluster
/// key, so the token must also be signed with a node key listed in the directory. Also returns
/// that key.
pub(crate) fn verify(
    view: &View,
    me: Option<u64>,
    cache: &SigningKeyCache,
    signature: Option<&IssuerSignature>,
) -> Result<(SessionIssuer, Bytes), ServiceError> {
    let signature = signature
        .ok_or_else(|| invalid("the session token is not signed by a node of this cluster"))?;
    let node = signature.node;
    let key = view.directory.signing_keys_of(node).find(|key| signature.matches_key(&key.public));
    let key = key.ok_or_else(|| unknown_key(node))?;
    if !cache.is_issuer_valid(signature, &key.public) {
        let message = format!("the session token has an invalid signature from node n{node}");
        return Err(invalid(message));
    }
    Ok((SessionIssuer { node, key: key.number, is_local: me == Some(node) }, key.public.clone()))
}

/// Returns true if the directory still lists `public` as the key of the session's issuer.
pub(crate) fn is_listed(view: &View, session: &CallerRef, public: &[u8]) -> bool {
    session.issuer.as_ref().is_some_and(|issuer| {
        let mut keys = view.directory.signing_keys_of(issuer.node);
        keys.any(|key| key.number == issuer.key && *key.public == *public)
    })
}

/// Rejects a session whose issuer is not trusted with it in `view`.
pub(crate) fn check(view: &View, session: &CallerRef) -> Result<(), ServiceError> {
    let Some(SessionIssuer { node, key, is_local }) = session.issuer else { return Ok(()) };
    let key = view.directory.signing_keys_of(node).find(|listed| listed.number == key);
    if key.ok_or_else(|| unknown_key(node))?.barred {
        return Err(invalid(format!("sessions issued by node n{node} have been revoked")));
    }
    if issued_after_removal(view, node, session.issued) {
        return Err(invalid(format!("node n{node} was removed before it issued the session")));
    }
    if !is_local && let Some(reason) = reason_to_reject(view, node, session) {
        return Err(invalid(format!(
            "node n{node} issued the session without a voter, {reason}: request a new session"
        )));
    }
    Ok(())
}
