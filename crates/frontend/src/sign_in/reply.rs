//! The answers of the sign-in door.

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::Full;
use serde_json::{Value, json};
use tidegate_console::{
    CONTENT_SECURITY_POLICY,
    sign_in::{Notice, Template},
};
use tidegate_service::{Reason, ServiceError};

use super::{internal, request::Request};

pub(super) type Reply = Response<Full<Bytes>>;
pub(super) type Outcome = Result<Reply, Stop>;

/// Ends a handler early.
#[derive(Debug)]
pub(super) enum Stop {
    Error(ServiceError),
    /// The visitor must sign in first. The word tells the sign-in page why.
    SignIn(&'static str),
}

impl From<ServiceError> for Stop {
    fn from(error: ServiceError) -> Self {
        Self::Error(error)
    }
}

fn typed(kind: &'static str, body: String) -> Reply {
    let mut reply = Reply::new(body.into());
    reply.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    reply
}

pub(super) fn page(page: &impl Template) -> Outcome {
    Ok(typed("text/html; charset=utf-8", page.render().map_err(internal)?))
}

/// A page that needs one more source in one directive of the content security policy.
pub(super) fn page_allowing(shown: &impl Template, directive: &str, source: &str) -> Outcome {
    let policy = CONTENT_SECURITY_POLICY.replace(directive, &format!("{directive} {source}"));
    let mut reply = page(shown)?;
    reply.headers_mut().insert(header::CONTENT_SECURITY_POLICY, policy.parse().map_err(internal)?);
    Ok(reply)
}

pub(super) fn json(body: &Value) -> Reply {
    typed("application/json", body.to_string())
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

impl Stop {
    pub(super) fn reply(self, r: &Request<'_>) -> Reply {
        let uri = &r.parts.uri;
        match self {
            Self::Error(error) => refusal(r, &error),
            Self::SignIn(why) => {
                let here = uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str);
                // This door's own forms post to the page that shows them.
                let can_return =
                    !r.is_post() || here.starts_with("/me/") || here.starts_with("/v1/");
                redirect(&with_query(
                    "/signin",
                    &[("why", why), ("next", if can_return { here } else { "/" })],
                ))
            }
        }
    }
}

fn refusal(r: &Request<'_>, error: &ServiceError) -> Reply {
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
            "That was refused",
        ),
        reason if error.retryable() || matches!(reason, Reason::Internal | Reason::DiskFull) => (
            StatusCode::SERVICE_UNAVAILABLE,
            "InternalServerException",
            "server_error",
            "That can’t be done now",
        ),
        _ => {
            (StatusCode::BAD_REQUEST, "ValidationException", "INVALID_REQUEST", "That did not work")
        }
    };
    let (path, mut text) = (r.parts.uri.path(), error.message.clone());
    if path == "/signout" {
        heading = "You are signed out in this browser only";
        "The home of your account can’t be reached. The session ends by itself after 15 idle minutes.".clone_into(&mut text);
    } else if error.reason == Reason::NoQuorum {
        heading = "Nobody can sign in here now";
        text = format!(
            "{} can’t reach the home of your account, which checks each sign-in. Who is signed in stays signed in.",
            r.region
        );
    }
    let mut reply = if matches!(path, "/v1/token" | "/v1/root-recovery") {
        let finer = error.details.iter().find(|(key, _)| *key == "error");
        let mut reply =
            json(&json!({ "error": finer.map_or(code, |(_, code)| code), "message": text }));
        reply.headers_mut().insert("x-amzn-errortype", HeaderValue::from_static(exception));
        reply
    } else {
        page(&Notice { heading, text: &text, secrets: &[] }).unwrap_or_default()
    };
    *reply.status_mut() = status;
    reply
}
