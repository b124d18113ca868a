//! Finds what users and roles gain and lose through their own policies and tags.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_policy::{PolicyKind, PolicySet, global_keys};

use super::{
    Context, conditions,
    finding::Kind,
    proof::{is_possible, may_allow_class_more, policy_set},
    raw_finding::RawFinding,
    statements::{self, Diff, Edit, PolicyStatement},
    versions::{Direction, Versions},
};
use crate::{
    reachability::{
        Caller, allow_all_policy,
        documents::DocumentCache,
        prove::{CallerClass, Query},
    },
    snapshot::{Account, Member},
};

const LIFTED: &str = "a Deny or boundary is lifted, and the input lacks some of the policies that \
                      it limited; pass an export with --account";

/// Compares each member of an account.
pub(super) fn examine(accounts: Versions<&Account>, context: &Context<'_>) -> Vec<RawFinding> {
    let mut by_arn = BTreeMap::<&str, Versions<Option<&Member>>>::new();
    for member in &accounts.before.members {
        by_arn.entry(&member.arn).or_default().before = Some(member);
    }
    for member in &accounts.after.members {
        by_arn.entry(&member.arn).or_default().after = Some(member);
    }

    let mut findings = Vec::new();
    for members in by_arn.into_values() {
        if members.map(documents_of).is_changed() {
            (context.options.on_progress)(format_args!("comparing identity policies"));
            findings.extend(compare_policies(accounts.after, members, &context.partial));
        }
        if let (Some(before), Some(after)) = (members.before, members.after) {
            findings.extend(compare_tags(accounts.after, Versions { before, after }));
        }
    }
    findings
}

/// Returns the kind and the document of each policy of a member.
fn documents_of(member: Option<&Member>) -> Vec<(PolicyKind, Option<&str>)> {
    let slots = member.into_iter().flat_map(Member::slots);
    slots.map(|(slot, policy)| (slot.kind, policy.text())).collect()
}

/// Compares two versions of a member, both under the SCPs of `account`. The `partial` members and
/// groups may have further policies.
fn compare_policies(
    account: &Account,
    members: Versions<Option<&Member>>,
    partial: &BTreeSet<String>,
) -> Vec<RawFinding> {
    let Some(member) = members.after.or(members.before) else { return Vec::new() };
    let class = CallerClass::from(Caller::from_member(member));
    let diff = Diff::new(members.map(statements::of_member));
    let sets = members.map(|version| policy_set(account, version));
    let documents = DocumentCache::new(&[&sets.before, &sets.after]);
    let edited_limits = diff.edited_limits();
    let is_in_both = members.before.is_some() && members.after.is_some();
    let is_partial = partial.contains(&*member.arn)
        || member.groups.iter().any(|group| partial.contains(&group.arn));

    let mut findings = Vec::new();
    for direction in [Direction::Gain, Direction::Loss] {
        let allowing = sets.allowing(direction);
        let denying = sets.denying(direction);
        let finding = |kind, listed: Vec<PolicyStatement>| {
            let mut finding = RawFinding::new(kind, &member.arn, listed);
            finding.add_to_scope(diff.limits(direction));
            finding
        };

        let has_looser_limits = is_in_both
            && !edited_limits.is_empty()
            && may_allow_class_more(&only_limits(allowing), &only_limits(denying), &class);
        let mut listed = if has_looser_limits { edited_limits.clone() } else { Vec::new() };
        if has_looser_limits && is_partial && direction == Direction::Gain {
            findings.push(finding(Kind::Unknown, listed.clone()).with_detail(LIFTED));
        }

        for grant in diff.candidate_grants(direction, has_looser_limits) {
            let query = Query {
                denied_by: Some(denying),
                statement: Some(&grant.reference),
                ..Query::new(&documents, allowing)
            };
            if is_possible(&query, &class) {
                listed.push(grant);
            }
        }
        if !listed.is_empty() {
            let is_loosened = direction == Direction::Gain
                && (has_looser_limits || listed.iter().any(|grant| drops_condition(grant, &diff)));
            findings.push(RawFinding { is_loosened, ..finding(direction.ordinary_kind(), listed) });
        }
    }
    findings
}

/// Returns `true` if `grant` loosens a condition of a removed grant, or of a kept one that lists
/// the same action.
fn drops_condition(grant: &PolicyStatement, diff: &Diff) -> bool {
    let is_related = |old: &&PolicyStatement| {
        old.is_grant()
            && (old.edit == Edit::Removed || !old.rule.action.is_disjoint(&grant.shown.action))
    };
    let earlier: Vec<_> = diff.0.before.iter().filter(is_related).collect();
    conditions::is_loosened(grant, &earlier)
}

/// Returns policies that allow every request which the limits in `set` do not deny.
fn only_limits(set: &PolicySet) -> PolicySet {
    let mut set = set.clone();
    set.identity.extend(allow_all_policy());
    set
}

/// Reports the statements that test a changed tag of a member.
fn compare_tags(account: &Account, members: Versions<&Member>) -> Option<RawFinding> {
    let tags = members.map(|member| member.principal.tags.iter().collect::<BTreeSet<_>>());
    if !tags.is_changed() {
        return None;
    }
    let changed = tags.before.symmetric_difference(&tags.after);
    let changed: BTreeSet<String> = changed.map(|(key, _)| key.to_lowercase()).collect();

    let member = members.after;
    let mut listed = statements::of_member(Some(member));
    listed.extend(statements::of_guardrails(account, PolicyKind::ServiceControl));
    for arn in account.resource_policies.keys() {
        listed.extend(statements::of_resource(account, arn));
    }
    listed.retain(|statement| {
        // In its own trust policy, a role is the resource. Elsewhere, it is the principal.
        let slot = &statement.slot;
        let is_own_trust = slot.kind == PolicyKind::Trust && *slot.owner == *member.arn;
        let prefixes: &[&str] = if is_own_trust {
            &[global_keys::RESOURCE_TAG, "iam:ResourceTag/"]
        } else {
            &[global_keys::PRINCIPAL_TAG]
        };
        statement.tests_key(|key| {
            let mut names = prefixes.iter().filter_map(|prefix| global_keys::tag_name(key, prefix));
            names.any(|name| changed.contains(name))
        })
    });
    if listed.is_empty() {
        return None;
    }

    let mut finding = RawFinding::new(Kind::Access, &member.arn, listed);
    finding.scope.insert(format!("{:?}", tags.after));
    Some(finding.with_detail("a tag that a policy tests has changed"))
}
