//! Finds the new access that outsiders get by assuming a role, or by changing the code that runs as
//! it, directly or through other roles.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use tidegate_base::AccountId;
use tidegate_policy::{PolicySet, global_keys, iam_arn};

use super::{
    Context,
    finding::Kind,
    proof::{is_possible, policy_set},
    raw_finding::RawFinding,
    resources::{self, Perimeter},
    statements::{Edit, PolicyStatement, resource_policy},
    trusted::Trusted,
    versions::Versions,
    workloads::changes_code,
};
use crate::{
    escalation::service_steps,
    glob::Glob,
    reachability::{Caller, compare::literal_glob, documents::DocumentCache, prove::Query},
    snapshot::{Account, Member, Snapshot},
};

const LOOSENED: &str = "the caller is trusted, but a condition or a limit is wider than before";
const ASSUMES: &str = "can assume it";
const RUNS_CODE: &str = "can run code as it";

/// Changes the kind of the new access that an outsider can use to [`Kind::Indirect`].
///
/// The existing `administrators` have nothing to gain, so no chain of roles passes through them. A
/// trusted caller counts as an outsider only for access that comes from a loosened restriction.
pub(super) fn promote(
    findings: &mut Vec<RawFinding>,
    snapshots: Versions<&Snapshot>,
    administrators: &BTreeSet<String>,
    context: &Context<'_>,
) {
    let mut implied = Vec::new();
    for accounts in snapshots.accounts() {
        for finding in findings.iter() {
            implied.extend(restate_for_unnamed_roles(accounts, finding));
        }
    }
    implied.retain(|new| {
        !findings.iter().any(|known| known.kind == new.kind && known.has_same_subject(new))
    });

    let graph = |perimeter| TrustGraph {
        snapshot: snapshots.after,
        administrators,
        perimeter,
        roles: BTreeMap::new(),
    };
    let nobody = Trusted::default();
    let mut usual = graph(context.perimeter());
    let mut strict = graph(Perimeter { trusted: &nobody, ..context.perimeter() });
    for finding in findings.iter_mut().chain(&mut implied) {
        if finding.kind != Kind::Access {
            continue;
        }
        (context.options.on_progress)(format_args!("following chains of roles"));
        usual.promote(finding);
        if finding.kind == Kind::Access && finding.is_loosened {
            strict.promote(finding);
            if finding.kind == Kind::Indirect {
                finding.notes.insert(LOOSENED.to_owned());
            }
        }
    }
    findings.extend(implied.into_iter().filter(|finding| finding.kind == Kind::Indirect));
}

/// The principals that can assume each role after the change, computed on demand.
struct TrustGraph<'a> {
    snapshot: &'a Snapshot,
    administrators: &'a BTreeSet<String>,
    perimeter: Perimeter<'a>,
    roles: BTreeMap<String, TrustedBy>,
}

/// The principals that may be able to assume one role.
struct TrustedBy {
    /// One finding for each outsider, with the statements that admit it.
    outsiders: Vec<RawFinding>,
    /// The ARNs of the roles in the same account.
    roles: Vec<String>,
    /// One finding for each outsider that can change the code of one of its workloads.
    outside_deployers: Vec<RawFinding>,
    /// The ARNs of the roles in the same account that can change such code.
    deployers: Vec<String>,
}

impl TrustedBy {
    fn new(account: &Account, role: &str, perimeter: Perimeter<'_>) -> Self {
        let mut outside_deployers = Vec::new();
        let mut deployers = Vec::new();
        for (arn, workload) in account.workloads.iter().filter(|(_, w)| w.roles.contains(role)) {
            let mut callers = resources::outsiders(account, arn, perimeter);
            callers.retain(|caller| caller.statements.iter().any(|s| changes_code(s, workload)));
            outside_deployers.extend(callers);
            deployers.extend(roles_that_can_enter(account, arn));
        }
        let outsiders = resources::outsiders(account, role, perimeter);
        Self {
            outsiders,
            roles: roles_that_can_assume(account, role),
            outside_deployers,
            deployers,
        }
    }
}

impl TrustGraph<'_> {
    /// Follows the chains of roles that lead to the principal of `finding`, and records each
    /// outsider at the start of one.
    fn promote(&mut self, finding: &mut RawFinding) {
        let Some(principal) = finding.principal.clone() else { return };
        let account = AccountId::in_arn(&principal).and_then(|id| self.snapshot.accounts.get(&id));
        let Some(account) = account else { return };
        if !iam_arn::has_type(&principal, "role") {
            return;
        }

        let mut visited = BTreeSet::new();
        let mut pending = VecDeque::from([(principal.clone(), ASSUMES)]);
        while let Some((role, verb)) = pending.pop_back() {
            if self.administrators.contains(&role) || !visited.insert(role.clone()) {
                continue;
            }
            let trusted_by = self
                .roles
                .entry(role.clone())
                .or_insert_with(|| TrustedBy::new(account, &role, self.perimeter));
            pending.extend(trusted_by.roles.iter().map(|other| (other.clone(), verb)));
            // Chains of trust alone are followed first.
            for deployer in &trusted_by.deployers {
                pending.push_front((deployer.clone(), RUNS_CODE));
            }

            let through =
                if role == principal { String::new() } else { format!(" through {role}") };
            let trusted = trusted_by.outsiders.iter().map(|outsider| (outsider, verb));
            let deploying =
                trusted_by.outside_deployers.iter().map(|outsider| (outsider, RUNS_CODE));
            for (outsider, verb) in trusted.chain(deploying) {
                let name = outsider.principal.as_deref().unwrap_or_default();
                finding.kind = Kind::Indirect;
                finding.details.push(format!("{name} {verb}{through}"));
                finding.add_to_scope(&outsider.statements);
            }
        }
    }
}

/// Returns the roles of an account that may be able to assume `role`.
fn roles_that_can_assume(account: &Account, role: &str) -> Vec<String> {
    let Ok(trust) = account.trust(role) else { return Vec::new() };
    let can_assume = |member: &&Member| {
        let mut statements = trust.statements().iter();
        if !statements.any(|statement| statement.match_principal(&member.principal, true).is_some())
        {
            return false;
        }
        let set = PolicySet { resource: Some(trust.clone()), ..policy_set(account, Some(member)) };
        let documents = DocumentCache::new(&[&set]);
        let query = Query {
            actions: &[Glob::new("sts:assumerole")],
            resources: &[literal_glob(role)],
            owner: Some(account.id),
            policy_must_allow: true,
            ..Query::new(&documents, &set)
        };
        is_possible(&query, &Caller::from_member(member).into())
    };
    let roles = account.members.iter().filter(|member| member.is_any_session());
    roles.filter(can_assume).map(|member| member.arn.to_string()).collect()
}

/// Returns the roles of an account that may be able to run their own code in `workload`.
fn roles_that_can_enter(account: &Account, workload: &str) -> Vec<String> {
    let entering = service_steps().iter().filter_map(|step| step.entering_action(workload));
    let actions: Vec<_> = entering.map(|action| Glob::new(&action.to_lowercase())).collect();
    if actions.is_empty() {
        return Vec::new();
    }
    let can_enter = |member: &&Member| {
        let resource = resource_policy(account, workload).cloned();
        let set = PolicySet { resource, ..policy_set(account, Some(member)) };
        let documents = DocumentCache::new(&[&set]);
        let query = Query {
            actions: &actions,
            resources: &[literal_glob(workload)],
            owner: Some(account.id),
            ..Query::new(&documents, &set)
        };
        is_possible(&query, &Caller::from_member(member).into())
    };
    let roles = account.members.iter().filter(|member| member.is_any_session());
    roles.filter(can_enter).map(|member| member.arn.to_string()).collect()
}

/// Restates new access to a resource for each role that gains it without being its `Principal`.
///
/// A statement can select a role by a condition, or name one of its sessions. A grant to the whole
/// account counts only in an existing trust policy, because every new key has such a grant.
fn restate_for_unnamed_roles(
    accounts: Versions<&Account>,
    finding: &RawFinding,
) -> Vec<RawFinding> {
    let (Some(name), Some(arn)) = (&finding.principal, &finding.resource) else {
        return Vec::new();
    };
    let policies = accounts.map(|account| resource_policy(account, arn).cloned());
    if finding.kind != Kind::Access || (policies.before.is_none() && policies.after.is_none()) {
        return Vec::new();
    }

    let account = accounts.after;
    let is_trust_policy = iam_arn::has_type(arn, "role");
    let session = if name.contains(":assumed-role/") { account.member(name) } else { None };
    let can_affect_unnamed_roles = if is_trust_policy {
        policies.before.is_some()
    } else {
        session.is_some() || finding.statements.iter().any(selects_callers)
    };
    if !can_affect_unnamed_roles {
        return Vec::new();
    }

    let resources = if is_trust_policy { vec![literal_glob(arn)] } else { Vec::new() };
    let mut restated = Vec::new();
    for role in account.members.iter().filter(|member| member.is_any_session()) {
        if *role.arn == **arn {
            continue;
        }
        let own_policies = policy_set(account, Some(role));
        let sets = policies.clone().map(|resource| PolicySet { resource, ..own_policies.clone() });
        let documents = DocumentCache::new(&[&sets.before, &sets.after]);
        let query = Query {
            denied_by: Some(&sets.before),
            resources: &resources,
            owner: Some(account.id),
            policy_must_allow: is_trust_policy || arn.contains(":kms:"),
            ..Query::new(&documents, &sets.after)
        };
        let caller = match &session {
            Some(session) if session.principal.entity_arn == role.principal.entity_arn => session,
            _ => role,
        };
        if is_possible(&query, &Caller::from_member(caller).into()) {
            restated.push(RawFinding { principal: Some(role.arn.to_string()), ..finding.clone() });
        }
    }
    restated
}

/// Returns `true` if a statement of a resource policy can give access to some of the account's
/// roles and not to others. A removed Deny can, and so can a condition on the caller.
fn selects_callers(statement: &PolicyStatement) -> bool {
    statement.edit == Edit::Removed || statement.tests_key(global_keys::identifies_caller)
}
