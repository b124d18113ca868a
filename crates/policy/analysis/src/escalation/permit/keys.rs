//! Which condition keys a caller can influence, and the values that are worth trying.

use core::cell::OnceCell;
use std::borrow::Cow;

use tidegate_base::{AccountId, parse_date};
use tidegate_policy::{
    ConditionEntry, Context, PrincipalKind, iam_arn,
    internals::{self, Key},
};

use super::{REQUEST_TAG, Solver, Target, Values, example, resolve, samples::is_valid, tag_key};
use crate::{
    escalation::{
        Condition, ConditionKind, Step,
        world::{Kind, Origin},
    },
    reachability::values::boundary_values,
};

/// A condition of a statement that can apply to a call.
#[derive(Clone, Copy)]
pub(super) struct Test<'a> {
    pub(super) compiled: &'a internals::Condition,
    pub(super) entry: &'a ConditionEntry,
    pub(super) is_guardrail: bool,
}

/// How a key can get another value. The solver prefers to vary the later kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Freedom {
    /// It is derived from something unknown, such as how a session was created.
    Attribute,
    /// It needs a service to make the call.
    Forwarded,
    /// It depends on something that the caller may not have.
    Needs(ConditionKind),
    /// Any client can choose it.
    Client,
    /// It is an argument of the call.
    Argument,
}

impl Freedom {
    pub(super) fn is_chosen(self) -> bool {
        self >= Self::Client
    }
}

/// A key that the caller can influence, with the conditions on it.
pub(super) struct OpenKey<'a> {
    /// The key as a policy spells it.
    pub(super) name: Cow<'a, str>,
    pub(super) freedom: Freedom,
    tests: Vec<Test<'a>>,
    candidates: OnceCell<Vec<Option<String>>>,
}

/// Returns the freedom of a lowercase key that describes when, from where or how a call is made.
fn environment(name: &str) -> Option<Freedom> {
    let conditional = Freedom::Needs(ConditionKind::Context);
    match name.strip_prefix("aws:")? {
        "useragent" | "referer" | "requestedregion" => Some(Freedom::Client),
        "calledvia" | "viaawsservice" => Some(Freedom::Forwarded),
        "sourceip" | "currenttime" | "epochtime" => Some(conditional),
        name => (name.starts_with("sourcevpc") || name.starts_with("vpc")).then_some(conditional),
    }
}

/// Returns `true` if `key` does not depend on the action, its arguments or the resource.
pub(crate) fn is_environment(key: &Key) -> bool {
    match key {
        Key::Context(name) => environment(name).is_some() || &**name == "aws:securetransport",
        key => !matches!(key, Key::ResourceTag(_)),
    }
}

/// Returns `true` if an identity provider can assert the lowercase key.
pub(crate) fn is_claim(name: &str) -> bool {
    if name.starts_with("iam:") || name.starts_with("sts:") {
        return false;
    }
    let mut context = Context::default();
    context.insert_claim(name, "");
    context.get(name).is_some()
}

impl Solver<'_> {
    /// Groups `tests` by the keys that the caller can influence, in the order of [`Freedom`].
    pub(super) fn open_keys<'t>(&self, tests: &[Test<'t>]) -> Vec<OpenKey<'t>> {
        let mut keys: Vec<OpenKey<'t>> = Vec::new();
        let mut add = |name: Cow<'t, str>, freedom: Freedom, test: Option<Test<'t>>| {
            if let Some(key) = keys.iter_mut().find(|key| key.name.eq_ignore_ascii_case(&name)) {
                key.tests.extend(test);
            } else if keys.len() <= super::OPEN_KEYS_MAX
                && self.attempt.values.entry(&name).is_none()
            {
                let tests = test.into_iter().collect();
                keys.push(OpenKey { name, freedom, tests, candidates: OnceCell::new() });
            }
        };
        // Baselines record the chosen values, which must not depend on the order of statements.
        let mut tests = tests.to_vec();
        tests.sort_by_key(|&Test { entry, .. }| (&entry.key, &entry.values));
        for test in &tests {
            let ConditionEntry { key, values, operator } = test.entry;
            if key.eq_ignore_ascii_case("aws:TagKeys") && self.takes_tags() {
                // Further tags help only if the condition requires some key.
                let is_limit = operator.qualifier == internals::Qualifier::ForAllValues;
                let count = if is_limit == operator.negated { values.len() } else { 1 };
                for key in values.iter().take(count) {
                    add(format!("{REQUEST_TAG}{}", example(key)).into(), Freedom::Argument, None);
                }
            } else if let Some(freedom) = self.freedom(test) {
                add(Cow::Borrowed(key), freedom, Some(*test));
            }
        }
        keys.retain(|key| key.freedom.is_chosen() || !self.is_withheld(key));
        keys.sort_by_key(|key| key.freedom);
        keys
    }

    fn is_withheld(&self, key: &OpenKey<'_>) -> bool {
        self.engine.withheld.borrow().iter().any(|condition| match &condition.context {
            Some(context) => context.key.eq_ignore_ascii_case(&key.name),
            None => {
                condition.kind == ConditionKind::Guardrail
                    && key.tests.iter().any(|test| test.is_guardrail)
            }
        })
    }

    fn is_unknown_id(&self, key: &str) -> bool {
        key.eq_ignore_ascii_case("aws:userid") && self.actor.entity.has_unknown_id
    }

    fn takes_tags(&self) -> bool {
        self.attempt.tagging_action().is_some()
            || matches!(self.attempt.target, Target::Resource(_))
    }

    /// Returns `None` if the key's value, or its absence, is certain.
    fn freedom(&self, test: &Test<'_>) -> Option<Freedom> {
        let (actor, input) = (self.actor, self.engine.input);
        let is_outsider = actor.home.is_none() && actor.principal.account.is_some();
        let is_unknown = match &test.compiled.key {
            Key::Context(name) | Key::ResourceTag(name) => return self.context_freedom(name, test),
            Key::CalledViaFirst(_) | Key::CalledViaLast(_) => !self.attempt.is_assume(),
            Key::Session(name) if name.starts_with("aws:multifactor") => false,
            Key::Session(name) if &**name == "aws:tokenissuetime" => {
                actor.principal.session.is_some()
            }
            Key::Session(_) => actor.session.origin >= Origin::Service,
            // IAM Roles Anywhere takes the tags from the caller's certificate.
            Key::PrincipalTag(_) => is_outsider || actor.entity.arn.starts_with("rolesanywhere."),
            Key::UserId if actor.entity.has_unknown_id => true,
            Key::PrincipalArn | Key::PrincipalType | Key::UserId | Key::Username => {
                is_outsider && iam_arn::is_root(&actor.entity.arn)
            }
            Key::ResourceAccount => {
                self.other_owner.is_some() && AccountId::in_arn(self.attempt.resource()).is_none()
            }
            Key::ResourceOrgId(_) | Key::ResourceOrgPaths(_) => {
                self.other_owner.is_some_and(|id| self.engine.account(id).is_none())
            }
            // An export of an organization lists all of its accounts.
            Key::PrincipalOrgId | Key::PrincipalOrgPaths => {
                let is_partial = input.accounts.len() == 1;
                is_outsider
                    && &*actor.entity.arn != "*"
                    && (is_partial || input.unread.contains_key(&actor.entity.account))
            }
            _ => false,
        };
        is_unknown.then_some(Freedom::Attribute)
    }

    fn context_freedom(&self, name: &str, test: &Test<'_>) -> Option<Freedom> {
        let (action, target) = (&self.attempt.action.action, self.attempt.target);
        let conditional = Freedom::Needs(ConditionKind::Context);
        match (name, target) {
            ("aws:requestedregion", Target::Everything(_)) if !test.is_guardrail => {
                Some(conditional)
            }
            // AWS serves IAM from one region, but Tidegate serves it from all.
            ("aws:requestedregion", _) if action.service() == "iam" => {
                self.owner.is_live.then_some(conditional)
            }
            (
                "sts:externalid"
                | "sts:rolesessionname"
                | "sts:sourceidentity"
                | "sts:transitivetagkeys",
                _,
            ) => self.attempt.is_assume().then_some(Freedom::Argument),
            ("iam:associatedresourcearn" | "iam:passedtoservice", _) => {
                (action.lower() == "iam:passrole").then_some(Freedom::Client)
            }
            ("aws:sourcearn" | "aws:sourceorgpaths", _) => {
                (self.actor.principal.kind == PrincipalKind::Service).then_some(conditional)
            }
            (_, Target::Resource(_)) if name.starts_with("aws:requesttag/") => {
                Some(Freedom::Client)
            }
            _ if name.starts_with("aws:requesttag/") => {
                self.takes_tags().then_some(Freedom::Argument)
            }
            (_, Target::Resource(_)) if !name.starts_with("aws:") || Context::is_tag_key(name) => {
                Some(Freedom::Needs(ConditionKind::Data))
            }
            // An export lacks the tags of policies and providers.
            (_, Target::Entity(entity)) if name.starts_with("aws:resourcetag/") => {
                (matches!(entity.kind, Kind::Policy | Kind::Other)
                    && !self.owner.is_live
                    && entity.tags.is_empty())
                .then_some(Freedom::Needs(ConditionKind::Data))
            }
            _ if self.actor.session.origin == Origin::Unknown && is_claim(name) => {
                Some(Freedom::Needs(ConditionKind::Federation))
            }
            _ => environment(name),
        }
    }

    /// Returns the values to try besides the key's default.
    pub(super) fn candidates<'k>(&self, key: &'k OpenKey<'_>) -> &'k [Option<String>] {
        key.candidates.get_or_init(|| {
            let context = self.attempt.context(&self.engine.context, &self.attempt.values);
            let request = self.request(&self.actor.principal, &context);
            let (mut values, mut patterns) = (Vec::new(), Vec::new());
            for Test { compiled, entry, .. } in &key.tests {
                values.extend(boundary_values(entry.operator.comparison, &entry.values));
                patterns.extend(compiled.templates().iter().filter_map(|t| resolve(t, &request)));
            }
            if values.is_empty() || !patterns.is_empty() {
                values.extend(self.engine.samples(patterns, "*").iter().cloned());
            }
            let name = key.name.to_ascii_lowercase();
            if matches!(&*name, "aws:currenttime" | "aws:epochtime" | "aws:tokenissuetime") {
                let now = i64::try_from(self.engine.options.now.0).ok();
                values.retain(|value| parse_date(value) > now);
            }
            if name == "aws:resourceaccount" {
                values.retain(|value| value != self.owner.id.as_str());
            }
            if self.is_unknown_id(&name) {
                let other_kind = if self.actor.entity.kind == Kind::Role { "AIDA" } else { "AROA" };
                values.retain(|value| !value.starts_with(other_kind));
            }
            values.retain(|value| is_valid(&name, value));
            // A request through a VPC endpoint has no public address.
            let absent = (name == "aws:sourceip").then_some(None);
            values.into_iter().map(Some).chain(absent).collect()
        })
    }

    /// Adds the value that was chosen for `key` to the step's context and conditions.
    pub(super) fn describe(&self, key: &OpenKey<'_>, values: &Values, step: &mut Step) {
        let Some((name, value)) = values.entry(&key.name) else { return };
        let kind = match key.freedom {
            Freedom::Argument if self.attempt.entity().is_some() => return,
            Freedom::Argument | Freedom::Client => None,
            Freedom::Needs(kind) => Some(kind),
            Freedom::Attribute if self.is_unknown_id(name) => Some(ConditionKind::Data),
            Freedom::Attribute | Freedom::Forwarded => Some(ConditionKind::Context),
        };
        let has_unknown_source = key.tests.is_empty() && tag_key(name, REQUEST_TAG).is_some();
        if self.engine.options.hide_guardrails
            && (has_unknown_source || key.tests.iter().any(|test| test.is_guardrail))
        {
            step.conditions.push(Condition::hidden());
            return;
        }
        step.context.insert(name.to_ascii_lowercase(), value.clone());
        step.conditions.extend(kind.map(|kind| kind.needs_value(name, value.clone())));
    }
}
