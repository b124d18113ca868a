//! Limits each tenant's open streams, which outlive the permits of their requests.

use std::collections::BTreeMap;

use futures::{StreamExt as _, stream::BoxStream};
use parking_lot::Mutex;
use tidegate_base::Tenancy;
use tidegate_net::fair_limiter::{FairLimiter, Permit};
use tidegate_service::{Reason, ServiceError};

/// Open streams of one method, for one tenant.
const TENANT_STREAMS_MAX: usize = 128;
/// Open streams of one method, for all tenants.
const STREAMS_MAX: usize = 1_024;
/// Open streams of one method for the operator's account, in addition to [`STREAMS_MAX`].
const OPERATOR_STREAMS_MAX: usize = 4_096;
/// `Follow` gets this many times the usual room, so that the limit on followers applies first.
const FOLLOW_FACTOR: usize = 4;

/// Open streams, by tenant. Each method is counted separately, so that a caller cannot use up the
/// streams of a method that it has no permission for.
#[derive(Debug, Default)]
pub(crate) struct StreamLimiter {
    /// The key is the method's name, and whether the limiter is the operator's.
    methods: Mutex<BTreeMap<(&'static str, bool), FairLimiter>>,
}

impl StreamLimiter {
    /// Acquires a permit for a stream of `method`, or fails with `Overloaded`.
    pub(crate) fn try_acquire(
        &self,
        method: &'static str,
        tenancy: Tenancy,
    ) -> Result<Permit, ServiceError> {
        let mut methods = self.methods.lock();
        let limiter = methods.entry((method, tenancy.is_operator)).or_insert_with(|| {
            if tenancy.is_operator {
                return FairLimiter::new(OPERATOR_STREAMS_MAX);
            }
            let factor = if method == "Follow" { FOLLOW_FACTOR } else { 1 };
            FairLimiter::with_total(TENANT_STREAMS_MAX * factor, STREAMS_MAX * factor)
        });
        limiter.try_acquire(tenancy).ok_or_else(|| {
            ServiceError::new(Reason::Overloaded, format!("too many open streams of {method}"))
        })
    }
}

/// Makes `stream` hold `permit` until it is dropped.
pub(crate) fn with_permit<T: 'static>(
    stream: BoxStream<'static, T>,
    permit: Permit,
) -> BoxStream<'static, T> {
    Box::pin(stream.inspect(move |_| {
        let _ = &permit;
    }))
}
