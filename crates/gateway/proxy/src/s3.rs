//! Authorizes S3 requests and forwards those that operate on objects.
//!
//! The futures of uncommon steps are boxed. Otherwise, every request would allocate and copy the
//! space for the largest of them.

mod guarded_headers;
mod multipart;
mod payload;
mod versions;

use std::pin::pin;

use bytes::Bytes;
use http::{HeaderValue, StatusCode, header::CONTENT_TYPE, request::Parts};
use tidegate_gateway_protocol::{
    Error, ErrorKind, Permission,
    access_log::{Effect, Outcome as Logged},
    registry,
    s3::{BodyKind, Forward, Handling, Head, Operation, Outcome, Request, StreamedCopy, acl},
    signature::Signature,
};
use tokio::time::timeout;

use crate::{
    authorize::{self, Decisions},
    body::{self, ClientBody, Response},
    buckets::{self, Lease},
    config::{PARTITION, s3_arn},
    moto,
    s3_replies::{access_denied, denial, region, requested_region},
    spool::Spool,
    state::{Gateway, RequestContext, now},
    tags,
    upstream::{Upstream, WRITE_TIMEOUT},
};
pub(crate) use payload::Payload;

/// The signature of a larger document is verified before the document is read.
const UNVERIFIED_DOCUMENT_BYTES: u64 = 4 << 10;
/// The memory that each tag of an XML document takes once it is parsed.
const TAG_BYTES: usize = 128;
/// How often a document's content is in the permissions and records that are derived from it.
const DERIVED_COPIES: usize = 6;

/// Serves a request. `parts` is the normalized form of the head `raw`, and `signature` is `None` if
/// the client is anonymous. For a browser upload, `parts` is the equivalent `PutObject` request,
/// and `file` has its content.
pub(crate) async fn handle(
    cx: &mut RequestContext,
    raw: &Parts,
    parts: &Parts,
    signature: Option<&Signature>,
    body: &mut ClientBody,
    file: Option<Box<Spool>>,
) -> Result<Response, Error> {
    let gateway = cx.gateway.clone();
    check_region(&gateway, signature)?;
    cx.region = requested_region(&gateway).map(str::to_owned);
    if buckets::is_control(parts) {
        return Ok(buckets::control(cx, parts));
    }
    let head = read_head(cx, parts, signature)?;
    cx.upload_permissions = (head.body_kind() == BodyKind::Stream).then(Vec::new);
    verify_before_buffering(cx, &head, signature, body).await?;
    let mut payload = Payload::new(&gateway, parts, signature, body, file)?;
    let mut request = read_request(cx, raw, head, &mut payload).await?;
    request.locate(PARTITION, region(&gateway, signature), region(&gateway, None));
    if request.head().operation() == Operation::ListBuckets
        && let Some(response) = Box::pin(buckets::list_accessible(cx, &request, signature)).await?
    {
        return Ok(response);
    }
    let permissions: Vec<_> = request.permissions().cloned().collect();
    let lease = Lease::start(&gateway, request.head());
    let existence = request.existence_permission();
    let decisions = authorize::decide(cx, signature, &permissions, existence).await?;
    if permissions.first().is_some_and(|first| decisions.is_missing(first)) {
        return Box::pin(buckets::unregistered(cx, request, signature, &decisions)).await;
    }
    let work =
        pin!(serve_decided(cx, parts, signature, request, &permissions, &decisions, payload));
    lease.protect(&decisions.buckets, work).await
}

/// Applies the decisions on a request's `permissions`, and executes what they allow.
async fn serve_decided(
    cx: &mut RequestContext,
    parts: &Parts,
    signature: Option<&Signature>,
    request: Request,
    permissions: &[Permission],
    decisions: &Decisions,
    payload: Payload<'_>,
) -> Result<Response, Error> {
    let gateway = cx.gateway.clone();
    let expected_owners = expected_owners(request.head());
    let existence = request.existence_permission().cloned();
    let is_batch = request.head().operation() == Operation::DeleteObjects;
    let outcome = request.authorize(|permission| decisions.permits(permission));
    // A client that is allowed nothing must not be able to test who owns a bucket.
    if !matches!((&outcome, is_batch), (Outcome::Denied(_), _) | (Outcome::Respond(_), true)) {
        check_owners(&gateway, &expected_owners).await?;
        if cx.signed.is_some() {
            // A node would reject the write, but only after the upstream had been changed.
            registry::check_signature(signature, now())?;
        }
    }
    let mut forward = match outcome {
        Outcome::Denied(permission) => return Err(denial(decisions, &permission)),
        Outcome::Local { head, body } => {
            let result = Box::pin(buckets::local(cx, head, body, signature, decisions)).await;
            return hide_missing_key(cx, decisions, existence, result);
        }
        Outcome::Respond(body) => return Ok(xml_response(body)),
        Outcome::CheckUpload(check) => {
            let listing = gateway.upstream.fetch(check.upstream_request()?).await?;
            check.verify(listing.status(), listing.body())?
        }
        Outcome::Forward(forward) => forward,
    };
    let creation_date = decisions.creation_date(forward.head().bucket_name());
    forward.check_upload_age(creation_date)?;
    buckets::check_suspension(forward.head(), decisions)?;
    if forward.copies_tags() {
        Box::pin(authorize_copied_tags(cx, signature, &mut forward, permissions)).await?;
    }
    forward.pin_copy_defaults();
    forward.pin_content_type();
    if let Some(mock) = gateway.moto() {
        mock.check_object_keys(cx, signature.zip(decisions.signer.as_ref()), &mut forward).await?;
    }
    let _turn = versions::check(cx, signature, &mut forward).await?;
    let operation = forward.head().operation();
    if operation.handling() == Handling::ChangesOwnership
        || matches!(
            operation,
            Operation::ListBuckets | Operation::PutBucketNotificationConfiguration
        )
    {
        return Box::pin(buckets::forward(cx, forward, signature, decisions)).await;
    }
    let mut response = execute(cx, parts, &mut forward, decisions, payload, signature).await?;
    guarded_headers::filter(cx, signature, &forward, response.headers_mut()).await?;
    let existence = existence.filter(|_| response.status() == StatusCode::NOT_FOUND);
    let result = filter(cx, &forward, creation_date, response).await;
    let Some(permission) = existence else { return result };
    report_missing_key(cx, decisions, &permission, result)
}

/// Parses the head, and records its operation unless the request is a form, which has its own name.
fn read_head(
    cx: &mut RequestContext,
    parts: &Parts,
    signature: Option<&Signature>,
) -> Result<Head, Error> {
    let Gateway { config, upstream, .. } = &*cx.gateway;
    let head =
        Head::parse_ignoring(parts, &config.domains, upstream.profile, &config.ignored_headers)?;
    if cx.record.operation.is_empty() {
        head.operation().name().clone_into(&mut cx.record.operation);
    }
    if cx.gateway.upstream.profile.requires_development(head.operation()) {
        cx.require_development(head.operation().name());
    }
    if signature.is_none() {
        head.check_anonymous()?;
    }
    Ok(head)
}

/// Verifies the signature of a request with a large document before that is read. The document then
/// counts against its signer, and not against the unverified clients.
async fn verify_before_buffering(
    cx: &mut RequestContext,
    head: &Head,
    signature: Option<&Signature>,
    body: &mut ClientBody,
) -> Result<(), Error> {
    if let Some(signature) = signature
        && matches!(head.body_kind(), BodyKind::Document { .. })
        && !body.is_at_most(UNVERIFIED_DOCUMENT_BYTES)
    {
        Box::pin(authorize::authenticate(cx, signature)).await?;
    }
    Ok(())
}

/// Reads the request's document, if it has one, and keeps what a node needs to record a change.
async fn read_request(
    cx: &mut RequestContext,
    raw: &Parts,
    head: Head,
    payload: &mut Payload<'_>,
) -> Result<Request, Error> {
    if !cx.gateway.config.ignore_acls {
        acl::check_headers(&head)?;
    }
    let (document, received) = match head.body_kind() {
        BodyKind::Stream => (Bytes::new(), Bytes::new()),
        BodyKind::Empty => payload.collect(0).await?,
        BodyKind::Document { limit } => payload.collect(limit).await?,
    };
    if !document.is_empty() {
        let tags = document.split(|&byte| byte == b'<').count();
        cx.slot.hold(TAG_BYTES * tags + DERIVED_COPIES * document.len());
    }
    if head.operation().changes_registry() {
        cx.keep(raw, received);
    }
    let request = head.into_request(&document, PARTITION, now())?;
    cx.document = request.configuration().unwrap_or_default();
    Ok(request)
}

/// Returns each bucket for which the request names an expected owner, with that owner.
fn expected_owners(head: &Head) -> Vec<(String, String)> {
    head.buckets()
        .filter_map(|bucket| Some((bucket.name.to_owned(), bucket.expected_owner?.to_owned())))
        .collect()
}

/// Authorizes the tags that a copy takes from its source, as AWS does. `permissions` are those of
/// the request, which start with the one to write and end with the one to read.
async fn authorize_copied_tags(
    cx: &mut RequestContext,
    signature: Option<&Signature>,
    forward: &mut Forward,
    permissions: &[Permission],
) -> Result<(), Error> {
    let failed = || Error::new(ErrorKind::AccessDenied, "The source's tags cannot be determined");
    let read = permissions.last().ok_or_else(failed)?;
    let tags = tags::of_object(&cx.gateway, read).await?.ok_or_else(failed)?;
    let needed = forward.pin_tags(&tags, permissions, read);
    require_also(cx, signature, &needed).await
}

/// Fails unless an authorized request may use further permissions.
async fn require_also(
    cx: &mut RequestContext,
    signature: Option<&Signature>,
    needed: &[Permission],
) -> Result<(), Error> {
    if needed.is_empty() {
        return Ok(());
    }
    let decisions = authorize::decide(cx, signature, needed, None).await?;
    let denied = needed.iter().find(|permission| !decisions.permits(permission));
    denied.map_or(Ok(()), |permission| Err(denial(&decisions, permission)))
}

/// Rejects a signature for another region than the configured one.
fn check_region(gateway: &Gateway, signature: Option<&Signature>) -> Result<(), Error> {
    let expected = region(gateway, signature);
    match signature.map(|signature| &signature.credential.region) {
        Some(signed) if signed != expected => Err(Error::new(
            ErrorKind::IncompleteSignature,
            format!(
                "The authorization header is malformed; the region '{signed}' is wrong; \
                 expecting '{expected}'"
            ),
        )),
        _ => Ok(()),
    }
}

/// Checks pairs of a bucket and the account that the client expects to own it.
async fn check_owners(gateway: &Gateway, expected: &[(String, String)]) -> Result<(), Error> {
    for (bucket, owner) in expected {
        let resource = Box::pin(gateway.nodes.resource(&s3_arn(bucket), false)).await?;
        if resource.is_some_and(|resource| resource.account_id != *owner) {
            return Err(access_denied());
        }
    }
    Ok(())
}

/// Sends an authorized request, and replaces the upstream's region and address in the response.
async fn execute(
    cx: &RequestContext,
    parts: &Parts,
    forward: &mut Forward,
    decisions: &Decisions,
    payload: Payload<'_>,
    signature: Option<&Signature>,
) -> Result<Response, Error> {
    let (gateway, peer) = (&*cx.gateway, &cx.peer);
    multipart::check(gateway, forward, payload.algorithm()).await?;
    if let Some(copy) = forward.streamed_copy() {
        return Box::pin(stream_copy(&gateway.upstream, forward, copy)).await;
    }
    let (upstream, bucket) = (&gateway.upstream, forward.head().bucket_name());
    let request = moto::route(gateway, bucket, forward.upstream_request()?).await?;
    match forward.head().operation() {
        _ if forward.head().body_kind() == BodyKind::Stream => {
            let target = buckets::UploadTarget::new(cx, forward.head(), decisions);
            Box::pin(payload.upload(forward, request, target)).await
        }
        Operation::GetObject | Operation::HeadObject => {
            let mut response = upstream.send(request).await?;
            forward.correct_checksum(response.headers_mut());
            forward.correct_content_type(response.headers_mut());
            Ok(forward.hide_directory(&response).map_or(response, body::buffered))
        }
        Operation::HeadBucket => {
            let mut response = upstream.send(request).await?;
            if let Ok(region) = HeaderValue::from_str(region(gateway, signature)) {
                response.headers_mut().insert("x-amz-bucket-region", region);
            }
            Ok(response)
        }
        Operation::CreateMultipartUpload => {
            Box::pin(multipart::create(gateway, forward, request)).await
        }
        Operation::CompleteMultipartUpload => {
            let location = format!("{}{}", gateway.client_origin(peer, parts), parts.uri.path());
            let response = upstream.fetch(request).await?;
            let response =
                response.map(|body| forward.correct_completion(&body).map_or(body, Bytes::from));
            Ok(body::buffered(response.map(|body| with_location(&body, &location).unwrap_or(body))))
        }
        _ => upstream.send(request).await,
    }
}

/// Reads the source of a copy, and writes its content to the destination.
async fn stream_copy(
    upstream: &Upstream,
    forward: &Forward,
    copy: StreamedCopy<'_>,
) -> Result<Response, Error> {
    let source = upstream.send(copy.read_request()?).await?;
    if let Some(missing) = forward.hide_directory(&source) {
        return Ok(body::buffered(missing));
    }
    let Some(request) = copy.write_request(source.status(), source.headers())? else {
        return Ok(source);
    };
    let (source, content) = source.into_parts();
    let written = timeout(WRITE_TIMEOUT, upstream.upload(request, content)).await;
    let written = written.map_err(|error| upstream.failed(&error))??;
    if !written.status().is_success() {
        return Ok(written);
    }
    let headers = written.into_parts().0.headers;
    copy.response(&source.headers, headers, now()).map(body::buffered)
}

/// Replaces the `Location` element of a response, if it has one.
fn with_location(body: &[u8], location: &str) -> Option<Bytes> {
    let (before, rest) = str::from_utf8(body).ok()?.split_once("<Location>")?;
    let (_, after) = rest.split_once("</Location>")?;
    let location = tidegate_base::xml::escape_content(location);
    Some(format!("{before}<Location>{location}</Location>{after}").into())
}

async fn filter(
    cx: &RequestContext,
    forward: &Forward,
    creation_date: &str,
    response: Response,
) -> Result<Response, Error> {
    if !forward.must_filter(response.status()) {
        return Ok(response);
    }
    let gateway = &*cx.gateway;
    let upstream = &gateway.upstream;
    let mut response = upstream.collect(body::tracked(response, &cx.slot)).await?;
    cx.slot.hold(response.body().len());
    if let Some(mut listing) = forward.upload_listing(&response, creation_date)? {
        for request in listing.requests()? {
            listing.confirm(&upstream.fetch(request).await?)?;
        }
        *response.body_mut() = listing.finish();
    }
    let (head, body) = response.into_parts();
    let owner = Box::pin(buckets::listed_owner(gateway, forward)).await?;
    // The predicate applies only to `ListBuckets`.
    let body = forward.filter_response(head.status, body, &owner, |_| false)?;
    Ok(body::buffered(http::Response::from_parts(head, body)))
}

/// Denies a local operation on a missing key, unless the client has the `existence` permission.
fn hide_missing_key(
    cx: &mut RequestContext,
    decisions: &Decisions,
    existence: Option<Permission>,
    result: Result<Response, Error>,
) -> Result<Response, Error> {
    let is_missing = result.as_ref().is_err_and(|e| e.kind == ErrorKind::Service(404, "NoSuchKey"));
    let Some(permission) = existence.filter(|_| is_missing) else { return result };
    let result = if decisions.permits(&permission) { result } else { Err(access_denied()) };
    report_missing_key(cx, decisions, &permission, result)
}

/// Records that `s3:ListBucket` determined the response to a request for a missing key.
fn report_missing_key(
    cx: &mut RequestContext,
    decisions: &Decisions,
    permission: &Permission,
    result: Result<Response, Error>,
) -> Result<Response, Error> {
    let record = &mut cx.record;
    for entry in record.permissions.iter_mut().filter(|entry| entry.action == permission.action) {
        entry.needed = true;
        if entry.effect != Effect::Allow && decisions.permits(permission) {
            record.outcome = Logged::AuditOnly;
        }
    }
    match result {
        Err(error) if error.kind == ErrorKind::AccessDenied => {
            record.outcome = Logged::Denied;
            Err(denial(decisions, permission))
        }
        result => result,
    }
}

/// Returns a response with status 200 and an XML body.
pub(crate) fn xml_response(document: impl Into<Bytes>) -> Response {
    let mut response = Response::new(body::full(document));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    response
}
