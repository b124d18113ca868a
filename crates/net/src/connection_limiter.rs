//! Limits concurrent connections or requests without letting unauthenticated clients starve others.
//!
//! When all slots are taken, a newcomer evicts an unauthenticated holder: the oldest one from the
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

/// The part of all places that one account may have for good.
const ACCOUNT_PART: usize = 4;

/// Where somebody comes from: an IPv4 address, or the 64 bits of IPv6 that one subscriber has.
fn source(address: IpAddr) -> u128 {
    match address.to_canonical() {
        IpAddr::V4(address) => u128::from(u32::from(address)),
        IpAddr::V6(address) => u128::from(address) >> 64 << 64,
    }
}

/// Tells the holder of a place that it is another's now.
#[derive(Debug, Default)]
struct Sign {
    gone: AtomicBool,
    waker: AtomicWaker,
}

#[derive(Debug, Default)]
struct Taken {
    count: usize,
    next: u64,
    /// By where they come from, the oldest first.
    strangers: BTreeMap<u128, BTreeMap<u64, Arc<Sign>>>,
    /// Places of those who have proven who they are, by account.
    known: BTreeMap<u64, usize>,
}

impl Taken {
    fn remove(&mut self, source: u128, id: u64) -> Option<Arc<Sign>> {
        let held = self.strangers.get_mut(&source)?;
        let sign = held.remove(&id);
        if held.is_empty() {
            self.strangers.remove(&source);
        }
        sign
    }

    /// Takes a stranger's place; `None`: there is none.
    fn make_room(&mut self) -> Option<()> {
        let (source, held) = self.strangers.iter().max_by_key(|(_, held)| held.len())?;
        let (source, oldest) = (*source, *held.first_key_value()?.0);
        let sign = self.remove(source, oldest)?;
        self.count -= 1;
        sign.gone.store(true, Ordering::Release);
        sign.waker.wake();
        Some(())
    }
}

/// So many places.
#[derive(Debug)]
pub struct ConnectionLimiter {
    most: usize,
    taken: Mutex<Taken>,
}

#[derive(Debug)]
enum Holder {
    Stranger(u128, u64),
    Known(u64),
}

/// A place, until it is dropped or given to another.
#[derive(Debug)]
pub struct Slot {
    places: Arc<ConnectionLimiter>,
    holder: Mutex<Holder>,
    sign: Arc<Sign>,
}

impl ConnectionLimiter {
    /// None is taken yet.
    pub fn new(most: usize) -> Arc<Self> {
        Arc::new(Self { most, taken: Mutex::default() })
    }

    /// A place for a stranger; `None`: all of them belong to others who have proven who they are.
    pub fn take(self: &Arc<Self>, address: IpAddr) -> Option<Slot> {
        let source = source(address);
        let mut taken = self.taken.lock();
        if taken.count >= self.most {
            taken.make_room()?;
        }
        let (id, sign) = (taken.next, Arc::new(Sign::default()));
        taken.next += 1;
        taken.count += 1;
        taken.strangers.entry(source).or_default().insert(id, Arc::clone(&sign));
        drop(taken);
        Some(Slot {
            places: Arc::clone(self),
            holder: Mutex::new(Holder::Stranger(source, id)),
            sign,
        })
    }

    /// How many are taken.
    #[cfg(test)]
    fn count(&self) -> usize {
        self.taken.lock().count
    }
}

impl Slot {
    /// Its holder has proven to be of an account: nobody else gets the place, unless the account has its
    /// part of them already.
    pub fn belongs_to(&self, account: u64) {
        let mut holder = self.holder.lock();
        let Holder::Stranger(source, id) = *holder else { return };
        let mut taken = self.places.taken.lock();
        let most = (self.places.most / ACCOUNT_PART).max(1);
        if taken.known.get(&account).is_some_and(|has| *has >= most) {
            return;
        }
        if taken.remove(source, id).is_some() {
            *taken.known.entry(account).or_default() += 1;
            *holder = Holder::Known(account);
        }
    }

    /// Its holder turns out to come from elsewhere: by way of a proxy.
    pub fn comes_from(&self, address: IpAddr) {
        let mut holder = self.holder.lock();
        let Holder::Stranger(old, id) = *holder else { return };
        let mut taken = self.places.taken.lock();
        if let Some(sign) = taken.remove(old, id) {
            let source = source(address);
            taken.strangers.entry(source).or_default().insert(id, sign);
            *holder = Holder::Stranger(source, id);
        }
    }

    /// Ready once the place is another's. Only the task that asked last is woken.
    pub fn poll_gone(&self, cx: &Context<'_>) -> Poll<()> {
        if !self.sign.gone.load(Ordering::Acquire) {
            self.sign.waker.register(cx.waker());
        }
        if self.sign.gone.load(Ordering::Acquire) { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Returns once the place is another's.
    pub async fn gone(&self) {
        core::future::poll_fn(|cx| self.poll_gone(cx)).await;
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut taken = self.places.taken.lock();
        match *self.holder.get_mut() {
            Holder::Stranger(source, id) => {
                let had = taken.remove(source, id).is_some();
                taken.count -= usize::from(had);
            }
            Holder::Known(account) => {
                taken.count -= 1;
                if let Some(has) = taken.known.get_mut(&account) {
                    *has -= 1;
                    if *has == 0 {
                        taken.known.remove(&account);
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

    fn is_gone(place: &Slot) -> bool {
        place.sign.gone.load(Ordering::Acquire)
    }

    #[test]
    fn who_takes_many_places_takes_them_from_himself() {
        let places = ConnectionLimiter::new(4);
        let good = places.take(from(1)).unwrap();
        let bad: Vec<Slot> = (0..3).map(|_| places.take(from(2)).unwrap()).collect();
        let more = places.take(from(2)).unwrap();
        assert!(is_gone(&bad[0]) && !is_gone(&bad[1]) && !is_gone(&good) && !is_gone(&more));
        let newcomer = places.take(from(3)).unwrap();
        assert!(is_gone(&bad[1]) && !is_gone(&good) && !is_gone(&newcomer));
        drop((good, bad, more, newcomer));
        assert_eq!(places.count(), 0);
    }

    #[test]
    fn who_has_proven_himself_stays_but_no_account_takes_all() {
        let places = ConnectionLimiter::new(8);
        let proven: Vec<Slot> = (0..8).map(|_| places.take(from(1)).unwrap()).collect();
        for place in &proven {
            place.belongs_to(7);
        }
        let others: Vec<Slot> = (0..20).map(|_| places.take(from(2)).unwrap()).collect();
        let kept = proven.iter().filter(|place| !is_gone(place)).count();
        let held = others.iter().filter(|place| !is_gone(place)).count();
        // A quarter stays for good, and the rest is shared.
        assert_eq!((kept, held, places.count()), (2 + 3, 3, 8));
        let all = ConnectionLimiter::new(1);
        let one = all.take(from(1)).unwrap();
        one.belongs_to(1);
        assert!(all.take(from(2)).is_none());
    }

    proptest! {
        #[test]
        fn there_are_never_more_than_there_are(steps in prop::collection::vec((0_u8..4, 0_u8..5), 0..200)) {
            let places = ConnectionLimiter::new(6);
            let mut held: Vec<Slot> = Vec::new();
            for (step, n) in steps {
                match step {
                    0 | 1 => held.extend(places.take(from(n))),
                    2 => held.get(usize::from(n)).into_iter().for_each(|p| p.belongs_to(u64::from(n))),
                    _ if usize::from(n) < held.len() => drop(held.remove(usize::from(n))),
                    _ => {}
                }
                let standing = held.iter().filter(|place| !is_gone(place)).count();
                prop_assert_eq!(places.count(), standing);
                prop_assert!(standing <= 6);
            }
            held.clear();
            prop_assert_eq!(places.count(), 0);
        }
    }
}
