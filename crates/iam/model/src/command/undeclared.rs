//! Rejects a command that changes a credential without declaring it.
//!
//! The compiler requires a declaration, but cannot tell whether it is true. A command with a wrong
//! one would skip its safeguards, so its writes are compared with the records that they replace.

use bytes::Bytes;
use prost::Message;

use super::{
    CredentialChange::{self, Create, Enroll, Remove, Rotate, Update},
    CredentialKind as Kind, CredentialOwner as Owner, Effect,
};
use crate::{
    AccountState, Key, Rejection,
    record::{
        AccessKey,
        resource::{Resource, ResourceBody as Body, credentials::split_owned_name},
    },
};

/// A credential in a stored record.
struct Credential<'a> {
    kind: Kind,
    owner: Owner<'a>,
    /// The hash, ciphertext or public key that identifies the secret.
    secret: &'a [u8],
    is_active: bool,
}

/// Checks that `effects` cover every credential that `writes` add, activate or remove.
pub(super) fn check_writes(
    account: &AccountState,
    effects: &[Effect<'_>],
    writes: &[(Key, Option<Bytes>)],
) -> Result<(), Rejection> {
    let check = Check { account, effects };
    for (key, value) in writes {
        if let Key::AccessKey(_, id) = key {
            let old = account.access_key(id).map(|key| in_access_key(key));
            let new = decode(value.as_ref())?;
            check.compare(old.as_slice(), new.as_ref().map(in_access_key).as_slice())?;
        } else if let Key::Resource(_, kind, name) = key {
            let old = account.resource(*kind, name).map(|stored| &stored.value);
            let new = decode(value.as_ref())?;
            check.compare(&in_resource(old), &in_resource(new.as_ref()))?;
        }
    }
    Ok(())
}

fn decode<M: Message + Default>(value: Option<&Bytes>) -> Result<Option<M>, Rejection> {
    value.cloned().map(M::decode).transpose().map_err(|e| Rejection::invalid(e.to_string()))
}

fn in_access_key(key: &AccessKey) -> Credential<'_> {
    let owner = Owner::User(&key.user);
    Credential { kind: Kind::Key, owner, secret: &key.sealed_secret, is_active: key.active }
}

#[deny(clippy::wildcard_enum_match_arm)]
fn in_resource<'a>(resource: Option<&'a Resource>) -> Vec<Credential<'a>> {
    let Some(Resource { name, body: Some(body), .. }) = resource else { return Vec::new() };
    let active =
        |kind, owner, secret: &'a [u8]| Credential { kind, owner, secret, is_active: true };
    let key = |secret: &'a str, is_active| {
        let owner = Owner::User(split_owned_name(name).0);
        vec![Credential { kind: Kind::Key, owner, secret: secret.as_bytes(), is_active }]
    };
    let access = |owner, secret: &'a [u8]| active(Kind::RoleAccess, owner, secret);
    let provider = Owner::Provider(body.kind(), name);
    match body {
        Body::LoginProfile(b) => vec![active(Kind::Password, Owner::User(name), b.hash.as_bytes())],
        Body::SigningCertificate(b) => key(&b.certificate, b.active),
        Body::SshPublicKey(b) => key(&b.key, b.active),
        Body::ServiceCredential(b) => key(&b.hash, b.active),
        Body::MfaDevice(b) => {
            b.user.iter().map(|user| active(Kind::Mfa, Owner::User(user), &b.sealed_seed)).collect()
        }
        Body::SignInState(b) => {
            let password = b.root_password.iter().map(|p| (Kind::Password, p.hash.as_bytes()));
            let passkeys = b.passkeys.iter().map(|key| (Kind::Mfa, key.credential.as_bytes()));
            let codes = b.recovery_codes.iter().map(|code| (Kind::RecoveryCode, code.as_slice()));
            let all = password.chain(passkeys).chain(codes);
            all.map(|(kind, secret)| active(kind, Owner::UserId(name), secret)).collect()
        }
        Body::Instance(b) => vec![access(Owner::InstanceRole(b), &b.secret_hash)],
        Body::InstanceProfile(b) if !b.role.is_empty() => vec![access(Owner::Role(&b.role), &[])],
        Body::OidcProvider(b) => {
            let trusted = b.client_ids.iter().chain(&b.thumbprints).chain([name]);
            trusted.map(|value| access(provider, value.as_bytes())).collect()
        }
        Body::SamlProvider(b) => vec![access(provider, &b.metadata)],
        Body::SignInProvider(b) => vec![access(Owner::ProviderArn(&b.arn), b.client_id.as_bytes())],
        Body::InstanceProfile(_)
        | Body::AccountAlias(_)
        | Body::PasswordPolicy(_)
        | Body::DeletedUser(_)
        | Body::ServerCertificate(_)
        | Body::RoleDeletion(_)
        | Body::AccessReport(_)
        | Body::AccountProperties(_)
        | Body::TokenPreferences(_)
        | Body::CredentialReport(_)
        | Body::AuditSink(_)
        | Body::ServiceDefinition(_)
        | Body::ControlSettings(_)
        | Body::ControlException(_)
        | Body::SignInSession(_)
        | Body::SignInRules(_)
        | Body::UsedAssertion(_)
        | Body::AccessReview(_)
        | Body::ReviewItem(_)
        | Body::ReviewSchedule(_) => Vec::new(),
    }
}

struct Check<'a> {
    account: &'a AccountState,
    effects: &'a [Effect<'a>],
}

impl Check<'_> {
    /// Checks the differences between two versions of a record.
    fn compare(&self, old: &[Credential<'_>], new: &[Credential<'_>]) -> Result<(), Rejection> {
        for after in new {
            let before = old.iter().find(|c| c.secret == after.secret && self.is_alike(c, after));
            match before.map(|before| (before.is_active, after.is_active)) {
                None => self.require(after, &[Create, Rotate, Enroll])?,
                Some((false, true)) => self.require(after, &[Update])?,
                Some((true, false)) => self.require(after, &[Update, Remove])?,
                Some(_) => {}
            }
        }
        // Recovery codes and sign-in providers also disappear as a result of other changes.
        for before in
            old.iter().filter(|c| !matches!(c.kind, Kind::RecoveryCode | Kind::RoleAccess))
        {
            let count =
                |all: &[Credential<'_>]| all.iter().filter(|c| self.is_alike(c, before)).count();
            if count(new) < count(old) {
                self.require(before, &[Remove])?;
            }
        }
        Ok(())
    }

    fn is_alike(&self, a: &Credential<'_>, b: &Credential<'_>) -> bool {
        a.kind == b.kind && self.name(a.owner) == self.name(b.owner)
    }

    fn name(&self, owner: Owner<'_>) -> String {
        owner.describe(self.account).unwrap_or_default().to_ascii_lowercase()
    }

    /// Checks that the command declares one of `changes` for the credential's kind and owner.
    fn require(
        &self,
        credential: &Credential<'_>,
        changes: &[CredentialChange],
    ) -> Result<(), Rejection> {
        let name = self.name(credential.owner);
        let covers = |effect: &Effect<'_>| match *effect {
            Effect::Credential(change, kind, owner) => {
                changes.contains(&change) && kind == credential.kind && self.name(owner) == name
            }
            Effect::DeletesUser(user) => {
                changes.contains(&Remove) && self.name(Owner::User(user)) == name
            }
            Effect::ChangesControls => changes.contains(&Remove) && credential.kind == Kind::Key,
            Effect::RootRecovery => credential.owner.user(self.account) == Some(""),
            Effect::RewritesCredentials | Effect::WholeAccount => true,
            _ => false,
        };
        if self.effects.iter().any(covers) {
            return Ok(());
        }
        Err(Rejection::invalid(format!(
            "The command changes a credential of {name} without declaring that effect. Nothing was \
             changed. This is a bug in Tidegate."
        )))
    }
}
