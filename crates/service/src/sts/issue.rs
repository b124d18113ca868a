//! Making a session: its key, its secret and its token.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use tidegate_authn::{
    ClusterKey, Secret, Session, SessionAttributes, SessionFederation, SessionKind,
};
use tidegate_model::ids;
use tidegate_policy::{AccountId, PolicyDocument, PolicyKind, aws, aws_managed};

use crate::{
    Reason, ServiceError, View, authenticate::counts_everywhere, sts::SESSION_SECONDS_MIN,
};

/// A session that is to be made.
#[derive(Debug)]
pub(crate) struct Order {
    pub(crate) kind: SessionKind,
    pub(crate) account: u64,
    /// `AROA…`, `AIDA…`, or empty for the root user.
    pub(crate) entity: String,
    pub(crate) name: String,
    /// In milliseconds since the Unix epoch, like `expires`.
    pub(crate) issued: u64,
    /// The least time of issue with which the session is not void; 0: any.
    pub(crate) good_from: u64,
    pub(crate) expires: u64,
    pub(crate) policies: Option<Vec<String>>,
    pub(crate) lineage: Vec<String>,
    pub(crate) attributes: SessionAttributes,
    /// What an identity provider said, where it was one that vouched for the session.
    pub(crate) federation: Option<SessionFederation>,
}

/// A session and what goes with every call that it signs.
#[derive(Clone, Debug)]
pub struct Issued {
    /// The session.
    pub session: Session,
    /// The session token.
    pub token: String,
}

/// Makes a session.
///
/// # Errors
/// [`Reason::NotReady`]: no node would take it, because the key of this one is not known yet.
pub(crate) fn issue(
    view: &View,
    order: Order,
    entropy: &mut dyn FnMut(&mut [u8]),
    key: &ClusterKey,
) -> Result<Issued, ServiceError> {
    if !key.issues() {
        let message = "this node can't begin sessions yet: the cluster does not know its signing key; try again, or ask another node";
        return Err(ServiceError::new(Reason::NotReady, message));
    }
    // The clock of this node may be behind that of the node that made the account.
    let made = AccountId::from_u64(order.account).ok().and_then(|a| view.account(a).ok());
    let begun = order.issued.max(made.map_or(0, |account| account.created()));
    let issued = begun.max(order.good_from);
    let mut draw = || {
        let mut bytes = [0; 16];
        entropy(&mut bytes);
        bytes
    };
    let access_key_id = ids::session_key_id(order.account, &draw());
    let mut secret = STANDARD.encode([draw(), draw(), draw()].concat());
    secret.truncate(40);
    let mut session = Session {
        kind: order.kind,
        account: order.account,
        role_id: order.entity,
        name: order.name,
        access_key_id,
        secret: Secret::new(secret),
        issued,
        expires: order.expires,
        policies: order.policies,
        lineage: order.lineage,
        attributes: SessionAttributes { ahead: issued - begun, ..order.attributes },
        federation: order.federation,
    };
    if key.node().is_some_and(|node| !counts_everywhere(view, node, &session)) {
        // Clients then ask again soon, and get a voter's session once there is one.
        session.expires =
            session.expires.min(order.issued + u64::from(SESSION_SECONDS_MIN) * 1_000);
    }
    let mut nonce = [0; 12];
    entropy(&mut nonce);
    let token =
        session.seal(key, nonce).map_err(|e| ServiceError::new(Reason::Internal, e.to_string()))?;
    Ok(Issued { session, token })
}

/// Rejects session policies that AWS rejects.
pub(crate) fn check_policies(policies: &[String]) -> Result<(), ServiceError> {
    for text in policies.iter().filter(|text| aws_managed::find(text).is_none()) {
        aws::check(text, PolicyKind::Session)
            .and_then(|()| PolicyDocument::parse(text, PolicyKind::Session))
            .map_err(|e| ServiceError::new(Reason::MalformedPolicyDocument, e.to_string()))?;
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

    fn order() -> Order {
        Order {
            kind: SessionKind::Role,
            account: 123_456_789_012,
            entity: "AROAWORKER".into(),
            name: "work".into(),
            issued: NOW,
            good_from: 0,
            expires: NOW + HOUR,
            policies: None,
            lineage: Vec::new(),
            attributes: SessionAttributes::default(),
            federation: None,
        }
    }

    #[test]
    fn who_can_not_sign_begins_no_session_that_others_would_refuse() {
        let mine = Arc::new(NodeKey::from_seed(&[7; 32]).unwrap());
        let key = ClusterKey::new(1, &[7; 32]).unwrap().issuing_as(2, Arc::clone(&mine));
        let begin = |view: &View| issue(view, order(), &mut |bytes| bytes.fill(9), &key);
        let view = View::default();
        assert_eq!(begin(&view).unwrap_err().reason, Reason::NotReady);

        mine.is_known_now();
        assert!(begin(&view).is_ok());
    }
}
