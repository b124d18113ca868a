//! Decides the permissions for an object's lock and tag count, if a response has them.

use http::HeaderMap;
use tidegate_gateway_protocol::{Error, s3::Forward, signature::Signature};

use crate::{authorize, config::PARTITION, state::RequestContext};

/// Removes the headers that the client may not see. As in AWS, the request still succeeds.
pub(super) async fn filter(
    cx: &mut RequestContext,
    signature: Option<&Signature>,
    forward: &Forward,
    headers: &mut HeaderMap,
) -> Result<(), Error> {
    let guarded = forward.take_guarded_headers(PARTITION, headers);
    if guarded.is_empty() {
        return Ok(());
    }
    let mut permissions: Vec<_> = guarded.iter().map(|header| header.permission.clone()).collect();
    permissions.dedup();
    let decisions = Box::pin(authorize::decide_all(cx, signature, &[], &permissions)).await?;
    for header in guarded {
        if decisions.permits(&header.permission) {
            headers.insert(header.name, header.value);
        }
    }
    Ok(())
}
