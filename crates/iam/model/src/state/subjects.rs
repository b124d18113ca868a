//! Maps an account's records to the ARNs under which `Watch` reports them (ADR 62).

use crate::{
    AccountState, EntityKind, Key, ResourceKind,
    record::{
        mfa::as_mfa_device, node_local::ROOT_ENTITY, resource::credentials::split_owned_name,
    },
};

/// An entity that a record belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The record is the entity itself, which has this ARN and revision.
    Entity(String, u64),
    /// The record is a part of the entity with this ARN, such as a policy or a credential.
    Part(String),
    /// The record is a [`Key::Touched`] of this ARN, which no entity has.
    Deleted(String),
    /// The record is a quarantine with this ID, or its lift.
    Quarantine(String),
    /// The record revokes sessions of the role with this ARN.
    Sessions(String),
}

impl AccountState {
    /// Returns the entities that a write to `key` has changed, as far as this state can tell. The
    /// write itself names the others, in [`Key::Touched`].
    #[deny(clippy::wildcard_enum_match_arm)]
    pub fn subjects(&self, key: &Key) -> Vec<Subject> {
        let part_of = |kind: EntityKind, name: &str| {
            self.find_entity(kind, name).map(|(arn, _)| Subject::Part(arn))
        };
        let entity = |kind: EntityKind, name: &str| {
            self.find_entity(kind, name).map(|(arn, revision)| Subject::Entity(arn, revision))
        };
        let subject = match key {
            Key::Account(_) | Key::Outbound(_) => Some(Subject::Part(self.root_arn())),
            Key::User(_, name) => entity(EntityKind::User, name),
            Key::Group(_, name) => entity(EntityKind::Group, name),
            Key::Role(_, name) => entity(EntityKind::Role, name),
            Key::Policy(_, name) => self
                .policy_by_name(name)
                .map(|policy| Subject::Entity(self.policy_arn(&policy.meta), policy.revision)),
            Key::PolicyVersion(_, name, _) => {
                self.policy_by_name(name).map(|policy| Subject::Part(self.policy_arn(&policy.meta)))
            }
            Key::AwsPolicy(_, arn) => Some(Subject::Part(self.aws_managed_arn(arn))),
            Key::Inline(_, kind, name, _) | Key::Attachment(_, kind, name, _) => {
                part_of(*kind, name)
            }
            Key::Member(_, group, user) => {
                let ends = [part_of(EntityKind::Group, group), part_of(EntityKind::User, user)];
                return ends.into_iter().flatten().collect();
            }
            Key::AccessKey(_, id) => {
                self.access_key(id).and_then(|key| self.user_arn(&key.user)).map(Subject::Part)
            }
            Key::Resource(_, kind, name) => return self.resource_subjects(*kind, name),
            Key::Touched(_, arn)
                if *arn == self.root_arn() || self.entity_revision(arn).is_some() =>
            {
                Some(Subject::Part(arn.clone()))
            }
            Key::Touched(_, arn) => Some(Subject::Deleted(arn.clone())),
            // These three are deleted only once they have no effect, or along with a lift.
            Key::ImportedQuarantine(_, id) => {
                self.has_imported(id).then(|| Subject::Quarantine(id.clone()))
            }
            Key::Lift(_, id) => self.has_lifted(id).then(|| Subject::Quarantine(id.clone())),
            Key::SessionRevocation(_, role) if self.revocations.contains_key(role.as_str()) => {
                self.name_of_principal(role).map(Subject::Sessions)
            }
            // Apart from migrations, the remaining records are not in accounts.
            Key::SessionRevocation(..)
            | Key::MigrationSource(..)
            | Key::Fence(..)
            | Key::Cluster
            | Key::Node(_)
            | Key::Placement(_)
            | Key::AccountPlacement(_)
            | Key::Email(_)
            | Key::Alias(_)
            | Key::Organization(_)
            | Key::OrganizationMember(_)
            | Key::OrganizationalUnit(..)
            | Key::ControlPolicy(..)
            | Key::OrganizationTags(..)
            | Key::AccountCreation(..)
            | Key::CustomKeyId(_)
            | Key::Departed(_)
            | Key::ApplyVersion(_)
            | Key::SigningKey(..)
            | Key::Roster(_)
            | Key::Registration(_)
            | Key::Unregistered(..) => None,
        };
        subject.into_iter().collect()
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    fn resource_subjects(&self, kind: ResourceKind, name: &str) -> Vec<Subject> {
        let owner = match kind {
            ResourceKind::InstanceProfile
            | ResourceKind::OidcProvider
            | ResourceKind::SamlProvider
            | ResourceKind::ServerCertificate
            | ResourceKind::MfaDevice
            | ResourceKind::Instance
            | ResourceKind::ServiceDefinition => {
                let Some(found) = self.resource(kind, name) else { return Vec::new() };
                let arn = kind.arn(self, &found.value.path, &found.value.name);
                let user = as_mfa_device(&found.value).and_then(|device| device.user.as_deref());
                let user = user.and_then(|user| self.user_arn(user)).map(Subject::Part);
                return [Subject::Entity(arn, found.revision)].into_iter().chain(user).collect();
            }
            ResourceKind::LoginProfile => self.user_arn(name),
            ResourceKind::SigningCertificate
            | ResourceKind::SshPublicKey
            | ResourceKind::ServiceCredential => self.user_arn(split_owned_name(name).0),
            ResourceKind::SignInState => self.arn_of_lowercase_id(name),
            ResourceKind::SignInSession => self.arn_of_lowercase_id(split_owned_name(name).0),
            ResourceKind::AccountAlias
            | ResourceKind::AccountProperties
            | ResourceKind::PasswordPolicy
            | ResourceKind::TokenPreferences
            | ResourceKind::ControlSettings
            | ResourceKind::ControlException
            | ResourceKind::SignInRules
            | ResourceKind::SignInProvider => Some(self.root_arn()),
            // A deletion and the result of a review also change the user or role itself.
            ResourceKind::DeletedUser
            | ResourceKind::AccessReview
            | ResourceKind::ReviewItem
            | ResourceKind::ReviewSchedule
            | ResourceKind::RoleDeletion
            | ResourceKind::AccessReport
            | ResourceKind::CredentialReport
            | ResourceKind::AuditSink
            | ResourceKind::UsedAssertion => None,
        };
        owner.map(Subject::Part).into_iter().collect()
    }

    /// Returns the ARN and revision of a user, group or role.
    fn find_entity(&self, kind: EntityKind, name: &str) -> Option<(String, u64)> {
        let revision = match kind {
            EntityKind::User => self.user(name)?.revision,
            EntityKind::Group => self.group(name)?.revision,
            EntityKind::Role => self.role(name)?.revision,
        };
        Some((self.entity_arn(kind, name), revision))
    }

    /// Returns the ARN of a user, if it exists. An empty name means the root user.
    pub fn user_arn(&self, name: &str) -> Option<String> {
        if name.is_empty() {
            return Some(self.root_arn());
        }
        self.find_entity(EntityKind::User, name).map(|(arn, _)| arn)
    }

    /// Returns the ARN of the user, role or root user whose unique ID is a part of a key.
    fn arn_of_lowercase_id(&self, id: &str) -> Option<String> {
        if id == ROOT_ENTITY {
            return Some(self.root_arn());
        }
        self.name_of_principal(&id.to_ascii_uppercase())
    }
}
