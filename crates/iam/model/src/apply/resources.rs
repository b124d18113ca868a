//! Commands for instance profiles, identity providers, account aliases, password policies and login
//! profiles.

use tidegate_replica::RegionName;

use tidegate_policy::{Context, TagKeyCase};

use crate::{
    AccountState, Key, Reply,
    apply::{ApplyContext, ApplyResult, service_linked::check_unprotected, user_credentials},
    mfa::{MfaDevice, hardware_serial},
    record::Account,
    rejection::{Rejection, RejectionKind},
    resource::{
        AccountAlias, ChangeResource, EC2, Resource, ResourceBody, ResourceChange, ResourceKind,
        instance_entity_id, instance_role, split_owned_name, trusts_service,
    },
    validate,
};

/// Maximum number of client IDs per OIDC provider.
const CLIENT_IDS_MAX: usize = 100;
/// Maximum number of thumbprints per OIDC provider.
const THUMBPRINTS_MAX: usize = 5;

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
    Rejection::new(RejectionKind::NoSuchEntity, message)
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
    Rejection::new(RejectionKind::EntityAlreadyExists, message)
}

pub(super) fn kind_mismatch() -> Rejection {
    Rejection::invalid("The change is not valid for this resource type.")
}

fn check_lists(body: &ResourceBody) -> Result<(), Rejection> {
    let ResourceBody::OidcProvider(provider) = body else { return Ok(()) };
    if provider.client_ids.len() > CLIENT_IDS_MAX {
        return Err(Rejection::limit("ClientIdsPerOpenIdConnectProvider", CLIENT_IDS_MAX));
    }
    if provider.thumbprints.len() > THUMBPRINTS_MAX {
        let message = format!("Thumbprint list must contain fewer than {THUMBPRINTS_MAX} entries.");
        return Err(Rejection::new(RejectionKind::InvalidInput, message));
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
        (old, new) => user_credentials::updated_body(old, new)?,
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
    if trusts_service(account, &role.value, EC2, &arn, Context::default()) {
        return Ok(());
    }
    let message = format!(
        "The trust policy of the role {} does not allow {EC2} to assume it.",
        role.value.name
    );
    Err(Rejection::invalid(message))
}

impl ApplyContext<'_> {
    pub(crate) fn change_resource(&mut self, c: &ChangeResource) -> ApplyResult {
        let kind = c.kind().ok_or_else(kind_mismatch)?;
        let change = c.change.as_ref().ok_or_else(kind_mismatch)?;
        if kind == ResourceKind::AuditSink {
            return self.change_sink(&c.name, change);
        }
        if kind == ResourceKind::ServiceDefinition {
            return self.change_service_definition(&c.name, change);
        }
        if let ResourceChange::Create(new) = change {
            return self.create_resource(kind, &c.name, new);
        }
        // Account settings are created by their first update.
        if let ResourceChange::Update(new) = change
            && kind.is_setting()
            && self.account.resource(kind, &c.name).is_none()
        {
            return self.create_resource(kind, &c.name, new);
        }
        if let (ResourceKind::ServerCertificate, ResourceChange::Update(new)) = (kind, change) {
            return self.rename_certificate(&c.name, new);
        }
        self.check_owner_exists(kind, &c.name)?;
        if let ResourceChange::Delete(_) = change {
            return self.delete_resource(kind, &c.name);
        }
        let old = self
            .account
            .resource(kind, &c.name)
            .ok_or_else(|| no_such_resource(self.account, kind, &c.name))?;
        let mut resource = old.value.clone();
        let body = resource.body.as_mut().ok_or_else(kind_mismatch)?;
        match change {
            ResourceChange::Update(new) => {
                *body = updated_body(body, new.body.as_ref().ok_or_else(kind_mismatch)?)?;
            }
            ResourceChange::Add(item) => self.add(body, item)?,
            ResourceChange::Remove(item) => remove(self.account, body, item, &c.name)?,
            ResourceChange::Create(_) | ResourceChange::Delete(_) => return Err(kind_mismatch()),
        }
        if let ResourceChange::Update(new) = change {
            self.set_timestamps(body, new.body.as_ref());
        }
        check_lists(body)?;
        // An update replaces the whole policy, and the evidence report shows since when it applies.
        if kind == ResourceKind::PasswordPolicy && resource.body != old.value.body {
            resource.created = self.time;
        }
        if matches!(
            change,
            ResourceChange::Update(Resource { body: Some(new), .. }) if new.has_new_secret()
        ) {
            resource.creators.clone_from(&self.creators);
        }
        Ok(self.put_resource(kind, resource))
    }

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

    pub(super) fn put_resource(&mut self, kind: ResourceKind, resource: Resource) -> Reply {
        let key = Key::Resource(self.account_id, kind, resource.name.to_ascii_lowercase());
        self.changes.put(key, &resource);
        Reply::Resource(resource)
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
                self.account.user(name).ok_or_else(|| Rejection::no_such("user", name))?;
            }
            ResourceKind::ServerCertificate => {
                drop(validate::name("serverCertificateName", name, 128)?);
            }
            ResourceKind::AccountProperties => user_credentials::check_properties(body)?,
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
            let (quota, default) = kind.quota();
            let max = self.account.raised_quota(quota).unwrap_or(default);
            if self.account.resource_count(kind) >= max {
                return Err(Rejection::limit(quota, max));
            }
        }
        let path = match kind {
            ResourceKind::InstanceProfile
            | ResourceKind::MfaDevice
            | ResourceKind::ServerCertificate => validate::path(&new.path)?,
            ResourceKind::Instance => new.path.clone(),
            _ => String::new(),
        };
        let creators = if body.has_new_secret() { self.creators.clone() } else { Vec::new() };
        let mut resource = Resource { path, created: self.time, creators, ..new.clone() };
        if let Some(ResourceBody::Instance(instance)) = resource.body.as_mut() {
            let entity = instance_entity_id(self.account, instance);
            instance.entity_id = entity.unwrap_or_default().to_owned();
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
        let old: Vec<String> =
            self.account.resources(kind).map(|r| r.value.name.to_ascii_lowercase()).collect();
        for name in old {
            self.changes.delete(Key::Resource(self.account_id, kind, name));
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
            return Err(Rejection::new(RejectionKind::NoSuchEntity, message));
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
        self.changes.delete(Key::Resource(self.account_id, kind, name.to_ascii_lowercase()));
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
                let role =
                    self.account.role(item).ok_or_else(|| Rejection::no_such("role", item))?;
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

    /// Checks that the role is not in any instance profile.
    pub(crate) fn check_not_in_instance_profile(&self, role: &str) -> Result<(), Rejection> {
        let has_role = |r: &Resource| {
            matches!(
                &r.body,
                Some(ResourceBody::InstanceProfile(p)) if p.role == role
            )
        };
        if self.account.resources(ResourceKind::InstanceProfile).any(|r| has_role(&r.value)) {
            return Err(Rejection::conflict("must remove roles from instance profile first"));
        }
        Ok(())
    }

    /// Checks that the user has no login profile.
    pub(crate) fn check_no_login(&self, user: &str) -> Result<(), Rejection> {
        match self.account.resource(ResourceKind::LoginProfile, user) {
            Some(_) => Err(Rejection::conflict("must delete login profile first")),
            None => Ok(()),
        }
    }

    /// Moves a renamed user's login profile to the new name.
    pub(crate) fn move_login(&mut self, from: &str, to: &str, name: &str) {
        let kind = ResourceKind::LoginProfile;
        let Some(login) = self.account.resource(kind, from) else { return };
        let moved = Resource { name: name.to_owned(), ..login.value.clone() };
        self.changes.delete(Key::Resource(self.account_id, kind, from.to_owned()));
        self.changes.put(Key::Resource(self.account_id, kind, to.to_owned()), &moved);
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
            account.role(item).ok_or_else(|| Rejection::no_such("role", item))?;
            let message = format!("Role {item} in Instance Profile {name} cannot be found.");
            return Err(Rejection::new(RejectionKind::NoSuchEntity, message));
        }
        ResourceBody::OidcProvider(provider) => provider.client_ids.retain(|id| id != item),
        _ => return Err(kind_mismatch()),
    }
    Ok(())
}

#[cfg(test)]
mod tests;
