//! Selects the identities that supply one call of a step which another identity completes.

use std::{collections::BTreeSet, rc::Rc};

use super::{Graph, Recorder};
use crate::escalation::{
    surface::PathStatus,
    world::{Entity, Identity, Kind},
};

/// The calls that prepare a user for credentials which another identity can create or use.
const PREPARING_ACTIONS: [&str; 3] =
    ["iam:DeleteAccessKey", "iam:DeleteLoginProfile", "iam:EnableMFADevice"];

impl Recorder<'_> {
    /// Adds the identities that `start` can obtain, and that can share a step toward the goal.
    pub(super) fn add_helpers(&mut self, graph: &Graph, start: &Rc<str>) {
        let engine = self.engine;
        let count = self.selected.len();
        let (held, _) = self.obtainable(graph, start);
        let mut team: Vec<&Identity> = held.iter().map(|node| &*node.identity).collect();
        team.retain(|member| !member.actions.is_empty());
        team.sort_by_key(|member| member.entity.account);

        for team in team.chunk_by(|a, b| a.entity.account == b.entity.account) {
            if team.len() < 2 {
                continue;
            }
            let has_path = |role: &Entity| self.status(&role.arn) > Some(PathStatus::Indirect);
            for (row, member) in engine.joint_step_members(team, &has_path) {
                self.add(&member.entity, start);
                if let Some(selected) = self.selected.get_mut(&*member.entity.arn) {
                    selected.record.shared_actions.extend(row.actions.iter().cloned());
                }
            }

            let needs_device = team.iter().any(|member| {
                member.may("iam:EnableMFADevice") && !member.may("iam:CreateVirtualMFADevice")
            });
            for member in team {
                if needs_device && member.may("iam:CreateVirtualMFADevice")
                    || self.prepares_privileged_user(member)
                {
                    self.add(&member.entity, start);
                }
            }
        }
        if self.selected.len() > count {
            self.add_intermediaries(start, &held);
        }
    }

    /// Returns `true` if `member` may prepare another user that has a path.
    fn prepares_privileged_user(&self, member: &Identity) -> bool {
        let engine = self.engine;
        let Some(home) = &member.home else { return false };
        let patterns =
            PREPARING_ACTIONS.iter().flat_map(|name| engine.allowed_patterns(member, name));
        let patterns = Vec::from_iter(patterns.collect::<BTreeSet<_>>());
        super::matching(engine, home, Kind::User, &patterns).iter().any(|user| {
            user.arn != member.entity.arn && self.status(&user.arn) > Some(PathStatus::Indirect)
        })
    }
}
