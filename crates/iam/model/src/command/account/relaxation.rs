//! Keeps ended sign-ins and expired access keys from working again when a rule is relaxed.
//!
//! Controls are evaluated on each request, so nothing is stored when they end a credential. The
//! command that relaxes a rule therefore permanently ends what the old rule rejects at that
//! moment. That includes what has lapsed, such as a sign-in whose exception has expired.

use std::collections::BTreeSet;

use super::ApplyContext;
use crate::{
    Key, ResourceKind,
    command::Effect,
    record::{
        AccessKey, Controls, compliance::lineage_user, node_local::ROOT_ENTITY,
        sign_in::SignInSession, version::SAFE_DEFAULTS_VERSION,
    },
};

/// Maximum number of expired keys that one command deactivates. Its records are gossiped together.
pub(crate) const DEACTIVATIONS_MAX: usize = 500;

fn may_relax(effect: &Effect<'_>) -> bool {
    matches!(effect, Effect::MayWeaken(_) | Effect::ChangesControls | Effect::DeletesUser(_))
}

impl<'a> ApplyContext<'a> {
    /// Deletes the sign-ins that were not allowed before a command that may have relaxed a rule.
    pub(crate) fn keep_sign_ins_ended(&mut self, effects: &[Effect<'_>]) {
        if self.version < SAFE_DEFAULTS_VERSION || !effects.iter().any(may_relax) {
            return;
        }
        let (account, now) = (self.account, self.time);
        let mut already_deleted = BTreeSet::new();
        for (key, _) in &self.changes.writes {
            if let Key::Resource(_, ResourceKind::SignInSession, name) = key {
                already_deleted.insert(name.clone());
            }
        }
        let has_ended = |session: &SignInSession| {
            let user = lineage_user(&session.lineage).unwrap_or(&session.entity);
            // A brokered session cannot give a reason.
            let is_brokered_by_root = session.lineage.iter().any(|entry| entry == ROOT_ENTITY);
            account.lacks_required_mfa(session, now)
                || is_brokered_by_root && account.requires_sign_in_reason(ROOT_ENTITY, now)
                || account.check_can_sign_in(user, now).is_err()
        };
        self.end_sessions(|session| {
            has_ended(session) && !already_deleted.contains(&session.name().to_ascii_lowercase())
        });
    }

    /// Returns the active keys that have expired, and that `new` would accept again.
    pub(super) fn revived_keys(&self, new: Controls) -> Vec<&'a AccessKey> {
        let (account, now) = (self.account, self.time);
        let old = account.controls();
        if self.version < SAFE_DEFAULTS_VERSION || old.key_age_days_max == new.key_age_days_max {
            return Vec::new();
        }
        let expired = account.expired_keys(old, now);
        expired.filter(|key| !account.is_key_expired(key, new, now)).collect()
    }

    /// Deactivates keys. Activating one again is the way to lift that.
    pub(super) fn deactivate_keys<'k>(&mut self, keys: impl IntoIterator<Item = &'k AccessKey>) {
        for key in keys {
            let key = AccessKey { active: false, inactivity_warning: None, ..key.clone() };
            self.changes.put(Key::AccessKey(self.account_id, key.id.clone()), &key);
        }
    }
}
