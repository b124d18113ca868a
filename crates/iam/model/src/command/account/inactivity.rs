//! Applies the steps by which the cluster disables inactive users and keys.
//!
//! Last-used data is not part of a Raft group's state, so a controller decides who is inactive. Its
//! commands say what it saw, and are checked against everything that the account's log knows. See
//! `docs/adr/0034-disable-inactive-users-only-on-complete-data.md`.

use prost::Enumeration;

use super::{Apply, ApplyContext, ApplyResult};
use crate::{
    AccountState, Key, Rejection, RejectionKind, Reply, RequiredPermission,
    record::{
        AccessKey, DisableCause, InactivityWarning, User, UserStatus, compliance::controls::Control,
    },
    state::compliance::LockoutCheck,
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

impl Apply for ExpireIdentity {
    fn permissions(&self, _: &AccountState) -> Vec<RequiredPermission> {
        Vec::new()
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let (account, now) = (cx.account, cx.time);
        let user = account.user_by_id(&self.user_id);
        let user = user.ok_or_else(|| Rejection::no_such("user", &self.user_id))?;
        let key = account.access_key(&self.access_key).map(AsRef::as_ref);
        let key = key.filter(|key: &&AccessKey| key.user.eq_ignore_ascii_case(&user.name));
        ensure(key.is_some() || self.access_key.is_empty(), "the access key was deleted")?;
        let warning = key.map_or_else(|| user.inactivity_warning(), |key| key.inactivity_warning);
        ensure(warning == self.warning, "the warning has changed")?;
        let controls = account.controls();
        let idle_since = self.idle_since.max(account.inactivity_restart(user, key, now));
        match self.step() {
            ExpiryStep::CancelWarning => {
                ensure(warning.is_some(), "there is no warning")?;
                cx.put_warning(user, key, None);
            }
            ExpiryStep::Warn => {
                cx.check_subject_to_control(self, user, key)?;
                ensure(warning.is_none(), "there already is a warning")?;
                ensure(controls.warning_time(idle_since) <= now, "no warning is due")?;
                cx.put_warning(user, key, Some(controls.new_warning(idle_since, now)));
            }
            ExpiryStep::Disable => {
                cx.check_subject_to_control(self, user, key)?;
                let upheld = warning.filter(|warning| controls.upholds(*warning, idle_since, now));
                ensure(upheld.is_some(), "no warning is in effect")?;
                let deadline = upheld.map_or(u64::MAX, |w| controls.deadline(idle_since, w));
                ensure(deadline <= now.min(self.reported_through), "the deadline has not passed")?;
                if let Some(key) = key {
                    cx.deactivate_key(user, key)?;
                } else {
                    let reason = format!("Unused for {} days", controls.inactive_days);
                    cx.disable_user(&user.id, DisableCause::Inactivity, &reason)?;
                }
            }
            ExpiryStep::RecordEndDate => {
                let status = account.user_status(&user.id);
                ensure(status.has_ended(now), "the end date has not passed")?;
                ensure(status.disabled.is_none(), "the user is already disabled")?;
                cx.disable_user(&user.id, DisableCause::EndDate, "The end date has passed")?;
            }
        }
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

messages! {
    /// Takes one step toward disabling a user or access key. Only the cluster can propose it.
    ExpireIdentity {
        /// The user's unique ID.
        user_id: String = (string, tag = "1");
        /// The ID of one of the user's access keys, or empty if the step applies to the user.
        access_key: String = (string, tag = "2");
        step: i32 = (enumeration = "ExpiryStep", tag = "3");
        /// The warning that the proposer saw. The command is rejected if that has changed.
        warning: Option<InactivityWarning> = (message, optional, tag = "4");
        /// The start of the period without use, according to the proposer.
        idle_since: u64 = (uint64, tag = "5");
        /// The time up to which the proposer had every node's last-used data.
        reported_through: u64 = (uint64, tag = "6");
        /// When the proposer made its decision.
        decided: u64 = (uint64, tag = "7");
    }
}

/// The action of an [`ExpireIdentity`] command. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum ExpiryStep {
    /// Removes a warning that no longer applies.
    CancelWarning = 0,
    /// Records a warning.
    Warn = 1,
    /// Disables a user, or deactivates a key, whose warning has run its course.
    Disable = 2,
    /// Records that a user's end date has passed.
    RecordEndDate = 3,
}

impl ApplyContext<'_> {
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
            self.put_user(&user);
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
        self.deactivate_keys([key]);
        Ok(())
    }
}
