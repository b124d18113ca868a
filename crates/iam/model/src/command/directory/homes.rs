//! The rules for the regions of a Raft group's voters, and for its home region (ADR 54).
//!
//! Before [`SPANNING_VERSION`], all voters must be in the home region.

use std::collections::BTreeSet;

use tidegate_replica::GroupId;

use super::DirectoryContext;
use crate::{
    Rejection,
    record::{Placement, version::SPANNING_VERSION},
};

impl DirectoryContext<'_> {
    /// Returns true if the voters of a Raft group can be in several regions.
    pub(super) fn allows_spanning(&self) -> bool {
        self.directory.version() >= SPANNING_VERSION
    }

    /// Returns the region of the first voter, which is the home region of a new Raft group.
    pub(super) fn first_region(&self, voters: &[u64]) -> Result<String, Rejection> {
        let mut regions = Vec::new();
        for voter in voters {
            regions.push(self.directory.require_node(*voter)?.region.as_str());
        }
        match regions.split_first() {
            Some((first, rest)) if self.allows_spanning() || rest.iter().all(|r| r == first) => {
                Ok((*first).to_owned())
            }
            _ => Err(Rejection::invalid("All voters of a Raft group must be in the same region.")),
        }
    }

    /// Returns the home region of a Raft group whose new voters are in `regions`. It changes only
    /// if the command has `requested` one.
    pub(super) fn home_after_change(
        &self,
        placement: &Placement,
        regions: &BTreeSet<&str>,
        requested: &str,
    ) -> Result<String, Rejection> {
        let Placement { group, region: current, .. } = placement;
        if !self.allows_spanning() {
            if regions.iter().any(|region| region != current) {
                let message =
                    format!("The voters of g{group} must be in its home region, {current}.");
                return Err(Rejection::invalid(message));
            }
            return Ok(current.clone());
        }
        let home = if requested.is_empty() { current } else { requested };
        if !regions.contains(home) {
            return Err(Rejection::invalid(format!(
                "None of the new voters of g{group} is in its home region, {home}. Include one, \
                 choose another home region with --home, or leave the group out with --groups."
            )));
        }
        Ok(home.to_owned())
    }

    /// Returns the Raft group for a new account whose home region is `home`, or the default one.
    pub(super) fn group_for_account(
        &self,
        account: u64,
        home: Option<&str>,
    ) -> Result<GroupId, Rejection> {
        let Some(home) = home.filter(|_| self.allows_spanning()) else {
            let group = self.directory.group_for(account);
            return group
                .ok_or_else(|| Rejection::invalid("The cluster has no Raft group for accounts."));
        };
        self.directory.group_in(home, account).ok_or_else(|| {
            let groups = self.directory.placements().filter(|placement| placement.group != 0);
            let homes: BTreeSet<&str> = groups.map(|placement| placement.region.as_str()).collect();
            Rejection::invalid(format!(
                "No Raft group for accounts has the home region {home}. Choose one of {}, or add \
                 a group with `tidegate cluster add-group`.",
                Vec::from_iter(homes).join(", ")
            ))
        })
    }

    /// Returns the home region of a recovered Raft group: the same as before if one of `voters` is
    /// there, and otherwise that of the first.
    pub(super) fn home_after_recovery(
        &self,
        placement: &Placement,
        voters: &[u64],
    ) -> Result<String, Rejection> {
        let mut nodes = voters.iter().filter_map(|voter| self.directory.node(*voter));
        let first = self.first_region(voters)?;
        let keeps_home = nodes.any(|node| node.region == placement.region);
        Ok(if keeps_home { placement.region.clone() } else { first })
    }
}
