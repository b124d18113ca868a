//! Serves a browser upload as the `PutObject` request that it stands for.

use http::request::Parts;
use tidegate_gateway_protocol::{
    Error,
    s3::form::{Reader, Upload},
};
use tokio::time::timeout;

use crate::{
    body::{self, BUFFERING_TIMEOUT, ClientBody, Response, timed_out},
    s3,
    s3_replies::version_2_region,
    spool::Spool,
    state::{RequestContext, now},
};

/// The memory of a form's fields, and of the buffers that its file passes through.
const FORM_BYTES: usize = 512 << 10;
/// A form of at most this size is covered by the charge for its request.
const SMALL_FORM_BYTES: u64 = 8 << 10;

/// Serves a form. Its file is not read until the upload has been authorized.
pub(crate) async fn handle(
    cx: &mut RequestContext,
    raw: &Parts,
    mut reader: Reader,
    body: &mut ClientBody,
) -> Result<Response, Error> {
    let gateway = cx.gateway.clone();
    "PostObject".clone_into(&mut cx.record.operation);
    if !body.is_at_most(SMALL_FORM_BYTES) {
        cx.slot.hold(FORM_BYTES);
    }
    timeout(BUFFERING_TIMEOUT, read_fields(&mut reader, body)).await.map_err(timed_out)??;
    let Upload { head, signature, file, reply } =
        reader.finish(version_2_region(&gateway), now())?;
    cx.note_access_key(signature.as_ref());
    let spool = Spool::new(head.clone(), file, gateway.limits.spool.charge(cx.slot.holder(), 0));
    let upload = s3::handle(cx, raw, &head, signature.as_ref(), body, Some(Box::new(spool)));
    let response = Box::pin(upload).await?;
    if !response.status().is_success() {
        return Ok(response);
    }
    let headers = response.into_parts().0.headers;
    Ok(body::buffered(reply.response(&gateway.client_origin(&cx.peer, raw), headers)))
}

async fn read_fields(reader: &mut Reader, body: &mut ClientBody) -> Result<(), Error> {
    while let Some(data) = body.next().await? {
        if reader.push(&data)? {
            break;
        }
    }
    Ok(())
}
