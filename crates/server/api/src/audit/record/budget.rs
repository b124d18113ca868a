//! Decides who pays for a request's record, and whether there is room for it.

use tidegate_audit::{Event, Identity, Pool};
use tidegate_audit_log::{Payer, Purpose, Reservation, over_budget};
use tidegate_base::AccountId;
use tidegate_service::ServiceError;

use super::{Attribution, AuditRecord, Draft};
use crate::{
    audit::facts,
    operation::{Flag, Kind, Service},
};

/// The nominal size of the record of a change set's step.
const STEP_BYTES: u64 = 1 << 10;
/// An empty daily budget refills in this time.
const REFILL_MILLIS: u64 = 86_400_000;
/// A caller's smallest budget, that of a credential, is this fraction (1/n) of its tenant's.
const CREDENTIAL_FRACTION: u64 = 4;
/// An overdrawn budget that is asked about an earlier time than this assumes a wrong clock.
const LOOKBACK_MILLIS_MAX: u64 = 1_800_000;

impl AuditRecord {
    /// Attributes the request to a caller in `account`, if the budgets of `paying` have room.
    pub(super) fn attribute(
        &self,
        account: u64,
        paying: u64,
        identity: Identity,
    ) -> Result<(), ServiceError> {
        let mut slot = self.draft.lock();
        let Some(draft) = slot.as_deref_mut() else { return Ok(()) };
        let payer = Payer::new(paying, &identity, draft.event.time).reporting_to(account);
        // The record of a session cannot be dropped, so its budget must have room now.
        let operation = self.operation();
        let is_free_session = operation.kind == Kind::Session && operation.has(Flag::NoPermission);
        let charged = if is_free_session { payer.unprivileged() } else { payer };
        let is_exempt = draft.is_exempt || self.serves_gateway_clients(account);
        if !is_exempt && !self.admits(charged, &identity) {
            draft.attribution = Attribution::Unknown;
            return Err(over_budget());
        }
        draft.attribution = Attribution::Caller(payer);
        draft.event.set_pool(Pool::Share);
        draft.event.payer = if paying == account { 0 } else { paying };
        (draft.event.account, draft.event.identity) = (account, identity);
        Ok(())
    }

    /// Returns true if the payer's daily budgets have room for the request.
    fn admits(&self, payer: Payer, identity: &Identity) -> bool {
        self.api.audit_log.admits(payer, identity, self.operation().has(Flag::Revocation))
    }

    /// Checks that the payer's daily budgets have room for the steps of a change set. A budget
    /// refills at a constant rate, so it has room for them if it was not empty as long ago as they
    /// take to refill.
    ///
    /// # Errors
    /// `Overloaded` if they do not.
    pub(crate) fn admit_steps(&self, step_count: usize) -> Result<(), ServiceError> {
        let bytes = (step_count as u64).saturating_mul(STEP_BYTES);
        let budget_bytes = self.api.cluster.config.audit.daily_bytes_max / CREDENTIAL_FRACTION;
        let refill_millis = bytes.saturating_mul(REFILL_MILLIS) / budget_bytes.max(1);
        let time = self.api.audit_log.now().saturating_sub(refill_millis.min(LOOKBACK_MILLIS_MAX));
        let is_admitted = self.with_draft(|draft| {
            let event = &draft.event;
            self.admits(Payer::new(event.paying_account(), &event.identity, time), &event.identity)
        });
        if is_admitted == Some(false) { Err(over_budget()) } else { Ok(()) }
    }

    /// Returns true if a gateway makes this request for its clients. The gateway's own budgets do
    /// not throttle it, because that would stop every account.
    fn serves_gateway_clients(&self, account: u64) -> bool {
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

    /// Fails unless this node can record the request as a change or a session. The room stays
    /// reserved until the event is queued.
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
        draft.reservation = None;
        let account = draft.event.paying_account();
        let pool =
            self.api.audit_log.select_pool(account, is_stored_here, || self.purpose(draft))?;
        draft.event.set_pool(pool);
        if is_stored_here {
            draft.reservation = Some(Reservation::new(&self.api.audit_log, &draft.event));
        }
        Ok(())
    }

    fn purpose(&self, draft: &Draft) -> Purpose {
        let (operation, event) = (self.operation(), &draft.event);
        let view = self.api.cluster.views.load();
        let state = AccountId::from_u64(event.account).ok().and_then(|id| view.account(id).ok());
        let is_own = event.paying_account() == event.account;
        // A gateway's own permissions give its clients no reserve.
        let is_administrator = (is_own || !operation.has(Flag::Delegated))
            && state.is_some_and(|state| facts::is_administrator(&event.identity, state));
        Purpose {
            is_administrator,
            is_operator: is_own
                && event.account == self.api.audit_log.operator()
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
