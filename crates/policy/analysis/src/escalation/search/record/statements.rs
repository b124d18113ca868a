//! Fills in the statements and attributes of the identities that an attack surface records.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
};

use tidegate_policy::CompiledPolicy;

use super::Selected;
use crate::{
    escalation::{
        Goal, Limit, STEP_ACTIONS,
        engine::Engine,
        service_steps,
        services::passing_actions,
        surface::{
            AttackSurface, Guardrails, PrivilegedIdentity, Rule, Rules, UNLISTED_ACTION, merge,
        },
        world::{Account, Entity, Kind, Policy, UNMODELED},
    },
    glob::Glob,
};

/// The approximate size at which no more identities are recorded.
const SURFACE_BYTES_MAX: usize = 16 << 20;

/// Builds the surface. `limit` is the reason why `selected` may be incomplete.
pub(super) fn record(
    engine: &Engine<'_>,
    selected: BTreeMap<String, Selected>,
    mut limit: Option<Limit>,
) -> AttackSurface {
    let mut surface = AttackSurface::default();
    for account in engine.accounts.by_id.values() {
        surface.other_calls.insert(account.id.to_string(), engine.reaches(account));
        let guardrails = guardrails(engine, account);
        if guardrails != Guardrails::default() {
            surface.guardrails.insert(account.id.to_string(), guardrails);
        }
    }

    let actions = relevant_actions(engine, selected.values());
    let mut writer = Writer { engine, actions, cache: BTreeMap::new() };
    let mut bytes = 0;
    for (name, Selected { entity, mut record }) in selected {
        writer.fill(&mut record, &entity);
        bytes += serde_json::to_vec(&record).map_or(0, |json| json.len());
        if bytes > SURFACE_BYTES_MAX || !engine.meter.poll() {
            limit = Some(Limit::Work);
            break;
        }
        surface.identities.insert(name, record);
    }

    let tested = surface.tested_attributes();
    for record in surface.identities.values_mut() {
        record.attributes.retain(|name, _| tested.contains(name));
    }
    if engine.meter.is_stopped() {
        limit = Some(Limit::Stopped);
    }
    AttackSurface { incomplete: limit.map(|limit| limit.to_string()), ..surface }
}

/// Returns patterns for all actions that a comparison can ask about.
fn relevant_actions<'s>(
    engine: &Engine<'_>,
    selected: impl Iterator<Item = &'s Selected>,
) -> Vec<Glob> {
    let goal = match &engine.options.goal {
        Goal::Access { action, .. } => action,
        _ => UNLISTED_ACTION,
    };
    let mut names = vec![goal];
    names.extend(STEP_ACTIONS);
    names.extend(service_steps().iter().flat_map(|step| &step.actions).map(String::as_str));
    names.extend(UNMODELED.iter().flat_map(|class| &class.members).map(String::as_str));

    let mut patterns: BTreeSet<_> = names.into_iter().map(str::to_ascii_lowercase).collect();
    for trust in selected.filter_map(|selected| selected.entity.trust.as_ref()) {
        patterns.extend(trust.services().flat_map(passing_actions));
    }
    patterns.iter().map(|pattern| Glob::new(pattern)).collect()
}

/// Which allowed actions of a policy are recorded.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Extent {
    Relevant,
    All,
}

struct Writer<'a> {
    engine: &'a Engine<'a>,
    /// The result of [`relevant_actions`].
    actions: Vec<Glob>,
    /// Many identities share each managed policy.
    cache: BTreeMap<(*const Policy, Extent), Vec<Rule>>,
}

impl Writer<'_> {
    fn fill(&mut self, record: &mut PrivilegedIdentity, entity: &Entity) {
        let granted = entity.grants.iter().map(|grant| &grant.policy);
        let policies = granted.chain(entity.versions.iter().map(|(_, policy)| policy));

        // For an identity that is nearly an administrator, any action can be the missing one.
        let is_partial = self.engine.options.goal == Goal::Administrator && !record.has_goal();
        let is_open = |policy: &Rc<Policy>| is_partial && policy.is_open_ended;
        let keeps_all = !record.exceptions.is_empty()
            || !record.path_exceptions.is_empty()
            || policies.clone().any(is_open);
        let extent =
            |policy| if keeps_all || is_open(policy) { Extent::All } else { Extent::Relevant };

        record.permissions = merge(policies.flat_map(|policy| self.rules(policy, extent(policy))));
        if let Some(boundary) = &entity.boundary {
            record.boundary = Some(merge(self.rules(&boundary.policy, extent(&boundary.policy))));
        }
        if let Some(trust) = &entity.trust
            && trust.problem.is_none()
        {
            record.trust = merge(trust.document.iter().flat_map(Rule::all_of));
        }

        let all_policies = entity.policies().chain(&entity.trust);
        record.unreadable = all_policies.filter_map(|policy| policy.problem.clone()).collect();
        record.instance_profile = entity.has_instance_profile;
        record.attributes = attributes(self.engine, entity);
        if entity.kind == Kind::Role
            && let Some(home) = self.engine.account(entity.account)
        {
            let links = home.workloads.of_role(entity).iter();
            record.workloads = links.map(|link| link.workload.clone()).collect();
        }
    }

    fn rules(&mut self, policy: &Rc<Policy>, extent: Extent) -> Vec<Rule> {
        let key = (Rc::as_ptr(policy), extent);
        if let Some(rules) = self.cache.get(&key) {
            return rules.clone();
        }
        let mut rules: Vec<_> = policy.document.iter().flat_map(Rule::all_of).collect();
        if extent == Extent::Relevant {
            rules.retain_mut(|rule| self.restrict(rule));
        }
        self.cache.insert(key, rules.clone());
        rules
    }

    /// Removes the allowed actions that are not relevant. Returns `false` if nothing remains.
    /// Denies stay whole, so a record never allows more than the policy did.
    fn restrict(&self, rule: &mut Rule) -> bool {
        if !rule.is_allow() || !rule.not_action.is_empty() {
            return true;
        }
        rule.action.retain(|pattern| {
            let pattern = pattern.to_ascii_lowercase();
            self.actions
                .iter()
                .take_while(|action| self.engine.meter.tick(pattern.len() * action.steps().len()))
                .filter(|action| !action.is_trivially_disjoint(&pattern))
                .any(|action| Glob::new(&pattern).intersects(action))
        });
        !rule.action.is_empty()
    }
}

/// Returns the values that an entity gives to condition keys, other than through its ARN. The names
/// are those of [`AttackSurface::tested_attributes`].
fn attributes(engine: &Engine<'_>, entity: &Entity) -> BTreeMap<String, String> {
    let mut attributes = BTreeMap::from([("userid".to_owned(), entity.unique_id.clone())]);
    if !engine.options.hide_guardrails
        && let Some(home) = engine.account(entity.account)
        && let Some(organization) = &home.organization
    {
        attributes.insert("orgid".to_owned(), organization.id().to_owned());
        if let Some(path) = organization.paths().last() {
            attributes.insert("orgpaths".to_owned(), path.as_str().to_owned());
        }
    }
    if let Some(arn) = entity.boundary_arn() {
        attributes.insert("permissionsboundary".to_owned(), arn.to_owned());
    }
    for (key, value) in &entity.tags {
        attributes.insert(format!("tag/{}", key.to_lowercase()), value.clone());
    }
    attributes
}

fn guardrails(engine: &Engine<'_>, account: &Account) -> Guardrails {
    let rules_of_level = |policies: &Vec<Arc<CompiledPolicy>>| -> Rules {
        let documents = policies.iter().filter_map(|policy| policy.document());
        merge(documents.flat_map(|document| Rule::all_of(&document)))
    };
    let scps = account.service_control.iter().map(rules_of_level).collect();
    let rcps = account.resource_control.iter().flat_map(rules_of_level);
    let rcps = merge(rcps.filter(|rule| !rule.is_allow()));

    let all = Guardrails { scps, rcps, hidden: None };
    if engine.options.hide_guardrails && all != Guardrails::default() {
        return Guardrails { hidden: checksum(&all), ..Guardrails::default() };
    }
    all
}

/// Computes FNV-1a, folded to 16 bits. A longer checksum would let the caller recover a value by
/// guessing it.
fn checksum(guardrails: &Guardrails) -> Option<u16> {
    let mut hash: u32 = 0x811c_9dc5;
    for byte in serde_json::to_vec(guardrails).unwrap_or_default() {
        hash = (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    }
    u16::try_from((hash >> 16) ^ (hash & 0xffff)).ok()
}
