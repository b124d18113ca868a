//! Commands that change an account's controls and exceptions.

use super::{ApplyContext, ApplyResult, resources::kind_mismatch};
use crate::{
    Rejection, RejectionKind, Reply, ResourceKind,
    compliance::{
        ChangeControls, Control, ControlMinimum, ControlOperation, ControlSettings, ControlUpdate,
        EXCEPTION_DAYS_MAX, EXCEPTION_REASON_CHARS_MAX, EXCEPTIONS_MAX, Exception,
        ExceptionRevocation, LockoutCheck, NewException,
    },
    node_local::ROOT_ENTITY,
    sign_in::DAY_MILLIS,
};

const EXCEPTION: ResourceKind = ResourceKind::ControlException;
/// Time that the last administrator has to replace a key that a new minimum rejects.
const GRACE_MILLIS: u64 = 7 * DAY_MILLIS;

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

impl ApplyContext<'_> {
    pub(super) fn change_controls(&mut self, c: &ChangeControls) -> ApplyResult {
        match c.change.as_ref().ok_or_else(kind_mismatch)? {
            ControlOperation::Update(update) => self.update_controls(update),
            ControlOperation::CopyMinimum(minimum) => Ok(self.copy_minimum(minimum)),
            ControlOperation::CreateException(new) => self.create_exception(new),
            ControlOperation::RevokeException(id) => self.revoke_exception(id),
        }
    }

    /// Returns the caller's ARN, or an empty string for the cluster itself.
    fn changed_by(&self) -> String {
        let caller = self.caller.and_then(|caller| self.account.resolve(caller, self.time).ok());
        caller.map(|resolved| resolved.principal.arn.to_string()).unwrap_or_default()
    }

    fn update_controls(&mut self, update: &ControlUpdate) -> ApplyResult {
        let old = self.account.control_settings().cloned().unwrap_or_default();
        let own = update.apply(old.own, old.minimum.controls)?;
        let new = old.changed(own, old.minimum.clone(), self.time, self.changed_by());
        if self.account.would_lock_out(new.effective(), self.time) {
            return Err(lockout("no administrator has a password or a recent enough access key"));
        }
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
        if let Some(conflict) = account.approval_conflict(&self.creators, entity) {
            let other = if entity == ROOT_ENTITY {
                "an administrator of another account to assume a role in this one"
            } else {
                "another administrator"
            };
            let message = format!("You cannot approve this exception: {conflict}. Ask {other}.");
            return Err(Rejection::new(RejectionKind::AccessDenied, message));
        }
        if !self.prune_exceptions() {
            return Err(Rejection::limit(EXCEPTION.quota().0, EXCEPTIONS_MAX));
        }
        for old in account.exceptions_of(control, entity).filter(|old| old.is_active(now)) {
            if old.expires >= expires {
                let message = format!(
                    "The exception {} already covers this period. To shorten it, delete it first.",
                    old.id
                );
                return Err(Rejection::new(RejectionKind::EntityAlreadyExists, message));
            }
            self.mark_revoked(old);
        }
        let exception = Exception {
            id: new.id.clone(),
            control: control as u32,
            entity: entity.to_owned(),
            subject: account.subject_arn(entity).unwrap_or_default(),
            reason: new.reason.trim().to_owned(),
            approver: self.changed_by(),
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
        let revoked = Some(ExceptionRevocation { time: self.time, by: self.changed_by() });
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
