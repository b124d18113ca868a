//! Secrets that an account keeps sealed, and sealing them anew under another key.
//!
//! What is sealed here is opened nowhere in this crate: a state only says which sealed bytes it has, who they belong to, and takes others for
//! them.

use prost::Message;

use crate::{
    AccountState, Key, Rejection, Reply,
    apply::{Answer, Step},
    mfa::of_resource,
    record::AccessKey,
    resource::{Body, ResourceKind},
};

/// Sealing keys that a node may name.
pub const SEALING_KEYS_MAX: usize = 8;

/// What a sealed secret belongs to, as commands number it.
pub mod secret_kind {
    /// An access key.
    pub const ACCESS_KEY: u32 = 1;
    /// An MFA device.
    pub const MFA_DEVICE: u32 = 2;
    /// A key that an account signs tokens with.
    pub const OUTBOUND_KEY: u32 = 3;
    /// The settings of a sink.
    pub const AUDIT_SINK: u32 = 4;
    /// The client secret of a provider that people sign in with.
    pub const SIGN_IN_PROVIDER: u32 = 5;
}

/// A sealed secret as a state has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealedSecret<'a> {
    /// See [`secret_kind`].
    pub kind: u32,
    /// The access key's id, the device's name, or the key's id.
    pub id: &'a str,
    /// What it is sealed for.
    pub owner: String,
    /// The sealed bytes.
    pub sealed: &'a [u8],
}

/// Puts secrets that were sealed anew in the place of what they were made from. Only the cluster itself does so. Where something else stands
/// by now, it stays.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Reseal {
    /// The secrets of one account, each at most once.
    #[prost(message, repeated, tag = "1")]
    pub secrets: Vec<Resealed>,
}

/// A secret that was sealed anew.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Resealed {
    /// See [`secret_kind`].
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    /// See [`SealedSecret::id`].
    #[prost(string, tag = "2")]
    pub id: String,
    /// The sealed bytes that it was made from.
    #[prost(bytes = "vec", tag = "3")]
    pub from: Vec<u8>,
    /// The new ones.
    #[prost(bytes = "vec", tag = "4")]
    pub sealed: Vec<u8>,
}

impl AccountState {
    /// All sealed secrets, in an order of their own.
    pub fn sealed_secrets(&self) -> impl Iterator<Item = SealedSecret<'_>> {
        let keys = self.access_keys.values().map(|key| SealedSecret {
            kind: secret_kind::ACCESS_KEY,
            id: &key.id,
            owner: key.id.clone(),
            sealed: &key.sealed_secret,
        });
        let devices = self.resources(ResourceKind::MfaDevice).filter_map(|entity| {
            let resource = &entity.value;
            Some(SealedSecret {
                kind: secret_kind::MFA_DEVICE,
                id: &resource.name,
                owner: self.mfa_arn(resource),
                sealed: &of_resource(resource)?.sealed_seed,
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
            let Some(Body::AuditSink(sink)) = &entity.value.body else { return None };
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
        keys.chain(devices)
            .chain(outbound)
            .chain(sinks)
            .chain(providers)
            .filter(|secret| !secret.sealed.is_empty())
    }
}

impl Step<'_> {
    pub(crate) fn reseal(&mut self, c: &Reseal) -> Answer {
        let mut outbound = self.account.outbound().cloned().unwrap_or_default();
        let mut vouches_anew = false;
        for secret in &c.secrets {
            if secret.sealed.is_empty() {
                return Err(Rejection::invalid("A secret can't be sealed into nothing."));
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
                        vouches_anew = true;
                    }
                }
                other => {
                    let message = format!("{other} is no kind of secret that is known here.");
                    return Err(Rejection::invalid(message));
                }
            }
        }
        if vouches_anew {
            self.changes.put(Key::Outbound(self.number), &outbound);
        }
        Ok(Reply::Done(true))
    }

    fn reseal_access_key(&mut self, secret: &Resealed) {
        let known = self.account.access_key(&secret.id);
        if let Some(key) = known.filter(|key| key.sealed_secret == secret.from) {
            let key = AccessKey { sealed_secret: secret.sealed.clone(), ..(**key).clone() };
            self.changes.put(Key::AccessKey(self.number, secret.id.clone()), &key);
        }
    }

    fn reseal_resource(&mut self, kind: ResourceKind, secret: &Resealed) {
        let Some(entity) = self.account.resource(kind, &secret.id) else { return };
        let mut resource = entity.value.clone();
        let sealed = match &mut resource.body {
            Some(Body::MfaDevice(device)) => &mut device.sealed_seed,
            Some(Body::AuditSink(sink)) => &mut sink.sealed,
            Some(Body::SignInProvider(provider)) => &mut provider.sealed_secret,
            _ => return,
        };
        if *sealed == secret.from {
            sealed.clone_from(&secret.sealed);
            let name = resource.name.to_ascii_lowercase();
            self.changes.put(Key::Resource(self.number, kind, name), &resource);
        }
    }
}
