//! Makes the checks that protect object versions in moto and `MinIO`.

use std::sync::Arc;

use tidegate_gateway_protocol::{
    Error,
    s3::{
        Forward,
        versions::{VersionCheck, is_suspended, require_exists, require_unlocked},
    },
    signature::Signature,
};
use tokio::sync::OwnedMutexGuard;

use crate::{
    config::PARTITION,
    state::{RequestContext, now},
};

/// Keeps a request from removing a version, or its protection, without permission. The
/// caller must hold the returned lock until the upstream has responded.
pub(super) async fn check(
    cx: &mut RequestContext,
    signature: Option<&Signature>,
    forward: &mut Forward,
) -> Result<Option<OwnedMutexGuard<()>>, Error> {
    let Some((check, request)) = forward.version_check()? else { return Ok(None) };
    let gateway = Arc::clone(&cx.gateway);
    let upstream = &gateway.upstream;
    match check {
        VersionCheck::Retention => {
            let guard = gateway.locks.lock(&format!("retention {}", request.uri().path())).await;
            let object = upstream.send(request).await?;
            forward.check_retention(object.status(), object.headers(), now())?;
            return Ok(Some(guard));
        }
        VersionCheck::Existence => {
            require_exists(upstream.send(request).await?.status())?;
        }
        VersionCheck::Suspension => {
            require_unlocked(&upstream.fetch(request).await?)?;
        }
        VersionCheck::Replacement => {
            if is_suspended(&upstream.fetch(request).await?)? {
                let listing = upstream.fetch(forward.versions_request()?).await?;
                let needed = forward.discarded_versions(&listing, PARTITION)?;
                Box::pin(super::require_also(cx, signature, &needed)).await?;
            }
        }
    }
    Ok(None)
}
