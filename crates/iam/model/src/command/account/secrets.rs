//! Lists an account's sealed secrets and replaces them after key rotation.
//!
//! This crate never decrypts secrets. It only exposes the ciphertexts and their owners, and stores
//! the re-encrypted ones.

use prost::Message;

use crate::{
    AccountState, Key, Rejection, Reply,
    apply::{ApplyContext, ApplyResult},
    mfa::as_mfa_device,
    record::AccessKey,
    resource::{ResourceBody, ResourceKind},
};

/// Maximum number of sealing keys that a node can announce.
pub const SEALING_KEYS_MAX: usize = 8;

/// Kinds of sealed secrets, as encoded in commands.
pub mod secret_kind {
    /// An access key.
    pub const ACCESS_KEY: u32 = 1;
    /// An MFA device.
    pub const MFA_DEVICE: u32 = 2;
    /// An account's token signing key.
    pub const OUTBOUND_KEY: u32 = 3;
    /// The settings of an audit sink.
    pub const AUDIT_SINK: u32 = 4;
    /// The client secret of a sign-in provider.
    pub const SIGN_IN_PROVIDER: u32 = 5;
}

/// A reference to a sealed secret in an account's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealedSecret<'a> {
    /// See [`secret_kind`].
    pub kind: u32,
    /// The ID of the key, or the name of the resource.
    pub id: &'a str,
    /// The identifier that the ciphertext is bound to.
    pub owner: String,
    /// The ciphertext.
    pub sealed: &'a [u8],
}

/// Replaces sealed secrets with re-encrypted ones. A secret that has changed in the meantime is
/// skipped. Only the cluster itself can propose this.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Reseal {
    /// The secrets of one account, each at most once.
    #[prost(message, repeated, tag = "1")]
    pub secrets: Vec<ResealedSecret>,
}

/// A re-encrypted secret.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ResealedSecret {
    /// See [`secret_kind`].
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    /// See [`SealedSecret::id`].
    #[prost(string, tag = "2")]
    pub id: String,
    /// The expected current ciphertext.
    #[prost(bytes = "vec", tag = "3")]
    pub from: Vec<u8>,
    /// The new ciphertext.
    #[prost(bytes = "vec", tag = "4")]
    pub sealed: Vec<u8>,
}

/// Returns the start of a sealed secret, which contains its format and the ID of its key.
pub(crate) fn sealed_header(sealed: &[u8]) -> &[u8] {
    /// The format of `tidegate_authn` that has no key ID.
    const FORMAT_UNNAMED_KEY: u8 = 2;
    let length = if sealed.first() == Some(&FORMAT_UNNAMED_KEY) { 1 } else { 5 };
    sealed.get(..length).unwrap_or(sealed)
}

impl AccountState {
    /// Returns the headers of the sealed secrets, each with a number of secrets that have it. A
    /// header identifies the key, and can repeat. Unlike [`Self::sealed_secrets`], this does not
    /// visit every access key.
    pub fn sealed_headers(&self) -> impl Iterator<Item = (&[u8], usize)> {
        let keys = self.indexes.sealed_headers.0.iter().map(|(header, n)| (header.as_slice(), *n));
        let others = self.other_secrets().map(|secret| (sealed_header(secret.sealed), 1));
        keys.chain(others).filter(|(header, _)| !header.is_empty())
    }

    /// Returns all sealed secrets, in a deterministic order.
    pub fn sealed_secrets(&self) -> impl Iterator<Item = SealedSecret<'_>> {
        let keys = self.access_keys.values().map(|key| SealedSecret {
            kind: secret_kind::ACCESS_KEY,
            id: &key.id,
            owner: key.id.clone(),
            sealed: &key.sealed_secret,
        });
        keys.chain(self.other_secrets()).filter(|secret| !secret.sealed.is_empty())
    }

    /// Returns the secrets that do not belong to access keys.
    fn other_secrets(&self) -> impl Iterator<Item = SealedSecret<'_>> {
        let devices = self.resources(ResourceKind::MfaDevice).filter_map(|entity| {
            let resource = &entity.value;
            Some(SealedSecret {
                kind: secret_kind::MFA_DEVICE,
                id: &resource.name,
                owner: self.mfa_arn(resource),
                sealed: &as_mfa_device(resource)?.sealed_seed,
            })
        });
        let outbound = self.outbound().into_iter().flat_map(|outbound| &outbound.keys);
        let outbound = outbound.map(|key| SealedSecret {
            kind: secret_kind::OUTBOUND_KEY,
            id: &key.id,
            owner: key.id.clone(),
            sealed: &key.sealed,
        });
        let sinks = self.resources(ResourceKind::AuditSink).filter_map(|entity| {
            let Some(ResourceBody::AuditSink(sink)) = &entity.value.body else { return None };
            Some(SealedSecret {
                kind: secret_kind::AUDIT_SINK,
                id: &entity.value.name,
                owner: entity.value.id.clone(),
                sealed: &sink.sealed,
            })
        });
        let providers = self.sign_in_providers().map(|(resource, provider)| SealedSecret {
            kind: secret_kind::SIGN_IN_PROVIDER,
            id: &resource.name,
            owner: resource.id.clone(),
            sealed: &provider.sealed_secret,
        });
        devices.chain(outbound).chain(sinks).chain(providers)
    }
}

impl ApplyContext<'_> {
    pub(crate) fn reseal(&mut self, c: &Reseal) -> ApplyResult {
        let mut outbound = self.account.outbound().cloned().unwrap_or_default();
        let mut outbound_changed = false;
        for secret in &c.secrets {
            if secret.sealed.is_empty() {
                return Err(Rejection::invalid("A resealed secret cannot be empty."));
            }
            match secret.kind {
                secret_kind::ACCESS_KEY => self.reseal_access_key(secret),
                secret_kind::MFA_DEVICE => self.reseal_resource(ResourceKind::MfaDevice, secret),
                secret_kind::AUDIT_SINK => self.reseal_resource(ResourceKind::AuditSink, secret),
                secret_kind::SIGN_IN_PROVIDER => {
                    self.reseal_resource(ResourceKind::SignInProvider, secret);
                }
                secret_kind::OUTBOUND_KEY => {
                    let mut keys = outbound.keys.iter_mut();
                    let found = keys.find(|k| k.id == secret.id && k.sealed == secret.from);
                    if let Some(key) = found {
                        key.sealed.clone_from(&secret.sealed);
                        outbound_changed = true;
                    }
                }
                other => {
                    let message = format!("Unknown secret kind {other}.");
                    return Err(Rejection::invalid(message));
                }
            }
        }
        if outbound_changed {
            self.changes.put(Key::Outbound(self.account_id), &outbound);
        }
        Ok(Reply::Done(true))
    }

    fn reseal_access_key(&mut self, secret: &ResealedSecret) {
        let existing = self.account.access_key(&secret.id);
        if let Some(key) = existing.filter(|key| key.sealed_secret == secret.from) {
            let key = AccessKey { sealed_secret: secret.sealed.clone(), ..(**key).clone() };
            self.changes.put(Key::AccessKey(self.account_id, secret.id.clone()), &key);
        }
    }

    fn reseal_resource(&mut self, kind: ResourceKind, secret: &ResealedSecret) {
        let Some(entity) = self.account.resource(kind, &secret.id) else { return };
        let mut resource = entity.value.clone();
        let sealed = match &mut resource.body {
            Some(ResourceBody::MfaDevice(device)) => &mut device.sealed_seed,
            Some(ResourceBody::AuditSink(sink)) => &mut sink.sealed,
            Some(ResourceBody::SignInProvider(provider)) => &mut provider.sealed_secret,
            _ => return,
        };
        if *sealed == secret.from {
            sealed.clone_from(&secret.sealed);
            let name = resource.name.to_ascii_lowercase();
            self.changes.put(Key::Resource(self.account_id, kind, name), &resource);
        }
    }
}
