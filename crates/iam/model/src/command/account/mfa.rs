//! Commands for MFA devices and self-service password changes.
//!
//! MFA codes are consumed through the Raft log, so each code can be used only once.

use crate::{
    AccountState, Key, Reply, ResolvedCaller, ResourceKind,
    apply::{ApplyContext, ApplyResult},
    command::{CallerRef, caller_kind},
    mfa::{
        ChangePassword, DeactivateMfaDevice, EnableMfaDevice, MFA_DEVICES_PER_USER_MAX, MfaDevice,
        ResyncMfaDevice, UseMfaCode, as_mfa_device,
    },
    rejection::{Rejection, RejectionKind},
    resource::{LoginProfile, Resource, ResourceBody},
};
use tidegate_policy::PrincipalKind;

/// Number of previous password hashes to keep. This is the largest reuse-prevention value that a
/// password policy can set.
const PASSWORD_HISTORY_MAX: usize = 24;

fn invalid_code() -> Rejection {
    Rejection::new(
        RejectionKind::InvalidAuthenticationCode,
        "Authentication code for device is not valid.",
    )
}

/// Checks that the caller owns the MFA device and is using long-term credentials or a user session.
pub(super) fn check_device_owner(
    account: &AccountState,
    command: &UseMfaCode,
    caller: &CallerRef,
    resolved: &ResolvedCaller,
) -> Result<(), Rejection> {
    let uses_own_identity =
        matches!(caller.kind, caller_kind::ROOT | caller_kind::USER | caller_kind::USER_SESSION);
    let caller_name = match (resolved.principal.kind, resolved.principal.username.as_deref()) {
        (PrincipalKind::Root, _) => Some(String::new()),
        (_, name) => name.map(str::to_ascii_lowercase),
    };
    let device = account.resource(ResourceKind::MfaDevice, &command.name);
    let user = device.and_then(|d| as_mfa_device(&d.value)).and_then(|d| d.user.clone());
    if uses_own_identity && caller_name.is_some() && caller_name == user {
        return Ok(());
    }
    Err(Rejection::new(
        RejectionKind::AccessDenied,
        "The MFA device does not belong to the caller.",
    ))
}

/// Rejects an attempt to change another user's password.
pub(super) fn check_own_password(
    command: &ChangePassword,
    resolved: &ResolvedCaller,
) -> Result<(), Rejection> {
    let caller_name = resolved.principal.username.as_deref();
    if caller_name.is_some_and(|name| name.eq_ignore_ascii_case(&command.user)) {
        return Ok(());
    }
    Err(Rejection::new(RejectionKind::AccessDenied, "Users can change only their own password."))
}

impl LoginProfile {
    /// Moves the current hash into the password history.
    pub(super) fn archive_hash(&mut self) {
        let current = core::mem::take(&mut self.hash);
        if !current.is_empty() {
            self.previous.insert(0, current);
            self.previous.truncate(PASSWORD_HISTORY_MAX);
        }
    }
}

impl ApplyContext<'_> {
    /// Looks up a device and checks that it was not recreated since the serving node read its `id`.
    fn mfa_device(&self, name: &str, id: &str) -> Result<(Resource, MfaDevice), Rejection> {
        let kind = ResourceKind::MfaDevice;
        let found = self.account.resource(kind, name).map(|r| r.value.clone());
        let found = found.and_then(|r| as_mfa_device(&r).cloned().map(|d| (r, d)));
        let (resource, device) =
            found.ok_or_else(|| Rejection::no_such_device(&kind.arn(self.account, "", name)))?;
        if resource.id != id {
            return Err(Rejection::new(
                RejectionKind::EntityTemporarilyUnmodifiable,
                "The MFA device was deleted and created again. Try again later.",
            ));
        }
        Ok((resource, device))
    }

    /// Like `mfa_device`, but also checks that the device is assigned to `user`.
    fn assigned_device(
        &self,
        name: &str,
        id: &str,
        user: &str,
    ) -> Result<(Resource, MfaDevice), Rejection> {
        let (resource, device) = self.mfa_device(name, id)?;
        if device.user.as_deref() != Some(user) {
            let serial = self.account.mfa_serial(&resource);
            let message =
                format!("MFA Device with serial number {serial} is not assigned to this user.");
            return Err(Rejection::new(RejectionKind::NoSuchEntity, message));
        }
        Ok((resource, device))
    }

    fn put_device(&mut self, mut resource: Resource, device: MfaDevice) {
        let key = Key::Resource(
            self.account_id,
            ResourceKind::MfaDevice,
            resource.name.to_ascii_lowercase(),
        );
        resource.body = Some(ResourceBody::MfaDevice(device));
        self.changes.put(key, &resource);
    }

    /// Checks that the user exists and returns the lowercase name. The root user's name is empty.
    fn device_owner_name(&self, user: &str) -> Result<String, Rejection> {
        if !user.is_empty() && self.account.user(user).is_none() {
            return Err(Rejection::no_such("user", user));
        }
        Ok(user.to_ascii_lowercase())
    }

    pub(super) fn enable_mfa_device(&mut self, c: &EnableMfaDevice) -> ApplyResult {
        let user = self.device_owner_name(&c.user)?;
        let (mut resource, mut device) = self.mfa_device(&c.name, &c.id)?;
        if device.user.is_some() {
            let message = "MFA Device is already in use.";
            return Err(Rejection::new(RejectionKind::EntityAlreadyExists, message));
        }
        if self.account.factor_count(&user) >= MFA_DEVICES_PER_USER_MAX {
            return Err(Rejection::limit("MFADevicesPerUser", MFA_DEVICES_PER_USER_MAX));
        }
        device.drift = 0;
        if !device.valid_steps(self.time).contains(&c.step) {
            return Err(invalid_code());
        }
        device.user = Some(user);
        device.enabled = self.time;
        device.last_step = c.step;
        resource.creators.clone_from(&self.creators);
        self.put_device(resource, device);
        Ok(Reply::Done(true))
    }

    pub(super) fn resync_mfa_device(&mut self, c: &ResyncMfaDevice) -> ApplyResult {
        let user = self.device_owner_name(&c.user)?;
        let (resource, mut device) = self.assigned_device(&c.name, &c.id, &user)?;
        if !device.resync_steps(self.time).contains(&c.step) {
            return Err(invalid_code());
        }
        device.drift = MfaDevice::drift_at(c.step, self.time);
        device.last_step = c.step;
        self.put_device(resource, device);
        Ok(Reply::Done(true))
    }

    pub(super) fn deactivate_mfa_device(&mut self, c: &DeactivateMfaDevice) -> ApplyResult {
        let user = self.device_owner_name(&c.user)?;
        let id = self.account.resource(ResourceKind::MfaDevice, &c.name);
        let id = id.map(|r| r.value.id.clone()).unwrap_or_default();
        let (resource, mut device) = self.assigned_device(&c.name, &id, &user)?;
        // Keep `last_step`, so that the device's next user cannot reuse a consumed code.
        device.user = None;
        device.enabled = 0;
        self.put_device(resource, device);
        Ok(Reply::Done(true))
    }

    pub(super) fn use_mfa_code(&mut self, c: &UseMfaCode) -> ApplyResult {
        let (resource, mut device) = self.mfa_device(&c.name, &c.id)?;
        if !device.valid_steps(self.time).contains(&c.step) {
            return Err(invalid_code());
        }
        device.last_step = c.step;
        self.put_device(resource, device);
        Ok(Reply::Done(true))
    }

    pub(super) fn change_password(&mut self, c: &ChangePassword) -> ApplyResult {
        let kind = ResourceKind::LoginProfile;
        let found = self.account.resource(kind, &c.user).map(|r| r.value.clone());
        let Some(Resource { body: Some(ResourceBody::LoginProfile(mut login)), name, .. }) =
            found.clone()
        else {
            let message = format!("Login Profile for User {} cannot be found.", c.user);
            return Err(Rejection::new(RejectionKind::NoSuchEntity, message));
        };
        // The password changed after the serving node verified the old one.
        if login.hash != c.old_hash || c.hash.is_empty() {
            return Err(Rejection::new(
                RejectionKind::EntityTemporarilyUnmodifiable,
                format!("Login Profile for User {name} was modified concurrently. Try again."),
            ));
        }
        login.archive_hash();
        login.hash.clone_from(&c.hash);
        login.changed = self.time;
        login.reset_required = Some(false);
        let body = Some(ResourceBody::LoginProfile(login));
        let creators = self.creators.clone();
        let changed = Resource { body, creators, ..found.unwrap_or_default() };
        self.changes
            .put(Key::Resource(self.account_id, kind, c.user.to_ascii_lowercase()), &changed);
        Ok(Reply::Done(true))
    }

    /// Rejects the deletion of a user who still has an MFA device.
    pub(crate) fn check_no_mfa_device(&self, user: &str) -> Result<(), Rejection> {
        match self.account.mfa_devices_of(user).next() {
            Some(_) => Err(Rejection::conflict("must remove tokens from principal first")),
            None => Ok(()),
        }
    }

    /// Reassigns a renamed user's devices to the new name.
    pub(crate) fn move_mfa_devices(&mut self, from: &str, to: &str) {
        let account = self.account;
        for (resource, device) in account.mfa_devices_of(from) {
            let moved = MfaDevice { user: Some(to.to_owned()), ..device.clone() };
            self.put_device(resource.clone(), moved);
        }
    }
}

#[cfg(test)]
mod tests;
