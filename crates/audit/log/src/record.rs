//! The interface through which the request pipeline writes events.

use core::time::Duration;
use std::sync::atomic::Ordering;

use prost::Message as _;
use tidegate_audit::{AuthenticationFailure, Event, Identity};
use tidegate_aws_protocol::Code;
use tidegate_service::ServiceError;

use crate::{backlog::Payer, log::AuditLog, outbox};

/// How often a request polls for room in a full backlog before it responds anyway.
const BACKPRESSURE_POLLS: u32 = 100;
const BACKPRESSURE_INTERVAL: Duration = Duration::from_millis(10);

impl AuditLog {
    /// Returns true if the caller's daily budget has room for another event.
    pub fn admits(&self, payer: Payer, identity: &Identity, operation: &str) -> bool {
        self.backlog.lock().admits(payer, identity, operation)
    }

    /// Queues a request's event for signing. A vital event may use the backlog's reserve.
    pub fn append(&self, event: &Event, payer: Payer, is_vital: bool) {
        let encoded = event.encode_to_vec();
        self.backlog.lock().push_encoded(encoded, payer, is_vital);
    }

    /// Queues a data event, such as an authorization decision, without waiting.
    pub fn append_data_event(&self, event: &Event) {
        let mut backlog = self.backlog.lock();
        backlog.push(event, false);
        if backlog.needs_backpressure() {
            self.wake_writer.notify_one();
        }
    }

    /// Queues the data event of a request that a gateway denied. Any key can cause these, so they
    /// have small budgets and never delay other requests.
    pub fn append_denial(&self, event: &Event) {
        self.backlog.lock().push_denial(event);
    }

    /// Queues the event of a client that has not authenticated, such as a failed sign-in. These
    /// have separate budgets, so they never throttle an account; beyond the budget they are only
    /// counted. `is_bounded` is true if a lockout limits the number of such events.
    pub fn append_unauthenticated(&self, event: &Event, is_bounded: bool) {
        if self.reserve_unauthenticated(event, is_bounded) {
            self.append_reserved(event);
        } else {
            self.count_failure(&event.address, "", Code::AccessDenied);
        }
    }

    /// Charges an event like [`Self::append_unauthenticated`], without queuing it yet. Returns
    /// `false` if the budget has no room.
    pub fn reserve_unauthenticated(&self, event: &Event, is_bounded: bool) -> bool {
        self.backlog.lock().reserve_sign_in(event, is_bounded)
    }

    /// Queues an event that [`Self::reserve_unauthenticated`] has accepted.
    pub fn append_reserved(&self, event: &Event) {
        self.backlog.lock().push_uncharged(event.encode_to_vec());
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
        self.failures.lock().count(failure);
    }

    /// Makes an event durable before the response is sent.
    ///
    /// # Errors
    /// `DiskFull` if the event could not be stored and `can_reject` is set. Credentials can still
    /// be withheld at this point, but a committed change cannot be undone.
    pub async fn persist(&self, event: &Event, can_reject: bool) -> Result<(), ServiceError> {
        if can_reject {
            self.check_writable()?;
        }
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
