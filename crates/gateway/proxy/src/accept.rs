//! Accepts connections within a limit, for the client and admin listeners.

use std::{net::IpAddr, sync::Arc, time::Duration};

use tidegate_net::{
    connection_limiter::{ConnectionLimiter, Slot},
    platform::{BoxedIo, Listener},
    rejection_log::RejectionLog,
};
use tokio::time::sleep;

const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// Waits for a connection that gets a slot.
pub(crate) async fn accept(
    socket: &mut Box<dyn Listener>,
    limiter: &Arc<ConnectionLimiter>,
    rejections: &RejectionLog,
) -> (BoxedIo, IpAddr, Slot) {
    loop {
        match socket.accept().await {
            Ok((io, address)) => {
                if let Some(slot) = limiter.try_acquire(address) {
                    return (io, address, slot);
                }
                rejections.limit_reached(address);
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
}
