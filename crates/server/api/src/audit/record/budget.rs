//! Decides who pays for a request's record, and whether there is room for it.

use tidegate_audit::{Event, Identity};
use tidegate_audit_log::{Payer, Purpose, over_budget};
use tidegate_base::AccountId;
use tidegate_service::ServiceError;

use super::{Attribution, AuditRecord, Draft};
use crate::{
    audit::facts,
    operation::{Flag, Kind, Service},
};

impl AuditRecord {
    /// Returns true if the payer's daily budgets have room for the request.
    pub(super) fn admits(&self, payer: Payer, identity: &Identity) -> bool {
        self.api.audit_log.admits(payer, identity, self.operation().has(Flag::Revocation))
    }

    /// Returns true if a gateway makes this request for its clients. The gateway's own budgets do
    /// not throttle it, because that would stop every account.
    pub(super) fn serves_gateway_clients(&self, account: u64) -> bool {
        let operation = self.operation();
        (operation.has(Flag::Delegated) || operation.has(Flag::Lookup))
            && account == self.api.audit_log.operator()
    }

    /// Charges the record to the budgets of `account`, on whose behalf the caller acts. The record
    /// stays in the caller's log.
    ///
    /// # Errors
    /// `Overloaded` if those budgets are exhausted. The request is then not recorded, so that it
    /// costs the caller nothing.
    pub(crate) fn charge_to(&self, account: u64) -> Result<(), ServiceError> {
        let is_admitted = self.with_draft(|draft| {
            let Event { identity, time, .. } = &draft.event;
            let payer = Payer::new(account, identity, *time);
            let is_admitted = self.admits(payer, identity);
            draft.attribution =
                if is_admitted { Attribution::Caller(payer) } else { Attribution::Unknown };
            (draft.event.payer, draft.is_lookup) = (account, false);
            is_admitted
        });
        if is_admitted == Some(false) { Err(over_budget()) } else { Ok(()) }
    }

    /// Fails if the request is a change or a session, and neither its account's share of the log
    /// nor a reserve can pay for it. Some changes commit nothing, so this precedes the handler.
    pub(crate) fn check_share(&self) -> Result<(), ServiceError> {
        let operation = self.operation();
        // The payer of a delegated request is not known yet.
        if operation.kind == Kind::Read || operation.has(Flag::Delegated) {
            return Ok(());
        }
        self.with_draft(|draft| self.select_pool(draft, false)).unwrap_or(Ok(()))
    }

    /// Fails unless this node can record the request as a change or a session.
    pub(crate) fn check_room(&self) -> Result<(), ServiceError> {
        self.with_draft(|draft| self.check_room_for(draft)).unwrap_or(Ok(()))
    }

    pub(super) fn check_room_for(&self, draft: &mut Draft) -> Result<(), ServiceError> {
        // Failed sign-ins must always count towards a lockout, and an error would reveal the user.
        if draft.is_exempt || matches!(draft.attribution, Attribution::Unauthenticated) {
            return Ok(());
        }
        self.api.audit_log.check_disk()?;
        self.select_pool(draft, true)
    }

    /// `is_stored_here` is false while the request may still be forwarded to another node.
    fn select_pool(&self, draft: &mut Draft, is_stored_here: bool) -> Result<(), ServiceError> {
        if draft.is_in_log_entry || !matches!(draft.attribution, Attribution::Caller(_)) {
            return Ok(());
        }
        let account = draft.event.paying_account();
        let pool =
            self.api.audit_log.select_pool(account, is_stored_here, || self.purpose(draft))?;
        draft.event.set_pool(pool);
        Ok(())
    }

    fn purpose(&self, draft: &Draft) -> Purpose {
        let (operation, event) = (self.operation(), &draft.event);
        let view = self.api.cluster.views.load();
        let state = AccountId::from_u64(event.account).ok().and_then(|id| view.account(id).ok());
        // A gateway's own permissions give its clients no reserve.
        let is_own = event.paying_account() == event.account;
        let is_administrator =
            is_own && state.is_some_and(|state| facts::is_administrator(&event.identity, state));
        Purpose {
            is_administrator,
            is_operator: event.paying_account() == self.api.audit_log.operator()
                && (is_administrator
                    || (operation.service == Service::Tidegate && !draft.is_delegated)),
            is_revocation: operation.has(Flag::Revocation) && !draft.request.is_activation(),
            is_session: operation.kind == Kind::Session,
        }
    }

    /// Abridges the event of a rejected request, and returns the payer for the request's outcome.
    pub(super) fn settle(&self, draft: &mut Draft, payer: Payer, has_failed: bool) -> Payer {
        let is_rejected = has_failed && !draft.has_taken_effect;
        if is_rejected {
            draft.event.abridge();
        }
        let (operation, event) = (self.operation(), &draft.event);
        let is_lookup = draft.is_lookup || (operation.has(Flag::Lookup) && !event.is_denied());
        if is_lookup && event.account == self.api.audit_log.operator() {
            payer.lookup()
        } else if is_rejected || operation.has(Flag::NoPermission) {
            payer.unprivileged()
        } else {
            payer
        }
    }
}
