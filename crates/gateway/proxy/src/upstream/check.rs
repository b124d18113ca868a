//! A health check of the upstream that works whether or not a gateway is running.

use std::{fmt, sync::Arc};

use futures::future::BoxFuture;
use tidegate_net::tls::Reloader;

use super::Upstream;
use crate::{StartError, UpstreamConfig, telemetry::Metrics};

/// Checks that an upstream responds and accepts its key.
pub struct UpstreamCheck {
    config: UpstreamConfig,
    /// The client of the last check, if that passed. A new one reads the CAs again.
    upstream: Option<Upstream>,
}

impl fmt::Debug for UpstreamCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UpstreamCheck").field("url", &self.config.url).finish_non_exhaustive()
    }
}

impl UpstreamCheck {
    /// Creates the check without connecting.
    pub fn new(config: UpstreamConfig) -> Self {
        Self { config, upstream: None }
    }

    /// Lists the upstream's buckets.
    pub fn run(&mut self) -> BoxFuture<'_, Result<(), StartError>> {
        Box::pin(async move {
            let mut upstream = match self.upstream.take() {
                Some(upstream) => upstream,
                None => {
                    Upstream::new(&self.config, Arc::new(Metrics::new()), &Reloader::default())?
                }
            };
            let status = upstream.check_key(&self.config).await?;
            if !status.is_success() {
                let message = format!("the upstream failed to list its buckets: {status}");
                return Err(StartError::Upstream(message));
            }
            self.upstream = Some(upstream);
            Ok(())
        })
    }
}
