//! Commands that disable and enable users, and change the other settings of their status.

use prost::Oneof;

use super::{Apply, ApplyContext, ApplyResult, kind_mismatch};
use crate::{
    AccountState, Key, Rejection, RejectionKind, Reply, RequiredPermission, TargetResource,
    command::{CredentialKind, Effect, effect::credential_changes},
    record::{
        DisableCause, Disabled, User, UserStatus,
        compliance::{DISABLE_REASON_CHARS_MAX, controls::Control},
        resource::ResourceBody,
        sign_in::SignInState,
        version::SAFE_DEFAULTS_VERSION,
    },
    state::compliance::LockoutCheck,
};

/// The end of the year 9999, the latest time that timestamps can represent.
const END_DATE_MAX: u64 = 253_402_300_799_999;

fn check_reason(reason: &str) -> Result<(), Rejection> {
    let is_text = !reason.chars().any(char::is_control);
    if is_text && !reason.trim().is_empty() && reason.chars().count() <= DISABLE_REASON_CHARS_MAX {
        return Ok(());
    }
    Err(Rejection::invalid(format!(
        "Disabling a user requires a single-line reason of 1 to {DISABLE_REASON_CHARS_MAX} \
         characters."
    )))
}

impl Apply for ChangeUserStatus {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let action = match self.change {
            Some(StatusChange::Disable(_)) => "tidegate:DisableUser",
            Some(StatusChange::Enable(_)) => "tidegate:EnableUser",
            Some(StatusChange::RequireMfa(_)) => "tidegate:SetUserMfaRequirement",
            Some(StatusChange::Update(_)) | None => "tidegate:UpdateUserStatus",
        };
        vec![RequiredPermission::new(action, TargetResource::user(account, &self.user))]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let user = &cx.account.require_user(&self.user)?.value;
        let old = cx.account.user_status(&user.id);
        let change = self.change.as_ref().ok_or_else(kind_mismatch)?;
        let new = match change {
            StatusChange::Disable(reason) => {
                check_reason(reason)?;
                cx.disabled_status(&old, DisableCause::Manual, reason.trim())
            }
            StatusChange::Enable(_) if old.has_ended(cx.time) => {
                return Err(Rejection::invalid(format!(
                    "The end date of the user {} has passed. Extend or remove it first.",
                    user.name
                )));
            }
            StatusChange::Enable(_) if old.disabled.is_none() => old.clone(),
            StatusChange::Enable(_) => {
                UserStatus { disabled: None, enabled: cx.time, ..old.clone() }
            }
            StatusChange::Update(update) => cx.updated_status(&old, *update)?,
            StatusChange::RequireMfa(false)
                if old.require_mfa && cx.version >= SAFE_DEFAULTS_VERSION =>
            {
                UserStatus { require_mfa: false, mfa_required_until: cx.time, ..old.clone() }
            }
            StatusChange::RequireMfa(required) => {
                UserStatus { require_mfa: *required, ..old.clone() }
            }
        };
        let is_restored = old.disabled.is_some() && new.disabled.is_none();
        if is_restored || change.weakening(&old).is_some() {
            let action = format!("relax the status of {}", user.name);
            cx.origins().check_independent(&user.id, &action)?;
        }
        cx.put_status(user, new).map(Reply::User)
    }

    fn clear_generated(&mut self) {}
}

messages! {
    /// Changes the status of a user. The reply is the user.
    ChangeUserStatus {
        /// The user's name.
        user: String = (string, tag = "1");
        change: Option<StatusChange> = (oneof = "StatusChange", tags = "2, 3, 4, 5");
    }

    /// New status settings. Fields that are `None` are left unchanged.
    #[derive(Copy)]
    StatusUpdate {
        /// See [`UserStatus::end_date`].
        end_date: Option<u64> = (uint64, optional, tag = "1");
        is_service: Option<bool> = (bool, optional, tag = "2");
        is_third_party: Option<bool> = (bool, optional, tag = "3");
    }
}

/// The payload of a [`ChangeUserStatus`] command.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum StatusChange {
    /// Disables the user for the given reason.
    #[prost(string, tag = "2")]
    Disable(String),
    #[prost(bool, tag = "3")]
    Enable(bool),
    #[prost(message, tag = "4")]
    Update(StatusUpdate),
    /// Sets [`UserStatus::require_mfa`].
    #[prost(bool, tag = "5")]
    RequireMfa(bool),
}

impl StatusChange {
    /// Describes the settings of `old` that this change weakens, if there are any.
    pub(crate) fn weakening(&self, old: &UserStatus) -> Option<String> {
        let update = match self {
            Self::Update(update) => update,
            Self::RequireMfa(false) if old.require_mfa => {
                return Some("the MFA requirement".into());
            }
            Self::RequireMfa(_) | Self::Disable(_) | Self::Enable(_) => return None,
        };
        let is_later = |end_date: u64| old.end_date != 0 && !(1..=old.end_date).contains(&end_date);
        let settings = [
            ("the end date", update.end_date.is_some_and(is_later)),
            ("the service user flag", old.is_service && update.is_service == Some(false)),
            ("the third-party flag", old.is_third_party && update.is_third_party == Some(false)),
        ];
        let weakened: Vec<_> = settings
            .into_iter()
            .filter_map(|(name, is_weaker)| is_weaker.then_some(name))
            .collect();
        (!weakened.is_empty()).then(|| weakened.join(" and "))
    }
}

impl ApplyContext<'_> {
    /// Disables a user and ends their sessions. Returns `false` if they were already disabled. An
    /// error changes nothing, so a command can skip the user and continue.
    ///
    /// # Errors
    ///
    /// `NoSuchEntity`, or `UnmodifiableEntity` if the user is the account's last administrator.
    pub(super) fn disable_user(
        &mut self,
        user_id: &str,
        cause: DisableCause,
        reason: &str,
    ) -> Result<bool, Rejection> {
        let user = self.account.user_by_id(user_id);
        let user = user.ok_or_else(|| Rejection::no_such("user", user_id))?;
        let old = self.account.user_status(user_id);
        self.put_status(user, self.disabled_status(&old, cause, reason))?;
        Ok(old.disabled.is_none())
    }

    /// The first event is kept, except that a decision replaces an end date: extending the date
    /// would otherwise undo that decision.
    fn disabled_status(&self, old: &UserStatus, cause: DisableCause, reason: &str) -> UserStatus {
        if old.disabled.as_ref().is_some_and(|first| {
            first.cause() != DisableCause::EndDate || cause == DisableCause::EndDate
        }) {
            return old.clone();
        }
        let disabled = Disabled {
            time: self.time,
            reason: reason.chars().take(DISABLE_REASON_CHARS_MAX).collect(),
            cause: cause.into(),
            by: self.caller_arn(),
        };
        let epoch = self.next_epoch(old);
        UserStatus { disabled: Some(disabled), epoch, inactivity_warning: None, ..old.clone() }
    }

    /// Uses the time, so that an epoch that was lost in a recovery is not used again.
    fn next_epoch(&self, old: &UserStatus) -> u64 {
        self.time.max(old.epoch + 1)
    }

    fn updated_status(
        &self,
        old: &UserStatus,
        update: StatusUpdate,
    ) -> Result<UserStatus, Rejection> {
        if update == StatusUpdate::default() {
            return Err(Rejection::invalid("Specify at least one setting to change."));
        }
        let mut new = old.clone();
        new.is_service = update.is_service.unwrap_or(old.is_service);
        if old.is_service && !new.is_service && self.version >= SAFE_DEFAULTS_VERSION {
            new.service_until = self.time;
        }
        new.is_third_party = update.is_third_party.unwrap_or(old.is_third_party);
        if let Some(end_date) = update.end_date.filter(|end_date| *end_date != old.end_date) {
            if end_date != 0 && !(self.time + 1..=END_DATE_MAX).contains(&end_date) {
                return Err(Rejection::invalid(
                    "The end date must be in the future, and before the year 10000. To end access \
                     now, disable the user.",
                ));
            }
            new.end_date = end_date;
            if old.has_ended(self.time) {
                new.epoch = self.next_epoch(old);
            }
            // The result must not depend on whether a controller has recorded the end yet.
            let recorded = new.disabled.take_if(|event| event.cause() == DisableCause::EndDate);
            if new.disabled.is_none() && (recorded.is_some() || old.has_ended(self.time)) {
                new.enabled = self.time;
            }
        }
        Ok(new)
    }

    /// Stores a status, and ends the sign-ins that it no longer allows.
    fn put_status(&mut self, user: &User, new: UserStatus) -> Result<User, Rejection> {
        let account = self.account;
        let old = account.user_status(&user.id);
        if new == old {
            return Ok(user.clone());
        }
        self.check_administrator_remains(user, &old, &new)?;
        if new.epoch != old.epoch || self.is_barred(user, &new) {
            self.end_sessions(|s| s.entity == user.id || s.lineage.contains(&user.id));
            if let Some(state) = account.sign_in_state(&user.name).filter(|s| !s.pending.is_empty())
            {
                let state = SignInState { pending: Vec::new(), ..state.clone() };
                self.put_body(&user.id, ResourceBody::SignInState(Box::new(state)));
            }
        }
        let user = User { status: Some(Box::new(new)), ..user.clone() };
        self.put_user(&user);
        Ok(user)
    }

    fn is_barred(&self, user: &User, status: &UserStatus) -> bool {
        status.is_service
            && !self.account.has_exception(Control::ServiceSignIn, &user.id, self.time)
    }

    /// Rejects a change that would leave the account without an administrator, now or on an end
    /// date.
    fn check_administrator_remains(
        &self,
        user: &User,
        old: &UserStatus,
        new: &UserStatus,
    ) -> Result<(), Rejection> {
        let check = LockoutCheck::new(self.account, self.time);
        let ends_sooner = new.end_date != 0 && !(1..=new.end_date).contains(&old.end_date);
        let loses_access = ends_sooner || !check.has_access(user, new);
        // The account's state does not include the users that this command has already disabled.
        let is_changed = |other: &User| {
            let key = Key::User(self.account_id, other.name.to_ascii_lowercase());
            self.changes.writes.iter().any(|(written, _)| *written == key)
        };
        if !loses_access || !check.is_last_administrator(user, is_changed) {
            return Ok(());
        }
        let message = format!(
            "This would lock the account out: {} is its last administrator, and the root user has \
             no password or active access key. First add an administrator without an end date.",
            user.name
        );
        Err(Rejection::new(RejectionKind::UnmodifiableEntity, message))
    }

    /// Rejects a command that gives a password to a service user without an exception.
    pub(crate) fn check_service_password(&self, effects: &[Effect<'_>]) -> Result<(), Rejection> {
        let barred = credential_changes(effects)
            .filter(|(change, kind, _)| {
                *kind == CredentialKind::Password && change.gives_caller_a_secret()
            })
            .filter_map(|(.., owner)| self.account.user(owner.user(self.account)?))
            .find(|user| self.account.is_barred_from_sign_in(&user.value.id, self.time));
        let Some(name) = barred.map(|user| &user.value.name) else { return Ok(()) };
        Err(Rejection::invalid(format!(
            "{name} is a service user, and cannot get a password without an exception to the {} \
             control.",
            Control::ServiceSignIn.name()
        )))
    }
}
