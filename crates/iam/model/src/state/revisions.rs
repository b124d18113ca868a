//! The revisions of entities by ARN, which the preconditions of change sets compare.
//!
//! A revision is that of the entity's own record. A command also rewrites the record of a user,
//! group or role when it changes its inline policies, attachments or memberships, and that of a
//! managed policy when it changes its versions. A user's credentials do not count.

use tidegate_base::ArnRef;

use crate::{AccountState, EntityKind, ResourceKind};

/// The resources that have an ARN of their own, with its resource type and the action to read them.
const RESOURCES: [(ResourceKind, &str, &str); 7] = [
    (ResourceKind::InstanceProfile, "instance-profile", "iam:GetInstanceProfile"),
    (ResourceKind::OidcProvider, "oidc-provider", "iam:GetOpenIDConnectProvider"),
    (ResourceKind::SamlProvider, "saml-provider", "iam:GetSAMLProvider"),
    (ResourceKind::MfaDevice, "mfa", "iam:GetMFADevice"),
    (ResourceKind::ServerCertificate, "server-certificate", "iam:GetServerCertificate"),
    (ResourceKind::Instance, "instance", "tidegate:ListInstances"),
    (ResourceKind::ServiceDefinition, "service", "tidegate:GetServiceDefinition"),
];

impl AccountState {
    /// Returns the revision at which the entity with exactly this ARN last changed, or `None` if
    /// there is no such entity.
    pub fn entity_revision(&self, arn: &str) -> Option<u64> {
        let (stored, revision) = self.resolve_entity(arn)?;
        (stored == arn).then_some(revision)
    }

    /// Returns the ARN and the revision of the entity that has the type and name in `arn`. As when
    /// an entity is created, the path and the case of the name do not matter.
    pub fn resolve_entity(&self, arn: &str) -> Option<(String, u64)> {
        let (resource_type, path) = ArnRef::parse(arn)?.resource.split_once('/')?;
        let name = path.rsplit('/').next()?;
        Some(match resource_type {
            "user" => (self.entity_arn(EntityKind::User, name), self.user(name)?.revision),
            "group" => (self.entity_arn(EntityKind::Group, name), self.group(name)?.revision),
            "role" => (self.entity_arn(EntityKind::Role, name), self.role(name)?.revision),
            "policy" => {
                let policy = self.policy_by_name(name)?;
                (self.policy_arn(&policy.meta), policy.revision)
            }
            _ => {
                let (kind, ..) =
                    RESOURCES.into_iter().find(|(_, known, _)| *known == resource_type)?;
                // An OIDC provider's name is a URL, and an MFA device's name includes its path.
                let has_slashes =
                    matches!(kind, ResourceKind::OidcProvider | ResourceKind::MfaDevice);
                let found = self.resource(kind, if has_slashes { path } else { name })?;
                (kind.arn(self, &found.value.path, &found.value.name), found.revision)
            }
        })
    }

    /// Returns the action that reads the entity with this ARN, whether or not it exists. Returns
    /// `None` unless [`Self::entity_revision`] supports the ARN's account and type.
    pub fn read_action(&self, arn: &str) -> Option<&'static str> {
        let arn = ArnRef::parse(arn)?;
        if arn.partition != self.partition() || arn.account != self.id.as_str() {
            return None;
        }
        let (resource_type, _) = arn.resource.split_once('/')?;
        let service = match resource_type {
            "instance" => "ec2",
            "service" => "tidegate",
            _ => "iam",
        };
        if arn.service != service || (service != "ec2" && !arn.region.is_empty()) {
            return None;
        }
        Some(match resource_type {
            "user" => "iam:GetUser",
            "group" => "iam:GetGroup",
            "role" => "iam:GetRole",
            "policy" => "iam:GetPolicy",
            _ => RESOURCES.into_iter().find(|(_, known, _)| *known == resource_type)?.2,
        })
    }
}
