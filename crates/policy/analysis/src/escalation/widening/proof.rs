//! Compiles recorded statements, and asks the prover whether they allow more than others.

use std::{collections::BTreeSet, sync::Arc};

use serde_json::json;
use tidegate_base::AccountId;
use tidegate_policy::{CompiledPolicy, PolicyKind, PolicySet, iam_arn, with_rcp_full_access};

use super::{Widening, scope::Requests, worst};
use crate::{
    escalation::{
        ALLOW_ALL,
        surface::{AttackSurface, PrivilegedIdentity, Rule, Rules},
        world::Policy,
    },
    glob::Glob,
    reachability::{
        Caller, CallerKind, SearchLimit,
        documents::DocumentCache,
        prove::{Budget, Proof, Query, all_classes},
    },
};

/// A policy must have a statement, so this one stands for none.
const ALLOW_NONE: &str = r#"{"Statement":{"Effect":"Allow","NotAction":"*","Resource":"*"}}"#;

/// The recorded policies that decide a request.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Policies<'a> {
    /// `None` allows everything.
    pub(super) permissions: Option<&'a Rules>,
    pub(super) boundary: Option<&'a Rules>,
    pub(super) trust: Option<&'a Rules>,
    pub(super) scps: Option<&'a BTreeSet<Rules>>,
    pub(super) rcps: Option<&'a Rules>,
}

impl<'a> Policies<'a> {
    /// Returns the policies for the requests that an identity makes.
    pub(super) fn of_caller(
        surface: &'a AttackSurface,
        arn: &str,
        identity: &'a PrivilegedIdentity,
    ) -> Self {
        Self {
            permissions: Some(&identity.permissions),
            boundary: identity.boundary.as_ref(),
            scps: Some(&surface.guardrails_of(arn).scps),
            ..Self::default()
        }
    }

    /// Returns the policies for the requests to assume a role, if it is recorded.
    pub(super) fn of_role(surface: &'a AttackSurface, arn: &str) -> Option<Self> {
        Some(Self {
            trust: Some(&surface.identities.get(arn)?.trust),
            rcps: Some(&surface.guardrails_of(arn).rcps),
            ..Self::default()
        })
    }

    /// Iterates over the statements of the SCPs, the permissions and the boundary.
    pub(super) fn caller_rules(self) -> impl Iterator<Item = &'a Rule> {
        self.scps.into_iter().flatten().chain(self.permissions).chain(self.boundary).flatten()
    }

    /// Returns `None` if a statement is invalid.
    fn compile(self) -> Option<PolicySet> {
        let mut set = PolicySet::default();
        set.identity.push(match self.permissions {
            Some(rules) => compile(rules, PolicyKind::Identity)?,
            None => Policy::parse(ALLOW_ALL, PolicyKind::Identity).compiled?,
        });
        if let Some(rules) = self.boundary {
            set.boundary = Some(compile(rules, PolicyKind::Identity)?);
        }
        if let Some(rules) = self.trust {
            set.resource = Some(compile(rules, PolicyKind::Trust)?);
        }
        for level in self.scps.into_iter().flatten() {
            set.service_control.push(vec![compile(level, PolicyKind::ServiceControl)?]);
        }
        if let Some(rules) = self.rcps.filter(|rules| !rules.is_empty()) {
            set.resource_control.push(vec![compile(rules, PolicyKind::ResourceControl)?]);
        }
        set.resource_control = with_rcp_full_access(set.resource_control);
        Some(set)
    }
}

fn compile(rules: &Rules, kind: PolicyKind) -> Option<Arc<CompiledPolicy>> {
    if rules.is_empty() {
        return Policy::parse(ALLOW_NONE, PolicyKind::Identity).compiled;
    }
    let mut statements: Vec<_> = rules.iter().map(Rule::to_json).collect();
    for principal in statements.iter_mut().filter_map(|statement| statement.get_mut("Principal")) {
        // An RCP must use this spelling.
        if *principal == json!({"AWS": ["*"]}) {
            *principal = json!("*");
        }
    }
    let document = json!({"Version": "2012-10-17", "Statement": statements});
    Policy::parse(&document.to_string(), kind).compiled
}

/// Two versions of the policies for some requests.
#[derive(Clone, Copy)]
pub(super) struct Comparison<'a> {
    pub(super) old: Policies<'a>,
    pub(super) new: Policies<'a>,
    /// The ARN of the identity that makes the requests. `None` means anyone.
    pub(super) caller: Option<&'a str>,
    /// The ARN of the role that has the trust policies.
    pub(super) role: Option<&'a str>,
}

impl Comparison<'_> {
    /// Searches `requests` for one that only the new version allows.
    pub(super) fn find_new_request(
        self,
        requests: &[Requests],
        should_continue: &dyn Fn() -> bool,
    ) -> Option<Widening> {
        if self.old == self.new {
            return None;
        }
        let (Some(old), Some(new)) = (self.old.compile(), self.new.compile()) else {
            return Some(Widening::unknown("a recorded statement is invalid"));
        };
        let documents = DocumentCache::new(&[&old, &new]);
        let owner = self.role.and_then(AccountId::in_arn);
        let classes = match self.caller {
            Some(arn) => caller_for(arn).map(|caller| vec![caller.into()]),
            None => all_classes(&documents.all(), owner.as_slice(), &[]),
        };
        let Some(classes) = classes else {
            return Some(Widening::unknown(SearchLimit::Budget.description()));
        };

        let globs = |all: &BTreeSet<String>| all.iter().map(|p| Glob::new(p)).collect::<Vec<_>>();
        worst(requests.iter().filter_map(|Requests { actions, resources }| {
            if actions.is_empty() || resources.is_empty() {
                return None;
            }
            let query = Query {
                denied_by: Some(&old),
                actions: &globs(actions),
                resources: &globs(resources),
                owner,
                policy_must_allow: self.role.is_some(),
                ..Query::new(&documents, &new)
            };
            match query.prove(&classes, &Budget::new(should_continue)) {
                Proof::Proved => None,
                Proof::Unknown(limit) => Some(Widening::unknown(limit.description())),
                Proof::Refuted(witness) => Some(Widening::found(format!(
                    "it is allowed more, such as {} on {}",
                    witness.action, witness.resource
                ))),
            }
        }))
    }
}

/// Returns the caller that has the permissions of a user, role, group or policy.
fn caller_for(arn: &str) -> Option<Caller> {
    if iam_arn::has_type(arn, "user") || iam_arn::has_type(arn, "role") {
        return Caller::from_arn(arn);
    }
    Some(Caller::any_in_account(CallerKind::Account, arn, AccountId::in_arn(arn)?))
}
