//! The codec of Kubernetes' authentication webhook: `POST /kubernetes/ACCOUNT/CLUSTER`.

use futures::future::BoxFuture;
use http::{Method, StatusCode, request::Parts};
use serde::Deserialize;
use serde_json::{Value, json};
use tidegate_api::{
    ApiError, ClusterContext, Context,
    ops::proxies::kubernetes::{self, KubernetesCluster, Review, User},
    pipeline::Codec,
    request::{Payload, split_endpoint_path},
};
use tidegate_service::Reason;

use super::{HttpResponse, response};

/// API servers send `v1beta1` unless they are configured otherwise.
const API_VERSIONS: [&str; 2] = ["authentication.k8s.io/v1", "authentication.k8s.io/v1beta1"];
/// The body is parsed before anyone is authenticated.
const BODY_BYTES_MAX: usize = 64 << 10;

/// The fields of a request that a review depends on.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TokenReview {
    api_version: String,
    kind: String,
    spec: Spec,
}

#[derive(Deserialize)]
struct Spec {
    #[serde(default)]
    token: String,
}

/// Returns the rest of the webhook's path, or `None` if the request is for something else.
pub(super) fn cluster_path(parts: &Parts) -> Option<&str> {
    split_endpoint_path(parts.uri.path()).1.strip_prefix("/kubernetes/")
}

/// The codec of a token review.
pub(super) struct TokenReviewCodec;

impl Codec for TokenReviewCodec {
    type Input = (KubernetesCluster, TokenReview);
    type Output = HttpResponse;

    fn decode(&self, cx: &Context, payload: Payload) -> Result<Self::Input, ApiError> {
        let (parts, body) = (&cx.head().parts, payload.bytes());
        let cluster = KubernetesCluster::parse(cluster_path(parts).unwrap_or_default())?;
        let is_acceptable = parts.method == Method::POST && body.len() <= BODY_BYTES_MAX;
        let review = is_acceptable.then(|| serde_json::from_slice::<TokenReview>(&body));
        match review {
            Some(Ok(review))
                if review.kind == "TokenReview" && API_VERSIONS.contains(&&*review.api_version) =>
            {
                Ok((cluster, review))
            }
            // The parser's message could quote the token.
            _ => Err(ApiError::invalid(format!(
                "expected a POST of an authentication.k8s.io/v1 TokenReview in at most \
                 {BODY_BYTES_MAX} bytes of JSON"
            ))),
        }
    }

    fn dispatch<'a>(
        &'a self,
        cx: &'a ClusterContext,
        (cluster, review): Self::Input,
    ) -> BoxFuture<'a, Result<HttpResponse, ApiError>> {
        Box::pin(async move {
            // Without `audiences`, the token is valid only for the API server itself. Repeating
            // the requested ones would make it valid for every service in the cluster.
            let status = match kubernetes::review(cx, &cluster, &review.spec.token).await? {
                Review::Authenticated(user) => {
                    json!({ "authenticated": true, "user": user_info(&user) })
                }
                Review::Rejected(error) => json!({ "authenticated": false, "error": error }),
            };
            let body =
                json!({ "apiVersion": review.api_version, "kind": review.kind, "status": status });
            Ok(response(StatusCode::OK, "application/json", body.to_string()))
        })
    }
}

fn user_info(user: &User) -> Value {
    let staleness = user.metadata.staleness.map(|bound| bound.as_millis().to_string());
    json!({
        "username": user.username,
        "uid": user.uid,
        "groups": user.groups,
        "extra": {
            "tidegate.dev/access-key-id": [user.access_key_id],
            "tidegate.dev/decision-id": [user.metadata.decision_id],
            "tidegate.dev/staleness-ms": [staleness.as_deref().unwrap_or("unknown")],
        },
    })
}

/// Encodes an error as a Kubernetes `Status`. API servers retry after 429 and 500.
pub(super) fn encode_error(error: &ApiError) -> HttpResponse {
    let (status, reason) = match error.service().reason {
        Reason::Overloaded => (StatusCode::TOO_MANY_REQUESTS, "TooManyRequests"),
        Reason::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "RequestEntityTooLarge"),
        Reason::ValidationError | Reason::InvalidToken => (StatusCode::BAD_REQUEST, "BadRequest"),
        _ => (StatusCode::INTERNAL_SERVER_ERROR, "InternalError"),
    };
    let body = json!({
        "apiVersion": "v1",
        "kind": "Status",
        "status": "Failure",
        "reason": reason,
        "message": error.to_string(),
        "code": status.as_u16(),
    });
    response(status, "application/json", body.to_string())
}
