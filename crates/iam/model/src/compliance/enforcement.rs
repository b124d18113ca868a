//! Determines who is subject to required MFA, the maximum key age and the root sign-in reason.
//!
//! Nothing is stored when a key or an exception expires. Each request is evaluated against the
//! clock, so these controls also hold in a partitioned region. Methods that take [`Controls`] can
//! be used to preview values that are not in effect yet.

use std::collections::BTreeSet;

use super::{Control, Controls, lineage_user};
use crate::{
    AccountState, CallerRef, Rejection, RejectionKind,
    node_local::ROOT_ENTITY,
    record::AccessKey,
    sign_in::{DAY_MILLIS, SignInSession},
};

/// The key of the user tag that requires MFA for one user, whatever the account's controls are.
pub const REQUIRE_MFA_TAG: &str = "tidegate:require-mfa";

/// Returns `true` if a user tag requires MFA. Any value but `false` does, so a typo fails closed.
pub fn tag_requires_mfa(key: &str, value: &str) -> bool {
    key.eq_ignore_ascii_case(REQUIRE_MFA_TAG) && !value.eq_ignore_ascii_case("false")
}

impl Controls {
    /// Returns the time at which `key` reaches the maximum age, in milliseconds since the Unix
    /// epoch, or `None` if there is no limit. Does not consider exceptions.
    pub fn key_expiration(self, key: &AccessKey) -> Option<u64> {
        let days = u64::from(self.key_age_days_max);
        (days > 0).then(|| key.created.saturating_add(days * DAY_MILLIS))
    }
}

impl AccountState {
    /// Returns `true` if `key` has reached the maximum age and its owner has no exception.
    pub fn is_key_expired(&self, key: &AccessKey, controls: Controls, now: u64) -> bool {
        let is_exempt = |entity| self.has_exception(Control::KeyAge, entity, now);
        controls.key_expiration(key).is_some_and(|expiration| now >= expiration)
            && !self.user_id(&key.user).is_some_and(is_exempt)
    }

    /// Returns the active keys that `controls` reject at `now`, including the root user's.
    pub fn expired_keys(&self, controls: Controls, now: u64) -> impl Iterator<Item = &AccessKey> {
        self.all_access_keys()
            .map(|key| &**key)
            .filter(move |key| key.active && self.is_key_expired(key, controls, now))
    }

    /// Rejects a key that has expired under the effective controls.
    ///
    /// # Errors
    ///
    /// `AccessKeyExpired`. The signature may not have been verified yet, so the message reveals
    /// neither the key's owner nor the account's settings.
    pub fn check_key_age(&self, key: &AccessKey, now: u64) -> Result<(), Rejection> {
        if !self.is_key_expired(key, self.controls(), now) {
            return Ok(());
        }
        let message = format!(
            "The access key {} has expired because it is older than the account's maximum key \
             age. Sign in to create a new key, or ask an administrator for one.",
            key.id
        );
        Err(Rejection::new(RejectionKind::AccessKeyExpired, message))
    }

    /// Returns `true` if an entity must use a second factor to sign in. `entity` is a user's unique
    /// ID or [`ROOT_ENTITY`].
    pub fn requires_mfa(&self, entity: &str, now: u64) -> bool {
        self.controls().require_mfa && !self.has_exception(Control::Mfa, entity, now)
            || self.user_by_id(entity).is_some_and(|user| {
                user.tags.iter().any(|tag| tag_requires_mfa(&tag.key, &tag.value))
            })
    }

    /// Returns `true` if an entity must give a reason to sign in.
    pub fn requires_sign_in_reason(&self, entity: &str, now: u64) -> bool {
        entity == ROOT_ENTITY
            && self.controls().require_root_reason
            && !self.has_exception(Control::RootReason, entity, now)
    }

    /// Returns the names of the users who have a password but no second factor and no exception.
    /// While MFA is required, they must enroll at their next sign-in. The root user's name is
    /// empty.
    pub fn users_without_mfa(&self, now: u64) -> impl Iterator<Item = &str> {
        let device_owners: BTreeSet<&str> =
            self.mfa_devices().filter_map(|(_, device)| device.user.as_deref()).collect();
        let users = self.users().map(|user| (&*user.value.name, &*user.value.id));
        [("", ROOT_ENTITY)].into_iter().chain(users).filter_map(move |(name, entity)| {
            let is_covered = device_owners.contains(&*name.to_ascii_lowercase())
                || !self.passkeys(name).is_empty()
                || self.has_exception(Control::Mfa, entity, now);
            (self.password(name).is_some() && !is_covered).then_some(name)
        })
    }

    /// Returns `true` if a session used only a password, although its user must use MFA. Identity
    /// providers are responsible for the factors of federated users. A brokered session has the
    /// exception of the user who obtained its credentials.
    pub fn lacks_required_mfa(&self, session: &SignInSession, now: u64) -> bool {
        session.factor.is_empty()
            && session.provider.is_empty()
            && self.requires_mfa(lineage_user(&session.lineage).unwrap_or(&session.entity), now)
    }

    /// Returns `true` if the caller's access key has expired or its sign-in is no longer valid.
    /// Either can happen without a change to the account.
    pub fn have_credentials_lapsed(&self, caller: &CallerRef, now: u64) -> bool {
        if caller.expires != 0 {
            return self.is_sign_in_revoked(&caller.lineage, caller.issued, now);
        }
        let controls = self.controls();
        let is_expired = |key: &AccessKey| self.is_key_expired(key, controls, now);
        controls.key_age_days_max > 0
            && self.access_key(&caller.access_key).is_some_and(|key| is_expired(key))
    }
}
