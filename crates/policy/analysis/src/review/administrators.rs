//! Finds new administrators, and new or wider ways to become one.

use std::{collections::BTreeSet, hash::Hasher};

use tidegate_base::{AccountId, UnixMillis};
use tidegate_policy::PolicyKind;

use super::{
    draft::{Draft, Kind},
    statements::{self, Edit, Entry, account_pairs},
};
use crate::{
    escalation::{Finding, Goal, Limit, Options, Outcome, Path, Report, search, widenings},
    snapshot::{Account, Snapshot},
};

/// Returns the findings, and the ARNs of the principals that were full administrators already.
pub(super) fn examine(
    snapshots: &[Snapshot; 2],
    now: UnixMillis,
) -> (Vec<Draft>, BTreeSet<String>) {
    // A search that reaches its limits must not fail a plan that changes none of its input.
    if account_pairs(snapshots).all(|[old, new]| SearchInput::of(old) == SearchInput::of(new)) {
        return Default::default();
    }
    let options = Options { include_surface: true, ..Options::new(Goal::Administrator, now) };
    let [mut old, mut new] = snapshots.each_ref().map(|input| search(input, &options, &|| true));
    let [before, after] =
        [&mut old, &mut new].map(|report| report.surface.take().unwrap_or_default().within_input());
    let mut drafts = Vec::new();
    for widening in widenings(&before, &after, &options.goal, &[], &|| true) {
        let kind = if widening.is_unknown { Kind::Unknown } else { Kind::Administrator };
        let mut draft = draft(kind, &widening.subject, snapshots);
        let [earlier, path] = [&old, &new].map(|report| best_path(report, &widening.subject));
        draft.bounds.extend(widening.added.into_iter().chain(widening.removed));
        draft.is_open = !after.contains(&widening.subject);
        if let Some(path) = path {
            describe(&mut draft, path);
        }
        if earlier.is_some() || path.is_none() || widening.is_unknown {
            draft.details.push(widening.reason);
        }
        drafts.push(draft);
    }
    for finding in &new.findings {
        let is_listed = |draft: &Draft| draft.principal.as_ref() == Some(&finding.principal);
        let earlier = old.finding(&finding.principal);
        let was_unknown = earlier.is_some_and(|earlier| limit(earlier).is_some());
        if let Some(limit) =
            limit(finding).filter(|_| !was_unknown && !drafts.iter().any(is_listed))
        {
            let detail = format!("it may have an escalation path to administrator: {limit}");
            drafts.push(draft(Kind::Unknown, &finding.principal, snapshots).with_detail(detail));
        }
    }
    let is_full = |finding: &Finding| match &finding.outcome {
        Outcome::Certain(path) => path.steps.is_empty() && path.exceptions.is_empty(),
        _ => false,
    };
    (drafts, old.findings.into_iter().filter(is_full).map(|finding| finding.principal).collect())
}

/// Everything that a search reads from an account. Unlike a hash, it has no collisions.
#[derive(Default, PartialEq)]
struct SearchInput(Vec<u8>);

impl SearchInput {
    fn of(account: &Account) -> Self {
        let mut input = Self::default();
        account.fingerprint(&mut input);
        input
    }
}

impl Hasher for SearchInput {
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn finish(&self) -> u64 {
        0
    }
}

fn limit(finding: &Finding) -> Option<&Limit> {
    let mut outcomes = [&finding.outcome].into_iter().chain(&finding.beyond).chain(&finding.onward);
    outcomes.find_map(|o| if let Outcome::Unknown { reason } = o { Some(reason) } else { None })
}

fn best_path<'a>(report: &'a Report, principal: &str) -> Option<&'a Path> {
    let finding = report.finding(principal)?;
    finding.beyond.as_ref().and_then(Outcome::path).or(finding.outcome.path())
}

/// Creates a finding with the changes to everything that applies to an identity.
fn draft(kind: Kind, arn: &str, snapshots: &[Snapshot; 2]) -> Draft {
    let home = account_pairs(snapshots).find(|[a, _]| Some(a.id) == AccountId::in_arn(arn));
    let Some(accounts) = home else { return Draft::new(kind, arn, Vec::new()) };
    let marked = statements::mark(accounts.map(|account| {
        let lists = [
            statements::of_member(account.member(arn).as_ref()),
            statements::of_resource(account, arn),
            statements::of_guardrails(account, PolicyKind::ServiceControl),
            statements::of_guardrails(account, PolicyKind::ResourceControl),
        ];
        lists.concat()
    }));
    let edited = statements::edited(&marked).filter(|e| e.edit == Edit::Added || !e.is_grant());
    let [_, current] = &marked;
    Draft::new(kind, arn, edited.collect()).bounded_by(current)
}

/// Adds the steps of a path, and lists the statements that it uses first. It omits the values of
/// conditions, which can be derived from sensitive ones.
fn describe(draft: &mut Draft, path: &Path) {
    let verb = if path.steps.is_empty() { "is" } else { "can become" };
    let exceptions = if path.exceptions.is_empty() { "" } else { " with exceptions" };
    let conditions = if path.conditions().is_empty() { "" } else { ", under conditions" };
    draft.details.push(format!("it {verb} an administrator{exceptions}{conditions}"));
    for (number, step) in (1..).zip(&path.steps) {
        let guesses = step.conditions.iter().filter(|c| c.is_guess() && c.context.is_none());
        let guesses: Vec<_> = guesses.map(|guess| format!("; {}", guess.phrase())).collect();
        let (action, resource) = (&step.action, &step.resource);
        draft.details.push(format!("step {number}: {action} on {resource}{}", guesses.concat()));
        draft.related.insert(resource.clone());
    }
    let used: Vec<_> = path.steps.iter().chain([&*path.end]).flat_map(|s| &s.statements).collect();
    draft.related.extend(used.iter().map(|statement| statement.owner.clone()));
    let is_used = |Entry { slot, reference, .. }: &Entry| {
        let mut at_index = used.iter().filter(|used| used.index == reference.index);
        at_index.any(|used| *used.policy.as_ref().unwrap_or(&used.owner) == slot.name)
    };
    draft.entries.sort_by_key(|entry| entry.edit == Edit::Added && !is_used(entry));
}
