//! Applies the changes that known callers make to sign-in, and ends the sessions that other commands revoke.

use super::{
    Answer, Step,
    resources::{mismatch, taken},
};
use crate::{
    AccountState, CallerRef, Command, EntityKind, Rejection, RejectionKind, Reply, ResourceKind,
    command::caller_kind,
    mfa::{MFA_DEVICES_PER_USER_MAX, MfaDevice},
    region::{Quarantine, ROOT_ENTITY, Subject},
    resource::{Body, Change, ChangeResource, Resource, holder},
    sign_in::{
        ChangeSignIn, Lockout, NewDevice, NewProvider, Passkey, Person, Revoke, Rules, Session,
        SignInChange, session_in,
    },
    validate,
};

/// Entries that a password or factor inherits for its makers. The oldest stay.
const INHERITED_MAX: usize = 32;

/// Refuses a change of the root user's way in to all but its own keys and sign-ins. A session of
/// `AssumeRoot` passes for the root user elsewhere.
pub(super) fn check_root_itself(c: &ChangeSignIn, caller: &CallerRef) -> Result<(), Rejection> {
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
            "Only the root user itself may do this.",
        ));
    }
    Ok(())
}

/// Refuses to change a factor on the strength of an old sign-in (PCI DSS 8.3.3), at every door.
pub(super) fn check_fresh(
    account: &AccountState,
    caller: &CallerRef,
    command: &Command,
    now: u64,
) -> Result<(), Rejection> {
    use SignInChange::{AddDevice, AddPasskey, RemovePasskey, SetRecoveryCodes, SetRootPassword};
    let Some(session) =
        session_in(&caller.lineage).and_then(|name| account.sign_in_session(&name, now))
    else {
        return Ok(());
    };
    let is_own = |user| account.entity_of(user) == Some(&session.entity);
    let changes_factor = match command {
        // With a key or a password of her own choice, a thief would need no fresh sign-in.
        Command::CreateAccessKey(c) => is_own(&c.user),
        Command::UpdateAccessKey(c) => c.active && !c.delete && is_own(&c.user),
        Command::ChangeResource(c) => match c.kind() {
            Some(ResourceKind::LoginProfile) => is_own(&c.name),
            Some(kind) if kind.is_held() => {
                !matches!(c.change, Some(Change::Delete(_))) && is_own(holder(&c.name).0)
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
        let message = "This change needs a sign-in of the last five minutes. Sign in again.";
        return Err(Rejection::new(RejectionKind::AccessDenied, message));
    }
    Ok(())
}

pub(super) fn ends_own_sessions(command: &Command) -> bool {
    matches!(command, Command::ChangeSignIn(ChangeSignIn { change: Some(SignInChange::Revoke(which)), .. }) if which.is_own)
}

pub(super) fn forget_drawn(c: &mut ChangeSignIn) {
    match &mut c.change {
        Some(SignInChange::SetRootPassword(hash)) => hash.clear(),
        Some(SignInChange::PutProvider(new)) => {
            new.id.clear();
            new.provider.sealed_secret.clear();
        }
        _ => {}
    }
}

impl Step<'_> {
    /// Adds the makers of a user's password and factors to those of this step. Any of them may be
    /// the one who has signed in as her.
    pub(super) fn inherit_makers(&mut self, user: &str) {
        let account = self.account;
        let login = account.resource(ResourceKind::LoginProfile, user).map(|r| &r.value.makers);
        let inherited = login
            .into_iter()
            .chain(account.person(user).map(|person| &person.password_makers))
            .chain(account.passkeys(user).iter().map(|passkey| &passkey.makers))
            .chain(account.mfa_devices_of(user).map(|(device, _)| &device.makers));
        let mut all = Vec::new();
        for maker in inherited.flatten() {
            if all.len() < INHERITED_MAX && !all.contains(maker) {
                all.push(maker.clone());
            }
        }
        self.makers.retain(|maker| !all.contains(maker));
        self.makers.splice(..0, all);
    }

    /// Inherits them for a command by which a person who has signed in gives herself a way in.
    pub(super) fn prepare_sign_in(&mut self, command: &Command) {
        let user = match command {
            Command::ChangePassword(c) => &c.user,
            Command::ChangeSignIn(c) => &c.user,
            Command::EnableMfaDevice(c) => &c.user,
            Command::ChangeResource(c) if c.kind() == Some(ResourceKind::LoginProfile) => &c.name,
            _ => return,
        };
        let session = session_in(&self.makers)
            .and_then(|name| self.account.sign_in_session(&name, self.time));
        if session.is_some_and(|session| self.account.entity_of(user) == Some(&session.entity)) {
            self.inherit_makers(user);
        }
    }

    pub(super) fn change_sign_in(&mut self, c: &ChangeSignIn, access_key: &str) -> Answer {
        let account = self.account;
        let entity =
            account.entity_of(&c.user).ok_or_else(|| Rejection::no_such("user", &c.user))?;
        let before = account.person(&c.user).cloned().unwrap_or_default();
        let mut person = before.clone();
        match c.change.as_ref().ok_or_else(mismatch)? {
            SignInChange::AddPasskey(_) | SignInChange::AddDevice(_)
                if account.factors(&c.user) >= MFA_DEVICES_PER_USER_MAX =>
            {
                return Err(Rejection::limit("MFADevicesPerUser", MFA_DEVICES_PER_USER_MAX));
            }
            SignInChange::AddPasskey(new) if person.passkeys.iter().any(|old| old.id == new.id) => {
                return Err(Rejection::exists("Passkey", &new.label));
            }
            SignInChange::AddPasskey(new) => {
                person.passkeys.push(Passkey {
                    created: self.time,
                    makers: self.makers.clone(),
                    ..new.clone()
                });
            }
            SignInChange::RemovePasskey(id) => {
                person
                    .passkeys
                    .extract_if(.., |passkey| passkey.id == *id)
                    .next()
                    .ok_or_else(|| Rejection::no_such("passkey", id))?;
                self.factor_removed(&c.user, &mut person, access_key);
            }
            SignInChange::AddDevice(new) => self.add_device(&c.user, new)?,
            SignInChange::SetRecoveryCodes(_) if account.factors(&c.user) == 0 => {
                return Err(Rejection::invalid(
                    "Recovery codes stand in for a second factor. Add one first.",
                ));
            }
            SignInChange::SetRecoveryCodes(codes) => {
                person.recovery_codes.clone_from(&codes.hashes);
            }
            SignInChange::SetRootPassword(_) if entity != ROOT_ENTITY => return Err(mismatch()),
            SignInChange::SetRootPassword(hash) => {
                self.set_root_password(&mut person, hash);
                self.forget_other_devices(&mut person, access_key);
                person.lockout = Lockout::default();
                self.end_sessions(|session| session.entity == entity);
            }
            SignInChange::Unlock(_) => person.lockout = Lockout::default(),
            SignInChange::Revoke(which) => {
                self.revoke(entity, which, access_key)?;
                // A sign-in that is half done would become a session.
                if !which.is_own && which.id.is_empty() && which.role.is_empty() {
                    person.pending.clear();
                }
            }
            SignInChange::SetPci(is_pci) => {
                self.put_body(account.id().as_str(), Body::SignInRules(Rules { is_pci: *is_pci }));
            }
            SignInChange::PutProvider(new) => self.put_provider(new)?,
            SignInChange::DeleteProvider(name) => self.delete_provider(name)?,
            SignInChange::CancelRecovery(_) if !person.recovery.is_open(self.time) => {
                return Err(Rejection::invalid(
                    "No order to recover this account's root user is open.",
                ));
            }
            SignInChange::CancelRecovery(_) => person.recovery.code.clear(),
        }
        if person != before {
            self.put_body(entity, Body::Person(Box::new(person)));
        }
        Ok(Reply::Done(true))
    }

    fn add_device(&mut self, user: &str, new: &NewDevice) -> Result<(), Rejection> {
        let kind = ResourceKind::MfaDevice;
        super::resources::check_device_name(&new.name)?;
        if self.account.resource(kind, &new.name).is_some() {
            return Err(taken(kind, &new.name));
        }
        self.check_room(kind)?;
        let device = MfaDevice {
            sealed_seed: new.sealed_seed.clone(),
            user: Some(user.to_ascii_lowercase()),
            enabled: self.time,
            last_step: new.step,
            drift: 0,
        };
        let (name, body) = (new.name.clone(), Some(Body::MfaDevice(device)));
        self.put_resource(
            kind,
            Resource {
                id: name.clone(),
                name,
                path: "/".to_owned(),
                created: self.time,
                makers: self.makers.clone(),
                body,
                ..Resource::default()
            },
        );
        Ok(())
    }

    fn check_room(&self, kind: ResourceKind) -> Result<(), Rejection> {
        let (quota, max) = kind.quota();
        if self.account.resources(kind).count() < max {
            Ok(())
        } else {
            Err(Rejection::limit(quota, max))
        }
    }

    fn put_provider(&mut self, new: &NewProvider) -> Result<(), Rejection> {
        let kind = ResourceKind::SignInProvider;
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if !new.name.chars().all(is_plain) {
            return Err(Rejection::invalid(
                "A provider's name has small letters, digits and hyphens.",
            ));
        }
        let name = validate::name("name", &new.name, 32)?;
        if self.account.resource(kind, &name).is_none() {
            self.check_room(kind)?;
        }
        let (arn, client) = (&new.provider.arn, &new.provider.client_id);
        if self
            .account
            .sign_in_providers()
            .any(|(r, old)| r.name == name && (&old.arn, &old.client_id) != (arn, client))
        {
            self.end_sessions(|session| session.provider == name);
        }
        let body = Some(Body::SignInProvider(Box::new(new.provider.clone())));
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

    fn revoke(&mut self, user: &str, which: &Revoke, access_key: &str) -> Result<(), Rejection> {
        let account = self.account;
        let own = account.sign_in_sessions().find(|session| session.id == access_key);
        let entity = match &*which.role {
            "" => user,
            name => &account.role(name).ok_or_else(|| Rejection::no_such("role", name))?.value.id,
        };
        let is_owned = |s: &Session| {
            if which.is_own {
                own.is_some_and(|own| own.has_owner_of(s))
            } else {
                s.entity == entity
            }
        };
        let ended = self.end_sessions(|s| {
            is_owned(s) && (which.id.is_empty() || s.id == which.id || s.parent == which.id)
        });
        if ended == 0 && !which.id.is_empty() {
            return Err(Rejection::no_such("session", &which.id));
        }
        Ok(())
    }

    /// Draws the consequences of a command that has succeeded.
    pub(super) fn follow_in_sign_in(&mut self, command: &Command, access_key: &str) {
        let account = self.account;
        match command {
            Command::ChangePassword(c) => self.password_changed(&c.user, |step, person| {
                step.forget_other_devices(person, access_key);
            }),
            Command::ChangeResource(c) if c.kind() == Some(ResourceKind::LoginProfile) => {
                match &c.change {
                    Some(Change::Update(Resource { body: Some(body), .. }))
                        if !body.has_new_secret() => {}
                    Some(Change::Delete(_)) => self.password_changed(&c.name, |_, person| {
                        person.devices.clear();
                        person.recovery_codes.clear();
                        (person.root_password, person.password_makers) = (None, Vec::new());
                    }),
                    // An administrator's reset unlocks her.
                    _ => self
                        .password_changed(&c.name, |_, person| person.lockout = Lockout::default()),
                }
            }
            Command::Delete(c) if c.kind() == Some(EntityKind::User.into()) => {
                if let Some(entity) = account.person(&c.name).and(account.entity_of(&c.name)) {
                    self.delete_named(ResourceKind::Person, entity);
                }
            }
            Command::DeactivateMfaDevice(c) => {
                if let Some((mut person, entity)) =
                    account.person(&c.user).cloned().zip(account.entity_of(&c.user))
                {
                    self.factor_removed(&c.user, &mut person, access_key);
                    self.put_body(entity, Body::Person(Box::new(person)));
                }
            }
            Command::ChangeResource(c) if matches!(c.change, Some(Change::Delete(_))) => {
                self.provider_deleted(c);
            }
            Command::ImportRegion(c) => self.end_quarantined(&c.quarantines),
            // A lift can overtake the import.
            Command::LiftQuarantine(c) => self.end_quarantined(&c.quarantines),
            _ => {}
        }
    }

    /// Keeps only the calling session's device. A thief of the old password may have the others.
    fn forget_other_devices(&self, person: &mut Person, access_key: &str) {
        let calling = self.account.sign_in_sessions().find(|session| session.id == access_key);
        person.devices.retain(|device| calling.is_some_and(|session| session.device == *device));
    }

    /// The factor may have been a thief's, and so may the recovery codes. They go, and all sign-ins
    /// of the user end, but for the calling one.
    fn factor_removed(&mut self, user: &str, person: &mut Person, access_key: &str) {
        let account = self.account;
        person.recovery_codes.clear();
        person.pending.clear();
        self.end_sessions(|s| account.entity_of(user) == Some(&s.entity) && s.id != access_key);
    }

    /// Ends a user's sign-ins, and makes one more change of her state.
    fn password_changed(&mut self, user: &str, change: impl FnOnce(&Self, &mut Person)) {
        let account = self.account;
        let Some((mut person, entity)) = account.person(user).cloned().zip(account.entity_of(user))
        else {
            return;
        };
        person.pending.clear();
        change(self, &mut person);
        self.put_body(entity, Body::Person(Box::new(person)));
        self.end_sessions(|session| session.entity == entity);
    }

    /// Ends sign-in with an identity provider that is deleted, so that a new one of its name inherits nothing.
    fn provider_deleted(&mut self, c: &ChangeResource) {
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

    fn end_quarantined(&mut self, quarantines: &[Quarantine]) {
        let (state, account) = (self.account, self.number);
        self.end_sessions(|s| {
            let subject = Subject {
                account,
                root: s.entity == ROOT_ENTITY,
                entity: &s.entity,
                access_key: &s.id,
                lineage: core::slice::from_ref(&s.parent),
            };
            quarantines.iter().any(|q| {
                s.authenticated <= q.until && !state.has_lifted(&q.id) && q.covers(&subject)
            })
        });
    }
}
