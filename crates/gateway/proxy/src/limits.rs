//! The budgets that a gateway divides between its clients (ADR 52).

use std::sync::Arc;

use tidegate_gateway_protocol::{Error, ErrorKind};
use tidegate_net::{
    budget::{Budget, BudgetMetrics},
    connection::Budgets,
};

use crate::telemetry::Metrics;

/// The memory budget grows by this much with each connection that is allowed.
const BYTES_PER_CONNECTION: usize = 96 << 10;
/// The smallest memory budget, which fits the largest request.
const MEMORY_BYTES_MIN: usize = 128 << 20;
/// Total size of the temporary files of browser uploads.
const SPOOLED_MIB_MAX: usize = 12 << 10;
/// Relayed requests in progress.
const RELAYED_REQUESTS_MAX: usize = 256;

/// Everything that a client can hold.
pub(crate) struct Limits {
    /// The connections and the memory of all listeners.
    pub(crate) listeners: Budgets,
    /// One unit for each MiB of a browser upload that is in a temporary file.
    pub(crate) spool: Arc<Budget>,
    /// One unit for each request that waits for a node's AWS endpoint.
    pub(crate) relays: Arc<Budget>,
}

impl Limits {
    pub(crate) fn new(connections_max: usize, metrics: &Metrics) -> Self {
        let counted =
            || BudgetMetrics { evictions: metrics.evictions.clone(), ..BudgetMetrics::default() };
        let bytes = connections_max.saturating_mul(BYTES_PER_CONNECTION).max(MEMORY_BYTES_MIN);
        let measured = BudgetMetrics { used: metrics.client_memory.clone(), ..counted() };
        Self {
            listeners: Budgets {
                connections: Budget::with_metrics("connections", connections_max, counted()),
                memory: Budget::with_metrics("memory", bytes, measured),
            },
            spool: Budget::with_metrics("temporary MiB", SPOOLED_MIB_MAX, counted()),
            relays: Budget::with_metrics("relayed requests", RELAYED_REQUESTS_MAX, counted()),
        }
    }
}

/// Returns the error for a request that exceeds the gateway's capacity.
pub(crate) fn overloaded() -> Error {
    Error::new(ErrorKind::Unavailable, "The gateway is overloaded. Please try again.")
}
