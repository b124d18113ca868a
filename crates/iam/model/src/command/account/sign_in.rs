//! Applies sign-in changes made by authenticated callers, and ends the sign-in sessions that other
//! commands invalidate.

use prost::Oneof;

use super::{
    Apply, ApplyContext, ApplyResult, iam, kind_mismatch,
    resources::{already_exists, check_device_name},
};
use crate::{
    AccountState, Key, Rejection, Reply, RequiredPermission, ResourceKind, TargetResource,
    command::{
        CredentialChange, CredentialKind, CredentialOwner, Effect, effect::credential_changes,
    },
    record::{
        mfa::{MFA_DEVICES_PER_USER_MAX, MfaDevice},
        node_local::{Quarantine, ROOT_ENTITY},
        resource::{Resource, ResourceBody},
        sign_in::{
            Passkey, SignInProvider, SignInRules, SignInSession, SignInState, lockout::Lockout,
            sign_in_session_name,
        },
    },
    state::node_local::status::QuarantineSubject,
    validate,
};

/// Maximum number of creators that a password or MFA device inherits as they are. Of the newer
/// ones, only the users are kept.
const INHERITED_MAX: usize = 32;

impl Apply for ChangeSignIn {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let Some(change) = &self.change else { return Vec::new() };
        let user = TargetResource::user(account, &self.user);
        let (action, target) = match change {
            SignInChange::AddDevice(new) => {
                let device = Resource { name: new.name.clone(), ..Resource::default() };
                let device =
                    TargetResource::new_resource(account, ResourceKind::MfaDevice, &device);
                return vec![iam("CreateVirtualMFADevice", device), iam("EnableMFADevice", user)];
            }
            SignInChange::AddPasskey(_) | SignInChange::SetRecoveryCodes(_) => {
                ("iam:EnableMFADevice", user)
            }
            SignInChange::RemovePasskey(_) => ("iam:DeactivateMFADevice", user),
            SignInChange::SetRootPassword(_) | SignInChange::CancelRecovery(_) => {
                ("iam:UpdateLoginProfile", TargetResource::root(account))
            }
            SignInChange::Unlock(_) => ("tidegate:UnlockUser", user),
            SignInChange::RevokeSignIns(request) if request.is_own => return Vec::new(),
            SignInChange::RevokeSignIns(request) if request.role.is_empty() => {
                ("tidegate:RevokeSessions", user)
            }
            SignInChange::RevokeSignIns(request) => {
                ("tidegate:RevokeSessions", TargetResource::role(account, &request.role))
            }
            SignInChange::SetPci(_) => {
                ("iam:UpdateAccountPasswordPolicy", TargetResource::wildcard())
            }
            SignInChange::PutProvider(_) => {
                ("tidegate:PutSignInProvider", TargetResource::wildcard())
            }
            SignInChange::DeleteProvider(_) => {
                ("tidegate:DeleteSignInProvider", TargetResource::wildcard())
            }
        };
        vec![RequiredPermission::new(action, target)]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let account = cx.account;
        let entity =
            account.user_id(&self.user).ok_or_else(|| Rejection::no_such("user", &self.user))?;
        let before = account.sign_in_state(&self.user).cloned().unwrap_or_default();
        let mut state = before.clone();
        match self.change.as_ref().ok_or_else(kind_mismatch)? {
            SignInChange::AddPasskey(_) | SignInChange::AddDevice(_)
                if account.factor_count(&self.user) >= MFA_DEVICES_PER_USER_MAX =>
            {
                return Err(Rejection::limit("MFADevicesPerUser", MFA_DEVICES_PER_USER_MAX));
            }
            SignInChange::AddPasskey(new) if state.passkeys.iter().any(|old| old.id == new.id) => {
                return Err(Rejection::exists("Passkey", &new.label));
            }
            SignInChange::AddPasskey(new) => {
                state.passkeys.push(Passkey {
                    created: cx.time,
                    creators: cx.creators.clone(),
                    ..new.clone()
                });
            }
            SignInChange::RemovePasskey(id) => {
                let removed = state.passkeys.extract_if(.., |key| key.id == *id).next();
                removed.ok_or_else(|| Rejection::no_such("passkey", id))?;
            }
            SignInChange::AddDevice(new) => cx.add_device(&self.user, new)?,
            SignInChange::SetRecoveryCodes(_) if account.factor_count(&self.user) == 0 => {
                return Err(Rejection::invalid(
                    "Recovery codes require an MFA device. Add one first.",
                ));
            }
            SignInChange::SetRecoveryCodes(codes) => {
                state.recovery_codes.clone_from(&codes.hashes);
            }
            SignInChange::SetRootPassword(_) if entity != ROOT_ENTITY => {
                return Err(kind_mismatch());
            }
            SignInChange::SetRootPassword(hash) => {
                cx.set_root_password(&mut state, hash);
                cx.untrust_other_devices(&mut state, cx.access_key);
            }
            SignInChange::Unlock(_) => {
                state.lockout = Lockout::default();
                state.blocked_factors.clear();
            }
            SignInChange::RevokeSignIns(request) => {
                cx.revoke(entity, request, cx.access_key)?;
                // A pending sign-in could otherwise still complete and create a session.
                if !request.is_own && request.id.is_empty() && request.role.is_empty() {
                    state.pending.clear();
                }
            }
            SignInChange::SetPci(is_pci) => cx.set_rules(*is_pci),
            SignInChange::PutProvider(new) => cx.put_provider(new)?,
            SignInChange::DeleteProvider(name) => cx.delete_provider(name)?,
            SignInChange::CancelRecovery(_) if !state.recovery.is_open(cx.time) => {
                return Err(Rejection::invalid(
                    "No root user recovery is in progress for this account.",
                ));
            }
            SignInChange::CancelRecovery(_) => state.recovery.code.clear(),
        }
        if state != before {
            cx.put_body(entity, ResourceBody::SignInState(Box::new(state)));
        }
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {
        match &mut self.change {
            Some(SignInChange::SetRootPassword(hash)) => hash.clear(),
            Some(SignInChange::PutProvider(new)) => {
                new.id.clear();
                new.provider.sealed_secret.clear();
            }
            _ => {}
        }
    }
}

messages! {
    /// A change to sign-in state by an authenticated caller.
    ChangeSignIn {
        /// Name of the affected user. Empty for the root user and for account-wide changes.
        user: String = (string, tag = "1");
        change: Option<SignInChange> = (
            oneof = "SignInChange",
            tags = "16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26"
        );
    }

    /// A virtual MFA device that is created and enabled in one step.
    NewDevice {
        name: String = (string, tag = "1");
        /// The TOTP seed, sealed and bound to the device's ARN.
        sealed_seed: Vec<u8> = (bytes = "vec", tag = "2");
        /// Time step of the code that the user entered.
        step: u64 = (uint64, tag = "3");
    }

    /// New recovery codes.
    RecoveryCodes {
        /// Hashes of the codes.
        hashes: Vec<Vec<u8>> = (bytes = "vec", repeated, tag = "1");
    }

    /// Selects the sign-in sessions to end.
    RevokeSignIns {
        /// Name of the role whose sessions to end. If empty, ends the affected user's sessions.
        role: String = (string, tag = "1");
        /// `true` if a signed-in caller is ending its own sessions, which requires no permission.
        is_own: bool = (bool, tag = "2");
        /// ID of one session, or empty for all.
        id: String = (string, tag = "3");
    }

    /// A sign-in provider to add or replace.
    NewProvider {
        /// The name that users select at sign-in.
        name: String = (string, tag = "1");
        /// The ID that the client secret is bound to.
        id: String = (string, tag = "2");
        provider: SignInProvider = (message, required, tag = "3");
    }
}

/// The payload of a [`ChangeSignIn`] command.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum SignInChange {
    /// Registers a passkey.
    #[prost(message, tag = "16")]
    AddPasskey(Passkey),
    /// Removes the passkey with this ID.
    #[prost(string, tag = "17")]
    RemovePasskey(String),
    #[prost(message, tag = "18")]
    AddDevice(NewDevice),
    /// Replaces all recovery codes.
    #[prost(message, tag = "19")]
    SetRecoveryCodes(RecoveryCodes),
    /// Sets the hash of the root user's password.
    #[prost(string, tag = "20")]
    SetRootPassword(String),
    /// Clears all failed attempts, and releases the factors that a restore has blocked.
    #[prost(bool, tag = "21")]
    Unlock(bool),
    /// Ends sessions.
    #[prost(message, tag = "22")]
    RevokeSignIns(RevokeSignIns),
    /// Selects the `pci` sign-in rules if `true`, and the `modern` rules otherwise.
    #[prost(bool, tag = "23")]
    SetPci(bool),
    #[prost(message, tag = "24")]
    PutProvider(NewProvider),
    /// Deletes the named provider and ends its sessions.
    #[prost(string, tag = "25")]
    DeleteProvider(String),
    /// Cancels root user recovery.
    #[prost(bool, tag = "26")]
    CancelRecovery(bool),
}

impl ApplyContext<'_> {
    /// Stores the rule set. The resource's creation time is when the value last changed.
    fn set_rules(&mut self, is_pci: bool) {
        if is_pci != self.account.is_pci() {
            let rules = Resource {
                name: self.account.id().to_string(),
                created: self.time,
                body: Some(ResourceBody::SignInRules(SignInRules { is_pci })),
                ..Resource::default()
            };
            self.put_resource(ResourceKind::SignInRules, rules);
        }
    }

    /// Adds the creators of the user's password and MFA devices to this step's creators, because
    /// any of them could have signed in as the user.
    pub(super) fn inherit_creators(&mut self, user: &str) {
        let account = self.account;
        let login = account.resource(ResourceKind::LoginProfile, user).map(|r| &r.value.creators);
        let inherited = login
            .into_iter()
            .chain(account.sign_in_state(user).map(|state| &state.password_creators))
            .chain(account.passkeys(user).iter().map(|passkey| &passkey.creators))
            .chain(account.mfa_devices_of(user).map(|(device, _)| &device.creators));
        let (mut all, mut excess) = (Vec::new(), Vec::new());
        for creator in inherited.flatten() {
            if all.len() >= INHERITED_MAX {
                excess.push(creator.clone());
            } else if !all.contains(creator) {
                all.push(creator.clone());
            }
        }
        let mut condensed = account.condensed_creators(&excess);
        condensed.retain(|creator| !all.contains(creator));
        all.append(&mut condensed);
        self.creators.retain(|creator| !all.contains(creator));
        self.creators.splice(..0, all);
    }

    /// Inherits creators if a signed-in user is changing their own sign-in credentials.
    pub(crate) fn prepare_sign_in(&mut self, effects: &[Effect<'_>]) {
        let account = self.account;
        let session = sign_in_session_name(&self.creators)
            .and_then(|name| account.sign_in_session(&name, self.time));
        let Some(session) = session else { return };
        let own = credential_changes(effects)
            .filter(|(change, kind, _)| change.gives_caller_a_secret() && kind.is_for_sign_in())
            .filter_map(|(.., owner)| owner.user(account))
            .find(|user| account.user_id(user) == Some(&session.entity));
        if let Some(user) = own {
            self.inherit_creators(user);
        }
    }

    pub(super) fn add_device(&mut self, user: &str, new: &NewDevice) -> Result<(), Rejection> {
        let kind = ResourceKind::MfaDevice;
        check_device_name(&new.name)?;
        if self.account.resource(kind, &new.name).is_some() {
            return Err(already_exists(kind, &new.name));
        }
        self.check_resource_quota(kind, self.account.resource_count(kind))?;
        let device = MfaDevice {
            sealed_seed: new.sealed_seed.clone(),
            user: Some(user.to_ascii_lowercase()),
            enabled: self.time,
            last_step: new.step,
            drift: 0,
        };
        let (name, body) = (new.name.clone(), Some(ResourceBody::MfaDevice(device)));
        self.put_resource(
            kind,
            Resource {
                id: name.clone(),
                name,
                path: "/".to_owned(),
                created: self.time,
                creators: self.creators.clone(),
                body,
                ..Resource::default()
            },
        );
        Ok(())
    }

    fn put_provider(&mut self, new: &NewProvider) -> Result<(), Rejection> {
        let kind = ResourceKind::SignInProvider;
        let is_valid_char = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if !new.name.chars().all(is_valid_char) {
            return Err(Rejection::invalid(
                "A provider name can contain only lowercase letters, digits and hyphens.",
            ));
        }
        let name = validate::name("name", &new.name, 32)?;
        if self.account.resource(kind, &name).is_none() {
            self.check_resource_quota(kind, self.account.resource_count(kind))?;
        }
        let (arn, client) = (&new.provider.arn, &new.provider.client_id);
        if self
            .account
            .sign_in_providers()
            .any(|(r, old)| r.name == name && (&old.arn, &old.client_id) != (arn, client))
        {
            self.end_sessions(|session| session.provider == name);
        }
        let body = Some(ResourceBody::SignInProvider(Box::new(new.provider.clone())));
        self.put_resource(
            kind,
            Resource { name, id: new.id.clone(), created: self.time, body, ..Resource::default() },
        );
        Ok(())
    }

    fn delete_provider(&mut self, name: &str) -> Result<(), Rejection> {
        self.account
            .resource(ResourceKind::SignInProvider, name)
            .ok_or_else(|| Rejection::no_such("provider", name))?;
        self.delete_named(ResourceKind::SignInProvider, name);
        self.end_sessions(|session| session.provider.eq_ignore_ascii_case(name));
        Ok(())
    }

    fn revoke(
        &mut self,
        user: &str,
        request: &RevokeSignIns,
        access_key: &str,
    ) -> Result<(), Rejection> {
        let account = self.account;
        let own = account.sign_in_sessions().find(|session| session.id == access_key);
        let entity = match &*request.role {
            "" => user,
            name => &account.require_role(name)?.value.id,
        };
        let is_owned = |s: &SignInSession| {
            if request.is_own {
                own.is_some_and(|own| own.has_same_owner(s))
            } else {
                s.entity == entity
            }
        };
        let ended = self.end_sessions(|s| {
            is_owned(s) && (request.id.is_empty() || s.id == request.id || s.parent == request.id)
        });
        if ended == 0 && !request.id.is_empty() {
            return Err(Rejection::no_such("session", &request.id));
        }
        Ok(())
    }

    /// Updates sign-in state and ends affected sessions after a command has succeeded.
    pub(crate) fn apply_sign_in_effects(&mut self, effects: &[Effect<'_>]) {
        let account = self.account;
        for effect in effects {
            if let Effect::Credential(change, kind, owner) = *effect {
                self.on_credential_changed(change, kind, owner);
            } else if let Effect::EnforcesQuarantines(quarantines) = effect {
                self.end_quarantined_sessions(quarantines);
            } else if let Effect::DeletesUser(user) = effect
                && let Some(entity) = account.sign_in_state(user).and(account.user_id(user))
            {
                self.delete_named(ResourceKind::SignInState, entity);
            }
        }
    }

    fn on_credential_changed(
        &mut self,
        change: CredentialChange,
        kind: CredentialKind,
        owner: CredentialOwner<'_>,
    ) {
        use CredentialChange::{Create, Enroll, Remove, Repair, Rotate, Update};
        use CredentialKind::{Key, Mfa, Password, RecoveryCode, RoleAccess};
        if let (Remove, CredentialOwner::Provider(kind, name)) = (change, owner) {
            self.on_provider_deleted(kind, name);
        }
        let Some(user) = owner.user(self.account) else { return };
        match (change, kind) {
            // A password reset unlocks the user.
            (Create, Password) => self.end_sign_ins(user, None, |_, state| {
                state.lockout = Lockout::default();
            }),
            (Rotate, Password) => self.end_sign_ins(user, None, |cx, state| {
                cx.untrust_other_devices(state, cx.access_key);
            }),
            (Remove, Password) => self.end_sign_ins(user, None, |_, state| {
                state.devices.clear();
                state.recovery_codes.clear();
                (state.root_password, state.password_creators) = (None, Vec::new());
            }),
            // An attacker who added the device may also have sessions and recovery codes.
            (Remove, Mfa) => self.end_sign_ins(user, Some(self.access_key), |_, state| {
                state.recovery_codes.clear();
            }),
            (Enroll | Update | Repair, _)
            | (Create | Rotate, Mfa)
            | (_, Key | RecoveryCode | RoleAccess) => {}
        }
    }

    /// Forgets all remembered devices except the calling session's. The others may belong to an
    /// attacker who knew the old password.
    fn untrust_other_devices(&self, state: &mut SignInState, access_key: &str) {
        let current_session =
            self.account.sign_in_sessions().find(|session| session.id == access_key);
        state
            .devices
            .retain(|device| current_session.is_some_and(|session| session.device == *device));
    }

    /// Ends the user's sign-ins, except for the session with the ID `keep`, and applies `change` to
    /// the sign-in state as the command has left it.
    fn end_sign_ins(
        &mut self,
        user: &str,
        keep: Option<&str>,
        change: impl FnOnce(&Self, &mut SignInState),
    ) {
        let account = self.account;
        let Some(entity) = account.user_id(user) else { return };
        let key =
            Key::Resource(self.account_id, ResourceKind::SignInState, entity.to_ascii_lowercase());
        let state = match self.changes.take(&key) {
            Some(Resource { body: Some(ResourceBody::SignInState(state)), .. }) => Some(*state),
            _ => account.sign_in_state(user).cloned(),
        };
        let Some(mut state) = state else { return };
        state.pending.clear();
        change(self, &mut state);
        self.put_body(entity, ResourceBody::SignInState(Box::new(state)));
        self.end_sessions(|session| session.entity == entity && keep != Some(&session.id));
    }

    /// Removes sign-in through a deleted identity provider, so that a new provider with the same
    /// name inherits nothing.
    fn on_provider_deleted(&mut self, kind: ResourceKind, name: &str) {
        let account = self.account;
        let arn = kind.arn(account, "", name);
        for (resource, _) in
            account.sign_in_providers().filter(|(_, p)| p.arn.eq_ignore_ascii_case(&arn))
        {
            self.delete_named(ResourceKind::SignInProvider, &resource.name);
            self.end_sessions(|session| session.provider == resource.name);
        }
    }

    fn end_quarantined_sessions(&mut self, quarantines: &[Quarantine]) {
        let (state, account) = (self.account, self.account_id);
        self.end_sessions(|s| {
            let subject = QuarantineSubject {
                account,
                is_root: s.entity == ROOT_ENTITY && !s.is_brokered(),
                entity: &s.entity,
                access_key: &s.id,
                lineage: if s.is_brokered() {
                    &s.lineage
                } else {
                    core::slice::from_ref(&s.parent)
                },
            };
            quarantines.iter().any(|q| {
                s.authenticated <= q.until && !state.has_lifted(&q.id) && q.covers(&subject)
            })
        });
    }
}
