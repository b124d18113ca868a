//! Iterates over the users, groups, roles or policies of an account in name order.

use std::sync::LazyLock;

use tidegate_base::UnixMillis;
use tidegate_model::AccountState;
use tidegate_policy::aws_managed::{self, ManagedPolicy};

use crate::{context::PageContext, kind::Kind};

/// The party that maintains an entity. Only policies can be built in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Manager {
    Customer,
    Aws,
    Tidegate,
}

impl Manager {
    pub(super) const ALL: [Self; 3] = [Self::Customer, Self::Aws, Self::Tidegate];

    pub(super) fn parse(scope: &str) -> Self {
        Self::ALL.into_iter().find(|manager| manager.scope() == scope).unwrap_or(Self::Customer)
    }

    /// Returns the manager of the built-in policy with this name.
    pub(super) fn of_built_in(name: &str) -> Self {
        if name.starts_with("Tidegate") { Self::Tidegate } else { Self::Aws }
    }

    /// Returns the value of the `scope` query field.
    pub(super) fn scope(self) -> &'static str {
        match self {
            Self::Customer => "",
            Self::Aws => "aws",
            Self::Tidegate => "tidegate",
        }
    }

    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Customer => "Customer managed",
            Self::Aws => "AWS managed",
            Self::Tidegate => "Tidegate managed",
        }
    }

    /// Returns the manager's built-in policies, ordered by lowercase name.
    fn built_in(self) -> &'static [&'static ManagedPolicy] {
        type Policies = Vec<&'static ManagedPolicy>;
        static SORTED: LazyLock<(Policies, Policies)> = LazyLock::new(|| {
            let mut all: Policies = aws_managed::all().iter().collect();
            all.sort_by_cached_key(|policy| policy.name.to_ascii_lowercase());
            all.into_iter().partition(|policy| Manager::of_built_in(&policy.name) == Manager::Aws)
        });
        match self {
            Self::Customer => &[],
            Self::Aws => &SORTED.0,
            Self::Tidegate => &SORTED.1,
        }
    }
}

/// An entity, limited to the fields that its list operation returns.
pub(super) struct ListEntry<'a> {
    pub(super) name: &'a str,
    pub(super) path: &'a str,
    pub(super) id: &'a str,
    pub(super) created: Option<UnixMillis>,
    is_built_in: bool,
}

impl<'a> ListEntry<'a> {
    fn own(name: &'a str, path: &'a str, id: &'a str, created: u64) -> Self {
        Self { name, path, id, created: Some(UnixMillis(created)), is_built_in: false }
    }

    fn built_in(policy: &'a ManagedPolicy) -> Self {
        let created = UnixMillis::parse(&policy.create_date);
        Self { name: &policy.name, path: &policy.path, id: "", created, is_built_in: true }
    }

    /// Returns whether the name contains the lowercase `text`, ignoring case.
    pub(super) fn contains(&self, text: &str) -> bool {
        self.name.to_ascii_lowercase().contains(text)
    }

    pub(super) fn arn(&self, ctx: &PageContext<'_>, kind: Kind) -> String {
        let resource = format!("{}{}{}", kind.as_str(), self.path, self.name);
        if self.is_built_in {
            format!("arn:{}:iam::aws:{resource}", ctx.viewer.partition)
        } else {
            ctx.arn(&resource)
        }
    }

    /// Returns the name or ARN that identifies the entity in requests.
    pub(super) fn identifier(&self, ctx: &PageContext<'_>, kind: Kind) -> String {
        if kind == Kind::Policy { self.arn(ctx, kind) } else { self.name.to_owned() }
    }
}

/// Returns the entities from the lowercase name `start` on, without visiting earlier ones.
pub(super) fn entries<'a>(
    account: &'a AccountState,
    kind: Kind,
    manager: Manager,
    start: &str,
) -> Box<dyn Iterator<Item = ListEntry<'a>> + Send + 'a> {
    match (kind, manager) {
        (Kind::User, _) => {
            let users = account.users_from(start).map(|user| &user.value);
            Box::new(users.map(|u| ListEntry::own(&u.name, &u.path, &u.id, u.created)))
        }
        (Kind::Group, _) => {
            let groups = account.groups_from(start).map(|group| &group.value);
            Box::new(groups.map(|g| ListEntry::own(&g.name, &g.path, &g.id, g.created)))
        }
        (Kind::Role, _) => {
            let roles = account.roles_from(start).map(|role| &role.value);
            Box::new(roles.map(|r| ListEntry::own(&r.name, &r.path, &r.id, r.created)))
        }
        (Kind::Policy, Manager::Customer) => {
            let policies = account.policies_from(start).map(|policy| &policy.meta);
            Box::new(policies.map(|p| ListEntry::own(&p.name, &p.path, &p.id, p.created)))
        }
        (Kind::Policy, _) => {
            let all = manager.built_in();
            let skipped = all.partition_point(|p| p.name.to_ascii_lowercase().as_str() < start);
            Box::new(all.iter().skip(skipped).map(|policy| ListEntry::built_in(policy)))
        }
    }
}

/// Returns the number of [`entries`] in constant time.
pub(super) fn count(account: &AccountState, kind: Kind, manager: Manager) -> usize {
    match (kind, manager) {
        (Kind::User, _) => account.users().len(),
        (Kind::Group, _) => account.groups().len(),
        (Kind::Role, _) => account.roles().len(),
        (Kind::Policy, Manager::Customer) => account.policies().len(),
        (Kind::Policy, _) => manager.built_in().len(),
    }
}

/// Returns the entities whose names contain `text`. The account's own policies come first.
pub(super) fn find<'a>(
    account: &'a AccountState,
    kind: Kind,
    text: &str,
) -> impl Iterator<Item = ListEntry<'a>> + use<'a> {
    let text = text.to_ascii_lowercase();
    let managers = Manager::ALL
        .into_iter()
        .filter(move |manager| kind == Kind::Policy || *manager == Manager::Customer);
    let all = managers.flat_map(move |manager| entries(account, kind, manager, ""));
    all.filter(move |entry| entry.contains(&text))
}
