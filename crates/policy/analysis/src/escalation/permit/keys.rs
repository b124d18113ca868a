//! Which condition keys a caller can influence, and the values that are worth trying.

use core::cell::OnceCell;
use std::borrow::Cow;

use tidegate_base::{AccountId, parse_date};
use tidegate_policy::{
    ConditionEntry, Context, PrincipalKind,
    global_keys::{self, REQUEST_TAG, Source},
    iam_arn,
    internals::{self, Key},
};

use super::{Solver, Target, Values, example, resolve, samples::is_valid};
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
    let key = global_keys::lookup(name)?;
    match key.source {
        // Every step is assumed to use TLS.
        Source::Client if key.name == global_keys::SECURE_TRANSPORT => None,
        Source::Client => Some(Freedom::Client),
        Source::CallingService => Some(Freedom::Forwarded),
        Source::Network | Source::Clock => Some(Freedom::Needs(ConditionKind::Context)),
        _ => None,
    }
}

/// Returns `true` if `key` does not depend on the action, its arguments or the resource.
pub(crate) fn is_environment(key: &Key) -> bool {
    match key {
        Key::Context(name) => {
            environment(name).is_some() || global_keys::is(name, global_keys::SECURE_TRANSPORT)
        }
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
            if global_keys::is(key, global_keys::TAG_KEYS) && self.takes_tags() {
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
        global_keys::is(key, global_keys::USER_ID) && self.actor.entity.has_unknown_id
    }

    fn takes_tags(&self) -> bool {
        self.attempt.tagging_action().is_some()
            || matches!(self.attempt.target, Target::Resource(_))
    }

    /// Returns `None` if the key's value, or its absence, is certain.
    fn freedom(&self, test: &Test<'_>) -> Option<Freedom> {
        let actor = self.actor;
        let input = self.engine.input;
        let is_outsider = actor.home.is_none() && actor.principal.account.is_some();
        let is_unknown = match &test.compiled.key {
            Key::Context(name) | Key::ResourceTag(name) => return self.context_freedom(name, test),
            Key::CalledViaFirst(_) | Key::CalledViaLast(_) => !self.attempt.is_assume(),
            Key::Session(name) => match global_keys::canonical_name(name) {
                // MFA is tried as another kind of session.
                Some(
                    global_keys::MULTI_FACTOR_AUTH_AGE | global_keys::MULTI_FACTOR_AUTH_PRESENT,
                ) => false,
                Some(global_keys::TOKEN_ISSUE_TIME) => actor.principal.session.is_some(),
                _ => actor.session.origin >= Origin::Service,
            },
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

    /// Returns the freedom of a lowercase key that is read from the request's context.
    fn context_freedom(&self, name: &str, test: &Test<'_>) -> Option<Freedom> {
        let action = &self.attempt.action.action;
        let target = self.attempt.target;
        let conditional = Freedom::Needs(ConditionKind::Context);
        let guessed = Freedom::Needs(ConditionKind::Data);

        match global_keys::canonical_name(name).unwrap_or(name) {
            global_keys::REQUESTED_REGION => {
                if matches!(target, Target::Everything(_)) && !test.is_guardrail {
                    return Some(conditional);
                }
                // AWS serves IAM from one region, but Tidegate serves it from all.
                if action.service() == "iam" {
                    return self.owner.is_live.then_some(conditional);
                }
            }
            "sts:externalid"
            | "sts:rolesessionname"
            | "sts:sourceidentity"
            | "sts:transitivetagkeys" => {
                return self.attempt.is_assume().then_some(Freedom::Argument);
            }
            "iam:associatedresourcearn" | "iam:passedtoservice" => {
                return (action.lower() == "iam:passrole").then_some(Freedom::Client);
            }
            global_keys::SOURCE_ARN | global_keys::SOURCE_ORG_PATHS => {
                return (self.actor.principal.kind == PrincipalKind::Service)
                    .then_some(conditional);
            }
            REQUEST_TAG if matches!(target, Target::Resource(_)) => return Some(Freedom::Client),
            REQUEST_TAG => return self.takes_tags().then_some(Freedom::Argument),
            _ => {}
        }

        match target {
            // The input does not describe the resource, or the keys of its service.
            Target::Resource(_)
                if !global_keys::has_aws_prefix(name) || Context::is_tag_key(name) =>
            {
                return Some(guessed);
            }
            // An export lacks the tags of policies and providers.
            Target::Entity(entity) if global_keys::is(name, global_keys::RESOURCE_TAG) => {
                let has_unknown_tags = matches!(entity.kind, Kind::Policy | Kind::Other)
                    && !self.owner.is_live
                    && entity.tags.is_empty();
                return has_unknown_tags.then_some(guessed);
            }
            _ => {}
        }

        if self.actor.session.origin == Origin::Unknown && is_claim(name) {
            return Some(Freedom::Needs(ConditionKind::Federation));
        }
        environment(name)
    }

    /// Returns the values to try besides the key's default.
    pub(super) fn candidates<'k>(&self, key: &'k OpenKey<'_>) -> &'k [Option<String>] {
        key.candidates.get_or_init(|| {
            let context = self.attempt.context(&self.engine.context, &self.attempt.values);
            let request = self.request(&self.actor.principal, &context);
            let mut values = Vec::new();
            let mut patterns = Vec::new();
            for Test { compiled, entry, .. } in &key.tests {
                values.extend(boundary_values(entry.operator.comparison, &entry.values));
                patterns.extend(compiled.templates().iter().filter_map(|t| resolve(t, &request)));
            }
            if values.is_empty() || !patterns.is_empty() {
                values.extend(self.engine.samples(patterns, "*").iter().cloned());
            }
            self.retain_possible(&key.name, &mut values);

            let mut candidates: Vec<_> = values.into_iter().map(Some).collect();
            // A request through a VPC endpoint has no public address.
            if global_keys::is(&key.name, global_keys::SOURCE_IP) {
                candidates.push(None);
            }
            candidates
        })
    }

    /// Removes the values that the key `name` cannot have in this request.
    fn retain_possible(&self, name: &str, values: &mut Vec<String>) {
        match global_keys::canonical_name(name) {
            Some(
                global_keys::CURRENT_TIME | global_keys::EPOCH_TIME | global_keys::TOKEN_ISSUE_TIME,
            ) => {
                let now = i64::try_from(self.engine.options.now.0).ok();
                values.retain(|value| parse_date(value) > now);
            }
            Some(global_keys::RESOURCE_ACCOUNT) => {
                values.retain(|value| value != self.owner.id.as_str());
            }
            Some(global_keys::USER_ID) if self.actor.entity.has_unknown_id => {
                let other_kind = if self.actor.entity.kind == Kind::Role { "AIDA" } else { "AROA" };
                values.retain(|value| !value.starts_with(other_kind));
            }
            _ => {}
        }
        values.retain(|value| is_valid(name, value));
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
        let has_unknown_source = key.tests.is_empty() && global_keys::is(name, REQUEST_TAG);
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
