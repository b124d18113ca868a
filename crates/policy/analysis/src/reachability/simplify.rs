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
/// A policy's address, and the value of each of its conditions where it is known.
type Resolution = (usize, Vec<Option<bool>>);

const ALLOW_ALL: &str = r#"{"Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}}"#;
const ALLOW_NONE: &str = r#"{"Statement": {"Effect": "Allow", "NotAction": "*", "Resource": "*"}}"#;

/// A cache of rewritten policies.
#[derive(Default)]
pub(crate) struct Simplifier {
    /// The original, which keeps its address valid, and the result.
    resolved: BTreeMap<Resolution, (Policy, Option<Policy>)>,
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
            let mut values = Vec::new();
            for statement in policy.statements() {
                values.extend(statement.conditions.iter().map(|c| holds(statement.effect, c)));
            }
            let key = (Arc::as_ptr(policy).addr(), values);
            if let Some((_, result)) = this.resolved.get(&key) {
                return result.clone();
            }
            let mut values = key.1.iter().copied();
            let result = this.rewrite(policy, |statement| {
                let mut can_apply = true;
                statement.conditions.retain(|_| {
                    let value = values.next().flatten();
                    can_apply &= value != Some(false);
                    value.is_none()
                });
                can_apply
            });
            this.resolved.insert(key, (Arc::clone(policy), result.clone()));
            result
        })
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
        let [all, none] = [ALLOW_ALL, ALLOW_NONE]
            .map(|text| self.intern(text.into(), PolicyKind::Identity, &PolicySource::Session(0)));
        let mut list = |policies: &[Policy]| {
            sorted(policies.iter().filter_map(|policy| edit(self, policy)).collect())
        };
        let [service_control, resource_control] = [&set.service_control, &set.resource_control]
            .map(|levels| merge_levels(levels.iter().map(|level| list(level)), all.clone()));
        let identity = list(&set.identity);
        let [boundary, resource] = [&set.boundary, &set.resource]
            .map(|policy| edit(self, policy.as_ref()?).or_else(|| none.clone()));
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
fn merge_levels(levels: impl Iterator<Item = Vec<Policy>>, all: Option<Policy>) -> PolicyLevels {
    let (open, limited): (Vec<_>, Vec<_>) =
        levels.partition(|level| level.iter().flat_map(|p| p.statements()).any(allows_everything));
    let first = open.into_iter().flatten().filter(|policy| has_deny(policy)).chain(all);
    [sorted(first.collect())].into_iter().chain(limited).collect()
}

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
        && resources.as_ref().is_some_and(|r| !r.negated && r.patterns.iter().any(is_star))
}

pub(crate) fn has_deny(policy: &CompiledPolicy) -> bool {
    policy.statements().iter().any(|statement| statement.effect == StatementEffect::Deny)
}

/// Returns `false` if these levels of SCPs deny `action` for every resource and context.
pub fn may_allow_action(levels: &[Vec<Policy>], action: &str) -> bool {
    let Ok(action) = Action::parse(action) else { return true };
    let (principal, context) = (Principal::anonymous(), Context::default());
    let request = Request::new(&principal, &action, "*", &context);
    levels.iter().all(|level| {
        let with_effect = |effect| {
            level.iter().flat_map(|policy| policy.statements()).filter(move |s| s.effect == effect)
        };
        with_effect(StatementEffect::Allow).any(|s| s.covers_action(&request))
            && !with_effect(StatementEffect::Deny)
                .any(|s| applies_everywhere(s) && s.covers_action(&request))
    })
}
