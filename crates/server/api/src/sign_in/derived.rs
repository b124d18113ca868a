//! Rules for brokered sessions and switched roles, whose credentials can derive from principals of
//! several accounts.
//!
//! An account's Raft group ends only the sessions that it stores, so these rules are evaluated on
//! every request.

use std::sync::Arc;

use tidegate_authn::Session as Credentials;
use tidegate_model::{
    AccountState,
    compliance::lineage_user,
    node_local::{QuarantineSubject, quarantine_claims},
    sign_in::SignInSession,
};
use tidegate_service::claim_validator;

use super::request::Request;

/// Returns the principals and access keys of other accounts that `credentials` derive from.
fn foreign_ancestors(
    req: &Request<'_>,
    credentials: &Credentials,
) -> Vec<(Arc<AccountState>, String)> {
    let parse = |entry: &String| {
        let (account, id) = entry.split_once('/')?;
        Some((req.account(account.parse().ok()?)?, id.to_owned()))
    };
    credentials.lineage.iter().filter_map(parse).collect()
}

/// Returns true if `session` has no second factor, although the account of `credentials` or the
/// user behind them has required one at any time since the credentials came into use.
pub(super) fn lacks_required_mfa(
    req: &Request<'_>,
    session: &SignInSession,
    credentials: &Credentials,
) -> bool {
    if !session.factor.is_empty() || !session.provider.is_empty() {
        return false;
    }
    let now = req.now();
    let issued = credentials.issued.saturating_sub(credentials.attributes.ahead);
    let start = session.authenticated.max(issued);
    let is_required = |state: &AccountState, id: &str| state.has_required_mfa_since(id, start, now);
    let entity = lineage_user(&credentials.lineage).unwrap_or(&session.entity);
    req.account(credentials.account).is_some_and(|state| is_required(&state, entity))
        || foreign_ancestors(req, credentials)
            .iter()
            .any(|(state, id)| state.user_by_id(id).is_some() && is_required(state, id))
}

/// Returns true if `credentials` derive from a user of another account who has been deleted, or has
/// been a service user without an exception since `start`.
pub(super) fn was_barred(req: &Request<'_>, credentials: &Credentials, start: u64) -> bool {
    foreign_ancestors(req, credentials).iter().any(|(state, entry)| {
        lineage_user(core::slice::from_ref(entry))
            .is_some_and(|user| state.may_have_been_barred_since(user, start, req.now()))
    })
}

/// Returns true if a quarantine has covered `credentials` since `start`, even if it has been lifted
/// or has expired. Nodes keep a quarantine for longer than a session can last.
pub(super) fn was_quarantined(req: &Request<'_>, credentials: &Credentials, start: u64) -> bool {
    let (view, now) = (req.cluster.views.load(), req.now());
    let was_covered = |state: &AccountState, entity: &str, access_key: &str, lineage: &[String]| {
        let account = state.id().as_u64();
        let subject = QuarantineSubject { account, is_root: false, entity, access_key, lineage };
        let is_trusted = claim_validator(&view, state);
        quarantine_claims(Some(&view.region), state).any(|(quarantine, claim)| {
            let overlaps = quarantine.issued <= now
                && if state.has_lifted(&quarantine.id) {
                    start <= quarantine.issued
                } else {
                    start <= quarantine.until
                };
            overlaps && quarantine.covers(&subject) && is_trusted(claim)
        })
    };
    let Credentials { account, role_id, access_key_id, lineage, .. } = credentials;
    req.account(*account).is_some_and(|state| was_covered(&state, role_id, access_key_id, lineage))
        || foreign_ancestors(req, credentials)
            .into_iter()
            .any(|(state, id)| was_covered(&state, "", "", &[id]))
}
