//! The permission checks made on behalf of one request.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tidegate_policy::Decision;

/// Checks retained between two calls to [`CheckLog::take`]. A stream rechecks its caller for as
/// long as it is open.
const CHECKS_MAX: usize = 256;

/// One evaluation of the caller's permissions.
#[derive(Clone, Debug)]
pub struct PermissionCheck {
    /// The action, such as `iam:GetUser`.
    pub action: String,
    /// The resource ARN, or `*`.
    pub resource: String,
    /// The result.
    pub decision: Decision,
}

/// A tenant's allowance for expensive permission checks.
pub trait StepMeter: core::fmt::Debug + Send + Sync {
    /// Returns true if another expensive check can run.
    fn has_room(&self) -> bool;

    /// Charges the steps of a finished check, which can overdraw the allowance.
    fn charge(&self, steps: u64);
}

/// Collects the permission checks of one request. Clones share the same log.
#[derive(Clone, Debug, Default)]
pub struct CheckLog(Arc<Mutex<Checks>>);

#[derive(Debug, Default)]
struct Checks {
    recent: Vec<PermissionCheck>,
    any_allowed: bool,
    meter: Option<Arc<dyn StepMeter>>,
    /// The distinct checks since [`CheckLog::keep_history`].
    history: Option<Vec<PermissionCheck>>,
}

impl CheckLog {
    fn lock(&self) -> MutexGuard<'_, Checks> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Charges the request's expensive checks to `meter`.
    pub fn set_meter(&self, meter: Arc<dyn StepMeter>) {
        self.lock().meter = Some(meter);
    }

    pub(crate) fn meter(&self) -> Option<Arc<dyn StepMeter>> {
        self.lock().meter.clone()
    }

    pub(crate) fn record(&self, action: &str, resource: &str, decision: &Decision) {
        self.add_to_history(action, resource, decision);
        let mut checks = self.lock();
        checks.any_allowed |= decision.is_allowed();
        // The last check is always retained: it is the one that denies a request.
        checks.recent.truncate(CHECKS_MAX - 1);
        checks.recent.push(PermissionCheck {
            action: action.to_owned(),
            resource: resource.to_owned(),
            decision: decision.clone(),
        });
    }

    /// Adds a check that [`Self::take`] must not reveal.
    pub(crate) fn add_to_history(&self, action: &str, resource: &str, decision: &Decision) {
        if let Some(history) = &mut self.lock().history {
            history.retain(|check| check.action != action || check.resource != resource);
            history.truncate(CHECKS_MAX - 1);
            let (action, resource) = (action.to_owned(), resource.to_owned());
            history.push(PermissionCheck { action, resource, decision: decision.clone() });
        }
    }

    /// Also retains all later checks for [`Self::take_history`].
    pub fn keep_history(&self) {
        self.lock().history = Some(Vec::new());
    }

    /// Returns the distinct checks since [`Self::keep_history`], if that was called.
    pub fn take_history(&self) -> Option<Vec<PermissionCheck>> {
        self.lock().history.take()
    }

    /// Removes and returns the checks recorded since the previous call.
    pub fn take(&self) -> Vec<PermissionCheck> {
        core::mem::take(&mut self.lock().recent)
    }

    /// Returns true if at least one check has been allowed.
    pub fn any_allowed(&self) -> bool {
        self.lock().any_allowed
    }
}
