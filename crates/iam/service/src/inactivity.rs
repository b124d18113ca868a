//! The last activity of users and access keys, and who the inactivity control affects.
//!
//! Times are in milliseconds since the Unix epoch. See
//! `docs/adr/0034-disable-inactive-users-only-on-complete-data.md`.

mod coverage;
mod plan;

use tidegate_model::{
    AccountState,
    compliance::{Control, Controls, InactivityWarning},
    node_local::LastUsed,
    record::{AccessKey, Role, User},
};

pub use self::{
    coverage::Coverage,
    plan::{Plan, next_work},
};
use crate::View;

const MINUTE_MILLIS: u64 = 60_000;

/// The last use of a user or access key, as far as a view knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Activity {
    /// The last known use, or `None` if there was none in the last 400 days.
    pub last_used: Option<u64>,
    /// `false` if there may have been a later use: a node or a follower has not reported, or data
    /// was lost or has expired.
    pub is_complete: bool,
}

/// The last-used record of a user, role or access key, or the meaning of its absence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastUse<'a> {
    /// The last known use.
    Recorded(&'a LastUsed),
    /// It has not been used since it was created.
    Never,
    /// No use is recorded, but there may have been one.
    Unknown,
}

impl LastUse<'_> {
    /// The text that reports show in place of a time, region or service that is not known.
    pub const UNKNOWN: &'static str = "unknown";
}

/// How far the inactivity control has progressed for a user or key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// A warning is due, but has not been recorded.
    WarningDue,
    /// The warning period is running.
    Warned,
    /// The warning period has ended.
    Overdue,
    /// The user has an exception, which covers their keys too.
    Excepted,
    /// Disabling it would lock the account out.
    LastAdministrator,
}

/// A user or key that has been unused for long enough to be warned about.
#[derive(Clone, Copy, Debug)]
pub struct Inactive<'a> {
    /// The user, or the key's owner.
    pub user: &'a User,
    /// The key, or `None` if this entry is about the user.
    pub key: Option<&'a AccessKey>,
    /// The last known use.
    pub activity: Activity,
    /// The start of the period: the last use, or a later event that restarted it.
    pub idle_since: u64,
    /// The progress of the control.
    pub stage: Stage,
    /// The warning that is in effect.
    pub warning: Option<InactivityWarning>,
    /// When it will be disabled unless it is used or exempt, assuming that it is warned by now.
    pub deadline: u64,
}

impl Inactive<'_> {
    /// Returns `true` if the control does not act on it.
    pub fn is_exempt(&self) -> bool {
        matches!(self.stage, Stage::Excepted | Stage::LastAdministrator)
    }
}

/// A view's knowledge of the activity in one account.
#[derive(Debug)]
pub struct AccountActivity<'a> {
    view: &'a View,
    account: &'a AccountState,
    coverage: Coverage,
    now: u64,
}

impl<'a> AccountActivity<'a> {
    /// Evaluates `account` at `now`.
    pub fn new(view: &'a View, account: &'a AccountState, now: u64) -> Self {
        Self::with_coverage(view, account, Coverage::of(view, now), now)
    }

    /// Like [`Self::new`], for callers that evaluate many accounts in one view.
    pub fn with_coverage(
        view: &'a View,
        account: &'a AccountState,
        coverage: Coverage,
        now: u64,
    ) -> Self {
        let coverage = coverage.for_account(view, account.id().as_u64(), now);
        Self { view, account, coverage, now }
    }

    /// Returns how complete the account's last-used data is.
    pub fn coverage(&self) -> &Coverage {
        &self.coverage
    }

    /// Returns a user's last sign-in, request, or use of a session that they started. A decision
    /// that a service requests about the user counts too.
    pub fn user(&self, user: &User) -> Activity {
        let signed_in = Some(self.account.last_sign_in(user)).filter(|time| *time != 0);
        self.activity(self.recorded_use(&user.id).max(signed_in), user.created)
    }

    /// Returns the record of the user, role or access key with this ID and creation time.
    pub fn last_use(&self, id: &str, created: u64) -> LastUse<'a> {
        match self.view.region.usage(self.now).last_used(self.account.id().as_u64(), id) {
            Some(used) => LastUse::Recorded(used),
            // A record that is dated in the future is still a use.
            None if self.recorded_use(id).is_none() && self.coverage.is_complete_since(created) => {
                LastUse::Never
            }
            None => LastUse::Unknown,
        }
    }

    /// Returns when a role was last assumed, made a request or was the subject of a decision.
    pub fn role(&self, role: &Role) -> Activity {
        self.activity(self.recorded_use(&role.id), role.created)
    }

    /// Returns the last request that was signed with a key.
    pub fn key(&self, key: &AccessKey) -> Activity {
        self.activity(self.recorded_use(&key.id), key.created)
    }

    /// Returns the enabled users, and then their active keys, whose warning is due or in effect
    /// under `controls`. The root user and its keys are never included.
    pub fn inactive(&self, controls: Controls) -> Vec<Inactive<'a>> {
        if !controls.is_on(Control::Inactivity) {
            return Vec::new();
        }
        let account = self.account;
        let users = account.users().map(|user| (&user.value, None));
        let keys = account.all_access_keys().filter(|key| key.active);
        let keys = keys.filter_map(|key| Some((&account.user(&key.user)?.value, Some(&**key))));
        let mut all: Vec<_> =
            users.chain(keys).filter_map(|(user, key)| self.assess(controls, user, key)).collect();
        if all.iter().any(|entry| !entry.is_exempt()) {
            self.protect_last_administrator(&mut all);
        }
        all
    }

    /// Returns `true` if missing data delays the next step for `entry`.
    pub fn is_blocked(&self, entry: &Inactive<'_>) -> bool {
        matches!(entry.stage, Stage::WarningDue | Stage::Overdue) && self.coverage.is_waiting()
    }

    fn recorded_use(&self, id: &str) -> Option<u64> {
        let minute = self.view.region.last_minute_used(self.account.id().as_u64(), id)?;
        Some(minute.saturating_mul(MINUTE_MILLIS))
    }

    fn activity(&self, last_used: Option<u64>, created: u64) -> Activity {
        let is_complete = self.coverage.is_complete_since(last_used.unwrap_or(created));
        Activity { last_used, is_complete }
    }

    fn idle_since(&self, user: &User, key: Option<&AccessKey>) -> u64 {
        let id = key.map_or(&user.id, |key| &key.id);
        let used = coverage::end_of_use(self.view, self.account.id().as_u64(), id);
        used.max(self.account.inactivity_restart(user, key, self.now)).max(self.coverage.lost_until)
    }

    fn has_exception(&self, user: &User) -> bool {
        self.account.has_exception(Control::Inactivity, &user.id, self.now)
    }

    fn assess(
        &self,
        controls: Controls,
        user: &'a User,
        key: Option<&'a AccessKey>,
    ) -> Option<Inactive<'a>> {
        let (now, idle_since) = (self.now, self.idle_since(user, key));
        if now < controls.warning_time(idle_since)
            || self.account.check_user_active(&user.id, now).is_err()
        {
            return None;
        }
        let is_excepted = self.has_exception(user);
        let stored = key.map_or_else(|| user.inactivity_warning(), |key| key.inactivity_warning);
        let warning = stored.filter(|w| !is_excepted && controls.upholds(*w, idle_since, now));
        let expected = warning.unwrap_or_else(|| controls.new_warning(idle_since, now));
        let deadline = controls.deadline(idle_since, expected);
        let stage = match warning {
            None if is_excepted => Stage::Excepted,
            None => Stage::WarningDue,
            Some(_) if now < deadline => Stage::Warned,
            Some(_) => Stage::Overdue,
        };
        let activity = key.map_or_else(|| self.user(user), |key| self.key(key));
        Some(Inactive { user, key, activity, idle_since, stage, warning, deadline })
    }

    /// Exempts the administrator who is most likely to still have their credentials, and the key
    /// that they used last. If every administrator has an end date, exempts them all.
    fn protect_last_administrator(&self, all: &mut [Inactive<'a>]) {
        let account = self.account;
        let mut kept = account.remaining_administrators(self.now);
        let permanent = kept.iter().filter(|user| account.user_status(&user.id).end_date == 0);
        let rank = |user: &&User| {
            (self.has_exception(user), self.user(user).last_used, self.idle_since(user, None))
        };
        if let Some(best) = permanent.copied().max_by_key(rank) {
            kept = vec![best];
        }
        for user in kept {
            // A service account cannot administer the account.
            let keys = account.own_access_keys(&user.name);
            let keys = keys.filter(|key| account.is_key_usable(key, self.now));
            let key = keys.max_by_key(|key| self.idle_since(user, Some(key))).filter(|key| {
                !account.has_usable_password(user, self.now)
                    || account.last_sign_in(user) < self.idle_since(user, Some(key))
            });
            let is_kept = |entry: &&mut Inactive<'a>| {
                entry.user.id == user.id
                    && !entry.is_exempt()
                    && entry.key.is_none_or(|own| key.is_some_and(|key| key.id == own.id))
            };
            for entry in all.iter_mut().filter(is_kept) {
                (entry.stage, entry.warning) = (Stage::LastAdministrator, None);
            }
        }
    }
}
