//! Decides whether a node's copy of a Raft group agrees with a majority of the group's voters.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;
use tidegate_consensus::History;
use tidegate_proto::peer::v1::AccountDigestsResponse;
use tidegate_replica::{Clock, NodeId};

use crate::membership::rejoin::decode_positions;

/// One node's report on its copy of a Raft group.
#[derive(Clone, Debug, Default)]
pub(super) struct Report {
    /// The positions of `accounts`. Empty if the group was too busy.
    positions: Clock,
    /// The digest of each account.
    accounts: BTreeMap<u64, Bytes>,
    /// Only a full voter reports its log.
    log: Option<AppliedLog>,
}

/// The log that a voter has applied.
#[derive(Clone, Debug)]
struct AppliedLog {
    generation: u32,
    history: History,
    /// Recent state hashes, at positions that `history` covers.
    hashes: BTreeMap<u64, Bytes>,
}

impl From<AccountDigestsResponse> for Report {
    fn from(response: AccountDigestsResponse) -> Self {
        let AccountDigestsResponse { positions, accounts, recent_hashes, history } = response;
        let log = history.and_then(|signed| {
            let history = History::decode(signed.history).ok()?;
            // At any other position, a fork could not be told from damage.
            let covered = history.start()?..=history.index;
            let hashes = recent_hashes.into_iter().filter(|h| covered.contains(&h.position));
            let hashes = hashes.map(|h| (h.position, h.hash)).collect();
            Some(AppliedLog { generation: signed.generation, history, hashes })
        });
        Self {
            positions: decode_positions(&positions),
            accounts: accounts.into_iter().map(|a| (a.account, a.digest)).collect(),
            log,
        }
    }
}

/// The result of comparing two copies at the latest position that both reports have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Comparison {
    Equal { position: u64 },
    Different,
    Unknown,
}

impl Report {
    /// Returns true if the copy has this account.
    pub(super) fn has_account(&self, account: u64) -> bool {
        self.accounts.contains_key(&account)
    }

    /// Returns the latest position that the report describes, or 0 if there is none.
    pub(super) fn position(&self) -> u64 {
        let hashed = self.log.as_ref().and_then(|log| log.hashes.keys().next_back().copied());
        self.positions.iter().map(|(_, at)| at).max().or(hashed).unwrap_or_default()
    }

    /// Returns the accounts that differ, or `None` if the digests are from different positions.
    pub(super) fn differing_accounts(&self, other: &Self) -> Option<BTreeSet<u64>> {
        if self.positions.is_empty() || self.positions != other.positions {
            return None;
        }
        let all = self.accounts.keys().chain(other.accounts.keys()).copied();
        Some(all.filter(|id| self.accounts.get(id) != other.accounts.get(id)).collect())
    }

    /// Returns both logs, if they are of the same generation.
    fn logs<'a>(&'a self, other: &'a Self) -> Option<(&'a AppliedLog, &'a AppliedLog)> {
        let logs = self.log.as_ref().zip(other.log.as_ref());
        logs.filter(|(ours, theirs)| ours.generation == theirs.generation)
    }

    /// Returns each position at which both have a hash, and whether it is equal, latest first.
    fn common_hashes(&self, other: &Self) -> Vec<(u64, bool)> {
        let Some((ours, theirs)) = self.logs(other) else { return Vec::new() };
        let compare = |(at, hash): (&u64, &Bytes)| Some((*at, theirs.hashes.get(at)? == hash));
        ours.hashes.iter().rev().filter_map(compare).collect()
    }

    /// Returns the position since which a copy that differs is known to have differed.
    fn differs_since(&self, other: &Self) -> u64 {
        let differing = self.common_hashes(other).into_iter().take_while(|(_, is_equal)| !is_equal);
        differing.last().map_or_else(|| self.position(), |(position, _)| position)
    }

    fn compare(&self, other: &Self) -> Comparison {
        let latest = match self.differing_accounts(other) {
            Some(accounts) => {
                self.positions.iter().map(|(_, at)| at).max().map(|at| (at, accounts.is_empty()))
            }
            None => self.common_hashes(other).first().copied(),
        };
        match latest {
            Some((position, true)) => Comparison::Equal { position },
            Some((_, false)) => Comparison::Different,
            None => Comparison::Unknown,
        }
    }
}

/// How a node's copy relates to those of the voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// A majority has the same state.
    Agrees,
    /// These voters are a majority that applied the same log as this voter, with another result.
    Outvoted(Vec<NodeId>),
    /// These voters are a majority with another state, but no logs prove that it is the right one.
    Minority(Vec<NodeId>),
    /// These voters have another state, and no state has a majority.
    NoMajority(Vec<NodeId>),
    /// No voter is known to differ, and too few are known to agree.
    Inconclusive,
}

/// The reports of a Raft group's voters.
pub(super) struct Tally {
    /// The number of voters, including those that did not respond.
    pub(super) voters: usize,
    /// Includes this node's own report if it is a voter.
    pub(super) reports: BTreeMap<NodeId, Report>,
    /// A position at which this node was fenced, or 0. Agreement before it proves nothing.
    pub(super) fenced_at: u64,
}

impl Tally {
    const fn is_majority(&self, count: usize) -> bool {
        2 * count > self.voters
    }

    /// Compares `ours` with the voters' reports.
    pub(super) fn verdict(&self, ours: &Report) -> Verdict {
        let differs =
            |(_, report): &(&NodeId, &Report)| ours.compare(report) == Comparison::Different;
        let differing: BTreeMap<NodeId, &Report> =
            self.reports.iter().filter(differs).map(|(node, report)| (*node, report)).collect();
        // A voter that stopped before the states diverged agrees with both sides.
        let diverged_at = differing.values().map(|report| ours.differs_since(report));
        let position_min = diverged_at.fold(self.fenced_at, u64::max);
        let agrees = |report: &&Report| match ours.compare(report) {
            Comparison::Equal { position } => position >= position_min,
            Comparison::Different | Comparison::Unknown => false,
        };
        if self.is_majority(self.reports.values().filter(agrees).count()) {
            Verdict::Agrees
        } else if differing.is_empty() {
            Verdict::Inconclusive
        } else if let Some(majority) = self.outvoting_majority(ours, &differing) {
            Verdict::Outvoted(majority)
        } else if let Some(majority) = self.agreeing_majority(&differing) {
            Verdict::Minority(majority)
        } else {
            Verdict::NoMajority(differing.into_keys().collect())
        }
    }

    /// Returns a majority that has one hash at a position where `ours` has another.
    fn outvoting_majority(
        &self,
        ours: &Report,
        differing: &BTreeMap<NodeId, &Report>,
    ) -> Option<Vec<NodeId>> {
        let mut votes: BTreeMap<(u64, &Bytes), Vec<NodeId>> = BTreeMap::new();
        for (node, report) in differing {
            let Some((own, theirs)) = ours.logs(report) else { continue };
            // A voter that was rolled back either is behind, or has forked.
            let is_behind = theirs.history.index < own.history.index;
            if is_behind || own.history.fork(&theirs.history).is_some() {
                continue;
            }
            for (position, hash) in &theirs.hashes {
                if own.hashes.get(position).is_some_and(|own_hash| own_hash != hash) {
                    votes.entry((*position, hash)).or_default().push(*node);
                }
            }
        }
        votes.into_values().find(|nodes| self.is_majority(nodes.len()))
    }

    /// Returns a majority of voters that agree with each other.
    fn agreeing_majority(&self, reports: &BTreeMap<NodeId, &Report>) -> Option<Vec<NodeId>> {
        let agreeing_with = |one: &&Report| -> Vec<NodeId> {
            let is_equal = |other| matches!(one.compare(other), Comparison::Equal { .. });
            reports.iter().filter(|(_, other)| is_equal(other)).map(|(node, _)| *node).collect()
        };
        reports.values().map(agreeing_with).find(|nodes| self.is_majority(nodes.len()))
    }

    /// Returns true if a hash that `voter` signed can stand in for a comparison.
    pub(super) fn supports(&self, voter: NodeId) -> bool {
        self.reports.get(&voter).is_some_and(|report| self.verdict(report) == Verdict::Agrees)
    }
}

#[cfg(test)]
mod tests;
