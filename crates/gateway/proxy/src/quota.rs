//! Divides a limited resource between client addresses.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use parking_lot::Mutex;
use tidegate_gateway_protocol::{Error, ErrorKind};
use tidegate_net::connection_limiter::source_key;
use tokio::sync::Semaphore;

/// A pool of units, of which no address can hold more than remain free. One address therefore gets
/// at most half of the pool, and each further one at most half of the rest.
pub(crate) struct Quota {
    capacity: u32,
    free: Semaphore,
    held: Mutex<BTreeMap<u128, usize>>,
}

/// The units that one holder has taken. They are returned when it is dropped.
pub(crate) struct Reservation {
    quota: Arc<Quota>,
    source: u128,
    units: usize,
}

impl Quota {
    pub(crate) fn new(capacity: u32) -> Arc<Self> {
        Arc::new(Self { capacity, free: Semaphore::new(capacity as usize), held: Mutex::default() })
    }

    /// Returns an empty reservation.
    pub(crate) fn reservation(self: &Arc<Self>, address: IpAddr) -> Reservation {
        Reservation { quota: Arc::clone(self), source: source_key(address), units: 0 }
    }

    /// Waits until all units are free. No units can be reserved in the meantime.
    pub(crate) async fn drain(&self) {
        drop(self.free.acquire_many(self.capacity).await);
    }
}

impl Reservation {
    /// Raises the reservation to `total` units, or fails if that exceeds the address's share.
    pub(crate) fn grow_to(&mut self, total: usize) -> Result<(), Error> {
        let extra = total.saturating_sub(self.units);
        if extra == 0 {
            return Ok(());
        }
        let (free, mut held) = (&self.quota.free, self.quota.held.lock());
        let wanted = held.get(&self.source).copied().unwrap_or(0) + extra;
        let fits = wanted + extra <= free.available_permits();
        let count = u32::try_from(extra).ok().filter(|_| fits).ok_or_else(overloaded)?;
        free.try_acquire_many(count).map_err(|_| overloaded())?.forget();
        held.insert(self.source, wanted);
        self.units = total;
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.units == 0 {
            return;
        }
        let mut held = self.quota.held.lock();
        match held.get_mut(&self.source) {
            Some(units) if *units > self.units => *units -= self.units,
            _ => drop(held.remove(&self.source)),
        }
        self.quota.free.add_permits(self.units);
    }
}

/// Returns the error for a request that exceeds the gateway's capacity.
pub(crate) fn overloaded() -> Error {
    Error::new(ErrorKind::Unavailable, "The gateway is overloaded. Please try again.")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes single units for one address until it is rejected.
    fn exhaust(quota: &Arc<Quota>, host: u8) -> Vec<Reservation> {
        let take = || {
            let mut reservation = quota.reservation(IpAddr::from([192, 0, 2, host]));
            reservation.grow_to(1).ok().map(|()| reservation)
        };
        std::iter::from_fn(take).collect()
    }

    #[test]
    fn each_address_gets_half_of_the_rest() {
        let quota = Quota::new(64);
        let taken = [1, 2, 3].map(|host| exhaust(&quota, host));
        assert_eq!(taken.each_ref().map(Vec::len), [32, 16, 8]);
        drop(taken);
        assert!(quota.held.lock().is_empty());
        assert_eq!(exhaust(&quota, 3).len(), 32);
    }
}
