//! The table of sign-in routes.

use std::sync::Arc;

use futures::future::BoxFuture;
use http::{HeaderMap, Method};
use tidegate_service::ServiceError;

use super::{
    broker, credentials, federation, login, oauth, recovery,
    reply::{self, HandlerResult, Reply},
    session,
    step::{CallSts, StepContext},
    switch_role,
};
use crate::{
    context::Context,
    operation::{Kind, Operation},
    registry::{Route, browser},
    state::Api,
};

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

/// The operation and handler that a request's method and path select.
#[derive(Clone, Copy, Debug)]
pub struct Step(&'static Route<Handler>);

/// The parts of a response that are sent even though the handler failed.
#[derive(Debug, Default)]
pub struct Rendered {
    /// The `Set-Cookie` headers.
    pub cookies: HeaderMap,
    /// Replaces the generic error page.
    pub error_page: Option<Reply>,
}

impl Step {
    /// Returns the step for a request. An unknown path redirects to the sign-in page.
    pub fn find(method: &Method, path: &str) -> Self {
        let matches =
            |pattern: &str| path == pattern || pattern.ends_with('/') && path.starts_with(pattern);
        let found =
            ROUTES.iter().find(|(expected, pattern, _)| expected == method && matches(pattern));
        Self(found.map_or(&FALLBACK, |(_, _, route)| route))
    }

    /// Returns the step's registry row.
    pub fn operation(self) -> Operation {
        self.0.operation
    }

    /// Calls the handler with the request's `body`.
    pub fn run<'a>(
        self,
        api: &'a Arc<Api>,
        cx: &'a Context,
        body: &'a [u8],
        call_sts: CallSts,
    ) -> BoxFuture<'a, (Result<Reply, ServiceError>, Rendered)> {
        Box::pin(async move {
            let step = StepContext::new(api, cx, body, call_sts);
            let complete = |page| Box::pin(switch_role::complete_page(&step, page));
            let (result, error_page) = match (self.0.handler)(&step).await {
                Ok(reply) => (Ok(complete(reply).await), None),
                // A form that cannot be shown is not a failed authentication.
                Err(failure) if cx.operation().kind == Kind::Read => {
                    (Ok(complete(failure.into_reply(&step)).await), None)
                }
                Err(failure) => match failure.split(&step) {
                    (error, Some(page)) => (Err(error), Some(complete(page).await)),
                    (error, None) => (Err(error), None),
                },
            };
            (result, Rendered { cookies: step.take_cookies(), error_page })
        })
    }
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
        let operation = |path| Step::find(&Method::POST, path).operation();
        assert_eq!(operation("/saml/000000000001/okta"), browser::CONSOLE_LOGIN);
        assert_eq!(operation("/signout"), browser::CONSOLE_LOGOUT);
        assert_eq!(operation("/signout/now"), FALLBACK.operation);
    }
}
