//! Makes the requests that verify the checksums of a multipart upload.

use http::Request;
use tidegate_gateway_protocol::{
    Error, UpstreamBody,
    payload::Algorithm,
    s3::{Forward, multipart::check_part},
};

use crate::{
    body::{self, Response},
    state::Gateway,
};

/// Checks a part or a completion before it is forwarded. `algorithm` is the one its body declares.
pub(super) async fn check(
    gateway: &Gateway,
    forward: &mut Forward,
    algorithm: Option<Algorithm>,
) -> Result<(), Error> {
    let upstream = &gateway.upstream;
    if let Some(request) = forward.part_check()? {
        return check_part(&upstream.fetch(request).await?, algorithm);
    }
    let Some(mut completion) = forward.completion()? else { return Ok(()) };
    completion.recall(&gateway.verified_parts.lock());
    while let Some(request) = completion.request()? {
        completion.read(&upstream.fetch(request).await?)?;
    }
    completion.verify()
}

/// Sends `CreateMultipartUpload`, and adds the placeholder part that Garage needs.
pub(super) async fn create(
    gateway: &Gateway,
    forward: &Forward,
    mut request: Request<UpstreamBody>,
) -> Result<Response, Error> {
    let upstream = &gateway.upstream;
    forward.mark_checksum_type(request.headers_mut());
    let created = upstream.fetch(request).await?;
    if let Some(mock) = gateway.moto() {
        mock.note_upload(forward, &created);
    }
    if let Some(request) = forward.placeholder_request(&created)? {
        let written = upstream.fetch(request).await?;
        if !written.status().is_success() {
            return Ok(body::buffered(written));
        }
    }
    Ok(body::buffered(created))
}
