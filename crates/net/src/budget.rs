//! Divides connections and memory between callers (ADR 52).
//!
//! Nobody has a fixed share: any caller can use a whole [`Budget`] while there is room. When a
//! charge exceeds the capacity, the budget evicts holders. It picks the tenant that holds the most,
//! then that tenant's largest principal, and then that principal's largest address. Unverified
//! callers are one more tenant, which is divided only by address. A flood therefore evicts itself.

mod holder;
mod order;

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use prometheus_client::metrics::{counter::Counter, gauge::Gauge};

pub use self::holder::{Holder, source_key};
use self::order::{Holding, eviction_order};
use crate::log_throttle::LogThrottle;

/// An eviction frees this fraction (1/n) of the capacity beyond what is needed. It has to sort all
/// holders, and would otherwise do so for every request of a flood.
const SLACK_FRACTION: usize = 64;

/// A limited number of units, such as connections or bytes.
#[derive(Debug)]
pub struct Budget {
    /// The name of the resource, for the log.
    resource: &'static str,
    capacity: usize,
    state: Mutex<State>,
    metrics: BudgetMetrics,
    log: LogThrottle,
}

/// The metrics that a [`Budget`] updates.
#[derive(Clone, Debug, Default)]
pub struct BudgetMetrics {
    /// The units in use.
    pub used: Gauge,
    /// The holders that have been evicted.
    pub evictions: Counter,
}

#[derive(Debug, Default)]
struct State {
    next_id: u64,
    entries: BTreeMap<u64, Entry>,
    /// The units that count against the capacity.
    used: usize,
    /// The units that evicted holders have yet to release.
    reclaiming: usize,
}

#[derive(Debug)]
struct Entry {
    holder: Arc<Holder>,
    units: usize,
    is_reclaiming: bool,
}

/// Units of a [`Budget`], which are released on drop.
#[derive(Debug)]
pub struct Charge {
    budget: Arc<Budget>,
    id: u64,
    units: usize,
}

impl Budget {
    /// Creates a budget of `capacity` units. `resource` names them in the log.
    pub fn new(resource: &'static str, capacity: usize) -> Arc<Self> {
        Self::with_metrics(resource, capacity, BudgetMetrics::default())
    }

    /// Like [`Self::new`], for a budget that updates `metrics`.
    pub fn with_metrics(
        resource: &'static str,
        capacity: usize,
        metrics: BudgetMetrics,
    ) -> Arc<Self> {
        let log = LogThrottle::default();
        Arc::new(Self { resource, capacity, state: Mutex::default(), metrics, log })
    }

    /// Charges `units` to `holder`. If they do not fit, some holder is evicted, which can be
    /// `holder` itself.
    pub fn charge(self: &Arc<Self>, holder: &Arc<Holder>, units: usize) -> Charge {
        let mut state = self.state.lock();
        let id = state.next_id;
        state.next_id += 1;
        state.entries.insert(id, Entry { holder: Arc::clone(holder), units, is_reclaiming: false });
        state.used += units;
        self.make_room(&mut state);
        Charge { budget: Arc::clone(self), id, units }
    }

    /// Returns whether all units are in use.
    pub(crate) fn is_full(&self) -> bool {
        self.state.lock().used >= self.capacity
    }

    /// Returns whether evicted holders still have half of the capacity. Work that cannot be
    /// canceled must not start then, because eviction alone would not bound it.
    pub fn is_overdrawn(&self) -> bool {
        self.state.lock().reclaiming > self.capacity / 2
    }

    fn make_room(&self, state: &mut State) {
        if state.used > self.capacity {
            // A holder may have been evicted from another budget.
            state.reclaim_evicted();
        }
        if state.used > self.capacity {
            self.evict(state);
            state.reclaim_evicted();
        }
        self.metrics.used.set(i64::try_from(state.used).unwrap_or(i64::MAX));
    }

    fn evict(&self, state: &State) {
        let mut holders: BTreeMap<u64, (&Holder, usize)> = BTreeMap::new();
        for Entry { holder, units, is_reclaiming } in state.entries.values() {
            if !is_reclaiming {
                holders.entry(holder.id).or_insert((holder, 0)).1 += units;
            }
        }
        let holdings = holders.values().map(|&(holder, units)| Holding {
            id: holder.id,
            owner: holder.owner(),
            is_idle: holder.is_idle(),
            units,
        });
        let mut excess = state.used - self.capacity + self.capacity / SLACK_FRACTION;
        for holding in eviction_order(holdings.collect(), self.capacity) {
            let Some((holder, _)) = holders.get(&holding.id) else { continue };
            holder.evict();
            self.metrics.evictions.inc();
            if self.log.is_due() {
                tracing::warn!(
                    resource = self.resource,
                    limit = self.capacity,
                    holder = %holding.owner,
                    "limit reached; evicting the largest holder"
                );
            }
            excess = excess.saturating_sub(holding.units);
            if excess == 0 {
                break;
            }
        }
    }
}

impl State {
    /// Stops counting the units of evicted holders against the capacity.
    fn reclaim_evicted(&mut self) {
        for entry in self.entries.values_mut() {
            if !entry.is_reclaiming && entry.holder.is_evicted() {
                entry.is_reclaiming = true;
                self.used -= entry.units;
                self.reclaiming += entry.units;
            }
        }
    }

    fn resize(&mut self, id: u64, units: usize) {
        let Some(entry) = self.entries.get_mut(&id) else { return };
        let total = if entry.is_reclaiming { &mut self.reclaiming } else { &mut self.used };
        *total = *total - entry.units + units;
        entry.units = units;
    }
}

impl Charge {
    /// Changes the number of units. Like [`Budget::charge`], it can evict its own holder.
    pub fn set(&mut self, units: usize) {
        if units == self.units {
            return;
        }
        self.units = units;
        let mut state = self.budget.state.lock();
        state.resize(self.id, units);
        self.budget.make_room(&mut state);
    }

    /// Adds to the number of units.
    pub fn add(&mut self, units: usize) {
        self.set(self.units + units);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let mut state = self.budget.state.lock();
        state.resize(self.id, 0);
        state.entries.remove(&self.id);
        self.budget.metrics.used.set(i64::try_from(state.used).unwrap_or(i64::MAX));
    }
}

#[cfg(test)]
mod tests;
