//! The entity that a permission is checked on.

use tidegate_policy::Arn;

use crate::{
    AccountState, EntityKind, ResourceKind,
    record::Tag,
    resource::{Resource, holder},
};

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

/// An entity that a call is about, with its own ARN, tags and permissions boundary.
///
/// It can only be made from an entity that was found, or by AWS's rule for one that is not there: a
/// name that differs in case or path from the entity's own never becomes the ARN that is checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    arn: String,
    tags: Vec<Tag>,
    boundary: String,
    /// Users and roles have `iam:ResourceTag/…` besides `aws:ResourceTag/…`.
    iam_tags: bool,
    is_root: bool,
}

impl Subject {
    fn plain(arn: String) -> Self {
        Self { arn, tags: Vec::new(), boundary: String::new(), iam_tags: false, is_root: false }
    }

    /// The account as a whole: `*`, for actions without a resource.
    pub fn everything() -> Self {
        Self::plain("*".to_owned())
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
        Self::plain(format!("arn:{}:iam::{}:{kind}/*", account.partition(), account.id()))
    }

    /// The root user.
    pub fn root(account: &AccountState) -> Self {
        Self { is_root: true, ..Self::plain(account.root_arn()) }
    }

    /// A user by name, without regard to case; an empty name: the root user.
    pub fn user(account: &AccountState, name: &str) -> Self {
        match account.user(name) {
            _ if name.is_empty() => Self::root(account),
            Some(user) => Self {
                arn: account.arn(EntityKind::User, &user.value.path, &user.value.name),
                tags: user.value.tags.clone(),
                boundary: user.value.boundary.clone(),
                iam_tags: true,
                is_root: false,
            },
            None => Self::absent(account, EntityKind::User, "/", name),
        }
    }

    /// A group by name, without regard to case.
    pub fn group(account: &AccountState, name: &str) -> Self {
        match account.group(name) {
            Some(group) => {
                Self::plain(account.arn(EntityKind::Group, &group.value.path, &group.value.name))
            }
            None => Self::absent(account, EntityKind::Group, "/", name),
        }
    }

    /// A role by name, without regard to case.
    pub fn role(account: &AccountState, name: &str) -> Self {
        match account.role(name) {
            Some(role) => Self {
                arn: account.arn(EntityKind::Role, &role.value.path, &role.value.name),
                tags: role.value.tags.clone(),
                boundary: role.value.boundary.clone(),
                iam_tags: true,
                is_root: false,
            },
            None => Self::absent(account, EntityKind::Role, "/", name),
        }
    }

    /// A user, group or role by name.
    pub fn entity(account: &AccountState, kind: EntityKind, name: &str) -> Self {
        match kind {
            EntityKind::User => Self::user(account, name),
            EntityKind::Group => Self::group(account, name),
            EntityKind::Role => Self::role(account, name),
        }
    }

    /// A user, group or role that is not there: about to be made, or named by mistake. An empty path
    /// is `/`.
    pub fn absent(account: &AccountState, kind: EntityKind, path: &str, name: &str) -> Self {
        let path = if path.is_empty() { "/" } else { path };
        Self::plain(account.arn(kind, path, name))
    }

    /// A managed policy that is about to be made.
    pub fn new_policy(account: &AccountState, path: &str, name: &str) -> Self {
        let (partition, id) = (account.partition(), account.id());
        let path = if path.is_empty() { "/" } else { path };
        Self::plain(format!("arn:{partition}:iam::{id}:policy{path}{name}"))
    }

    /// What has exactly this ARN. Where nothing has it the ARN stays as it was given: it names nothing
    /// that the call could touch.
    pub fn named(account: &AccountState, arn: &str) -> Self {
        if let Some(policy) = account.policy(arn) {
            let tags = policy.meta.tags.clone();
            return Self { tags, ..Self::plain(account.policy_arn(&policy.meta)) };
        }
        match account.named(arn) {
            Some((kind, name)) => Self::entity(account, kind, name),
            None => Self::plain(arn.to_owned()),
        }
    }

    /// Like [`Self::named`], and also finds instance profiles, identity providers, MFA devices,
    /// server certificates and instances.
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
            let found = Self::found(account, kind, &account.resource(kind, name)?.value);
            (found.arn == arn).then_some(found)
        };
        KINDS.into_iter().find_map(find).unwrap_or_else(|| Self::named(account, arn))
    }

    /// An instance profile, identity provider, MFA device, certificate and the like by name, without
    /// regard to case. What belongs to a user is checked on the user, and a setting on `*`.
    pub fn resource(account: &AccountState, kind: ResourceKind, name: &str) -> Self {
        if kind.is_held() {
            return Self::user(account, holder(name).0);
        }
        if kind == ResourceKind::LoginProfile {
            return Self::user(account, name);
        }
        match account.resource(kind, name) {
            Some(found) => Self::found(account, kind, &found.value),
            None => Self::plain(kind.arn(account, "", name)),
        }
    }

    /// The same for one that is about to be made.
    pub fn new_resource(account: &AccountState, kind: ResourceKind, new: &Resource) -> Self {
        if kind.is_held() || kind == ResourceKind::LoginProfile {
            return Self::resource(account, kind, &new.name);
        }
        Self::plain(kind.arn(account, &new.path, &new.name))
    }

    fn found(account: &AccountState, kind: ResourceKind, found: &Resource) -> Self {
        let tags = found.tags.clone();
        Self { tags, ..Self::plain(kind.arn(account, &found.path, &found.name)) }
    }

    /// An ARN of another part of the system, which it took from its own records.
    pub fn recorded(arn: &str) -> Self {
        Self::plain(arn.to_owned())
    }

    /// Its ARN.
    pub fn arn(&self) -> &str {
        &self.arn
    }

    /// Its tags.
    pub fn tags(&self) -> &[Tag] {
        &self.tags
    }

    /// The ARN of its permissions boundary; empty: it has none.
    pub fn boundary(&self) -> &str {
        &self.boundary
    }

    pub(super) fn is_root(&self) -> bool {
        self.is_root
    }

    pub(super) fn has_iam_tags(&self) -> bool {
        self.iam_tags
    }
}

impl AccountState {
    /// The user, group or role whose own ARN this is, letter by letter, with its name in lower case.
    pub fn named(&self, arn: &str) -> Option<(EntityKind, &str)> {
        let parsed = Arn::parse(arn).ok()?;
        let (word, path) = parsed.resource().split_once('/')?;
        let name = path.rsplit('/').next()?.to_ascii_lowercase();
        let (kind, found, own) = match word {
            "user" => {
                let (key, user) = self.users.get_key_value(name.as_str())?;
                (EntityKind::User, key, Subject::user(self, &user.value.name))
            }
            "group" => {
                let (key, group) = self.groups.get_key_value(name.as_str())?;
                (EntityKind::Group, key, Subject::group(self, &group.value.name))
            }
            "role" => {
                let (key, role) = self.roles.get_key_value(name.as_str())?;
                (EntityKind::Role, key, Subject::role(self, &role.value.name))
            }
            _ => return None,
        };
        (own.arn == arn).then_some((kind, &**found))
    }
}
