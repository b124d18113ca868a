//! The tags and session attributes that policies reward, and the calls that set them.
//!
//! A tag can have any value, so the search tries only those that some condition suggests. Each such
//! suggestion is a *hint*.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use tidegate_policy::{
    ConditionEntry, PolicyDocument,
    global_keys::{self, REQUEST_TAG, tag_key, tag_name},
    iam_arn,
    internals::{Comparison, Condition, Key, Qualifier, Template, TemplatePart},
};

use super::{Actor, Move};
use crate::{
    escalation::{
        Call, Goal, Limit,
        call::set_tag,
        engine::{Engine, Meter},
        permit::{Attempt, Permit, Values, is_valid},
        world::{Change, Entity, Identity, Kind, PolicyStatement},
    },
    reachability::values::boundary_values,
    used_keys::variables,
};

const SESSION_NAME: &str = "sts:RoleSessionName";
/// The most combinations of values that one call is tried with.
const COMBINATIONS_MAX: usize = 512;

/// A requirement that a condition places on a value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Hint {
    Matching(String),
    /// Absent, or not matching the pattern.
    Avoiding(String),
}

impl Hint {
    fn is_met(&self, value: Option<&String>, meter: &Meter<'_>) -> bool {
        let matches = value.is_some_and(|value| meter.matches(self.pattern(), value));
        match self {
            Self::Matching(_) => matches,
            Self::Avoiding(_) => !matches,
        }
    }

    fn pattern(&self) -> &str {
        let (Self::Matching(pattern) | Self::Avoiding(pattern)) = self;
        pattern
    }
}

/// Values that may get a request allowed, by the condition key of the argument that sets them.
#[derive(Clone, Default)]
pub(crate) struct Hints(BTreeMap<String, BTreeSet<Hint>>);

impl Hints {
    fn add(&mut self, key: &str, hints: impl IntoIterator<Item = Hint>) {
        let known = self.0.keys().find(|known| known.eq_ignore_ascii_case(key));
        self.0.entry(known.map_or(key, String::as_str).to_owned()).or_default().extend(hints);
    }

    fn add_tag(&mut self, tag: &str, values: impl IntoIterator<Item = String>) {
        self.add(&tag_key(REQUEST_TAG, tag), values.into_iter().map(Hint::Matching));
    }

    pub(super) fn len(&self) -> usize {
        self.0.values().map(BTreeSet::len).sum()
    }

    /// Returns the approximate size in memory.
    fn bytes(&self) -> usize {
        let hints = self.0.values().flatten().map(Hint::pattern);
        hints.chain(self.0.keys().map(String::as_str)).map(|text| 64 + text.len()).sum()
    }

    fn retain_tags(&mut self) {
        self.0.retain(|key, _| key.starts_with(REQUEST_TAG));
    }

    pub(super) fn remove_tags(&mut self) {
        self.0.retain(|key, _| !key.starts_with(REQUEST_TAG));
    }

    fn prefers_absent(&self, tag: &str) -> bool {
        let key = tag_key(REQUEST_TAG, tag);
        let own = self.0.iter().filter(|(own, _)| own.eq_ignore_ascii_case(&key));
        own.flat_map(|(_, hints)| hints).any(|hint| matches!(hint, Hint::Avoiding(_)))
    }

    pub(super) fn has_session_name(&self) -> bool {
        self.0.contains_key(SESSION_NAME)
    }

    /// Returns the hints that the entity's tags do not meet already.
    pub(super) fn unmet_by(&self, entity: &Entity, meter: &Meter<'_>) -> Self {
        if meter.is_spent() || !meter.spend_steps(self.bytes()) {
            return Self::default();
        }
        let mut unmet = self.clone();
        for (key, hints) in &mut unmet.0 {
            let value = tag_name(key, REQUEST_TAG).and_then(|tag| entity.tag(tag));
            hints.retain(|hint| !hint.is_met(value, meter));
        }
        unmet
    }
}

fn resource_tag(key: &str) -> Option<&str> {
    tag_name(key, global_keys::RESOURCE_TAG).or_else(|| tag_name(key, "iam:ResourceTag/"))
}

impl Engine<'_> {
    /// Returns what makes a condition hold in an `Allow`, or fail in a `Deny`.
    fn hints_of(
        &self,
        caller: &Identity,
        statement: PolicyStatement<'_>,
        (condition, entry): (&Condition, &ConditionEntry),
    ) -> Vec<Hint> {
        let ConditionEntry { operator, values, .. } = entry;
        let mut patterns = boundary_values(operator.comparison, values);
        if operator.comparison == Comparison::Null {
            patterns.push("*".to_owned());
        }
        let is_typed = !patterns.is_empty();
        patterns.extend(self.patterns(caller, condition.templates()).into_iter().map(Into::into));
        let is_wanted = is_typed || statement.is_allow() != operator.negated;
        let hint = if is_wanted { Hint::Matching } else { Hint::Avoiding };
        let mut hints: Vec<_> = patterns.into_iter().map(hint).collect();
        // These operators can be decided by the absence of the key.
        if is_typed || operator.if_exists || operator.qualifier != Qualifier::None {
            hints.push(Hint::Avoiding("*".to_owned()));
        }
        hints
    }

    /// Charges for looking up the keys of `condition` in `hints`. Returns `false` to stop.
    fn spend_on_hints(&self, hints: &Hints, condition: &Condition) -> bool {
        let keys = 1 + variables(condition.templates()).count();
        self.meter.spend_steps(16 * (keys * (1 + hints.0.len()) + condition.templates().len()))
    }

    /// Adds the resource tags that `statement` asks for when `caller` is the caller.
    pub(super) fn add_resource_hints(
        &self,
        hints: &mut Hints,
        caller: &Identity,
        statement: PolicyStatement<'_>,
    ) {
        for test @ (condition, entry) in statement.conditions() {
            if !self.spend_on_hints(hints, condition) {
                return;
            }
            if let Some(tag) = resource_tag(&entry.key) {
                hints.add(&tag_key(REQUEST_TAG, tag), self.hints_of(caller, statement, test));
            }
            for variable in variables(condition.templates()) {
                if let Some(tag) = resource_tag(&variable.to_string()) {
                    let own = Template::new(&format!("${{{}}}", entry.key), true);
                    hints.add_tag(tag, self.patterns(caller, [&own]).into_iter().map(Into::into));
                }
            }
        }
    }

    /// Returns the tags, session names and source identities that may give `caller` more access.
    pub(super) fn principal_hints<'i>(&self, caller: &'i Identity) -> &'i Hints {
        static NONE: Hints = Hints(BTreeMap::new());
        if caller.hints.get().is_none() && !self.meter.is_spent() {
            let mut hints = self.hints_from_policies(caller);
            self.add_trusted_session_names(&mut hints, caller);
            let hints = hints.unmet_by(&caller.entity, &self.meter);
            // Hints that were cut off must not be reused by a later phase.
            if !self.meter.is_spent() {
                self.count_memo(hints.bytes());
                caller.hints.get_or_init(|| hints);
            }
        }
        caller.hints.get().unwrap_or(&NONE)
    }

    /// Collects hints from the caller's policies, from trust policies and from RCPs.
    fn hints_from_policies(&self, caller: &Identity) -> Hints {
        let trusts = self.accounts.selective_roles.iter().flat_map(|role| &role.trust);
        let rcps = self.accounts.by_id.values().flat_map(|account| &account.rcps);
        let policies = caller.binding_policies().chain(trusts).chain(rcps);
        self.meter.spend(self.accounts.selective_roles.len() / 16);

        let mut hints = Hints::default();
        for policy in policies.take_while(|policy| self.meter.spend_steps(policy.text().len())) {
            for statement in policy.statements() {
                let is_own_deny = !statement.is_allow() && !statement.is_guardrail;
                if statement.compiled.match_principal(&caller.principal, false).is_some()
                    && (is_own_deny || self.is_relevant(statement))
                {
                    self.add_principal_hints(&mut hints, caller, statement);
                }
            }
        }
        hints
    }

    /// Adds the names of the caller's sessions that trust policies list as principals.
    fn add_trusted_session_names(&self, hints: &mut Hints, caller: &Identity) {
        let trusts = self.accounts.naming(&caller.principal).flat_map(|role| &role.trust);
        let documents = trusts.flat_map(|trust| &trust.document);
        for name in documents.flat_map(PolicyDocument::aws_principals) {
            if let Some((role, session)) = name.rsplit_once(['/', ':'])
                && (iam_arn::has_type(role, "assumed-role") || *role == *caller.principal.entity_id)
                && self.meter.spend_steps(16 * (1 + hints.0.len()))
            {
                hints.add(SESSION_NAME, [Hint::Matching(session.to_owned())]);
            }
        }
    }

    /// Adds the attributes of `caller` that `statement` asks for.
    fn add_principal_hints(
        &self,
        hints: &mut Hints,
        caller: &Identity,
        statement: PolicyStatement<'_>,
    ) {
        for test @ (condition, entry) in statement.conditions() {
            if !self.spend_on_hints(hints, condition) {
                return;
            }
            if let Some(tag) = tag_name(&entry.key, global_keys::PRINCIPAL_TAG) {
                hints.add(&tag_key(REQUEST_TAG, tag), self.hints_of(caller, statement, test));
                let others = variables(condition.templates());
                hints.add_tag(tag, others.flat_map(|key| self.values_equal_to(&key.to_string())));
            } else if global_keys::is(&entry.key, global_keys::SOURCE_IDENTITY) {
                hints.add("sts:SourceIdentity", self.hints_of(caller, statement, test));
            } else if condition.key == Key::UserId {
                // The value for a session is the role's ID, a colon and the session's name.
                let ids = entry.values.iter().map(|id| id.split_once(':').unwrap_or((id, id)));
                let own =
                    ids.filter(|(role, _)| self.meter.matches(role, &caller.entity.unique_id));
                hints.add(SESSION_NAME, own.map(|(_, name)| Hint::Matching(name.to_owned())));
            }
            for variable in variables(condition.templates()) {
                if let Key::PrincipalTag(tag) = variable {
                    hints.add_tag(tag, self.values_equal_to(&entry.key));
                }
            }
        }

        for template in statement.resources() {
            let Template::Parts(parts) = template else { continue };
            for (index, part) in parts.iter().enumerate() {
                if let TemplatePart::Variable { key: Some(Key::PrincipalTag(tag)), .. } = part
                    && self.meter.spend_steps(16 * (parts.len() + hints.0.len()))
                {
                    hints.add_tag(tag, self.values_in_arns(parts, index));
                }
            }
        }
    }

    /// Returns patterns for the values that make a principal tag equal to the condition key `key`.
    fn values_equal_to(&self, key: &str) -> BTreeSet<String> {
        let mut values = BTreeSet::from(["*".to_owned()]);
        if let Some(tag) = resource_tag(key)
            && !self.meter.is_spent()
        {
            let used = self.accounts.tag_values.get(&tag.to_ascii_lowercase());
            values.extend(used.into_iter().flatten().cloned());
            self.meter.spend(values.len() / 4);
        }
        values
    }

    /// Returns values for the variable at `index` with which a pattern matches an entity or the
    /// goal's resource.
    fn values_in_arns(&self, parts: &[TemplatePart], index: usize) -> BTreeSet<String> {
        let texts = parts.iter().map(|part| match part {
            TemplatePart::Pattern(text) | TemplatePart::Escape(text) => &**text,
            TemplatePart::Variable { .. } => "*",
        });
        let whole: String = texts.clone().collect();
        let head: String = texts.clone().take(index).collect();
        let tail: String = texts.skip(index + 1).collect();

        let mut arns = Vec::new();
        for kind in [Kind::Role, Kind::User, Kind::Group, Kind::Policy] {
            let entities = self.accounts.by_id.values().flat_map(|a| a.candidates(kind, &whole));
            arns.extend(entities.map(|entity| &*entity.arn));
        }
        if let Goal::Access { resource, .. } = &self.options.goal {
            arns.push(resource);
        }
        self.meter.spend(arns.len() / 4);

        let mut values = BTreeSet::from(["*".to_owned()]);
        for arn in arns.into_iter().filter(|arn| self.meter.matches(&whole, arn)) {
            values.extend(self.text_between(&head, &tail, arn).map(str::to_owned));
        }
        values
    }

    /// Returns the first part of `text` that follows a match of `head` and precedes one of `tail`.
    fn text_between<'t>(&self, head: &str, tail: &str, text: &'t str) -> Option<&'t str> {
        for (before, rest) in (0..text.len()).filter_map(|at| text.split_at_checked(at)) {
            if !self.meter.matches(head, before) {
                continue;
            }
            for (value, after) in (1..=rest.len()).filter_map(|at| rest.split_at_checked(at)) {
                if self.meter.matches(tail, after) {
                    return Some(value);
                }
            }
        }
        None
    }

    /// Returns the allowed forms of `attempt` that meet some combination of `hints`.
    pub(super) fn follow_hints(
        &self,
        actor: &Identity,
        attempt: &Attempt<'_>,
        hints: &Hints,
    ) -> Vec<Permit> {
        // The combinations that were allowed so far. Each key extends every one of them.
        let mut allowed = vec![Values::default()];
        let mut permits = Vec::new();
        self.meter.spend_steps(hints.bytes());
        for (key, hints) in hints.0.iter().filter(|(_, hints)| !hints.is_empty()) {
            if self.meter.is_spent() {
                break;
            }
            let listed = self.listed_values(actor, attempt, key);
            let patterns = hints.iter().map(Hint::pattern).chain(listed.iter().map(String::as_str));
            let mut values = self.samples(patterns, "*").to_vec();
            values.retain(|v| {
                !self.meter.is_spent()
                    && is_valid(key, v)
                    && hints.iter().any(|hint| hint.is_met(Some(v), &self.meter))
            });
            if values.is_empty() {
                continue;
            }
            for earlier in allowed.clone() {
                for value in &values {
                    if allowed.len() > COMBINATIONS_MAX || self.meter.is_spent() {
                        self.meter.record(Limit::Work);
                        return permits;
                    }
                    let mut extended = earlier.clone();
                    extended.0.push((key.clone(), Some(value.clone())));
                    if let Some(permit) = self.permit(actor, &attempt.with_all(&extended)) {
                        allowed.push(extended);
                        permits.push(permit);
                    }
                }
            }
        }
        permits
    }

    /// Returns the calls that set or remove the tags of `target` according to `hints`.
    pub(super) fn retag(
        &self,
        (number, actor): &Actor,
        target: &Entity,
        hints: &Hints,
    ) -> Vec<Move> {
        let mut moves = Vec::new();
        let mut hints = hints.unmet_by(target, &self.meter);
        hints.retain_tags();
        if hints.len() == 0 || target.is_protected() && !target.is_service_linked() {
            return moves;
        }

        let change = |tags| Change::Tags(Rc::clone(&target.arn), tags);
        let attempt = Attempt::on(&target.kind.action("Tag", ""), target);
        for Permit { step, values, .. } in self.follow_hints(actor, &attempt, &hints) {
            let tags = values.tags();
            let mut all = target.tags.clone();
            for (key, value) in &tags {
                set_tag(&mut all, key, Some(value));
            }
            moves.push(Move::new(vec![(*number, step.calling(Call::Tag { tags }))], change(all)));
        }

        let untag = |keys: &[String]| {
            let attempt = Attempt::on(&target.kind.action("Untag", ""), target);
            let attempt = attempt.with(global_keys::TAG_KEYS, Some(&keys.join("\n")));
            let step = self.call(actor, &attempt, Call::Untag { keys: keys.to_vec() })?;
            let mut rest = target.tags.clone();
            rest.retain(|key, _| !keys.contains(key));
            Some(Move::new(vec![(*number, step)], change(rest)))
        };
        let mut removable = Vec::new();
        for key in target.tags.keys().filter(|key| hints.prefers_absent(key)) {
            if let Some(removal) = untag(core::slice::from_ref(key)) {
                moves.push(removal);
                removable.push(key.clone());
            }
        }
        if removable.len() > 1 {
            moves.extend(untag(&removable));
        }
        moves
    }
}
