//! Runs the analysis on a snapshot of the account, and keeps one page of the results.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_base::AccountId;
use tidegate_model::{AccountState, ResolvedCaller};
use tidegate_policy::{
    CompiledPolicy, Organization, PolicyDocument, PolicyKind, PolicySet, PolicySource, Principal,
    Statement, Version,
};
use tidegate_policy_analysis::reachability::{
    Account, Caller, CallerKind, Member, Outcome, PrincipalAccess, Registered, Target, Verdict,
    who_can_while,
};

use super::question::{Check, Question, is_pattern, owner_in};
use crate::humanize::short_name;

/// Principals per page.
const ROWS_MAX: usize = 50;

/// The available information about a resource's owner and policy.
pub(super) enum Ownership {
    /// The resource is in the registry.
    Registered(Registered),
    /// An IAM resource of this account. Only a role has a policy.
    Iam,
    /// Another account owns the resource, and its policy is unknown.
    Foreign(AccountId),
    /// Neither the owner nor the policy is known.
    Unknown,
}

pub(super) struct Analysis {
    pub(super) account: Arc<AccountState>,
    pub(super) organization: Option<Arc<Organization>>,
    pub(super) question: Question,
    pub(super) ownership: Ownership,
    /// Lowercase text that the names of principals must contain.
    pub(super) name_filter: String,
    /// The sort key of the last principal on the previous page.
    pub(super) after: String,
}

#[derive(Default)]
pub(super) struct Findings {
    /// One page of principals by sort key, with the checks that they may pass.
    pub(super) page: BTreeMap<String, Vec<(Check, PrincipalAccess)>>,
    pub(super) has_more: bool,
    /// The sort keys of the principals that have access, on all pages.
    pub(super) confirmed: BTreeSet<String>,
    /// The number of those that are outside the account.
    pub(super) outside: usize,
    /// True if anonymous clients or all accounts have unconditional access.
    pub(super) is_public: bool,
    /// The number of results that are neither proved nor refuted.
    pub(super) unknown: usize,
    /// True if the time limit left some of the account's principals unanalyzed.
    pub(super) is_timed_out: bool,
}

fn compile(text: &str, kind: PolicyKind, source: PolicySource) -> Option<Arc<CompiledPolicy>> {
    Some(Arc::new(CompiledPolicy::compile(source, &PolicyDocument::parse(text, kind).ok()?)))
}

impl Analysis {
    pub(super) fn run(&self, should_continue: &dyn Fn() -> bool) -> Findings {
        let (trust, deleted) = self.trust_policy().unzip();
        let account = Account {
            id: self.account.id(),
            members: self.members(should_continue),
            trust: trust
                .map(|policy| (self.question.resource.clone(), policy))
                .into_iter()
                .collect(),
            organization: self.organization.clone(),
            service_control: Vec::new(),
            resource_control: Vec::new(),
            services: self.account.service_definitions().clone(),
        };
        let deleted = deleted.unwrap_or_default();
        let mut findings = Findings { is_timed_out: !should_continue(), ..Findings::default() };
        for check in &self.question.checks {
            let rows = self.who_can(&account, check, should_continue);
            let is_stopped = !should_continue();
            for row in rows {
                let is_relevant = row.outcome != Outcome::Proved
                    && can_send(row.caller.kind, &check.action)
                    && !deleted.contains(&*row.caller.name)
                    && self.passes_filter(&row.caller);
                let is_own = row.caller.principal.account == Some(account.id);
                if is_stopped && is_own && row.outcome == Outcome::Unknown && row.grants.is_empty()
                {
                    findings.is_timed_out = true;
                } else if is_relevant {
                    findings.add(&self.after, is_own, check, row);
                }
            }
        }
        findings
    }

    fn who_can(
        &self,
        account: &Account,
        Check { action, resource }: &Check,
        should_continue: &dyn Fn() -> bool,
    ) -> Vec<PrincipalAccess> {
        let target = Target { owner: Some(account.id), ..Target::new(action, resource) };
        match &self.ownership {
            Ownership::Registered(registered) if applies_to(action, &registered.arn) => {
                registered.who_can_while(account, action, resource, should_continue)
            }
            Ownership::Foreign(owner) => {
                let target = Target { owner: Some(*owner), is_policy_unknown: true, ..target };
                who_can_while(account, &target, should_continue)
            }
            _ => who_can_while(account, &target, should_continue),
        }
    }

    fn matches(&self, name: &str) -> bool {
        name.to_ascii_lowercase().contains(&self.name_filter)
    }

    fn passes_filter(&self, caller: &Caller) -> bool {
        let is_own = caller.principal.account == Some(self.account.id());
        match caller.kind {
            CallerKind::Anonymous | CallerKind::AnyAccount => true,
            // The analysis takes a user or role that `members` omits for an outsider.
            CallerKind::Root | CallerKind::User | CallerKind::Role | CallerKind::RoleSession
                if is_own =>
            {
                self.matches(short_name(&caller.principal.principal_arn))
            }
            _ => self.matches(&caller.name),
        }
    }

    /// Returns the root user, and the users and roles that pass the name filter.
    fn members(&self, should_continue: &dyn Fn() -> bool) -> Vec<Member> {
        let state = &self.account;
        let member = |caller: &ResolvedCaller| Member {
            arn: Arc::clone(&caller.principal.principal_arn),
            principal: Principal {
                organization: self.organization.clone(),
                ..caller.principal.clone()
            },
            identity: caller.policies.identity.clone(),
            boundary: caller.policies.boundary.clone(),
        };
        let root = Principal::root(state.id()).in_partition(state.partition());
        let users = state.users().filter(|user| self.matches(&user.value.name));
        let users =
            users.filter_map(|user| state.resolve_user(&user.value.name.to_ascii_lowercase()));
        let roles = state.roles().filter(|role| self.matches(&role.value.name));
        // The analysis reads the session name `*` as any session.
        let roles = roles.filter_map(|role| state.resolve_role_session(&role.value.id, "*"));
        let mut members = vec![member(&ResolvedCaller::new(root, PolicySet::default()))];
        members.extend(users.chain(roles).take_while(|_| should_continue()).map(|c| member(&c)));
        members
    }

    /// Returns the trust policy of the role in question, and the unique IDs of the deleted
    /// principals in it. A trust policy is bound to unique IDs, so it follows a rename and does not
    /// apply to a new principal with the same name.
    fn trust_policy(&self) -> Option<(Arc<CompiledPolicy>, BTreeSet<String>)> {
        let name = self.question.role().filter(|_| matches!(self.ownership, Ownership::Iam))?;
        let role = &self.account.role(name)?.value;
        let (mut current, mut deleted) = (BTreeMap::new(), BTreeSet::new());
        for trusted in &role.trusted {
            if let Some(arn) = self.account.name_of_principal(&trusted.id) {
                current.insert(&*trusted.name, arn);
            } else if owner_in(&trusted.name) == Some(self.account.id()) {
                current.insert(&*trusted.name, trusted.id.clone());
                deleted.insert(trusted.id.clone());
            }
        }
        let document = PolicyDocument::parse(&role.trust_policy, PolicyKind::Trust).ok()?;
        let document =
            document.with_renamed_principals(|name| current.get(name).map(String::as_str));
        // The analysis parses a policy's text, which renaming leaves unchanged.
        let year = if document.version() == Version::V2012 { 2012 } else { 2008 };
        let statements: Vec<_> = document.statements().iter().map(Statement::to_json).collect();
        let text =
            format!(r#"{{"Version": "{year}-10-17", "Statement": [{}]}}"#, statements.join(","));
        let source = PolicySource::Trust(role.name.as_str().into());
        Some((compile(&text, PolicyKind::Trust, source)?, deleted))
    }
}

/// Returns `false` if `action` belongs to another service than the resource, whose policy then does
/// not apply.
fn applies_to(action: &str, arn: &str) -> bool {
    let service = action.split(':').next().unwrap_or_default();
    is_pattern(service)
        || arn.split(':').nth(2).is_some_and(|own| own.eq_ignore_ascii_case(service))
}

/// Returns `false` if such a caller cannot make the request, whatever the policies allow.
fn can_send(kind: CallerKind, action: &str) -> bool {
    match action {
        "sts:AssumeRole" => !matches!(kind, CallerKind::Provider | CallerKind::Anonymous),
        "sts:AssumeRoleWithWebIdentity" | "sts:AssumeRoleWithSAML" => {
            matches!(kind, CallerKind::Provider | CallerKind::AnyAccount)
        }
        _ => kind != CallerKind::Anonymous || applies_to(action, "arn::s3"),
    }
}

impl Findings {
    fn add(&mut self, after: &str, is_own: bool, check: &Check, row: PrincipalAccess) {
        let rank = match row.caller.kind {
            CallerKind::Anonymous => 0,
            CallerKind::AnyAccount => 1,
            _ if !is_own => 2,
            CallerKind::Root => 3,
            CallerKind::User | CallerKind::FederatedUser => 4,
            _ => 5,
        };
        let name = &row.caller.name;
        let key = format!("{rank} {} {name}", short_name(name).to_ascii_lowercase());
        if row.outcome == Outcome::Refuted {
            self.is_public |= rank <= 1 && row.verdict == Verdict::Always;
            self.outside += usize::from(self.confirmed.insert(key.clone()) && !is_own);
        } else {
            self.unknown += 1;
        }
        if key.as_str() > after {
            self.page.entry(key).or_default().push((check.clone(), row));
        }
        if self.page.len() > ROWS_MAX {
            self.page.pop_last();
            self.has_more = true;
        }
    }
}
