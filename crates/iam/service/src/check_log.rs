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

/// Collects the permission checks of one request. Clones share the same log.
#[derive(Clone, Debug, Default)]
pub struct CheckLog(Arc<Mutex<Checks>>);

#[derive(Debug, Default)]
struct Checks {
    recent: Vec<PermissionCheck>,
    any_allowed: bool,
}

impl CheckLog {
    fn lock(&self) -> MutexGuard<'_, Checks> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn record(&self, action: &str, resource: &str, decision: &Decision) {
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

    /// Removes and returns the checks recorded since the previous call.
    pub fn take(&self) -> Vec<PermissionCheck> {
        core::mem::take(&mut self.lock().recent)
    }

    /// Returns true if at least one check has been allowed.
    pub fn any_allowed(&self) -> bool {
        self.lock().any_allowed
    }
}
