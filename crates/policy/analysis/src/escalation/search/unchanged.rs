//! Recognizes changes that cannot affect any path to administrator, so that no search is needed.
//!
//! Most changes only add or remove allowed actions, and few actions can be part of a path. Any
//! other kind of change, such as a new role or an edited `Deny`, is assumed to matter.

use core::hash::Hasher;
use std::collections::{BTreeMap, BTreeSet};

use tidegate_base::{AccountId, UnixMillis};
use tidegate_policy::{PolicyKind, iam_arn};

use super::goal::{UNLISTED_ACTION, open_actions};
use crate::{
    escalation::{
        Goal, Options, Step,
        engine::Engine,
        services::is_read,
        surface::Rule,
        world::{Entity, Policy, may_match_step},
    },
    glob::Glob,
    snapshot::{Slot, Snapshot, StoredPolicy},
};

/// The identity policies of a snapshot. A managed policy has one for each version.
type Policies = BTreeMap<Slot, Vec<StoredPolicy>>;

/// The result of [`unchanged_paths`].
#[derive(Debug, Default)]
pub struct UnchangedPaths {
    /// The ARNs of the users and roles that are full administrators, without any condition. It is
    /// left empty if the snapshots are equal.
    pub administrators: BTreeSet<String>,
}

/// Returns `Some` if two snapshots evidently have the same paths to administrator. This takes far
/// less time than a search. `None` means that they have to be searched.
pub fn unchanged_paths(
    old: &Snapshot,
    new: &Snapshot,
    now: UnixMillis,
    should_continue: &dyn Fn() -> bool,
) -> Option<UnchangedPaths> {
    if Structure::of(old) == Structure::of(new) {
        return Some(UnchangedPaths::default());
    }
    let (old_structure, old_policies) = separate(old);
    let (new_structure, new_policies) = separate(new);
    if old_structure != new_structure || old.unread != new.unread {
        return None;
    }

    let mut actions = BTreeSet::new();
    let mut owners = BTreeSet::new();
    for (slot, versions) in &new_policies {
        for (before, after) in old_policies.get(slot)?.iter().zip(versions) {
            if before.text() != after.text() {
                let account = new.accounts.get(&AccountId::in_arn(&slot.owner)?)?;
                // A condition on the organization can make a whole policy unknown.
                account.check_organization(before.compiled().ok()?).ok()?;
                account.check_organization(after.compiled().ok()?).ok()?;
                actions.extend(changed_actions(before, after)?);
                owners.insert(slot.owner.as_str());
            }
        }
    }

    let options = Options::new(Goal::Administrator, now);
    let engine = Engine::new(new, &options, should_continue);
    let is_changed = |entity: &Entity| {
        owners.contains(&*entity.arn) || entity.groups.iter().any(|group| owners.contains(&**group))
    };
    // The exceptions of an administrator depend on all of its statements.
    let is_open_ended = |entity: &Entity| policies(entity).any(|policy| policy.is_open_ended);
    if engine.accounts.entities().any(|entity| is_changed(entity) && is_open_ended(entity))
        || !actions.is_empty() && may_matter(&engine, &actions)
    {
        return None;
    }
    Some(UnchangedPaths { administrators: full_administrators(&engine)? })
}

/// Everything that a search reads, as bytes. Unlike a hash, it has no collisions.
#[derive(Default, PartialEq)]
struct Structure(Vec<u8>);

impl Structure {
    fn of(snapshot: &Snapshot) -> Self {
        let mut structure = Self::default();
        for account in snapshot.accounts.values() {
            account.fingerprint(&mut structure);
        }
        structure
    }
}

impl Hasher for Structure {
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn finish(&self) -> u64 {
        0
    }
}

/// Separates the documents of the identity policies from the rest of a search's input.
fn separate(snapshot: &Snapshot) -> (Structure, Policies) {
    let mut policies = Policies::new();
    let mut rest = snapshot.map_policies(&mut |slot, policy| {
        if !matches!(slot.kind, PolicyKind::Identity | PolicyKind::Boundary) {
            return None;
        }
        policies.entry(slot.clone()).or_default().push(policy.clone());
        policy.with_text("", slot.kind)
    });

    for account in rest.accounts.values_mut() {
        // A search reads no resource policy other than a trust policy.
        account.resource_policies.retain(|arn, _| iam_arn::has_type(arn, "role"));
    }
    (Structure::of(&rest), policies)
}

/// Returns lowercase patterns for the actions that two policies allow differently. Returns `None`
/// if they also differ in a `Deny` or a `NotAction`.
fn changed_actions(old: &StoredPolicy, new: &StoredPolicy) -> Option<BTreeSet<String>> {
    let old = single_action_rules(old)?;
    let new = single_action_rules(new)?;
    let mut actions = BTreeSet::new();
    for rule in old.symmetric_difference(&new) {
        if !rule.is_allow() || rule.action.is_empty() {
            return None;
        }
        actions.extend(rule.action.iter().map(|pattern| pattern.to_ascii_lowercase()));
    }
    Some(actions)
}

/// Splits the statements of a policy so that none lists more than one `Action`.
fn single_action_rules(policy: &StoredPolicy) -> Option<BTreeSet<Rule>> {
    let document = policy.compiled().ok()?.document()?;
    let mut rules = BTreeSet::new();
    for mut rule in Rule::all_of(&document) {
        let actions = core::mem::take(&mut rule.action);
        if actions.is_empty() {
            rules.insert(rule);
            continue;
        }
        for action in actions {
            let mut single = rule.clone();
            single.action.insert(action);
            rules.insert(single);
        }
    }
    Some(rules)
}

/// Iterates over the policies of a user, role or group, or over the versions of a managed policy.
fn policies(entity: &Entity) -> impl Iterator<Item = &Policy> {
    let versions = entity.versions.iter().map(|(_, policy)| policy);
    entity.policies().chain(versions).map(|policy| &**policy)
}

/// Returns `true` if one of the lowercase patterns covers an action that a path may need.
fn may_matter(engine: &Engine<'_>, patterns: &BTreeSet<String>) -> bool {
    // If the SCPs allow only some services, a list of their actions can make an administrator.
    for account in engine.accounts.by_id.values() {
        if !open_actions(account, &engine.meter).iter().any(|action| action == UNLISTED_ACTION) {
            return true;
        }
    }

    // A path can combine a `NotAction` with a policy that allows what it leaves out.
    let mut left_out = BTreeSet::new();
    for statement in
        engine.accounts.entities().flat_map(|e| policies(e)).flat_map(Policy::statements)
    {
        if statement.is_allow() && statement.compiled.actions.negated {
            left_out.extend(statement.compiled.actions.patterns.iter().map(|pattern| &**pattern));
        }
    }

    patterns.iter().any(|pattern| {
        let Some((service, name)) = pattern.split_once(':') else { return true };
        let glob = Glob::new(pattern);
        service.contains(['*', '?'])
            || may_match_step(pattern)
            || !is_read(name) && engine.may_pass_role_through(service)
            || left_out.iter().any(|other| Glob::new(other).intersects(&glob))
    })
}

/// Returns the principals that are full administrators as they are, unless the engine is stopped.
fn full_administrators(engine: &Engine<'_>) -> Option<BTreeSet<String>> {
    let mut administrators = BTreeSet::new();
    for entity in engine.accounts.entities().filter(|entity| !entity.is_disabled) {
        let Some(start) = super::start(engine, entity) else { continue };
        let (end, _) = engine.meter.phase(engine.options.work_limit, || engine.end(&start));
        if end.is_some_and(Step::is_certain) {
            administrators.insert(entity.arn.to_string());
        }
    }
    if engine.meter.is_stopped() { None } else { Some(administrators) }
}
