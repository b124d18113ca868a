//! Credentials for console users. They are ordinary STS-style sessions, so every front end
//! validates them the same way.

use tidegate_authn::{ClusterKey, Session, SessionKind, SigningKeyCache};
use tidegate_base::{AccountId, UnixMillis};
use tidegate_model::{
    AccountState, CallerRef, compliance::lineage_user, node_local::ROOT_ENTITY,
    sign_in::SIGN_IN_SESSION_MILLIS_MAX,
};
use tidegate_policy::{Context, PrincipalKind};

use crate::{
    Caller, Reason, ServiceError, View,
    authenticate::{caller_ref_from_session, issuer},
    quarantine_status::{check_lineage_accounts, check_not_quarantined, foreign_lineage},
    sts::{SessionSpec, issue},
};

/// Rejects a user who is quarantined or whose status does not allow signing in. `entity` is the
/// user's unique id, or `root`.
pub fn check_eligible(
    view: &View,
    state: &AccountState,
    entity: &str,
    now: UnixMillis,
) -> Result<(), ServiceError> {
    state
        .check_can_sign_in(entity, now.0)
        .map_err(|denial| ServiceError::denied(denial.to_string()))?;
    check_not_quarantined(view, state, entity, now)
}

/// Rejects temporary credentials that cannot be used in the console: those of neither a role nor a
/// federated user, and those that would bypass a control on the sign-in of the user behind them.
pub fn check_brokered(view: &View, caller: &Caller, now: UnixMillis) -> Result<(), ServiceError> {
    let denied = |message: &str| Err(ServiceError::denied(message));
    let (kind, lineage) = (caller.resolved.principal.kind, &caller.reference.lineage);
    if !matches!(kind, PrincipalKind::AssumedRole | PrincipalKind::FederatedUser) {
        return denied("Only credentials of a role or from GetFederationToken can sign in.");
    }
    if lineage.iter().any(|entry| entry == ROOT_ENTITY)
        && caller.state.requires_sign_in_reason(ROOT_ENTITY, now.0)
    {
        return denied("This account requires the root user to sign in with a reason.");
    }
    let is_barred = |state: &AccountState, lineage: &[String]| {
        lineage_user(lineage).is_some_and(|user| state.is_barred_from_sign_in(user, now.0))
    };
    check_lineage_accounts(view, lineage)?;
    let is_barred_elsewhere = foreign_lineage(lineage).iter().any(|(account, lineage)| {
        let state = view.readable_account(*account);
        state.is_some_and(|state| is_barred(state, lineage))
    });
    if is_barred(&caller.state, lineage) || is_barred_elsewhere {
        return denied(
            "These credentials derive from a service user, which needs an exception to sign in.",
        );
    }
    Ok(())
}

/// Issues credentials for a user who signs in at `now`.
pub fn credentials(
    view: &View,
    account: AccountId,
    entity: &str,
    has_mfa: bool,
    now: UnixMillis,
    entropy: &mut dyn FnMut(&mut [u8]),
    key: &ClusterKey,
) -> Result<Session, ServiceError> {
    let mut spec = SessionSpec::new(SessionKind::User, account, now, SIGN_IN_SESSION_MILLIS_MAX);
    spec.entity = if entity == ROOT_ENTITY { String::new() } else { entity.to_owned() };
    spec.attributes.mfa_at = has_mfa.then_some(now.0);
    issue(view, spec, entropy, key).map(|issued| issued.session)
}

/// Opens a session token stored in the account's own records and verifies the node that signed it.
/// Expiration is checked by [`caller`].
pub fn open(
    view: &View,
    key: &ClusterKey,
    cache: &SigningKeyCache,
    token: &str,
) -> Result<Session, ServiceError> {
    let (session, signature) = Session::open_with_issuer(key, token, 0)
        .map_err(|e| ServiceError::new(Reason::InvalidClientTokenId, e.to_string()))?;
    let issuer = Some(issuer::verify(view, key.node(), cache, signature.as_ref())?.0);
    issuer::check(view, &CallerRef { issuer, ..caller_ref_from_session(session.clone()) })?;
    Ok(session)
}

/// Returns the caller for a verified session, unless it has expired or is quarantined.
pub fn caller(
    view: &View,
    session: &Session,
    now: UnixMillis,
    context: Context,
) -> Result<Caller, ServiceError> {
    let account = AccountId::from_u64(session.account).map_err(ServiceError::internal)?;
    let reference = caller_ref_from_session(session.clone());
    Caller::resolve(view, view.account(account)?, reference, now, context)
}
