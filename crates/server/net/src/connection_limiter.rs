//! Limits concurrent connections or requests without letting unauthenticated clients starve others.
//!
//! When all slots are taken, a new client evicts an unauthenticated holder: the oldest one from the
//! address that holds the most. A client that floods the listener therefore evicts itself, and a
//! client that authenticates promptly always finds a slot.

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

/// An account may protect at most `capacity / ACCOUNT_SHARE_DIVISOR` slots from eviction.
const ACCOUNT_SHARE_DIVISOR: usize = 4;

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

#[derive(Debug, Default)]
struct LimiterState {
    count: usize,
    next_id: u64,
    /// Evictable slots by source, oldest first.
    unauthenticated: BTreeMap<u128, BTreeMap<u64, Arc<EvictionSignal>>>,
    /// Number of protected slots per account.
    authenticated: BTreeMap<u64, usize>,
}

impl LimiterState {
    fn remove(&mut self, source_key: u128, id: u64) -> Option<Arc<EvictionSignal>> {
        let slots = self.unauthenticated.get_mut(&source_key)?;
        let eviction = slots.remove(&id);
        if slots.is_empty() {
            self.unauthenticated.remove(&source_key);
        }
        eviction
    }

    /// Evicts an unauthenticated holder. Returns `None` if there is none.
    fn evict_one(&mut self) -> Option<()> {
        let (source_key, slots) =
            self.unauthenticated.iter().max_by_key(|(_, slots)| slots.len())?;
        let (source_key, oldest) = (*source_key, *slots.first_key_value()?.0);
        let eviction = self.remove(source_key, oldest)?;
        self.count -= 1;
        eviction.raise();
        Some(())
    }
}

/// A fixed pool of slots that evicts unauthenticated holders when it is full.
#[derive(Debug)]
pub struct ConnectionLimiter {
    capacity: usize,
    state: Mutex<LimiterState>,
}

#[derive(Debug)]
enum Holder {
    Unauthenticated(u128, u64),
    Authenticated(u64),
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
        Arc::new(Self { capacity, state: Mutex::default() })
    }

    /// Acquires a slot for an unauthenticated client. Returns `None` if all slots are protected
    /// from eviction.
    pub fn try_acquire(self: &Arc<Self>, address: IpAddr) -> Option<Slot> {
        let source_key = source_key(address);
        let mut state = self.state.lock();
        if state.count >= self.capacity {
            state.evict_one()?;
        }
        let (id, eviction) = (state.next_id, Arc::new(EvictionSignal::default()));
        state.next_id += 1;
        state.count += 1;
        state.unauthenticated.entry(source_key).or_default().insert(id, Arc::clone(&eviction));
        drop(state);
        Some(Slot {
            limiter: Arc::clone(self),
            holder: Mutex::new(Holder::Unauthenticated(source_key, id)),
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
    /// Records that the holder has authenticated as `account`. This protects the slot from
    /// eviction, unless the account has already reached its share.
    pub fn assign_to_account(&self, account: u64) {
        self.protect_within(account, (self.limiter.capacity / ACCOUNT_SHARE_DIVISOR).max(1));
    }

    /// Protects the slot from eviction, even if that leaves no slot for unauthenticated clients.
    pub fn protect(&self) {
        self.protect_within(0, usize::MAX);
    }

    /// Returns whether the slot is protected from eviction.
    pub(crate) fn is_protected(&self) -> bool {
        matches!(*self.holder.lock(), Holder::Authenticated(_))
    }

    fn protect_within(&self, account: u64, max_per_account: usize) {
        let mut holder = self.holder.lock();
        let Holder::Unauthenticated(source_key, id) = *holder else { return };
        let mut state = self.limiter.state.lock();
        if state.authenticated.get(&account).is_some_and(|count| *count >= max_per_account) {
            return;
        }
        if state.remove(source_key, id).is_some() {
            *state.authenticated.entry(account).or_default() += 1;
            *holder = Holder::Authenticated(account);
        }
    }

    /// Reassigns the slot to the client address that a proxy reported.
    pub fn set_source(&self, address: IpAddr) {
        let mut holder = self.holder.lock();
        let Holder::Unauthenticated(old, id) = *holder else { return };
        let mut state = self.limiter.state.lock();
        if let Some(eviction) = state.remove(old, id) {
            let source_key = source_key(address);
            state.unauthenticated.entry(source_key).or_default().insert(id, eviction);
            *holder = Holder::Unauthenticated(source_key, id);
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
            Holder::Unauthenticated(source_key, id) => {
                let was_present = state.remove(source_key, id).is_some();
                state.count -= usize::from(was_present);
            }
            Holder::Authenticated(account) => {
                state.count -= 1;
                if let Some(count) = state.authenticated.get_mut(&account) {
                    *count -= 1;
                    if *count == 0 {
                        state.authenticated.remove(&account);
                    }
                }
            }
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
    fn protects_authenticated_slots_up_to_account_share() {
        let limiter = ConnectionLimiter::new(8);
        let authenticated: Vec<Slot> =
            (0..8).map(|_| limiter.try_acquire(from(1)).unwrap()).collect();
        for slot in &authenticated {
            slot.assign_to_account(7);
        }
        let others: Vec<Slot> = (0..20).map(|_| limiter.try_acquire(from(2)).unwrap()).collect();
        let authenticated_count = authenticated.iter().filter(|slot| !is_evicted(slot)).count();
        let other_count = others.iter().filter(|slot| !is_evicted(slot)).count();
        // A quarter of the slots is protected, and the rest is shared.
        assert_eq!((authenticated_count, other_count, limiter.count()), (2 + 3, 3, 8));
        let all = ConnectionLimiter::new(1);
        let one = all.try_acquire(from(1)).unwrap();
        one.assign_to_account(1);
        assert!(all.try_acquire(from(2)).is_none());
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
                        .for_each(|p| p.assign_to_account(u64::from(n))),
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
