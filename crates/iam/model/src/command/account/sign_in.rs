//! Applies sign-in changes made by authenticated callers, and ends the sign-in sessions that other
//! commands invalidate.

use super::{
    ApplyContext, ApplyResult,
    resources::{already_exists, kind_mismatch},
};
use crate::{
    AccountState, CallerRef, Command, EntityKind, Rejection, RejectionKind, Reply, ResolvedCaller,
    ResourceKind,
    command::caller_kind,
    compliance::lineage_user,
    mfa::{MFA_DEVICES_PER_USER_MAX, MfaDevice},
    node_local::{Quarantine, QuarantineSubject, ROOT_ENTITY},
    resource::{ChangeResource, Resource, ResourceBody, ResourceChange, split_owned_name},
    sign_in::{
        ChangeSignIn, Lockout, NewDevice, NewProvider, Passkey, RevokeSignIns, SignInChange,
        SignInRules, SignInSession, SignInState, sign_in_session_name,
    },
    validate,
};

/// Maximum number of creators that a password or MFA device inherits as they are. Of the newer
/// ones, only the users are kept.
const INHERITED_MAX: usize = 32;

/// Restricts root password and recovery changes to the root user's own keys and sign-in sessions.
///
/// This excludes `AssumeRoot` sessions, which count as the root user elsewhere.
pub(super) fn check_caller_is_root(c: &ChangeSignIn, caller: &CallerRef) -> Result<(), Rejection> {
    let is_root = caller.kind == caller_kind::ROOT
        || caller.kind == caller_kind::USER_SESSION && caller.id.is_empty();
    if !is_root
        && matches!(
            c.change,
            Some(SignInChange::SetRootPassword(_) | SignInChange::CancelRecovery(_))
        )
    {
        return Err(Rejection::new(
            RejectionKind::AccessDenied,
            "Only the root user can perform this operation.",
        ));
    }
    Ok(())
}

/// Requires a recent sign-in to change an authentication factor (PCI DSS 8.3.3). Applies to every
/// API.
pub(super) fn check_recent_sign_in(
    account: &AccountState,
    caller: &CallerRef,
    command: &Command,
    now: u64,
) -> Result<(), Rejection> {
    use SignInChange::{AddDevice, AddPasskey, RemovePasskey, SetRecoveryCodes, SetRootPassword};
    let Some(session) =
        sign_in_session_name(&caller.lineage).and_then(|name| account.sign_in_session(&name, now))
    else {
        return Ok(());
    };
    let is_own = |user| account.user_id(user) == Some(&session.entity);
    let changes_factor = match command {
        // Otherwise a stolen session could bypass the check by creating its own key or password.
        Command::CreateAccessKey(c) => is_own(&c.user),
        Command::UpdateAccessKey(c) => c.active && !c.delete && is_own(&c.user),
        Command::ChangeResource(c) => match c.kind() {
            Some(ResourceKind::LoginProfile) => is_own(&c.name),
            Some(kind) if kind.is_user_owned() => {
                !matches!(c.change, Some(ResourceChange::Delete(_)))
                    && is_own(split_owned_name(&c.name).0)
            }
            _ => false,
        },
        Command::EnableMfaDevice(_) | Command::DeactivateMfaDevice(_) => true,
        Command::ChangeSignIn(c) => matches!(
            c.change,
            Some(
                AddDevice(_)
                    | AddPasskey(_)
                    | RemovePasskey(_)
                    | SetRecoveryCodes(_)
                    | SetRootPassword(_)
            )
        ),
        _ => false,
    };
    if changes_factor && !session.is_fresh(now) {
        let message = "This change requires a sign-in within the last five minutes. Sign in again.";
        return Err(Rejection::new(RejectionKind::AccessDenied, message));
    }
    Ok(())
}

/// Prevents users who must use MFA from removing their own last device, after which anyone with the
/// password could enroll another. An administrator can still remove a lost device, and so can the
/// root user's access key.
pub(super) fn check_keeps_required_mfa(
    account: &AccountState,
    caller: &CallerRef,
    resolved: &ResolvedCaller,
    command: &Command,
    now: u64,
) -> Result<(), Rejection> {
    let user = match command {
        Command::DeactivateMfaDevice(c) => &c.user,
        Command::ChangeSignIn(c) if matches!(c.change, Some(SignInChange::RemovePasskey(_))) => {
            &c.user
        }
        _ => return Ok(()),
    };
    let Some(entity) = account.user_id(user) else { return Ok(()) };
    let is_own = *resolved.principal.entity_id == *entity
        || lineage_user(&caller.lineage) == Some(entity)
        || sign_in_session_name(&caller.lineage)
            .and_then(|name| account.sign_in_session(&name, now))
            .is_some_and(|session| session.entity == entity);
    if is_own
        && account.requires_mfa(entity, now)
        && account.password(user).is_some()
        && account.factor_count(user) == 1
    {
        return Err(Rejection::invalid(
            "Your sign-in requires MFA. Add another MFA device before you remove your last one.",
        ));
    }
    Ok(())
}

pub(super) fn ends_own_sessions(command: &Command) -> bool {
    matches!(
        command,
        Command::ChangeSignIn(ChangeSignIn {
            change: Some(SignInChange::RevokeSignIns(request)),
            ..
        })
            if request.is_own
    )
}

pub(super) fn clear_generated(c: &mut ChangeSignIn) {
    match &mut c.change {
        Some(SignInChange::SetRootPassword(hash)) => hash.clear(),
        Some(SignInChange::PutProvider(new)) => {
            new.id.clear();
            new.provider.sealed_secret.clear();
        }
        _ => {}
    }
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
    pub(super) fn prepare_sign_in(&mut self, command: &Command) {
        let user = match command {
            Command::ChangePassword(c) => &c.user,
            Command::ChangeSignIn(c) => &c.user,
            Command::EnableMfaDevice(c) => &c.user,
            Command::ChangeResource(c) if c.kind() == Some(ResourceKind::LoginProfile) => &c.name,
            _ => return,
        };
        let session = sign_in_session_name(&self.creators)
            .and_then(|name| self.account.sign_in_session(&name, self.time));
        if session.is_some_and(|session| self.account.user_id(user) == Some(&session.entity)) {
            self.inherit_creators(user);
        }
    }

    pub(super) fn change_sign_in(&mut self, c: &ChangeSignIn, access_key: &str) -> ApplyResult {
        let account = self.account;
        let entity = account.user_id(&c.user).ok_or_else(|| Rejection::no_such("user", &c.user))?;
        let before = account.sign_in_state(&c.user).cloned().unwrap_or_default();
        let mut state = before.clone();
        match c.change.as_ref().ok_or_else(kind_mismatch)? {
            SignInChange::AddPasskey(_) | SignInChange::AddDevice(_)
                if account.factor_count(&c.user) >= MFA_DEVICES_PER_USER_MAX =>
            {
                return Err(Rejection::limit("MFADevicesPerUser", MFA_DEVICES_PER_USER_MAX));
            }
            SignInChange::AddPasskey(new) if state.passkeys.iter().any(|old| old.id == new.id) => {
                return Err(Rejection::exists("Passkey", &new.label));
            }
            SignInChange::AddPasskey(new) => {
                state.passkeys.push(Passkey {
                    created: self.time,
                    creators: self.creators.clone(),
                    ..new.clone()
                });
            }
            SignInChange::RemovePasskey(id) => {
                let removed = state.passkeys.extract_if(.., |key| key.id == *id).next();
                removed.ok_or_else(|| Rejection::no_such("passkey", id))?;
                self.on_factor_removed(&c.user, &mut state, access_key);
            }
            SignInChange::AddDevice(new) => self.add_device(&c.user, new)?,
            SignInChange::SetRecoveryCodes(_) if account.factor_count(&c.user) == 0 => {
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
                self.set_root_password(&mut state, hash);
                self.untrust_other_devices(&mut state, access_key);
                state.lockout = Lockout::default();
                self.end_sessions(|session| session.entity == entity);
            }
            SignInChange::Unlock(_) => state.lockout = Lockout::default(),
            SignInChange::RevokeSignIns(request) => {
                self.revoke(entity, request, access_key)?;
                // A pending sign-in could otherwise still complete and create a session.
                if !request.is_own && request.id.is_empty() && request.role.is_empty() {
                    state.pending.clear();
                }
            }
            SignInChange::SetPci(is_pci) => self.set_rules(*is_pci),
            SignInChange::PutProvider(new) => self.put_provider(new)?,
            SignInChange::DeleteProvider(name) => self.delete_provider(name)?,
            SignInChange::CancelRecovery(_) if !state.recovery.is_open(self.time) => {
                return Err(Rejection::invalid(
                    "No root user recovery is in progress for this account.",
                ));
            }
            SignInChange::CancelRecovery(_) => state.recovery.code.clear(),
        }
        if state != before {
            self.put_body(entity, ResourceBody::SignInState(Box::new(state)));
        }
        Ok(Reply::Done(true))
    }

    pub(super) fn add_device(&mut self, user: &str, new: &NewDevice) -> Result<(), Rejection> {
        let kind = ResourceKind::MfaDevice;
        super::resources::check_device_name(&new.name)?;
        if self.account.resource(kind, &new.name).is_some() {
            return Err(already_exists(kind, &new.name));
        }
        self.check_resource_quota(kind)?;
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

    fn check_resource_quota(&self, kind: ResourceKind) -> Result<(), Rejection> {
        let (quota, max) = kind.quota();
        if self.account.resource_count(kind) < max {
            Ok(())
        } else {
            Err(Rejection::limit(quota, max))
        }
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
            self.check_resource_quota(kind)?;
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
            name => &account.role(name).ok_or_else(|| Rejection::no_such("role", name))?.value.id,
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

    /// Updates sign-in state and ends affected sessions after `command` has succeeded.
    pub(super) fn apply_sign_in_effects(&mut self, command: &Command, access_key: &str) {
        let account = self.account;
        match command {
            Command::ChangePassword(c) => self.on_password_changed(&c.user, |step, state| {
                step.untrust_other_devices(state, access_key);
            }),
            Command::ChangeResource(c) if c.kind() == Some(ResourceKind::LoginProfile) => {
                match &c.change {
                    Some(ResourceChange::Update(Resource { body: Some(body), .. }))
                        if !body.has_new_secret() => {}
                    Some(ResourceChange::Delete(_)) => {
                        self.on_password_changed(&c.name, |_, state| {
                            state.devices.clear();
                            state.recovery_codes.clear();
                            (state.root_password, state.password_creators) = (None, Vec::new());
                        });
                    }
                    // A password reset by an administrator unlocks the user.
                    _ => self.on_password_changed(&c.name, |_, state| {
                        state.lockout = Lockout::default();
                    }),
                }
            }
            Command::Delete(c) if c.kind() == Some(EntityKind::User.into()) => {
                if let Some(entity) = account.sign_in_state(&c.name).and(account.user_id(&c.name)) {
                    self.delete_named(ResourceKind::SignInState, entity);
                }
            }
            Command::DeactivateMfaDevice(c) => {
                if let Some((mut state, entity)) =
                    account.sign_in_state(&c.user).cloned().zip(account.user_id(&c.user))
                {
                    self.on_factor_removed(&c.user, &mut state, access_key);
                    self.put_body(entity, ResourceBody::SignInState(Box::new(state)));
                }
            }
            Command::ChangeResource(c) if matches!(c.change, Some(ResourceChange::Delete(_))) => {
                self.on_provider_deleted(c);
            }
            Command::ImportLocalRecords(c) => self.end_quarantined_sessions(&c.quarantines),
            // A lift can be committed before the quarantine is imported.
            Command::LiftQuarantine(c) => self.end_quarantined_sessions(&c.quarantines),
            _ => {}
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

    /// Deletes the user's recovery codes and ends all sign-ins except the calling one. If an
    /// attacker added the removed MFA device, they may also have those.
    fn on_factor_removed(&mut self, user: &str, state: &mut SignInState, access_key: &str) {
        let account = self.account;
        state.recovery_codes.clear();
        state.pending.clear();
        self.end_sessions(|s| account.user_id(user) == Some(&s.entity) && s.id != access_key);
    }

    /// Ends the user's sign-ins and applies `change` to their sign-in state.
    fn on_password_changed(&mut self, user: &str, change: impl FnOnce(&Self, &mut SignInState)) {
        let account = self.account;
        let Some((mut state, entity)) =
            account.sign_in_state(user).cloned().zip(account.user_id(user))
        else {
            return;
        };
        state.pending.clear();
        change(self, &mut state);
        self.put_body(entity, ResourceBody::SignInState(Box::new(state)));
        self.end_sessions(|session| session.entity == entity);
    }

    /// Removes sign-in through a deleted identity provider, so that a new provider with the same
    /// name inherits nothing.
    fn on_provider_deleted(&mut self, c: &ChangeResource) {
        let account = self.account;
        let Some(kind) = c.kind() else { return };
        let arn = kind.arn(account, "", &c.name);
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
