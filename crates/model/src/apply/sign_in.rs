//! Judges the steps of sign-in in the account's order. A secret that is good once is used up here.

use super::{Answer, Step, resources::mismatch};
use crate::{
    Key, Rejection, RejectionKind, Reply, ResourceKind,
    mfa::{ChangePassword, DeactivateMfaDevice},
    region::ROOT_ENTITY,
    resource::{Body, Resource, holder},
    sign_in::{
        Attempt, DAY_MILLIS, FRESH_MILLIS, Factor, Federated, Grant, Pending, Person, Recover,
        Recovery, Session, SignIn, SignInStep, UsedAssertion,
    },
};

/// Sessions of one person. The same number bounds her unfinished sign-ins, known devices and recent assertions.
const OF_PERSON_MAX: usize = 32;
/// Expired records that one sign-in deletes.
const SWEPT: usize = 64;

/// Every refusal reads the same.
fn refused() -> Rejection {
    Rejection::new(RejectionKind::AccessDenied, "The sign-in was refused.")
}

fn require(holds: bool) -> Result<(), Rejection> {
    holds.then_some(()).ok_or_else(refused)
}

fn push_bounded<T>(list: &mut Vec<T>, item: T) {
    list.push(item);
    list.drain(..list.len().saturating_sub(OF_PERSON_MAX));
}

impl Step<'_> {
    pub(super) fn put_body(&mut self, name: &str, body: Body) {
        let kind = body.kind();
        self.put_resource(
            kind,
            Resource { name: name.to_owned(), body: Some(body), ..Resource::default() },
        );
    }

    pub(super) fn delete_named(&mut self, kind: ResourceKind, name: &str) {
        self.changes.delete(Key::Resource(self.number, kind, name.to_ascii_lowercase()));
    }

    /// Ends the chosen sessions, and gives their number.
    pub(super) fn end_sessions(&mut self, mut is_chosen: impl FnMut(&Session) -> bool) -> usize {
        let names: Vec<_> =
            self.account.sign_in_sessions().filter(|s| is_chosen(s)).map(Session::name).collect();
        for name in &names {
            self.delete_named(ResourceKind::SignInSession, name);
        }
        names.len()
    }

    /// Stores a session. It replaces all of its owner if `is_alone`, else the oldest where there are too many.
    fn begin(&mut self, new: &Session, is_alone: bool) {
        let (account, now) = (self.account, self.time);
        let all = || account.sign_in_sessions().filter(|s| s.lasts(now));
        let own = || all().filter(|s| s.has_owner_of(new));
        let displaced = if own().count() >= OF_PERSON_MAX {
            own().min_by_key(|s| s.authenticated)
        } else if all().count() >= ResourceKind::SignInSession.quota().1 {
            all().min_by_key(|s| s.authenticated)
        } else {
            None
        };
        let mut sweeps = 0..SWEPT;
        self.end_sessions(|s| {
            Some(s) == displaced
                || is_alone && s.has_owner_of(new)
                || !s.lasts(now) && sweeps.next().is_some()
        });
        self.put_body(&new.name(), Body::SignInSession(Box::new(new.clone())));
    }

    /// Replies `Done(false)` to a wrong try that was counted.
    pub(super) fn sign_in(&mut self, c: &SignIn) -> Answer {
        match c.step.as_ref().ok_or_else(mismatch)? {
            SignInStep::Attempt(c) => return self.attempt(c),
            SignInStep::Federated(c) => self.federated(c)?,
            SignInStep::Authorize(c) => {
                require(self.account.sign_in_session(&c.browser, self.time).is_some())?;
                self.begin(&c.session, false);
            }
            SignInStep::Rotate(c) => {
                let old =
                    self.account.sign_in_session(&c.session, self.time).ok_or_else(refused)?;
                require(old.grant.as_ref().is_some_and(|grant| grant.current == c.from))?;
                let grant = Some(Grant { rotated: self.time, ..c.grant.clone() });
                self.put_body(
                    &c.session,
                    Body::SignInSession(Box::new(Session { grant, ..old.clone() })),
                );
            }
            SignInStep::End(name) => require(self.end_sessions(|s| s.name() == *name) > 0)?,
            SignInStep::OrderRecovery(order) => {
                let mut root = self.account.person("").cloned().unwrap_or_default();
                require(order.ordered > root.recovery.ordered)?;
                root.recovery = Recovery { due: self.time + DAY_MILLIS, ..order.clone() };
                self.put_body(ROOT_ENTITY, Body::Person(Box::new(root)));
            }
            SignInStep::Recover(c) => self.recover(c)?,
        }
        Ok(Reply::Done(true))
    }

    fn attempt(&mut self, c: &Attempt) -> Answer {
        let (account, now) = (self.account, self.time);
        let user = account.name_of(&c.entity).ok_or_else(refused)?;
        let password = &account.password(user).ok_or_else(refused)?.hash;
        let mut person = account.person(user).cloned().unwrap_or_default();
        let is_known = person.knows(&c.device);
        let before = person.waiting(&c.ticket, now).map(|pending| pending.is_proven);
        let by_passkey = matches!(&c.factor, Some(Factor::Passkey(used)) if used.is_user_verified);
        let is_proven = by_passkey || before == Some(true);
        // The lock hides the verdict, so tries that run side by side learn nothing more.
        require(is_proven || !person.lockout.is_locked(is_known, now))?;
        person.pending.retain(|p| p.ticket != c.ticket && now < p.time + FRESH_MILLIS);
        require(c.is_wrong || is_proven || before.is_some() || c.password == *password)?;
        if c.is_wrong || !self.use_factor(user, &mut person, c.factor.as_ref())? {
            person.lockout.count(is_known, now);
            self.put_body(&c.entity, Body::Person(Box::new(person)));
            return Ok(Reply::Done(false));
        }
        if c.factor.is_some() {
            person.lockout.forgive(by_passkey || !account.is_pci(), now);
        }
        let is_whole = is_proven || c.factor.is_some() || account.factors(user) == 0;
        if let Some(pending) = &c.pending {
            require(is_whole || !pending.is_proven)?;
            // Somebody who has only the password must not push out the tickets of known devices.
            let mut alike = person.pending.extract_if(.., |p| p.is_known == is_known).collect();
            push_bounded(&mut alike, Pending { time: now, is_known, ..pending.clone() });
            person.pending.extend(alike);
        }
        if let Some(session) = &c.session {
            require(is_whole)?;
            if !c.new_password.is_empty() {
                self.choose_password(user, &mut person, c)?;
            }
            person.devices.retain(|known| *known != c.device);
            push_bounded(&mut person.devices, c.device.clone());
            person.signed_in = now;
            self.begin(
                &Session { device: c.device.clone(), ..session.clone() },
                !c.new_password.is_empty(),
            );
        }
        self.put_body(&c.entity, Body::Person(Box::new(person)));
        Ok(Reply::Done(true))
    }

    /// Uses up a second factor. Gives false for a code that is not good any more.
    fn use_factor(
        &mut self,
        user: &str,
        person: &mut Person,
        factor: Option<&Factor>,
    ) -> Result<bool, Rejection> {
        Ok(match factor {
            None => true,
            Some(Factor::Code(code)) => {
                self.account.mfa_devices_of(user).any(|(device, _)| device.name == code.name)
                    && self.use_mfa_code(code).is_ok()
            }
            Some(Factor::RecoveryCode(hash)) => {
                person.recovery_codes.extract_if(.., |code| code == hash).count() > 0
            }
            Some(Factor::Passkey(used)) => {
                let passkey =
                    person.passkeys.iter_mut().find(|p| p.id == used.id).ok_or_else(refused)?;
                require(used.challenged > passkey.challenged)?;
                // A counter that goes back shows a copied key. Synced passkeys always say 0.
                require(used.counter > passkey.counter || passkey.counter == 0)?;
                (passkey.challenged, passkey.counter) = (used.challenged, used.counter);
                true
            }
        })
    }

    fn choose_password(
        &mut self,
        user: &str,
        person: &mut Person,
        c: &Attempt,
    ) -> Result<(), Rejection> {
        person.pending.clear();
        person.devices.clear();
        self.makers = vec![c.entity.clone()];
        self.inherit_makers(user);
        if user.is_empty() {
            self.set_root_password(person, &c.new_password);
            return Ok(());
        }
        let old_hash =
            self.account.password(user).map(|login| login.hash.clone()).unwrap_or_default();
        self.change_password(&ChangePassword {
            user: user.to_owned(),
            old_hash,
            hash: c.new_password.clone(),
        })
        .map(drop)
    }

    pub(super) fn set_root_password(&self, root: &mut Person, hash: &str) {
        let login = root.root_password.get_or_insert_default();
        login.remember();
        (login.hash, login.changed) = (hash.to_owned(), self.time);
        root.pending.clear();
        root.password_makers.clone_from(&self.makers);
    }

    fn federated(&mut self, c: &Federated) -> Result<(), Rejection> {
        let (account, now, kind) = (self.account, self.time, ResourceKind::UsedAssertion);
        require(account.resource(ResourceKind::SignInProvider, &c.session.provider).is_some())?;
        require(account.resource(kind, &c.assertion).is_none())?;
        let lasts =
            |r: &Resource| matches!(&r.body, Some(Body::UsedAssertion(used)) if now < used.expires);
        let (quota, max) = kind.quota();
        if account.held(kind, holder(&c.assertion).0).filter(|r| lasts(&r.value)).count()
            >= OF_PERSON_MAX
        {
            return Err(Rejection::limit("AssertionsPerPerson", OF_PERSON_MAX));
        }
        if account.resources(kind).filter(|r| lasts(&r.value)).count() >= max {
            return Err(Rejection::limit(quota, max));
        }
        for old in account.resources(kind).filter(|r| !lasts(&r.value)).take(SWEPT) {
            self.delete_named(kind, &old.value.name);
        }
        // An answer is good for ten minutes at most; the rest is for clocks that differ.
        self.put_body(
            &c.assertion,
            Body::UsedAssertion(UsedAssertion { expires: now + 4 * FRESH_MILLIS }),
        );
        self.begin(&c.session, false);
        Ok(())
    }

    /// Leaves the root user with a new password and nothing else.
    fn recover(&mut self, c: &Recover) -> Result<(), Rejection> {
        let account = self.account;
        let order = &account.person("").ok_or_else(refused)?.recovery;
        require(order.is_open(self.time) && order.code == c.code && self.time >= order.due)?;
        let recovery = Recovery { code: Vec::new(), ..order.clone() };
        let recovered_keys = account.access_keys("").map(|key| key.id.clone()).collect();
        let mut root =
            Person { recovery, recovered_keys, recovered: self.time, ..Person::default() };
        self.set_root_password(&mut root, &c.password);
        self.put_body(ROOT_ENTITY, Body::Person(Box::new(root)));
        self.end_sessions(|session| session.entity == ROOT_ENTITY);
        for key in account.access_keys("") {
            self.changes.delete(Key::AccessKey(self.number, key.id.clone()));
        }
        for certificate in account.held(ResourceKind::SigningCertificate, "") {
            self.delete_named(ResourceKind::SigningCertificate, &certificate.value.name);
        }
        for (device, _) in account.mfa_devices_of("") {
            self.deactivate_mfa_device(&DeactivateMfaDevice {
                name: device.name.clone(),
                user: String::new(),
            })?;
        }
        Ok(())
    }
}
