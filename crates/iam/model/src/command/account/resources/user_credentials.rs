//! Ownership rules and quotas for certificates, SSH keys and service-specific credentials. Also
//! covers account properties and report retention.

use super::already_exists;
use crate::{
    Key, Rejection, RejectionKind, ResourceKind,
    command::account::{ApplyContext, ApplyResult, kind_mismatch},
    no_such_resource,
    record::resource::{Resource, ResourceBody, credentials::split_owned_name},
    validate,
};

/// Maximum number of properties per account.
const PROPERTIES_MAX: usize = 100;

/// Returns the body that results from applying the update `new` to `old`. Fields that the update
/// does not specify are preserved.
pub(super) fn updated_credential(
    old: &ResourceBody,
    new: &ResourceBody,
) -> Result<ResourceBody, Rejection> {
    Ok(match (old, new) {
        (ResourceBody::SigningCertificate(old), ResourceBody::SigningCertificate(new)) => {
            let mut body = old.clone();
            body.active = new.active;
            ResourceBody::SigningCertificate(body)
        }
        (ResourceBody::SshPublicKey(old), ResourceBody::SshPublicKey(new)) => {
            let mut body = old.clone();
            body.active = new.active;
            ResourceBody::SshPublicKey(body)
        }
        (ResourceBody::ServiceCredential(old), ResourceBody::ServiceCredential(new)) => {
            let mut body = old.clone();
            if new.hash.is_empty() {
                body.active = new.active;
            } else {
                body.hash.clone_from(&new.hash);
            }
            ResourceBody::ServiceCredential(body)
        }
        (ResourceBody::AccountProperties(old), ResourceBody::AccountProperties(change)) => {
            let mut body = old.clone();
            body.properties.extend(change.properties.clone());
            let body = ResourceBody::AccountProperties(body);
            check_properties(new)?;
            check_properties_count(&body)?;
            body
        }
        (ResourceBody::TokenPreferences(_), ResourceBody::TokenPreferences(_))
        | (ResourceBody::CredentialReport(_), ResourceBody::CredentialReport(_)) => new.clone(),
        _ => return Err(kind_mismatch()),
    })
}

fn check_properties_count(body: &ResourceBody) -> Result<(), Rejection> {
    match body {
        ResourceBody::AccountProperties(p) if p.properties.len() > PROPERTIES_MAX => {
            let message = format!("An account can have at most {PROPERTIES_MAX} properties.");
            Err(Rejection::invalid_input(message))
        }
        _ => Ok(()),
    }
}

/// Checks that all property keys have the form `Namespace/PropertyName` and share one namespace, as
/// AWS's `PutAccountProperties` requires.
pub(super) fn check_properties(body: &ResourceBody) -> Result<(), Rejection> {
    let ResourceBody::AccountProperties(change) = body else { return Err(kind_mismatch()) };
    let reject = |message: String| Err(Rejection::invalid_input(message));
    let mut namespaces: Vec<&str> = Vec::new();
    for key in change.properties.keys() {
        match key.split('/').collect::<Vec<_>>().as_slice() {
            [namespace, name] if !namespace.is_empty() && !name.is_empty() => {
                namespaces.push(namespace);
            }
            _ => {
                return reject(format!(
                    "The property key {key} must have the form Namespace/PropertyName."
                ));
            }
        }
    }
    namespaces.dedup();
    match namespaces.as_slice() {
        [] => reject("At least one property is required.".to_owned()),
        [_] => check_properties_count(body),
        _ => reject("All properties must belong to the same namespace.".to_owned()),
    }
}

impl ApplyContext<'_> {
    /// Checks that the owner exists, the credential is not a duplicate and the quota allows one
    /// more.
    pub(super) fn check_can_add_credential(
        &self,
        kind: ResourceKind,
        name: &str,
        body: &ResourceBody,
    ) -> Result<(), Rejection> {
        let (user, id) = split_owned_name(name);
        if id.is_empty() || id.contains('/') {
            return Err(kind_mismatch());
        }
        self.check_owner_exists(kind, name)?;
        self.check_not_duplicate(kind, user, body)?;
        let same_service = |r: &Resource| match (&r.body, body) {
            (Some(ResourceBody::ServiceCredential(old)), ResourceBody::ServiceCredential(new)) => {
                old.service == new.service
            }
            _ => true,
        };
        let count = self.account.owned_by(kind, user).filter(|r| same_service(&r.value)).count();
        self.check_resource_quota(kind, count)
    }

    /// Checks that the user who owns the resource exists.
    pub(super) fn check_owner_exists(
        &self,
        kind: ResourceKind,
        name: &str,
    ) -> Result<(), Rejection> {
        match split_owned_name(name).0 {
            user if kind.is_user_owned() && !user.is_empty() => {
                self.account.require_user(user).map(drop)
            }
            _ => Ok(()),
        }
    }

    /// Rejects a certificate that already exists in the account, or an SSH key that the user
    /// already has.
    fn check_not_duplicate(
        &self,
        kind: ResourceKind,
        user: &str,
        body: &ResourceBody,
    ) -> Result<(), Rejection> {
        match body {
            ResourceBody::SigningCertificate(new) => {
                let same = |r: &Resource| {
                    matches!(
                        &r.body,
                        Some(ResourceBody::SigningCertificate(old))
                            if old.fingerprint == new.fingerprint
                    )
                };
                if self.account.resources(kind).any(|r| same(&r.value)) {
                    let message =
                        "The certificate is already associated with an IAM user of the account.";
                    return Err(Rejection::new(RejectionKind::DuplicateCertificate, message));
                }
            }
            ResourceBody::SshPublicKey(new) => {
                let same = |r: &Resource| {
                    matches!(
                        &r.body,
                        Some(ResourceBody::SshPublicKey(old)) if old.key == new.key
                    )
                };
                if self.account.owned_by(kind, user).any(|r| same(&r.value)) {
                    let message =
                        "The SSH public key is already associated with the specified IAM user.";
                    return Err(Rejection::new(RejectionKind::DuplicateSshPublicKey, message));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Deletes the oldest resources of `kind` until the quota has room for one more.
    pub(crate) fn evict_oldest(&mut self, kind: ResourceKind) {
        let mut by_age: Vec<(u64, String)> = self
            .account
            .resources(kind)
            .map(|r| (r.value.created, r.value.name.to_ascii_lowercase()))
            .collect();
        by_age.sort();
        let surplus = (by_age.len() + 1).saturating_sub(kind.quota().1);
        for (_, name) in by_age.into_iter().take(surplus) {
            self.changes.delete(Key::Resource(self.account_id, kind, name));
        }
    }

    /// Changes the name or path of a server certificate. An empty name or path is left unchanged.
    pub(super) fn rename_certificate(&mut self, name: &str, new: &Resource) -> ApplyResult {
        let kind = ResourceKind::ServerCertificate;
        let old = self
            .account
            .resource(kind, name)
            .ok_or_else(|| no_such_resource(self.account, kind, name))?;
        let mut renamed = old.value.clone();
        let lower = name.to_ascii_lowercase();
        if !new.path.is_empty() {
            renamed.path = validate::path(&new.path)?;
        }
        if !new.name.is_empty() {
            let to = validate::name("newServerCertificateName", &new.name, 128)?;
            if to != lower {
                if self.account.resource(kind, &to).is_some() {
                    return Err(already_exists(kind, &new.name));
                }
                self.changes.delete(Key::Resource(self.account_id, kind, lower));
            }
            renamed.name.clone_from(&new.name);
        }
        Ok(self.put_resource(kind, renamed))
    }
}

#[cfg(test)]
mod tests;
