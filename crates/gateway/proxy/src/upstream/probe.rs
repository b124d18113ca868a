//! Detects the upstream's kind and region at startup, and checks its key.

use std::time::Duration;

use bytes::Bytes;
use http::{Request, StatusCode, header::SERVER};
use tidegate_base::Timeout;
use tidegate_gateway_protocol::s3::Profile;
use tokio::time::{Instant, sleep, timeout};

use super::{
    Upstream, describe,
    response::{credential_error, element},
};
use crate::{
    StartError, UpstreamConfig,
    body::{self, Body},
};

/// Time that the upstream gets to come up, for when both are started together.
const STARTUP_TIMEOUT: Timeout = Timeout::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

impl Upstream {
    pub(super) async fn probe(&mut self, config: &UpstreamConfig) -> Result<(), StartError> {
        let deadline = Instant::now() + STARTUP_TIMEOUT.get();
        let root = loop {
            match self.get_unsigned("/").await {
                Err(_) if Instant::now() < deadline => sleep(RETRY_INTERVAL).await,
                result => break result?,
            }
        };
        if config.kind.is_none() {
            self.profile = self.detect(&root).await?;
        }
        if config.key.is_none() && self.profile != Profile::Moto {
            return Err(StartError::Config(
                "the upstream needs a key: set TIDEGATE_UPSTREAM_ACCESS_KEY_ID and \
                 TIDEGATE_UPSTREAM_SECRET_ACCESS_KEY"
                    .into(),
            ));
        }
        let status = self.check_key(config).await?;
        if !status.is_success() {
            tracing::warn!(%status, "the upstream failed to list buckets, so it may not serve S3");
        }
        Ok(())
    }

    /// Lists the buckets, and adopts the region that the upstream expects. Returns the response's
    /// status, unless it rejects the key.
    pub(super) async fn check_key(
        &mut self,
        config: &UpstreamConfig,
    ) -> Result<StatusCode, StartError> {
        let mut response = self.list_buckets().await?;
        let expected = element(response.body(), "Region").filter(|region| !region.is_empty());
        if let Some(region) = expected.filter(|_| response.status().is_client_error())
            && region != self.region
        {
            if config.region.is_some() {
                return Err(StartError::Upstream(format!(
                    "the upstream expects the region `{region:.64}`, not `{}`",
                    self.region
                )));
            }
            region.clone_into(&mut self.region);
            response = self.list_buckets().await?;
        }
        let (status, code) = (response.status(), credential_error(response.body()));
        if matches!(status.as_u16(), 401 | 403) || code.is_some() {
            return Err(StartError::Upstream(format!(
                "the upstream rejected the gateway's key ({}): check \
                 TIDEGATE_UPSTREAM_ACCESS_KEY_ID, TIDEGATE_UPSTREAM_SECRET_ACCESS_KEY and the \
                 region, which is `{}`",
                code.unwrap_or("AccessDenied"),
                self.region
            )));
        }
        Ok(status)
    }

    /// Identifies the upstream by its response to an unsigned `GET /`.
    async fn detect(&self, root: &http::Response<String>) -> Result<Profile, StartError> {
        let servers = root.headers().get_all(SERVER);
        let is_server = |name: &str| {
            let mut values = servers.iter().map(|value| value.as_bytes().to_ascii_lowercase());
            values.any(|value| value.starts_with(name.as_bytes()))
        };
        let named = [Profile::SeaweedFs, Profile::Minio];
        if let Some(profile) = named.into_iter().find(|profile| is_server(profile.name())) {
            return Ok(profile);
        }
        // These send no `server` header, but each has its own error for an unsigned request.
        match (root.status().as_u16(), element(root.body(), "Message")) {
            (403, Some(text)) if text.contains("Garage") => return Ok(Profile::Garage),
            (400, Some("Encountered an unsupported algorithm.")) => return Ok(Profile::Rclone),
            _ => {}
        }
        if is_server("werkzeug") && self.get_unsigned("/moto-api/").await?.status().is_success() {
            return Ok(Profile::Moto);
        }
        Ok(Profile::UNPROBED)
    }

    pub(super) async fn get_unsigned(
        &self,
        path: &str,
    ) -> Result<http::Response<String>, StartError> {
        let mut request = Request::new(body::full(Bytes::new()));
        *request.uri_mut() = self.uri(path).map_err(|error| self.unreachable(&error))?;
        self.read(request).await
    }

    async fn list_buckets(&self) -> Result<http::Response<String>, StartError> {
        let request = self.sign(Request::new(Bytes::new()), self.s3());
        let request = request.map_err(|error| StartError::Config(error.message))?;
        self.read(request.map(|_| body::full(Bytes::new()))).await
    }

    async fn read(&self, request: Request<Body>) -> Result<http::Response<String>, StartError> {
        let response = timeout(STARTUP_TIMEOUT.get(), self.start(request)).await;
        let response = response.map_err(|error| self.unreachable(&error))?;
        let response = response.map_err(|error| self.unreachable(&error))?;
        let response = self.collect(response.map(body::streamed)).await;
        let response = response.map_err(|error| self.unreachable(&error))?;
        Ok(response.map(|body| String::from_utf8_lossy(&body).into_owned()))
    }

    fn unreachable(&self, error: &dyn std::error::Error) -> StartError {
        let (scheme, authority, cause) = (&self.scheme, &self.authority, describe(error));
        StartError::Upstream(format!(
            "failed to reach the upstream {scheme}://{authority}: {cause}"
        ))
    }
}
