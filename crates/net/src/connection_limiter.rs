//! Limits concurrent connections or requests without letting unauthenticated clients starve others.
//!
//! When all slots are taken, a new client evicts an unprotected holder: the oldest one of the
//! address or tenant that holds the most. A client that floods the listener therefore evicts
//! itself. Tenants cannot protect every slot, so a client that authenticates promptly finds one.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tidegate_base::{Tenancy, TenantPart};
use tidegate_replica::NodeId;

use crate::fair_limiter::{Client, ClientLimiter, FairLimiter, Permit};

/// A tenant or a peer may protect at most this fraction (1/n) of the slots from eviction.
const SHARE_FRACTION: usize = 4;
/// This fraction (1/n) of the slots is left unprotected, because a new connection needs one before
/// it can show whose it is.
const UNPROTECTED_FRACTION: usize = 8;

/// Returns the key that groups clients by origin: the IPv4 address, or the IPv6 /64 prefix.
pub fn source_key(address: IpAddr) -> u128 {
    match address.to_canonical() {
        IpAddr::V4(address) => u128::from(u32::from(address)),
        IpAddr::V6(address) => u128::from(address) >> 64 << 64,
    }
}

/// Notifies a slot's holder that it has been evicted.
#[derive(Debug, Default)]
struct EvictionSignal {
    is_evicted: AtomicBool,
    waker: AtomicWaker,
}

impl EvictionSignal {
    fn raise(&self) {
        self.is_evicted.store(true, Ordering::Release);
        self.waker.wake();
    }
}

/// The group that an unprotected slot counts against. Of equal groups, the last loses a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    /// The unauthenticated clients with one [`source_key`].
    Source(u128),
    /// The authenticated clients that exceed their tenant's share.
    Tenant(TenantPart),
}

#[derive(Debug, Default)]
struct LimiterState {
    count: usize,
    next_id: u64,
    /// Evictable slots by group, oldest first.
    unprotected: BTreeMap<Group, BTreeMap<u64, Arc<EvictionSignal>>>,
}

impl LimiterState {
    fn remove(&mut self, group: Group, id: u64) -> Option<Arc<EvictionSignal>> {
        let slots = self.unprotected.get_mut(&group)?;
        let eviction = slots.remove(&id);
        if slots.is_empty() {
            self.unprotected.remove(&group);
        }
        eviction
    }

    /// Evicts an unprotected holder. Returns `None` if there is none.
    fn evict_one(&mut self) -> Option<()> {
        let (group, slots) = self.unprotected.iter().max_by_key(|(_, slots)| slots.len())?;
        let (group, oldest) = (*group, *slots.first_key_value()?.0);
        let eviction = self.remove(group, oldest)?;
        self.count -= 1;
        eviction.raise();
        Some(())
    }
}

/// A fixed pool of slots that evicts unprotected holders when it is full.
#[derive(Debug)]
pub struct ConnectionLimiter {
    capacity: usize,
    state: Mutex<LimiterState>,
    tenants: FairLimiter,
    peers: ClientLimiter,
}

#[derive(Debug)]
enum Holder {
    Unprotected(Group, u64),
    Protected { _share: Option<Permit> },
}

/// A slot in a [`ConnectionLimiter`], held until it is dropped or evicted.
#[derive(Debug)]
pub struct Slot {
    limiter: Arc<ConnectionLimiter>,
    holder: Mutex<Holder>,
    eviction: Arc<EvictionSignal>,
    /// True for an HTTP proxy's connection, which carries the requests of many clients.
    is_shared: AtomicBool,
}

impl ConnectionLimiter {
    /// Creates a limiter with `capacity` slots.
    pub fn new(capacity: usize) -> Arc<Self> {
        let share = (capacity / SHARE_FRACTION).max(1);
        let protected = capacity - capacity.div_ceil(UNPROTECTED_FRACTION);
        Arc::new(Self {
            capacity,
            state: Mutex::default(),
            tenants: FairLimiter::with_total(share, protected),
            peers: ClientLimiter::new(share),
        })
    }

    /// Acquires a slot for an unauthenticated client. Returns `None` if all slots are protected
    /// from eviction.
    pub fn try_acquire(self: &Arc<Self>, address: IpAddr) -> Option<Slot> {
        let group = Group::Source(source_key(address));
        let mut state = self.state.lock();
        if state.count >= self.capacity {
            state.evict_one()?;
        }
        let (id, eviction) = (state.next_id, Arc::new(EvictionSignal::default()));
        state.next_id += 1;
        state.count += 1;
        state.unprotected.entry(group).or_default().insert(id, Arc::clone(&eviction));
        drop(state);
        Some(Slot {
            limiter: Arc::clone(self),
            holder: Mutex::new(Holder::Unprotected(group, id)),
            eviction,
            is_shared: AtomicBool::new(false),
        })
    }

    /// Returns whether all slots are in use.
    pub(crate) fn is_full(&self) -> bool {
        self.count() >= self.capacity
    }

    /// Returns the number of slots in use.
    fn count(&self) -> usize {
        self.state.lock().count
    }
}

impl Slot {
    /// Records that the holder has authenticated. This protects the slot from eviction, unless the
    /// tenant has already reached its share.
    pub fn assign_to_tenant(&self, tenancy: Tenancy) {
        if self.is_protected() {
            return;
        }
        match self.limiter.tenants.try_acquire(tenancy) {
            Some(share) => self.protect_with(Some(share)),
            None => self.regroup(Group::Tenant(tenancy.part())),
        }
    }

    /// Protects the slot of another node from eviction, unless that node has reached its share.
    pub(crate) fn assign_to_peer(&self, node: NodeId) {
        if let Some(share) = self.limiter.peers.try_acquire(Client::Peer(node)) {
            self.protect_with(Some(share));
        }
    }

    /// Protects the slot from eviction, even if that leaves no slot for unauthenticated clients.
    pub fn protect(&self) {
        self.protect_with(None);
    }

    /// Returns whether the slot is protected from eviction.
    pub(crate) fn is_protected(&self) -> bool {
        matches!(*self.holder.lock(), Holder::Protected { .. })
    }

    fn protect_with(&self, share: Option<Permit>) {
        let mut holder = self.holder.lock();
        let Holder::Unprotected(group, id) = *holder else { return };
        if self.limiter.state.lock().remove(group, id).is_some() {
            *holder = Holder::Protected { _share: share };
        }
    }

    /// Reassigns the slot to the client address that a proxy reported.
    pub fn set_source(&self, address: IpAddr) {
        self.regroup(Group::Source(source_key(address)));
    }

    fn regroup(&self, group: Group) {
        let mut holder = self.holder.lock();
        let Holder::Unprotected(old, id) = *holder else { return };
        let mut state = self.limiter.state.lock();
        if let Some(eviction) = state.remove(old, id) {
            state.unprotected.entry(group).or_default().insert(id, eviction);
            *holder = Holder::Unprotected(group, id);
        }
    }

    /// Records that an HTTP proxy uses the connection for the client at `address`. Until a request
    /// authenticates, the slot counts against its latest client, so that a flood evicts itself.
    pub(crate) fn share_with(&self, address: IpAddr) {
        self.is_shared.store(true, Ordering::Relaxed);
        self.set_source(address);
    }

    /// Evicts the holder, even if it has authenticated. The slot is free once it is dropped. An
    /// HTTP proxy is not evicted, or one of its clients could interrupt the others.
    pub fn evict(&self) {
        if !self.is_shared.load(Ordering::Relaxed) {
            self.eviction.raise();
        }
    }

    /// Polls for eviction. Only the task that polled last is woken.
    pub fn poll_evicted(&self, cx: &Context<'_>) -> Poll<()> {
        if !self.eviction.is_evicted.load(Ordering::Acquire) {
            self.eviction.waker.register(cx.waker());
        }
        if self.eviction.is_evicted.load(Ordering::Acquire) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }

    /// Waits until the slot is evicted.
    pub async fn evicted(&self) {
        core::future::poll_fn(|cx| self.poll_evicted(cx)).await;
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.limiter.state.lock();
        match *self.holder.get_mut() {
            Holder::Unprotected(group, id) => {
                let was_present = state.remove(group, id).is_some();
                state.count -= usize::from(was_present);
            }
            Holder::Protected { .. } => state.count -= 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn from(n: u8) -> IpAddr {
        IpAddr::from([127, 0, 0, n])
    }

    fn tenant(account: u64) -> Tenancy {
        Tenancy { account, sponsor: account, is_operator: account == 0 }
    }

    fn is_evicted(slot: &Slot) -> bool {
        slot.eviction.is_evicted.load(Ordering::Acquire)
    }

    #[test]
    fn flooding_client_evicts_its_own_slots() {
        let limiter = ConnectionLimiter::new(4);
        let good = limiter.try_acquire(from(1)).unwrap();
        let bad: Vec<Slot> = (0..3).map(|_| limiter.try_acquire(from(2)).unwrap()).collect();
        let more = limiter.try_acquire(from(2)).unwrap();
        assert!(
            is_evicted(&bad[0]) && !is_evicted(&bad[1]) && !is_evicted(&good) && !is_evicted(&more)
        );
        let newcomer = limiter.try_acquire(from(3)).unwrap();
        assert!(is_evicted(&bad[1]) && !is_evicted(&good) && !is_evicted(&newcomer));
        drop((good, bad, more, newcomer));
        assert_eq!(limiter.count(), 0);
    }

    #[test]
    fn a_client_of_a_proxy_evicts_only_its_own_slots() {
        let limiter = ConnectionLimiter::new(3);
        let slots = [2, 3, 3].map(|client| {
            let slot = limiter.try_acquire(from(1)).unwrap();
            slot.share_with(from(client));
            slot
        });
        slots[0].evict();
        let _newcomer = limiter.try_acquire(from(1)).unwrap();
        assert_eq!(slots.each_ref().map(is_evicted), [false, true, false]);
    }

    #[test]
    fn protects_authenticated_slots_up_to_tenant_share() {
        let limiter = ConnectionLimiter::new(8);
        let authenticated: Vec<Slot> =
            (0..8).map(|_| limiter.try_acquire(from(1)).unwrap()).collect();
        for slot in &authenticated {
            slot.assign_to_tenant(tenant(7));
        }
        let others: Vec<Slot> = (0..20).map(|_| limiter.try_acquire(from(2)).unwrap()).collect();
        let authenticated_count = authenticated.iter().filter(|slot| !is_evicted(slot)).count();
        let other_count = others.iter().filter(|slot| !is_evicted(slot)).count();
        // A quarter of the slots is protected, and the rest is shared.
        assert_eq!((authenticated_count, other_count, limiter.count()), (2 + 2, 4, 8));
        let all = ConnectionLimiter::new(1);
        let one = all.try_acquire(from(1)).unwrap();
        one.protect();
        assert!(all.try_acquire(from(2)).is_none());
    }

    #[test]
    fn the_operator_connects_however_many_tenants_are_full() {
        let limiter = ConnectionLimiter::new(64);
        let connect = |account| {
            let slot = limiter.try_acquire(from(1)).unwrap();
            slot.assign_to_tenant(tenant(account));
            slot
        };
        let _full: Vec<Slot> = (16..400).map(|n| connect(n / 16)).collect();
        let operator = limiter.try_acquire(from(1)).unwrap();
        // Tenants at the same address keep connecting during the operator's handshake.
        let _more: Vec<Slot> = (16..400).map(|n| connect(n / 16)).collect();
        operator.assign_to_tenant(tenant(0));
        assert!(operator.is_protected() && !is_evicted(&operator));
    }

    proptest! {
        #[test]
        fn never_exceeds_capacity(steps in prop::collection::vec((0_u8..4, 0_u8..5), 0..200)) {
            let limiter = ConnectionLimiter::new(6);
            let mut slots: Vec<Slot> = Vec::new();
            for (step, n) in steps {
                match step {
                    0 | 1 => slots.extend(limiter.try_acquire(from(n))),
                    2 => slots.get(usize::from(n))
                        .into_iter()
                        .for_each(|p| p.assign_to_tenant(tenant(n.into()))),
                    _ if usize::from(n) < slots.len() => drop(slots.remove(usize::from(n))),
                    _ => {}
                }
                let live = slots.iter().filter(|slot| !is_evicted(slot)).count();
                prop_assert_eq!(limiter.count(), live);
                prop_assert!(live <= 6);
            }
            slots.clear();
            prop_assert_eq!(limiter.count(), 0);
        }
    }
}
