//! Representative names, values and resources: one for each way to match the policies' patterns.

use std::{borrow::Cow, collections::BTreeSet, rc::Rc};

use tidegate_base::AccountId;
use tidegate_policy::{
    Request,
    global_keys::{self, REQUEST_TAG},
    internals::{Template, TemplatePart},
};

use super::{Attempt, Owner, Passed, Target};
use crate::{
    escalation::{
        Limit, NEW_NAME, Step,
        engine::Engine,
        steps::most_certain,
        world::{Grant, Identity, PolicyStatement, StepAction},
    },
    glob::Glob,
    reachability::{
        Unknowns,
        cells::{CellFilter, Matcher, cells},
        known::PartialRequest,
    },
};

/// The most pairs of characters that [`cells`] is given to compare between two polls.
const COMPARISONS_MAX: usize = 1 << 26;

/// Returns a readable string that `pattern` matches.
pub(crate) fn example(pattern: &str) -> String {
    let filled = pattern.rsplit_once('*').map(|(head, tail)| format!("{head}{NEW_NAME}{tail}"));
    filled.as_deref().unwrap_or(pattern).replace(['*', '?'], "x")
}

/// Substitutes the caller's variables in a pattern. Those of the request become wildcards, unless
/// one is the whole pattern. Returns `None` if it matches nothing.
pub(crate) fn resolve<'t>(template: &'t Template, request: &Request<'_>) -> Option<Cow<'t, str>> {
    match template {
        Template::Plain(text) => return Some(Cow::Borrowed(text)),
        Template::Parts(parts) => {
            if let [TemplatePart::Variable { key: Some(key), .. }] = &***parts
                && let Some(value) = key.single(request)
            {
                return Some(value.to_owned().into());
            }
        }
    }
    let known = PartialRequest::new(request, Unknowns::Nothing);
    known.upper_bound(template).map(|glob| glob.to_string().into())
}

/// Returns `true` if IAM accepts the name of a user, role or session.
pub(crate) fn is_name(text: &str) -> bool {
    (1..=64).contains(&text.len())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "+=,.@_-".contains(c))
}

/// Returns `false` if IAM or STS rejects `value` for the argument that has the condition key `key`.
pub(crate) fn is_valid(key: &str, value: &str) -> bool {
    let is_tag = |text: &str| text.chars().all(|c| c.is_alphanumeric() || " _.:/=+-@".contains(c));
    match (&*key.to_ascii_lowercase(), global_keys::tag_name(key, REQUEST_TAG)) {
        ("sts:rolesessionname" | "sts:sourceidentity", _) => value.len() > 1 && is_name(value),
        (_, Some(tag)) => !global_keys::has_aws_prefix(tag) && is_tag(tag) && is_tag(value),
        _ => !value.is_empty(),
    }
}

impl Engine<'_> {
    /// Returns strings that match `within`, one for each combination of `patterns` that can match.
    pub(crate) fn samples<P: AsRef<str>>(
        &self,
        patterns: impl IntoIterator<Item = P>,
        within: &str,
    ) -> Rc<[String]> {
        if !within.contains(['*', '?']) {
            return [within.to_owned()].into();
        }
        let mut patterns: BTreeSet<String> =
            patterns.into_iter().map(|pattern| pattern.as_ref().to_owned()).collect();
        patterns.remove("*");
        let bytes: usize = patterns.iter().map(|pattern| 64 + pattern.len()).sum();
        if !self.meter.spend(patterns.len() + bytes / 1_024) {
            return Rc::default();
        }
        let key = (within.to_owned(), patterns.iter().cloned().collect());
        self.samples.get(key, &self.meter, || {
            self.samples.count_bytes(bytes);
            self.compute_samples(&patterns, within, bytes).into()
        })
    }

    /// Computes [`Self::samples`]. `bytes` is the size of the patterns.
    fn compute_samples(
        &self,
        patterns: &BTreeSet<String>,
        within: &str,
        bytes: usize,
    ) -> Vec<String> {
        // Readable examples come first, so that a path shows one of them if it can.
        let mut texts = vec![example(within)];
        let examples = patterns.iter().map(|pattern| example(pattern));
        texts.extend(examples.filter(|text| self.meter.matches(within, text)));

        let bound = Glob::new(within);
        let globs: Vec<_> = patterns
            .iter()
            .filter(|pattern| pattern.contains(['*', '?']))
            .take_while(|pattern| self.meter.spend_steps(pattern.len() * within.len()))
            .map(|pattern| Glob::new(pattern))
            .filter(|glob| glob.intersects(&bound))
            .collect();
        let comparisons: usize = globs.iter().map(|glob| glob.steps().len().pow(2)).sum();
        // The examples cover a single pattern, but not the ways in which several overlap.
        let can_overlap = globs.len() > 1 || globs.len() == 1 && within != "*";

        if comparisons > COMPARISONS_MAX {
            self.meter.record(Limit::Work);
        } else if can_overlap && !self.meter.is_spent() {
            let matchers: Vec<_> = globs.iter().map(Matcher::glob).collect();
            let must_match = Some(&Matcher::glob(&bound));
            let filter = CellFilter { must_match, allows_char: |c| !c.is_control() };
            // Without its seed, a cell only gets a second sample.
            let seeds = texts.iter().filter(|text| {
                let steps = text.len().saturating_mul(bytes);
                steps <= COMPARISONS_MAX && self.meter.tick(steps)
            });
            let found = cells(&matchers, seeds.cloned(), filter, &|| self.meter.poll());
            self.meter.spend(found.steps / 16);
            if !found.complete {
                self.meter.record(Limit::Work);
            }
            texts.extend(found.texts);
        }

        let mut seen = BTreeSet::new();
        texts.retain(|text| seen.insert(text.clone()));
        texts
    }

    /// Substitutes the variables of `actor` in `templates`, until the search is stopped.
    pub(crate) fn patterns<'t>(
        &self,
        actor: &Identity,
        templates: impl IntoIterator<Item = &'t Template>,
    ) -> Vec<Cow<'t, str>> {
        let action = StepAction::new("sts:AssumeRole");
        let request = Request::new(&actor.principal, &action.action, "*", &self.context);
        let resolved = templates.into_iter().filter_map(|t| resolve(t, &request));
        let patterns: Vec<_> = resolved.take_while(|p| self.meter.tick(16 * p.len())).collect();
        // Variables can make the patterns far longer than the policies.
        let work = patterns.iter().map(|pattern| pattern.len()).sum::<usize>() / 1_024;
        self.meter.observe(|| self.meter.spend(work));
        patterns
    }

    /// Returns patterns for all resources on which the actor's policies may allow `action`.
    pub(crate) fn allowed_patterns<'i>(
        &self,
        actor: &'i Identity,
        action: &str,
    ) -> Vec<Cow<'i, str>> {
        let action = StepAction::new(action);
        if actor.actions.contains(&action) == Some(false) || self.meter.is_stopped() {
            return Vec::new();
        }
        self.limiting_patterns(actor, &actor.entity.grants, &action)
            .or_else(|| self.limiting_patterns(actor, actor.entity.boundary.as_slice(), &action))
            .unwrap_or_else(|| vec!["*".into()])
    }

    /// Returns the resources to which `grants` limit `action`, or `None` if they set no limit.
    fn limiting_patterns<'g>(
        &self,
        actor: &Identity,
        grants: &'g [Grant],
        action: &StepAction,
    ) -> Option<Vec<Cow<'g, str>>> {
        let statements = grants.iter().flat_map(|grant| grant.policy.statements());
        let allows: Vec<_> = statements.filter(|s| s.is_allow() && s.covers(action)).collect();
        let patterns = self.patterns(actor, allows.iter().flat_map(|allow| allow.resources()));
        let is_unlimited = grants.is_empty()
            || allows.iter().any(|allow| allow.has_not_resource())
            || patterns.iter().any(|pattern| pattern == "*");
        if is_unlimited { None } else { Some(patterns) }
    }

    /// Returns the patterns that the policies for a call compare the condition key `key` with.
    pub(crate) fn listed_values(
        &self,
        actor: &Identity,
        attempt: &Attempt<'_>,
        key: &str,
    ) -> Vec<String> {
        let trust = attempt.entity().and_then(|role| role.trust.as_ref());
        let implied = attempt.implied(Passed::ALL);
        let statements = actor
            .binding_policies()
            .chain(trust)
            .take_while(|p| self.meter.spend_steps(p.text().len() / 4))
            .flat_map(|p| p.statements());
        let conditions = statements
            .filter(|s| s.covers(&attempt.action) || implied.iter().any(|action| s.covers(action)))
            .flat_map(PolicyStatement::conditions)
            .filter(|(_, entry)| entry.key.eq_ignore_ascii_case(key));
        let templates = conditions.flat_map(|(condition, _)| condition.templates());
        self.patterns(actor, templates).into_iter().map(Cow::into_owned).collect()
    }

    /// Finds an allowed request for `action` on a resource that matches `within`.
    pub(crate) fn permit_any(&self, actor: &Identity, action: &str, within: &str) -> Option<Step> {
        self.permit_owned(actor, action, within, Owner::Caller)
    }

    /// Like [`Self::permit_any`], for a resource of `owner`.
    pub(crate) fn permit_owned(
        &self,
        actor: &Identity,
        action: &str,
        within: &str,
        owner: Owner,
    ) -> Option<Step> {
        if self.meter.is_spent() {
            return None;
        }
        let on = |resource: &String| {
            let attempt = Attempt { owner, ..Attempt::new(action, Target::Resource(resource)) };
            Some(self.permit(actor, &attempt)?.step)
        };
        let plain = if within == "*" { within.to_owned() } else { example(within) };
        let first = on(&plain);
        // Samples are computed only if the plain request is denied or conditional.
        let samples = core::iter::once_with(|| self.sample_resources(actor, action, within));
        let others = samples.flatten().filter(|arn| *arn != plain).filter_map(|arn| on(&arn));
        most_certain(first.into_iter().chain(others), Step::is_certain)
    }

    /// Returns ARNs that match `within`, one for each way to match the statements for `action`.
    fn sample_resources(&self, actor: &Identity, action: &str, within: &str) -> Vec<String> {
        let action = StepAction::new(action);
        let templates = actor
            .binding_policies()
            .flat_map(|policy| policy.statements())
            .filter(|statement| statement.covers(&action))
            .flat_map(PolicyStatement::resources);
        let mut patterns = self.patterns(actor, templates);
        // A wildcard can span the fields of an ARN, but no real resource has two accounts.
        if let Some(account) = AccountId::in_arn(within) {
            patterns.retain(|pattern| AccountId::in_arn(pattern).is_none_or(|id| id == account));
        }
        self.samples(patterns, within).to_vec()
    }
}
