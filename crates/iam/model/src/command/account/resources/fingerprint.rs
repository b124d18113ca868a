//! Clears the generated values of each kind of resource, so that a retry has the same fingerprint.

use crate::{
    command::{ChangeResource, ResourceChange},
    record::resource::{ResourceBody, credentials::split_owned_name},
};

pub(super) fn clear_resource(command: &mut ChangeResource) {
    let is_create = matches!(command.change, Some(ResourceChange::Create(_)));
    let Some(ResourceChange::Create(new) | ResourceChange::Update(new)) = &mut command.change
    else {
        return;
    };
    new.id.clear();
    // The length of the part of the name that the client chose.
    let client_name_len = match &new.body {
        Some(ResourceBody::Instance(_) | ResourceBody::AccessReport(_)) => 0,
        Some(
            ResourceBody::ServiceCredential(_)
            | ResourceBody::SigningCertificate(_)
            | ResourceBody::SshPublicKey(_),
        ) if is_create => split_owned_name(&command.name).0.len(),
        _ => command.name.len(),
    };
    if client_name_len < command.name.len() {
        command.name.truncate(client_name_len);
        new.name.clear();
    }
    match &mut new.body {
        Some(ResourceBody::AuditSink(sink)) => sink.sealed.clear(),
        Some(ResourceBody::Instance(instance)) => instance.secret_hash.clear(),
        Some(ResourceBody::LoginProfile(login)) => login.hash.clear(),
        Some(ResourceBody::MfaDevice(device)) => device.sealed_seed.clear(),
        // Comes from the metadata or, if that has no expiry, from the clock.
        Some(ResourceBody::SamlProvider(provider)) => provider.valid_until = 0,
        Some(ResourceBody::ServiceCredential(credential)) => {
            credential.hash.clear();
            credential.user_name.clear();
            // The time comes from the clock, but the client chose whether there is one.
            credential.expires = u64::from(credential.expires != 0);
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;
    use crate::resource::{
        AccessReport, Resource, SamlProvider, ServiceCredential, SigningCertificate, SshPublicKey,
    };

    fn cleared(change: fn(Resource) -> ResourceChange, name: &str, body: &ResourceBody) -> Command {
        let new = Resource { name: name.into(), body: Some(body.clone()), ..Resource::default() };
        let mut command =
            Command::ChangeResource(ChangeResource::new(body.kind(), name.into(), change(new)));
        command.clear_generated();
        command
    }

    #[test]
    fn generated_ids_are_ignored_but_owners_and_existing_ids_are_not() {
        for body in [
            ResourceBody::ServiceCredential(ServiceCredential::default()),
            ResourceBody::SigningCertificate(SigningCertificate::default()),
            ResourceBody::SshPublicKey(SshPublicKey::default()),
        ] {
            let create = |name| cleared(ResourceChange::Create, name, &body);
            assert_eq!(create("ada/1"), create("ada/2"));
            assert_ne!(create("ada/1"), create("bob/1"));
            let update = |name| cleared(ResourceChange::Update, name, &body);
            assert_ne!(update("ada/1"), update("ada/2"));
        }
        let report = |job| {
            cleared(
                ResourceChange::Create,
                job,
                &ResourceBody::AccessReport(AccessReport::default()),
            )
        };
        assert_eq!(report("1"), report("2"));
    }

    #[test]
    fn only_the_presence_of_a_service_credentials_expiry_counts() {
        let credential = |expires| {
            let credential = ServiceCredential { expires, ..ServiceCredential::default() };
            cleared(ResourceChange::Create, "ada/1", &ResourceBody::ServiceCredential(credential))
        };
        assert_eq!(credential(1_000), credential(2_000));
        assert_ne!(credential(1_000), credential(0));
    }

    #[test]
    fn the_default_expiry_of_saml_metadata_is_ignored() {
        let provider = |valid_until| {
            let body =
                ResourceBody::SamlProvider(SamlProvider { metadata: "m".into(), valid_until });
            cleared(ResourceChange::Create, "idp", &body)
        };
        assert_eq!(provider(1), provider(2));
    }
}
