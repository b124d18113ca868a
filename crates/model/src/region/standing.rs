//! Who is denied now: what nodes have written and groups have lifted, put together.

use std::{cell::LazyCell, collections::BTreeMap, sync::Arc};

use tidegate_replica::{NodeId, lattice::TwoPhaseSet};

use super::{
    CLOCK_SKEW_MAX_MILLIS, NODE_MAX, Quarantine, ROOT_ENTITY, RegionState, Subject, VoidSessions,
    times::Timed, void_is_over,
};
use crate::{AccountState, command::ImportRegion};

/// A denial that a node has written about an account.
#[derive(Clone, Copy, Debug)]
pub enum Claim<'a> {
    /// A quarantine that the account's group has not judged. It names its writer.
    Quarantine(&'a Quarantine),
    /// A quarantine that the account's group has imported.
    Imported(&'a Quarantine),
    /// A time before which sessions are void, and its writer.
    Void(NodeId, &'a VoidSessions),
}

/// Says if a claim counts. Merging must come out alike at every node, so each reader judges at use.
pub type Judge<'a> = &'a dyn Fn(Claim<'_>) -> bool;

/// The written and the imported quarantines of an account.
fn claims<'a>(
    region: Option<&'a RegionState>,
    account: &'a AccountState,
) -> impl Iterator<Item = (&'a Arc<Quarantine>, Claim<'a>)> {
    let written = region.into_iter().flat_map(|r| r.quarantines_of(account.id().as_u64()));
    written
        .map(|q| (q, Claim::Quarantine(q)))
        .chain(account.imported.values().map(|q| (q, Claim::Imported(q))))
}

/// The quarantines of an account that stand at `now`: those that nodes wrote and those that the account's group imported, less those that it
/// lifted, as long as they last. Both orders of a quarantine's and its lift's arrival give the same.
///
/// `region`: what nodes have written, as the deciding node has it; `None` where only what was imported may count, which is when a command is
/// applied: voters learn of quarantines at different times.
pub fn standing<'a>(
    region: Option<&'a RegionState>,
    account: &'a AccountState,
    now: u64,
    counts: Judge<'_>,
) -> Vec<&'a Arc<Quarantine>> {
    let mut all: Vec<_> =
        claims(region, account).filter(|(_, claim)| counts(*claim)).map(|(q, _)| q).collect();
    if all.is_empty() {
        return all;
    }
    let mut set = TwoPhaseSet::default();
    for quarantine in &all {
        set.add(quarantine.id.as_str());
    }
    set.remove(account.lifted.keys().map(|id| &**id));
    all.retain(|q| set.contains(&q.id.as_str()) && q.lasts(now));
    // Of two copies, and of an import and what it is of, the longer one counts.
    all.sort_by(|a, b| (&a.id, &a.target, b).cmp(&(&b.id, &b.target, a)));
    all.dedup_by(|b, a| a.id == b.id && a.target == b.target);
    all
}

/// The quarantine that denies this one longest.
pub fn quarantined<'a>(
    region: Option<&'a RegionState>,
    account: &'a AccountState,
    subject: &Subject<'_>,
    now: u64,
    counts: Judge<'_>,
) -> Option<&'a Arc<Quarantine>> {
    // Few cover anybody: only those are judged.
    let denying = claims(region, account).filter(|(q, claim)| {
        q.covers(subject) && q.lasts(now) && !account.has_lifted(&q.id) && counts(*claim)
    });
    denying.map(|(q, _)| q).max()
}

/// Sessions of a role are void that were issued before this time, in milliseconds since the Unix epoch; 0: none.
pub fn void_before(
    region: Option<&RegionState>,
    account: &AccountState,
    role: &str,
    now: u64,
    counts: Judge<'_>,
) -> u64 {
    let written = region.map_or(0, |r| r.void_before(account.id().as_u64(), role, now, counts));
    let imported = account.void.get(role).filter(|v| v.has_come(now)).map_or(0, |v| v.before);
    written.max(imported)
}

/// Whether a session of a role is void: issued before the role's time, by whichever clock.
pub fn is_void(
    region: Option<&RegionState>,
    account: &AccountState,
    role: &str,
    issued: u64,
    now: u64,
    counts: Judge<'_>,
) -> bool {
    let before = void_before(region, account, role, now, counts);
    before > 0 && issued < before.saturating_add(CLOCK_SKEW_MAX_MILLIS)
}

/// As many values as leave room in a log entry for the other lists of an import.
fn one_entry<'a, T: prost::Message + Clone + 'a>(
    values: impl Iterator<Item = &'a Arc<T>>,
) -> Vec<T> {
    let mut room: usize = 20 << 10;
    let fits = |value: &&Arc<T>| {
        room.checked_sub(value.encoded_len()).inspect(|left| room = *left).is_some()
    };
    values.filter(fits).map(|value| T::clone(value)).collect()
}

impl AccountState {
    /// Whether the quarantine with this id was lifted.
    pub fn has_lifted(&self, id: &str) -> bool {
        self.lifted.contains_key(id)
    }

    /// Whether there is an access key with this id, or a role with this unique id.
    pub fn has_credential(&self, id: &str) -> bool {
        // What services somebody used stands behind his unique id.
        match id.split_once('/') {
            Some((entity, _)) => {
                entity == ROOT_ENTITY
                    || self.user_ids.contains_key(entity)
                    || self.role_ids.contains_key(entity)
            }
            None => self.access_key(id).is_some() || self.role_ids.contains_key(id),
        }
    }

    /// True if a role has this unique id.
    pub fn has_role(&self, id: &str) -> bool {
        self.role_ids.contains_key(id)
    }

    /// Whether the account's group has imported a quarantine.
    pub fn has_imported(&self, id: &str) -> bool {
        self.imported.contains_key(id)
    }

    /// A quarantine that the account's group has imported.
    pub fn import(&self, id: &str) -> Option<&Arc<Quarantine>> {
        self.imported.get(id)
    }

    /// What nodes wrote about this account and its group has not imported yet, at most `limit` of either kind; `None`: nothing.
    pub fn to_import(
        &self,
        region: &RegionState,
        now: u64,
        limit: usize,
        counts: Judge<'_>,
    ) -> Option<ImportRegion> {
        let number = self.id().as_u64();
        let held = LazyCell::new(|| {
            let mut by_writer = BTreeMap::<u64, usize>::new();
            for imported in self.imported.values() {
                *by_writer.entry(imported.node).or_default() += 1;
            }
            by_writer
        });
        let wanted = |q: &&Arc<Quarantine>| {
            // Another writer's copy may prolong a quarantine, and never turn it on somebody else.
            let prolongs = |have: &Arc<Quarantine>| {
                have.until < q.until
                    && (&have.target, have.spares_root) == (&q.target, q.spares_root)
            };
            self.imported.get(q.id.as_str()).is_none_or(prolongs)
                && q.lasts(now)
                && !self.has_lifted(&q.id)
                && held.get(&q.node).is_none_or(|count| *count < NODE_MAX)
                && counts(Claim::Quarantine(q))
        };
        let quarantines = region.quarantines_of(number).filter(wanted);
        let mut quarantines = one_entry(quarantines.take(limit));
        quarantines.sort_by(|a, b| (&a.id, b).cmp(&(&b.id, a)));
        quarantines.dedup_by(|b, a| a.id == b.id);
        let withdrawn = self.imported.values().filter(|q| !counts(Claim::Imported(q)));
        let withdrawn: Vec<_> = withdrawn.take(limit).map(|q| q.id.clone()).collect();
        let voids = region.voids_of(number, now, counts).filter(|v| {
            let newer = self.void.get(v.role.as_str()).is_none_or(|have| have < *v);
            newer && !void_is_over(v.before, now)
        });
        let voids = one_entry(voids.take(limit));
        let some = !(quarantines.is_empty() && voids.is_empty() && withdrawn.is_empty());
        some.then_some(ImportRegion { quarantines, voids, withdrawn })
    }
}
