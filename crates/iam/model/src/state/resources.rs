//! Reads an account's resources: instances, credentials, MFA devices, sinks and sealed secrets.
//!
//! This crate never decrypts secrets. It only exposes the ciphertexts and their owners, and stores
//! the re-encrypted ones.

use std::sync::Arc;

use tidegate_policy::{
    Action, Context, Guardrails, PolicySet, Principal, Request, catalog::ServiceDefinitions,
    global_keys,
};

use crate::{
    AccountState, Entity, EntityKind, ResourceKind,
    record::{
        Role,
        federation::Outbound,
        mfa::{MfaDevice, as_mfa_device, hardware_name, hardware_serial},
        resource::{Instance, Resource, ResourceBody, credentials::owned_name, sink::AuditSink},
    },
};

/// The service principal that assumes roles for instances, as used in trust policies and
/// `iam:PassedToService`.
pub const EC2: &str = "ec2.amazonaws.com";

/// Maximum number of sealing keys that a node can announce.
pub const SEALING_KEYS_MAX: usize = 8;

/// Returns the unique ID of the role or instance profile that the instance names.
pub(crate) fn instance_entity_id<'a>(
    account: &'a AccountState,
    instance: &Instance,
) -> Option<&'a str> {
    if !instance.role.is_empty() {
        return account.role(&instance.role).map(|role| role.value.id.as_str());
    }
    let profile = account.resource(ResourceKind::InstanceProfile, &instance.profile);
    profile.map(|profile| profile.value.id.as_str())
}

/// Returns an instance's current role, either directly or through its instance profile.
///
/// Returns `None` if that role or profile was deleted, even if it was recreated with the same name.
pub fn instance_role<'a>(
    account: &'a AccountState,
    instance: &Instance,
) -> Option<&'a Arc<Entity<Role>>> {
    let entity = instance_entity_id(account, instance)?;
    if !instance.entity_id.is_empty() && instance.entity_id != entity {
        return None;
    }
    if !instance.role.is_empty() {
        return account.role(&instance.role);
    }
    let profile = account.resource(ResourceKind::InstanceProfile, &instance.profile)?;
    match &profile.value.body {
        Some(ResourceBody::InstanceProfile(profile)) => account.role(&profile.role),
        _ => None,
    }
}

/// Returns `true` if the role's trust policy allows `service` to assume it on behalf of the
/// resource with the ARN `source`, and `guardrails` do not deny it.
///
/// `request_context` provides any additional condition keys.
pub fn trusts_service(
    account: &AccountState,
    role: &Role,
    service: &str,
    source: &str,
    request_context: Context,
    guardrails: &Guardrails<'_>,
) -> bool {
    let Some(trust) = account.trust(&role.name) else { return false };
    let Ok(action) = Action::parse("sts:AssumeRole") else { return false };
    let policies = PolicySet { resource: Some(trust), ..PolicySet::default() };
    let context = request_context
        .with(global_keys::SOURCE_ACCOUNT, account.id().to_string())
        .with(global_keys::SOURCE_ARN, source);
    let principal = Principal::service(service);
    let arn = account.arn(EntityKind::Role, &role.path, &role.name);
    guardrails.authorize(&policies, &Request::new(&principal, &action, &arn, &context)).is_allowed()
}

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

/// Returns the start of a sealed secret, which contains its format and the ID of its key.
pub(super) fn sealed_header(sealed: &[u8]) -> &[u8] {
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
        let devices = self.mfa_devices().map(|(resource, device)| SealedSecret {
            kind: secret_kind::MFA_DEVICE,
            id: &resource.name,
            owner: self.mfa_arn(resource),
            sealed: &device.sealed_seed,
        });
        let outbound = self.outbound().into_iter().flat_map(|outbound| &outbound.keys);
        let outbound = outbound.map(|key| SealedSecret {
            kind: secret_kind::OUTBOUND_KEY,
            id: &key.id,
            owner: key.id.clone(),
            sealed: &key.sealed,
        });
        let sinks = self.all_sinks().map(|(resource, sink)| SealedSecret {
            kind: secret_kind::AUDIT_SINK,
            id: &resource.name,
            owner: resource.id.clone(),
            sealed: &sink.sealed,
        });
        let providers = self.sign_in_providers().map(|(resource, provider)| SealedSecret {
            kind: secret_kind::SIGN_IN_PROVIDER,
            id: &resource.name,
            owner: resource.id.clone(),
            sealed: &provider.sealed_secret,
        });
        devices.chain(outbound).chain(sinks).chain(providers)
    }

    /// Returns a user's resources of `kind`, ordered by ID. An empty `user` means the root user.
    pub fn owned_by<'a>(
        &'a self,
        kind: ResourceKind,
        user: &str,
    ) -> impl Iterator<Item = &'a Arc<Entity<Resource>>> {
        self.resources_with_prefix(kind, owned_name(&user.to_ascii_lowercase(), ""))
    }

    /// Returns a device's serial number: the number on a hardware token, or a virtual device's ARN.
    pub fn mfa_serial(&self, device: &Resource) -> String {
        hardware_serial(&device.name).map_or_else(|| self.mfa_arn(device), str::to_owned)
    }

    /// Returns a device's ARN. The sealed seed is bound to this ARN, and therefore to this account.
    pub fn mfa_arn(&self, device: &Resource) -> String {
        ResourceKind::MfaDevice.arn(self, &device.path, &device.name)
    }

    /// Returns the device with the given serial number.
    pub fn mfa_device(&self, serial: &str) -> Option<(&Resource, &MfaDevice)> {
        let hardware = hardware_name(serial);
        let name = hardware.as_deref().or_else(|| Some(serial.split_once(":mfa/")?.1))?;
        let resource = &self.resource(ResourceKind::MfaDevice, name)?.value;
        let device = as_mfa_device(resource).filter(|_| self.mfa_serial(resource) == serial)?;
        Some((resource, device))
    }

    /// Returns all devices, ordered by name.
    pub fn mfa_devices(&self) -> impl Iterator<Item = (&Resource, &MfaDevice)> {
        self.resources(ResourceKind::MfaDevice)
            .filter_map(|r| Some((&r.value, as_mfa_device(&r.value)?)))
    }

    /// Returns a user's devices. An empty name means the root user.
    pub fn mfa_devices_of(&self, user: &str) -> impl Iterator<Item = (&Resource, &MfaDevice)> {
        let user: Arc<str> = user.to_ascii_lowercase().into();
        let from = (Arc::clone(&user), Arc::default());
        let names = self.indexes.mfa_devices.range(from..).take_while(move |(u, _)| *u == user);
        names.filter_map(|(_, name)| {
            let key = (ResourceKind::MfaDevice, Arc::clone(name));
            let resource = &self.resources.get(&key)?.value;
            Some((resource, as_mfa_device(resource)?))
        })
    }

    /// Returns the account's sinks, including the deleted ones that it retains.
    pub fn all_sinks(&self) -> impl Iterator<Item = (&Resource, &AuditSink)> {
        self.resources(ResourceKind::AuditSink).filter_map(|stored| match &stored.value.body {
            Some(ResourceBody::AuditSink(sink)) => Some((&stored.value, sink)),
            _ => None,
        })
    }

    /// Returns the sinks that have not been deleted.
    pub fn sinks(&self) -> impl Iterator<Item = (&Resource, &AuditSink)> {
        self.all_sinks().filter(|(_, sink)| sink.deletion.is_none())
    }

    /// Returns the account's parsed service definitions.
    pub fn service_definitions(&self) -> &ServiceDefinitions {
        &self.service_definitions
    }

    /// Returns the account's outbound federation settings, or `None` if federation was never
    /// enabled.
    pub fn outbound(&self) -> Option<&Outbound> {
        self.outbound.as_deref()
    }
}
