//! `POST /credentials`: credentials for any principal, or a role's session as the service that the
//! role trusts would get it.

use futures::future::join_all;
use serde::Deserialize;
use serde_json::json;
use tidegate_base::{Timeout, UnixMillis};
use tidegate_cli::http::HttpResponse;
use tidegate_node::{AssumeRoleAsService, PrincipalCredentials};

use super::{AdminState, commands::parse_body, error_response};

/// How long to wait for a new access key to reach all nodes. A test may have partitioned some.
const PROPAGATION_TIMEOUT: Timeout = Timeout::from_secs(10);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Body {
    principal: Option<String>,
    role: Option<String>,
    service: Option<String>,
    session_name: Option<String>,
}

pub(super) async fn issue(state: &AdminState, body: &[u8]) -> HttpResponse {
    let body: Body = match parse_body(body) {
        Ok(body) => body,
        Err(error) => return error_response(error.status, "VALIDATION_ERROR", &error.message),
    };
    let cluster = state.cluster.lock().await;
    let Some(node) = cluster.nodes().first() else {
        return error_response(503, "NOT_READY", "the cluster is not running");
    };
    let (service, session_name) = (body.service.as_deref(), body.session_name.as_deref());
    let result = match (&body.principal, &body.role) {
        (Some(arn), None) if service.or(session_name).is_none() => node.impersonate(arn).await,
        (None, Some(role)) => {
            let request = AssumeRoleAsService { role, service, session_name };
            let issued = node.assume_role_as_service(request).await;
            issued.map(|issued| PrincipalCredentials::Session(Box::new(issued)))
        }
        _ => {
            let message = "specify either `role`, or `principal` and no other member";
            return error_response(400, "VALIDATION_ERROR", message);
        }
    };
    match result {
        Ok(PrincipalCredentials::AccessKey(key, token)) => {
            if let Some(token) = &token {
                join_all(
                    cluster.nodes().iter().map(|n| n.covers(token, PROPAGATION_TIMEOUT.get())),
                )
                .await;
            }
            let body = json!({
                "AccessKeyId": key.id,
                "SecretAccessKey": key.secret,
                "Arn": body.principal,
            });
            HttpResponse::json(200, &body)
        }
        Ok(PrincipalCredentials::Session(issued)) => {
            let body = json!({
                "AccessKeyId": issued.session.access_key_id,
                "SecretAccessKey": issued.session.secret.expose(),
                "SessionToken": issued.token,
                "Expiration": UnixMillis(issued.session.expires).to_string(),
                "Arn": issued.arn,
            });
            HttpResponse::json(200, &body)
        }
        Err(error) => {
            let (code, is_retryable) = error.reason.row();
            let status = match code {
                "NO_SUCH_ENTITY" => 404,
                "VALIDATION_ERROR" => 400,
                _ if is_retryable => 503,
                _ => 403,
            };
            error_response(status, code, &error.to_string())
        }
    }
}
