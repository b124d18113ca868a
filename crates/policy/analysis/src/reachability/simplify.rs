//! Rewrites policies without the parts that cannot matter for a set of requests.
//!
//! Equal results share one allocation, so a policy's address identifies its meaning. Statement
//! numbers and sources are not preserved, and must not be reported.

use std::{collections::BTreeMap, sync::Arc};

use tidegate_policy::{
    Action, ActionBlock, CompiledPolicy, Context, PolicyDocument, PolicyKind, PolicySet,
    PolicySource, Principal, Request, Statement, StatementEffect, Version,
    internals::{CompiledStatement, Condition, Key, Template, Truth},
};

use crate::glob::Glob;
use crate::{snapshot::PolicyLevels, used_keys::condition_keys};

type Policy = Arc<CompiledPolicy>;

/// A policy, and what is known about its conditions.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Resolution {
    address: usize,
    /// Whether each condition holds, in the order of the statements. `None` if that is not known.
    conditions: Vec<Option<bool>>,
}

/// The result of a [`Resolution`].
struct Resolved {
    /// Keeps the address from being reused for another policy.
    _original: Policy,
    /// `None` if no statement remains.
    result: Option<Policy>,
}

const ALLOW_ALL: &str = r#"{"Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}}"#;
const ALLOW_NONE: &str = r#"{"Statement": {"Effect": "Allow", "NotAction": "*", "Resource": "*"}}"#;

/// A cache of rewritten policies.
#[derive(Default)]
pub(crate) struct Simplifier {
    resolved: BTreeMap<Resolution, Resolved>,
    by_text: BTreeMap<(PolicyKind, String), Option<Policy>>,
}

impl Simplifier {
    /// Evaluates the conditions whose keys all satisfy `is_fixed`. The result is equivalent to
    /// `set` for the requests in which those keys have the same values as in `request`.
    pub(crate) fn resolve(
        &mut self,
        set: &PolicySet,
        request: &Request<'_>,
        is_fixed: impl Fn(&Key) -> bool,
    ) -> PolicySet {
        let holds = |effect, condition: &Condition| {
            let min = if effect == StatementEffect::Deny { Truth::Unknown } else { Truth::True };
            condition_keys(condition).all(&is_fixed).then(|| condition.evaluate(request) >= min)
        };
        self.map(set, |this, policy| {
            let mut conditions = Vec::new();
            for statement in policy.statements() {
                for condition in &statement.conditions {
                    conditions.push(holds(statement.effect, condition));
                }
            }
            this.remove_known_conditions(policy, conditions)
        })
    }

    /// Removes the conditions that are true, and the statements that have a false one.
    fn remove_known_conditions(
        &mut self,
        policy: &Policy,
        conditions: Vec<Option<bool>>,
    ) -> Option<Policy> {
        let resolution = Resolution { address: Arc::as_ptr(policy).addr(), conditions };
        if let Some(resolved) = self.resolved.get(&resolution) {
            return resolved.result.clone();
        }

        let mut values = resolution.conditions.iter().copied();
        let result = self.rewrite(policy, |statement| {
            let mut can_apply = true;
            statement.conditions.retain(|_| {
                let value = values.next().flatten();
                can_apply &= value != Some(false);
                value.is_none()
            });
            can_apply
        });
        let resolved = Resolved { _original: Arc::clone(policy), result: result.clone() };
        self.resolved.insert(resolution, resolved);
        result
    }

    /// Returns a set that is equivalent to `set` for the lowercase patterns `actions`.
    pub(super) fn restrict(&mut self, set: &PolicySet, actions: &[Glob]) -> PolicySet {
        self.map(set, |this, policy| {
            this.rewrite(policy, |statement| {
                let ActionBlock::Action(patterns) = &mut statement.actions else { return true };
                patterns.retain(|pattern| {
                    let pattern = pattern.to_ascii_lowercase();
                    !actions.iter().all(|action| action.is_trivially_disjoint(&pattern))
                });
                !patterns.is_empty()
            })
        })
    }

    /// Applies `edit` to the policies that an account can supply, and orders them canonically.
    fn map(
        &mut self,
        set: &PolicySet,
        edit: impl Fn(&mut Self, &Policy) -> Option<Policy>,
    ) -> PolicySet {
        let source = PolicySource::Session(0);
        let allow_all = self.intern(ALLOW_ALL.into(), PolicyKind::Identity, &source);
        let allow_none = self.intern(ALLOW_NONE.into(), PolicyKind::Identity, &source);

        let mut edit_list = |policies: &Vec<Policy>| {
            sorted(policies.iter().filter_map(|policy| edit(self, policy)).collect())
        };
        let service_control =
            merge_levels(set.service_control.iter().map(&mut edit_list), allow_all.clone());
        let resource_control =
            merge_levels(set.resource_control.iter().map(&mut edit_list), allow_all);
        let identity = edit_list(&set.identity);

        // A policy of these types has an effect even if no statement remains.
        let mut edit_one = |policy| edit(self, policy).or_else(|| allow_none.clone());
        let boundary = set.boundary.as_ref().and_then(&mut edit_one);
        let resource = set.resource.as_ref().and_then(&mut edit_one);
        PolicySet { identity, boundary, resource, service_control, resource_control, ..set.clone() }
    }

    /// Keeps the statements for which `edit` returns `true`. Returns `None` if none remains.
    fn rewrite(
        &mut self,
        policy: &Policy,
        mut edit: impl FnMut(&mut Statement) -> bool,
    ) -> Option<Policy> {
        let Some(document) = policy.document() else { return Some(Arc::clone(policy)) };
        let kept = document.statements().iter().filter_map(|statement| {
            let mut statement = Statement { sid: None, ..statement.clone() };
            edit(&mut statement).then(|| statement.to_json())
        });
        let kept = kept.collect::<Vec<_>>().join(",");
        if kept.is_empty() {
            return None;
        }
        let year = if document.version() == Version::V2012 { 2012 } else { 2008 };
        let text = format!(r#"{{"Version": "{year}-10-17", "Statement": [{kept}]}}"#);
        self.intern(text, document.kind(), policy.source()).or_else(|| Some(Arc::clone(policy)))
    }

    /// Compiles `text`, or returns the policy that was compiled from the same text before.
    fn intern(&mut self, text: String, kind: PolicyKind, source: &PolicySource) -> Option<Policy> {
        let policy = self.by_text.entry((kind, text)).or_insert_with_key(|(_, text)| {
            let document = PolicyDocument::parse(text, kind).ok()?;
            Some(Arc::new(CompiledPolicy::compile(source.clone(), &document)))
        });
        policy.clone()
    }
}

fn sorted(mut policies: Vec<Policy>) -> Vec<Policy> {
    policies.sort_by(|one, other| one.text().cmp(other.text()));
    policies.dedup_by(|one, other| Arc::ptr_eq(one, other));
    policies
}

/// Merges the levels that allow everything into a first one, since only their denies matter.
fn merge_levels(
    levels: impl Iterator<Item = Vec<Policy>>,
    allow_all: Option<Policy>,
) -> PolicyLevels {
    let (unlimited, limited): (Vec<_>, Vec<_>) = levels.partition(|level| {
        level.iter().flat_map(|policy| policy.statements()).any(allows_everything)
    });
    let denies = unlimited.into_iter().flatten().filter(|policy| has_deny(policy));
    let first = sorted(denies.chain(allow_all).collect());
    [first].into_iter().chain(limited).collect()
}

/// Returns `true` if the statement allows every action on every resource, in any context.
pub(crate) fn allows_everything(statement: &CompiledStatement) -> bool {
    let CompiledStatement { effect, actions, .. } = statement;
    *effect == StatementEffect::Allow
        && !actions.negated
        && actions.patterns.iter().any(|pattern| &**pattern == "*")
        && applies_everywhere(statement)
}

/// Returns `true` if the statement applies to its actions for every resource and context.
pub(crate) fn applies_everywhere(statement: &CompiledStatement) -> bool {
    let CompiledStatement { resources, conditions, .. } = statement;
    let is_star = |pattern: &Template| matches!(pattern, Template::Plain(text) if &**text == "*");
    conditions.is_empty()
        && resources
            .as_ref()
            .is_some_and(|element| !element.negated && element.patterns.iter().any(is_star))
}

pub(crate) fn has_deny(policy: &CompiledPolicy) -> bool {
    policy.statements().iter().any(|statement| statement.effect == StatementEffect::Deny)
}

/// Returns `false` if these levels of SCPs deny `action` for every resource and context.
pub fn may_allow_action(levels: &[Vec<Policy>], action: &str) -> bool {
    let Ok(action) = Action::parse(action) else { return true };
    let principal = Principal::anonymous();
    let context = Context::default();
    let request = Request::new(&principal, &action, "*", &context);

    levels.iter().all(|level| {
        let mut has_allow = false;
        let statements = level.iter().flat_map(|policy| policy.statements());
        for statement in statements.filter(|statement| statement.covers_action(&request)) {
            match statement.effect {
                StatementEffect::Allow => has_allow = true,
                StatementEffect::Deny if applies_everywhere(statement) => return false,
                StatementEffect::Deny => {}
            }
        }
        has_allow
    })
}
