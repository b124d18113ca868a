//! Commands for MFA devices and self-service password changes.
//!
//! The serving node decrypts the seed and finds the time step that a code belongs to. The account's
//! Raft group then decides whether that step can be used: it must be close to the entry's timestamp
//! and later than every step used before. A code is therefore accepted only once, even if it is
//! sent to several nodes concurrently.

use super::{Apply, ApplyContext, ApplyResult, iam};
use crate::{
    AccountState, Rejection, RejectionKind, Reply, RequiredPermission, ResourceKind,
    TargetResource,
    record::{
        mfa::{MFA_DEVICES_PER_USER_MAX, MfaDevice, as_mfa_device},
        resource::{LoginProfile, Resource, ResourceBody},
    },
};

/// Number of previous password hashes to keep. This is the largest reuse-prevention value that a
/// password policy can set.
const PASSWORD_HISTORY_MAX: usize = 24;

fn invalid_code() -> Rejection {
    Rejection::new(
        RejectionKind::InvalidAuthenticationCode,
        "Authentication code for device is not valid.",
    )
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

impl Apply for EnableMfaDevice {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        vec![iam("EnableMFADevice", TargetResource::user(account, &self.user))]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let user = cx.owner_name(&self.user)?;
        let (mut resource, mut device) = cx.mfa_device(&self.name, &self.id)?;
        if device.user.is_some() {
            return Err(Rejection::duplicate("MFA Device is already in use."));
        }
        if cx.account.factor_count(&user) >= MFA_DEVICES_PER_USER_MAX {
            return Err(Rejection::limit("MFADevicesPerUser", MFA_DEVICES_PER_USER_MAX));
        }
        device.drift = 0;
        if !device.valid_steps(cx.time).contains(&self.step) {
            return Err(invalid_code());
        }
        device.user = Some(user);
        device.enabled = cx.time;
        device.last_step = self.step;
        resource.creators.clone_from(&cx.creators);
        cx.put_device(resource, device);
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl Apply for ResyncMfaDevice {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        vec![iam("ResyncMFADevice", TargetResource::user(account, &self.user))]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let user = cx.owner_name(&self.user)?;
        let (resource, mut device) = cx.assigned_device(&self.name, &self.id, &user)?;
        if !device.resync_steps(cx.time).contains(&self.step) {
            return Err(invalid_code());
        }
        device.drift = MfaDevice::drift_at(self.step, cx.time);
        device.last_step = self.step;
        cx.put_device(resource, device);
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl Apply for DeactivateMfaDevice {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        vec![iam("DeactivateMFADevice", TargetResource::user(account, &self.user))]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let user = cx.owner_name(&self.user)?;
        let id = cx.account.resource(ResourceKind::MfaDevice, &self.name);
        let id = id.map_or_default(|r| r.value.id.clone());
        let (resource, mut device) = cx.assigned_device(&self.name, &id, &user)?;
        // Keep `last_step`, so that the device's next user cannot reuse a consumed code.
        device.user = None;
        device.enabled = 0;
        cx.put_device(resource, device);
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl Apply for UseMfaCode {
    fn permissions(&self, _: &AccountState) -> Vec<RequiredPermission> {
        // `check_caller` limits this command to the device's owner instead.
        Vec::new()
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let (resource, mut device) = cx.mfa_device(&self.name, &self.id)?;
        let owner = device.user.as_deref().and_then(|user| cx.account.sign_in_state(user));
        let is_blocked = owner.is_some_and(|state| state.is_factor_blocked(&resource.name));
        if is_blocked || !device.valid_steps(cx.time).contains(&self.step) {
            return Err(invalid_code());
        }
        device.last_step = self.step;
        cx.put_device(resource, device);
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl Apply for ChangePassword {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        vec![iam("ChangePassword", TargetResource::user(account, &self.user))]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let kind = ResourceKind::LoginProfile;
        let found = cx.account.resource(kind, &self.user).map(|r| &r.value);
        let Some(old @ Resource { body: Some(ResourceBody::LoginProfile(login)), name, .. }) =
            found
        else {
            let message = format!("Login Profile for User {} cannot be found.", self.user);
            return Err(Rejection::not_found(message));
        };
        // The password changed after the serving node verified the old one.
        if login.hash != self.old_hash || self.hash.is_empty() {
            return Err(Rejection::new(
                RejectionKind::EntityTemporarilyUnmodifiable,
                format!("Login Profile for User {name} was modified concurrently. Try again."),
            ));
        }
        let mut login = login.clone();
        login.archive_hash();
        login.hash.clone_from(&self.hash);
        login.changed = cx.time;
        login.reset_required = Some(false);
        let body = Some(ResourceBody::LoginProfile(login));
        cx.put_resource(kind, Resource { body, creators: cx.creators.clone(), ..old.clone() });
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {
        self.hash.clear();
        self.old_hash.clear();
    }
}

messages! {
    /// Assigns an MFA device to a user.
    EnableMfaDevice {
        name: String = (string, tag = "1");
        /// The device's unique ID when the codes were verified.
        id: String = (string, tag = "2");
        /// User name, or empty for the root user.
        user: String = (string, tag = "3");
        /// Time step of the second of two consecutive codes.
        step: u64 = (uint64, tag = "4");
    }

    /// Records an MFA device's clock drift.
    ResyncMfaDevice {
        name: String = (string, tag = "1");
        /// The device's unique ID when the codes were verified.
        id: String = (string, tag = "2");
        /// Name of the assigned user, or empty for the root user.
        user: String = (string, tag = "3");
        /// Time step of the second of two consecutive codes.
        step: u64 = (uint64, tag = "4");
    }

    /// Unassigns an MFA device from its user.
    DeactivateMfaDevice {
        name: String = (string, tag = "1");
        /// Name of the assigned user, or empty for the root user.
        user: String = (string, tag = "2");
    }

    /// Consumes a code from the caller's own MFA device.
    UseMfaCode {
        name: String = (string, tag = "1");
        /// The device's unique ID when the code was verified.
        id: String = (string, tag = "2");
        /// Time step of the code.
        step: u64 = (uint64, tag = "3");
    }

    /// Changes the caller's own password.
    ChangePassword {
        /// The caller's user name.
        user: String = (string, tag = "1");
        /// The stored hash that the old password was verified against.
        old_hash: String = (string, tag = "2");
        /// Hash of the new password.
        hash: String = (string, tag = "3");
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
            return Err(Rejection::not_found(message));
        }
        Ok((resource, device))
    }

    pub(super) fn put_device(&mut self, mut resource: Resource, device: MfaDevice) {
        resource.body = Some(ResourceBody::MfaDevice(device));
        self.put_resource(ResourceKind::MfaDevice, resource);
    }
}

#[cfg(test)]
mod tests;
