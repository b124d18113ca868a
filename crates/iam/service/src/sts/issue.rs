//! Creates a session's access key, secret and token.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use tidegate_authn::{
    ClusterKey, Secret, Session, SessionAttributes, SessionFederation, SessionKind,
};
use tidegate_base::{AccountId, UnixMillis};
use tidegate_model::{AccountState, ids, record::Role};
use tidegate_policy::{PolicyDocument, PolicyKind, aws, aws_managed};

use crate::{
    Reason, ServiceError, View,
    authenticate::{caller_ref_from_session, issuer::is_full_issuer},
    sts::{SESSION_SECONDS_MIN, min_issue_time},
};

/// The parameters of a new session.
#[derive(Debug)]
pub(crate) struct SessionSpec {
    pub(crate) kind: SessionKind,
    pub(crate) account: u64,
    /// `AROA…`, `AIDA…`, or empty for the root user.
    pub(crate) entity: String,
    pub(crate) name: String,
    /// In milliseconds since the Unix epoch, like `expires`.
    pub(crate) issued: u64,
    /// The earliest issue time that an existing revocation does not cover; 0 if there is none.
    pub(crate) min_issue_time: u64,
    pub(crate) expires: u64,
    pub(crate) policies: Option<Vec<String>>,
    pub(crate) lineage: Vec<String>,
    pub(crate) attributes: SessionAttributes,
    /// The identity provider's claims, for a federated session.
    pub(crate) federation: Option<SessionFederation>,
}

impl SessionSpec {
    /// Describes a session that lasts `millis` from `now`, with no entity, policies or lineage.
    pub(crate) fn new(kind: SessionKind, account: AccountId, now: UnixMillis, millis: u64) -> Self {
        Self {
            kind,
            account: account.as_u64(),
            entity: String::new(),
            name: String::new(),
            issued: now.0,
            min_issue_time: 0,
            expires: now.0 + millis,
            policies: None,
            lineage: Vec::new(),
            attributes: SessionAttributes::default(),
            federation: None,
        }
    }

    /// Describes a session of `role` that the role's earlier revocations do not cover.
    pub(crate) fn for_role(
        view: &View,
        state: &AccountState,
        role: &Role,
        name: &str,
        now: UnixMillis,
        millis: u64,
    ) -> Self {
        Self {
            entity: role.id.clone(),
            name: name.to_owned(),
            min_issue_time: min_issue_time(view, state, &role.id, now),
            ..Self::new(SessionKind::Role, state.id(), now, millis)
        }
    }
}

/// A new session and its token.
#[derive(Clone, Debug)]
pub struct IssuedSession {
    /// The session.
    pub session: Session,
    /// The session token.
    pub token: String,
}

/// Creates a session and seals its token.
///
/// # Errors
///
/// [`Reason::NotReady`] if this node's signing key is not registered yet, so no node would accept
/// the session.
pub(crate) fn issue(
    view: &View,
    spec: SessionSpec,
    entropy: &mut dyn FnMut(&mut [u8]),
    key: &ClusterKey,
) -> Result<IssuedSession, ServiceError> {
    if !key.can_issue() {
        let message = "this node cannot issue sessions until its signing key is registered with \
             the cluster; retry or use another node";
        return Err(ServiceError::new(Reason::NotReady, message));
    }
    // This node's clock may lag that of the node that created the account.
    let account_state = view.readable_account(spec.account);
    let started_at = spec.issued.max(account_state.map_or(0, |account| account.created()));
    let issued = started_at.max(spec.min_issue_time);
    let mut random_bytes = || {
        let mut bytes = [0; 16];
        entropy(&mut bytes);
        bytes
    };
    let access_key_id = ids::session_key_id(spec.account, &random_bytes());
    let mut secret = STANDARD.encode([random_bytes(), random_bytes(), random_bytes()].concat());
    secret.truncate(40);
    let mut session = Session {
        kind: spec.kind,
        account: spec.account,
        role_id: spec.entity,
        name: spec.name,
        access_key_id,
        secret: Secret::new(secret),
        issued,
        expires: spec.expires,
        policies: spec.policies,
        lineage: spec.lineage,
        attributes: SessionAttributes {
            ahead: issued - started_at,
            time_resets: account_state.map_or(0, |account| account.time_resets().len() as u64),
            ..spec.attributes
        },
        federation: spec.federation,
    };
    let reference = caller_ref_from_session(session.clone());
    if key.node().is_some_and(|node| !is_full_issuer(view, node, &reference)) {
        // A short expiration makes clients refresh soon and get a full session once a voter is
        // reachable. It also limits what a standby can grant from an outdated view.
        session.expires = session.expires.min(spec.issued + u64::from(SESSION_SECONDS_MIN) * 1_000);
    }
    let mut nonce = [0; 12];
    entropy(&mut nonce);
    let token = session.seal(key, nonce).map_err(ServiceError::internal)?;
    Ok(IssuedSession { session, token })
}

/// Rejects session policies that AWS rejects.
pub(crate) fn check_policies(policies: &[String]) -> Result<(), ServiceError> {
    for text in policies.iter().filter(|text| aws_managed::find(text).is_none()) {
        aws::check(text, PolicyKind::Session)
            .and_then(|()| PolicyDocument::parse(text, PolicyKind::Session))
            .map_err(|e| tidegate_model::Rejection::malformed(&e))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tidegate_authn::NodeKey;

    use super::*;

    const NOW: u64 = 1_795_467_600_000;
    const HOUR: u64 = 3_600_000;

    fn spec() -> SessionSpec {
        SessionSpec {
            kind: SessionKind::Role,
            account: 123_456_789_012,
            entity: "AROAWORKER".into(),
            name: "work".into(),
            issued: NOW,
            min_issue_time: 0,
            expires: NOW + HOUR,
            policies: None,
            lineage: Vec::new(),
            attributes: SessionAttributes::default(),
            federation: None,
        }
    }

    #[test]
    fn requires_registered_node_key() {
        let node_key = Arc::new(NodeKey::from_seed(&[7; 32]).unwrap());
        let key = ClusterKey::new(&[7; 32]).unwrap().with_issuer(2, Arc::clone(&node_key));
        let try_issue = |view: &View| issue(view, spec(), &mut |bytes| bytes.fill(9), &key);
        let view = View::default();
        assert_eq!(try_issue(&view).unwrap_err().reason, Reason::NotReady);

        node_key.mark_registered();
        assert!(try_issue(&view).is_ok());
    }
}
