//! Finds new administrators, and new or wider escalation paths to administrator access.

use std::{cell::Cell, collections::BTreeSet};

use tidegate_base::AccountId;
use tidegate_policy::PolicyKind;

use super::{
    finding::Kind,
    raw_finding::RawFinding,
    statements::{self, Diff, Edit, PolicyStatement},
    versions::Versions,
};
use crate::{
    escalation::{
        Finding, Goal, Limit, Options, Outcome, Path, Report, search_with_progress,
        unchanged_paths, widenings,
    },
    snapshot::{Account, Snapshot},
};

/// The result of comparing the escalation paths of two snapshots.
#[derive(Default)]
pub(super) struct Escalations {
    pub(super) findings: Vec<RawFinding>,
    /// The ARNs of the principals that were full administrators before the change.
    pub(super) existing_administrators: BTreeSet<String>,
    /// The results after the change, or `None` if nothing that a search reads has changed.
    after: Option<Report>,
}

impl Escalations {
    /// Returns `true` if `role` is known to be an administrator, or to have a path to one.
    pub(super) fn is_privileged(&self, role: &str) -> bool {
        match &self.after {
            Some(report) => best_path(report, role).is_some(),
            None => self.existing_administrators.contains(role),
        }
    }
    /// Raises the kind of a workload's finding if its new `role` has a path to administrator.
    pub(super) fn classify(&self, finding: &mut RawFinding, role: &str) {
        let Some(report) = &self.after else {
            finding.kind = Kind::Unknown;
            return;
        };
        if let Some(path) = best_path(report, role) {
            finding.kind = Kind::Administrator;
            describe(finding, path);
        } else if let Some(limit) = report.finding(role).and_then(reached_limit) {
            finding.kind = Kind::Unknown;
            finding.details.push(format!("it may have a path to administrator: {limit}"));
        }
    }
}

/// Searches both snapshots for paths to administrator access, and compares the results.
pub(super) fn examine(snapshots: Versions<&Snapshot>, review: super::Options<'_>) -> Escalations {
    // Besides saving time, this keeps a search that reaches its limits from failing such a plan.
    let keep_checking = || {
        (review.on_progress)(format_args!("checking whether escalation paths can change"));
        true
    };
    if let Some(unchanged) =
        unchanged_paths(snapshots.before, snapshots.after, review.now, &keep_checking)
    {
        let existing_administrators = unchanged.administrators;
        return Escalations { existing_administrators, ..Escalations::default() };
    }

    let options =
        Options { include_surface: true, ..Options::new(Goal::Administrator, review.now) };
    let mut reports = snapshots.map(|snapshot| search(snapshot, &options, review));
    let before = reports.before.surface.take().unwrap_or_default().within_input();
    let after = reports.after.surface.take().unwrap_or_default().within_input();

    let keep_going = || {
        (review.on_progress)(format_args!("comparing escalation paths"));
        true
    };
    let mut findings = Vec::new();
    for widening in widenings(&before, &after, &options.goal, &[], &keep_going) {
        let kind = if widening.is_unknown { Kind::Unknown } else { Kind::Administrator };
        let mut finding = finding_for(kind, &widening.subject, snapshots);
        finding.scope.extend(widening.added.into_iter().chain(widening.removed));
        finding.is_unbounded = !after.contains(&widening.subject);

        let paths = reports.as_ref().map(|report| best_path(report, &widening.subject));
        if let Some(path) = paths.after {
            describe(&mut finding, path);
        }
        let is_first_path = paths.before.is_none() && paths.after.is_some();
        if !is_first_path || widening.is_unknown {
            finding.details.push(widening.reason);
        }
        findings.push(finding);
    }
    add_unfinished_searches(&mut findings, reports.as_ref(), snapshots);

    let existing = reports.before.findings.into_iter().filter(is_full_administrator);
    let existing_administrators = existing.map(|result| result.principal).collect();
    Escalations { findings, existing_administrators, after: Some(reports.after) }
}

/// Searches one snapshot without a deadline, and reports the progress.
fn search(snapshot: &Snapshot, options: &Options, review: super::Options<'_>) -> Report {
    let counts = Cell::new((0, 0));
    let keep_going = || {
        let (done, total) = counts.get();
        (review.on_progress)(format_args!("searched for paths from {done} of {total} principals"));
        true
    };
    search_with_progress(snapshot, options, &keep_going, &|done, total| counts.set((done, total)))
}

/// Adds a finding for each other principal whose search reaches a limit only after the change.
fn add_unfinished_searches(
    findings: &mut Vec<RawFinding>,
    reports: Versions<&Report>,
    snapshots: Versions<&Snapshot>,
) {
    for result in &reports.after.findings {
        let Some(limit) = reached_limit(result) else { continue };
        let principal = &result.principal;
        let was_unfinished = reports.before.finding(principal).and_then(reached_limit).is_some();
        let is_reported = findings.iter().any(|found| found.principal.as_ref() == Some(principal));
        if !was_unfinished && !is_reported {
            let detail = format!("it may have a path to administrator: {limit}");
            findings.push(finding_for(Kind::Unknown, principal, snapshots).with_detail(detail));
        }
    }
}

/// Returns `true` for an administrator that needs no step and has no exceptions.
fn is_full_administrator(result: &Finding) -> bool {
    match &result.outcome {
        Outcome::Certain(path) => path.steps.is_empty() && path.exceptions.is_empty(),
        _ => false,
    }
}

/// Returns the limit that stopped any part of a principal's search.
fn reached_limit(result: &Finding) -> Option<&Limit> {
    let mut outcomes = [&result.outcome].into_iter().chain(&result.beyond).chain(&result.onward);
    outcomes.find_map(|outcome| match outcome {
        Outcome::Unknown { reason } => Some(reason),
        _ => None,
    })
}

/// Returns the path that gives a principal the most access.
fn best_path<'a>(report: &'a Report, principal: &str) -> Option<&'a Path> {
    let result = report.finding(principal)?;
    result.beyond.as_ref().and_then(Outcome::path).or(result.outcome.path())
}

/// Creates a finding that lists the added grants and the edited limits of an identity.
fn finding_for(kind: Kind, arn: &str, snapshots: Versions<&Snapshot>) -> RawFinding {
    let id = AccountId::in_arn(arn);
    let Some(accounts) = snapshots.accounts().find(|accounts| Some(accounts.after.id) == id) else {
        return RawFinding::new(kind, arn, Vec::new());
    };
    let diff = Diff::new(accounts.map(|account| statements_that_apply(account, arn)));
    let listed = diff.edited().filter(|edited| edited.edit == Edit::Added || edited.is_limit());

    let mut finding = RawFinding::new(kind, arn, listed.cloned().collect());
    finding.add_to_scope(&diff.0.after);
    finding
}

/// Lists an identity's policies, its trust policy and the guardrails of its account.
fn statements_that_apply(account: &Account, arn: &str) -> Vec<PolicyStatement> {
    let mut all = statements::of_member(account.member(arn).as_ref());
    all.extend(statements::of_resource(account, arn));
    all.extend(statements::of_guardrails(account, PolicyKind::ServiceControl));
    all.extend(statements::of_guardrails(account, PolicyKind::ResourceControl));
    all
}

/// Adds the steps of a path to a finding, and moves the statements that the path uses to the front.
///
/// It omits the values of conditions, which can be derived from sensitive ones.
fn describe(finding: &mut RawFinding, path: &Path) {
    let verb = if path.steps.is_empty() { "is" } else { "can become" };
    let exceptions = if path.exceptions.is_empty() { "" } else { " with exceptions" };
    let conditions = if path.conditions().is_empty() { "" } else { ", under conditions" };
    finding.details.push(format!("it {verb} an administrator{exceptions}{conditions}"));

    for (number, step) in (1..).zip(&path.steps) {
        let mut clauses = vec![format!("step {number}: {} on {}", step.action, step.resource)];
        for condition in &step.conditions {
            if condition.is_guess() && condition.context.is_none() {
                clauses.push(condition.phrase());
            }
        }
        finding.details.push(clauses.join("; "));
        finding.related.insert(step.resource.clone());
    }

    let steps = path.steps.iter().chain([&*path.end]);
    let used: Vec<_> = steps.flat_map(|step| &step.statements).collect();
    finding.related.extend(used.iter().map(|used| used.owner.clone()));
    let is_used = |statement: &PolicyStatement| {
        used.iter().any(|used| {
            let policy = used.policy.as_ref().unwrap_or(&used.owner);
            used.index == statement.reference.index && *policy == statement.slot.name
        })
    };
    finding.statements.sort_by_key(|listed| listed.edit == Edit::Added && !is_used(listed));
}
