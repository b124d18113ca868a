//! Commands that change an account's controls and exceptions.

use prost::Oneof;

use super::{Apply, ApplyContext, ApplyResult, kind_mismatch, relaxation::DEACTIVATIONS_MAX};
use crate::{
    AccountState, Command, Rejection, RejectionKind, Reply, RequiredPermission, ResourceKind,
    TargetResource,
    record::{
        ControlMinimum, Controls,
        compliance::{
            controls::{Control, ControlSettings},
            exceptions::{
                EXCEPTION_DAYS_MAX, EXCEPTION_REASON_CHARS_MAX, EXCEPTIONS_MAX, Exception,
                ExceptionRevocation,
            },
        },
        sign_in::DAY_MILLIS,
    },
    state::compliance::LockoutCheck,
};

/// Longest inactivity period and maximum key age.
pub const CONTROL_DAYS_MAX: u32 = 3_650;
/// Days of warning if the inactivity control is turned on without specifying them.
const WARNING_DAYS_DEFAULT: u32 = 14;

const EXCEPTION: ResourceKind = ResourceKind::ControlException;
/// Time that the last administrator has to replace a key that a new minimum rejects.
const GRACE_MILLIS: u64 = 7 * DAY_MILLIS;

messages! {
    /// A change to [`Controls`]. Fields that are `None` are left unchanged.
    ControlUpdate {
        inactive_days: Option<u32> = (uint32, optional, tag = "1");
        inactive_warning_days: Option<u32> = (uint32, optional, tag = "2");
        key_age_days_max: Option<u32> = (uint32, optional, tag = "3");
        require_mfa: Option<bool> = (bool, optional, tag = "4");
        require_root_reason: Option<bool> = (bool, optional, tag = "5");
        /// `pci-dss` or empty. A preset is applied before the other fields, and weakens nothing.
        preset: String = (string, tag = "6");
    }

    /// Changes an account's controls or exceptions.
    ChangeControls {
        change: Option<ControlOperation> = (oneof = "ControlOperation", tags = "1, 2, 3, 4");
    }

    /// Creates an exception that the caller approves.
    NewException {
        /// Unique ID (`ex-...`).
        id: String = (string, tag = "1");
        /// The name of a [`Control`].
        control: String = (string, tag = "2");
        /// User name, or empty for the root user.
        user: String = (string, tag = "3");
        reason: String = (string, tag = "4");
        /// Milliseconds until it expires, or 0 if `expires` is set.
        duration: u64 = (uint64, tag = "5");
        /// Expiry in milliseconds since the Unix epoch, or 0 if `duration` is set.
        expires: u64 = (uint64, tag = "6");
    }
}

/// The payload of a [`ChangeControls`] command.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum ControlOperation {
    /// Changes the account's own values.
    #[prost(message, tag = "1")]
    Update(ControlUpdate),
    /// Stores a copy of the cluster-wide minimum. Only the cluster itself can propose this.
    #[prost(message, tag = "2")]
    CopyMinimum(ControlMinimum),
    #[prost(message, tag = "3")]
    CreateException(NewException),
    /// Revokes the exception with this ID.
    #[prost(string, tag = "4")]
    RevokeException(String),
}

impl From<ControlOperation> for Command {
    fn from(change: ControlOperation) -> Self {
        Self::ChangeControls(ChangeControls { change: Some(change) })
    }
}

impl ControlUpdate {
    /// Returns `old` with this update applied.
    ///
    /// # Errors
    ///
    /// Fails if the update is empty, or if a value is out of range or weaker than `minimum`.
    pub fn apply(&self, old: Controls, minimum: Controls) -> Result<Controls, Rejection> {
        if *self == Self::default() {
            return Err(Rejection::invalid("Specify a preset or at least one value."));
        }
        let base = match self.preset.as_str() {
            "" => old,
            "pci-dss" => old.stricter(Controls::PCI_DSS),
            _ => return Err(Rejection::invalid("Unknown preset. The only preset is pci-dss.")),
        };
        let inactive_days = self.inactive_days.unwrap_or(base.inactive_days);
        let longest_warning = inactive_days.saturating_sub(1);
        let implied_warning = match self.inactive_days {
            None => base.inactive_warning_days,
            Some(_) if base.inactive_days == 0 => WARNING_DAYS_DEFAULT.min(longest_warning),
            Some(_) => base.inactive_warning_days.min(longest_warning),
        };
        let new = Controls {
            inactive_days,
            inactive_warning_days: self.inactive_warning_days.unwrap_or(implied_warning),
            key_age_days_max: self.key_age_days_max.unwrap_or(base.key_age_days_max),
            require_mfa: self.require_mfa.unwrap_or(base.require_mfa),
            require_root_reason: self.require_root_reason.unwrap_or(base.require_root_reason),
        };
        self.check(new, minimum)?;
        Ok(new)
    }

    fn check(&self, new: Controls, minimum: Controls) -> Result<(), Rejection> {
        if new.inactive_days.max(new.key_age_days_max) > CONTROL_DAYS_MAX {
            return Err(Rejection::invalid(format!(
                "A period can be at most {CONTROL_DAYS_MAX} days. Use 0 to turn the control off."
            )));
        }
        if let Some(control) = minimum.stricter_than(new).find(|control| self.sets(*control)) {
            return Err(Rejection::invalid(format!(
                "The cluster-wide minimum for {} is \"{}\". An account can only tighten it.",
                control.name(),
                minimum.describe(control)
            )));
        }
        let effective = new.stricter(minimum);
        match self.inactive_warning_days {
            Some(days) if days != 0 && days >= effective.inactive_days => {
                Err(Rejection::invalid(format!(
                    "The warning ({days} days) must be shorter than the inactivity period ({}).",
                    effective.describe(Control::Inactivity)
                )))
            }
            Some(days) if days < effective.inactive_warning_days => {
                Err(Rejection::invalid(format!(
                    "The cluster-wide minimum requires {} days of warning.",
                    effective.inactive_warning_days
                )))
            }
            _ => Ok(()),
        }
    }

    fn sets(&self, control: Control) -> bool {
        match control {
            Control::Inactivity => self.inactive_days.is_some(),
            Control::KeyAge => self.key_age_days_max.is_some(),
            Control::Mfa => self.require_mfa.is_some(),
            Control::RootReason => self.require_root_reason.is_some(),
            Control::ServiceSignIn => false,
        }
    }
}

fn lockout(cause: &str) -> Rejection {
    let message = format!(
        "This would lock out the last administrator: {cause}. First give an administrator or the \
         root user a new access key or a password."
    );
    Rejection::new(RejectionKind::UnmodifiableEntity, message)
}

/// Validates a new exception, and returns its control and expiry.
fn check_exception(new: &NewException, now: u64) -> Result<(Control, u64), Rejection> {
    let control = Control::from_name(&new.control).ok_or_else(|| {
        let names = Control::ALL.map(Control::name).join(", ");
        Rejection::invalid(format!("Unknown control. Use one of: {names}."))
    })?;
    match (control, new.user.is_empty()) {
        (Control::RootReason, false) => {
            return Err(Rejection::invalid("root-reason applies only to the root user."));
        }
        (Control::ServiceSignIn, true) => {
            return Err(Rejection::invalid("service-sign-in does not apply to the root user."));
        }
        _ => {}
    }
    let length = new.reason.trim().chars().count();
    if !(1..=EXCEPTION_REASON_CHARS_MAX).contains(&length) || new.reason.contains(char::is_control)
    {
        return Err(Rejection::invalid(format!(
            "An exception requires a single-line reason of 1 to {EXCEPTION_REASON_CHARS_MAX} \
             characters."
        )));
    }
    let duration = match (new.duration, new.expires) {
        (duration, 0) => duration,
        (0, expires) => expires.saturating_sub(now),
        _ => return Err(Rejection::invalid("Specify a duration or an expiry date, not both.")),
    };
    if !(1..=EXCEPTION_DAYS_MAX * DAY_MILLIS).contains(&duration) {
        return Err(Rejection::invalid(format!(
            "An exception must expire in the future, and within {EXCEPTION_DAYS_MAX} days."
        )));
    }
    Ok((control, now + duration))
}

impl Apply for ChangeControls {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let Some(change) = &self.change else { return Vec::new() };
        let (action, target) = match change {
            ControlOperation::Update(_) => ("tidegate:SetControls", TargetResource::wildcard()),
            // Only the cluster itself can make this change.
            ControlOperation::CopyMinimum(_) => return Vec::new(),
            ControlOperation::CreateException(new) => {
                ("tidegate:CreateControlException", subject(account, &new.user))
            }
            ControlOperation::RevokeException(id) => {
                let user = account.exception(id).and_then(|found| account.user_name(&found.entity));
                let target = user.map(|user| subject(account, user));
                ("tidegate:DeleteControlException", target.unwrap_or_else(TargetResource::wildcard))
            }
        };
        vec![RequiredPermission::new(action, target)]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        match self.change.as_ref().ok_or_else(kind_mismatch)? {
            ControlOperation::Update(update) => cx.update_controls(update),
            ControlOperation::CopyMinimum(minimum) => Ok(cx.copy_minimum(minimum)),
            ControlOperation::CreateException(new) => cx.create_exception(new),
            ControlOperation::RevokeException(id) => cx.revoke_exception(id),
        }
    }

    fn clear_generated(&mut self) {
        if let Some(ControlOperation::CreateException(new)) = &mut self.change {
            new.id.clear();
        }
    }
}

/// Unlike with credentials, callers other than the root user can name it as a subject.
fn subject(account: &AccountState, user: &str) -> TargetResource {
    if user.is_empty() {
        TargetResource::from_trusted_arn(&account.root_arn())
    } else {
        TargetResource::user(account, user)
    }
}

impl ApplyContext<'_> {
    fn update_controls(&mut self, update: &ControlUpdate) -> ApplyResult {
        let old = self.account.control_settings().cloned().unwrap_or_default();
        let own = update.apply(old.own, old.minimum.controls)?;
        let new = old.changed(own, old.minimum.clone(), self.time, self.caller_arn());
        if self.account.would_lock_out(new.effective(), self.time) {
            return Err(lockout("no administrator has a password or a recent enough access key"));
        }
        let revived = self.revived_keys(new.effective());
        if revived.len() > DEACTIVATIONS_MAX {
            let message = format!(
                "{} expired access keys would work again, and this change can deactivate at most \
                 {DEACTIVATIONS_MAX}. Deactivate or delete them first.",
                revived.len()
            );
            return Err(Rejection::new(RejectionKind::LimitExceeded, message));
        }
        self.deactivate_keys(revived);
        // Idempotency records retain the reply, so it omits the history.
        let reply = ControlSettings { history: Vec::new(), ..new.clone() };
        self.put_resource(ResourceKind::ControlSettings, new.into());
        Ok(Reply::Resource(reply.into()))
    }

    fn copy_minimum(&mut self, minimum: &ControlMinimum) -> Reply {
        let (account, now) = (self.account, self.time);
        let old = account.control_settings().cloned().unwrap_or_default();
        if minimum.version <= old.minimum.version {
            return Reply::Done(true);
        }
        let new = old.changed(old.own, minimum.clone(), now, String::new());
        let mut revived = self.revived_keys(new.effective());
        // A weaker minimum is the only way back into an account whose keys have all expired.
        if !revived.is_empty() && LockoutCheck::new(account, now).any_administrator().is_none() {
            let rescued =
                LockoutCheck::new(account, now).under(new.effective()).any_administrator();
            revived.retain(|key| account.user_id(&key.user) != rescued);
        }
        self.deactivate_keys(revived.iter().copied().take(DEACTIVATIONS_MAX));
        if revived.len() > DEACTIVATIONS_MAX {
            // The account keeps its old minimum, so the cluster repeats the command.
            return Reply::Done(false);
        }
        // The operator forced the change, or the account has changed since it was checked.
        if account.would_lock_out(new.effective(), now)
            && let Some(entity) = LockoutCheck::new(account, now).any_administrator()
        {
            let grace = Exception {
                id: format!("ex-{:016x}", minimum.version),
                control: Control::KeyAge as u32,
                entity: entity.to_owned(),
                subject: account.subject_arn(entity).unwrap_or_default(),
                reason: "A new cluster-wide minimum would have locked out the last administrator."
                    .to_owned(),
                created: now,
                expires: now + GRACE_MILLIS,
                ..Exception::default()
            };
            self.prune_exceptions();
            self.put_resource(EXCEPTION, grace.into());
        }
        self.put_resource(ResourceKind::ControlSettings, new.into());
        Reply::Done(true)
    }

    fn create_exception(&mut self, new: &NewException) -> ApplyResult {
        let (account, now) = (self.account, self.time);
        let (control, expires) = check_exception(new, now)?;
        let entity = account.user_id(&new.user);
        let entity = entity.ok_or_else(|| Rejection::no_such("user", &new.user))?;
        self.origins().check_independent(entity, "approve this exception")?;
        if !self.prune_exceptions() {
            return Err(Rejection::limit(EXCEPTION.quota().0, EXCEPTIONS_MAX));
        }
        for old in account.exceptions_of(control, entity).filter(|old| old.is_active(now)) {
            if old.expires >= expires {
                let message = format!(
                    "The exception {} already covers this period. To shorten it, delete it first.",
                    old.id
                );
                return Err(Rejection::duplicate(message));
            }
            self.mark_revoked(old);
        }
        let exception = Exception {
            id: new.id.clone(),
            control: control as u32,
            entity: entity.to_owned(),
            subject: account.subject_arn(entity).unwrap_or_default(),
            reason: new.reason.trim().to_owned(),
            approver: self.caller_arn(),
            created: now,
            expires,
            revoked: None,
        };
        Ok(self.put_resource(EXCEPTION, exception.into()))
    }

    fn revoke_exception(&mut self, id: &str) -> ApplyResult {
        let (account, now) = (self.account, self.time);
        let exception = account.exception(id).ok_or_else(|| Rejection::no_such("exception", id))?;
        if !exception.is_active(now) {
            return Err(Rejection::invalid(format!(
                "The exception {id} has already ended. It stays listed as evidence."
            )));
        }
        let check = LockoutCheck::new(account, now);
        if check.without(id).any_administrator().is_none() && check.any_administrator().is_some() {
            return Err(lockout("no administrator can authenticate without this exception"));
        }
        self.mark_revoked(exception);
        Ok(Reply::Done(true))
    }

    fn mark_revoked(&mut self, exception: &Exception) {
        let revoked = Some(ExceptionRevocation { time: self.time, by: self.caller_arn() });
        self.put_resource(EXCEPTION, Exception { revoked, ..exception.clone() }.into());
    }

    /// Removes the exceptions that are past their retention, and makes room for one more. Returns
    /// `false` if all are active. The shortest-lived are evicted first, so that a burst of new
    /// exceptions cannot displace the evidence of an established one.
    fn prune_exceptions(&mut self) -> bool {
        let (account, now) = (self.account, self.time);
        let mut ended: Vec<_> = account.exceptions().filter(|e| !e.is_active(now)).collect();
        ended.sort_by_key(|e| (e.is_retained(now), e.end().saturating_sub(e.created)));
        let mut count = account.exceptions().count();
        for exception in ended {
            if count >= EXCEPTIONS_MAX || !exception.is_retained(now) {
                self.delete_named(EXCEPTION, &exception.resource_name());
                count -= 1;
            }
        }
        count < EXCEPTIONS_MAX
    }
}
