//! Finds who gains and loses access through resource policies and trust policies.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_policy::{PolicyKind, PolicySet};

use super::{
    Context, Placeholders, conditions,
    finding::Kind,
    proof::may_allow_more,
    raw_finding::RawFinding,
    statements::{self, Diff, Edit, PolicyStatement, resource_policy},
    versions::{Direction, Versions},
};
use crate::{
    reachability::{documents::DocumentCache, foreign_set},
    snapshot::Account,
};

mod callers;
mod exposure;
mod services;

pub(super) use callers::Perimeter;
use callers::{Callers, Resource};
pub use exposure::mark_services_for_outsiders;

const UNDECIDED: &str = "access from outside the account was neither found nor ruled out";

/// Compares each resource policy of an account.
pub(super) fn examine(accounts: Versions<&Account>, context: &Context<'_>) -> Vec<RawFinding> {
    let mut arns: BTreeSet<_> = accounts.before.resource_policies.keys().collect();
    arns.extend(accounts.after.resource_policies.keys());

    let deleted_trust = grants_of_deleted_roles(accounts);

    let mut findings = Vec::new();
    for arn in arns {
        (context.options.on_progress)(format_args!("comparing resource policies"));
        findings.extend(compare(accounts, arn, &deleted_trust, context.perimeter()));
    }
    findings
}

/// Returns the grants in the trust policies of the roles that the change deletes.
fn grants_of_deleted_roles(accounts: Versions<&Account>) -> Vec<PolicyStatement> {
    let mut grants = Vec::new();
    for role in accounts.before.roles() {
        if !accounts.after.resource_policies.contains_key(&**role) {
            grants.extend(statements::of_resource(accounts.before, role));
        }
    }
    grants.retain(PolicyStatement::is_grant);
    for grant in &mut grants {
        grant.edit = Edit::Removed;
    }
    grants
}

/// Returns a finding for each outsider that may be able to assume a role.
pub(super) fn outsiders(
    account: &Account,
    role: &str,
    perimeter: Perimeter<'_>,
) -> Vec<RawFinding> {
    let empty = Account::empty(account.id, &account.partition);
    let accounts = Versions { before: &empty, after: account };
    let mut findings = compare(accounts, role, &[], perimeter);
    findings.retain(|finding| finding.kind.is_serious());
    findings
}

/// The statements through which one caller gains or loses access, and the notes on them.
struct CallerChange {
    statements: Vec<PolicyStatement>,
    notes: BTreeSet<String>,
}

/// Compares the policy of one resource, together with the RCPs that apply to it. `deleted_trust`
/// are the grants of the deleted roles.
fn compare(
    accounts: Versions<&Account>,
    arn: &str,
    deleted_trust: &[PolicyStatement],
    perimeter: Perimeter<'_>,
) -> Vec<RawFinding> {
    let sets = accounts
        .map(|account| foreign_set(resource_policy(account, arn), account, account.id, arn));
    if !sets.as_ref().map(documents_of).is_changed() {
        return Vec::new();
    }
    let mut diff = Diff::new(accounts.map(|account| statements_for(account, arn)));
    if sets.before.resource.is_none() {
        link_to_renamed_role(&mut diff, deleted_trust);
    }
    let account = accounts.after;
    let documents = DocumentCache::new(&[&sets.before, &sets.after]);
    let resource = Resource { owner: account.id, documents: &documents, sets: &sets, diff: &diff };
    let callers = Callers::new(resource, perimeter);
    // The acceptance of a trust policy holds only for the permissions that the role has now.
    let permissions = statements::of_member(account.member(arn).as_ref());
    let edited_limits = diff.edited_limits();

    let mut findings = Vec::new();
    for direction in [Direction::Gain, Direction::Loss] {
        let has_looser_limits = !edited_limits.is_empty()
            && may_allow_more(sets.allowing(direction), sets.denying(direction));
        let lifted = if has_looser_limits { edited_limits.clone() } else { Vec::new() };

        let only_lifted = || CallerChange { statements: lifted.clone(), notes: BTreeSet::new() };

        let mut by_caller = BTreeMap::new();
        for grant in diff.candidate_grants(direction, has_looser_limits) {
            for (name, verdict) in callers.affected_by(&grant, direction, has_looser_limits) {
                let change = by_caller.entry((verdict.kind, name)).or_insert_with(only_lifted);
                change.statements.push(grant.clone());
                change.notes.extend(verdict.note);
            }
        }
        // A resource policy's Deny also limits what the account's identity policies allow.
        let lifts_own_deny = lifted.iter().any(|limit| limit.slot.kind == PolicyKind::Resource);
        let is_new_policy = direction == Direction::Loss && sets.before.resource.is_none();
        if by_caller.is_empty() && lifts_own_deny && !is_new_policy {
            let name = format!("account {}", account.id);
            by_caller.insert((direction.ordinary_kind(), name), only_lifted());
        }

        for ((kind, name), change) in by_caller {
            let mut finding = finding_for(kind, &name, arn, change);
            finding.add_to_scope(diff.limits(direction).chain(&permissions));
            findings.push(finding);
        }
    }
    findings
}

/// Lists the statements of a resource's policy, and of the RCPs that apply to it.
fn statements_for(account: &Account, arn: &str) -> Vec<PolicyStatement> {
    let mut list = statements::of_resource(account, arn);
    list.extend(statements::of_guardrails(account, PolicyKind::ResourceControl));
    list
}

/// Treats each grant in a new trust policy as a replacement for the deleted ones that have the same
/// principal. Renaming a role deletes it and creates another one.
fn link_to_renamed_role(diff: &mut Diff, deleted_trust: &[PolicyStatement]) {
    for grant in diff.0.after.iter_mut().filter(|new| new.slot.kind == PolicyKind::Trust) {
        let similar = deleted_trust.iter().filter(|old| old.shares_principal(grant));
        grant.replaces = similar.cloned().collect();
    }
}

fn documents_of(set: &PolicySet) -> Vec<&str> {
    set.all().map(|policy| policy.text()).collect()
}

/// Creates the finding that the caller `name` gains or loses access to the resource `arn`.
fn finding_for(kind: Kind, name: &str, arn: &str, change: CallerChange) -> RawFinding {
    let CallerChange { statements: listed, notes } = change;
    // For these callers, only a condition can keep outsiders away.
    let needs_condition = name == "*" || name == services::CLOUDFRONT;
    let mut grants = listed.iter().filter(|statement| statement.is_grant());
    let has_unknown_conditions = grants
        .all(|grant| grant.parsed.conditions.iter().any(Placeholders::is_arbitrary_condition));

    let is_loosened = kind == Kind::Access
        && listed.iter().any(|statement| {
            let replaced: Vec<_> = statement.replaces.iter().collect();
            statement.is_limit() || conditions::is_loosened(statement, &replaced)
        });

    let finding = RawFinding {
        resource: Some(arn.to_owned()),
        notes,
        is_loosened,
        quoted: listed.iter().map(|statement| statement.rule.clone()).collect(),
        ..RawFinding::new(kind, name, listed)
    };
    match kind {
        Kind::Public | Kind::External if needs_condition && has_unknown_conditions => {
            finding.into_undecided()
        }
        Kind::Unknown => finding.with_detail(UNDECIDED),
        _ => finding,
    }
}
