//! Choosing the resource of another service on which the calls of a step are made.

use std::{borrow::Cow, collections::BTreeSet};

use tidegate_policy::catalog::ResourceType;

use super::most_certain;
use crate::escalation::{
    ServiceStep, Step,
    engine::Engine,
    permit::{Attempt, Target, example},
    services::resource_types,
    world::{Account, Entity, Identity, PolicyStatement, StepAction},
};

/// Allowed requests for the actions of a service step.
#[derive(Clone, Default)]
pub(super) struct Requests {
    pub(super) steps: Vec<Step>,
    /// The position of each action's caller in the team.
    pub(super) callers: Vec<usize>,
    /// The narrowest pattern in the policies that matches the chosen resource.
    pub(super) resource: Option<String>,
}

impl Requests {
    fn is_certain(&self) -> bool {
        self.steps.iter().all(Step::is_certain)
    }
}

/// A role, with the patterns that its trust policy compares `aws:SourceArn` with.
type Sources<'a> = (&'a Entity, &'a [String]);

impl Engine<'_> {
    /// Finds requests for the row's actions, of which the team's first member makes the first. All
    /// actions that support the row's type of resource act on the same resource. With `sources`,
    /// the service must also be able to assume the role for that resource.
    pub(super) fn requests(
        &self,
        team: &[&Identity],
        row: &ServiceStep,
        sources: Option<Sources<'_>>,
    ) -> Option<Requests> {
        if row.resource_types.is_empty() {
            let mut found =
                self.each_action(team, row, |a, name| self.permit_somewhere(a, name))?;
            if let Some((role, _)) = sources {
                found.steps.push(self.service_assumes(&row.service, role, None)?);
            }
            return Some(found);
        }
        let types = row.resource_types.iter();
        let options = types.filter_map(|kind| self.requests_on(team, row, kind, sources));
        most_certain(options, Requests::is_certain)
    }

    fn requests_on(
        &self,
        team: &[&Identity],
        row: &ServiceStep,
        kind: &ResourceType<'_>,
        sources: Option<Sources<'_>>,
    ) -> Option<Requests> {
        let within = pattern(kind.arn, team.first()?.home.as_ref()?);
        let is_source = row.source_types.iter().any(|name| name == kind.name);
        let supports = |action: &str| resource_types(action).any(|(own, _)| own.arn == kind.arn);
        let listed = |with_guardrails: bool| {
            let trusted = sources.iter().filter(|_| is_source).flat_map(|(_, listed)| *listed);
            let mut patterns: BTreeSet<String> = trusted.cloned().collect();
            for action in row.actions.iter().filter(|action| supports(action)) {
                for actor in team.iter().filter(|actor| actor.may(action)) {
                    patterns.extend(self.listed_resources(actor, action, with_guardrails));
                }
            }
            patterns
        };
        let options = self.resources(&within, || listed(true)).filter_map(|arn| {
            let mut found = self.each_action(team, row, |actor, action| {
                if supports(action) {
                    self.permit_on(actor, action, &arn)
                } else {
                    self.permit_somewhere(actor, action)
                }
            })?;
            if let Some((role, _)) = sources {
                let source = is_source.then_some(arn.as_str());
                found.steps.push(self.service_assumes(&row.service, role, source)?);
            }
            Some((arn, found))
        });
        let (arn, found) = most_certain(options, |(_, found)| found.is_certain())?;
        let literals = |text: &str| text.chars().filter(|c| !matches!(c, '*' | '?')).count();
        let visible = listed(!self.options.hide_guardrails).into_iter();
        let matching = visible.filter(|pattern| self.meter.matches(pattern, &arn));
        let (_, _, any_name) = fields(&within);
        let resource = matching.chain([within.clone()]).max_by_key(|pattern| {
            let (_, region, name) = fields(pattern);
            let is_narrower = !self.meter.matches(&name, &any_name);
            (is_narrower, !name.contains('*'), literals(&name), literals(region))
        });
        Some(Requests { resource, ..found })
    }

    fn each_action(
        &self,
        team: &[&Identity],
        row: &ServiceStep,
        permit: impl Fn(&Identity, &str) -> Option<Step>,
    ) -> Option<Requests> {
        self.meter.spend(team.len() / 16).then_some(())?;
        let calls = row.actions.iter().enumerate().map(|(index, action)| {
            let mut able = team.iter().enumerate().take(if index == 0 { 1 } else { team.len() });
            able.find_map(|(position, actor)| Some((position, permit(actor, action)?)))
        });
        let (callers, steps) = calls.collect::<Option<_>>()?;
        Some(Requests { steps, callers, resource: None })
    }

    /// Finds an allowed request for `action` on a resource of a type that the action supports.
    pub(super) fn permit_somewhere(&self, actor: &Identity, action: &str) -> Option<Step> {
        let home = actor.home.as_ref().filter(|_| actor.may(action))?;
        let is_optional = resource_types(action).all(|(_, is_required)| !is_required);
        let everywhere = is_optional.then(|| self.permit_on(actor, action, "*")).flatten();
        let somewhere = resource_types(action).filter_map(|(kind, _)| {
            let within = pattern(kind.arn, home);
            let arns = self.resources(&within, || self.listed_resources(actor, action, true));
            let steps = arns.filter_map(|arn| self.permit_on(actor, action, &arn));
            most_certain(steps, Step::is_certain)
        });
        most_certain(everywhere.into_iter().chain(somewhere), Step::is_certain)
    }

    fn permit_on(&self, actor: &Identity, action: &str, arn: &str) -> Option<Step> {
        Some(self.permit(actor, &Attempt::new(action, Target::Resource(arn)))?.step)
    }

    /// Returns the resource patterns of the statements that cover `action`.
    fn listed_resources(
        &self,
        actor: &Identity,
        action: &str,
        with_guardrails: bool,
    ) -> BTreeSet<String> {
        let action = StepAction::new(action);
        let policies =
            actor.binding_policies().take_while(|p| self.meter.spend_steps(p.text().len() / 4));
        let statements = policies
            .flat_map(|policy| policy.statements())
            .filter(|s| (with_guardrails || !s.is_guardrail) && s.covers(&action));
        let templates = statements.flat_map(PolicyStatement::resources);
        self.patterns(actor, templates).into_iter().map(Cow::into_owned).collect()
    }

    /// Iterates over ARNs that match `within`, one for each way to match `patterns`.
    ///
    /// Regions and names are sampled separately. A wildcard can span the fields of an ARN, so a
    /// sample of a whole ARN could have two types or two names, which no real resource has.
    fn resources<'s>(
        &'s self,
        within: &'s str,
        patterns: impl FnOnce() -> BTreeSet<String> + 's,
    ) -> impl Iterator<Item = String> + 's {
        let arn = move |region: &str, name: &str| {
            let mut parts = within.split(':');
            let head: Vec<_> = parts.by_ref().take(3).collect();
            format!("{}:{region}:{}:{name}", head.join(":"), parts.nth(1).unwrap_or_default())
        };
        let (service, region, name) = fields(within);
        let plain = arn(&example(region), &example(&name));
        let samples = core::iter::once_with(move || {
            let patterns = patterns();
            let all = patterns.iter().map(|pattern| fields(pattern));
            let own = all.filter(|(own, ..)| self.meter.matches(own, service));
            let (regions, names): (Vec<_>, Vec<_>) = own.map(|(_, r, name)| (r, name)).unzip();
            (self.samples(regions, region), self.samples(names, &name))
        });
        // The first pair is the plain one.
        let others = samples.flat_map(move |(regions, names)| {
            (1..regions.len() * names.len()).filter_map(move |n| {
                Some(arn(regions.get(n % regions.len())?, names.get(n / regions.len())?))
            })
        });
        core::iter::once(plain).chain(others).take_while(|_| !self.meter.is_spent())
    }
}

/// Splits an ARN pattern into patterns for the service, the region and the last field.
fn fields(pattern: &str) -> (&str, &str, String) {
    let parts: Vec<_> = pattern.splitn(6, ':').collect();
    let is_account = |text: &str| text == "aws" || !text.contains(char::is_alphabetic);
    match *parts.as_slice() {
        [_, _, service, region, account, name] if is_account(account) => {
            (service, region, name.to_owned())
        }
        // A wildcard stands for several fields.
        _ => {
            let end = pattern.rsplit(':').next().unwrap_or_default().trim_start_matches('*');
            ("*", parts.get(3).copied().unwrap_or("*"), format!("*{end}"))
        }
    }
}

/// Turns the catalog's form of an ARN into a pattern for an account's resources.
fn pattern(template: &str, home: &Account) -> String {
    let own = template.replace("${Partition}", &home.partition);
    let own = own.replace("${AccountId}", "${Account}").replace("${Account}", home.id.as_str());
    let texts = own.split("${").map(|part| part.split_once('}').map_or(part, |(_, text)| text));
    texts.collect::<Vec<_>>().join("*")
}
