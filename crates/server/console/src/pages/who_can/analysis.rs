//! Runs the analysis on a snapshot of the account, with its organization's policies.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_base::{AccountId, ArnRef};
use tidegate_model::record::Role;
use tidegate_policy::{PolicySource, Principal, PrincipalKind, iam_arn};
use tidegate_policy_analysis::escalation::admits_anyone;
use tidegate_policy_analysis::{
    reachability::{
        Caller, CallerKind, Formula, Outcome, PrincipalAccess, Registered, Target, Verdict,
        who_can_while,
    },
    snapshot::{Account, Member},
};

use super::{
    chains::DirectAccess,
    findings::{Access, Findings, anyone_at, outsider},
    question::{Check, Question, is_pattern},
};
use crate::{conditions::is_tls_rule, humanize::short_name, node::Snapshot};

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
    pub(super) snapshot: Snapshot,
    /// The whole account, with its SCPs and RCPs.
    pub(super) model: Arc<Account>,
    pub(super) question: Question,
    pub(super) ownership: Ownership,
    /// Lowercase text that the names of principals must contain.
    pub(super) name_filter: String,
    /// The sort key of the last principal on the previous page.
    pub(super) after: String,
}

impl Analysis {
    pub(super) fn run(&self, should_continue: &dyn Fn() -> bool) -> Findings {
        let checks = &self.question.checks;
        let is_listed = |member: &Member| self.matches(short_name(&member.arn));
        let account = self.account(is_listed);
        let mut findings = Findings { is_timed_out: !should_continue(), ..Findings::default() };
        let mut direct: Vec<_> = checks.iter().map(|_| DirectAccess::default()).collect();
        for (check, direct) in checks.iter().zip(&mut direct) {
            let (found, is_timed_out) = self.evaluate(&account, check, should_continue);
            findings.is_timed_out |= is_timed_out;
            for access in found.into_iter().filter(|access| self.passes_filter(access.caller())) {
                let is_own = self.is_own(access.caller());
                direct.add(&access, is_own);
                if let Some(public) = self.for_anyone(&access, should_continue) {
                    findings.add(&self.after, false, public);
                }
                findings.add(&self.after, is_own, access);
            }
        }
        // A chain can end at a role that the name filter hides.
        let account =
            self.account(|m| m.principal.kind == PrincipalKind::AssumedRole && !is_listed(m));
        if account.roles().next().is_some() {
            for (check, direct) in checks.iter().zip(&mut direct) {
                let (found, _) = self.evaluate(&account, check, should_continue);
                for access in found.iter().filter(|access| !self.passes_filter(access.caller())) {
                    direct.add(access, self.is_own(access.caller()));
                }
            }
            findings.are_chains_unknown = !should_continue();
        }
        self.add_chains(&direct, &mut findings, should_continue);
        findings
    }

    /// Repeats a provider's access to the role in question, if anyone can get a suitable token.
    fn for_anyone(&self, access: &Access, should_continue: &dyn Fn() -> bool) -> Option<Access> {
        let Caller { kind, name, .. } = access.caller();
        let is_public = *kind == CallerKind::Provider
            && !access.is_limited
            && admits_anyone(
                &self.question.resource,
                Arc::clone(self.model.trust(&self.question.resource).ok()?),
                name,
                should_continue,
            );
        let mut public = is_public.then(|| access.clone())?;
        public.result.caller = anyone_at(name);
        Some(public)
    }

    /// Returns the principals of other accounts that may assume the role with this ARN directly.
    pub(super) fn trusted_outsiders(
        &self,
        role: &str,
        should_continue: &dyn Fn() -> bool,
    ) -> Vec<Access> {
        let check = Check { action: "sts:AssumeRole".to_owned(), resource: role.to_owned() };
        let analysis = Self {
            snapshot: self.snapshot.clone(),
            model: Arc::clone(&self.model),
            question: Question { resource: role.into(), phrase: String::new(), checks: Vec::new() },
            ownership: Ownership::Iam,
            name_filter: String::new(),
            after: String::new(),
        };
        let account = analysis.account(|_| false);
        let (mut found, _) = analysis.evaluate(&account, &check, should_continue);
        found.retain(|access| {
            let caller = access.caller();
            caller.kind != CallerKind::Service && !self.is_own(caller) && self.passes_filter(caller)
        });
        found
    }

    /// Returns those who may pass `check` directly, and whether the time limit left any out.
    fn evaluate(
        &self,
        account: &Account,
        check: &Check,
        should_continue: &dyn Fn() -> bool,
    ) -> (Vec<Access>, bool) {
        let mut rows = self.who_can(account, check, should_continue);
        // For a pattern, the page already warns that trust policies are not evaluated.
        rows.retain(|row| row.unknown.is_none() || row.role.is_none() || self.role().is_some());
        let (is_stopped, count) = (!should_continue(), rows.len());
        rows.retain(|row| {
            let is_blank = row.outcome == Outcome::Unknown && row.grants.is_empty();
            !(is_stopped && is_blank && self.is_own(&row.caller))
        });
        let is_timed_out = rows.len() < count;
        let trusted = self.role().map_or_default(|role| role.trusted.as_slice());
        rows.retain(|row| {
            // Only a deleted principal appears as its unique ID.
            let is_deleted = trusted.iter().any(|principal| *principal.id == *row.caller.name);
            row.outcome != Outcome::Proved
                && can_send(row.caller.kind, &check.action)
                && !is_deleted
        });
        let access =
            |result| Access { check: check.clone(), result, is_limited: false, chain: None };
        let mut found: Vec<Access> = rows.into_iter().map(access).collect();
        if !account.service_control.is_empty() || !account.resource_control.is_empty() {
            self.hide_guardrails(account, check, &mut found, should_continue);
        }
        (found, is_timed_out)
    }

    /// Removes the text of SCPs and RCPs, which can appear in a condition, in an example request or
    /// as the name of an outsider. An analysis without those policies supplies the replacements.
    fn hide_guardrails(
        &self,
        account: &Account,
        check: &Check,
        found: &mut [Access],
        should_continue: &dyn Fn() -> bool,
    ) {
        let detailed: BTreeSet<&str> = found
            .iter()
            .filter(|access| access.result.verdict != Verdict::Always || is_pattern(&check.action))
            .map(|access| &*access.result.caller.principal.principal_arn)
            .collect();
        let mut account = account.clone();
        account.members.retain(|m| iam_arn::is_root(&m.arn) || detailed.contains(&*m.arn));
        (account.service_control, account.resource_control) = (Vec::new(), Vec::new());
        let rows = self.who_can(&account, check, should_continue);
        let unguarded: BTreeMap<_, _> = rows.iter().map(|row| (&*row.caller.name, row)).collect();
        for Access { result, is_limited, .. } in found {
            let replacement = unguarded.get(&*result.caller.name);
            *is_limited = matches!(&result.verdict, Verdict::When(when) if has_hidden_test(when));
            if replacement.is_none() && !self.is_own(&result.caller) {
                result.caller = outsider(CallerKind::AnyAccount, "*", Principal::anonymous());
                *is_limited = true;
            }
            result.witness = replacement.and_then(|row| row.witness.clone());
            if *is_limited {
                result.verdict = replacement.map_or(Verdict::Always, |row| row.verdict.clone());
            }
        }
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
            _ => who_can_while(
                account,
                &Target { is_owner_assumed: true, ..target },
                should_continue,
            ),
        }
    }

    pub(super) fn is_own(&self, caller: &Caller) -> bool {
        caller.principal.account == Some(self.snapshot.account.id())
    }

    pub(super) fn matches(&self, name: &str) -> bool {
        name.to_ascii_lowercase().contains(&self.name_filter)
    }

    pub(super) fn passes_filter(&self, caller: &Caller) -> bool {
        match caller.kind {
            CallerKind::Anonymous | CallerKind::AnyAccount => true,
            // The analysis takes a user or role that is not a member for an outsider.
            CallerKind::Root | CallerKind::User | CallerKind::Role | CallerKind::RoleSession
                if self.is_own(caller) =>
            {
                self.matches(short_name(&caller.principal.principal_arn))
            }
            _ => self.matches(&caller.name),
        }
    }

    /// Returns the account with only its root user, the selected members, and the trust policy of
    /// the role in question.
    fn account(&self, is_selected: impl Fn(&Member) -> bool) -> Account {
        let role = self.role().map(|_| self.question.resource.as_str());
        self.model.select(is_selected, role)
    }

    /// Returns the role in question, if it is one of the account's.
    fn role(&self) -> Option<&Role> {
        let name = self.question.role().filter(|_| matches!(self.ownership, Ownership::Iam))?;
        Some(&self.snapshot.account.role(name)?.value)
    }
}

/// Returns `true` if the formula has a test from an SCP or RCP, other than one that requires TLS.
fn has_hidden_test(formula: &Formula) -> bool {
    match formula {
        Formula::True | Formula::False => false,
        Formula::All(parts) | Formula::Any(parts) => parts.iter().any(has_hidden_test),
        Formula::Is(literal) | Formula::Not(literal) => {
            let source = literal.statement().policy.source();
            matches!(source, PolicySource::ServiceControl(_) | PolicySource::ResourceControl(_))
                && !is_tls_rule(formula)
        }
    }
}

/// Returns `false` if `action` belongs to another service than the resource, whose policy then does
/// not apply.
fn applies_to(action: &str, arn: &str) -> bool {
    ArnRef::parse(arn).is_some_and(|arn| is_of_service(action, arn.service))
}

/// Returns `true` if `action`, which can be a pattern, may belong to `service`.
fn is_of_service(action: &str, service: &str) -> bool {
    let prefix = action.split_once(':').map_or(action, |(prefix, _)| prefix);
    is_pattern(prefix) || prefix.eq_ignore_ascii_case(service)
}

/// Returns `false` if such a caller cannot make the request, whatever the policies allow.
fn can_send(kind: CallerKind, action: &str) -> bool {
    match action {
        "sts:AssumeRole" => !matches!(kind, CallerKind::Provider | CallerKind::Anonymous),
        "sts:AssumeRoleWithWebIdentity" | "sts:AssumeRoleWithSAML" => {
            matches!(kind, CallerKind::Provider | CallerKind::AnyAccount)
        }
        _ => kind != CallerKind::Anonymous || is_of_service(action, "s3"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn anonymous_callers_can_send_only_s3_requests() {
        assert!(can_send(CallerKind::Anonymous, "s3:GetObject"));
        assert!(can_send(CallerKind::Anonymous, "*"));
        assert!(!can_send(CallerKind::Anonymous, "sqs:SendMessage"));
    }
}
