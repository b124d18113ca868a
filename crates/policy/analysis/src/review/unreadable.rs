//! Reports the changed policies that are hidden, invalid or missing, and sets them aside.
//!
//! The other analyses report a principal with such a policy as unknown. That would fail every
//! change to it, even if the policy itself is unchanged.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_policy::{PolicyKind, PolicySource};

use super::{
    Placeholders,
    finding::Kind,
    raw_finding::RawFinding,
    statements::{self, PolicyStatement},
    versions::Versions,
};
use crate::{
    escalation::ALLOW_ALL,
    snapshot::{Account, Slot, Snapshot, StoredPolicy},
};

/// The substitute for an identity policy.
const ALLOW_NONE: &str = r#"{"Statement":{"Effect":"Allow","Action":"none:None","Resource":"*"}}"#;
/// The substitute for a resource policy or trust policy.
const ADMIT_NONE: &str =
    r#"{"Statement":{"Effect":"Deny","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}}"#;

/// Snapshots without unreadable policies, and the report about those policies.
#[derive(Default)]
pub(super) struct Readable {
    pub(super) snapshots: Versions<Snapshot>,
    pub(super) findings: Vec<RawFinding>,
    /// The users and roles that have an unchanged policy which was set aside.
    pub(super) partial: BTreeSet<String>,
    pub(super) assumptions: Vec<String>,
}

/// A policy's location, with the ARN of a member or resource that it applies to.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Placement<'a> {
    subject: &'a str,
    slot: Slot,
}

/// Replaces each policy that is unreadable in either version with one that has no effect.
pub(super) fn set_aside(snapshots: Versions<&Snapshot>, sensitive: &BTreeSet<String>) -> Readable {
    let mut readable = Readable::default();
    // The old version of such a policy is set aside too, or all of its access would look lost.
    let mut now_unreadable = BTreeSet::new();
    let mut ignored = BTreeSet::new();
    for accounts in snapshots.accounts() {
        for (Placement { subject, slot }, versions) in policies(accounts) {
            let unreadable = versions.map(|policy| policy.filter(|p| p.compiled().is_err()));
            if unreadable.after.is_some() {
                now_unreadable.insert(slot.clone());
            }
            let Some(policy) = unreadable.after.or(unreadable.before) else { continue };
            let is_current = unreadable.after.is_some();
            // A policy that is gone matters only if it may have limited a remaining principal.
            let may_have_limited =
                || !slot.kind.has_principals() && accounts.after.member(subject).is_some();
            if !is_current && !may_have_limited() {
                continue;
            }

            if can_be_ignored(&slot, versions) {
                readable.partial.insert(subject.to_owned());
                ignored.insert(if slot.name.is_empty() { slot.owner } else { slot.name });
            } else {
                let detail = explain(&slot, policy, is_current, sensitive);
                readable.findings.push(finding_for(subject, slot, policy).with_detail(detail));
            }
        }
        readable.findings.extend(unknown_tags(accounts.after));
    }

    if !ignored.is_empty() {
        let names = Vec::from_iter(ignored).join(", ");
        let assumption = format!("these missing or invalid policies have no effect: {names}");
        readable.assumptions.push(assumption);
    }
    readable.snapshots = snapshots.map(|snapshot| substitute(snapshot, &now_unreadable));
    readable
}

/// Returns both versions of each policy in an account. `None` means that the slot is empty.
fn policies(
    accounts: Versions<&Account>,
) -> BTreeMap<Placement<'_>, Versions<Option<&StoredPolicy>>> {
    let mut all = BTreeMap::<_, Versions<_>>::new();
    for (placement, policy) in placements(accounts.before) {
        all.entry(placement).or_default().before = Some(policy);
    }
    for (placement, policy) in placements(accounts.after) {
        all.entry(placement).or_default().after = Some(policy);
    }
    all
}

fn placements(account: &Account) -> Vec<(Placement<'_>, &StoredPolicy)> {
    let mut all = Vec::new();
    for member in &account.members {
        for (slot, policy) in member.slots() {
            all.push((Placement { subject: &member.arn, slot }, policy));
        }
    }
    for (arn, policy) in &account.resource_policies {
        all.push((Placement { subject: arn, slot: Slot::of_resource(arn) }, policy));
    }
    all
}

/// Returns `true` if an unreadable policy cannot give new access.
fn can_be_ignored(slot: &Slot, versions: Versions<Option<&StoredPolicy>>) -> bool {
    // A boundary grants nothing. The removal of an earlier one is examined on its own.
    let is_missing = versions.after.is_some_and(|policy| policy.text().is_none());
    let is_unchanged = !versions.map(|policy| policy.map(StoredPolicy::text)).is_changed();
    is_unchanged || (slot.kind == PolicyKind::Boundary && is_missing)
}

/// Returns a copy of `snapshot` in which the unreadable policies, and those in `slots`, have no
/// effect.
fn substitute(snapshot: &Snapshot, slots: &BTreeSet<Slot>) -> Snapshot {
    snapshot.map_policies(&mut |slot, policy| {
        if policy.compiled().is_ok() && !slots.contains(slot) {
            return None;
        }
        let text = match slot.kind {
            PolicyKind::Identity => ALLOW_NONE,
            PolicyKind::Boundary => ALLOW_ALL,
            _ => ADMIT_NONE,
        };
        Some(StoredPolicy::new(text, slot.kind, PolicySource::Input("unreadable".into())))
    })
}

/// Returns a policy's document, or its name if the input lacks the document.
fn content<'a>(slot: &'a Slot, policy: &'a StoredPolicy) -> &'a str {
    policy.text().unwrap_or(&slot.name)
}

fn finding_for(subject: &str, slot: Slot, policy: &StoredPolicy) -> RawFinding {
    let content = content(&slot, policy);
    let mut finding = RawFinding {
        kind: Kind::Unknown,
        scope: [content.to_owned()].into(),
        is_unbounded: !Placeholders::is_known(content),
        ..RawFinding::default()
    };
    if slot.kind.has_principals() {
        finding.resource = Some(subject.to_owned());
    } else {
        finding.principal = Some(subject.to_owned());
    }
    finding.slots.insert(slot);
    finding
}

/// Explains why a policy cannot be read. `is_current` is false for a policy that is gone.
fn explain(
    slot: &Slot,
    policy: &StoredPolicy,
    is_current: bool,
    sensitive: &BTreeSet<String>,
) -> String {
    let content = content(slot, policy);
    if !is_current {
        return format!("the old {slot} cannot be read, and may have denied something");
    }
    if !Placeholders::is_known(content) {
        return format!("the {slot} is known only after apply");
    }
    if policy.text().is_none() {
        return format!("the {slot} is attached from outside the input");
    }
    // A syntax error quotes the document, which cannot be parsed to find the sensitive part.
    let is_sensitive = sensitive.iter().any(|value| content.contains(value.as_str()));
    match policy.compiled() {
        Err(error) if !is_sensitive => error.to_string(),
        _ => format!("the {slot} is invalid"),
    }
}

/// Reports the users and roles with a tag that is not known yet, if a policy may test it.
fn unknown_tags(account: &Account) -> Vec<RawFinding> {
    let mut findings = Vec::new();
    for member in &account.members {
        let has_tested_unknown_tag = member.principal.tags.iter().any(|(key, value)| {
            let is_known = Placeholders::is_known(key) && Placeholders::is_known(value);
            !is_known && may_test_tag(account, key)
        });
        if has_tested_unknown_tag {
            let mut finding = RawFinding::new(Kind::Unknown, &member.arn, Vec::new());
            finding.is_unbounded = true;
            findings
                .push(finding.with_detail("a tag that a policy tests is known only after apply"));
        }
    }
    findings
}

/// Returns `true` if a policy in the account tests the tag `name`. A name that is not known can be
/// that of any tag.
fn may_test_tag(account: &Account, name: &str) -> bool {
    let name = name.to_lowercase();
    let is_tag_key = |key: &str| match key.split_once("tag/") {
        Some((_, tested)) => tested == name || !Placeholders::is_known(&name),
        None => false,
    };
    let any_tests_it =
        |list: Vec<PolicyStatement>| list.iter().any(|statement| statement.tests_key(is_tag_key));

    account.members.iter().any(|member| any_tests_it(statements::of_member(Some(member))))
        || account
            .resource_policies
            .keys()
            .any(|a| any_tests_it(statements::of_resource(account, a)))
        || any_tests_it(statements::of_guardrails(account, PolicyKind::ServiceControl))
        || any_tests_it(statements::of_guardrails(account, PolicyKind::ResourceControl))
}
