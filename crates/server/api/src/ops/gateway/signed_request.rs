//! Verifies the client's request that a gateway presents with a write to the registry (ADR 30).

use std::sync::LazyLock;

use http::request::Parts;
use tidegate_authn::{RelayedCredential, SigningKey};
use tidegate_base::AccountId;
use tidegate_gateway_protocol::{
    Permission, SignedString,
    condition_keys::{ConditionKeys, PermissionKeys, RequestFacts},
    registry::{Change, SignedRequest, Write, domain_arn},
    s3::Profile,
};
use tidegate_mock_protocol::services::{self, Services};
use tidegate_model::registered_resource::{ClaimState, Registration};
use tidegate_proto::{decision::v1::ContextEntry, gateway::v1 as pb};
use tidegate_service::{Caller, Reason, ServiceError, check, display_resource_policy};

use super::{to_client_request, to_request};
use crate::{
    consistency::Consistency,
    context::ClusterContext,
    decide::gateway::{Client, Failure},
    error::ApiError,
};

/// Maximum length of a host name.
const HOST_BYTES_MAX: usize = 253;

/// The condition keys that depend on the gateway's connection or upstream.
const GATEWAY_KEYS: [&str; 2] = ["s3:TlsVersion", "s3:locationconstraint"];

pub(crate) static CONDITION_KEYS: LazyLock<ConditionKeys> =
    LazyLock::new(|| ConditionKeys::new(Services::default().determined_keys(), Profile::Moto));

fn denied(problem: impl std::fmt::Display) -> ServiceError {
    let message = format!("the client's request does not authorize this change: {problem}");
    ServiceError::new(Reason::AccessDenied, message)
}

/// Checks that a client signed a request for `change`, and is allowed to make it. `current` is the
/// resource's registration. Returns the client, to whom the audit record is then attributed.
pub(crate) async fn verify(
    cx: &ClusterContext,
    signed: pb::SignedRequest,
    (arn, owner): (&str, AccountId),
    current: Option<&Registration>,
    change: Change<'_>,
) -> Result<Caller, ApiError> {
    let (head, now) = (to_head(&signed).map_err(denied)?, cx.real_now());
    let domains = domains(cx.caller()?, &head, signed.domains);
    let own = domains.as_deref().unwrap_or_default();
    let request =
        SignedRequest::<services::Request>::parse(&head, &signed.body, own, now).map_err(denied)?;
    if request.is_for_s3() {
        domains?;
    }
    let signature = request.signature.clone();
    let mut origin =
        to_client_request(signed.client_request.unwrap_or_default(), &signature.credential.region)?;
    let source = origin.address.parse().map_err(|_| denied("its IP address is missing"))?;
    request.operation().clone_into(&mut origin.operation);

    let scope = signature.credential.clone();
    let credential = RelayedCredential::new(
        scope.access_key_id,
        scope.session_token,
        (scope.region, scope.service),
        scope.signed_at,
        scope.expires_at,
    )
    .map_err(denied)?;
    let verify = |key: &SigningKey| {
        let SignedString { string_to_sign, signature } = &signature.signed;
        credential.verify_request(key, string_to_sign, signature, now)?;
        request.chunks.iter().try_for_each(|chunk| {
            credential.verify_chunk(key, &chunk.string_to_sign, &chunk.signature, now)
        })
    };
    // Another node decided the request, and may have had a newer view of the client's account.
    let client = Client::authenticate(cx, &credential, Some(source), &Consistency::Strong, verify);
    let client = client.await.map_err(|failure| match failure {
        Failure::Client(error) if error.reason != Reason::Overloaded => denied(error.message),
        Failure::Client(error) | Failure::Node(error) => error,
    })?;

    // The gateway edits the policy as `GetResource` shows it.
    let view = cx.current_view()?;
    let policy = current.map(|found| display_resource_policy(&view, found));
    let write = Write {
        arn,
        owner: owner.as_str(),
        is_active: current.is_some_and(|found| found.state() == ClaimState::Active),
        policy: policy.as_deref().filter(|policy| !policy.is_empty()),
        change,
    };
    let account = client.signer.as_ref().map_or("", |signer| signer.account.as_str());
    let permissions = request.justify(&write, account).map_err(denied)?;
    let operation = &origin.operation;
    let facts = RequestFacts {
        operation,
        signature: Some(&signature),
        is_secure: origin.is_secure,
        tls_version: None,
        now,
    };
    let complete = |found| to_request(with_keys(found, &facts, &signed.permissions));
    let requests = permissions.into_iter().map(complete).collect();
    Ok(client.authorize_write(cx, &origin, requests, owner).await?)
}

fn to_head(signed: &pb::SignedRequest) -> Result<Parts, http::Error> {
    let mut head = http::Request::builder().method(&*signed.method).uri(&*signed.target);
    for header in &signed.headers {
        head = head.header(&*header.name, &*header.value);
    }
    Ok(head.body(())?.into_parts().0)
}

/// Returns the domains under which the request's host is a bucket. They come from the gateway's
/// policies, because it could otherwise present `DeleteObject` for a key as `DeleteBucket` for the
/// bucket of that name.
///
/// # Errors
/// The host belongs to another gateway's domain, so that gateway reads the request differently.
/// Such a domain never changes how a request is read, because adding a policy takes fewer
/// permissions than changing a gateway's own.
fn domains(
    gateway: &Caller,
    head: &Parts,
    reported: Vec<String>,
) -> Result<Vec<String>, ServiceError> {
    let mut gateway = gateway.clone();
    // Most of these checks fail, which is not worth recording.
    gateway.checks = None;
    let serves = |resource: &str| check(&gateway, "tidegate:ServeDomain", resource).is_ok();
    if serves("*") {
        return Ok(reported);
    }
    let header = head.headers.get("host").and_then(|host| host.to_str().ok());
    let host = header.and_then(|host| host.split(':').next()).or(head.uri.host());
    let host = host.unwrap_or_default().trim_end_matches('.').to_ascii_lowercase();
    let suffixes = std::iter::successors(Some(host.as_str()), |name| Some(name.split_once('.')?.1));
    let suffixes = suffixes.filter(|name| name.len() <= HOST_BYTES_MAX);
    let assigned = gateway.state.gateway_domains();
    let matching: Vec<&str> =
        suffixes.filter(|name| assigned.contains(*name) || serves(&domain_arn(name))).collect();
    // The longest domain decides. Without any above the host, all gateways use the path style.
    match matching.first().filter(|_| matching.iter().any(|name| *name != host)) {
        None => Ok(Vec::new()),
        Some(&longest) if serves(&domain_arn(longest)) => Ok(vec![longest.to_owned()]),
        Some(longest) => Err(denied(format!(
            "its host is in another gateway's domain, `{longest}`; if this gateway serves the \
             host, pass its name as --domain to the gateway and to `tidegate gateway policy`"
        ))),
    }
}

/// Adds the condition keys to a permission. Only those that the request does not determine are
/// taken from the gateway's `reported` permissions.
fn with_keys(
    permission: Permission,
    facts: &RequestFacts<'_>,
    reported: &[pb::Permission],
) -> pb::Permission {
    let keys = CONDITION_KEYS.of(&permission, facts);
    let Permission { action, resource, .. } = permission;
    let reported = reported.iter().find(|p| p.action == action && p.resource == resource);
    let is_open = |entry: &&ContextEntry| {
        GATEWAY_KEYS.contains(&entry.key.as_str()) || keys.pattern_of(&entry.key).is_some()
    };
    let mut context: Vec<_> =
        reported.into_iter().flat_map(|found| &found.context).filter(is_open).cloned().collect();
    let PermissionKeys { context: mut derived, unknown, .. } = keys;
    derived.retain(|key, _| !GATEWAY_KEYS.contains(&key.as_str()));
    context.extend(derived.into_iter().map(|(key, values)| ContextEntry { key, values }));
    let unknown_keys = reported.map_or(unknown, |found| found.unknown_keys.clone());
    pb::Permission { action, resource, context, unknown_keys, ..pb::Permission::default() }
}
