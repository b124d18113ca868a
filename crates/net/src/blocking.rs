//! Runs blocking or CPU-bound work without stalling the async runtime.

use tokio::task::JoinError;

use crate::platform::Platform;

/// Runs `work` on the blocking thread pool, or inline if the platform has no threads.
///
/// # Errors
/// `work` panicked, or the runtime is shutting down.
pub async fn run<T: Send + 'static>(
    platform: &dyn Platform,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    if platform.has_threads() { tokio::task::spawn_blocking(work).await } else { Ok(work()) }
}
