//! The interface through which a gateway resets the cluster of a test suite.

use std::fmt::Debug;

use futures::future::BoxFuture;

/// The development cluster of a test suite. It is in this process, and listens only on loopback.
pub trait TestSuite: Debug + Send + Sync {
    /// Deletes everything that moto's own reset would delete.
    fn reset(&self) -> BoxFuture<'_, Result<(), String>>;
}
