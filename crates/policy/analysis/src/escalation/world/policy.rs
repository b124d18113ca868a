//! A compiled policy with a summary of what it can allow and deny.

use std::sync::Arc;

use serde_json::json;
use tidegate_policy::{
    CompiledPolicy, ConditionEntry, Operator, PolicyDocument, PolicyKind, PolicySource,
    PrincipalBlock, Statement, StatementEffect,
    internals::{CompiledStatement, Condition, Key, Qualifier, Template},
};

use super::{ActionSet, StepAction};
use crate::{
    escalation::services::is_federated,
    reachability::simplify::{allows_everything, applies_everywhere, has_deny},
    used_keys::keys,
};

/// A policy document. Equal documents of the input share one allocation.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(crate) struct Policy {
    /// `None` if the policy is unreadable.
    pub(crate) compiled: Option<Arc<CompiledPolicy>>,
    pub(crate) document: Option<PolicyDocument>,
    /// The actions that each statement covers.
    pub(crate) covered: Vec<ActionSet>,
    /// The actions that are allowed for some resource and context.
    pub(crate) allowed: ActionSet,
    /// The actions that are denied for every resource and context.
    pub(crate) denied: ActionSet,
    pub(crate) has_deny: bool,
    /// Whether it allows everything and denies nothing.
    pub(crate) is_unrestricted: bool,
    /// Whether it may allow actions of services that it does not name.
    pub(crate) is_open_ended: bool,
    /// Whether it may read the account or organization of the resource.
    pub(crate) tests_owner: bool,
    /// The [`ActionSet::power`] of what it allows without conditions.
    pub(crate) power: usize,
    /// Whether a step wrote it.
    pub(crate) is_new: bool,
    /// Why the real document is unknown.
    pub(crate) problem: Option<String>,
}

impl Policy {
    pub(crate) fn parse(text: &str, kind: PolicyKind) -> Self {
        // Statements are reported by where a policy is attached, so the source needs no name.
        let source = match kind {
            PolicyKind::Trust => PolicySource::Trust(Arc::default()),
            _ => PolicySource::Input(Arc::default()),
        };
        match PolicyDocument::parse(text, kind) {
            Ok(parsed) => Self::new(CompiledPolicy::compile(source, &parsed).into(), Some(parsed)),
            Err(error) => Self::unreadable(error.to_string()),
        }
    }

    pub(crate) fn new(compiled: Arc<CompiledPolicy>, document: Option<PolicyDocument>) -> Self {
        let mut policy = Self { document, has_deny: has_deny(&compiled), ..Self::default() };
        policy.tests_owner = keys(&compiled).any(|key| {
            matches!(key, Key::ResourceAccount | Key::ResourceOrgId(_) | Key::ResourceOrgPaths(_))
        });
        for statement in compiled.statements() {
            let covered = ActionSet::covered_by(statement);
            if statement.effect == StatementEffect::Allow {
                policy.allowed.add(&covered);
                policy.is_open_ended |= statement.actions.negated
                    || statement.actions.patterns.iter().any(|pattern| pattern.starts_with('*'));
                if statement.conditions.is_empty() {
                    policy.power += covered.power();
                }
            } else if applies_everywhere(statement) {
                policy.denied.add(&covered);
            }
            policy.is_unrestricted |= !policy.has_deny && allows_everything(statement);
            policy.covered.push(covered);
        }
        Self { compiled: Some(compiled), ..policy }
    }

    pub(crate) fn unreadable(problem: String) -> Self {
        Self { problem: Some(problem), has_deny: true, ..Self::default() }
    }

    /// Creates a trust policy that lets an ARN, or `*`, create any session.
    pub(crate) fn trusting(principal: &str) -> Self {
        let document = json!({"Version": "2012-10-17", "Statement": [{
            "Effect": "Allow",
            "Principal": {"AWS": principal},
            "Action": ["sts:AssumeRole", "sts:TagSession", "sts:SetSourceIdentity"],
        }]});
        Self { is_new: true, ..Self::parse(&document.to_string(), PolicyKind::Trust) }
    }

    pub(crate) fn text(&self) -> &str {
        self.compiled.as_ref().map_or("", |compiled| compiled.text())
    }

    /// Iterates over the AWS services that the `Allow` statements of a trust policy name.
    pub(crate) fn services(&self) -> impl Iterator<Item = &str> {
        let allows = self.statements().filter(|statement| statement.is_allow());
        let entries = allows.flat_map(|statement| statement.source.principals.listed());
        entries
            .filter(|(kind, name)| &**kind == "Service" || is_federated(name))
            .map(|(_, name)| &**name)
    }

    /// Returns `true` if a trust policy may admit services that its principals do not name.
    pub(crate) fn may_trust_any_service(&self) -> bool {
        // A service has no account or organization.
        let needs_account = |(condition, entry): (&Condition, &ConditionEntry)| {
            matches!(
                condition.key,
                Key::PrincipalAccount | Key::PrincipalOrgId | Key::PrincipalOrgPaths
            ) && requires_match(entry.operator)
                && entry.operator.comparison.is_string()
        };
        let admits_any = |statement: PolicyStatement<'_>| {
            statement.is_allow()
                && statement.aws_principals().contains(&"*")
                && !statement.conditions().any(needs_account)
        };
        self.statements().any(admits_any) || self.services().any(|name| name == "*")
    }

    pub(crate) fn statements(&self) -> impl Iterator<Item = PolicyStatement<'_>> {
        let compiled = self.compiled.as_deref().map_or(&[][..], CompiledPolicy::statements);
        let sources = self.document.as_ref().map_or(&[][..], PolicyDocument::statements);
        let kind = self.document.as_ref().map(PolicyDocument::kind);
        let is_guardrail =
            matches!(kind, Some(PolicyKind::ServiceControl | PolicyKind::ResourceControl));
        compiled.iter().zip(sources).zip(&self.covered).map(move |((compiled, source), actions)| {
            PolicyStatement { compiled, source, actions, is_guardrail }
        })
    }
}

/// Returns `true` if a condition holds only for a key that is present and has a listed value.
pub(crate) fn requires_match(operator: Operator) -> bool {
    !operator.negated && !operator.if_exists && operator.qualifier != Qualifier::ForAllValues
}

/// A statement in compiled and source form.
#[derive(Clone, Copy)]
pub(crate) struct PolicyStatement<'a> {
    pub(crate) compiled: &'a CompiledStatement,
    source: &'a Statement,
    pub(crate) actions: &'a ActionSet,
    pub(crate) is_guardrail: bool,
}

impl<'a> PolicyStatement<'a> {
    pub(crate) fn is_allow(self) -> bool {
        self.compiled.effect == StatementEffect::Allow
    }

    pub(crate) fn covers(self, action: &StepAction) -> bool {
        let covers = || self.compiled.covers_action(&action.on("*"));
        self.actions.contains(action).unwrap_or_else(covers)
    }

    pub(crate) fn conditions(self) -> impl Iterator<Item = (&'a Condition, &'a ConditionEntry)> {
        self.compiled.conditions.iter().zip(&self.source.conditions)
    }

    /// Returns the accounts, users and roles that the statement names, with `*` for any.
    pub(crate) fn aws_principals(self) -> Vec<&'a str> {
        let PrincipalBlock::Principal(entries) = &self.source.principals else { return vec!["*"] };
        let named = entries.iter().filter(|(kind, _)| matches!(&**kind, "AWS" | "*"));
        named.map(|(_, name)| &**name).collect()
    }

    /// Returns the patterns of `Resource` or `NotResource`.
    pub(crate) fn resources(self) -> &'a [Template] {
        self.compiled.resources.as_ref().map_or(&[], |element| &element.patterns)
    }

    pub(crate) fn has_not_resource(self) -> bool {
        self.compiled.resources.as_ref().is_some_and(|element| element.negated)
    }
}
