//! Credentials that an attacker holds: an entity and the attributes of its session.

use core::{cell::OnceCell, time::Duration};
use std::{collections::BTreeSet, rc::Rc};

use tidegate_base::UnixMillis;
use tidegate_policy::{PolicySet, Principal, SessionContext};

use super::{Account, ActionSet, Entity, Kind, Policy, StepAction};
use crate::escalation::{Limit, NEW_NAME, Step, Tags, call::set_tag, steps::Hints};

/// How credentials were obtained, which determines their condition keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Origin {
    #[default]
    AccessKey,
    Console,
    /// A user's session with MFA.
    Mfa,
    /// A role session from `AssumeRole`.
    Assumed,
    /// A role session that a service created, with session keys of its own.
    Service,
    /// A starting, federated or outside session, which may have any session keys.
    Unknown,
}

/// The attributes of credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Session {
    pub(crate) origin: Origin,
    /// The session's name, if a policy can depend on it. For a renamed user, its new ARN.
    pub(crate) name: Option<String>,
    pub(crate) source_identity: Option<String>,
    pub(crate) tags: Tags,
    /// The tags that later sessions inherit.
    pub(crate) transitive_tags: Tags,
}

impl From<Origin> for Session {
    fn from(origin: Origin) -> Self {
        Self { origin, ..Self::default() }
    }
}

/// An ARN and a session. Changes to the entity do not affect it.
pub(crate) type IdentityKey = (Rc<str>, Rc<Session>);

/// The cached result of a test, with the limit that the test ran into.
pub(crate) type Memo<T> = OnceCell<(Option<Box<T>>, Option<Limit>)>;

/// A caller with its policies at one point of a path.
pub(crate) struct Identity {
    pub(crate) entity: Rc<Entity>,
    pub(crate) session: Rc<Session>,
    pub(crate) principal: Principal,
    /// The identity policies and the boundary.
    pub(crate) policies: PolicySet,
    /// `None` for a caller from outside the input.
    pub(crate) home: Option<Rc<Account>>,
    /// An upper bound on the actions that its own policies allow.
    pub(crate) actions: ActionSet,
    /// The test of the goal.
    pub(crate) end: Memo<Step>,
    /// The test for an administrator with exceptions.
    pub(crate) limited_end: Memo<(Step, BTreeSet<String>)>,
    /// The cached attributes that would help the caller.
    pub(crate) hints: OnceCell<Hints>,
    /// The cached equivalence class for all calls.
    pub(crate) class: OnceCell<Rc<str>>,
    /// The cached equivalence class for changes to permissions.
    pub(crate) editor_class: OnceCell<Rc<str>>,
}

impl Identity {
    /// Creates credentials of a user or role, issued at `now`.
    pub(crate) fn new(
        home: &Rc<Account>,
        entity: Rc<Entity>,
        session: Rc<Session>,
        now: UnixMillis,
    ) -> Self {
        let renamed = match &session.name {
            Some(arn) if entity.kind == Kind::User => Some(entity.renamed(arn)),
            _ => None,
        };
        let named = renamed.as_ref().unwrap_or(&entity);
        let id = &entity.unique_id;
        let mut principal = if entity.kind == Kind::Role {
            let session_name = session.name.as_deref().unwrap_or(NEW_NAME);
            Principal::role_session(home.id, named.path(), named.name(), id, session_name)
        } else {
            Principal::user(home.id, named.path(), named.name(), id)
        };
        principal.organization.clone_from(&home.organization);

        if session.origin != Origin::AccessKey {
            let mut keys = SessionContext::new(now);
            if session.origin == Origin::Mfa {
                keys = keys.with_mfa(Duration::ZERO);
            }
            if let Some(name) = &session.source_identity {
                keys = keys.with_source_identity(name);
            }
            principal = principal.with_session(keys);
        }
        Self::build(entity, session, principal.in_partition(&home.partition), Some(Rc::clone(home)))
    }

    /// Creates a service, a provider's user or a principal of an unknown account.
    pub(crate) fn external(entity: Entity, principal: Principal) -> Rc<Self> {
        Rc::new(Self::build(Rc::new(entity), Rc::new(Origin::Unknown.into()), principal, None))
    }

    /// Returns the same credentials after their entity has changed.
    pub(crate) fn with_entity(&self, entity: Rc<Entity>) -> Rc<Self> {
        let session = Rc::clone(&self.session);
        Rc::new(Self::build(entity, session, self.principal.clone(), self.home.clone()))
    }

    fn build(
        entity: Rc<Entity>,
        session: Rc<Session>,
        principal: Principal,
        home: Option<Rc<Account>>,
    ) -> Self {
        let mut tags = entity.tags.clone();
        for (key, value) in &session.tags {
            set_tag(&mut tags, key, Some(value));
        }
        let principal = principal.with_tags(tags.iter().map(|(k, v)| (k.as_str(), v.as_str())));

        let mut actions = ActionSet::default();
        let mut policies = PolicySet::default();
        for grant in &entity.grants {
            actions.add(&grant.policy.allowed);
            policies.identity.extend(grant.policy.compiled.clone());
        }
        if let Some(boundary) = &entity.boundary {
            actions.retain(&boundary.policy.allowed);
            policies.boundary.clone_from(&boundary.policy.compiled);
        }
        // SCPs do not apply to service-linked roles.
        let scps: &[_] = match &home {
            Some(home) if !principal.service_linked => &home.scps,
            _ => &[],
        };
        for policy in entity.policies().chain(scps) {
            actions.remove(&policy.denied);
        }

        Self {
            entity,
            session,
            principal,
            policies,
            home,
            actions,
            end: OnceCell::new(),
            limited_end: OnceCell::new(),
            hints: OnceCell::new(),
            class: OnceCell::new(),
            editor_class: OnceCell::new(),
        }
    }

    pub(crate) fn key(&self) -> IdentityKey {
        (Rc::clone(&self.entity.arn), Rc::clone(&self.session))
    }

    /// Returns `false` if the caller's own policies never allow the step's action.
    pub(crate) fn may(&self, action: &str) -> bool {
        self.actions.contains(&StepAction::new(action)) != Some(false)
    }

    /// Returns `false` if the caller cannot change anything.
    pub(crate) fn may_write(&self) -> bool {
        self.home.is_some() && self.actions.has_iam_writes()
    }

    /// Returns `true` if a request may be decided differently for another account's resource.
    pub(crate) fn depends_on_owner(&self) -> bool {
        self.home.iter().flat_map(|home| &home.rcps).any(|policy| policy.has_deny)
            || self.binding_policies().any(|policy| policy.tests_owner)
    }

    /// Returns why the caller's permissions are unknown.
    pub(crate) fn problem(&self) -> Option<&String> {
        self.entity.policies().find_map(|policy| policy.problem.as_ref())
    }

    /// Iterates over the identity policies, the boundary and the SCPs.
    pub(crate) fn binding_policies(&self) -> impl Iterator<Item = &Rc<Policy>> {
        self.entity.policies().chain(self.home.iter().flat_map(|home| &home.scps))
    }
}
