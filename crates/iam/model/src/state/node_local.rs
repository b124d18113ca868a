//! The merged state of all nodes' local records.

mod followers;
pub(crate) mod rules;
pub(crate) mod status;
mod times;

use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use prost::Message;
use tidegate_replica::{
    NodeId, Origin, Record,
    lattice::{Lattice, MaxReg},
};

use self::{
    rules::{Authority, check_quarantine},
    status::{Claim, ClaimFilter},
    times::{TimesByWriter, Timestamped},
};
use crate::{
    BadRecord,
    record::node_local::{
        CLOCK_SKEW_MAX_MILLIS, LastUsed, Quarantine, SessionRevocation,
        checkpoint::{StoredCheckpoint, UsageCheckpoint},
        follower::FollowerReport,
        key::NodeLocalKey,
        watch::WatchLease,
    },
};

/// The longest time a node can be offline before eviction (24 hours) plus a one-hour grace period,
/// in milliseconds.
///
/// Expired records are kept this long, so that a returning node and its peers agree on them.
pub const ABSENCE_MILLIS_MAX: u64 = 25 * 3_600_000;
/// Maximum session duration in milliseconds (36 hours). A session revocation has no effect after
/// this long.
pub const SESSION_MILLIS_MAX: u64 = 36 * 3_600_000;
/// Retention of last-used records in milliseconds (400 days).
pub const LAST_USED_MILLIS_MAX: u64 = 400 * 24 * 3_600_000;

/// Max-registers keyed by account and name.
type Cells<T> = OrdMap<u64, OrdMap<Arc<str>, MaxReg<Arc<T>>>>;

/// The node-local records that this node has received from all writers.
///
/// This is a persistent data structure, so clones are cheap and unaffected by later changes. It is
/// also a lattice: records can be applied in any order, any number of times, from any number of
/// writers.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeLocalState {
    /// Keyed by account, ID and writer, so that one node cannot overwrite another's copy.
    quarantines: Cells<Quarantine>,
    /// Keyed by account and role.
    revocations: TimesByWriter<SessionRevocation>,
    /// Keyed by account and by access key, user or role.
    last_used: TimesByWriter<LastUsed>,
    /// Keyed by node and incarnation.
    checkpoints: OrdMap<(NodeId, u32), StoredCheckpoint>,
    /// Keyed by account and follower.
    followers: TimesByWriter<FollowerReport>,
    /// The end of the latest [`WatchLease`].
    watched_until: u64,
}

/// Returns `true` if a quarantine that expires at `until` can be deleted, allowing for clock skew
/// and offline nodes.
pub fn is_quarantine_obsolete(until: u64, now: u64) -> bool {
    now > until.saturating_add(CLOCK_SKEW_MAX_MILLIS).saturating_add(ABSENCE_MILLIS_MAX)
}

/// Returns `true` if a session revocation can be deleted because all sessions issued before
/// `before` have expired.
pub fn is_revocation_obsolete(before: u64, now: u64) -> bool {
    is_quarantine_obsolete(before.saturating_add(SESSION_MILLIS_MAX), now)
}

/// Returns `true` if a last-used record is past its retention, which is shorter if the credential
/// no longer exists.
fn is_last_use_obsolete(used: &LastUsed, exists: bool, now: u64) -> bool {
    let retention = if exists { LAST_USED_MILLIS_MAX } else { ABSENCE_MILLIS_MAX };
    now > used.minute.saturating_mul(60_000).saturating_add(retention)
}

fn decode<M: Message + Default>(value: &Bytes) -> Result<Arc<M>, BadRecord> {
    super::decode(value).map(Arc::new)
}

/// Sets a cell to the greater of its current value and `value`.
fn raise<T: Ord>(cells: &mut Cells<T>, account: u64, name: Arc<str>, value: Arc<T>) {
    let names = cells.entry(account).or_default();
    match names.get_mut(&name) {
        Some(current) => current.raise(value),
        None => drop(names.insert(name, MaxReg(value))),
    }
}

fn join<T: Ord>(own: &mut Cells<T>, other: &Cells<T>) {
    for (account, names) in other {
        for (name, value) in names {
            raise(own, *account, Arc::clone(name), Arc::clone(&value.0));
        }
    }
}

fn remove_where<T>(cells: &mut Cells<T>, should_remove: impl Fn(u64, &str, &T) -> bool) {
    let mut removed = Vec::new();
    for (account, names) in cells.iter() {
        let should_remove =
            names.iter().filter(|(name, cell)| should_remove(*account, name, &cell.0));
        removed.extend(should_remove.map(|(name, _)| (*account, Arc::clone(name))));
    }
    for (account, name) in removed {
        let Some(names) = cells.get_mut(&account) else { continue };
        names.remove(&name);
        if names.is_empty() {
            cells.remove(&account);
        }
    }
}

impl Lattice for NodeLocalState {
    fn merge(&mut self, other: &Self) {
        join(&mut self.quarantines, &other.quarantines);
        self.revocations.merge(&other.revocations);
        self.last_used.merge(&other.last_used);
        self.followers.merge(&other.followers);
        self.watched_until = self.watched_until.max(other.watched_until);
        for (writer, stored) in &other.checkpoints {
            self.raise_checkpoint(*writer, *stored);
        }
    }
}

impl NodeLocalState {
    /// Applies a record to the state.
    ///
    /// # Errors
    ///
    /// Fails without changing the state if the writer does not own the key, or if the record is a
    /// tombstone or is invalid.
    pub fn apply_record(&mut self, record: &Record) -> Result<(), BadRecord> {
        let invalid = |message: &str| BadRecord(message.to_owned());
        let (key, writer) =
            NodeLocalKey::decode(&record.key).ok_or_else(|| invalid("unknown node-local key"))?;
        if writer != record.dot.origin {
            return Err(invalid("key belongs to another node"));
        }
        let Origin::Node { node, incarnation } = writer else {
            return Err(invalid("key belongs to a Raft group"));
        };
        let value = record
            .value
            .as_ref()
            .ok_or_else(|| invalid("node-local records cannot be tombstones"))?;
        match key {
            NodeLocalKey::Quarantine(account, id) => {
                let mut quarantine: Arc<Quarantine> = decode(value)?;
                // The writer in the key is verified, while the one in the value is not.
                Arc::make_mut(&mut quarantine).node = node.0;
                if quarantine.account != account || quarantine.id != id {
                    return Err(invalid("quarantine does not match its key"));
                }
                check_quarantine(&quarantine).map_err(|e| BadRecord(e.message))?;
                if quarantine.key_deleted {
                    return Err(invalid("only a Raft group can release a quarantine"));
                }
                if quarantine.is_open_ended() && quarantine.access_key().is_none() {
                    return Err(invalid("only the quarantine of an access key can lack an expiry"));
                }
                raise(&mut self.quarantines, account, format!("{id}\0{node}").into(), quarantine);
            }
            NodeLocalKey::SessionRevocation(account, name) => {
                let (role, slot) = name.split_once('/').unwrap_or((name.as_str(), "0"));
                let slot = slot.parse().map_err(|_| invalid("invalid session revocation slot"))?;
                let revocation: Arc<SessionRevocation> = decode(value)?;
                if revocation.role != role {
                    return Err(invalid("session revocation does not match its key"));
                }
                self.revocations.raise(account, role.into(), (node, slot), revocation);
            }
            NodeLocalKey::LastUsed(account, cell) => {
                self.last_used.raise(account, cell.into(), (node, 0), decode(value)?);
            }
            NodeLocalKey::FollowerReport(account, id) => {
                self.followers.raise(account, id.into(), (node, 0), decode(value)?);
            }
            NodeLocalKey::WatchLease => {
                self.watched_until = self.watched_until.max(decode::<WatchLease>(value)?.until);
            }
            NodeLocalKey::UsageCheckpoint => {
                let (sequence, checkpoint) =
                    (record.dot.sequence, *decode::<UsageCheckpoint>(value)?);
                let stored = StoredCheckpoint { sequence, checkpoint };
                self.raise_checkpoint((node, incarnation), stored);
            }
        }
        Ok(())
    }

    fn raise_checkpoint(&mut self, writer: (NodeId, u32), stored: StoredCheckpoint) {
        let current = self.checkpoints.entry(writer).or_insert(stored);
        *current = stored.max(*current);
    }

    /// Returns true if a node's [`WatchLease`] lasts beyond `now`, in Unix milliseconds.
    pub fn is_watched(&self, now: u64) -> bool {
        now < self.watched_until
    }

    /// Returns the latest checkpoint of each incarnation of a node, oldest incarnation first.
    pub fn checkpoints(&self, node: NodeId) -> impl Iterator<Item = (Origin, StoredCheckpoint)> {
        let all = self.checkpoints.range((node, 0)..=(node, u32::MAX));
        all.map(|(&(node, incarnation), stored)| (Origin::Node { node, incarnation }, *stored))
    }

    /// Returns the minute of the last use of an access key, user or role, even if it is in the
    /// future: a use that a wrong clock has dated is still a use.
    pub fn last_minute_used(&self, account: u64, cell: &str) -> Option<u64> {
        self.usage(u64::MAX).last_used(account, cell).map(|used| used.minute)
    }

    /// Returns `true` if a record has expired and can be garbage collected. `exists` reports
    /// whether an account still has a given access key or role.
    pub fn is_obsolete(record: &Record, now: u64, exists: impl Fn(u64, &str) -> bool) -> bool {
        let Some(((key, _), value)) = NodeLocalKey::decode(&record.key).zip(record.value.as_ref())
        else {
            return false;
        };
        match key {
            NodeLocalKey::Quarantine(..) => {
                decode(value).is_ok_and(|q: Arc<Quarantine>| is_quarantine_obsolete(q.until, now))
            }
            NodeLocalKey::SessionRevocation(..) => decode(value)
                .is_ok_and(|v: Arc<SessionRevocation>| is_revocation_obsolete(v.before, now)),
            NodeLocalKey::LastUsed(account, cell) => decode(value).is_ok_and(|u: Arc<LastUsed>| {
                is_last_use_obsolete(&u, exists(account, &cell), now)
            }),
            NodeLocalKey::FollowerReport(..) => {
                decode(value).is_ok_and(|r: Arc<FollowerReport>| followers::is_obsolete(&r, now))
            }
            NodeLocalKey::UsageCheckpoint | NodeLocalKey::WatchLease => false,
        }
    }

    /// Removes the entries for which [`NodeLocalState::is_obsolete`] is true. Nodes need not
    /// coordinate this, because obsolete records affect no decision.
    pub fn remove_obsolete(&mut self, now: u64, exists: impl Fn(u64, &str) -> bool) {
        remove_where(&mut self.quarantines, |_, _, q| is_quarantine_obsolete(q.until, now));
        self.revocations.remove_where(|_, _, v| is_revocation_obsolete(v.before, now));
        self.last_used
            .remove_where(|account, cell, u| is_last_use_obsolete(u, exists(account, cell), now));
        self.followers.remove_where(|_, _, report| followers::is_obsolete(report, now));
    }

    /// Returns an account's quarantines ordered by ID, including expired and lifted ones.
    pub fn quarantines_of(&self, account: u64) -> impl Iterator<Item = &Arc<Quarantine>> {
        self.quarantines.get(&account).into_iter().flat_map(|ids| ids.values().map(|q| &q.0))
    }

    /// Returns the accounts that have quarantines or session revocations.
    pub fn accounts(&self) -> std::collections::BTreeSet<u64> {
        self.quarantines.keys().chain(self.revocations.accounts()).copied().collect()
    }

    /// Returns all quarantines ordered by account and ID, including expired and lifted ones.
    pub fn quarantines(&self) -> impl Iterator<Item = &Arc<Quarantine>> {
        self.quarantines.values().flat_map(|ids| ids.values().map(|q| &q.0))
    }

    /// Returns the role's session revocation time in milliseconds since the Unix epoch, or 0 if
    /// there is none. Times that are still in the future at `now` are ignored.
    pub fn revoked_before(
        &self,
        account: u64,
        role: &str,
        now: u64,
        is_trusted: ClaimFilter<'_>,
    ) -> u64 {
        self.revocations
            .get(account, role, now, |writer, revocation| {
                is_trusted(Claim::SessionRevocation(writer, revocation))
            })
            .map_or(0, |v| v.before)
    }

    /// Returns the key under which `node` writes its next revocation of a role's sessions and the
    /// time that the key holds, or `None` if every key holds a future time.
    ///
    /// Each rank has its own keys. Otherwise a lower rank could replace a revocation with one whose
    /// issuer later fails verification.
    pub fn revocation_key(
        &self,
        account: u64,
        role: &str,
        (node, rank): (NodeId, Authority),
        now: u64,
    ) -> Option<(NodeLocalKey, u64)> {
        let (slot, stored) = (rank as u8..=u8::MAX)
            .step_by(Authority::Operator as usize + 1)
            .map(|slot| (slot, self.revocations.slot(account, role, (node, slot))))
            .find(|(_, stored)| stored.is_none_or(|v| v.is_reached(now)))?;
        let name = if slot == 0 { role.to_owned() } else { format!("{role}/{slot}") };
        Some((NodeLocalKey::SessionRevocation(account, name), stored.map_or(0, |v| v.before)))
    }

    /// Returns the session revocations of an account's roles that are in effect at `now`.
    pub fn revocations_of(
        &self,
        account: u64,
        now: u64,
        is_trusted: ClaimFilter<'_>,
    ) -> impl Iterator<Item = &Arc<SessionRevocation>> {
        self.revocations
            .iter_account(account, now, move |writer, revocation| {
                is_trusted(Claim::SessionRevocation(writer, revocation))
            })
            .map(|(_, revocation)| revocation)
    }

    /// Returns a view of the last-used records as of `now`, in milliseconds since the Unix epoch.
    pub fn usage(&self, now: u64) -> LastUses<'_> {
        LastUses { times: &self.last_used, now }
    }
}

/// A view of the last-used records that ignores future timestamps.
#[derive(Clone, Copy, Debug)]
pub struct LastUses<'a> {
    times: &'a TimesByWriter<LastUsed>,
    now: u64,
}

impl<'a> LastUses<'a> {
    /// Returns the last use of an access key or role.
    pub fn last_used(self, account: u64, cell: &str) -> Option<&'a Arc<LastUsed>> {
        self.times.get(account, cell, self.now, |_, _| true)
    }

    /// Returns all of an account's last-used records: per access key, per role, and per entity and
    /// service or action.
    pub fn all_last_used(
        self,
        account: u64,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Arc<LastUsed>)> {
        self.times.iter_account(account, self.now, |_, _| true)
    }
}

impl Timestamped for SessionRevocation {
    fn millis(&self) -> u64 {
        self.before
    }
}

impl Timestamped for LastUsed {
    fn millis(&self) -> u64 {
        self.minute.saturating_mul(60_000)
    }
}

#[cfg(test)]
mod tests;
