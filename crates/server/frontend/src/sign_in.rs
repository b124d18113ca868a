//! Decodes the requests for [`tidegate_api::sign_in`], and encodes its responses.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderValue, header::REFERRER_POLICY, request::Parts};
use parking_lot::Mutex;
use tidegate_api::{
    Api, ApiError, ClusterContext, Context,
    forward::{Redirect, VOTER_FAILURE_HEADER},
    pipeline::{self, Codec},
    request::{Payload, Protocol, RequestHead, Source, TOKEN_HEADER},
    sign_in::{self, Rendered, Reply, Step, check_host, input},
};
use tidegate_authn::Session;
use tidegate_console::node::IamResponse;
use tidegate_net::connection::PeerIdentity;
use tidegate_service::ServiceError;

use crate::signing::Signer;

/// The first segments of the paths that this module serves.
const PATH_ROOTS: [&str; 8] =
    ["federation", "oauth", "signin", "signout", "switchrole", "me", "saml", "v1"];

/// A browser's request with its buffered body.
pub(crate) struct BrowserRequest {
    pub(crate) parts: Parts,
    pub(crate) body: Bytes,
    pub(crate) peer: PeerIdentity,
}

/// Serves a request for a sign-in path. Returns `None` for any other path.
pub(crate) async fn serve(api: &Arc<Api>, browser_request: &BrowserRequest) -> Option<Reply> {
    if !PATH_ROOTS.contains(&browser_request.parts.uri.path().split('/').nth(1)?) {
        return None;
    }
    let source = Source::direct(Some(&browser_request.peer));
    Some(handle(api, browser_request.parts.clone(), browser_request.body.clone(), source).await)
}

/// Serves a request that another node has forwarded.
///
/// # Errors
/// This voter cannot serve it, but another one may.
pub(crate) async fn handle_forwarded(
    api: &Arc<Api>,
    parts: Parts,
    body: Bytes,
    source: Source,
) -> Result<Reply, ServiceError> {
    api.cluster.check_ready()?;
    check_host(&api.cluster.config, &parts)?;
    Ok(handle(api, parts, body, source).await)
}

/// Returns the path of the route for a request to the federation endpoint, which depends on its
/// `Action`. Returns `None` for any other request.
fn broker_path(parts: &Parts, body: &[u8]) -> Option<&'static str> {
    // AWS's sign-out links use `/oauth`.
    if !matches!(parts.uri.path(), "/federation" | "/federation/" | "/oauth") {
        return None;
    }
    let fields = input::fields(parts.uri.query().unwrap_or_default(), body);
    Some(match fields.get("Action").map(String::as_str) {
        Some("getSigninToken") => "/federation?Action=getSigninToken",
        Some("login") => "/federation?Action=login",
        Some("logout") => "/federation?Action=logout",
        _ => "/federation",
    })
}

struct FormCodec {
    api: Arc<Api>,
    step: Step,
    rendered: Arc<Mutex<Rendered>>,
}

impl Codec for FormCodec {
    type Input = Bytes;
    type Output = Reply;

    fn decode(&self, cx: &Context, payload: Payload) -> Result<Bytes, ApiError> {
        *self.rendered.lock() = Rendered::default();
        check_host(cx.config(), &cx.head().parts)?;
        // The browser's next request depends on this one.
        cx.update_options(|options| options.read_your_writes = true);
        Ok(payload.bytes())
    }

    fn dispatch<'a>(
        &'a self,
        cx: &'a ClusterContext,
        body: Bytes,
    ) -> BoxFuture<'a, Result<Reply, ApiError>> {
        Box::pin(async move {
            let (result, rendered) = self.step.run(&self.api, cx, &body, call_sts).await;
            *self.rendered.lock() = rendered;
            Ok(result?)
        })
    }
}

/// Implements [`sign_in::CallSts`].
fn call_sts<'a>(
    api: &'a Arc<Api>,
    cx: &'a Context,
    (credentials, token): (&'a Session, &'a str),
    form: String,
) -> BoxFuture<'a, Result<IamResponse, http::Error>> {
    let signer = Signer {
        api,
        browser: &cx.head().parts,
        access_key_id: &credentials.access_key_id,
        secret: &credentials.secret,
        token,
        // The rest of the time is for storing the credentials.
        timeout: (cx.remaining() / 2).max(Duration::from_secs(1)),
    };
    // This is a new request, which may itself be forwarded to the voters of the role's account.
    let source = Source { forwarded: None, ..cx.head().source.clone() };
    Box::pin(async move { signer.query("sts", "/", form, source).await })
}

/// Runs a request through the pipeline and renders its outcome.
async fn handle(api: &Arc<Api>, parts: Parts, body: Bytes, source: Source) -> Reply {
    let broker_path = broker_path(&parts, &body);
    let path = broker_path.unwrap_or(parts.uri.path()).to_owned();
    let step = Step::find(&parts.method, &path);
    let forwarded_from = source.forwarded.as_ref().map(|forwarded| forwarded.region.clone());
    let rendered = Arc::<Mutex<Rendered>>::default();
    let codec = FormCodec { api: Arc::clone(api), step, rendered: Arc::clone(&rendered) };
    let head = RequestHead::new(Protocol::Browser, step.operation(), parts, source);
    let mut response = Box::pin(pipeline::run(api, head, Payload::Buffered(body), codec)).await;
    let Rendered { cookies, error_page } = core::mem::take(&mut *rendered.lock());
    let mut reply = match response.outcome {
        pipeline::Outcome::Forwarded(forwarded) => return forwarded.into_http(),
        pipeline::Outcome::Success(reply) => reply,
        pipeline::Outcome::Error(error) => error_page.unwrap_or_else(|| {
            let region = forwarded_from.as_deref().unwrap_or(api.cluster.region.as_str());
            let mut page = sign_in::error_page(&path, region, error.service());
            // Unlike a handler's own page, this one shows the error anyway.
            if let Some(reason) = response.headers.remove(VOTER_FAILURE_HEADER) {
                page.headers_mut().insert(VOTER_FAILURE_HEADER, reason);
            }
            page
        }),
    };
    for (name, value) in &cookies {
        reply.headers_mut().append(name, value.clone());
    }
    if broker_path.is_some() {
        // The URL contains secrets. With `no-referrer`, forms would send `Origin: null`.
        reply.headers_mut().insert(REFERRER_POLICY, HeaderValue::from_static("strict-origin"));
    }
    // The pipeline's event ID header is omitted: it would reveal that a password was correct.
    if let Some(token) = response.headers.remove(TOKEN_HEADER) {
        reply.headers_mut().insert(TOKEN_HEADER, token);
    }
    if let Some(group) = response.redirect {
        reply.extensions_mut().insert(Redirect(group));
    }
    reply
}
