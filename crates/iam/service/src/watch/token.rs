//! The position from which a feed resumes.

use std::collections::BTreeMap;

use prost::Message;
use tidegate_authn::{ClusterKey, Mac};
use tidegate_base::UnixMillis;
use tidegate_model::version::SAFE_DEFAULTS_VERSION;
use tidegate_replica::{Clock, GroupId, Origin, sha256};

use super::{Obstacle, Scope};
use crate::{Reason, ServiceError, View, quarantine_status::tenant_quarantines};

/// The start of every token. The cluster's ID and a dot follow, outside the authenticated part,
/// because a restored cluster may be unable to verify the tokens of its predecessor.
const PREFIX: &str = "w1.";
const PURPOSE: &str = "watch token v1";

#[derive(Clone, PartialEq, Message)]
pub(crate) struct WatchPositionV1 {
    #[prost(bytes = "vec", tag = "1")]
    origin: Vec<u8>,
    #[prost(uint64, tag = "2")]
    sequence: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct WatchTokenV1 {
    #[prost(string, tag = "1")]
    cluster: String,
    /// `None` for all accounts.
    #[prost(uint64, optional, tag = "2")]
    account: Option<u64>,
    #[prost(message, repeated, tag = "3")]
    positions: Vec<WatchPositionV1>,
    #[prost(uint64, tag = "4")]
    epoch: u64,
    #[prost(uint64, tag = "5")]
    current_at: u64,
    #[prost(bytes = "vec", tag = "6")]
    tenant_quarantines: Vec<u8>,
}

/// The state that a feed has reported. It grants nothing: the caller determines the scope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchToken {
    /// The accounts that the feed covers.
    pub scope: Scope,
    /// The positions of the directory, the Raft groups that serve the scope, and node-local logs.
    pub positions: BTreeMap<Origin, u64>,
    /// The placement epoch of the watched account, or 0 for all accounts.
    pub epoch: u64,
    /// When the state was last known to be current, by the machine's clock.
    pub current_at: UnixMillis,
    /// Identifies the quarantines of the watched account's tenant. They are stored in the
    /// operator's account, whose position the token does not have.
    pub(super) tenant_quarantines: Vec<u8>,
}

fn account_number(scope: Scope) -> Option<u64> {
    match scope {
        Scope::Account(id) => Some(id.as_u64()),
        Scope::All => None,
    }
}

/// Checks that `view` has a valid state of a Raft group, from which on deletions name their ARNs.
fn check_group(view: &View, group: GroupId) -> Result<(), Obstacle> {
    let latest = view.positions.latest_of_group(group);
    let has_ended_generations = (0..)
        .zip(view.generation_ends(group))
        .all(|(generation, end)| view.positions.get(Origin::Group { group, generation }) == *end);
    if !has_ended_generations || latest.is_some_and(|(origin, _)| origin > view.origin(group)) {
        return Err(Obstacle::Lagging(format!("completed the recovery of Raft group {group}")));
    }
    if view.apply_version(group) < SAFE_DEFAULTS_VERSION {
        return Err(Obstacle::Lagging(format!(
            "seen Raft group {group} reach apply version {SAFE_DEFAULTS_VERSION}"
        )));
    }
    Ok(())
}

/// Checks what [`View::account`] checks, for all accounts of a Raft group.
fn check_accounts(view: &View, group: GroupId) -> Result<(), ServiceError> {
    view.check_replayed([group])?;
    if view.is_unsupported(group) || view.unsynced.contains(&group) || view.has_fences(group) {
        let message = format!("this node cannot serve all of Raft group {group}: use another node");
        return Err(ServiceError::new(Reason::AccountFenced, message));
    }
    Ok(())
}

impl WatchToken {
    /// Returns the token of `view`, which was current at `current_at`. Quarantines expire by `now`.
    ///
    /// # Errors
    ///
    /// The view cannot serve the scope.
    pub fn at(
        view: &View,
        scope: Scope,
        current_at: UnixMillis,
        now: UnixMillis,
    ) -> Result<Self, Obstacle> {
        let positions = view.positions.iter().filter(|(origin, _)| origin.node().is_some());
        let mut token = Self {
            scope,
            positions: positions.collect(),
            epoch: 0,
            current_at,
            tenant_quarantines: Vec::new(),
        };
        let groups = if let Scope::Account(id) = scope {
            token.epoch = view.account(id)?.placement().epoch;
            let active = tenant_quarantines(view, id, now);
            let mut ids: Vec<&str> = active.iter().map(|found| found.id.as_str()).collect();
            ids.sort_unstable();
            ids.dedup();
            if !ids.is_empty() {
                token.tenant_quarantines = sha256(ids.join(" ").as_bytes()).to_vec();
            }
            vec![GroupId::DIRECTORY, view.group_of(id)?]
        } else {
            let groups = scope.groups(view);
            groups.iter().try_for_each(|group| check_accounts(view, *group))?;
            groups
        };
        for group in groups {
            check_group(view, group)?;
            let origin = view.origin(group);
            token.positions.insert(origin, view.positions.get(origin));
        }
        Ok(token)
    }

    /// Returns the positions of Raft groups.
    pub fn group_positions(&self) -> Clock {
        let positions = self.positions.iter().map(|(origin, sequence)| (*origin, *sequence));
        positions.filter(|(origin, _)| origin.group().is_some()).collect()
    }

    /// Returns the position in each log after which the changes up to `next`, the token of `view`,
    /// were written. The Raft groups that a single account has since migrated to are missing.
    ///
    /// A view need not cover the node-local logs: their writer may have died with the only copy.
    ///
    /// # Errors
    ///
    /// A Raft group has been recovered, or the view is older than this token.
    pub fn starts(&self, next: &Self, view: &View) -> Result<BTreeMap<Origin, u64>, Obstacle> {
        let mut starts = BTreeMap::new();
        for (&origin, &sequence) in &self.positions {
            let Some(group) = origin.group() else { continue };
            if origin < view.origin(group) {
                return Err(Obstacle::Reset(format!("Raft group {group} has been recovered")));
            }
            if origin > view.origin(group) || view.positions.get(origin) < sequence {
                return Err(Obstacle::Lagging(format!("reached {origin} at {sequence}")));
            }
            starts.insert(origin, sequence);
        }
        if next.epoch < self.epoch {
            return Err(Obstacle::Lagging("seen the account's migration".to_owned()));
        }
        for (&origin, &upto) in &next.positions {
            if origin.node().is_some() || self.scope == Scope::All {
                starts.insert(origin, self.positions.get(&origin).copied().unwrap_or(0).min(upto));
            }
        }
        Ok(starts)
    }

    /// Encodes and authenticates the token for a client of `cluster`.
    pub fn encode(&self, key: &ClusterKey, cluster: &str) -> String {
        let positions = self.positions.iter().map(|(origin, sequence)| WatchPositionV1 {
            origin: origin.to_bytes().to_vec(),
            sequence: *sequence,
        });
        let payload = WatchTokenV1 {
            cluster: cluster.to_owned(),
            account: account_number(self.scope),
            positions: positions.collect(),
            epoch: self.epoch,
            current_at: self.current_at.0,
            tenant_quarantines: self.tenant_quarantines.clone(),
        };
        format!("{PREFIX}{cluster}.{}", Mac::new(key, PURPOSE).encode(&payload.encode_to_vec()))
    }

    /// Verifies and decodes a token. Returns `None` if it is from another cluster, such as the one
    /// whose backup `cluster` was restored from.
    ///
    /// # Errors
    ///
    /// `InvalidToken` if it is malformed or forged, or belongs to a feed of another scope.
    pub fn decode(
        key: &ClusterKey,
        cluster: &str,
        scope: Scope,
        text: &str,
    ) -> Result<Option<Self>, ServiceError> {
        let invalid = |reason: &str| {
            ServiceError::new(Reason::InvalidToken, format!("invalid watch token: {reason}"))
        };
        let malformed = || invalid("it is not from a checkpoint of this cluster");
        let parts = text.strip_prefix(PREFIX).and_then(|rest| rest.rsplit_once('.'));
        let (issuer, signed) = parts.ok_or_else(malformed)?;
        if issuer != cluster {
            return Ok(None);
        }
        let bytes = Mac::new(key, PURPOSE).decode(signed).map_err(|_| malformed())?;
        let payload = WatchTokenV1::decode(bytes.as_slice()).map_err(|_| malformed())?;
        if payload.cluster != cluster {
            return Err(malformed());
        }
        if payload.account != account_number(scope) {
            return Err(invalid("it belongs to a feed of other accounts"));
        }
        let position = |p: &WatchPositionV1| Some((Origin::from_bytes(&p.origin)?, p.sequence));
        let positions: Option<_> = payload.positions.iter().map(position).collect();
        Ok(Some(Self {
            scope,
            positions: positions.ok_or_else(malformed)?,
            epoch: payload.epoch,
            current_at: UnixMillis(payload.current_at),
            tenant_quarantines: payload.tenant_quarantines,
        }))
    }
}
