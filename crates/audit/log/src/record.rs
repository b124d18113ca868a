//! The interface through which the request pipeline writes events.

use core::time::Duration;
use std::sync::{Arc, atomic::Ordering};

use prost::Message as _;
use tidegate_audit::{AuthenticationFailure, Event, Identity, Pool, alarms::Alarm};
use tidegate_aws_protocol::Code;
use tidegate_cluster::config::audit::OnFailure;
use tidegate_service::{Reason, ServiceError};

use crate::{
    backlog::{INDEX_BYTES, Payer, Shortage},
    log::AuditLog,
    outbox,
    shares::{Purpose, Room},
};

/// How often a request polls for room in a full backlog before it responds anyway.
const BACKPRESSURE_POLLS: u32 = 100;
const BACKPRESSURE_INTERVAL: Duration = Duration::from_millis(10);

/// Returns the error of a request whose daily budget is exhausted.
pub fn over_budget() -> ServiceError {
    let message = "audit log rate limit exceeded: see the audit.daily_bytes_max setting";
    ServiceError::new(Reason::Overloaded, message)
}

fn over_share(account: u64) -> ServiceError {
    let message = format!(
        "account {account:012} has exhausted its share of the audit log: an operator must raise \
         audit.bytes_max or lower audit.retention_days"
    );
    ServiceError::new(Reason::LimitExceeded, message)
}

/// Room in an account's allowance for an event that is not queued yet. It is released on drop.
#[derive(Debug)]
#[must_use]
pub struct Reservation {
    log: Arc<AuditLog>,
    pool: Pool,
    account: u64,
    bytes: usize,
}

impl Reservation {
    /// Counts `event` against its pool and its paying account.
    pub fn new(log: &Arc<AuditLog>, event: &Event) -> Self {
        let (pool, account) = (event.pool(), event.paying_account());
        let bytes = event.encoded_len() + INDEX_BYTES;
        log.backlog.lock().shares.hold(pool, account, bytes);
        Self { log: Arc::clone(log), pool, account, bytes }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.log.backlog.lock().shares.release(self.pool, self.account, self.bytes);
    }
}

impl AuditLog {
    /// Returns true if the caller's daily budget has room for another event. `is_revocation` is
    /// true if the operation can revoke access.
    pub fn admits(&self, payer: Payer, identity: &Identity, is_revocation: bool) -> bool {
        self.backlog_for(payer.account).admits(payer, identity, is_revocation)
    }

    /// Returns the pool that pays for a change or a session of `account`. `is_stored_here` is false
    /// if another node may record the request.
    ///
    /// # Errors
    /// `LimitExceeded` if the account's share is exhausted, and the error of
    /// [`Self::apply_failure_policy`] if the log is full, unless a reserve can pay.
    pub fn select_pool(
        &self,
        account: u64,
        is_stored_here: bool,
        purpose: impl FnOnce() -> Purpose,
    ) -> Result<Pool, ServiceError> {
        let is_exhausted =
            self.backlog_for(account).shares.room(Pool::Share, account) == Room::Exhausted;
        let is_full = is_stored_here && self.is_full.load(Ordering::Acquire);
        if !is_exhausted && !is_full {
            return Ok(Pool::Share);
        }
        let purpose = purpose();
        if let Some(reserve) = self.backlog.lock().shares.reserve_for(account, purpose) {
            return Ok(reserve);
        }
        // A change is always recorded, so letting a tenant's through would fill the log.
        let is_lenient =
            self.cluster.config.audit.on_failure == OnFailure::Alarm && account == self.operator();
        if is_exhausted && !is_lenient {
            return Err(over_share(account));
        }
        self.apply_failure_policy().map(|()| Pool::Share)
    }

    /// Queues a request's event for signing. A vital event may use the backlog's reserve.
    pub fn append(&self, event: &Event, payer: Payer, is_vital: bool) {
        let encoded = event.encode_to_vec();
        self.backlog.lock().push(event, encoded, payer, is_vital);
    }

    /// Queues the data event of a decision that lets an authenticated request proceed.
    ///
    /// # Errors
    /// The event cannot be recorded, and `audit.on_failure` rejects the request. The reason is
    /// `DiskFull` if another node may be able to record it.
    pub fn append_decision(&self, event: &Event) -> Result<(), ServiceError> {
        self.check_disk()?;
        let (account, encoded) = (event.account, event.encode_to_vec());
        let payer = Payer::new(account, &event.identity, event.time);
        let mut backlog = self.backlog_for(account);
        match backlog.push_decision(encoded, payer) {
            Ok(()) => Ok(()),
            Err(_) if self.cluster.config.audit.on_failure == OnFailure::Alarm => {
                backlog.drop_event(event, account);
                Ok(())
            }
            Err(Shortage::Share) => Err(over_share(account)),
            Err(Shortage::Budget) => {
                *backlog.throttled.entry(account).or_default() += 1;
                Err(over_budget())
            }
            Err(Shortage::Node) => self.apply_failure_policy(),
        }
    }

    /// Queues the data event of a denied decision. Any key can cause these, so they have small
    /// budgets and never delay other requests. Beyond the budget they are only counted.
    pub fn append_denial(&self, event: &Event) {
        self.backlog.lock().push_denial(event);
    }

    /// Queues the data event of an anonymous request to a gateway, or counts it if its budget is
    /// exhausted. That is reported as a loss if `audit.decisions` has selected the request.
    pub fn append_anonymous(&self, mut event: Event, is_selected: bool) {
        event.set_pool(if event.is_denied() { Pool::Anonymous } else { Pool::Public });
        let mut backlog = self.backlog.lock();
        if backlog.reserve_anonymous(&event) {
            backlog.enqueue(event.encode_to_vec(), event.pool(), event.account);
        } else if is_selected {
            backlog.drop_event(&event, event.account);
        } else {
            backlog.unrecorded.count(&event);
        }
    }

    /// Queues the event of a client that has not authenticated, such as a failed sign-in. These
    /// have separate budgets, so they never throttle an account; beyond the budget they are only
    /// counted.
    pub fn append_unauthenticated(&self, event: &Event) {
        if self.reserve_unauthenticated(event) {
            self.append_reserved(event);
        } else {
            self.observe_unrecorded(event);
            self.count_failure(&event.address, "", Code::AccessDenied);
        }
    }

    /// Charges an event like [`Self::append_unauthenticated`], without queuing it yet. Returns
    /// `false` if the budget has no room.
    pub fn reserve_unauthenticated(&self, event: &Event) -> bool {
        self.backlog.lock().reserve_anonymous(event)
    }

    /// Queues an event that [`Self::reserve_unauthenticated`] has accepted.
    pub fn append_reserved(&self, event: &Event) {
        self.backlog.lock().enqueue(event.encode_to_vec(), event.pool(), event.account);
    }

    /// Counts a request that failed before its caller was known. The counts are written as one
    /// aggregated event per source.
    pub fn count_failure(&self, address: &str, access_key: &str, code: Code) {
        let (error_code, is_client_error) = (code.exception_name(), code.row().2);
        if !is_client_error || code == Code::Throttling {
            return;
        }
        let view = self.cluster.views.load();
        let account = view
            .directory
            .account_of_key(access_key)
            .and_then(|account| view.account(account).ok())
            .filter(|state| state.access_key(access_key).is_some())
            .map(|state| state.id().as_u64());
        let failure =
            AuthenticationFailure { address, access_key, account, error_code, time: self.now() };
        let is_listed = self.failures.lock().count(failure);
        let operator = self.operator();
        if !(is_listed && self.backlog.lock().writes_every_count(operator)) {
            let account = account.unwrap_or(operator);
            self.observe_unrecorded(&Event { account, ..failure.event() });
        }
    }

    /// Runs the alarm rules on a failed attempt that gets no record, so that a flood cannot hide
    /// it from them.
    fn observe_unrecorded(&self, event: &Event) {
        let alarms = self.alarm_detector.lock().observe(event, true, self.now());
        for alarm in alarms {
            self.raise_if_room(Alarm { cause: String::new(), ..alarm });
        }
    }

    /// Makes an event durable before the response is sent.
    ///
    /// # Errors
    /// `DiskFull` if the event could not be stored and `can_reject` is set. Credentials can still
    /// be withheld at this point, but a committed change cannot be undone.
    pub async fn persist(&self, event: &Event, can_reject: bool) -> Result<(), ServiceError> {
        if outbox::persist(self, event).await.is_ok() {
            return Ok(());
        }
        self.problems
            .lock()
            .insert("the store failed to persist audit records that must be durable");
        if can_reject { self.apply_failure_policy() } else { Ok(()) }
    }

    /// Delays the calling request, for at most a second, while the backlog is full.
    pub async fn backpressure(&self) {
        for _ in 0..BACKPRESSURE_POLLS {
            if !self.backlog.lock().needs_backpressure() || self.is_failing.load(Ordering::Acquire)
            {
                return;
            }
            self.wake_writer.notify_one();
            tokio::time::sleep(BACKPRESSURE_INTERVAL).await;
        }
    }
}
