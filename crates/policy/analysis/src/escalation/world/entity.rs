//! Immutable IAM entities, and the effect that each change has on them.

use std::rc::Rc;

use tidegate_base::AccountId;
use tidegate_policy::iam_arn;

use super::Policy;
use crate::{escalation::Tags, snapshot::UserFacts};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    User,
    Role,
    Group,
    Policy,
    /// An identity provider, an MFA device, a service or a principal of an unknown account.
    Other,
}

impl Kind {
    /// Returns the action for this kind of entity, such as `iam:PutRolePolicy`.
    pub(crate) fn action(self, verb: &str, object: &str) -> String {
        format!("iam:{verb}{self:?}{object}")
    }

    /// Returns the part of an ARN between the account and the path.
    pub(crate) fn infix(self) -> &'static str {
        match self {
            Self::User => ":user/",
            Self::Role => ":role/",
            Self::Group => ":group/",
            Self::Policy => ":policy/",
            Self::Other => ":mfa/",
        }
    }
}

/// A policy in effect for an entity.
#[derive(Clone)]
pub(crate) struct Grant {
    /// The ARN of the entity, or of its group that has the policy.
    pub(crate) owner: Rc<str>,
    /// The name of an inline policy, or the ARN of a managed one.
    pub(crate) name: Rc<str>,
    pub(crate) policy: Rc<Policy>,
}

impl Grant {
    pub(crate) fn new(owner: &Entity, name: &str, policy: Rc<Policy>) -> Self {
        Self { owner: Rc::clone(&owner.arn), name: name.into(), policy }
    }

    pub(crate) fn is_inline(&self) -> bool {
        !self.name.starts_with("arn:")
    }

    fn is_same_slot(&self, other: &Self) -> bool {
        self.owner == other.owner && self.name == other.name
    }
}

/// An entity with everything that decisions read, so that it can be changed in isolation.
#[derive(Clone)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(crate) struct Entity {
    pub(crate) kind: Kind,
    pub(crate) account: AccountId,
    pub(crate) arn: Rc<str>,
    pub(crate) unique_id: String,
    pub(crate) tags: Tags,
    /// The identity policies, including those of its groups.
    pub(crate) grants: Vec<Grant>,
    /// The ARNs of a user's groups.
    pub(crate) groups: Vec<Rc<str>>,
    pub(crate) boundary: Option<Grant>,
    pub(crate) trust: Option<Rc<Policy>>,
    /// A managed policy's versions with their IDs, starting with the default.
    pub(crate) versions: Vec<(String, Rc<Policy>)>,
    /// `None` if a user's credentials are unknown.
    pub(crate) credentials: Option<UserFacts>,
    pub(crate) has_instance_profile: bool,
    pub(crate) is_disabled: bool,
    /// Whether the input lists the entity without its unique ID.
    pub(crate) has_unknown_id: bool,
    /// Whether it is as in the input. Results for such entities are shared between searches.
    pub(crate) is_original: bool,
}

impl Entity {
    pub(crate) fn new(kind: Kind, account: AccountId, arn: &str) -> Self {
        Self {
            kind,
            account,
            arn: arn.into(),
            unique_id: if kind == Kind::Role { "AROAUNKNOWN" } else { "AIDAUNKNOWN" }.to_owned(),
            tags: Tags::new(),
            grants: Vec::new(),
            groups: Vec::new(),
            boundary: None,
            trust: None,
            versions: Vec::new(),
            credentials: Some(UserFacts::default()),
            has_instance_profile: false,
            is_disabled: false,
            has_unknown_id: false,
            is_original: false,
        }
    }

    /// Returns a copy with another ARN.
    pub(crate) fn renamed(&self, arn: &str) -> Self {
        Self { arn: arn.into(), is_original: false, ..self.clone() }
    }

    pub(crate) fn name(&self) -> &str {
        iam_arn::name(&self.arn)
    }

    pub(crate) fn path(&self) -> &str {
        let slashes = self.arn.find('/').zip(self.arn.rfind('/'));
        slashes.and_then(|(first, last)| self.arn.get(first..=last)).unwrap_or("/")
    }

    pub(crate) fn tag(&self, key: &str) -> Option<&String> {
        self.tags.iter().find(|(own, _)| own.eq_ignore_ascii_case(key)).map(|(_, value)| value)
    }

    pub(crate) fn is_service_linked(&self) -> bool {
        self.kind == Kind::Role && self.path().starts_with("/aws-service-role/")
    }

    /// Returns `true` for a role that only AWS can modify.
    pub(crate) fn is_protected(&self) -> bool {
        self.is_service_linked()
            || self.kind == Kind::Role && self.path().starts_with("/aws-reserved/")
    }

    pub(crate) fn has_new_trust(&self) -> bool {
        self.trust.as_ref().is_some_and(|trust| trust.is_new)
    }

    pub(crate) fn boundary_arn(&self) -> Option<&str> {
        self.boundary.as_ref().map(|boundary| &*boundary.name)
    }

    /// Iterates over the identity policies and the boundary.
    pub(crate) fn policies(&self) -> impl Iterator<Item = &Rc<Policy>> {
        self.grants.iter().chain(&self.boundary).map(|grant| &grant.policy)
    }

    /// Returns `true` if another `Allow` cannot help, even after leaving the groups that deny.
    pub(crate) fn has_every_allow(&self) -> bool {
        let denies = |owner| self.grants.iter().any(|g| g.policy.has_deny && g.owner == owner);
        let mut unrestricted = self.grants.iter().filter(|grant| grant.policy.is_unrestricted);
        unrestricted.any(|grant| grant.owner == self.arn || !denies(Rc::clone(&grant.owner)))
    }

    /// Returns `true` if conditions cannot distinguish two forms of an entity.
    pub(crate) fn has_same_attributes(&self, other: &Self) -> bool {
        self.tags == other.tags && self.boundary_arn() == other.boundary_arn()
    }

    /// Returns `true` if this form of an entity is at least as useful to an attacker as `other`.
    pub(crate) fn dominates(&self, other: &Self) -> bool {
        let is_same = |a: &Grant, b: &Grant| Rc::ptr_eq(&a.policy, &b.policy);
        let has = |entity: &Self, grant: &Grant| {
            entity.grants.iter().any(|own| is_same(own, grant) && own.is_same_slot(grant))
        };
        let has_as_wide_boundary = || match (&self.boundary, &other.boundary) {
            (Some(own), Some(its)) => own.policy.is_unrestricted || is_same(own, its),
            _ => true,
        };
        let denies_no_more =
            || self.grants.iter().all(|grant| !grant.policy.has_deny || has(other, grant));
        let allows_no_less = || {
            self.has_every_allow()
                || other.grants.iter().all(|grant| has(self, grant))
                    && other.groups.iter().all(|group| self.groups.contains(group))
        };
        self.has_same_attributes(other)
            && has_as_wide_boundary()
            && denies_no_more()
            && allows_no_less()
    }
}

/// A modification of the entity with the given ARN, or of the owner of the grant.
#[derive(Clone)]
pub(crate) enum Change {
    Grant(Grant),
    Revoke(Grant),
    /// Makes a new or stored version the default.
    Version(Rc<str>, (String, Rc<Policy>)),
    Join(Rc<str>, Rc<Entity>),
    Leave(Rc<str>, Rc<str>),
    Boundary(Rc<str>, Option<Grant>),
    /// Replaces all tags.
    Tags(Rc<str>, Tags),
    Trust(Rc<str>, Rc<Policy>),
    Credentials(Rc<str>, UserFacts),
}

impl Change {
    fn affects(&self, entity: &Entity) -> bool {
        match self {
            Self::Grant(Grant { owner, .. }) | Self::Revoke(Grant { owner, .. }) => {
                entity.arn == *owner || entity.groups.contains(owner)
            }
            Self::Version(arn, _) => {
                let mut grants = entity.grants.iter().chain(&entity.boundary);
                entity.arn == *arn || grants.any(|grant| grant.name == *arn)
            }
            Self::Join(arn, _)
            | Self::Leave(arn, _)
            | Self::Boundary(arn, _)
            | Self::Tags(arn, _)
            | Self::Trust(arn, _)
            | Self::Credentials(arn, _) => entity.arn == *arn,
        }
    }

    /// Returns `entity` after the change, or `None` if the change does not affect it.
    pub(crate) fn apply(&self, entity: &Entity) -> Option<Rc<Entity>> {
        if !self.affects(entity) {
            return None;
        }
        let mut entity = entity.clone();
        entity.is_original = false;
        match self {
            Self::Grant(grant) => {
                entity.grants.retain(|own| !own.is_same_slot(grant));
                entity.grants.push(grant.clone());
            }
            Self::Revoke(grant) => entity.grants.retain(|own| !own.is_same_slot(grant)),
            Self::Version(_, version) if entity.kind == Kind::Policy => {
                entity.versions.retain(|(id, _)| *id != version.0);
                entity.versions.insert(0, version.clone());
            }
            Self::Version(arn, (_, policy)) => {
                let grants = entity.grants.iter_mut().chain(&mut entity.boundary);
                for grant in grants.filter(|grant| grant.name == *arn) {
                    grant.policy = Rc::clone(policy);
                }
            }
            Self::Join(_, group) => {
                entity.groups.push(Rc::clone(&group.arn));
                entity.grants.extend(group.grants.iter().cloned());
            }
            Self::Leave(_, group) => {
                entity.groups.retain(|own| own != group);
                entity.grants.retain(|own| own.owner != *group);
            }
            Self::Boundary(_, boundary) => entity.boundary.clone_from(boundary),
            Self::Tags(_, tags) => entity.tags.clone_from(tags),
            Self::Trust(_, policy) => entity.trust = Some(Rc::clone(policy)),
            Self::Credentials(_, facts) => entity.credentials = Some(*facts),
        }
        Some(Rc::new(entity))
    }
}
