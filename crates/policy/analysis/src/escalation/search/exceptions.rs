//! Administrators with exceptions: identities whose policies name what they may not do, and allow
//! the rest.

use std::{collections::BTreeSet, sync::Arc};

use tidegate_policy::{
    ActionBlock, CompiledPolicy, ConditionEntry, PolicyDocument, Request, ResourceBlock, Statement,
    StatementEffect, catalog, internals::Key,
};

use super::goal::{UNLISTED_ACTION, open_actions};
use crate::{
    escalation::{
        Limit, Step,
        engine::{Engine, Meter},
        permit::{Attempt, Target},
        steps::most_certain,
        world::{Identity, StepAction},
    },
    glob::Glob,
    reachability::simplify::Simplifier,
};

/// The size of one identity's exceptions beyond which its result is unknown.
const EXCEPTIONS_BYTES_MAX: usize = 256 << 10;
/// Introduces the parts of an exception that other statements allow.
const APART: &str = ", apart from ";

impl Engine<'_> {
    /// Returns the end of a path and its exceptions, if `holder` is allowed all that its policies
    /// do not name. It must not be a full administrator.
    pub(super) fn limited_end<'i>(
        &self,
        holder: &'i Identity,
    ) -> Option<&'i (Step, BTreeSet<String>)> {
        let compute = || Some((self.permit_unlisted(holder)?, self.exceptions(holder)?));
        self.memoize(&holder.limited_end, compute)
    }

    /// Finds a context in which `holder` is allowed an action and a resource that no policy names.
    fn permit_unlisted(&self, holder: &Identity) -> Option<Step> {
        let (home, entity) = (holder.home.as_ref()?, &holder.entity);
        (entity.grants.iter().any(|grant| grant.policy.is_open_ended)
            && entity.boundary.iter().all(|boundary| boundary.policy.is_open_ended))
        .then_some(())?;
        let unlisted = format!("arn:{}:any:any:{}:any", home.partition, home.id);
        let probes = ["*".to_owned(), unlisted].map(|arn| (StepAction::new(UNLISTED_ACTION), arn));
        let open = home.open_actions.get_or_init(|| open_actions(home, &self.meter));
        let attempts = open.iter().map(|action| Attempt::new(action, Target::Everything(&probes)));
        let steps = attempts.filter_map(|attempt| Some(self.permit(holder, &attempt)?.step));
        most_certain(steps, Step::is_certain)
    }

    fn exceptions(&self, holder: &Identity) -> Option<BTreeSet<String>> {
        let bytes: usize = holder.entity.policies().map(|policy| policy.text().len()).sum();
        self.meter.spend(1 + bytes / 128).then_some(())?;
        let action = StepAction::new(UNLISTED_ACTION);
        let request = Request::new(&holder.principal, &action.action, "*", &self.context);
        // A Deny that exempts this principal is not one of its exceptions.
        let own = Simplifier::default().resolve(&holder.policies, &request, |key| {
            matches!(key, Key::PrincipalArn | Key::PrincipalTag(_) | Key::Username)
        });
        let mut list = List { meter: &self.meter, texts: BTreeSet::new(), bytes: 0 };
        list.add_policies(&own.identity)?;
        if own.boundary.is_some() {
            list.add_policies(own.boundary.as_slice())?;
        }
        self.count_memo(list.bytes);
        Some(list.texts).filter(|texts| !texts.is_empty())
    }

    /// Returns `true` if one of `others` evidently excludes all that `exception` does.
    pub(super) fn keeps_exception(&self, others: &BTreeSet<String>, exception: &str) -> bool {
        let (_, allowed) = exception.split_once(APART).unwrap_or_default();
        let allowed: BTreeSet<_> = allowed.split("; ").collect();
        let action = exception.split([' ', ',']).next().unwrap_or_default().to_ascii_lowercase();
        let covers = |other: &String| {
            let (pattern, rest) = other.split_once(APART).unwrap_or((other, ""));
            self.meter.matches(&pattern.to_ascii_lowercase(), &action)
                && rest.split_terminator("; ").all(|part| allowed.contains(part))
        };
        others.contains(exception)
            || others.iter().take_while(|other| self.meter.spend_steps(other.len())).any(covers)
    }
}

/// The exceptions so far. Its methods return `None` if the list cannot be completed.
struct List<'a> {
    meter: &'a Meter<'a>,
    texts: BTreeSet<String>,
    bytes: usize,
}

impl List<'_> {
    fn add(&mut self, text: String) -> Option<()> {
        self.bytes += text.len();
        if self.bytes > EXCEPTIONS_BYTES_MAX {
            self.meter.record(Limit::Work);
            return None;
        }
        self.texts.insert(text);
        self.meter.spend_steps(1_024).then_some(())
    }

    /// Adds what the identity policies, or a boundary, deny or leave out.
    fn add_policies(&mut self, policies: &[Arc<CompiledPolicy>]) -> Option<()> {
        let documents: Vec<_> = policies.iter().filter_map(|policy| policy.document()).collect();
        let statements = documents.iter().flat_map(PolicyDocument::statements);
        let (allows, denies): (Vec<_>, Vec<_>) =
            statements.partition(|statement| statement.effect == StatementEffect::Allow);
        for deny in denies {
            let (resources, condition) = (resources(deny), condition(deny, "if"));
            for action in actions(deny) {
                resources.iter().try_for_each(|on| self.add(format!("{action}{on}{condition}")))?;
            }
        }
        let broad: Vec<_> = allows.iter().filter(|allow| is_broad(allow)).collect();
        let has_plain = broad.iter().any(|allow| limits(allow).is_empty());
        for allow in broad.iter().filter(|allow| !has_plain || limits(allow).is_empty()) {
            self.meter.spend_steps(256 * allows.len()).then_some(())?;
            let others: Vec<_> =
                allows.iter().copied().filter(|other| !core::ptr::eq(*other, **allow)).collect();
            if let ActionBlock::NotAction(patterns) = &allow.actions {
                patterns.iter().try_for_each(|pattern| self.add_gap(pattern, "", &others))?;
            }
            if let ResourceBlock::NotResource(arns) = &allow.resources {
                arns.iter()
                    .try_for_each(|arn| self.add_gap("*", &format!(" on {arn}"), &others))?;
            }
            if !allow.conditions.is_empty() {
                self.add_gap("*", &condition(allow, "unless"), &others)?;
            }
        }
        (!broad.is_empty()).then_some(())
    }

    /// Adds actions that one `Allow` leaves out, with the parts of them that `others` allow.
    fn add_gap(&mut self, pattern: &str, scope: &str, others: &[&Statement]) -> Option<()> {
        let (gap, mut allowed) = (Glob::new(&pattern.to_ascii_lowercase()), BTreeSet::new());
        for other in others {
            let (listed, limits) = (other.actions.listed(), limits(other));
            let bytes: usize = listed.iter().map(|action| action.len()).sum();
            self.meter.spend_steps(bytes * pattern.len() + 16 * limits.len()).then_some(())?;
            let mut shared: Vec<_> = listed.iter().map(|a| a.to_ascii_lowercase()).collect();
            shared.retain(|a| !gap.is_trivially_disjoint(a) && Glob::new(a).intersects(&gap));
            let lists_all = shared.iter().any(|action| Glob::new(action).covers(&gap));
            let (allows_all, allows_none, prefix) = match other.actions {
                ActionBlock::Action(_) => (lists_all, shared.is_empty(), ""),
                ActionBlock::NotAction(_) => (shared.is_empty(), lists_all, "all but "),
            };
            if allows_all && limits.is_empty() {
                return Some(());
            } else if allows_all {
                allowed.insert(spelling(pattern) + &limits);
            } else if prefix.is_empty() {
                self.meter.spend(shared.len() * limits.len() / 64).then_some(())?;
                allowed.extend(shared.iter().map(|action| spelling(action) + &limits));
            } else if !allows_none {
                let names = sorted(shared.iter().map(|action| spelling(action)), ", ");
                allowed.insert(format!("{prefix}{names}{limits}"));
            }
        }
        let but = if allowed.is_empty() { "" } else { APART };
        self.add(format!("{}{scope}{but}{}", spelling(pattern), sorted(allowed, "; ")))
    }
}

/// Returns `true` if a statement covers all actions and resources that it does not name.
fn is_broad(Statement { actions, resources, .. }: &Statement) -> bool {
    let has_all = |list: &[Box<str>]| list.iter().any(|item| matches!(&**item, "*" | "*:*"));
    matches!(actions, ActionBlock::Action(_)) == has_all(actions.listed())
        && matches!(resources, ResourceBlock::Resource(_)) == has_all(resources.listed())
}

fn sorted(items: impl IntoIterator<Item = impl ToString>, separator: &str) -> String {
    let distinct: BTreeSet<_> = items.into_iter().map(|item| item.to_string()).collect();
    Vec::from_iter(distinct).join(separator)
}

/// Returns the same text for an action or pattern in any case.
fn spelling(action: &str) -> String {
    catalog::action(action).map_or_else(|| action.to_ascii_lowercase(), ToString::to_string)
}

fn actions(statement: &Statement) -> Vec<String> {
    let names = statement.actions.listed().iter().map(|action| spelling(action));
    match statement.actions {
        ActionBlock::Action(_) => names.collect(),
        ActionBlock::NotAction(_) => vec![format!("all but {}", sorted(names, ", "))],
    }
}

/// Returns a phrase for each resource. It is empty for `*`.
fn resources(statement: &Statement) -> Vec<String> {
    match &statement.resources {
        ResourceBlock::NotResource(arns) => vec![format!(" on all but {}", sorted(arns, ", "))],
        ResourceBlock::Resource(arns) if arns.iter().all(|arn| &**arn != "*") => {
            arns.iter().map(|arn| format!(" on {arn}")).collect()
        }
        _ => vec![String::new()],
    }
}

/// Returns a clause for the statement's conditions. It is empty if there are none.
fn condition(statement: &Statement, conjunction: &str) -> String {
    let test = |ConditionEntry { operator, key, values }: &ConditionEntry| {
        format!("{key} {operator} {}", sorted(values.iter().map(|v| format!("{v:?}")), ", "))
    };
    let tests = sorted(statement.conditions.iter().map(test), " and ");
    if tests.is_empty() { tests } else { format!(" {conjunction} {tests}") }
}

/// Describes a statement's resources and conditions. The text is empty if it applies everywhere.
fn limits(statement: &Statement) -> String {
    sorted(resources(statement), " and") + &condition(statement, "if")
}
