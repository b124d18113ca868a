//! The table of sign-in routes, and the codec that runs them in the request pipeline.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Method, header::REFERRER_POLICY, request::Parts};
use parking_lot::Mutex;
use tidegate_api::{
    ApiError, Context, Kind,
    forward::Redirect,
    pipeline::{self, Codec},
    registry::{Route, browser},
    request::{Payload, Protocol, RequestHead, Source, TOKEN_HEADER},
};

use super::{
    broker, credentials, federation, login, oauth, recovery,
    reply::{self, HandlerResult, Reply},
    request::check_host,
    session,
    step::StepContext,
    switch_role,
};
use crate::state::Frontend;

type Handler = for<'a> fn(&'a StepContext<'a>) -> BoxFuture<'a, HandlerResult>;

/// A row reads `METHOD path => registry row, handler;`. A path that ends with a slash is a prefix.
macro_rules! routes {
    ($($method:ident $path:literal => $operation:ident, $handler:path;)*) => {
        static ROUTES: &[(Method, &str, Route<Handler>)] = &[$((
            Method::$method,
            $path,
            Route {
                operation: browser::$operation,
                handler: |step| Box::pin($handler(step)),
            },
        ),)*];
    };
}

routes! {
    GET "/signin" => GET_SIGN_IN_PAGE, login::form;
    POST "/signin" => CONSOLE_LOGIN, login::password;
    POST "/signin/code" => CONSOLE_LOGIN, login::code;
    POST "/signin/passkey" => CONSOLE_LOGIN, login::passkey;
    POST "/signin/enroll" => CONSOLE_LOGIN, login::enroll;
    POST "/signin/reason" => CONSOLE_LOGIN, login::reason;
    POST "/signin/password" => CONSOLE_LOGIN, login::new_password;
    GET "/signin/sso" => GET_SIGN_IN_PAGE, federation::start;
    POST "/saml/" => CONSOLE_LOGIN, federation::saml;
    POST "/signin/saml/" => CONSOLE_LOGIN, federation::saml;
    GET "/signin/oidc/" => CONSOLE_LOGIN, federation::oidc;
    POST "/signin/oidc/" => CONSOLE_LOGIN, federation::oidc;
    GET "/federation?Action=getSigninToken" => GET_SIGNIN_TOKEN, broker::issue_token;
    POST "/federation?Action=getSigninToken" => GET_SIGNIN_TOKEN, broker::issue_token;
    GET "/federation?Action=login" => CONSOLE_LOGIN, broker::login;
    POST "/federation?Action=login" => CONSOLE_LOGIN, broker::login;
    POST "/signin/federation" => CONSOLE_LOGIN, broker::login;
    GET "/federation?Action=logout" => GET_SIGN_IN_PAGE, broker::logout;
    GET "/federation" => GET_SIGN_IN_PAGE, broker::unknown_action;
    POST "/federation" => CONSOLE_LOGIN, broker::unknown_action;
    POST "/signout" => CONSOLE_LOGOUT, session::sign_out;
    GET "/switchrole" => GET_SIGN_IN_PAGE, switch_role::switch;
    POST "/switchrole" => SWITCH_ROLE, switch_role::switch;
    POST "/switchrole/exit" => EXIT_ROLE, switch_role::exit;
    GET "/me/passkey" => GET_SIGN_IN_PAGE, credentials::add_passkey;
    POST "/me/passkey" => ENABLE_MFA_DEVICE, credentials::add_passkey;
    GET "/me/app" => GET_SIGN_IN_PAGE, credentials::add_authenticator_app;
    POST "/me/app" => ENABLE_MFA_DEVICE, credentials::add_authenticator_app;
    GET "/me/recovery-codes" => GET_SIGN_IN_PAGE, credentials::recovery_codes;
    POST "/me/recovery-codes" => RECOVERY_CODES_UPDATED, credentials::recovery_codes;
    GET "/me/remove" => GET_SIGN_IN_PAGE, credentials::remove_mfa_device;
    POST "/me/remove" => DEACTIVATE_MFA_DEVICE, credentials::remove_mfa_device;
    GET "/me/password" => GET_SIGN_IN_PAGE, credentials::change_password;
    POST "/me/password" => CHANGE_PASSWORD, credentials::change_password;
    GET "/v1/authorize" => GET_SIGN_IN_PAGE, oauth::authorize;
    POST "/v1/authorize" => AUTHORIZE_OAUTH2_ACCESS, oauth::authorize;
    POST "/v1/token" => CREATE_OAUTH2_TOKEN, oauth::token;
    POST "/v1/root-recovery" => PASSWORD_RECOVERY_REQUESTED, recovery::request;
    GET "/signin/recover" => GET_SIGN_IN_PAGE, recovery::complete;
    POST "/signin/recover" => PASSWORD_RECOVERY_COMPLETED, recovery::complete;
}

static FALLBACK: Route<Handler> = Route {
    operation: browser::GET_SIGN_IN_PAGE,
    handler: |_| Box::pin(async { Ok(reply::redirect("/signin")) }),
};

fn find(method: &Method, path: &str) -> &'static Route<Handler> {
    let matches =
        |pattern: &str| path == pattern || pattern.ends_with('/') && path.starts_with(pattern);
    let found = ROUTES.iter().find(|(expected, pattern, _)| expected == method && matches(pattern));
    found.map_or(&FALLBACK, |(_, _, route)| route)
}

/// The parts of a response that are sent even though the handler failed.
#[derive(Default)]
struct Rendered {
    cookies: HeaderMap,
    /// Replaces the generic error page.
    error_page: Option<Reply>,
}

struct FormCodec {
    frontend: Arc<Frontend>,
    handler: Handler,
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
        cx: &'a Context,
        body: Bytes,
    ) -> BoxFuture<'a, Result<Reply, ApiError>> {
        Box::pin(async move {
            let step = StepContext::new(&self.frontend, cx, &body);
            let (error, page) = match (self.handler)(&step).await {
                Ok(reply) => (None, Some(reply)),
                // A form that cannot be shown is not a failed authentication.
                Err(failure) if cx.operation().kind == Kind::Read => {
                    (None, Some(failure.into_reply(&step)))
                }
                Err(failure) => {
                    let (error, page) = failure.split(&step);
                    (Some(error), page)
                }
            };
            let page = match page {
                Some(page) => Some(Box::pin(switch_role::complete_page(&step, page)).await),
                None => None,
            };
            let rendered = &mut *self.rendered.lock();
            rendered.cookies = step.take_cookies();
            let Some(error) = error else { return Ok(page.unwrap_or_default()) };
            rendered.error_page = page;
            Err(error.into())
        })
    }
}

/// Runs a request through the pipeline and renders its outcome.
pub(super) async fn handle(
    frontend: &Arc<Frontend>,
    parts: Parts,
    body: Bytes,
    source: Source,
) -> Reply {
    let api = &frontend.api;
    let broker_path = broker::route_path(&parts, &body);
    let path = broker_path.unwrap_or(parts.uri.path()).to_owned();
    let route = find(&parts.method, &path);
    let forwarded_from = source.forwarded.as_ref().map(|forwarded| forwarded.region.clone());
    let rendered = Arc::<Mutex<Rendered>>::default();
    let codec = FormCodec {
        frontend: Arc::clone(frontend),
        handler: route.handler,
        rendered: Arc::clone(&rendered),
    };
    let head = RequestHead::new(Protocol::Browser, route.operation, parts, source);
    let mut response = Box::pin(pipeline::run(api, head, Payload::Buffered(body), codec)).await;
    let Rendered { cookies, error_page } = core::mem::take(&mut *rendered.lock());
    let mut reply = match response.outcome {
        pipeline::Outcome::Forwarded(forwarded) => return forwarded.into_http(),
        pipeline::Outcome::Success(reply) => reply,
        pipeline::Outcome::Error(error) => error_page.unwrap_or_else(|| {
            let region = forwarded_from.as_deref().unwrap_or(api.cluster.region.as_str());
            reply::error_page(&path, region, error.service())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_post_is_recorded() {
        for (method, path, route) in ROUTES {
            assert!(browser::OPERATIONS.contains(&route.operation), "{path}");
            assert!(method == Method::GET || route.operation.kind != Kind::Read, "{path}");
        }
    }

    #[test]
    fn only_a_trailing_slash_makes_a_prefix() {
        let operation = |path| find(&Method::POST, path).operation;
        assert_eq!(operation("/saml/000000000001/okta"), browser::CONSOLE_LOGIN);
        assert_eq!(operation("/signout"), browser::CONSOLE_LOGOUT);
        assert_eq!(operation("/signout/now"), FALLBACK.operation);
    }
}
