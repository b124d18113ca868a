//! The compiled input, with the indexes that keep a search from scanning it.

use core::{cell::OnceCell, ops::Bound};
use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
};

use tidegate_base::AccountId;
use tidegate_policy::{
    Organization, Principal, global_keys, iam_arn,
    internals::{Key, literal_head},
};

use super::{Entity, Kind, Policy, PolicyStatement, Workloads, load::Loader};
use crate::{
    escalation::services::{is_federated, passing_actions, service_steps},
    reachability::caller::{has_not_principal, principal_entries},
    snapshot::{PolicyLevels, Snapshot},
    used_keys,
};

/// A compiled account.
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(crate) struct Account {
    pub(crate) id: AccountId,
    pub(crate) partition: String,
    pub(crate) organization: Option<Arc<Organization>>,
    pub(crate) service_control: PolicyLevels,
    pub(crate) resource_control: PolicyLevels,
    /// The policies of all levels.
    pub(crate) scps: Vec<Rc<Policy>>,
    pub(crate) rcps: Vec<Rc<Policy>>,
    /// Whether the input has the account's [`crate::snapshot::Facts`].
    pub(crate) is_live: bool,
    pub(crate) is_management: bool,
    pub(crate) is_operator: bool,
    pub(crate) is_iam_delegate: bool,
    /// The users, roles, groups, managed policies and known providers, by ARN.
    pub(crate) entities: BTreeMap<Rc<str>, Rc<Entity>>,
    /// The same, by kind and lowercase name.
    pub(super) by_name: BTreeMap<(Kind, String), Rc<Entity>>,
    pub(crate) workloads: Workloads,
    /// The cached sample of the actions that the SCPs leave open.
    pub(crate) open_actions: OnceCell<Vec<String>>,
}

impl Account {
    /// Returns the ARN for a path and name, such as `team/ada`.
    pub(crate) fn arn(&self, kind: Kind, name: &str) -> String {
        format!("arn:{}:iam::{}{}{name}", self.partition, self.id, kind.infix())
    }

    /// Iterates over the SCPs and RCPs.
    pub(crate) fn guardrails(&self) -> impl Iterator<Item = &Rc<Policy>> {
        self.scps.iter().chain(&self.rcps)
    }

    pub(crate) fn named(&self, kind: Kind, name: &str) -> Option<&Rc<Entity>> {
        self.by_name.get(&(kind, name.to_ascii_lowercase()))
    }

    /// Returns `true` if the account can act in the organization's members without their trust.
    pub(crate) fn governs_members(&self) -> bool {
        // AWS also creates this role in a delegated administrator for stack sets.
        let role = "AWSServiceRoleForCloudFormationStackSetsOrgAdmin";
        self.is_management || self.named(Kind::Role, role).is_some()
    }

    /// Returns a superset of the account's own entities of one kind that match `pattern`.
    pub(crate) fn candidates(&self, kind: Kind, pattern: &str) -> Vec<&Rc<Entity>> {
        if let Some((_, name)) = pattern.rsplit_once('/')
            && !name.contains(['*', '?'])
        {
            return self.named(kind, name).into_iter().collect();
        }
        let rest = pattern.split_once(kind.infix()).map_or("", |(_, rest)| rest);
        if rest.is_empty() && !is_possible_prefix(pattern, &self.arn(kind, "")) {
            return Vec::new();
        }
        let prefix = self.arn(kind, literal_head(rest));
        let from = self.entities.range::<str, _>((Bound::Included(&*prefix), Bound::Unbounded));
        from.take_while(|(arn, _)| arn.starts_with(&prefix)).map(|(_, entity)| entity).collect()
    }
}

/// Returns `false` if no match of `pattern` can start with `prefix`.
fn is_possible_prefix(pattern: &str, prefix: &str) -> bool {
    let head = literal_head(pattern);
    head.starts_with(prefix) || prefix.starts_with(head)
}

/// All compiled accounts.
#[derive(Default)]
pub(crate) struct Accounts {
    pub(crate) by_id: BTreeMap<AccountId, Rc<Account>>,
    /// Roles by the [`trust_key`] of each principal that their trust policies name.
    trusting: BTreeMap<String, Vec<Rc<Entity>>>,
    /// The roles whose trust policies test attributes of the caller that an attacker may choose.
    pub(crate) selective_roles: Vec<Rc<Entity>>,
    /// The patterns that trust policies, SCPs and RCPs compare `aws:PrincipalArn` with.
    pub(crate) principal_patterns: BTreeSet<String>,
    /// The identity providers that trust policies name.
    pub(crate) providers: BTreeSet<String>,
    /// The prefixes of the actions that can pass some role to a service, with `*` for any.
    pub(crate) passing_prefixes: BTreeSet<String>,
    /// The values that entities have for each lowercase tag key.
    pub(crate) tag_values: BTreeMap<String, BTreeSet<String>>,
}

impl Accounts {
    /// Compiles the input. Once `should_continue` returns `false`, policies are left unreadable.
    pub(crate) fn new(input: &Snapshot, should_continue: &dyn Fn() -> bool) -> Self {
        let mut all = Self::default();
        let mut loader = Loader::new(should_continue);
        for account in input.accounts.values().filter(|a| !input.unread.contains_key(&a.id)) {
            let account = loader.account(account);
            for entity in account.entities.values() {
                all.index_trust(entity);
            }
            for policy in account.guardrails() {
                all.index_patterns(policy);
            }
            for (key, value) in account.entities.values().flat_map(|entity| &entity.tags) {
                all.tag_values.entry(key.to_ascii_lowercase()).or_default().insert(value.clone());
            }
            all.by_id.insert(account.id, Rc::new(account));
        }
        all
    }

    fn index_trust(&mut self, role: &Rc<Entity>) {
        let Some(trust) = &role.trust else { return };
        if role.is_service_linked() {
            return;
        }

        let entries = principal_entries(&trust.document);
        let providers = entries.iter().filter(|(kind, _)| &**kind == "Federated");
        self.providers.extend(providers.map(|(_, name)| name.to_string()));
        for pattern in trust.services().flat_map(passing_actions) {
            self.passing_prefixes.extend(pattern.split(':').next().map(str::to_owned));
        }

        let mut keys: BTreeSet<String> = entries.iter().map(|(_, name)| trust_key(name)).collect();
        if trust.document.iter().any(has_not_principal) {
            keys.insert("*".to_owned());
        }
        if trust.may_trust_any_service() {
            let services: BTreeSet<_> = service_steps().iter().map(|step| &step.service).collect();
            keys.extend(services.into_iter().filter(|name| !is_federated(name)).cloned());
            self.passing_prefixes.insert("*".to_owned());
        }
        for key in keys {
            self.trusting.entry(key).or_default().push(Rc::clone(role));
        }

        let is_chosen = |key: &Key| match key {
            Key::Session(name) => global_keys::is(name, global_keys::SOURCE_IDENTITY),
            key => matches!(key, Key::PrincipalTag(_) | Key::UserId),
        };
        if trust.compiled.iter().flat_map(used_keys::keys).any(is_chosen) {
            self.selective_roles.push(Rc::clone(role));
        }
        self.index_patterns(trust);
    }

    fn index_patterns(&mut self, policy: &Policy) {
        for (condition, entry) in policy.statements().flat_map(PolicyStatement::conditions) {
            if condition.key == Key::PrincipalArn {
                self.principal_patterns.extend(entry.values.iter().map(ToString::to_string));
            }
        }
    }

    /// Returns the roles whose trust policies may name an ARN, ID, service or provider, or `*`.
    pub(crate) fn trusting(&self, name: &str) -> &[Rc<Entity>] {
        self.trusting.get(&trust_key(name)).map_or(&[], Vec::as_slice)
    }

    /// Returns the roles whose trust policies may name `principal` or one of its sessions.
    pub(crate) fn naming(&self, principal: &Principal) -> impl Iterator<Item = &Rc<Entity>> {
        self.trusting(&principal.entity_arn).iter().chain(self.trusting(&principal.entity_id))
    }

    /// Returns the accounts to which a chain of trust policies leads from `start`.
    pub(crate) fn reachable_from(&self, start: AccountId) -> BTreeSet<AccountId> {
        let mut reached = BTreeSet::from([start]);
        let mut pending = vec![start];
        while let Some(account) = pending.pop().and_then(|id| self.by_id.get(&id)) {
            let id = account.id.as_str();
            let named = self.trusting.range(id.to_owned()..);
            let named = named.take_while(|(key, _)| key.starts_with(id)).flat_map(|(_, r)| r);
            let by_id = account.entities.values().flat_map(|e| self.trusting(&e.unique_id));
            let roles = named.chain(by_id).chain(self.trusting("*"));
            pending.extend(roles.map(|role| role.account).filter(|id| reached.insert(*id)));
        }
        reached
    }

    pub(crate) fn entities(&self) -> impl Iterator<Item = &Rc<Entity>> {
        self.by_id.values().flat_map(|account| account.entities.values())
    }
}

/// Returns the same key for an account's ID and ARN, and for a role and its sessions.
fn trust_key(name: &str) -> String {
    let Some(account) = AccountId::digits_in_arn(name) else {
        return name.split(':').next().unwrap_or_default().to_owned();
    };
    let mut segments = name.split('/').skip(1);
    let entity =
        if iam_arn::has_type(name, "assumed-role") { segments.next() } else { segments.last() };
    entity.map_or_else(|| account.to_owned(), |entity| format!("{account}/{entity}"))
}
