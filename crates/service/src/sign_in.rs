//! The credentials of people who have signed in. They are sessions like those of STS, so every door
//! checks them as it checks the others.

use std::sync::Arc;

use tidegate_authn::{ClusterKey, Session, SessionAttributes, SessionKind, SigningKeyCache};
use tidegate_model::{
    AccountState,
    region::{ROOT_ENTITY, Subject},
    sign_in::SIGNED_IN_MILLIS_MAX,
};
use tidegate_policy::{AccountId, Context, UnixMillis};

use crate::{
    Caller, Reason, ServiceError, View,
    authenticate::{check_issuer, reference_of},
    check_standing, refusal,
    standing::contained,
    sts::{Order, issue},
};

/// Refuses a user who is quarantined. `entity` is her unique id, or `root`.
pub fn check_free(
    view: &View,
    state: &AccountState,
    entity: &str,
    now: UnixMillis,
) -> Result<(), ServiceError> {
    let subject = Subject {
        account: state.id().as_u64(),
        root: entity == ROOT_ENTITY,
        entity,
        access_key: "",
        lineage: &[],
    };
    contained(view, state, &subject, now).map_or(Ok(()), |quarantine| Err(refusal(quarantine)))
}

/// Makes the credentials of a user who signs in at `now`.
pub fn credentials(
    view: &View,
    account: AccountId,
    entity: &str,
    has_mfa: bool,
    now: UnixMillis,
    entropy: &mut dyn FnMut(&mut [u8]),
    key: &ClusterKey,
) -> Result<Session, ServiceError> {
    let order = Order {
        kind: SessionKind::User,
        account: account.as_u64(),
        entity: if entity == ROOT_ENTITY { String::new() } else { entity.to_owned() },
        name: String::new(),
        issued: now.0,
        good_from: 0,
        expires: now.0 + SIGNED_IN_MILLIS_MAX,
        policies: None,
        lineage: Vec::new(),
        attributes: SessionAttributes {
            mfa_at: has_mfa.then_some(now.0),
            ..SessionAttributes::default()
        },
        federation: None,
    };
    issue(view, order, entropy, key).map(|issued| issued.session)
}

/// Opens a session token that the account's own records hold, and checks the node that signed it.
/// [`caller`] checks its end.
pub fn open(
    view: &View,
    key: &ClusterKey,
    cache: &SigningKeyCache,
    token: &str,
) -> Result<Session, ServiceError> {
    let (session, issued) = Session::open_issued(key, token, 0)
        .map_err(|e| ServiceError::new(Reason::InvalidClientTokenId, e.to_string()))?;
    check_issuer(view, key.node(), cache, &session, issued.as_ref())?;
    Ok(session)
}

/// The caller of proven credentials, unless they have ended or are quarantined.
pub fn caller(
    view: &View,
    session: &Session,
    now: UnixMillis,
    context: Context,
) -> Result<Caller, ServiceError> {
    let account = AccountId::from_u64(session.account)
        .map_err(|e| ServiceError::new(Reason::Internal, e.to_string()))?;
    let (state, group) = (Arc::clone(view.account(account)?), view.group_of(account)?);
    let reference = reference_of(session.clone());
    let resolved = state.resolve(&reference, now.0)?;
    check_standing(view, &state, &reference, &resolved, now)?;
    let organization = view.organization();
    Ok(Caller { reference, account, group, state, resolved, context, organization, checks: None })
}
