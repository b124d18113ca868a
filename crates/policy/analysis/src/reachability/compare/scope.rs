//! Selects the callers and resources of a comparison.

use std::sync::Arc;

use super::allow_statements;
use crate::reachability::{
    account::{ANY_SESSION, Member},
    caller::{self, Caller, CallerKind},
    dimension::example,
    documents::{DocumentCache, policies},
    glob::Glob,
    known::Unknowns,
    who_can::allow_all_policy,
};
use tidegate_base::AccountId;
use tidegate_policy::{
    CompiledPolicy, ConditionEntry, PolicyDocument, PolicyKind, PolicySet, Principal,
    catalog::ServiceDefinitions,
};

/// The callers and resources that a comparison covers.
#[derive(Clone, Debug)]
pub struct CompareScope {
    pub callers: Vec<Caller>,
    /// If set, the comparison covers every principal, and `callers` are only used as examples.
    pub is_any_caller: bool,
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
    /// tags, the organization, the unique ID or the path of a session's role.
    pub fn for_arn(principal: &Principal, sets: [&PolicySet; 2]) -> Self {
        let caller = |principal: Principal, open| Caller {
            open,
            ..representative(principal, CallerKind::User)
        };
        let mut callers = vec![caller(principal.clone(), Unknowns::Attributes)];
        let fields: Vec<&str> = principal.arn.split([':', '/']).collect();
        if let (Some(account), [_, partition, _, _, _, "assumed-role", role, session]) =
            (principal.account, fields.as_slice())
        {
            let with_path = |path: &str| {
                Principal::role_session(account, path, role, &principal.entity_id, session)
                    .in_partition(partition)
            };
            let all = sets.into_iter().flat_map(policies);
            let documents: Vec<PolicyDocument> = all.filter_map(|p| p.document()).collect();
            let prefix = format!("arn:{partition}:iam::{account}:role");
            let paths = caller::principal_entries(&documents)
                .into_iter()
                .filter_map(|(_, arn)| arn.strip_prefix(&prefix)?.strip_suffix(*role))
                .filter(|path| path.len() > 1 && path.ends_with('/'));
            callers.extend(paths.map(|path| caller(with_path(path), Unknowns::Attributes)));
            callers.push(caller(with_path("/any-path/"), Unknowns::Identity));
        }
        Self::new(callers, None)
    }

    /// Creates a scope for an account member. A role covers any session name.
    pub fn for_member(member: &Member) -> Self {
        Self::for_caller(Caller::from_member(member))
    }

    fn new(callers: Vec<Caller>, owner: Option<AccountId>) -> Self {
        Self {
            callers,
            is_any_caller: false,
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
            is_any_caller: true,
            policy_must_allow: old.resource.is_some() || new.resource.is_some(),
            ..Self::new(Self::representatives(old, new, owner), owner)
        }
    }

    /// Returns one caller for each account, user, role, session, service and provider that the
    /// policies name in a principal or a condition, plus callers that they do not name.
    fn representatives(old: &PolicySet, new: &PolicySet, owner: Option<AccountId>) -> Vec<Caller> {
        let mut documents = DocumentCache::default();
        documents.load(old);
        documents.load(new);
        let all: Vec<&Arc<CompiledPolicy>> = policies(old).chain(policies(new)).collect();
        let others: Vec<AccountId> = owner.into_iter().collect();
        let Some(unmentioned) = caller::unmentioned_account(all.iter().copied(), &others) else {
            return Vec::new();
        };
        let documents: Vec<&PolicyDocument> =
            all.iter().filter_map(|policy| documents.get(policy)).collect();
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
            let outside_account =
                caller::unmentioned_account(all.iter().copied(), &used).unwrap_or(unmentioned);
            let wildcard: tidegate_policy::PrincipalPair = ("*".into(), "*".into());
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
        let mut seen: Vec<Principal> = Vec::new();
        callers.retain(|caller| {
            let is_new = !seen.contains(&caller.principal);
            seen.push(caller.principal.clone());
            is_new
        });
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
    let values = entry.values.iter().map(|value| example(&Glob::new(value)));
    let key = entry.key.to_ascii_lowercase();
    let by_value = |value: String| match key.as_str() {
        "aws:principalarn" => caller_from_arn_pattern(&value, home),
        "aws:principalaccount" => Caller::from_arn(&value),
        "aws:username" => {
            let user = Principal::user(home, "/", &value, "AIDASOMEUSER");
            (!value.is_empty()).then(|| representative(user, CallerKind::User))
        }
        "aws:userid" => caller_from_user_id(&value, home),
        "aws:principaltype" if value == "Account" => {
            Some(representative(Principal::root(home), CallerKind::Root))
        }
        "aws:principalservicename" => {
            Some(representative(Principal::service(&value), CallerKind::Service))
        }
        "aws:principalisawsservice" => {
            Some(representative(Principal::service("any.amazonaws.com"), CallerKind::Service))
        }
        _ => None,
    };
    values.filter_map(by_value).collect()
}

/// Creates a caller from an example of an ARN pattern. A wildcard account becomes `home`.
fn caller_from_arn_pattern(text: &str, home: AccountId) -> Option<Caller> {
    let parts: Vec<&str> = text.splitn(6, ':').collect();
    let [arn, partition, service, region, account, resource] = parts.as_slice() else {
        return None;
    };
    let account = if account.parse::<AccountId>().is_ok() { account } else { home.as_str() };
    let region = if region.is_empty() { "" } else { region };
    let found = Caller::from_arn(&[arn, partition, service, region, account, resource].join(":"));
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

/// Like [`isolate_policy`] for two versions. If neither allows anything, they can only restrict
/// other policies, so each is placed next to one that allows everything.
pub fn isolate_versions(policies: [&Arc<CompiledPolicy>; 2], kind: PolicyKind) -> [PolicySet; 2] {
    let only_deny = policies.iter().all(|policy| allow_statements(policy).next().is_none());
    policies.map(|policy| {
        let mut set = isolate_policy(policy, kind);
        match kind {
            _ if !only_deny => {}
            PolicyKind::Identity => set.identity.extend(allow_all_policy()),
            PolicyKind::Session => set.session.get_or_insert_default().extend(allow_all_policy()),
            PolicyKind::ServiceControl => {
                set.service_control.iter_mut().for_each(|level| level.extend(allow_all_policy()));
            }
            PolicyKind::Resource | PolicyKind::Trust => {
                set.resource = allow_all_policy();
                set.identity.push(Arc::clone(policy));
            }
            // A principal has only one boundary, and an RCP is always next to such a policy.
            PolicyKind::Boundary | PolicyKind::ResourceControl => {}
        }
        set
    })
}

/// Returns a policy set in which `policy` alone decides, because everything else allows.
pub fn isolate_policy(policy: &Arc<CompiledPolicy>, kind: PolicyKind) -> PolicySet {
    let one = || vec![vec![Arc::clone(policy)]];
    let all: Vec<Arc<CompiledPolicy>> = allow_all_policy().into_iter().collect();
    let mut set = PolicySet { identity: all.clone(), session: Some(all), ..PolicySet::default() };
    match kind {
        PolicyKind::Identity => set.identity = vec![Arc::clone(policy)],
        PolicyKind::Boundary => set.boundary = Some(Arc::clone(policy)),
        PolicyKind::Session => set.session = Some(vec![Arc::clone(policy)]),
        PolicyKind::Resource | PolicyKind::Trust => set.resource = Some(Arc::clone(policy)),
        PolicyKind::ServiceControl => set.service_control = one(),
        // An RCP only denies, and applies to callers from anywhere.
        PolicyKind::ResourceControl => {
            set.resource = allow_all_policy();
            set.resource_control = vec![set.identity.iter().chain([policy]).cloned().collect()];
        }
    }
    set
}
