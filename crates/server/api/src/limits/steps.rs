//! Limits the rate of each tenant's expensive permission checks.
//!
//! These checks run on the serving threads, and again when a write is applied, so they delay every
//! other tenant.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidegate_base::{Tenancy, TenantPart};
use tidegate_net::platform::Platform;
use tidegate_service::StepMeter;

/// The size of a bucket. It is enough for a request that checks its permissions three times.
const BURST_STEPS_MAX: u64 = 40_000_000;
/// The rate at which a bucket refills.
const STEPS_PER_MICROSECOND: u64 = 4;

fn refill_time(steps: u64) -> Duration {
    Duration::from_micros(steps / STEPS_PER_MICROSECOND)
}

/// A token bucket of evaluation steps for each part of a tenant.
#[derive(Debug)]
pub(crate) struct StepLimiter {
    platform: Arc<dyn Platform>,
    /// The monotonic time at which each bucket is full again.
    full_at: Mutex<BTreeMap<TenantPart, Duration>>,
}

impl StepLimiter {
    pub(super) fn new(platform: Arc<dyn Platform>) -> Arc<Self> {
        Arc::new(Self { platform, full_at: Mutex::default() })
    }

    /// Returns the meter for a request of `tenancy`.
    pub(crate) fn meter(self: &Arc<Self>, tenancy: Tenancy) -> Arc<dyn StepMeter> {
        Arc::new(Bucket { limiter: Arc::clone(self), part: tenancy.part() })
    }
}

#[derive(Debug)]
struct Bucket {
    limiter: Arc<StepLimiter>,
    part: TenantPart,
}

impl StepMeter for Bucket {
    fn has_room(&self) -> bool {
        let latest = self.limiter.platform.monotonic() + refill_time(BURST_STEPS_MAX);
        self.limiter.full_at.lock().get(&self.part).is_none_or(|full_at| *full_at <= latest)
    }

    fn charge(&self, steps: u64) {
        let now = self.limiter.platform.monotonic();
        let mut buckets = self.limiter.full_at.lock();
        buckets.retain(|_, full_at| *full_at > now);
        *buckets.entry(self.part).or_insert(now) += refill_time(steps);
    }
}
