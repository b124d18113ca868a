//! Commands for instance profiles, identity providers, account aliases, password policies and login
//! profiles.

mod fingerprint;
mod permissions;
mod service_definitions;
mod sinks;
mod user_credentials;

use prost::{Message, Oneof};
use tidegate_policy::{Context, TagKeyCase};
use tidegate_replica::RegionName;

use self::{
    fingerprint::clear_resource,
    permissions::resource_permissions,
    user_credentials::{check_properties, updated_credential},
};
use super::{Apply, ApplyContext, ApplyResult, kind_mismatch, service_linked::check_unprotected};
use crate::{
    AccountState, Key, Rejection, RejectionKind, Reply, RequiredPermission, ResourceKind,
    command::content::Content,
    record::{
        Account,
        mfa::{MfaDevice, hardware_serial},
        resource::{AccountAlias, Resource, ResourceBody, credentials::split_owned_name},
    },
    state::{
        authors,
        resources::{EC2, instance_entity_id, instance_role, trusts_service},
    },
    validate,
};

/// Maximum number of client IDs per OIDC provider.
const CLIENT_IDS_MAX: usize = 100;
/// Maximum number of thumbprints per OIDC provider.
const THUMBPRINTS_MAX: usize = 5;

/// Creates, updates or deletes one resource.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ChangeResource {
    #[prost(uint32, tag = "1")]
    kind: u32,
    /// Name of the resource.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The change to make.
    #[prost(oneof = "ResourceChange", tags = "16, 17, 18, 19, 20")]
    pub change: Option<ResourceChange>,
}

impl ChangeResource {
    /// Creates the command.
    pub fn new(kind: ResourceKind, name: String, change: ResourceChange) -> Self {
        Self { kind: kind as u32, name, change: Some(change) }
    }

    /// Returns the kind, or `None` if this build does not know the encoded number.
    pub fn kind(&self) -> Option<ResourceKind> {
        ResourceKind::from_number(self.kind)
    }
}

/// An operation on a resource.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum ResourceChange {
    #[prost(message, tag = "16")]
    Create(Resource),
    /// Updates the fields that the body specifies and keeps the rest.
    #[prost(message, tag = "17")]
    Update(Resource),
    #[prost(bool, tag = "18")]
    Delete(bool),
    /// Adds a role or client ID.
    #[prost(string, tag = "19")]
    Add(String),
    /// Removes a role or client ID.
    #[prost(string, tag = "20")]
    Remove(String),
}

/// Returns AWS's `NoSuchEntity` error for a resource.
pub fn no_such_resource(account: &AccountState, kind: ResourceKind, name: &str) -> Rejection {
    let message = match kind {
        ResourceKind::OidcProvider => {
            format!("{} not found for arn {}", kind.title(), kind.arn(account, "", name))
        }
        ResourceKind::SamlProvider => {
            format!("Manifest not found for arn {}", kind.arn(account, "", name))
        }
        ResourceKind::LoginProfile if account.user(name).is_none() => {
            return Rejection::no_such("user", name);
        }
        ResourceKind::LoginProfile => format!("Login Profile for User {name} cannot be found."),
        ResourceKind::AccountAlias => format!("The account alias {name} cannot be found."),
        // `GetAccountPasswordPolicy` uses a different message.
        ResourceKind::PasswordPolicy => {
            "The account policy with name PasswordPolicy cannot be found.".to_owned()
        }
        ResourceKind::InstanceProfile => format!("Instance Profile {name} cannot be found."),
        ResourceKind::ServerCertificate => {
            format!("The Server Certificate with name {name} cannot be found.")
        }
        ResourceKind::Instance => format!("The instance {name} cannot be found."),
        ResourceKind::MfaDevice => match hardware_serial(name) {
            Some(serial) => format!("The hardware token {serial} cannot be found."),
            None => return Rejection::no_such_device(&kind.arn(account, "", name)),
        },
        ResourceKind::ServiceCredential => {
            format!("No such credential {} exists", split_owned_name(name).1)
        }
        ResourceKind::SigningCertificate => {
            format!("The Certificate with id {} cannot be found.", split_owned_name(name).1)
        }
        _ => format!("The {} with id {} cannot be found.", kind.title(), split_owned_name(name).1),
    };
    Rejection::not_found(message)
}

pub(super) fn already_exists(kind: ResourceKind, name: &str) -> Rejection {
    let message = match kind {
        ResourceKind::OidcProvider => format!("Provider with url https://{name} already exists."),
        ResourceKind::LoginProfile => format!("Login Profile for user {name} already exists."),
        ResourceKind::ServerCertificate => {
            format!("The Server Certificate with name {name} already exists.")
        }
        ResourceKind::MfaDevice => "MFA device already exists.".to_owned(),
        _ => format!("{} {name} already exists.", kind.title()),
    };
    Rejection::duplicate(message)
}

fn check_lists(body: &ResourceBody) -> Result<(), Rejection> {
    let ResourceBody::OidcProvider(provider) = body else { return Ok(()) };
    if provider.client_ids.len() > CLIENT_IDS_MAX {
        return Err(Rejection::limit("ClientIdsPerOpenIdConnectProvider", CLIENT_IDS_MAX));
    }
    if provider.thumbprints.len() > THUMBPRINTS_MAX {
        let message = format!("Thumbprint list must contain fewer than {THUMBPRINTS_MAX} entries.");
        return Err(Rejection::invalid_input(message));
    }
    Ok(())
}

/// Returns the body that results from applying the update `new` to `old`. Fields that the update
/// does not specify are preserved.
fn updated_body(old: &ResourceBody, new: &ResourceBody) -> Result<ResourceBody, Rejection> {
    Ok(match (old, new) {
        (ResourceBody::OidcProvider(old), ResourceBody::OidcProvider(new)) => {
            let mut body = old.clone();
            body.thumbprints.clone_from(&new.thumbprints);
            ResourceBody::OidcProvider(body)
        }
        (ResourceBody::LoginProfile(old), ResourceBody::LoginProfile(new)) => {
            let mut body = old.clone();
            if !new.hash.is_empty() {
                body.archive_hash();
                body.hash.clone_from(&new.hash);
            }
            body.reset_required = new.reset_required.or(old.reset_required);
            ResourceBody::LoginProfile(body)
        }
        (ResourceBody::SamlProvider(_), ResourceBody::SamlProvider(_))
        | (ResourceBody::PasswordPolicy(_), ResourceBody::PasswordPolicy(_)) => new.clone(),
        (old, new) => updated_credential(old, new)?,
    })
}

/// Validates the resource name of an MFA device. A virtual device's name starts with its path.
pub(super) fn check_device_name(name: &str) -> Result<(), Rejection> {
    if hardware_serial(name).is_some() {
        return Ok(());
    }
    let device = match name.rsplit_once('/') {
        Some((path, device)) => {
            validate::device_path(&format!("/{path}/"))?;
            device
        }
        None => name,
    };
    validate::name("virtualMFADeviceName", device, 226).map(drop)
}

/// Validates a new instance. Its role must exist and have a trust policy that allows EC2 to assume
/// it.
fn check_instance(account: &AccountState, new: &Resource) -> Result<(), Rejection> {
    let Some(ResourceBody::Instance(instance)) = &new.body else { return Err(kind_mismatch()) };
    let well_formed = new.name.strip_prefix("i-").is_some_and(|id| {
        id.len() == 17 && id.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b))
    });
    let is_valid_region = RegionName::new(&new.path).is_ok();
    if !well_formed || !is_valid_region || instance.secret_hash.len() != 32 {
        return Err(kind_mismatch());
    }
    if instance.profile.is_empty() == instance.role.is_empty() {
        let message = "An instance needs either an instance profile or a role.";
        return Err(Rejection::invalid(message));
    }
    let profile = &instance.profile;
    if !profile.is_empty() && account.resource(ResourceKind::InstanceProfile, profile).is_none() {
        return Err(no_such_resource(account, ResourceKind::InstanceProfile, profile));
    }
    let role = instance_role(account, instance).ok_or_else(|| match instance.role.as_str() {
        "" => Rejection::invalid(format!("The instance profile {profile} has no role.")),
        role => Rejection::no_such("role", role),
    })?;
    let arn = ResourceKind::Instance.arn(account, &new.path, &new.name);
    if trusts_service(
        account,
        &role.value,
        EC2,
        &arn,
        Context::default(),
        &tidegate_policy::Guardrails::default(),
    ) {
        return Ok(());
    }
    let message = format!(
        "The trust policy of the role {} does not allow {EC2} to assume it.",
        role.value.name
    );
    Err(Rejection::invalid(message))
}

impl Apply for ChangeResource {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        resource_permissions(account, self).unwrap_or_default()
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let kind = self.kind().ok_or_else(kind_mismatch)?;
        let change = self.change.as_ref().ok_or_else(kind_mismatch)?;
        if kind == ResourceKind::AuditSink {
            return cx.change_sink(&self.name, change);
        }
        if kind == ResourceKind::ServiceDefinition {
            return cx.change_service_definition(&self.name, change);
        }
        if let ResourceChange::Create(new) = change {
            return cx.create_resource(kind, &self.name, new);
        }
        // Account settings are created by their first update.
        if let ResourceChange::Update(new) = change
            && kind.is_setting()
            && cx.account.resource(kind, &self.name).is_none()
        {
            return cx.create_resource(kind, &self.name, new);
        }
        if let (ResourceKind::ServerCertificate, ResourceChange::Update(new)) = (kind, change) {
            return cx.rename_certificate(&self.name, new);
        }
        cx.check_owner_exists(kind, &self.name)?;
        if let ResourceChange::Delete(_) = change {
            return cx.delete_resource(kind, &self.name);
        }
        let old = cx
            .account
            .resource(kind, &self.name)
            .ok_or_else(|| no_such_resource(cx.account, kind, &self.name))?;
        let mut resource = old.value.clone();
        let body = resource.body.as_mut().ok_or_else(kind_mismatch)?;
        match change {
            ResourceChange::Update(new) => {
                *body = updated_body(body, new.body.as_ref().ok_or_else(kind_mismatch)?)?;
            }
            ResourceChange::Add(item) => cx.add(body, item)?,
            ResourceChange::Remove(item) => remove(cx.account, body, item, &self.name)?,
            ResourceChange::Create(_) | ResourceChange::Delete(_) => return Err(kind_mismatch()),
        }
        if let ResourceChange::Update(new) = change {
            cx.set_timestamps(body, new.body.as_ref());
        }
        check_lists(body)?;
        // An update replaces the whole policy, and the evidence report shows since when it applies.
        if kind == ResourceKind::PasswordPolicy && resource.body != old.value.body {
            resource.created = cx.time;
        }
        let is_provider = matches!(kind, ResourceKind::OidcProvider | ResourceKind::SamlProvider);
        if is_provider && !matches!(change, ResourceChange::Remove(_)) {
            // The change keeps the URL, client IDs or keys that earlier callers chose.
            let latest = cx.account.trace_creators(cx.creators.clone());
            resource.creators = authors::merge(latest, &resource.creators);
        } else if matches!(
            change,
            ResourceChange::Update(Resource { body: Some(new), .. }) if new.has_new_secret()
        ) {
            resource.creators.clone_from(&cx.creators);
        }
        Ok(cx.put_resource(kind, resource))
    }

    fn clear_generated(&mut self) {
        clear_resource(self);
    }

    fn content(&self) -> Content<'_> {
        match &self.change {
            Some(ResourceChange::Create(new)) => Content { tags: &new.tags, ..Content::default() },
            _ => Content::default(),
        }
    }
}

/// Clears the fields of a new resource that only dedicated commands may set.
fn clear_managed_fields(body: &mut ResourceBody) {
    match body {
        ResourceBody::LoginProfile(login) => login.previous.clear(),
        ResourceBody::MfaDevice(device) => {
            let sealed_seed = core::mem::take(&mut device.sealed_seed);
            *device = MfaDevice { sealed_seed, ..MfaDevice::default() };
        }
        _ => {}
    }
}

fn remove(
    account: &AccountState,
    body: &mut ResourceBody,
    item: &str,
    name: &str,
) -> Result<(), Rejection> {
    match body {
        ResourceBody::InstanceProfile(profile) if profile.role.eq_ignore_ascii_case(item) => {
            profile.role.clear();
        }
        ResourceBody::InstanceProfile(_) => {
            account.require_role(item)?;
            let message = format!("Role {item} in Instance Profile {name} cannot be found.");
            return Err(Rejection::not_found(message));
        }
        ResourceBody::OidcProvider(provider) => provider.client_ids.retain(|id| id != item),
        _ => return Err(kind_mismatch()),
    }
    Ok(())
}

impl ApplyContext<'_> {
    /// Records the current time if `new` sets a password or `body` is a credential report.
    fn set_timestamps(&self, body: &mut ResourceBody, new: Option<&ResourceBody>) {
        if let ResourceBody::CredentialReport(report) = body {
            report.generated = self.time;
        }
        if let (ResourceBody::LoginProfile(login), Some(ResourceBody::LoginProfile(new))) =
            (body, new)
            && !new.hash.is_empty()
        {
            login.changed = self.time;
        }
    }

    fn create_resource(&mut self, kind: ResourceKind, name: &str, new: &Resource) -> ApplyResult {
        let body = new.body.as_ref().filter(|b| b.kind() == kind).ok_or_else(kind_mismatch)?;
        check_lists(body)?;
        validate::tags(&new.tags, TagKeyCase::Distinct)?;
        if name.is_empty() || name.contains('\0') || name != new.name {
            return Err(kind_mismatch());
        }
        match kind {
            ResourceKind::InstanceProfile => {
                drop(validate::name("instanceProfileName", name, 128)?);
            }
            ResourceKind::MfaDevice => check_device_name(name)?,
            ResourceKind::LoginProfile => {
                self.account.require_user(name)?;
            }
            ResourceKind::ServerCertificate => {
                drop(validate::name("serverCertificateName", name, 128)?);
            }
            ResourceKind::AccountProperties => check_properties(body)?,
            _ if kind.is_user_owned() => self.check_can_add_credential(kind, name, body)?,
            ResourceKind::Instance => check_instance(self.account, new)?,
            _ => {}
        }
        if self.account.resource(kind, name).is_some() {
            return Err(already_exists(kind, name));
        }
        if let ResourceBody::AccountAlias(alias) = body {
            if !self.replace_alias(alias.reserved) {
                return Ok(Reply::Resource(new.clone()));
            }
        } else if kind == ResourceKind::AccessReport {
            self.evict_oldest(kind);
        } else if !kind.is_user_owned() {
            self.check_resource_quota(kind, self.account.resource_count(kind))?;
        }
        let path = match kind {
            ResourceKind::InstanceProfile
            | ResourceKind::MfaDevice
            | ResourceKind::ServerCertificate => validate::path(&new.path)?,
            ResourceKind::Instance => new.path.clone(),
            _ => String::new(),
        };
        let creators = match body {
            ResourceBody::OidcProvider(_) | ResourceBody::SamlProvider(_) => {
                self.account.trace_creators(self.creators.clone())
            }
            _ if body.has_new_secret() || kind.is_user_owned() => self.creators.clone(),
            _ => Vec::new(),
        };
        let mut resource = Resource { path, created: self.time, creators, ..new.clone() };
        if let Some(ResourceBody::Instance(instance)) = resource.body.as_mut() {
            let entity = instance_entity_id(self.account, instance);
            // An empty ID would bind the instance to any later role with the same name.
            entity.ok_or_else(kind_mismatch)?.clone_into(&mut instance.entity_id);
        }
        if let Some(body) = resource.body.as_mut() {
            self.set_timestamps(body, Some(&body.clone()));
            clear_managed_fields(body);
        }
        Ok(self.put_resource(kind, resource))
    }

    /// Deletes the account's current alias in favor of the one reserved at directory revision
    /// `reserved`.
    ///
    /// Returns `false` if an alias that was reserved later has already been applied, which
    /// supersedes this one. Consequently, all reservations up to the account's `aliases_up_to`,
    /// other than its current alias, can never be used and are safe to release.
    fn replace_alias(&mut self, reserved: u64) -> bool {
        let kind = ResourceKind::AccountAlias;
        if let Some(account) = self.account.account() {
            if reserved != 0 && reserved <= account.aliases_up_to {
                return false;
            }
            let account = Account { aliases_up_to: reserved, ..account.clone() };
            self.changes.put(Key::Account(self.account_id), &account);
        }
        for old in self.account.resources(kind) {
            self.delete_named(kind, &old.value.name);
        }
        true
    }

    fn delete_resource(&mut self, kind: ResourceKind, name: &str) -> ApplyResult {
        let Some(old) = self.account.resource(kind, name) else {
            let arn = kind.arn(self.account, "", name);
            let message = match kind {
                // The root user's password is not a resource. `apply_sign_in_effects` deletes it.
                ResourceKind::LoginProfile if self.account.password(name).is_some() => {
                    return Ok(Reply::Done(true));
                }
                ResourceKind::OidcProvider => {
                    format!("OpenId connect Provider {arn} cannot be found.")
                }
                _ => return Err(no_such_resource(self.account, kind, name)),
            };
            return Err(Rejection::not_found(message));
        };
        if let Some(ResourceBody::InstanceProfile(profile)) = &old.value.body
            && !profile.role.is_empty()
        {
            return Err(Rejection::conflict("must remove roles from instance profile first"));
        }
        if let Some(ResourceBody::MfaDevice(MfaDevice { user: Some(_), .. })) = &old.value.body {
            let message = "MFA VirtualDevice in use. Must deactivate first.";
            return Err(Rejection::new(RejectionKind::DeleteConflict, message));
        }
        self.delete_named(kind, name);
        if kind == ResourceKind::AccountAlias {
            // The caller uses this to release the account's unused alias reservations.
            let reserved = self.account.account().map_or(0, |a| a.aliases_up_to);
            let body = Some(ResourceBody::AccountAlias(AccountAlias { reserved }));
            let name = name.to_owned();
            return Ok(Reply::Resource(Resource { name, body, ..Resource::default() }));
        }
        Ok(Reply::Done(true))
    }

    fn add(&self, body: &mut ResourceBody, item: &str) -> Result<(), Rejection> {
        match body {
            ResourceBody::InstanceProfile(profile) => {
                let role = self.account.require_role(item)?;
                check_unprotected(&role.value)?;
                if !profile.role.is_empty() {
                    return Err(Rejection::limit("InstanceSessionsPerInstanceProfile", 1));
                }
                profile.role = role.value.name.to_ascii_lowercase();
            }
            ResourceBody::OidcProvider(provider) => {
                // As in AWS, adding an existing client ID has no effect.
                if provider.client_ids.iter().all(|id| id != item) {
                    provider.client_ids.push(item.to_owned());
                }
            }
            _ => return Err(kind_mismatch()),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
