//! Determines whether a change to controls or exceptions would lock out the last administrator.
//!
//! Only the maximum key age and the sign-in of service users can do so. Users who lack a required
//! second factor enroll when they sign in, and inactivity never disables the last administrator.

use super::controls::{Control, Controls};
use crate::{AccountState, node_local::ROOT_ENTITY};

/// A credential counts only if it stays valid for long enough to replace it.
const MARGIN_MILLIS: u64 = 3_600_000;

impl AccountState {
    /// Returns `true` if an administrator can authenticate at `now`, but none could under
    /// `controls`.
    pub fn would_lock_out(&self, controls: Controls, now: u64) -> bool {
        let current = self.controls();
        controls.stricter_than(current).any(|control| control == Control::KeyAge)
            && self.usable_administrator(controls, now + MARGIN_MILLIS, "").is_none()
            && self.usable_administrator(current, now, "").is_some()
    }

    /// Returns the unique ID of an administrator, or of the root user, who can authenticate at
    /// `time` under `controls`. The exception with the ID `without` is ignored.
    pub(crate) fn usable_administrator(
        &self,
        controls: Controls,
        time: u64,
        without: &str,
    ) -> Option<&str> {
        let is_exempt = |control, entity: &str| {
            self.exceptions_of(control, entity).any(|e| e.id != without && e.is_active(time))
        };
        let can_authenticate = |name: &str, entity: &str| {
            let status = self.user_status(entity);
            let can_sign_in = self.password(name).is_some()
                && (!status.is_service || is_exempt(Control::ServiceSignIn, entity));
            let has_key = self.access_keys(name).filter(|key| key.active).any(|key| {
                controls.key_expiration(key).is_none_or(|expiration| time < expiration)
                    || is_exempt(Control::KeyAge, entity)
            });
            status.is_active(time) && (can_sign_in || has_key)
        };
        if can_authenticate("", ROOT_ENTITY) {
            return Some(ROOT_ENTITY);
        }
        self.users()
            .map(|user| &user.value)
            .find(|user| can_authenticate(&user.name, &user.id) && self.administers(user))
            .map(|user| user.id.as_str())
    }
}
