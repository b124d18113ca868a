//! The tags and session attributes that policies reward, and the calls that set them.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use tidegate_policy::{
    ConditionEntry, PolicyDocument, iam_arn,
    internals::{Comparison, Condition, Key, Qualifier, Template, TemplatePart},
};

use super::{Actor, Move};
use crate::{
    escalation::{
        Call, Goal, Limit,
        call::set_tag,
        engine::{Engine, Meter},
        permit::{Attempt, Permit, REQUEST_TAG, Values, is_valid, tag_key},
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
        matches == matches!(self, Self::Matching(_))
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
        self.add(&format!("{REQUEST_TAG}{tag}"), values.into_iter().map(Hint::Matching));
    }

    pub(super) fn len(&self) -> usize {
        self.0.values().map(BTreeSet::len).sum()
    }

    /// Returns the approximate size in memory.
    fn bytes(&self) -> usize {
        let hints = self.0.values().flatten().map(Hint::pattern);
        hints.chain(self.0.keys().map(String::as_str)).map(|text| 64 + text.len()).sum()
    }

    /// Keeps only the hints for tags, or only the others.
    pub(super) fn retain_tags(&mut self, is_tag: bool) {
        self.0.retain(|key, _| key.starts_with(REQUEST_TAG) == is_tag);
    }

    fn prefers_absent(&self, tag: &str) -> bool {
        let key = format!("{REQUEST_TAG}{tag}");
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
            let value = tag_key(key, REQUEST_TAG).and_then(|tag| entity.tag(tag));
            hints.retain(|hint| !hint.is_met(value, meter));
        }
        unmet
    }
}

fn resource_tag(key: &str) -> Option<&str> {
    tag_key(key, "aws:ResourceTag/").or_else(|| tag_key(key, "iam:ResourceTag/"))
}

impl Engine<'_> {
    /// Returns what makes a condition hold in an `Allow`, or fail in a `Deny`.
    fn hints_of(
        &self,
        holder: &Identity,
        statement: PolicyStatement<'_>,
        (condition, entry): (&Condition, &ConditionEntry),
    ) -> Vec<Hint> {
        let ConditionEntry { operator, values, .. } = entry;
        let mut patterns = boundary_values(operator.comparison, values);
        if operator.comparison == Comparison::Null {
            patterns.push("*".to_owned());
        }
        let is_typed = !patterns.is_empty();
        patterns.extend(self.patterns(holder, condition.templates()).into_iter().map(Into::into));
        let is_wanted = is_typed || statement.is_allow() != operator.negated;
        let hint = if is_wanted { Hint::Matching } else { Hint::Avoiding };
        let is_plain = !operator.if_exists && operator.qualifier == Qualifier::None;
        let absent = (is_typed || !is_plain).then(|| Hint::Avoiding("*".to_owned()));
        patterns.into_iter().map(hint).chain(absent).collect()
    }

    /// Charges for looking up the keys of `condition` in `hints`. Returns `false` to stop.
    fn spend_on_hints(&self, hints: &Hints, condition: &Condition) -> bool {
        let keys = 1 + variables(condition.templates()).count();
        self.meter.spend_steps(16 * (keys * (1 + hints.0.len()) + condition.templates().len()))
    }

    /// Adds the resource tags that `statement` asks for when `holder` is the caller.
    pub(super) fn add_resource_hints(
        &self,
        hints: &mut Hints,
        holder: &Identity,
        statement: PolicyStatement<'_>,
    ) {
        for test @ (condition, entry) in statement.conditions() {
            if !self.spend_on_hints(hints, condition) {
                return;
            }
            if let Some(tag) = resource_tag(&entry.key) {
                hints.add(&format!("{REQUEST_TAG}{tag}"), self.hints_of(holder, statement, test));
            }
            for variable in variables(condition.templates()) {
                if let Some(tag) = resource_tag(&variable.to_string()) {
                    let own = Template::new(&format!("${{{}}}", entry.key), true);
                    hints.add_tag(tag, self.patterns(holder, [&own]).into_iter().map(Into::into));
                }
            }
        }
    }

    /// Returns the tags, session names and source identities that may give `holder` more access.
    pub(super) fn principal_hints<'i>(&self, holder: &'i Identity) -> &'i Hints {
        static NONE: Hints = Hints(BTreeMap::new());
        if holder.hints.get().is_none() && !self.meter.is_spent() {
            let (mut hints, principal) = (Hints::default(), &holder.principal);
            let trusts = self.accounts.selective_roles.iter().flat_map(|role| &role.trust);
            let rcps = self.accounts.by_id.values().flat_map(|account| &account.rcps);
            let policies = holder.binding_policies().chain(trusts).chain(rcps);
            self.meter.spend(self.accounts.selective_roles.len() / 16);
            let policies =
                policies.take_while(|policy| self.meter.spend_steps(policy.text().len()));
            for statement in policies.flat_map(|policy| policy.statements()) {
                let is_own_deny = !statement.is_allow() && !statement.is_guardrail;
                if statement.compiled.match_principal(principal, false).is_some()
                    && (is_own_deny || self.is_relevant(statement))
                {
                    self.add_principal_hints(&mut hints, holder, statement);
                }
            }
            let naming = self.accounts.naming(principal).flat_map(|role| &role.trust);
            for name in
                naming.flat_map(|trust| &trust.document).flat_map(PolicyDocument::aws_principals)
            {
                if let Some((role, session)) = name.rsplit_once(['/', ':'])
                    && (iam_arn::has_type(role, "assumed-role") || *role == *principal.entity_id)
                    && self.meter.spend_steps(16 * (1 + hints.0.len()))
                {
                    hints.add(SESSION_NAME, [Hint::Matching(session.to_owned())]);
                }
            }
            let hints = hints.unmet_by(&holder.entity, &self.meter);
            // Hints that were cut off must not be reused by a later phase.
            if !self.meter.is_spent() {
                self.count_memo(hints.bytes());
                holder.hints.get_or_init(|| hints);
            }
        }
        holder.hints.get().unwrap_or(&NONE)
    }

    fn add_principal_hints(
        &self,
        hints: &mut Hints,
        holder: &Identity,
        statement: PolicyStatement<'_>,
    ) {
        // The values that make a principal tag equal to the condition key `key`.
        let values_of = |key: &str| {
            let mut values = BTreeSet::from(["*".to_owned()]);
            if let Some(tag) = resource_tag(key)
                && !self.meter.is_spent()
            {
                let used = self.accounts.tag_values.get(&tag.to_ascii_lowercase());
                values.extend(used.into_iter().flatten().cloned());
                self.meter.spend(values.len() / 4);
            }
            values
        };
        for test @ (condition, entry) in statement.conditions() {
            if !self.spend_on_hints(hints, condition) {
                return;
            }
            let asked = || self.hints_of(holder, statement, test);
            if let Some(tag) = tag_key(&entry.key, "aws:PrincipalTag/") {
                hints.add(&format!("{REQUEST_TAG}{tag}"), asked());
                let others = variables(condition.templates());
                hints.add_tag(tag, others.flat_map(|key| values_of(&key.to_string())));
            } else if entry.key.eq_ignore_ascii_case("aws:SourceIdentity") {
                hints.add("sts:SourceIdentity", asked());
            } else if condition.key == Key::UserId {
                let ids = entry.values.iter().map(|id| id.split_once(':').unwrap_or((id, id)));
                let own =
                    ids.filter(|(role, _)| self.meter.matches(role, &holder.entity.unique_id));
                hints.add(SESSION_NAME, own.map(|(_, name)| Hint::Matching(name.to_owned())));
            }
            for variable in variables(condition.templates()) {
                if let Key::PrincipalTag(tag) = variable {
                    hints.add_tag(tag, values_of(&entry.key));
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
        let value = |arn: &str| {
            let starts = (0..arn.len()).filter_map(|at| arn.split_at_checked(at));
            starts.filter(|(before, _)| self.meter.matches(&head, before)).find_map(|(_, rest)| {
                let mut ends = (1..=rest.len()).filter_map(|at| rest.split_at_checked(at));
                Some(ends.find(|(_, after)| self.meter.matches(&tail, after))?.0.to_owned())
            })
        };
        let matching = arns.into_iter().filter(|arn| self.meter.matches(&whole, arn));
        matching.filter_map(value).chain(["*".to_owned()]).collect()
    }

    /// Returns the allowed forms of `attempt` that meet some combination of `hints`.
    pub(super) fn follow_hints(
        &self,
        actor: &Identity,
        attempt: &Attempt<'_>,
        hints: &Hints,
    ) -> Vec<Permit> {
        let (mut allowed, mut permits) = (vec![Values::default()], Vec::new());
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
        let (mut hints, mut moves) = (hints.unmet_by(target, &self.meter), Vec::new());
        hints.retain_tags(true);
        if hints.len() == 0 || target.is_protected() && !target.is_service_linked() {
            return moves;
        }
        let change = |tags| Change::Tags(Rc::clone(&target.arn), tags);
        let attempt = Attempt::on(&target.kind.action("Tag", ""), target);
        for Permit { step, values, .. } in self.follow_hints(actor, &attempt, &hints) {
            let (mut all, tags) = (target.tags.clone(), values.tags());
            for (key, value) in &tags {
                set_tag(&mut all, key, Some(value));
            }
            moves.push(Move::new(vec![(*number, step.calling(Call::Tag { tags }))], change(all)));
        }
        let untag = |keys: &[String]| {
            let attempt = Attempt::on(&target.kind.action("Untag", ""), target);
            let attempt = attempt.with("aws:TagKeys", Some(&keys.join("\n")));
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
