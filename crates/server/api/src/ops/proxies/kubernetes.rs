//! Kubernetes token reviews for the tokens that `aws eks get-token` creates.
//!
//! Such a token is a presigned `GetCallerIdentity` URL whose signature also covers the cluster's
//! name. The URL is never fetched: the node verifies the signature itself.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use bytes::Bytes;
use http::{Request, Uri, header::HOST, request::Parts};
use tidegate_aws_protocol::Code;
use tidegate_base::{AccountId, percent_decode, text::trim_credential};
use tidegate_model::EntityKind;
use tidegate_policy::{PrincipalKind, global_keys};
use tidegate_service::{Caller, Reason, ServiceError};

use super::{count_failure, count_rejection, decide};
use crate::{
    authenticate::{read_aws_signature, verify_signature},
    consistency::ConsistencyMetadata,
    context::ClusterContext,
    decide::AuthorizationRequest,
    error::ApiError,
    operation::{Operation, Service},
    request::{Protocol, Relayed, RequestHead, Source, claimed_access_key},
};

/// The permission that a principal needs on the cluster.
const ACTION: &str = "eks:AccessKubernetesApi";
const TOKEN_PREFIX: &str = "k8s-aws-v1.";
/// Leaves room for a session token with the largest session policies.
const TOKEN_BYTES_MAX: usize = 32 << 10;
/// The signed header that binds a token to one cluster.
const CLUSTER_HEADER: &str = "x-k8s-aws-id";
/// The length of a cluster name, as in EKS.
const NAME_BYTES_MAX: usize = 100;
/// The query parameters of a presigned `GetCallerIdentity` URL.
const PARAMETERS: [&str; 9] = [
    "Action",
    "Version",
    "X-Amz-Algorithm",
    "X-Amz-Credential",
    "X-Amz-Date",
    "X-Amz-Expires",
    "X-Amz-Security-Token",
    "X-Amz-Signature",
    "X-Amz-SignedHeaders",
];

/// The Kubernetes cluster that asks for a review.
#[derive(Clone, Debug)]
pub struct KubernetesCluster {
    account: AccountId,
    name: String,
}

impl KubernetesCluster {
    /// Parses `ACCOUNT/NAME`.
    ///
    /// # Errors
    /// `ValidationError` if either part is missing or invalid.
    pub fn parse(text: &str) -> Result<Self, ApiError> {
        let (account, name) = text.split_once('/').unwrap_or_default();
        let is_name = (1..=NAME_BYTES_MAX).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        match account.parse() {
            Ok(account) if is_name => Ok(Self { account, name: name.to_owned() }),
            _ => Err(ApiError::invalid(format!(
                "the path must be /kubernetes/ACCOUNT/CLUSTER, with a 12-digit account ID and a \
                 name of 1 to {NAME_BYTES_MAX} letters, digits, hyphens, underscores and periods"
            ))),
        }
    }

    /// The ARN has no region: the client chooses the token's, and the node's varies.
    fn arn(&self, partition: &str) -> String {
        format!("arn:{partition}:eks::{}:cluster/{}", self.account, self.name)
    }
}

/// A Kubernetes user. Its name and groups are ARNs, so none can be a `system:` name.
#[derive(Debug)]
pub struct User {
    /// The ARN of the IAM user, role session or root user.
    pub username: String,
    /// The value of `aws:userid`.
    pub uid: String,
    /// The ARNs of an IAM user's groups, or the ARN of a session's role.
    pub groups: Vec<String>,
    /// The access key that signed the token.
    pub access_key_id: String,
    /// The consistency metadata of the decision.
    pub metadata: ConsistencyMetadata,
}

/// The result of a token review.
#[derive(Debug)]
pub enum Review {
    /// The token is valid, and its principal may access the cluster.
    Authenticated(User),
    /// The reason that it is not.
    Rejected(String),
}

/// Reviews a token.
///
/// # Errors
/// This node cannot tell whether the token is valid, or the account is throttled.
pub async fn review(
    cx: &ClusterContext,
    cluster: &KubernetesCluster,
    token: &str,
) -> Result<Review, ApiError> {
    match admit(cx, cluster, token).await {
        Err(error) if !error.is_node_failure() && error.service().reason != Reason::Overloaded => {
            count_rejection(cx, &error)?;
            Ok(Review::Rejected(error.to_string()))
        }
        result => result,
    }
}

async fn admit(
    cx: &ClusterContext,
    cluster: &KubernetesCluster,
    token: &str,
) -> Result<Review, ApiError> {
    let mut caller = authenticate(cx, cluster, token).await?;
    if caller.account != cluster.account {
        return Err(denied("the principal is not in the cluster's account"));
    }
    // Any user can create a federated user with any name, so RBAC could not rely on the name.
    if caller.resolved.principal.kind == PrincipalKind::FederatedUser {
        return Err(denied("federated users cannot access Kubernetes: assume a role instead"));
    }
    let request = AuthorizationRequest {
        as_caller: true,
        action: ACTION.to_owned(),
        resource: cluster.arn(caller.state.partition()),
        // An API server serves only HTTPS.
        context: vec![(global_keys::SECURE_TRANSPORT.to_owned(), vec!["true".to_owned()])],
        ..AuthorizationRequest::default()
    };
    let (outcome, metadata) = decide(cx, &mut caller, request, &cx.options().consistency).await?;
    if !outcome.decision.is_allowed() {
        return Ok(Review::Rejected(outcome.message.unwrap_or_default()));
    }
    let principal = &caller.resolved.principal;
    Ok(Review::Authenticated(User {
        username: principal.arn.to_string(),
        uid: principal.user_id.to_string(),
        groups: groups(&caller),
        access_key_id: caller.reference.access_key.clone(),
        metadata,
    }))
}

fn denied(message: &str) -> ApiError {
    ServiceError::new(Reason::AccessDenied, message).into()
}

/// Verifies the token like the STS request that it contains.
async fn authenticate(
    cx: &ClusterContext,
    cluster: &KubernetesCluster,
    token: &str,
) -> Result<Caller, ApiError> {
    let mut parts = signed_request(token, &cluster.name)
        .map_err(|problem| ApiError::new(Code::IncompleteSignature, problem))
        .inspect_err(|error| count_failure(cx, "", error))?;
    // The client does not know which node the API server calls, so it may sign for any region.
    parts.extensions.insert(Relayed);
    let (api, operation) = (cx.api()?, Operation::unsupported(Service::Sts, None));
    let source = Source { is_plaintext: false, ..cx.head().source.clone() };
    let head = RequestHead::new(Protocol::Aws, operation, parts, source);
    let (caller, signature) = verify_signature(api, &head, &Bytes::new(), cx.remaining())
        .await
        .inspect_err(|error| count_failure(cx, &claimed_access_key(&head.parts), error))?;
    api.usage.record_credentials(&caller, "eks", Some(signature.region.as_str()), cx.now());
    Ok(*caller)
}

/// Returns the request that `token` must have signed to be valid for the cluster `name`.
fn signed_request(token: &str, name: &str) -> Result<Parts, &'static str> {
    const NOT_A_URL: &str = "the token does not contain an HTTPS URL";
    if token.len() > TOKEN_BYTES_MAX {
        return Err("the token is too long");
    }
    let encoded = trim_credential(token).strip_prefix(TOKEN_PREFIX);
    let encoded = encoded.ok_or("the token was not created by `aws eks get-token`")?;
    let url = URL_SAFE_NO_PAD.decode(encoded).map_err(|_| NOT_A_URL)?;
    let url = Uri::try_from(url).map_err(|_| NOT_A_URL)?;
    let (Some("https"), Some(host), Some(target)) =
        (url.scheme_str(), url.authority(), url.path_and_query())
    else {
        return Err(NOT_A_URL);
    };
    check_query(url.query().unwrap_or_default())?;
    // Clients omit the default port from the header that they sign.
    let host = host.as_str().strip_suffix(":443").unwrap_or(host.as_str());
    let request =
        Request::get(target.as_str()).header(HOST, host).header(CLUSTER_HEADER, name.as_bytes());
    let (parts, ()) = request.body(()).map_err(|_| NOT_A_URL)?.into_parts();
    match read_aws_signature(&parts, &[]) {
        Ok(signature) if signature.signs_header(CLUSTER_HEADER) => Ok(parts),
        Ok(_) => Err("the token's signature does not cover a cluster name"),
        Err(_) => Err("the token's signature is malformed"),
    }
}

/// Accepts only `GetCallerIdentity`, so that no other presigned request can serve as a token.
fn check_query(query: &str) -> Result<(), &'static str> {
    const OTHER_REQUEST: &str = "the token is not a presigned GetCallerIdentity request";
    let (mut names, mut action) = (Vec::new(), None);
    for pair in query.split('&') {
        let (name, value) = pair.split_once('=').ok_or(OTHER_REQUEST)?;
        if !PARAMETERS.contains(&name) || names.contains(&name) {
            return Err(OTHER_REQUEST);
        }
        names.push(name);
        if name == "Action" {
            action = percent_decode(value);
        }
    }
    if action.as_deref() == Some("GetCallerIdentity") { Ok(()) } else { Err(OTHER_REQUEST) }
}

/// Derives groups only from stored entities. A client chooses its session's name and tags.
fn groups(caller: &Caller) -> Vec<String> {
    let (principal, account) = (&caller.resolved.principal, &caller.state);
    match (principal.kind, &principal.username) {
        (PrincipalKind::AssumedRole, _) => vec![principal.entity_arn.to_string()],
        (PrincipalKind::User, Some(name)) => account
            .groups_of(name)
            .filter_map(|group| account.group(group))
            .map(|group| account.arn(EntityKind::Group, &group.value.path, &group.value.name))
            .collect(),
        _ => Vec::new(),
    }
}
