//! The commands that enforce the inactivity control and record end dates.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_model::{
    AccountState,
    compliance::{Control, ExpireIdentity, ExpiryStep},
    record::{AccessKey, User},
};

use super::{AccountActivity, Inactive, Stage};

/// The work that is due in one account.
#[derive(Debug, Default)]
pub struct Plan {
    /// At most one command for each user and key.
    pub commands: Vec<ExpireIdentity>,
    /// Number of users and keys whose warning period is running.
    pub warned: usize,
    /// Number of users and keys whose next step waits for a node's data.
    pub blocked: usize,
}

/// Returns the earliest time at which an account can have a [`Plan`] with commands, unless the
/// account changes first.
pub fn next_work(account: &AccountState) -> u64 {
    if account.controls().is_on(Control::Inactivity) || account.has_warned_access_keys() {
        return 0;
    }
    let statuses = account.users_with_status().filter_map(|user| user.value.status.as_deref());
    let times = statuses.filter_map(|status| match status.inactivity_warning {
        Some(_) => Some(0),
        None => (status.end_date != 0 && status.disabled.is_none()).then_some(status.end_date),
    });
    times.min().unwrap_or(u64::MAX)
}

impl AccountActivity<'_> {
    /// Returns the next step for each user and key under the account's controls.
    pub fn plan(&self) -> Plan {
        let account = self.account;
        let inactive = self.inactive(account.controls());
        let mut plan = Plan {
            commands: Vec::new(),
            warned: inactive.iter().filter(|entry| entry.stage == Stage::Warned).count(),
            blocked: inactive.iter().filter(|entry| self.is_blocked(entry)).count(),
        };
        let entries: BTreeMap<_, _> = inactive
            .iter()
            .map(|entry| ((&entry.user.id, entry.key.map(|key| &key.id)), entry))
            .collect();
        // The keys of a disabled user are left active, so that enabling the user restores them.
        let mut disabled = BTreeSet::new();
        for user in account.users().map(|user| &user.value) {
            let entry = entries.get(&(&user.id, None)).copied();
            if entry.is_some_and(|entry| entry.stage == Stage::Overdue) {
                disabled.insert(&user.id);
            }
            plan.commands.extend(self.command(user, None, entry));
        }
        for key in account.all_access_keys() {
            let owner = account.user(&key.user).map(|user| &user.value);
            let Some(user) = owner.filter(|user| !disabled.contains(&user.id)) else { continue };
            let entry = entries.get(&(&user.id, Some(&key.id))).copied();
            plan.commands.extend(self.command(user, Some(key), entry));
        }
        plan
    }

    fn command(
        &self,
        user: &User,
        key: Option<&AccessKey>,
        entry: Option<&Inactive<'_>>,
    ) -> Option<ExpireIdentity> {
        let warning = key.map_or_else(|| user.inactivity_warning(), |key| key.inactivity_warning);
        let status = user.status.as_deref().filter(|_| key.is_none());
        let step = if status.is_some_and(|s| s.has_ended(self.now) && s.disabled.is_none()) {
            ExpiryStep::RecordEndDate
        } else if warning.is_some() && entry.is_none_or(|entry| entry.warning.is_none()) {
            ExpiryStep::CancelWarning
        } else {
            let entry = entry.filter(|entry| !self.is_blocked(entry))?;
            let (step, due) = match entry.stage {
                Stage::WarningDue => {
                    (ExpiryStep::Warn, self.account.controls().warning_time(entry.idle_since))
                }
                Stage::Overdue => (ExpiryStep::Disable, entry.deadline),
                Stage::Warned | Stage::Excepted | Stage::LastAdministrator => return None,
            };
            (due <= self.coverage.reported_through).then_some(step)?
        };
        Some(ExpireIdentity {
            user_id: user.id.clone(),
            access_key: key.map_or_default(|key| key.id.clone()),
            step: step.into(),
            warning,
            idle_since: entry.map_or(0, |entry| entry.idle_since),
            reported_through: self.coverage.reported_through,
            decided: self.now,
        })
    }
}
