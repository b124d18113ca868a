//! The join over all nodes of what each has written.

use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;
use prost::Message;
use tidegate_replica::{
    Origin, Record,
    lattice::{Lattice, MaxReg},
};

use super::{
    CLOCK_SKEW_MAX_MILLIS, Claim, Judge, LastUsed, Quarantine, RegionKey, VoidSessions,
    check_quarantine,
    times::{Timed, Times},
};
use crate::BadRecord;

/// The longest absence after which a node is evicted, and a grace, in milliseconds: 24 hours and one. What is over is kept as long, so that
/// a node that comes back finds it where its peers do.
pub const ABSENCE_MILLIS_MAX: u64 = 25 * 3_600_000;
/// The longest session, in milliseconds: 36 hours. A time before which sessions are void means nothing once the last of them has ended.
pub const SESSION_MILLIS_MAX: u64 = 36 * 3_600_000;
/// How long a last use is kept, in milliseconds: 400 days.
pub const LAST_USED_MILLIS_MAX: u64 = 400 * 24 * 3_600_000;

/// By account and name.
type Cells<T> = OrdMap<u64, OrdMap<Arc<str>, MaxReg<Arc<T>>>>;

/// What all nodes have written, as far as it has come here. A persistent value: cloning it costs nothing, and a clone never changes.
///
/// It is a lattice, and absorbing a record moves it up: so records may come in any order, any number of times, from any number of writers.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RegionState {
    /// By account, id and writer: no node's copy takes the place of another's.
    quarantines: Cells<Quarantine>,
    /// By account and role.
    voids: Times<VoidSessions>,
    /// By account, and access key or role.
    last_used: Times<LastUsed>,
}

/// Whether nobody's clock can hold a quarantine for standing any more, and nobody comes back who could.
pub fn quarantine_is_over(until: u64, now: u64) -> bool {
    now > until.saturating_add(CLOCK_SKEW_MAX_MILLIS).saturating_add(ABSENCE_MILLIS_MAX)
}

/// Whether every session has ended that was issued before a time.
pub fn void_is_over(before: u64, now: u64) -> bool {
    quarantine_is_over(before.saturating_add(SESSION_MILLIS_MAX), now)
}

/// Whether a last use is too old to be told, or that of something that is gone.
fn use_is_over(used: &LastUsed, there: bool, now: u64) -> bool {
    let kept = if there { LAST_USED_MILLIS_MAX } else { ABSENCE_MILLIS_MAX };
    now > used.minute.saturating_mul(60_000).saturating_add(kept)
}

fn read<M: Message + Default>(value: &Bytes) -> Result<Arc<M>, BadRecord> {
    M::decode(value.clone()).map(Arc::new).map_err(|e| BadRecord(e.to_string()))
}

/// Moves a cell up to a value.
fn raise<T: Ord>(cells: &mut Cells<T>, account: u64, name: Arc<str>, value: Arc<T>) {
    let names = cells.entry(account).or_default();
    match names.get_mut(&name) {
        Some(stands) => stands.raise(value),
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

fn drop_where<T>(cells: &mut Cells<T>, over: impl Fn(u64, &str, &T) -> bool) {
    let mut gone = Vec::new();
    for (account, names) in cells.iter() {
        let over = names.iter().filter(|(name, cell)| over(*account, name, &cell.0));
        gone.extend(over.map(|(name, _)| (*account, Arc::clone(name))));
    }
    for (account, name) in gone {
        let Some(names) = cells.get_mut(&account) else { continue };
        names.remove(&name);
        if names.is_empty() {
            cells.remove(&account);
        }
    }
}

impl Lattice for RegionState {
    fn merge(&mut self, other: &Self) {
        join(&mut self.quarantines, &other.quarantines);
        self.voids.merge(&other.voids);
        self.last_used.merge(&other.last_used);
    }
}

impl RegionState {
    /// Takes a record in: the only way in which this state grows.
    ///
    /// # Errors
    /// The record is not its writer's to write, is a tombstone, or can't be read. Nothing was changed.
    pub fn absorb(&mut self, record: &Record) -> Result<(), BadRecord> {
        let bad = |what: &str| BadRecord(what.to_owned());
        let (key, writer) =
            RegionKey::decode(&record.key).ok_or_else(|| bad("an unknown key of a node"))?;
        if writer != record.dot.origin {
            return Err(bad("a key of another node"));
        }
        let Origin::Node { node, .. } = writer else { return Err(bad("a key of a group")) };
        let value = record.value.as_ref().ok_or_else(|| bad("a node's key was deleted"))?;
        match key {
            RegionKey::Quarantine(account, id) => {
                let mut quarantine: Arc<Quarantine> = read(value)?;
                // The key proves the writer. The value only claims one.
                Arc::make_mut(&mut quarantine).node = node.0;
                if quarantine.account != account || quarantine.id != id {
                    return Err(bad("a quarantine under another's key"));
                }
                check_quarantine(&quarantine).map_err(|e| BadRecord(e.message))?;
                raise(&mut self.quarantines, account, format!("{id}\0{node}").into(), quarantine);
            }
            RegionKey::Void(account, role) => {
                let void: Arc<VoidSessions> = read(value)?;
                if void.role != role {
                    return Err(bad("a void time under another's key"));
                }
                self.voids.raise(account, role.into(), node, void);
            }
            RegionKey::LastUsed(account, cell) => {
                self.last_used.raise(account, cell.into(), node, read(value)?);
            }
        }
        Ok(())
    }

    /// Whether a record says nothing to anybody any more. `there`: whether an account still has an access key or role.
    pub fn is_over(record: &Record, now: u64, there: impl Fn(u64, &str) -> bool) -> bool {
        let Some(((key, _), value)) = RegionKey::decode(&record.key).zip(record.value.as_ref())
        else {
            return false;
        };
        match key {
            RegionKey::Quarantine(..) => {
                read(value).is_ok_and(|q: Arc<Quarantine>| quarantine_is_over(q.until, now))
            }
            RegionKey::Void(..) => {
                read(value).is_ok_and(|v: Arc<VoidSessions>| void_is_over(v.before, now))
            }
            RegionKey::LastUsed(account, cell) => read(value)
                .is_ok_and(|u: Arc<LastUsed>| use_is_over(&u, there(account, &cell), now)),
        }
    }

    /// Forgets what [`RegionState::is_over`]. Every node may do so by itself: what is over decides nothing, wherever it is still held.
    pub fn forget_what_is_over(&mut self, now: u64, there: impl Fn(u64, &str) -> bool) {
        drop_where(&mut self.quarantines, |_, _, q| quarantine_is_over(q.until, now));
        self.voids.forget(|_, _, v| void_is_over(v.before, now));
        self.last_used.forget(|account, cell, u| use_is_over(u, there(account, cell), now));
    }

    /// The quarantines of an account, ordered by id, whether they stand or not.
    pub fn quarantines_of(&self, account: u64) -> impl Iterator<Item = &Arc<Quarantine>> {
        self.quarantines.get(&account).into_iter().flat_map(|ids| ids.values().map(|q| &q.0))
    }

    /// The accounts of which there are quarantines or void sessions.
    pub fn accounts(&self) -> std::collections::BTreeSet<u64> {
        self.quarantines.keys().chain(self.voids.accounts()).copied().collect()
    }

    /// All quarantines, ordered by account and id, whether they stand or not.
    pub fn quarantines(&self) -> impl Iterator<Item = &Arc<Quarantine>> {
        self.quarantines.values().flat_map(|ids| ids.values().map(|q| &q.0))
    }

    /// Sessions of a role are void that were issued before this time, in milliseconds since the Unix epoch; 0: none.
    /// A time that lies beyond `now`, the reader's clock, counts for nothing yet.
    pub fn void_before(&self, account: u64, role: &str, now: u64, counts: Judge<'_>) -> u64 {
        self.voids
            .get(account, role, now, |writer, void| counts(Claim::Void(writer, void)))
            .map_or(0, |v| v.before)
    }

    /// The times before which sessions of an account's roles are void at `now`.
    pub fn voids_of(
        &self,
        account: u64,
        now: u64,
        counts: Judge<'_>,
    ) -> impl Iterator<Item = &Arc<VoidSessions>> {
        self.voids
            .of(account, now, move |writer, void| counts(Claim::Void(writer, void)))
            .map(|(_, void)| void)
    }

    /// The last uses for a reader whose clock shows `now`, in milliseconds since the Unix epoch.
    pub fn uses(&self, now: u64) -> LastUses<'_> {
        LastUses { times: &self.last_used, now }
    }
}

/// The last uses whose time has come.
#[derive(Clone, Copy, Debug)]
pub struct LastUses<'a> {
    times: &'a Times<LastUsed>,
    now: u64,
}

impl<'a> LastUses<'a> {
    /// The last use of an access key or role of an account.
    pub fn last_used(self, account: u64, cell: &str) -> Option<&'a Arc<LastUsed>> {
        self.times.get(account, cell, self.now, |_, _| true)
    }

    /// All last uses of an account, by access key or role, and by who used which service or action.
    pub fn last_uses(
        self,
        account: u64,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Arc<LastUsed>)> {
        self.times.of(account, self.now, |_, _| true)
    }
}

impl Timed for VoidSessions {
    fn millis(&self) -> u64 {
        self.before
    }
}

impl Timed for LastUsed {
    fn millis(&self) -> u64 {
        self.minute.saturating_mul(60_000)
    }
}
