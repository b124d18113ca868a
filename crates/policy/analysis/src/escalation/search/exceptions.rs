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
    /// Returns the end of a path and its exceptions, if `caller` is allowed all that its policies
    /// do not name. It must not be a full administrator.
    pub(super) fn limited_end<'i>(
        &self,
        caller: &'i Identity,
    ) -> Option<&'i (Step, BTreeSet<String>)> {
        let compute = || Some((self.permit_unlisted(caller)?, self.exceptions(caller)?));
        self.memoize(&caller.limited_end, compute)
    }

    /// Finds a context in which `caller` is allowed an action and a resource that no policy names.
    fn permit_unlisted(&self, caller: &Identity) -> Option<Step> {
        let home = caller.home.as_ref()?;
        let entity = &caller.entity;
        if !entity.grants.iter().any(|grant| grant.policy.is_open_ended)
            || !entity.boundary.iter().all(|boundary| boundary.policy.is_open_ended)
        {
            return None;
        }

        let unlisted = format!("arn:{}:any:any:{}:any", home.partition, home.id);
        let probes = ["*".to_owned(), unlisted].map(|arn| (StepAction::new(UNLISTED_ACTION), arn));
        let open = home.open_actions.get_or_init(|| open_actions(home, &self.meter));
        let attempts = open.iter().map(|action| Attempt::new(action, Target::Everything(&probes)));
        let steps = attempts.filter_map(|attempt| Some(self.permit(caller, &attempt)?.step));
        most_certain(steps, Step::is_certain)
    }

    /// Describes what the policies of `caller` exclude.
    fn exceptions(&self, caller: &Identity) -> Option<BTreeSet<String>> {
        let bytes: usize = caller.entity.policies().map(|policy| policy.text().len()).sum();
        if !self.meter.spend(1 + bytes / 128) {
            return None;
        }

        let action = StepAction::new(UNLISTED_ACTION);
        let request = Request::new(&caller.principal, &action.action, "*", &self.context);
        // A Deny that exempts this principal is not one of its exceptions.
        let own = Simplifier::default().resolve(&caller.policies, &request, |key| {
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

/// Returns an action pattern and a resource pattern that cover all that `exception` excludes.
pub(in crate::escalation) fn exception_bounds(exception: &str) -> (&str, String) {
    let (excluded, _) = exception.split_once(APART).unwrap_or((exception, ""));
    let words: Vec<_> = excluded.split(' ').collect();
    match *words.as_slice() {
        [] | ["all", "but", ..] => ("*", "*".to_owned()),
        // The rest of an ARN can have a space or a policy variable.
        [action, "on", arn, ..] if arn.starts_with("arn:") => {
            (action, format!("{}*", arn.split('$').next().unwrap_or_default()))
        }
        [action, ..] => (action, "*".to_owned()),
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
            let resources = resources(deny);
            let condition = condition(deny, "if");
            for action in actions(deny) {
                for resource in &resources {
                    self.add(format!("{action}{resource}{condition}"))?;
                }
            }
        }

        let mut broad: Vec<_> = allows.iter().copied().filter(|allow| is_broad(allow)).collect();
        if broad.is_empty() {
            return None;
        }
        // An `Allow` that applies everywhere makes the limits of the others irrelevant.
        if broad.iter().any(|allow| limits(allow).is_empty()) {
            broad.retain(|allow| limits(allow).is_empty());
        }
        for allow in broad {
            if !self.meter.spend_steps(256 * allows.len()) {
                return None;
            }
            let mut others = allows.clone();
            others.retain(|other| !core::ptr::eq(*other, allow));
            self.add_omissions(allow, &others)?;
        }
        Some(())
    }

    /// Adds all that a broad `Allow` leaves out.
    fn add_omissions(&mut self, allow: &Statement, others: &[&Statement]) -> Option<()> {
        if let ActionBlock::NotAction(patterns) = &allow.actions {
            for pattern in patterns {
                self.add_omission(pattern, "", others)?;
            }
        }
        if let ResourceBlock::NotResource(arns) = &allow.resources {
            for arn in arns {
                self.add_omission("*", &format!(" on {arn}"), others)?;
            }
        }
        if !allow.conditions.is_empty() {
            self.add_omission("*", &condition(allow, "unless"), others)?;
        }
        Some(())
    }

    /// Adds actions that one `Allow` leaves out, with the parts of them that `others` allow.
    fn add_omission(&mut self, pattern: &str, scope: &str, others: &[&Statement]) -> Option<()> {
        let omitted = Glob::new(&pattern.to_ascii_lowercase());
        let mut allowed = BTreeSet::new();
        for other in others {
            let listed = other.actions.listed();
            let limits = limits(other);
            let bytes: usize = listed.iter().map(|action| action.len()).sum();
            if !self.meter.spend_steps(bytes * pattern.len() + 16 * limits.len()) {
                return None;
            }

            let mut shared: Vec<_> = listed.iter().map(|a| a.to_ascii_lowercase()).collect();
            shared
                .retain(|a| !omitted.is_trivially_disjoint(a) && Glob::new(a).intersects(&omitted));
            let lists_all = shared.iter().any(|action| Glob::new(action).covers(&omitted));
            let is_negated = matches!(other.actions, ActionBlock::NotAction(_));
            let allows_all = if is_negated { shared.is_empty() } else { lists_all };

            if allows_all && limits.is_empty() {
                return Some(());
            } else if allows_all {
                allowed.insert(spelling(pattern) + &limits);
            } else if !is_negated {
                if !self.meter.spend(shared.len() * limits.len() / 64) {
                    return None;
                }
                allowed.extend(shared.iter().map(|action| spelling(action) + &limits));
            } else if !lists_all {
                let names = sorted(shared.iter().map(|action| spelling(action)), ", ");
                allowed.insert(format!("all but {names}{limits}"));
            }
        }
        let separator = if allowed.is_empty() { "" } else { APART };
        self.add(format!("{}{scope}{separator}{}", spelling(pattern), sorted(allowed, "; ")))
    }
}

/// Returns `true` if a statement covers all actions and resources that it does not name.
fn is_broad(Statement { actions, resources, .. }: &Statement) -> bool {
    let has_all = |list: &[Box<str>]| list.iter().any(|item| matches!(&**item, "*" | "*:*"));
    let has_broad_actions = match actions {
        ActionBlock::Action(list) => has_all(list),
        ActionBlock::NotAction(list) => !has_all(list),
    };
    let has_broad_resources = match resources {
        ResourceBlock::Resource(list) => has_all(list),
        other => !has_all(other.listed()),
    };
    has_broad_actions && has_broad_resources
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
