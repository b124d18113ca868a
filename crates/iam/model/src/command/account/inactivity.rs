//! Applies the steps by which the cluster disables inactive users and keys.

use super::{ApplyContext, ApplyResult};
use crate::{
    Key, Rejection, RejectionKind, Reply,
    compliance::{
        Control, DisableCause, ExpireIdentity, ExpiryStep, InactivityWarning, LockoutCheck,
        UserStatus,
    },
    record::{AccessKey, User},
};

/// Maximum age of the decision behind a command. A delayed command could overlook a recent use.
const DECISION_AGE_MILLIS_MAX: u64 = 60_000;

fn ensure(condition: bool, otherwise: &str) -> Result<(), Rejection> {
    if condition {
        return Ok(());
    }
    let message = format!("The step no longer applies: {otherwise}.");
    Err(Rejection::new(RejectionKind::ConcurrentModification, message))
}

impl ApplyContext<'_> {
    pub(super) fn expire_identity(&mut self, c: &ExpireIdentity) -> ApplyResult {
        let (account, now) = (self.account, self.time);
        let user = account.user_by_id(&c.user_id);
        let user = user.ok_or_else(|| Rejection::no_such("user", &c.user_id))?;
        let key = account.access_key(&c.access_key).map(AsRef::as_ref);
        let key = key.filter(|key: &&AccessKey| key.user.eq_ignore_ascii_case(&user.name));
        ensure(key.is_some() || c.access_key.is_empty(), "the access key was deleted")?;
        let warning = key.map_or_else(|| user.inactivity_warning(), |key| key.inactivity_warning);
        ensure(warning == c.warning, "the warning has changed")?;
        let controls = account.controls();
        let idle_since = c.idle_since.max(account.inactivity_restart(user, key, now));
        match c.step() {
            ExpiryStep::CancelWarning => {
                ensure(warning.is_some(), "there is no warning")?;
                self.put_warning(user, key, None);
            }
            ExpiryStep::Warn => {
                self.check_subject_to_control(c, user, key)?;
                ensure(warning.is_none(), "there already is a warning")?;
                ensure(controls.warning_time(idle_since) <= now, "no warning is due")?;
                self.put_warning(user, key, Some(controls.new_warning(idle_since, now)));
            }
            ExpiryStep::Disable => {
                self.check_subject_to_control(c, user, key)?;
                let upheld = warning.filter(|warning| controls.upholds(*warning, idle_since, now));
                ensure(upheld.is_some(), "no warning is in effect")?;
                let deadline = upheld.map_or(u64::MAX, |w| controls.deadline(idle_since, w));
                ensure(deadline <= now.min(c.reported_through), "the deadline has not passed")?;
                if let Some(key) = key {
                    self.deactivate_key(user, key)?;
                } else {
                    let reason = format!("Unused for {} days", controls.inactive_days);
                    self.disable_user(&user.id, DisableCause::Inactivity, &reason)?;
                }
            }
            ExpiryStep::RecordEndDate => {
                let status = account.user_status(&user.id);
                ensure(status.has_ended(now), "the end date has not passed")?;
                ensure(status.disabled.is_none(), "the user is already disabled")?;
                self.disable_user(&user.id, DisableCause::EndDate, "The end date has passed")?;
            }
        }
        Ok(Reply::Done(true))
    }

    fn check_subject_to_control(
        &self,
        c: &ExpireIdentity,
        user: &User,
        key: Option<&AccessKey>,
    ) -> Result<(), Rejection> {
        let (account, now) = (self.account, self.time);
        ensure(now.abs_diff(c.decided) <= DECISION_AGE_MILLIS_MAX, "the decision is out of date")?;
        ensure(account.controls().is_on(Control::Inactivity), "the control is off")?;
        ensure(account.check_user_active(&user.id, now).is_ok(), "the user is disabled")?;
        ensure(key.is_none_or(|key| key.active), "the access key is inactive")?;
        let is_exempt = account.has_exception(Control::Inactivity, &user.id, now);
        ensure(!is_exempt, "the user has an exception")
    }

    fn put_warning(
        &mut self,
        user: &User,
        key: Option<&AccessKey>,
        inactivity_warning: Option<InactivityWarning>,
    ) {
        if let Some(key) = key {
            let key = AccessKey { inactivity_warning, ..key.clone() };
            self.changes.put(Key::AccessKey(self.account_id, key.id.clone()), &key);
        } else {
            let status = UserStatus { inactivity_warning, ..self.account.user_status(&user.id) };
            let user = User { status: Some(Box::new(status)), ..user.clone() };
            self.changes.put(Key::User(self.account_id, user.name.to_ascii_lowercase()), &user);
        }
    }

    fn deactivate_key(&mut self, user: &User, key: &AccessKey) -> Result<(), Rejection> {
        let check = LockoutCheck::new(self.account, self.time);
        let status = self.account.user_status(&user.id);
        let keeps_access = check.without(&key.id).has_access(user, &status);
        ensure(
            keeps_access || !check.is_last_administrator(user, |_| false),
            "it is the last administrator's only credential",
        )?;
        let key = AccessKey { active: false, inactivity_warning: None, ..key.clone() };
        self.changes.put(Key::AccessKey(self.account_id, key.id.clone()), &key);
        Ok(())
    }
}
