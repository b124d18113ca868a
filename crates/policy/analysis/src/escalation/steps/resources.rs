//! Choosing the resource of another service on which the calls of a step are made.
//!
//! A *team* is a list of identities that one attacker controls. Its first member makes the first
//! call of a step, and any member can make the others.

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
    /// Whether the resource is a workload that is known to have the role.
    pub(super) is_linked: bool,
}

impl Requests {
    pub(super) fn is_certain(&self) -> bool {
        self.steps.iter().all(Step::is_certain)
    }
}

/// The resources that a step can choose from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Candidates {
    All,
    /// All but the workloads whose roles are known.
    Unlisted,
}

/// A role whose trust policy tests `aws:SourceArn`.
#[derive(Clone, Copy)]
pub(super) struct Sources<'a> {
    pub(super) role: &'a Entity,
    /// The patterns that the key is compared with.
    pub(super) patterns: &'a [String],
}

/// Whether to read SCPs, whose text a report may have to hide.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Guardrails {
    Included,
    Excluded,
}

impl Engine<'_> {
    /// Finds requests for the row's actions. All actions that support the row's type of resource
    /// act on the same resource. With `sources`, the service must also be able to assume the role
    /// for that resource.
    pub(super) fn requests(
        &self,
        team: &[&Identity],
        row: &ServiceStep,
        candidates: Candidates,
        sources: Option<Sources<'_>>,
    ) -> Option<Requests> {
        if row.resource_types.is_empty() {
            let permit = |actor: &Identity, action: &str| self.permit_somewhere(actor, action);
            let mut found = self.each_action(team, row, permit)?;
            if let Some(Sources { role, .. }) = sources {
                found.steps.push(self.service_assumes(&row.service, role, None)?);
            }
            return Some(found);
        }
        let types = row.resource_types.iter();
        let options =
            types.filter_map(|kind| self.requests_of_type(team, row, kind, candidates, sources));
        most_certain(options, Requests::is_certain)
    }

    fn requests_of_type(
        &self,
        team: &[&Identity],
        row: &ServiceStep,
        kind: &ResourceType<'_>,
        candidates: Candidates,
        sources: Option<Sources<'_>>,
    ) -> Option<Requests> {
        let home = team.first()?.home.as_ref()?;
        let within = type_pattern(kind, home);
        let is_source = row.source_types.iter().any(|name| name == kind.name);
        let patterns = |guardrails| {
            let mut patterns = self.team_resources(team, row, kind, guardrails);
            if is_source && let Some(sources) = sources {
                patterns.extend(sources.patterns.iter().cloned());
            }
            if candidates == Candidates::Unlisted {
                // Samples are not filtered afterward. One that happens to have the name of a known
                // workload also stands for the other resources that match the same wildcards.
                patterns.retain(|pattern| !home.workloads.is_known(row, pattern));
            }
            patterns
        };

        let arns = self.sample_arns(&within, || patterns(Guardrails::Included));
        let options = arns.filter_map(|arn| {
            let mut found = self.requests_on(team, row, kind, &arn)?;
            if let Some(Sources { role, .. }) = sources {
                let source = is_source.then_some(arn.as_str());
                found.steps.push(self.service_assumes(&row.service, role, source)?);
            }
            Some((arn, found))
        });
        let (arn, found) = most_certain(options, |(_, found)| found.is_certain())?;

        let visible =
            if self.options.hide_guardrails { Guardrails::Excluded } else { Guardrails::Included };
        let resource = self.narrowest_pattern(patterns(visible), &arn, &within);
        Some(Requests { resource, ..found })
    }

    /// Finds requests for the row's actions on `arn`, which is a resource of the type `kind`.
    pub(super) fn requests_on(
        &self,
        team: &[&Identity],
        row: &ServiceStep,
        kind: &ResourceType<'_>,
        arn: &str,
    ) -> Option<Requests> {
        self.each_action(team, row, |actor, action| {
            if supports(action, kind) {
                self.permit_on(actor, action, arn)
            } else {
                self.permit_somewhere(actor, action)
            }
        })
    }

    /// Returns the most specific of the `patterns` that match `arn`, or else `within`.
    fn narrowest_pattern(
        &self,
        patterns: BTreeSet<String>,
        arn: &str,
        within: &str,
    ) -> Option<String> {
        let literals = |text: &str| text.chars().filter(|c| !matches!(c, '*' | '?')).count();
        let any_name = Fields::of(within).name;
        let matching = patterns.into_iter().filter(|pattern| self.meter.matches(pattern, arn));
        matching.chain([within.to_owned()]).max_by_key(|pattern| {
            let Fields { region, name, .. } = Fields::of(pattern);
            let is_narrower = !self.meter.matches(&name, &any_name);
            (is_narrower, !name.contains('*'), literals(&name), literals(region))
        })
    }

    /// Finds a member of the team for each of the row's actions.
    fn each_action(
        &self,
        team: &[&Identity],
        row: &ServiceStep,
        permit: impl Fn(&Identity, &str) -> Option<Step>,
    ) -> Option<Requests> {
        if !self.meter.spend(team.len() / 16) {
            return None;
        }
        let mut found = Requests::default();
        for (index, action) in row.actions.iter().enumerate() {
            let eligible = if index == 0 { 1 } else { team.len() };
            let mut members = team.iter().enumerate().take(eligible);
            let (position, step) =
                members.find_map(|(position, actor)| Some((position, permit(actor, action)?)))?;
            found.callers.push(position);
            found.steps.push(step);
        }
        Some(found)
    }

    /// Finds an allowed request for `action` on a resource of a type that the action supports.
    pub(super) fn permit_somewhere(&self, actor: &Identity, action: &str) -> Option<Step> {
        let home = actor.home.as_ref()?;
        if !actor.may(action) {
            return None;
        }
        let needs_resource = resource_types(action).any(|(_, is_required)| is_required);
        let everywhere = if needs_resource { None } else { self.permit_on(actor, action, "*") };
        let somewhere = resource_types(action).filter_map(|(kind, _)| {
            let within = type_pattern(kind, home);
            let patterns = || self.listed_resources(actor, action, Guardrails::Included);
            let arns = self.sample_arns(&within, patterns);
            let steps = arns.filter_map(|arn| self.permit_on(actor, action, &arn));
            most_certain(steps, Step::is_certain)
        });
        most_certain(everywhere.into_iter().chain(somewhere), Step::is_certain)
    }

    fn permit_on(&self, actor: &Identity, action: &str, arn: &str) -> Option<Step> {
        Some(self.permit(actor, &Attempt::new(action, Target::Resource(arn)))?.step)
    }

    /// Returns the team's resource patterns for those of the row's actions that support `kind`.
    pub(super) fn team_resources(
        &self,
        team: &[&Identity],
        row: &ServiceStep,
        kind: &ResourceType<'_>,
        guardrails: Guardrails,
    ) -> BTreeSet<String> {
        let mut patterns = BTreeSet::new();
        for action in row.actions.iter().filter(|action| supports(action, kind)) {
            for actor in team.iter().filter(|actor| actor.may(action)) {
                patterns.extend(self.listed_resources(actor, action, guardrails));
            }
        }
        patterns
    }

    /// Returns the resource patterns of the statements that cover `action`.
    fn listed_resources(
        &self,
        actor: &Identity,
        action: &str,
        guardrails: Guardrails,
    ) -> BTreeSet<String> {
        let action = StepAction::new(action);
        let templates = actor
            .binding_policies()
            .take_while(|policy| self.meter.spend_steps(policy.text().len() / 4))
            .flat_map(|policy| policy.statements())
            .filter(|statement| guardrails == Guardrails::Included || !statement.is_guardrail)
            .filter(|statement| statement.covers(&action))
            .flat_map(PolicyStatement::resources);
        self.patterns(actor, templates).into_iter().map(Cow::into_owned).collect()
    }

    /// Iterates over ARNs that match `within`, one for each way to match `patterns`. The first is
    /// a plain example, which usually works. The others are computed only if they are needed.
    fn sample_arns<'s>(
        &'s self,
        within: &'s str,
        patterns: impl FnOnce() -> BTreeSet<String> + 's,
    ) -> impl Iterator<Item = String> + 's {
        let fields = Fields::of(within);
        let plain = build_arn(within, &example(fields.region), &example(&fields.name));
        let others = core::iter::once_with(move || self.combine_samples(within, &patterns()));
        // The first combination is the plain one.
        let others = others.flatten().skip(1);
        core::iter::once(plain).chain(others).take_while(|_| !self.meter.is_spent())
    }

    /// Iterates over the combinations of a sample region and a sample name.
    ///
    /// Regions and names are sampled separately. A wildcard can span the fields of an ARN, so a
    /// sample of a whole ARN could have two types or two names, which no real resource has.
    fn combine_samples<'s>(
        &self,
        within: &'s str,
        patterns: &BTreeSet<String>,
    ) -> impl Iterator<Item = String> + use<'s> {
        let bound = Fields::of(within);
        let mut listed: Vec<_> = patterns.iter().map(|pattern| Fields::of(pattern)).collect();
        listed.retain(|fields| self.meter.matches(fields.service, bound.service));

        let regions = self.samples(listed.iter().map(|fields| fields.region), bound.region);
        let names = self.samples(listed.iter().map(|fields| &fields.name), &bound.name);
        (0..regions.len() * names.len()).filter_map(move |index| {
            let region = regions.get(index % regions.len())?;
            let name = names.get(index / regions.len())?;
            Some(build_arn(within, region, name))
        })
    }
}

/// Returns `true` if `action` can act on a resource of the type `kind`.
fn supports(action: &str, kind: &ResourceType<'_>) -> bool {
    resource_types(action).any(|(own, _)| own.arn == kind.arn)
}

/// Returns an ARN with the partition, service and account of `template`.
fn build_arn(template: &str, region: &str, name: &str) -> String {
    let mut parts = template.split(':');
    let head: Vec<_> = parts.by_ref().take(3).collect();
    let account = parts.nth(1).unwrap_or_default();
    format!("{}:{region}:{account}:{name}", head.join(":"))
}

/// Patterns for the fields of an ARN.
struct Fields<'a> {
    service: &'a str,
    region: &'a str,
    /// The last field, such as `function:worker`.
    name: String,
}

impl<'a> Fields<'a> {
    fn of(pattern: &'a str) -> Self {
        let parts: Vec<_> = pattern.splitn(6, ':').collect();
        if let [_, _, service, region, account, name] = *parts.as_slice()
            && (account == "aws" || !account.contains(char::is_alphabetic))
        {
            return Self { service, region, name: name.to_owned() };
        }
        // A wildcard stands for several fields.
        let end = pattern.rsplit(':').next().unwrap_or_default().trim_start_matches('*');
        let region = parts.get(3).copied().unwrap_or("*");
        Self { service: "*", region, name: format!("*{end}") }
    }
}

/// Returns a pattern for an account's resources of one type.
pub(super) fn type_pattern(kind: &ResourceType<'_>, home: &Account) -> String {
    let template = kind
        .arn
        .replace("${Partition}", &home.partition)
        .replace("${AccountId}", home.id.as_str())
        .replace("${Account}", home.id.as_str());
    // Each remaining variable becomes a wildcard.
    let texts = template.split("${").map(|part| part.split_once('}').map_or(part, |(_, t)| t));
    texts.collect::<Vec<_>>().join("*")
}
