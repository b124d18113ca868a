//! Selects the callers and resources of a comparison.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    glob::Glob,
    reachability::{
        caller::{self, Caller, CallerKind},
        dimension::example,
        documents::{DocumentCache, policies},
        known::Unknowns,
        references::listed_values,
        who_can::allow_all_policy,
    },
    snapshot::{ANY_SESSION, Member},
};
use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::{
    CompiledPolicy, ConditionEntry, PolicyDocument, PolicyKind, PolicySet, Principal,
    PrincipalKind, PrincipalPair, catalog::ServiceDefinitions, internals::Key,
};

/// The principals that a comparison covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// Those in [`CompareScope::callers`].
    Listed,
    /// Any principal with this ARN or name.
    Arn(Arc<str>),
    /// Every principal, except for the users and roles with these ARNs or unique IDs, and their
    /// sessions.
    AllExcept(Arc<BTreeSet<Arc<str>>>),
}

impl Coverage {
    /// Returns `true` if the callers of a scope are only some of the covered ARNs.
    pub(super) fn is_open(&self) -> bool {
        matches!(self, Self::AllExcept(_))
    }

    pub(super) fn includes(&self, principal: &Principal) -> bool {
        match self {
            Self::Listed => true,
            Self::Arn(arn) => principal.arn == *arn,
            Self::AllExcept(names) => {
                // The ARN of a session omits the path of its role.
                let role = principal.arn.rsplit_once('/').map_or("", |(role, _)| role);
                let sessions = format!("{role}/{ANY_SESSION}");
                let own: [&str; 3] = [&principal.entity_arn, &principal.entity_id, &sessions];
                !own.iter().any(|name| names.contains(*name))
            }
        }
    }
}

/// The callers and resources that a comparison covers.
#[derive(Clone, Debug)]
pub struct CompareScope {
    pub callers: Vec<Caller>,
    /// Unless this is [`Coverage::Listed`], `callers` are only used as examples.
    pub coverage: Coverage,
    /// The account that owns the resources. `None` means any account, without the cross-account
    /// rules.
    pub owner: Option<AccountId>,
    /// Requires an allow in the resource policy, as for a KMS key.
    pub policy_must_allow: bool,
    /// Restricts the comparison to one resource.
    pub resource: Option<String>,
    /// Restricts the comparison to one service's actions, by lowercase prefix.
    pub service: Option<&'static str>,
    /// The account's own services, whose actions and resource types appear in differences.
    pub services: ServiceDefinitions,
}

impl CompareScope {
    /// Creates a scope for one principal. Only its session stays symbolic.
    pub fn for_principal(principal: Principal) -> Self {
        let name = Arc::clone(&principal.arn);
        Self::for_caller(Caller {
            kind: CallerKind::User,
            name,
            principal,
            open: Unknowns::Session,
        })
    }

    /// Creates a scope for the principals with the ARN of `principal`. An ARN says nothing about
    /// tags, the organization, unique and canonical IDs, a permissions boundary, the path of a
    /// session's role, or the user that created a federated session.
    pub fn for_arn(principal: Principal) -> Self {
        let coverage = Coverage::Arn(Arc::clone(&principal.arn));
        Self { coverage, ..Self::for_caller(representative(principal, CallerKind::User)) }
    }

    /// Returns the principals that a proof must tell apart from all others, even if no `Principal`
    /// element names them.
    pub(super) fn names(&self, documents: &DocumentCache) -> Vec<PrincipalPair> {
        match &self.coverage {
            Coverage::Listed => Vec::new(),
            Coverage::Arn(arn) => {
                let kind = match self.callers.first().map(|caller| caller.principal.kind) {
                    Some(PrincipalKind::Service) => "Service",
                    Some(PrincipalKind::Federated) => "Federated",
                    _ => "AWS",
                };
                vec![(kind.into(), (**arn).into())]
            }
            Coverage::AllExcept(names) => {
                // A value can continue after the name, with a wildcard or a session name.
                let values: Vec<&str> =
                    documents.all().into_iter().flat_map(listed_values).collect();
                let is_mentioned = |name: &str| {
                    !name.ends_with(ANY_SESSION)
                        && values.iter().any(|value| value.starts_with(name))
                };
                let mentioned = names.iter().filter(|name| is_mentioned(name));
                mentioned.map(|name| ("AWS".into(), (**name).into())).collect()
            }
        }
    }

    /// Leaves out the principals with these names, as described at [`Coverage::AllExcept`].
    pub(super) fn except(mut self, names: &Arc<BTreeSet<Arc<str>>>) -> Self {
        self.coverage = Coverage::AllExcept(Arc::clone(names));
        self.callers.retain(|caller| self.coverage.includes(&caller.principal));
        self
    }

    /// Creates a scope for an account member. A role covers any session name.
    pub fn for_member(member: &Member) -> Self {
        Self::for_caller(Caller::from_member(member))
    }

    fn new(callers: Vec<Caller>, owner: Option<AccountId>) -> Self {
        Self {
            callers,
            coverage: Coverage::Listed,
            owner,
            policy_must_allow: false,
            resource: None,
            service: None,
            services: ServiceDefinitions::default(),
        }
    }

    fn for_caller(caller: Caller) -> Self {
        Self::new(vec![caller], None)
    }

    /// Creates a scope for every principal. A resource policy is judged alone: it must allow a
    /// request even in its own account.
    ///
    /// `owner` is the account that owns the resources, if it is known.
    pub fn all_callers(old: &PolicySet, new: &PolicySet, owner: Option<AccountId>) -> Self {
        Self {
            coverage: Coverage::AllExcept(Arc::default()),
            policy_must_allow: old.resource.is_some() || new.resource.is_some(),
            ..Self::new(Self::representatives(old, new, owner), owner)
        }
    }

    /// Returns one caller for each account, user, role, session, service and provider that the
    /// policies name in a principal or a condition, plus callers that they do not name.
    fn representatives(old: &PolicySet, new: &PolicySet, owner: Option<AccountId>) -> Vec<Caller> {
        let documents = DocumentCache::new(&[old, new]);
        let all = policies(old).chain(policies(new));
        let documents: Vec<&PolicyDocument> =
            all.filter_map(|policy| documents.get(policy)).collect();
        let Some(unmentioned) =
            caller::unmentioned_account(documents.iter().copied(), owner.as_slice())
        else {
            return Vec::new();
        };
        let has_resource_policy = old.resource.is_some() || new.resource.is_some();
        let home = if has_resource_policy { owner.unwrap_or(unmentioned) } else { unmentioned };

        let mut callers = vec![
            representative(
                Principal::user(home, "/", "some-user", "AIDASOMEUSER"),
                CallerKind::User,
            ),
            representative(
                Principal::role_session(home, "/", "some-role", "AROASOMEROLE", ANY_SESSION),
                CallerKind::Role,
            ),
        ];
        if has_resource_policy {
            let used = [home, unmentioned];
            let outside_account = caller::unmentioned_account(documents.iter().copied(), &used)
                .unwrap_or(unmentioned);
            let wildcard: PrincipalPair = ("*".into(), "*".into());
            let mut pairs = caller::principal_entries(documents.iter().copied());
            pairs.insert(&wildcard);
            callers.push(representative(Principal::root(home), CallerKind::Root));
            callers.extend(
                pairs
                    .into_iter()
                    .flat_map(|pair| Caller::from_principal_entry(pair, outside_account)),
            );
        }
        let statements = documents.iter().flat_map(|document| document.statements());
        for entry in statements.flat_map(|statement| &statement.conditions) {
            callers.extend(callers_in_condition(entry, home));
        }

        caller::remove_duplicates(&mut callers);
        for caller in &mut callers {
            // A representative's ARN is known, but its tags and organization are not.
            caller.open = Unknowns::Attributes;
        }
        callers
    }
}

fn representative(principal: Principal, kind: CallerKind) -> Caller {
    Caller { kind, name: Arc::clone(&principal.arn), principal, open: Unknowns::Attributes }
}

/// Returns callers that match a condition on a principal key.
pub(crate) fn callers_in_condition(entry: &ConditionEntry, home: AccountId) -> Vec<Caller> {
    let key = Key::new(&entry.key);
    let examples = entry.values.iter().map(|pattern| example(&Glob::new(pattern)));
    examples.filter_map(|value| caller_with_value(&key, &value, home)).collect()
}

/// Creates a caller for which `key` has `value`, if the key identifies callers.
fn caller_with_value(key: &Key, value: &str, home: AccountId) -> Option<Caller> {
    match key {
        Key::PrincipalArn => caller_from_arn_pattern(value, home),
        Key::PrincipalAccount => Caller::from_arn(value),
        Key::Username if !value.is_empty() => {
            let user = Principal::user(home, "/", value, "AIDASOMEUSER");
            Some(representative(user, CallerKind::User))
        }
        Key::UserId => caller_from_user_id(value, home),
        Key::PrincipalType if value == "Account" => {
            Some(representative(Principal::root(home), CallerKind::Root))
        }
        Key::PrincipalServiceName => {
            Some(representative(Principal::service(value), CallerKind::Service))
        }
        Key::PrincipalIsService => {
            Some(representative(Principal::service("any.amazonaws.com"), CallerKind::Service))
        }
        _ => None,
    }
}

/// Creates a caller from an example of an ARN pattern. A wildcard account becomes `home`.
fn caller_from_arn_pattern(text: &str, home: AccountId) -> Option<Caller> {
    let arn = ArnRef::parse(text)?;
    let account = arn.account_id().unwrap_or(home);
    let found = Caller::from_arn(&ArnRef { account: account.as_str(), ..arn }.to_string());
    // For an account, `aws:PrincipalArn` is the ARN of its root user.
    found.map(|caller| match (caller.kind, caller.principal.account) {
        (CallerKind::Account, Some(account)) => {
            representative(Principal::root(account), CallerKind::Root)
        }
        _ => caller,
    })
}

/// Creates a caller from an `aws:userid` value.
fn caller_from_user_id(id: &str, home: AccountId) -> Option<Caller> {
    match id.split_once(':') {
        Some((role, session)) if role.starts_with("AROA") => {
            let principal = Principal::role_session(home, "/", "some-role", role, session);
            Some(representative(principal, CallerKind::RoleSession))
        }
        None if id.starts_with("AIDA") => {
            Some(representative(Principal::user(home, "/", "some-user", id), CallerKind::User))
        }
        _ => None,
    }
}

/// Returns a policy set in which `policy` alone decides, because everything else allows.
pub fn isolate_policy(policy: &Arc<CompiledPolicy>, kind: PolicyKind) -> PolicySet {
    let all: Vec<Arc<CompiledPolicy>> = allow_all_policy().into_iter().collect();
    let mut set = PolicySet { identity: all.clone(), session: Some(all), ..PolicySet::default() };
    match kind {
        PolicyKind::Identity => set.identity = vec![Arc::clone(policy)],
        PolicyKind::Boundary => set.boundary = Some(Arc::clone(policy)),
        PolicyKind::Session => set.session = Some(vec![Arc::clone(policy)]),
        PolicyKind::Resource | PolicyKind::Trust => set.resource = Some(Arc::clone(policy)),
        PolicyKind::ServiceControl => set.service_control = vec![vec![Arc::clone(policy)]],
        // An RCP only denies, and applies to callers from anywhere.
        PolicyKind::ResourceControl => {
            set.resource = allow_all_policy();
            set.resource_control = vec![set.identity.iter().chain([policy]).cloned().collect()];
        }
    }
    set
}
