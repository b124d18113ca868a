//! The resource that a permission is checked against.

use tidegate_policy::TagKeyCase;

use crate::{
    AccountState, EntityKind, ResourceKind,
    record::{
        Tag,
        resource::{Resource, credentials::split_owned_name},
    },
};

/// The resource types on which tag keys that differ only in case are different tags.
const DISTINCT_TAG_KEY_TYPES: [&str; 6] =
    ["instance-profile", "mfa", "oidc-provider", "policy", "saml-provider", "server-certificate"];

/// All objects of one type in an account: the resource of a list operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Collection {
    /// `user/*`.
    Users,
    /// `group/*`.
    Groups,
    /// `role/*`.
    Roles,
    /// `policy/*`.
    Policies,
    /// `instance-profile/*`.
    InstanceProfiles,
}

/// The resource that a request acts on, with its canonical ARN, tags and permissions boundary.
///
/// It is built either from the stored entity or by AWS's rule for entities that do not exist. A
/// caller therefore cannot change the checked ARN by using a different case or path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TargetResource {
    arn: String,
    tags: Vec<Tag>,
    boundary: String,
    /// Users and roles have `iam:ResourceTag/*` keys in addition to `aws:ResourceTag/*`.
    has_iam_tags: bool,
    is_root: bool,
}

impl TargetResource {
    fn untagged(arn: String) -> Self {
        Self { arn, tags: Vec::new(), boundary: String::new(), has_iam_tags: false, is_root: false }
    }

    /// Sets the tags of a resource that is not stored in an account.
    #[must_use]
    pub fn with_tags(self, tags: &[Tag]) -> Self {
        Self { tags: tags.to_vec(), ..self }
    }

    /// Returns `*`, the target of actions that have no resource.
    pub fn wildcard() -> Self {
        Self::untagged("*".to_owned())
    }

    /// Returns the wildcard ARN of a collection, on which list operations are authorized.
    pub fn all(account: &AccountState, collection: Collection) -> Self {
        let kind = match collection {
            Collection::Users => "user",
            Collection::Groups => "group",
            Collection::Roles => "role",
            Collection::Policies => "policy",
            Collection::InstanceProfiles => "instance-profile",
        };
        Self::untagged(format!("arn:{}:iam::{}:{kind}/*", account.partition(), account.id()))
    }

    /// Returns the root user.
    pub fn root(account: &AccountState) -> Self {
        Self { is_root: true, ..Self::untagged(account.root_arn()) }
    }

    /// Looks up a user by name, ignoring case. An empty name means the root user.
    pub fn user(account: &AccountState, name: &str) -> Self {
        match account.user(name) {
            _ if name.is_empty() => Self::root(account),
            Some(user) => Self {
                arn: account.arn(EntityKind::User, &user.value.path, &user.value.name),
                tags: user.value.tags.clone(),
                boundary: user.value.boundary.clone(),
                has_iam_tags: true,
                is_root: false,
            },
            None => Self::absent(account, EntityKind::User, "/", name),
        }
    }

    /// Looks up an IAM group by name, ignoring case.
    pub fn group(account: &AccountState, name: &str) -> Self {
        Self::untagged(account.entity_arn(EntityKind::Group, name))
    }

    /// Looks up a role by name, ignoring case.
    pub fn role(account: &AccountState, name: &str) -> Self {
        match account.role(name) {
            Some(role) => Self {
                arn: account.arn(EntityKind::Role, &role.value.path, &role.value.name),
                tags: role.value.tags.clone(),
                boundary: role.value.boundary.clone(),
                has_iam_tags: true,
                is_root: false,
            },
            None => Self::absent(account, EntityKind::Role, "/", name),
        }
    }

    /// Looks up a user, group or role by name, ignoring case.
    pub fn entity(account: &AccountState, kind: EntityKind, name: &str) -> Self {
        match kind {
            EntityKind::User => Self::user(account, name),
            EntityKind::Group => Self::group(account, name),
            EntityKind::Role => Self::role(account, name),
        }
    }

    /// Returns the target for a user, group or role that does not exist, such as one being created.
    /// An empty path means `/`.
    pub fn absent(account: &AccountState, kind: EntityKind, path: &str, name: &str) -> Self {
        let path = if path.is_empty() { "/" } else { path };
        Self::untagged(account.arn(kind, path, name))
    }

    /// Returns the target for a managed policy that is being created.
    pub fn new_policy(account: &AccountState, path: &str, name: &str) -> Self {
        let (partition, id) = (account.partition(), account.id());
        let path = if path.is_empty() { "/" } else { path };
        Self::untagged(format!("arn:{partition}:iam::{id}:policy{path}{name}"))
    }

    /// Looks up the user, group, role or managed policy with exactly this ARN.
    ///
    /// If there is none, the ARN is used as given. That is safe because it identifies nothing that
    /// the request could affect.
    pub fn entity_by_arn(account: &AccountState, arn: &str) -> Self {
        if let Some(policy) = account.policy(arn) {
            let tags = policy.meta.tags.clone();
            return Self { tags, ..Self::untagged(account.policy_arn(&policy.meta)) };
        }
        match account.find_entity_by_arn(arn) {
            Some((kind, name)) => Self::entity(account, kind, name),
            None => Self::untagged(arn.to_owned()),
        }
    }

    /// Like [`Self::entity_by_arn`], but also finds instance profiles, identity providers, MFA
    /// devices, server certificates and instances.
    pub fn by_arn(account: &AccountState, arn: &str) -> Self {
        const KINDS: [ResourceKind; 6] = [
            ResourceKind::InstanceProfile,
            ResourceKind::OidcProvider,
            ResourceKind::SamlProvider,
            ResourceKind::MfaDevice,
            ResourceKind::ServerCertificate,
            ResourceKind::Instance,
        ];
        let find = |kind| {
            // An OIDC provider's name is a URL, and an MFA device's name includes its path.
            let has_slashes = matches!(kind, ResourceKind::OidcProvider | ResourceKind::MfaDevice);
            let (_, name) = if has_slashes { arn.split_once('/') } else { arn.rsplit_once('/') }?;
            let found = Self::from_resource(account, kind, &account.resource(kind, name)?.value);
            (found.arn == arn).then_some(found)
        };
        KINDS.into_iter().find_map(find).unwrap_or_else(|| Self::entity_by_arn(account, arn))
    }

    /// Looks up any other resource by name, ignoring case. The target of a user's credential is the
    /// user, and that of an account setting is `*`.
    pub fn resource(account: &AccountState, kind: ResourceKind, name: &str) -> Self {
        if kind.is_user_owned() {
            return Self::user(account, split_owned_name(name).0);
        }
        if kind == ResourceKind::LoginProfile {
            return Self::user(account, name);
        }
        match account.resource(kind, name) {
            Some(found) => Self::from_resource(account, kind, &found.value),
            None => Self::untagged(kind.arn(account, "", name)),
        }
    }

    /// Like [`Self::resource`], for a resource that is being created.
    pub fn new_resource(account: &AccountState, kind: ResourceKind, new: &Resource) -> Self {
        if kind.is_user_owned() || kind == ResourceKind::LoginProfile {
            return Self::resource(account, kind, &new.name);
        }
        Self::untagged(kind.arn(account, &new.path, &new.name))
    }

    fn from_resource(account: &AccountState, kind: ResourceKind, found: &Resource) -> Self {
        let tags = found.tags.clone();
        Self { tags, ..Self::untagged(kind.arn(account, &found.path, &found.name)) }
    }

    /// Wraps an ARN that comes from Tidegate's own records and is therefore already canonical.
    pub fn from_trusted_arn(arn: &str) -> Self {
        Self::untagged(arn.to_owned())
    }

    /// Returns the canonical ARN.
    pub fn arn(&self) -> &str {
        &self.arn
    }

    /// Returns the resource's tags.
    pub fn tags(&self) -> &[Tag] {
        &self.tags
    }

    /// Returns the ARN of the permissions boundary, or an empty string if there is none.
    pub fn boundary(&self) -> &str {
        &self.boundary
    }

    /// Returns how the resource treats tag keys. Its ARN decides, because it may not exist yet.
    pub(super) fn tag_key_case(&self) -> TagKeyCase {
        let resource_type = self.arn.split([':', '/']).nth(5).unwrap_or_default();
        if DISTINCT_TAG_KEY_TYPES.contains(&resource_type) {
            TagKeyCase::Distinct
        } else {
            TagKeyCase::Ignored
        }
    }

    pub(super) fn is_root(&self) -> bool {
        self.is_root
    }

    pub(super) fn has_iam_tags(&self) -> bool {
        self.has_iam_tags
    }
}
