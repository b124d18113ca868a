//! The responses and errors of sign-in handlers.

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::Full;
use serde_json::{Value, json};
use tidegate_aws_protocol::{AwsError, HINT_HEADER};
use tidegate_console::{
    CONTENT_SECURITY_POLICY,
    sign_in::{Notice, Template, render},
};
use tidegate_service::{Reason, ServiceError};

use super::request::Request;

/// A page, a redirect or a JSON document.
pub type Reply = Response<Full<Bytes>>;
pub(super) type HandlerResult = Result<Reply, HandlerError>;

/// The failure of a handler.
#[derive(Debug)]
pub(super) enum HandlerError {
    /// An error that is shown on the generic error page.
    Error(ServiceError),
    /// An error with a response of its own, such as a form that is shown again.
    Page(Box<(ServiceError, Reply)>),
    /// The user must sign in first.
    SignIn(SignInReason),
}

/// The reason a user must sign in.
#[derive(Clone, Copy, Debug)]
pub(super) enum SignInReason {
    NoSession,
    Idle,
    Ended,
    /// The change requires a recent sign-in.
    NotRecent,
}

impl SignInReason {
    /// Returns the value of the sign-in page's `why` parameter.
    fn parameter(self) -> &'static str {
        match self {
            Self::NoSession => "",
            Self::Idle => "idle",
            Self::Ended => "ended",
            Self::NotRecent => "fresh",
        }
    }

    /// Returns the error to record.
    pub(super) fn error(self) -> ServiceError {
        match self {
            Self::NoSession => {
                ServiceError::new(Reason::MissingAuthenticationToken, "no session cookie")
            }
            Self::Idle | Self::Ended => {
                ServiceError::new(Reason::ExpiredToken, "the session has ended")
            }
            Self::NotRecent => {
                denied("This change requires a sign-in within the last five minutes.")
            }
        }
    }
}

pub(super) fn invalid(message: impl Into<String>) -> ServiceError {
    ServiceError::new(Reason::ValidationError, message)
}

pub(super) fn denied(message: impl Into<String>) -> ServiceError {
    ServiceError::new(Reason::AccessDenied, message)
}

pub(super) fn busy() -> ServiceError {
    let message = "Too many sign-in attempts are in progress. Try again in a moment.";
    ServiceError::new(Reason::Overloaded, message)
}

/// Fails with `error` in the audit record, and responds with `page`.
pub(super) fn fail_with(error: ServiceError, page: HandlerResult) -> HandlerResult {
    Err(HandlerError::Page(Box::new((error, page?))))
}

/// Like [`fail_with`], for a form that is shown again with the error's message.
pub(super) fn retry(
    error: ServiceError,
    form: impl FnOnce(&str) -> HandlerResult,
) -> HandlerResult {
    let page = form(&error.message);
    fail_with(error, page)
}

impl From<ServiceError> for HandlerError {
    fn from(error: ServiceError) -> Self {
        Self::Error(error)
    }
}

fn with_content_type(kind: &'static str, body: String) -> Reply {
    let mut reply = Reply::new(body.into());
    reply.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    reply
}

pub(super) fn page(page: &impl Template) -> HandlerResult {
    Ok(with_content_type("text/html; charset=utf-8", render(page).map_err(ServiceError::internal)?))
}

/// Renders a page that needs one more source in one directive of the content security policy.
pub(super) fn page_allowing(
    template: &impl Template,
    directive: &str,
    source: &str,
) -> HandlerResult {
    let policy = CONTENT_SECURITY_POLICY.replace(directive, &format!("{directive} {source}"));
    let policy = HeaderValue::try_from(policy).map_err(ServiceError::internal)?;
    let mut reply = page(template)?;
    reply.headers_mut().insert(header::CONTENT_SECURITY_POLICY, policy);
    Ok(reply)
}

pub(super) fn json(body: &Value) -> Reply {
    with_content_type("application/json", body.to_string())
}

pub(super) fn redirect(to: &str) -> Reply {
    let mut reply = Reply::default();
    *reply.status_mut() = StatusCode::SEE_OTHER;
    reply
        .headers_mut()
        .insert(header::LOCATION, to.parse().unwrap_or(HeaderValue::from_static("/")));
    reply
}

/// Adds parameters to a URL, which may have some already.
pub(super) fn with_query(url: &str, pairs: &[(&str, &str)]) -> String {
    let query = url::form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
    format!("{url}{}{query}", if url.contains('?') { '&' } else { '?' })
}

impl HandlerError {
    /// Returns the error, and the response to send instead of the generic error page.
    pub(super) fn split(self, req: &Request<'_>) -> (ServiceError, Option<Reply>) {
        match self {
            Self::Error(error) => (error, None),
            Self::Page(failure) => (failure.0, Some(failure.1)),
            Self::SignIn(reason) => {
                let current_url =
                    req.parts.uri.path_and_query().map_or("/", |current_url| current_url.as_str());
                // All other forms post to the page that shows them.
                let can_return = !req.is_post()
                    || !["/signin", "/signout", "/switchrole/exit", "/saml", "/federation"]
                        .iter()
                        .any(|path| current_url.starts_with(path));
                let next = if can_return { current_url } else { "/" };
                let url = with_query("/signin", &[("why", reason.parameter()), ("next", next)]);
                (reason.error(), Some(redirect(&url)))
            }
        }
    }

    pub(super) fn into_reply(self, req: &Request<'_>) -> Reply {
        let (error, page) = self.split(req);
        page.unwrap_or_else(|| error_page(req.parts.uri.path(), req.region, &error))
    }
}

/// Renders the error of a request for `path` at an endpoint in `region`.
pub fn error_page(path: &str, region: &str, error: &ServiceError) -> Reply {
    let (status, exception, code, mut heading) = match error.reason {
        Reason::Overloaded => (
            StatusCode::TOO_MANY_REQUESTS,
            "TooManyRequestsError",
            "INVALID_REQUEST",
            "Try again in a moment",
        ),
        Reason::AccessDenied | Reason::Quarantined => (
            StatusCode::FORBIDDEN,
            "AccessDeniedException",
            "INSUFFICIENT_PERMISSIONS",
            "Access denied",
        ),
        reason if error.is_retryable() || matches!(reason, Reason::Internal | Reason::DiskFull) => {
            (
                StatusCode::SERVICE_UNAVAILABLE,
                "InternalServerException",
                "server_error",
                "Service unavailable",
            )
        }
        _ => (StatusCode::BAD_REQUEST, "ValidationException", "INVALID_REQUEST", "Invalid request"),
    };
    let mut text = error.to_string();
    if path == "/signout" {
        heading = "You are signed out in this browser only";
        let explanation = "Your account's home region is unreachable. The session will expire \
             after 15 minutes of inactivity.";
        explanation.clone_into(&mut text);
    } else if path == "/switchrole/exit" {
        heading = "You have switched back in this browser only";
        text = format!("The role session ends when you sign out, or when it expires. ({text})");
    } else if path == "/switchrole" && error.reason == Reason::NoQuorum {
        heading = "You cannot switch roles in this region";
        text = format!("{region} cannot reach your account's home region. Try again later.");
    } else if error.reason == Reason::NoQuorum {
        heading = "Sign-in is unavailable in this region";
        text = format!(
            "{region} cannot reach your account's home region, which verifies every sign-in. \
             Existing sessions are not affected."
        );
    }
    let is_json =
        matches!(path, "/v1/token" | "/v1/root-recovery" | "/federation?Action=getSigninToken");
    let mut reply = if is_json {
        if !error.hint.is_empty() {
            text.clone_from(&error.message);
        }
        let specific = error.details.iter().find(|(key, _)| *key == "error");
        let mut reply =
            json(&json!({ "error": specific.map_or(code, |(_, code)| code), "message": text }));
        reply.headers_mut().insert("x-amzn-errortype", HeaderValue::from_static(exception));
        let hint = AwsError::from(error.clone()).hint_header();
        if let Some(hint) = hint.and_then(|hint| HeaderValue::try_from(hint).ok()) {
            reply.headers_mut().insert(HINT_HEADER, hint);
        }
        reply
    } else {
        page(&Notice { heading, text: &text, secrets: &[] })
            .unwrap_or_else(|_| with_content_type("text/plain; charset=utf-8", text.clone()))
    };
    *reply.status_mut() = status;
    reply
}
