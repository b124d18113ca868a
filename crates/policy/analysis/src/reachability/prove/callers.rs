//! Divides all principals into classes whose members match the same `Principal` elements.

use std::{collections::BTreeSet, sync::Arc};

use tidegate_base::{AccountId, Arn, PARTITIONS};
use tidegate_policy::{PolicyDocument, Principal, PrincipalKind, PrincipalPair, internals::Key};

use crate::{
    reachability::{
        caller::{self, Caller, CallerKind},
        known::Unknowns,
    },
    shared_providers,
    snapshot::ANY_SESSION,
};

/// Maximum number of classes.
const CLASSES_MAX: usize = 10_000;
/// The path of service-linked roles, to which organization policies do not apply.
pub(super) const SERVICE_LINKED_PATH: &str = "/aws-service-role/";

/// Principals of one kind that every `Principal` element treats alike.
#[derive(Clone, Debug)]
pub(crate) struct CallerClass {
    /// A member, and the attributes in which the members differ.
    pub(crate) caller: Caller,
    /// True if all members have the unique ID of `caller`.
    pub(super) has_known_id: bool,
    /// True if the members have a permissions boundary, which affects `NotPrincipal`.
    pub(super) has_boundary: bool,
    /// Names that have classes of their own, so no member has them in an open attribute.
    pub(super) others: Arc<Names>,
}

impl From<Caller> for CallerClass {
    fn from(caller: Caller) -> Self {
        let has_known_id = caller.open < Unknowns::Entity;
        Self { caller, has_known_id, has_boundary: false, others: Arc::default() }
    }
}

impl CallerClass {
    /// Returns `true` if the members have a unique or canonical ID that a policy names.
    pub(crate) fn has_named_id(&self) -> bool {
        self.has_known_id || self.caller.principal.canonical_user_id.is_some()
    }

    /// Returns `true` if anyone can be a member: it is anonymous, a user of a shared identity
    /// provider, or in an account that no policy names.
    pub(crate) fn is_public(&self) -> bool {
        let principal = &self.caller.principal;
        match principal.kind {
            PrincipalKind::Anonymous => true,
            PrincipalKind::Federated => {
                &*principal.arn == "*" || shared_providers::issuer(&principal.arn).is_some()
            }
            _ => self.caller.open == Unknowns::Account && !self.has_named_id(),
        }
    }
}

/// The names by which policies refer to principals.
#[derive(Debug, Default)]
pub(super) struct Names {
    pub(super) accounts: BTreeSet<AccountId>,
    pub(super) arns: BTreeSet<String>,
    /// The unique IDs of users and roles, including the roles of `session_ids`.
    pub(super) ids: BTreeSet<String>,
    /// Role sessions, as `AROA…:name`.
    session_ids: BTreeSet<String>,
    pub(super) services: BTreeSet<String>,
    providers: BTreeSet<String>,
    canonical_ids: BTreeSet<String>,
    partitions: BTreeSet<String>,
}

impl Names {
    fn new(documents: &[&PolicyDocument], accounts: &[AccountId], more: &[PrincipalPair]) -> Self {
        let mut names = Self { accounts: accounts.iter().copied().collect(), ..Self::default() };
        names.partitions.insert("aws".to_owned());
        for (kind, value) in
            caller::principal_entries(documents.iter().copied()).into_iter().chain(more)
        {
            let list = match (&**kind, &**value) {
                ("Federated", _) => &mut names.providers,
                (_, "*") => continue,
                ("Service", _) => &mut names.services,
                ("CanonicalUser", _) => &mut names.canonical_ids,
                (_, id) if id.starts_with('A') => match id.split_once(':') {
                    Some((role, _)) => {
                        names.ids.insert(role.to_owned());
                        &mut names.session_ids
                    }
                    None => &mut names.ids,
                },
                _ => {
                    names.add_accounts(value);
                    names.partitions.extend(value.split(':').nth(1).map(str::to_owned));
                    &mut names.arns
                }
            };
            list.insert(value.to_string());
        }
        let statements = documents.iter().flat_map(|document| document.statements());
        for entry in statements.flat_map(|statement| &statement.conditions) {
            if matches!(Key::new(&entry.key), Key::PrincipalAccount | Key::PrincipalArn) {
                for value in &entry.values {
                    names.add_accounts(value);
                    let partition = value.split(':').nth(1).filter(|p| PARTITIONS.contains(p));
                    names.partitions.extend(partition.map(str::to_owned));
                }
            }
        }
        names
    }

    fn add_accounts(&mut self, text: &str) {
        self.accounts.extend(text.split(':').filter_map(|field| field.parse::<AccountId>().ok()));
    }

    /// Returns the rest of each named ARN that starts with `prefix`.
    fn after(&self, prefix: &str) -> Vec<&str> {
        let arns = self.arns.range(prefix.to_owned()..);
        arns.map_while(|arn| arn.strip_prefix(prefix)).collect()
    }

    /// Returns `name`, extended until no policy uses it.
    fn unused(&self, name: &str) -> String {
        let all = || self.arns.iter().chain(&self.ids).chain(&self.services).chain(&self.providers);
        let mut name = name.to_owned();
        while all().any(|used| used.contains(&name)) {
            name.push('2');
        }
        name
    }
}

/// Returns classes that contain every principal, or `None` if there are too many. Each of
/// `accounts` and of the principals in `more` has classes of its own.
pub(crate) fn all_classes(
    documents: &[&PolicyDocument],
    accounts: &[AccountId],
    more: &[PrincipalPair],
) -> Option<Vec<CallerClass>> {
    let names = Arc::new(Names::new(documents, accounts, more));
    let mut numbers = (0..1_000_000_000_000).rev().filter_map(|n| AccountId::from_u64(n).ok());
    let other_account = numbers.find(|account| !names.accounts.contains(account))?;
    let mut builder = Classes {
        names: &names,
        user: names.unused("some-user"),
        role: names.unused("some-role"),
        user_id: names.unused("AIDASOMEUSER"),
        role_id: names.unused("AROASOMEROLE"),
        all: Vec::new(),
    };

    for partition in &names.partitions {
        for account in names.accounts.iter().chain([&other_account]) {
            builder.add_account(partition, *account)?;
        }
    }

    // An ARN does not determine these attributes, so any class can have each of them.
    for id in &names.ids {
        builder.add_variants(|class| with_id(class, id))?;
    }
    for id in &names.session_ids {
        builder.add_variants(|class| with_session_id(class, id))?;
    }
    for id in &names.canonical_ids {
        builder.add_variants(|class| {
            let mut class = class.clone();
            let previous = class.caller.principal.canonical_user_id.replace(id.as_str().into());
            previous.is_none().then_some(class)
        })?;
    }
    if documents.iter().any(|document| caller::has_not_principal(document)) {
        builder.add_variants(|class| {
            let is_root = class.caller.kind == CallerKind::Root;
            (!is_root).then(|| CallerClass { has_boundary: true, ..class.clone() })
        })?;
    }
    builder.add_accountless()?;
    Some(builder.all)
}

/// Returns the members of `class` that have a unique ID, if its kind can have that ID.
fn with_id(class: &CallerClass, id: &str) -> Option<CallerClass> {
    let mut class = class.clone();
    let principal = &mut class.caller.principal;
    if class.has_known_id || principal.entity_id.get(..4)? != id.get(..4)? {
        return None;
    }
    principal.user_id = principal.user_id.replace(&*principal.entity_id, id).into();
    principal.entity_id = id.into();
    let is_named_session = class.others.session_ids.contains(&*principal.user_id);
    class.caller.name = if is_named_session { Arc::clone(&principal.user_id) } else { id.into() };
    class.has_known_id = true;
    Some(class)
}

/// Returns the members of `class` that are the session `AROA…:name`, if it has that role's ID and
/// an open session name.
fn with_session_id(class: &CallerClass, id: &str) -> Option<CallerClass> {
    let (role_id, session) = id.split_once(':')?;
    if !class.has_known_id || *class.caller.principal.entity_id != *role_id {
        return None;
    }
    let mut class = class.clone();
    let principal = &mut class.caller.principal;
    let arn = format!("{}{session}", principal.arn.strip_suffix(ANY_SESSION)?);
    principal.arn = arn.into();
    principal.user_id = id.into();
    class.caller.kind = CallerKind::RoleSession;
    class.caller.name = id.into();
    Some(class)
}

/// An account in one partition.
#[derive(Clone, Copy)]
struct Home<'a> {
    partition: &'a str,
    account: AccountId,
    /// The attributes that are open for a principal of the account that no policy names.
    unnamed: Unknowns,
}

/// The attributes that are open for a principal whose ARN a policy names.
const NAMED: Unknowns = Unknowns::Attributes;

/// A user or a role.
struct Entity {
    path: String,
    name: String,
    open: Unknowns,
}

impl Home<'_> {
    /// Returns the rest of each named ARN in the account whose resource starts with `prefix`.
    fn named<'n>(self, names: &'n Names, service: &str, prefix: &str) -> Vec<&'n str> {
        names.after(&format!("arn:{}:{service}::{}:{prefix}", self.partition, self.account))
    }

    /// Returns the named users or roles, followed by one called `other` that stands for the rest.
    fn entities(self, names: &Names, prefix: &str, other: &str) -> Vec<Entity> {
        let named = self.named(names, "iam", prefix).into_iter().map(split_name);
        let mut entities: Vec<_> =
            named.map(|(path, name)| Entity { path, name, open: NAMED }).collect();
        entities.push(Entity { path: "/".to_owned(), name: other.to_owned(), open: self.unnamed });
        entities
    }
}

/// The classes found so far, and the names for principals that no policy names.
struct Classes<'a> {
    names: &'a Arc<Names>,
    user: String,
    role: String,
    user_id: String,
    role_id: String,
    all: Vec<CallerClass>,
}

// The methods return `None` once there are too many classes.
impl Classes<'_> {
    fn add(&mut self, kind: CallerKind, principal: Principal, open: Unknowns) -> Option<()> {
        let name = match kind {
            CallerKind::Anonymous => "anonymous".into(),
            CallerKind::Role => Arc::clone(&principal.entity_arn),
            _ => Arc::clone(&principal.arn),
        };
        let caller = Caller { kind, name, principal, open };
        self.all.push(CallerClass { others: Arc::clone(self.names), ..caller.into() });
        (self.all.len() <= CLASSES_MAX).then_some(())
    }

    fn add_variants(
        &mut self,
        variant: impl Fn(&CallerClass) -> Option<CallerClass>,
    ) -> Option<()> {
        let variants: Vec<CallerClass> = self.all.iter().filter_map(variant).collect();
        self.all.extend(variants);
        (self.all.len() <= CLASSES_MAX).then_some(())
    }

    fn add_account(&mut self, partition: &str, account: AccountId) -> Option<()> {
        let is_named = self.names.accounts.contains(&account);
        let unnamed = if is_named { Unknowns::Identity } else { Unknowns::Account };
        let home = Home { partition, account, unnamed };
        self.add_roles(home)?;
        self.add_users(home)?;

        let root = Principal::root(account).in_partition(partition);
        self.add(CallerKind::Root, root, if is_named { NAMED } else { unnamed })
    }

    /// Adds the roles of an account, and their named sessions.
    fn add_roles(&mut self, home: Home<'_>) -> Option<()> {
        let mut roles = home.entities(self.names, "role/", &self.role);
        roles.push(Entity {
            path: SERVICE_LINKED_PATH.to_owned(),
            name: self.role.clone(),
            open: home.unnamed,
        });
        let sessions = home.named(self.names, "sts", "assumed-role/");
        let id = self.role_id.clone();
        let session_of = |path: &str, role: &str, session: &str| {
            Principal::role_session(home.account, path, role, &id, session)
                .in_partition(home.partition)
        };

        for Entity { path, name, open } in &roles {
            self.add(CallerKind::Role, session_of(path, name, ANY_SESSION), *open)?;
            for (role, session) in sessions.iter().filter_map(|text| text.split_once('/')) {
                if *open != NAMED {
                    // A session's ARN omits the path, so it can belong to a role that is not named.
                    let path = format!("{path}{name}/");
                    self.add(CallerKind::RoleSession, session_of(&path, role, session), *open)?;
                } else if role == name {
                    self.add(CallerKind::RoleSession, session_of(path, name, session), NAMED)?;
                }
            }
        }
        Some(())
    }

    /// Adds the users of an account, and the federated sessions that each can create.
    fn add_users(&mut self, home: Home<'_>) -> Option<()> {
        let sessions = home.named(self.names, "sts", "federated-user/");
        let other_session = self.user.clone();
        let id = self.user_id.clone();

        for Entity { path, name, open } in home.entities(self.names, "user/", &self.user) {
            let user = Principal::user(home.account, &path, &name, &id);
            self.add(CallerKind::User, user.in_partition(home.partition), open)?;

            let federated = |session: &str| {
                Principal::federated_user(home.account, &path, &name, &id, session)
                    .in_partition(home.partition)
            };
            for session in &sessions {
                self.add(CallerKind::FederatedUser, federated(session), NAMED)?;
            }
            self.add(CallerKind::FederatedUser, federated(&other_session), home.unnamed)?;
        }
        Some(())
    }

    fn add_accountless(&mut self) -> Option<()> {
        let names = self.names;
        self.add(CallerKind::Anonymous, Principal::anonymous(), Unknowns::Session)?;
        for name in &names.services {
            self.add(CallerKind::Service, Principal::service(name), Unknowns::Session)?;
        }
        let service = Principal::service(&names.unused("any.amazonaws.com"));
        self.add(CallerKind::Service, service, Unknowns::Identity)?;
        for name in names.providers.iter().chain([&names.unused("idp.example.com")]) {
            self.add(CallerKind::Provider, Principal::federated(name), Unknowns::Session)?;
        }
        Some(())
    }
}

/// Splits `a/b/name` into the path `/a/b/` and the name.
fn split_name(text: &str) -> (String, String) {
    match text.rsplit_once('/') {
        Some((path, name)) => (format!("/{path}/"), name.to_owned()),
        None => ("/".to_owned(), text.to_owned()),
    }
}

/// Returns the path and the name in the ARN of a user, role or federated user.
pub(super) fn entity_name(arn: &str) -> Option<(String, String)> {
    Some(split_name(Arn::parse(arn).ok()?.resource().split_once('/')?.1))
}
