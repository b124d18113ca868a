//! Has a node authenticate a client and decide its permissions.

mod upload;

use std::{collections::BTreeMap, sync::atomic::Ordering, time::Instant};

use tidegate_authn::{
    RequestSignature, Secret,
    sigv4::{SignatureKind, sign_probe},
};
use tidegate_base::{ArnRef, UnixMillis};
use tidegate_gateway_protocol::{
    Error, ErrorKind, Permission, SignedString,
    access_log::{Effect, Outcome, PermissionRecord, Statement},
    condition_keys::{PermissionKeys, RequestFacts},
    payload::Batch,
    signature::Signature,
};
pub(crate) use tidegate_proto::gateway::v1::Signer;
use tidegate_proto::{
    common::v1::{Consistency, ErrorReason, consistency::Mode},
    decision::v1::{self as decision, ContextEntry, DecisionError},
    gateway::v1 as pb,
};

pub(crate) use self::upload::reauthorize;
use crate::{
    config::{PARTITION, bucket_name},
    limits::overloaded,
    state::{Gateway, RequestContext, now, tenancy_of},
    tags,
};

/// The actions that give lasting access to a bucket or topic. Audit-only mode does not grant them
/// on another account's resource, because their effect would outlast the mode.
const OWNER_ACTIONS: [&str; 8] = [
    "s3:DeleteBucket",
    "s3:DeleteBucketPolicy",
    "s3:PutBucketCORS",
    "s3:PutBucketNotification",
    "s3:PutBucketOwnershipControls",
    "s3:PutBucketPolicy",
    "s3:PutBucketPublicAccessBlock",
    "sns:Subscribe",
];

#[derive(Debug)]
struct Verdict {
    effect: Effect,
    /// True if the policies allow the permission, or audit-only mode overrides their denial.
    is_permitted: bool,
    /// AWS's message for a denial.
    message: String,
}

/// The decisions on one request.
#[derive(Debug)]
pub(crate) struct Decisions {
    /// The verified client, or `None` if it is anonymous.
    pub(crate) signer: Option<Signer>,
    /// True if the cluster is in development mode.
    pub(crate) is_development: bool,
    /// The active buckets that the decisions apply to.
    pub(crate) buckets: Vec<pb::BucketBinding>,
    /// ARNs of those that are being deleted.
    pub(crate) suspended_buckets: Vec<String>,
    verdicts: BTreeMap<Permission, Verdict>,
}

impl Decisions {
    /// Returns whether the request may use `permission`, taking audit-only mode into account.
    pub(crate) fn permits(&self, permission: &Permission) -> bool {
        self.verdicts.get(permission).is_some_and(|verdict| verdict.is_permitted)
    }

    /// Returns whether `permission` is denied only because no statement allows it.
    pub(crate) fn lacks_only_allow(&self, permission: &Permission) -> bool {
        let verdict = self.verdicts.get(permission);
        verdict.is_some_and(|found| found.effect == Effect::ImplicitDeny && !found.is_permitted)
    }

    /// Returns the creation date that the store reports for a bucket, or an empty string.
    pub(crate) fn creation_date(&self, name: &str) -> &str {
        let bucket = self.buckets.iter().find(|bucket| bucket_name(&bucket.arn) == name);
        bucket.map_or("", |bucket| &bucket.store_creation_date)
    }

    /// Returns the permissions that were decided.
    pub(crate) fn permissions(&self) -> Vec<Permission> {
        self.verdicts.keys().cloned().collect()
    }

    /// Returns whether the bucket or other resource of `permission` is not registered and active.
    pub(crate) fn is_missing(&self, permission: &Permission) -> bool {
        let verdict = self.verdicts.get(permission);
        verdict.is_some_and(|verdict| verdict.effect == Effect::NoSuchResource)
    }

    /// Returns the node's message for a denial, such as `User: ARN is not authorized to perform…`.
    pub(crate) fn message(&self, permission: &Permission) -> &str {
        self.verdicts.get(permission).map_or("", |verdict| &verdict.message)
    }

    /// Returns the end of a denial's message, such as `because no identity-based policy allows…`,
    /// or an empty string.
    pub(crate) fn reason(&self, permission: &Permission) -> &str {
        let message = self.message(permission);
        let start = [" because no ", " because a policy ", " with an explicit deny in "]
            .map(|text| message.rfind(text));
        start.into_iter().max().flatten().and_then(|start| message.get(start + 1..)).unwrap_or("")
    }
}

/// Verifies a signature without deciding anything.
pub(crate) async fn authenticate(
    cx: &mut RequestContext,
    signature: &Signature,
) -> Result<Signer, Error> {
    let decisions = decide(cx, Some(signature), &[], None).await?;
    decisions.signer.ok_or_else(invalid_response)
}

/// Authenticates the client, decides its permissions and adds both to the access log record.
///
/// `optional` is decided too, but does not affect the outcome. A denial is not an error: the caller
/// must check [`Decisions::permits`] for each permission.
///
/// # Errors
///
/// Fails if the client is rejected, or with `Unavailable` if a permission was not decided.
pub(crate) async fn decide(
    cx: &mut RequestContext,
    signature: Option<&Signature>,
    required: &[Permission],
    optional: Option<&Permission>,
) -> Result<Decisions, Error> {
    decide_all(cx, signature, required, optional.map_or_default(std::slice::from_ref)).await
}

/// Like [`decide`], with any number of optional permissions. Nodes do not record those.
pub(crate) async fn decide_all(
    cx: &mut RequestContext,
    signature: Option<&Signature>,
    required: &[Permission],
    optional: &[Permission],
) -> Result<Decisions, Error> {
    let permissions: Vec<&Permission> = required.iter().chain(optional).collect();
    let time = now();
    // Few requests need the keys twice, so those derive them again instead of keeping a copy.
    let keys = |cx: &RequestContext| condition_keys(cx, signature, &permissions, time);
    let to_wire = |keys: Vec<PermissionKeys>| -> Vec<_> {
        let all = permissions.iter().zip(keys).enumerate();
        all.map(|(index, (p, keys))| to_wire_permission(p, keys, index >= required.len())).collect()
    };
    let mut response = call(cx, signature, to_wire(keys(cx)), true).await?;
    if was_just_registered(&cx.gateway, &permissions, &response).await? {
        response = call(cx, signature, to_wire(keys(cx)), true).await?;
    }
    let mut completed = None;
    if !response.missing_keys.is_empty() {
        let mut keys = keys(cx);
        Box::pin(tags::supply(&cx.gateway, &permissions, &mut keys, &response)).await?;
        response = call(cx, signature, to_wire(keys.clone()), false).await?;
        completed = Some(keys);
    }
    if let Some(mut kept) = cx.upload_permissions.take() {
        let decided = to_wire(completed.clone().unwrap_or_else(|| keys(cx)));
        kept.extend(upload::allowed(decided, &response));
        cx.upload_permissions = Some(kept);
    }
    if let Some(signed) = cx.signed.take() {
        // The node reads a write to the registry from the signed body.
        let origin = pb::ClientRequest { document: String::new(), ..client_request(cx) };
        let keys = completed.unwrap_or_else(|| keys(cx));
        let (client_request, permissions) = (Some(origin), to_wire(keys));
        cx.signed = Some(pb::SignedRequest { client_request, permissions, ..signed });
    }
    let pb::AuthorizeSignedRequestResponse { signer, decisions, .. } = response;
    let mut verdicts = BTreeMap::new();
    let (mut is_denied, mut is_overridden, mut is_missing) = (false, false, false);
    let mut failure = None;
    for (index, (permission, decision)) in permissions.into_iter().zip(decisions).enumerate() {
        let (effect, needed) = (effect(&decision), index < required.len());
        let is_deny = matches!(effect, Effect::ImplicitDeny | Effect::ExplicitDeny);
        let overrides = is_deny
            && decision.quarantine.is_none()
            && audit_only_permits(&cx.gateway, signer.as_ref(), permission).await?;
        if needed {
            is_denied |= is_deny && !overrides;
            is_overridden |= overrides;
            is_missing |= effect == Effect::NoSuchResource;
        }
        if effect == Effect::Error && failure.is_none() {
            failure = Some(decision.error.as_ref().map_or_else(invalid_response, undecided));
        }
        cx.record.permissions.push(to_record(permission, effect, needed, decision.statements));
        let is_permitted = effect == Effect::Allow || overrides;
        let verdict = Verdict { effect, is_permitted, message: decision.message };
        verdicts.insert(permission.clone(), verdict);
    }
    if let Some(error) = failure {
        return Err(error);
    }
    if !required.is_empty() {
        note_outcome(cx, is_denied, is_missing, is_overridden);
        if !is_denied {
            begin_change(cx)?;
        }
    }
    Ok(Decisions {
        signer,
        is_development: response.development,
        buckets: response.buckets,
        suspended_buckets: response.suspended_buckets,
        verdicts,
    })
}

fn condition_keys(
    cx: &RequestContext,
    signature: Option<&Signature>,
    permissions: &[&Permission],
    now: UnixMillis,
) -> Vec<PermissionKeys> {
    let facts = RequestFacts {
        operation: &cx.record.operation,
        signature,
        is_secure: cx.peer.is_secure(),
        tls_version: cx.peer.tls_version(),
        now,
    };
    permissions.iter().map(|permission| cx.gateway.condition_keys.of(permission, &facts)).collect()
}

pub(crate) fn to_record(
    permission: &Permission,
    effect: Effect,
    needed: bool,
    statements: Vec<decision::StatementRef>,
) -> PermissionRecord {
    let statements = statements.into_iter().map(|statement| Statement {
        policy: statement.policy,
        index: statement.index,
        sid: statement.sid,
    });
    PermissionRecord {
        action: permission.action.clone(),
        resource: permission.resource.clone(),
        effect,
        needed,
        statements: statements.collect(),
    }
}

/// Makes a request that can change something run to its end, even if it is evicted. Fails if too
/// much memory is held by such requests, as happens when the upstream hangs.
fn begin_change(cx: &RequestContext) -> Result<(), Error> {
    let is_first = !cx.is_read_only && !cx.must_finish.swap(true, Ordering::Relaxed);
    if is_first && cx.gateway.limits.listeners.memory.is_overdrawn() {
        return Err(overloaded());
    }
    Ok(())
}

fn note_outcome(cx: &mut RequestContext, is_denied: bool, is_missing: bool, is_overridden: bool) {
    cx.is_allowed |= !(is_denied || is_missing);
    cx.record.outcome = match cx.record.outcome {
        _ if is_denied => Outcome::Denied,
        _ if is_missing => Outcome::Rejected,
        _ if is_overridden => Outcome::AuditOnly,
        Outcome::AuditOnly => Outcome::AuditOnly,
        _ => Outcome::Forwarded,
    };
}

/// Returns the call for a request that needs no permission, signed with the gateway's own key.
pub(crate) fn probe_request(gateway: &Gateway) -> pb::AuthorizeSignedRequestRequest {
    let own = gateway.config.cluster.credentials.clone();
    let secret = Secret::new(own.secret_access_key);
    let (credential, string_to_sign, signature) =
        sign_probe(own.access_key_id, &secret, own.session_token, now());
    pb::AuthorizeSignedRequestRequest {
        credential: Some(to_wire_credential(&credential)),
        signed: Some(to_wire_signed(SignedString { string_to_sign, signature })),
        consistency: consistency(gateway),
        ..Default::default()
    }
}

/// Has a node verify the signatures of a streamed body.
pub(crate) async fn verify_chunks(
    gateway: &Gateway,
    credential: &RequestSignature,
    batch: &Batch,
) -> Result<(), Error> {
    let request = pb::VerifySignaturesRequest {
        credential: Some(to_wire_credential(credential)),
        signed: batch.signatures().map(to_wire_signed).collect(),
    };
    let response = gateway.nodes.decide(&request, request.credential.as_ref()).await;
    let response = response.map_err(|error| gateway.nodes.unavailable(&error))?;
    if response.valid {
        return Ok(());
    }
    Err(response.rejection.map_or_else(invalid_response, |error| rejection(&error, credential)))
}

/// Returns the call that decides `permissions` for a signed or anonymous client.
pub(crate) fn new_request(
    gateway: &Gateway,
    signature: Option<&Signature>,
    permissions: Vec<pb::Permission>,
) -> pb::AuthorizeSignedRequestRequest {
    pb::AuthorizeSignedRequestRequest {
        credential: signature.map(|signature| to_wire_credential(&signature.credential)),
        signed: signature.map(|signature| to_wire_signed(signature.signed.clone())),
        anonymous: signature.is_none(),
        permissions,
        consistency: consistency(gateway),
        ..Default::default()
    }
}

/// Makes a call other than a request's own decision. The response has a decision for each
/// permission.
pub(crate) async fn follow_up(
    gateway: &Gateway,
    signature: Option<&Signature>,
    request: &pb::AuthorizeSignedRequestRequest,
) -> Result<pb::AuthorizeSignedRequestResponse, Error> {
    let response = gateway.nodes.decide(request, request.credential.as_ref()).await;
    let response = response.map_err(|error| gateway.nodes.unavailable(&error))?;
    if let Some(error) = &response.rejection {
        return Err(signature.map_or_else(slow_down, |found| rejection(error, &found.credential)));
    }
    if response.decisions.len() != request.permissions.len() {
        return Err(invalid_response());
    }
    Ok(response)
}

/// Makes one call, and returns a response that has a decision for each permission. A provisional
/// call must be repeated if its response has missing keys.
async fn call(
    cx: &mut RequestContext,
    signature: Option<&Signature>,
    permissions: Vec<pb::Permission>,
    provisional: bool,
) -> Result<pb::AuthorizeSignedRequestResponse, Error> {
    let gateway = &cx.gateway;
    let request = pb::AuthorizeSignedRequestRequest {
        client_request: Some(client_request(cx)),
        provisional,
        ..new_request(gateway, signature, permissions)
    };
    let start = Instant::now();
    let response = gateway.nodes.decide(&request, request.credential.as_ref()).await;
    gateway.metrics.decision_duration.observe(start.elapsed().as_secs_f64());
    let response = response.map_err(|error| match error.kind() {
        ErrorReason::TooLarge => {
            Error::new(ErrorKind::TooLarge, "The request needs too many permissions")
        }
        _ => gateway.nodes.unavailable(&error),
    })?;
    if let Some(error) = &response.rejection {
        let reply = match error.reason() {
            ErrorReason::TooLarge => Error::new(ErrorKind::TooLarge, &*error.message),
            ErrorReason::DevelopmentOnly if cx.record.service == "s3" => {
                Error::new(ErrorKind::NotImplemented, &*error.message)
            }
            ErrorReason::DevelopmentOnly => Error::new(ErrorKind::AccessDenied, &*error.message),
            _ => signature
                .map_or_else(slow_down, |found| found.explain(rejection(error, &found.credential))),
        };
        if reply.kind == ErrorKind::AccessDenied {
            // The client is not told the reason, but the operator needs it.
            cx.record.error = Some(format!("{:?}: {}", error.reason(), error.message));
        }
        return Err(reply);
    }
    if response.decisions.len() != request.permissions.len()
        || response.signer.is_some() != signature.is_some()
    {
        return Err(invalid_response());
    }
    if let Some(signer) = &response.signer {
        cx.record.principal = Some(signer.arn.clone());
        // Until it is verified, an imported ID cannot be told from a misplaced secret.
        cx.record.access_key_id = signature.map(|found| found.credential.access_key_id.clone());
        let tenancy = *cx.tenancy.insert(tenancy_of(signer).ok_or_else(invalid_response)?);
        cx.slot.assign(tenancy, &signer.entity_id);
        // The signer's `Deny` statements would name another partition, and so would never match.
        if ArnRef::parse(&signer.arn).is_none_or(|arn| arn.partition != PARTITION) {
            let message = format!("The gateway serves only accounts in the {PARTITION} partition");
            return Err(Error::new(ErrorKind::AccessDenied, message));
        }
    }
    check_buckets(gateway, &response).await?;
    Ok(response)
}

/// Fails if the request could reach a bucket other than the one that it was decided for.
async fn check_buckets(
    gateway: &Gateway,
    response: &pb::AuthorizeSignedRequestResponse,
) -> Result<(), Error> {
    // Missing keys make the gateway read tags from the upstream.
    let can_reach_upstream = !response.missing_keys.is_empty()
        || (gateway.config.audit_only && response.signer.is_some())
        || response.decisions.iter().any(|decision| effect(decision) == Effect::Allow);
    if can_reach_upstream {
        for bucket in &response.buckets {
            gateway.store.check(&gateway.upstream, bucket).await?;
        }
    }
    Ok(())
}

fn client_request(cx: &RequestContext) -> pb::ClientRequest {
    pb::ClientRequest {
        operation: cx.record.operation.clone(),
        source_ip: cx.record.source_ip.clone(),
        secure_transport: cx.peer.is_secure(),
        user_agent: cx.user_agent.clone(),
        referer: cx.referer.clone(),
        region: cx.region.clone().unwrap_or_default(),
        request_id: cx.record.request_id.clone(),
        audit_only: cx.gateway.config.audit_only,
        document: cx.document.clone(),
        already_allowed: cx.is_allowed,
        development_feature: cx.development_feature.clone(),
    }
}

/// Returns the consistency that decisions require.
pub(crate) fn consistency(gateway: &Gateway) -> Option<Consistency> {
    let bound = gateway.config.max_staleness?;
    // A bound that is out of range becomes zero, which is the strictest.
    Some(Consistency { mode: Some(Mode::Bounded(bound.try_into().unwrap_or_default())) })
}

/// Returns whether a strong read finds a bucket that the node's view lacked, because another
/// gateway has just created it.
async fn was_just_registered(
    gateway: &Gateway,
    permissions: &[&Permission],
    response: &pb::AuthorizeSignedRequestResponse,
) -> Result<bool, Error> {
    let missing = permissions.iter().zip(&response.decisions).find(|(permission, decision)| {
        permission.action.starts_with("s3:") && effect(decision) == Effect::NoSuchResource
    });
    let Some(((permission, _), signer)) = missing.zip(response.signer.as_ref()) else {
        return Ok(false);
    };
    let bucket = permission.resource.split('/').next().unwrap_or_default();
    let resource = Box::pin(gateway.find_unknown_bucket(signer, bucket)).await?;
    Ok(resource.is_some_and(|resource| resource.state == "ACTIVE"))
}

/// Returns whether audit-only mode overrides a policy's denial of `permission`.
async fn audit_only_permits(
    gateway: &Gateway,
    signer: Option<&Signer>,
    permission: &Permission,
) -> Result<bool, Error> {
    let Some(signer) = signer.filter(|_| gateway.config.audit_only) else { return Ok(false) };
    if !OWNER_ACTIONS.contains(&permission.action.as_str()) {
        return Ok(true);
    }
    let Some(arn) = ArnRef::parse(&permission.resource) else { return Ok(false) };
    if !arn.account.is_empty() {
        return Ok(arn.account == signer.account_id);
    }
    let resource = Box::pin(gateway.nodes.resource(&permission.resource, true)).await?;
    Ok(resource.is_none_or(|resource| resource.account_id == signer.account_id))
}

pub(crate) fn effect(decision: &decision::Decision) -> Effect {
    match (&decision.error, decision.effect()) {
        (Some(error), _) if error.reason() == ErrorReason::NoSuchEntity => Effect::NoSuchResource,
        (Some(_), _) | (None, decision::Effect::Unspecified) => Effect::Error,
        (None, decision::Effect::Allow) => Effect::Allow,
        (None, decision::Effect::ImplicitDeny) => Effect::ImplicitDeny,
        (None, decision::Effect::ExplicitDeny) => Effect::ExplicitDeny,
    }
}

/// Converts the reason why a node rejected a client to the error that AWS returns.
fn rejection(error: &DecisionError, credential: &RequestSignature) -> Error {
    let is_s3 = credential.service == "s3";
    let (kind, message) = match error.reason() {
        ErrorReason::InvalidClientTokenId | ErrorReason::AccountNotFound => (
            ErrorKind::InvalidAccessKey,
            if is_s3 {
                "The AWS Access Key Id you provided does not exist in our records."
            } else {
                "The security token included in the request is invalid."
            },
        ),
        ErrorReason::SignatureDoesNotMatch => (
            ErrorKind::SignatureDoesNotMatch,
            if is_s3 {
                "The request signature we calculated does not match the signature you provided. \
                 Check your key and signing method."
            } else {
                "The request signature we calculated does not match the signature you provided. \
                 Check your AWS Secret Access Key and signing method. Consult the service \
                 documentation for details."
            },
        ),
        ErrorReason::ExpiredToken if credential.session_token.is_none() => {
            (ErrorKind::ExpiredToken, &*error.message)
        }
        ErrorReason::ExpiredToken => (
            ErrorKind::ExpiredToken,
            if is_s3 {
                "The provided token has expired."
            } else {
                "The security token included in the request is expired"
            },
        ),
        ErrorReason::IncompleteSignature => (ErrorKind::IncompleteSignature, &*error.message),
        ErrorReason::RequestTimeTooSkewed => (ErrorKind::RequestTimeTooSkewed, &*error.message),
        ErrorReason::Overloaded => return slow_down(),
        // The signer's account has no room for the request's audit record.
        ErrorReason::LimitExceeded => (ErrorKind::Unavailable, &*error.message),
        // The node has not verified the signature yet, so the details stay private.
        _ => (ErrorKind::AccessDenied, "Access Denied"),
    };
    Error::new(kind, message)
}

pub(crate) fn undecided(error: &DecisionError) -> Error {
    let kind = if error.retryable { ErrorKind::Unavailable } else { ErrorKind::AccessDenied };
    Error::new(kind, format!("The request cannot be authorized: {}", error.message))
}

fn slow_down() -> Error {
    Error::new(ErrorKind::Unavailable, "Please reduce your request rate.")
}

/// Returns the error for a node's response that lacks a required value or contradicts the request.
pub(crate) fn invalid_response() -> Error {
    Error::new(ErrorKind::Unavailable, "The authorization service returned an invalid response")
}

fn to_wire_credential(credential: &RequestSignature) -> pb::Credential {
    let timestamp = |time: UnixMillis| prost_types::Timestamp {
        seconds: i64::try_from(time.0 / 1000).unwrap_or(i64::MAX),
        nanos: 0,
    };
    let kind = match credential.kind {
        SignatureKind::Request => pb::SignatureKind::Unspecified,
        SignatureKind::Form => pb::SignatureKind::Form,
        SignatureKind::UrlV2 => pb::SignatureKind::UrlV2,
        SignatureKind::FormV2 => pb::SignatureKind::FormV2,
    };
    pb::Credential {
        kind: kind.into(),
        access_key_id: credential.access_key_id.clone(),
        session_token: credential.session_token.clone().unwrap_or_default(),
        region: credential.region.clone(),
        service: credential.service.clone(),
        signed_at: Some(timestamp(credential.signed_at)),
        expires_at: credential.expires_at.map(timestamp),
    }
}

fn to_wire_signed(signed: SignedString) -> pb::SignedString {
    pb::SignedString { string_to_sign: signed.string_to_sign, signature: signed.signature.into() }
}

pub(crate) fn to_wire_permission(
    permission: &Permission,
    keys: PermissionKeys,
    optional: bool,
) -> pb::Permission {
    let PermissionKeys { context, unknown, inherited } = keys;
    let context = context.into_iter().map(|(key, values)| ContextEntry { key, values }).collect();
    pb::Permission {
        action: permission.action.clone(),
        resource: permission.resource.clone(),
        context,
        unknown_keys: unknown,
        inherited_keys: inherited,
        optional,
        enforced_across_accounts: OWNER_ACTIONS.contains(&permission.action.as_str()),
        actor: None,
    }
}
