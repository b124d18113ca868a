//! Finds the principals that get access by assuming one or more roles.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_policy::Principal;
use tidegate_policy_analysis::{
    escalation::{Finding, Goal, Input, Options, Outcome, Path, StartKind, search},
    reachability::{Caller, CallerKind},
};

use super::{
    analysis::Analysis,
    findings::{Access, Certainty, Chain, Findings, outsider},
};
use crate::humanize::short_name;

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
        let Some(input) = should_continue().then(|| self.chain_input()).flatten() else {
            findings.are_chains_unknown = true;
            return;
        };
        for (goals, checks) in checks_by_goals {
            let mut paths = BTreeMap::<Arc<str>, (Caller, Vec<Path>)>::new();
            for roles in goals {
                if !should_continue() {
                    findings.are_chains_unknown = true;
                    break;
                }
                let options = Options::new(Goal::Principals(roles), self.snapshot.now);
                let options = Options { roles_only: true, hide_guardrails: true, ..options };
                let found = search(&input, &options, should_continue).findings;
                for finding in found.into_iter().filter(|f| f.outcome != Outcome::NoPath) {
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
        }
    }

    /// Returns the input of the searches, or `None` if the account is too large.
    fn chain_input(&self) -> Option<Input> {
        let mut input = self.snapshot.search_input().ok()?;
        // The page marks these principals instead, if the user may see their status.
        input.facts.as_mut()?.disabled.clear();
        if !self.name_filter.is_empty() {
            // A user can only start a chain.
            input.details.user_detail_list.retain(|user| self.matches(short_name(&user.arn)));
        }
        Some(input.into())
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
        let conditions = path.conditions().into_iter().map(ToString::to_string).collect();
        let chain = Chain { caller: caller.clone(), roles, conditions };
        Some((Access { chain: Some(chain), ..last.clone() }, path.steps.len()))
    });
    candidates.min_by_key(|(access, hops)| (access.certainty(), *hops)).map(|(access, _)| access)
}
