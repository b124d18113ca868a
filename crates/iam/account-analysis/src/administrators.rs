//! Determines whom access reviews and the PCI DSS report count as an administrator.
//!
//! This takes one search per [`Phase`]. A large account may need more time than one
//! request has, so the work can be stopped and resumed.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use tidegate_model::compliance::{Administrator, AdministratorStatus, Basis};
use tidegate_policy_analysis::{
    escalation::{Call, Finding, Goal, Limit, Options, Outcome, Path, StartKind, Step, search},
    snapshot::Snapshot,
};

const STOPPED: Outcome = Outcome::Unknown { reason: Limit::Stopped };

/// The goal of the current search.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// Every permission that the SCPs leave open, possibly with exceptions.
    #[default]
    FullAccess,
    /// An identity that can grant permissions, but that a deny or a boundary limits.
    Granting,
    Finished,
}

/// The administrator status of an account's users and roles, as far as it is known.
#[derive(Clone, Debug, Default)]
pub struct Administrators {
    by_arn: BTreeMap<String, Administrator>,
    phase: Phase,
    /// The principals that this phase has yet to search from. At first, empty means all.
    pending: BTreeSet<String>,
    /// The identities that may assume a role in another account, and whether a policy names it.
    exits: Vec<(String, bool)>,
    /// Whether a principal of another account may have a path to administrator of this one.
    has_outside_path: bool,
}

impl Administrators {
    /// Returns the result for the user or role with this ARN. It is unknown for any other ARN.
    pub fn get(&self, arn: &str) -> Administrator {
        let is_final =
            |found: &&Administrator| self.is_finished() || found.basis() != Basis::NoPath;
        self.by_arn.get(arn).filter(is_final).cloned().unwrap_or_default()
    }

    /// Returns `true` if [`Self::advance`] has nothing left to do.
    pub fn is_finished(&self) -> bool {
        self.phase == Phase::Finished
    }

    /// Searches until it has finished or `should_continue` returns `false`. `input` must have one
    /// account, and be the same in every call. `can_grant` returns whether a user, group or role
    /// has a policy that allows granting permissions. The goal in `options` is ignored.
    pub fn advance(
        &mut self,
        can_grant: &dyn Fn(&str) -> bool,
        input: &Snapshot,
        options: &Options,
        should_continue: &dyn Fn() -> bool,
    ) {
        while !self.is_finished() {
            let goal = match self.phase {
                Phase::FullAccess | Phase::Finished => Goal::Administrator,
                Phase::Granting => Goal::Principals(self.granting(can_grant, input)),
            };
            let principals = core::mem::take(&mut self.pending);
            let options = Options { goal, principals, ..options.clone() };
            let findings = search(input, &options, should_continue).findings;
            let is_unstarted =
                options.principals.is_empty() && findings.iter().all(|f| f.outcome == STOPPED);
            for finding in findings {
                self.record(can_grant, finding);
            }
            if !self.pending.is_empty() {
                if is_unstarted {
                    // Trust policies may not have been read, so outside principals may be missing.
                    self.pending.clear();
                }
                return;
            }
            self.mark_exits(input);
            let next = match self.phase {
                Phase::FullAccess if !self.granting(can_grant, input).is_empty() => Phase::Granting,
                _ => Phase::Finished,
            };
            if next != Phase::Finished {
                let others = self
                    .by_arn
                    .iter()
                    .filter(|(_, found)| found.status() != AdministratorStatus::Yes);
                self.pending = others.map(|(arn, _)| arn.clone()).collect();
            }
            self.phase = if self.pending.is_empty() { Phase::Finished } else { next };
        }
    }

    /// Returns the limited administrators, and the groups whose members can grant permissions.
    fn granting(&self, can_grant: &dyn Fn(&str) -> bool, input: &Snapshot) -> BTreeSet<String> {
        let granting =
            self.by_arn.iter().filter(|(_, found)| found.basis() == Basis::GrantingPolicy);
        let groups = input.accounts.values().flat_map(|account| &account.groups);
        let groups = groups.map(|group| &group.arn).filter(|arn| can_grant(arn));
        granting.map(|(arn, _)| arn).chain(groups).cloned().collect()
    }

    /// Marks the identities that may leave the account as unknown. A wildcard for the account
    /// counts only within an organization, or if a path could lead back from outside.
    fn mark_exits(&mut self, input: &Snapshot) {
        let counts_wildcards = self.has_outside_path
            || input.accounts.values().any(|account| account.organization.is_some());
        for (arn, is_named) in core::mem::take(&mut self.exits) {
            if let Some(known) = self.by_arn.get_mut(&arn).filter(|_| is_named || counts_wildcards)
            {
                raise(known, Basis::OtherAccount.into());
            }
        }
    }

    fn record(&mut self, can_grant: &dyn Fn(&str) -> bool, finding: Finding) {
        let Finding { principal, kind, outcome, unexamined_accounts, .. } = finding;
        let is_stopped = outcome == STOPPED;
        if is_stopped {
            self.pending.insert(principal.clone());
        }
        let found = match (&outcome, self.phase) {
            (Outcome::NoPath, _) => Basis::NoPath.into(),
            (Outcome::Unknown { reason: Limit::Changes }, Phase::FullAccess) => {
                Basis::LongerPath.into()
            }
            (Outcome::Unknown { reason: Limit::PassRole { action, .. } }, Phase::FullAccess) => {
                // An action that is not in the catalog is text from a policy, of any length.
                let action = tidegate_policy::catalog::action(action).map(ToString::to_string);
                Administrator { action: action.unwrap_or_default(), ..Basis::PassedRole.into() }
            }
            (Outcome::Unknown { .. }, _) => Basis::Incomplete.into(),
            (_, Phase::Granting) if outcome.path().is_some_and(only_assumes_roles) => {
                Basis::GrantingRole.into()
            }
            (Outcome::Certain(path), _) if path.steps.is_empty() && !path.exceptions.is_empty() => {
                Basis::WithExceptions.into()
            }
            (Outcome::Certain(path), _) if path.steps.is_empty() => Basis::FullAccess.into(),
            (Outcome::Certain(path), _) => through(Basis::CertainPath, path),
            (Outcome::Conditional(path), _) => through(Basis::ConditionalPath, path),
            (Outcome::Possible(path), _) => through(Basis::PossiblePath, path),
        };
        if self.phase != Phase::FullAccess {
            if let Some(known) = self.by_arn.get_mut(&principal).filter(|_| !is_stopped) {
                raise(known, found);
            }
        } else if matches!(kind, StartKind::User | StartKind::Role) {
            if !unexamined_accounts.is_empty() {
                self.exits
                    .push((principal.clone(), unexamined_accounts.iter().any(|id| id != "*")));
            }
            let only_grants = outcome.path().is_none() && can_grant(&principal);
            self.by_arn
                .insert(principal, if only_grants { Basis::GrantingPolicy.into() } else { found });
        } else if kind == StartKind::Outside && !is_stopped {
            self.has_outside_path |= outcome != Outcome::NoPath;
        }
    }
}

fn only_assumes_roles(path: &Path) -> bool {
    path.steps.iter().all(|step| matches!(step.call, Call::AssumeRole { .. }))
}

fn raise(known: &mut Administrator, found: Administrator) {
    if known.status() < found.status() {
        *known = found;
    }
}

/// Names the first step that does more than assume a role or make room, or else the first step.
fn through(basis: Basis, path: &Path) -> Administrator {
    let is_main = |step: &&Step| {
        !matches!(
            step.call,
            Call::AssumeRole { .. } | Call::DeleteAccessKey | Call::DeletePolicyVersion { .. }
        )
    };
    let step = path.steps.iter().find(is_main).or(path.steps.first());
    Administrator { action: step.map_or_default(|step| step.action.clone()), ..basis.into() }
}
