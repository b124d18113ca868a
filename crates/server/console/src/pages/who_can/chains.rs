//! Finds the principals that get access by assuming one or more roles.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_policy::{Principal, PrincipalKind};
use tidegate_policy_analysis::{
    escalation::{Entrance, Finding, Goal, Options, Outcome, Path, StartKind, search},
    reachability::{Caller, CallerKind, Verdict},
    snapshot::Snapshot,
};

use super::{
    analysis::Analysis,
    findings::{Access, Certainty, Chain, Findings, anyone_at, outsider},
};
use crate::{
    conditions::{describe, requirement},
    humanize::short_name,
};

/// The start of each chain that was found, with its paths, by name.
type Paths = BTreeMap<Arc<str>, (Caller, Vec<Path>)>;

/// The principals that pass one check without assuming a role.
#[derive(Default)]
pub(super) struct DirectAccess {
    /// The best access of each of the account's roles, by ARN.
    roles: BTreeMap<String, Access>,
    /// The names of the principals whose access is certain, and who therefore need no role.
    certain: BTreeSet<Arc<str>>,
}

impl DirectAccess {
    pub(super) fn add(&mut self, access: &Access, is_own: bool) {
        let caller = &access.result.caller;
        if access.certainty() == Certainty::Certain {
            self.certain.insert(Arc::clone(&caller.name));
        }
        if is_own && matches!(caller.kind, CallerKind::Role | CallerKind::RoleSession) {
            let arn = &*caller.principal.principal_arn;
            if self.roles.get(arn).is_none_or(|known| access.certainty() < known.certainty()) {
                self.roles.insert(arn.to_owned(), access.clone());
            }
        }
    }

    /// Groups the roles by the certainty of their access. Each group is searched separately, so
    /// that a short chain to conditional access does not hide a longer one to certain access.
    fn goals(&self) -> Vec<BTreeSet<String>> {
        let mut goals = BTreeMap::<_, BTreeSet<String>>::new();
        for (arn, access) in &self.roles {
            goals.entry(access.certainty()).or_default().insert(arn.clone());
        }
        goals.into_values().collect()
    }
}

impl Analysis {
    /// Adds the best chain for each principal and check. `direct` has one entry per check.
    pub(super) fn add_chains(
        &self,
        direct: &[DirectAccess],
        findings: &mut Findings,
        should_continue: &dyn Fn() -> bool,
    ) {
        // Most checks are passed by the same roles, and can share their searches.
        let mut checks_by_goals = BTreeMap::<_, Vec<&DirectAccess>>::new();
        for check in direct.iter().filter(|check| !check.roles.is_empty()) {
            checks_by_goals.entry(check.goals()).or_default().push(check);
        }
        if checks_by_goals.is_empty() {
            return;
        }
        let Some(input) = should_continue().then(|| self.chain_input()) else {
            findings.are_chains_unknown = true;
            return;
        };
        for (goals, checks) in checks_by_goals {
            let (mut paths, mut exposed) = (Paths::new(), BTreeSet::new());
            let mut public = BTreeSet::new();
            for roles in goals {
                if !should_continue() {
                    findings.are_chains_unknown = true;
                    break;
                }
                let options = Options::new(Goal::Principals(roles), self.snapshot.now);
                let options = Options { roles_only: true, hide_guardrails: true, ..options };
                let report = search(&input, &options, should_continue);
                public.extend(report.entrances.into_iter().filter(|entrance| entrance.is_public));
                exposed.extend(report.not_examined.into_iter().map(|step| step.to));
                for finding in report.findings.into_iter().filter(|f| f.outcome != Outcome::NoPath)
                {
                    let (Some(path), Some(caller)) = (finding.outcome.path(), self.start(&finding))
                    else {
                        findings.are_chains_unknown = true;
                        continue;
                    };
                    let entry = paths.entry(Arc::clone(&caller.name));
                    entry.or_insert((caller, Vec::new())).1.push(path.clone());
                }
            }
            for (caller, paths) in paths.values().filter(|(caller, _)| self.passes_filter(caller)) {
                for access in checks.iter().filter_map(|check| best_chain(check, caller, paths)) {
                    findings.add(&self.after, self.is_own(caller), access);
                }
            }
            for entrance in &public {
                for access in checks.iter().filter_map(|c| public_chain(entrance, c, &paths)) {
                    findings.add(&self.after, false, access);
                }
            }
            self.add_outsiders(&exposed, &checks, &paths, findings, should_continue);
        }
    }

    /// Adds the outsiders that the search misses. It tries one example principal per account, which
    /// fails conditions on keys such as `aws:PrincipalArn` and `aws:PrincipalOrgID`. `exposed`
    /// includes the ARNs of the roles that trust another account or `*`.
    fn add_outsiders(
        &self,
        exposed: &BTreeSet<String>,
        checks: &[&DirectAccess],
        paths: &Paths,
        findings: &mut Findings,
        should_continue: &dyn Fn() -> bool,
    ) {
        let (partition, mut added) = (self.snapshot.account.partition(), BTreeSet::new());
        let searched = |check: &DirectAccess, name: &str| {
            paths.get(name).and_then(|(caller, paths)| best_chain(check, caller, paths))
        };
        for role in exposed.iter().take_while(|_| should_continue()) {
            let onward = checks.iter().enumerate().filter_map(|(index, check)| {
                let access = check.roles.get(role).cloned().or_else(|| searched(check, role))?;
                let is_circular =
                    access.check.action == "sts:AssumeRole" && access.check.resource == *role;
                (!is_circular).then_some((index, *check, access))
            });
            let onward: Vec<_> = onward.collect();
            if onward.is_empty() {
                continue;
            }
            for trusted in self.trusted_outsiders(role, should_continue) {
                // A policy can name an account in two ways. The search uses its root user's ARN.
                let caller = trusted.caller();
                let name = match (caller.kind, caller.principal.account) {
                    (CallerKind::Account, Some(id)) => format!("arn:{partition}:iam::{id}:root"),
                    (CallerKind::AnyAccount, _) => "*".to_owned(),
                    _ => caller.name.to_string(),
                };
                for (index, check, access) in &onward {
                    if check.certain.contains(&caller.name) || searched(check, &name).is_some() {
                        continue;
                    }
                    if trusted.certainty() == Certainty::Unknown {
                        findings.are_chains_unknown = true;
                    } else if added.insert((*index, name.clone())) {
                        findings.add(&self.after, false, prepend_role(&trusted, access.clone()));
                    }
                }
            }
        }
        findings.are_chains_unknown |= !exposed.is_empty() && !should_continue();
    }

    /// Returns the input of the searches.
    fn chain_input(&self) -> Snapshot {
        let mut input = (*self.model).clone();
        // The page marks these principals instead, if the user may see their status.
        if let Some(facts) = &mut input.facts {
            facts.disabled.clear();
        }
        if !self.name_filter.is_empty() {
            // A user can only start a chain.
            input.members.retain(|m| {
                m.principal.kind != PrincipalKind::User || self.matches(short_name(&m.arn))
            });
        }
        input.into()
    }

    /// Returns the principal that a finding starts from.
    fn start(&self, finding: &Finding) -> Option<Caller> {
        let (arn, name) = (finding.principal.as_str(), short_name(&finding.principal));
        let (account, mut caller) = (&self.snapshot.account, Caller::from_arn(arn));
        let id = match finding.kind {
            StartKind::User => &account.user(name)?.value.id,
            StartKind::Role => &account.role(name)?.value.id,
            StartKind::Federated => {
                return Some(outsider(CallerKind::Provider, arn, Principal::federated(arn)));
            }
            StartKind::Outside if arn == "*" => {
                return Some(outsider(CallerKind::AnyAccount, arn, Principal::anonymous()));
            }
            StartKind::Outside => return caller,
        };
        caller.as_mut()?.principal.entity_id = id.as_str().into();
        caller
    }
}

/// Returns the access that anyone gets through a shared identity provider. The principal `*` has a
/// row of its own.
fn public_chain(entrance: &Entrance, direct: &DirectAccess, paths: &Paths) -> Option<Access> {
    let (role, provider) = (&entrance.role, entrance.principals.iter().find(|name| *name != "*")?);
    let mut access = direct.roles.get(role).cloned().or_else(|| {
        let (caller, paths) = paths.get(role.as_str())?;
        best_chain(direct, caller, paths)
    })?;
    if access.check.action.starts_with("sts:AssumeRole") && access.check.resource == *role {
        return None;
    }
    let mut conditions = vec![format!("a token from {provider}, which anyone can get")];
    conditions.extend(entrance.conditions.iter().cloned());
    let mut chain = Chain { caller: anyone_at(provider), roles: vec![role.clone()], conditions };
    if let Some(rest) = access.chain.take() {
        chain.roles.extend(rest.roles);
        chain.conditions.extend(rest.conditions);
    }
    Some(Access { chain: Some(chain), ..access })
}

/// Gives a role's `access` to the outsider that `trusted` allows to assume the role.
fn prepend_role(trusted: &Access, mut access: Access) -> Access {
    let role = &trusted.check.resource;
    let when = match &trusted.result.verdict {
        Verdict::When(formula) => format!(", only {}", describe(formula)),
        Verdict::Always | Verdict::Never => String::new(),
    };
    let mut chain = Chain {
        caller: trusted.caller().clone(),
        roles: vec![role.clone()],
        conditions: vec![format!("credentials that {} trusts{when}", short_name(role))],
    };
    if let Some(rest) = access.chain.take() {
        chain.roles.extend(rest.roles);
        chain.conditions.extend(rest.conditions);
    }
    Access { chain: Some(chain), is_limited: access.is_limited || trusted.is_limited, ..access }
}

/// Returns the most certain access that `paths` give `caller`, with the fewest roles.
fn best_chain(direct: &DirectAccess, caller: &Caller, paths: &[Path]) -> Option<Access> {
    if direct.certain.contains(&caller.name) {
        return None;
    }
    let candidates = paths.iter().filter_map(|path| {
        let roles: Vec<String> = path.steps.iter().map(|step| step.resource.clone()).collect();
        let last = direct.roles.get(roles.last()?)?;
        // Assuming a role is not a way to assume that same role.
        if last.check.action == "sts:AssumeRole" && roles.contains(&last.check.resource) {
            return None;
        }
        let conditions = path.conditions().into_iter().map(requirement).collect();
        let chain = Chain { caller: caller.clone(), roles, conditions };
        Some((Access { chain: Some(chain), ..last.clone() }, path.steps.len()))
    });
    candidates.min_by_key(|(access, hops)| (access.certainty(), *hops)).map(|(access, _)| access)
}
