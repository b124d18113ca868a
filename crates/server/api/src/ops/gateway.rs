//! The gRPC gateway service: converts between protobuf and [`crate::decide`].

mod compare;
pub(super) mod signed_request;
mod stream;

use std::{net::IpAddr, sync::Arc};

use tidegate_authn::{AuthnError, RelayedCredential, SigningKey, sigv4::SignatureKind};
use tidegate_base::UnixMillis;
use tidegate_cluster::Cluster;
use tidegate_decision_protocol::{failed_decision, policy_decision, to_wire_error};
use tidegate_policy::UnknownKeys;
use tidegate_proto::{decision::v1::DecisionError, gateway::v1 as pb};
use tidegate_service::{Actor, Caller, GatewayDecision, Reason, ServiceError};

pub(crate) use self::stream::multiplex;
use super::wire;
use crate::{
    consistency::Consistency,
    context::ClusterContext,
    decide::{
        AuthorizationRequest,
        gateway::{Client, ClientRequest, Failure, Permission},
    },
    error::ApiError,
};

/// The permission to decide for clients, and to hold a stream.
const AUTHORIZE_ACTION: &str = "tidegate:AuthorizeSignedRequest";
/// Permissions in one call: two for each key of the largest `DeleteObjects` request.
const PERMISSIONS_MAX: usize = 2_048;
/// Signatures in one call: 1,024 chunks and a trailer.
const SIGNATURES_MAX: usize = 1_025;
/// Maximum length of each field of an actor.
const ACTOR_FIELD_BYTES_MAX: usize = 2_048;

pub(crate) async fn authorize_signed_request(
    cx: &ClusterContext,
    input: pb::AuthorizeSignedRequestRequest,
) -> Result<pb::AuthorizeSignedRequestResponse, ApiError> {
    cx.authorize_operator(AUTHORIZE_ACTION, "*")?;
    if input.permissions.len() > PERMISSIONS_MAX {
        let message = format!("a request can have at most {PERMISSIONS_MAX} permissions");
        return Err(ServiceError::new(Reason::TooLarge, message).into());
    }
    let mut selected = None;
    if let Some(history) = cx.api()?.history.get()
        && let Some(view) = Box::pin(compare::select_view(cx, history, &input)).await
    {
        selected = Some(Box::new(cx.with_view(view)?));
    }
    decide_signed_request(selected.as_deref().unwrap_or(cx), input).await
}

/// Authenticates the client of an authorized gateway, and decides its permissions.
async fn decide_signed_request(
    cx: &ClusterContext,
    input: pb::AuthorizeSignedRequestRequest,
) -> Result<pb::AuthorizeSignedRequestResponse, ApiError> {
    let cluster = cx.cluster()?;
    let consistency = wire::consistency(cluster, input.consistency.as_ref())?;
    let requests = input.permissions.into_iter().map(to_request_with_actor);
    let requests: Vec<_> = requests.collect::<Result<_, _>>()?;
    let region = input.credential.as_ref().map_or(cx.endpoint_region(), |found| &found.region);
    let mut client_request = input.client_request.unwrap_or_default();
    let feature = core::mem::take(&mut client_request.development_feature);
    let mut origin = to_client_request(client_request, region)?;
    (origin.is_provisional, origin.is_in_progress) = (input.provisional, input.in_progress);
    if origin.address.is_empty() && requests.iter().any(|request| request.actor.is_none()) {
        return Err(ApiError::invalid("a decision requires the client's IP address"));
    }
    let access_key = input.credential.as_ref().map(|found| found.access_key_id.clone());
    let client = match (input.anonymous, input.credential, input.signed) {
        (true, None, None) => Client::anonymous(cx, &requests, &consistency).await,
        (false, Some(credential), Some(signed)) => {
            let now = cluster.platform.real_wall();
            let verify = |credential: &RelayedCredential, key: &SigningKey| {
                verify_for(&requests, input.in_progress, credential, key, &signed, now)
            };
            authenticate(cx, credential, origin.address.parse().ok(), &consistency, verify).await
        }
        _ => return Err(ApiError::invalid("set either `anonymous`, or `credential` and `signed`")),
    };
    let client = match client {
        Ok(client) => client,
        Err(failure) => {
            if let (Failure::Client(error), Some(key)) = (&failure, access_key)
                && !cx.is_probe()
            {
                let (key, error) =
                    (tidegate_audit::truncate_text(&key), ApiError::from(error.clone()));
                cx.audit_log()?.count_failure(&origin.address, &key, error.aws().code);
            }
            return reject(failure);
        }
    };
    let development = Cluster::is_development(&cluster.views.load());
    if !(development || feature.is_empty()) {
        let message = format!("{feature:.100} is available only on a cluster in development mode");
        return reject(Failure::Client(ServiceError::new(Reason::DevelopmentOnly, message)));
    }
    let signer = client.signer.as_ref().map(|signer| to_signer(cx, signer));
    let buckets = client.buckets(&requests);
    let suspended = buckets.iter().filter(|bucket| bucket.are_uploads_suspended(cx.now().0));
    let suspended_buckets = suspended.map(|bucket| bucket.arn.clone()).collect();
    let buckets = buckets.into_iter().map(wire::bucket_binding).collect();
    let (results, metadata) = match client.decide(cx, &origin, requests).await {
        Ok(decided) => decided,
        Err(failure) => return reject(failure),
    };
    let missing_keys = to_missing_keys(&results);
    let decisions = results.into_iter().map(|result| {
        result.map_or_else(failed_decision, |found| policy_decision(&found.decision, found.message))
    });
    Ok(pb::AuthorizeSignedRequestResponse {
        rejection: None,
        signer,
        decisions: decisions.collect(),
        consistency_metadata: Some(wire::to_wire_metadata(cluster, metadata)),
        missing_keys,
        buckets,
        development,
        suspended_buckets,
    })
}

fn to_missing_keys(results: &[Result<GatewayDecision, ServiceError>]) -> Vec<pb::MissingKeys> {
    let missing = (0..).zip(results).filter_map(|(permission, result)| {
        let keys = &result.as_ref().ok()?.missing_keys;
        (!keys.is_empty()).then(|| pb::MissingKeys { permission, keys: keys.clone() })
    });
    missing.collect()
}

/// Verifies the signature of a request that needs `permissions`.
fn verify_for(
    permissions: &[Permission],
    is_in_progress: bool,
    credential: &RelayedCredential,
    key: &SigningKey,
    signed: &pb::SignedString,
    now: UnixMillis,
) -> Result<(), AuthnError> {
    let pb::SignedString { string_to_sign, signature } = signed;
    let is_in_scope = |Permission { request, .. }: &Permission| match credential.scope().kind {
        SignatureKind::Request => true,
        // S3 calls KMS for the client if the object is encrypted.
        _ if is_via_s3(request) => true,
        SignatureKind::UrlV2 => request.action.starts_with("s3:"),
        // An upload can also need permissions for its tags, its lock and the versions it replaces.
        SignatureKind::Form | SignatureKind::FormV2 => {
            ["s3:PutObject", "s3:DeleteObjectVersion"].iter().any(|a| request.action.starts_with(a))
        }
    };
    let is_signed_service = |actor: &Actor| {
        actor.service.strip_suffix(".amazonaws.com") == Some(credential.scope().service.as_str())
    };
    if !permissions.iter().filter_map(|found| found.actor.as_ref()).all(is_signed_service) {
        return Err(AuthnError::IncompleteSignature("it is for another service than the actor"));
    }
    if !permissions.iter().all(is_in_scope) {
        return Err(AuthnError::IncompleteSignature("its kind cannot authorize this action"));
    }
    if is_in_progress || permissions.is_empty() {
        return credential.verify_in_progress(key, string_to_sign, signature, now);
    }
    credential.verify_request(key, string_to_sign, signature, now)
}

fn is_via_s3(request: &AuthorizationRequest) -> bool {
    matches!(request.action.as_str(), "kms:Decrypt" | "kms:GenerateDataKey")
        && request.context.iter().any(|(key, values)| {
            key == "kms:ViaService" && matches!(values.as_slice(), [via] if via.starts_with("s3."))
        })
}

fn reject(failure: Failure) -> Result<pb::AuthorizeSignedRequestResponse, ApiError> {
    let rejection = Some(to_rejection(failure)?);
    Ok(pb::AuthorizeSignedRequestResponse { rejection, ..Default::default() })
}

pub(crate) async fn verify_signatures(
    cx: &ClusterContext,
    input: pb::VerifySignaturesRequest,
) -> Result<pb::VerifySignaturesResponse, ApiError> {
    cx.authorize_operator("tidegate:VerifySignatures", "*")?;
    let pb::VerifySignaturesRequest { credential, signed } = input;
    let Some(credential) = credential.filter(|_| (1..=SIGNATURES_MAX).contains(&signed.len()))
    else {
        let message = format!("a request needs a credential and 1 to {SIGNATURES_MAX} signatures");
        return Err(ApiError::invalid(message));
    };
    let now = cx.real_now();
    let verify = |credential: &RelayedCredential, key: &SigningKey| {
        signed.iter().try_for_each(|signed| {
            credential.verify_chunk(key, &signed.string_to_sign, &signed.signature, now)
        })
    };
    let failure = authenticate(cx, credential, None, &Consistency::Eventual, verify).await.err();
    let rejection = failure.map(to_rejection).transpose()?;
    Ok(pb::VerifySignaturesResponse { valid: rejection.is_none(), rejection })
}

async fn authenticate(
    cx: &ClusterContext,
    credential: pb::Credential,
    source: Option<IpAddr>,
    consistency: &Consistency,
    verify: impl Fn(&RelayedCredential, &SigningKey) -> Result<(), AuthnError>,
) -> Result<Client, Failure> {
    let credential = to_credential(credential)?;
    Client::authenticate(cx, &credential, source, consistency, |key| verify(&credential, key)).await
}

fn to_credential(credential: pb::Credential) -> Result<RelayedCredential, AuthnError> {
    let kind = match pb::SignatureKind::try_from(credential.kind) {
        Ok(pb::SignatureKind::Unspecified) => SignatureKind::Request,
        Ok(pb::SignatureKind::Form) => SignatureKind::Form,
        Ok(pb::SignatureKind::UrlV2) => SignatureKind::UrlV2,
        Ok(pb::SignatureKind::FormV2) => SignatureKind::FormV2,
        Err(_) => return Err(AuthnError::IncompleteSignature("its kind is unknown")),
    };
    let pb::Credential {
        access_key_id, session_token, region, service, signed_at, expires_at, ..
    } = credential;
    let time = |time: Option<prost_types::Timestamp>| {
        let parsed = time.and_then(|time| wire::parse_timestamp(&time).ok());
        parsed.ok_or(AuthnError::IncompleteSignature("a time is missing or before 1970"))
    };
    RelayedCredential::new(
        access_key_id,
        Some(session_token).filter(|token| !token.is_empty()),
        (region, service),
        time(signed_at)?,
        expires_at.is_some().then(|| time(expires_at)).transpose()?,
    )?
    .with_kind(kind)
}

/// `default_region` applies unless the gateway reports the region that serves the request.
fn to_client_request(
    request: pb::ClientRequest,
    default_region: &str,
) -> Result<ClientRequest, ApiError> {
    let address = match request.source_ip.parse::<IpAddr>() {
        Ok(address) => address.to_canonical().to_string(),
        Err(_) if request.source_ip.is_empty() => String::new(),
        Err(_) => return Err(ApiError::invalid("`source_ip` is not an IP address")),
    };
    Ok(ClientRequest {
        operation: request.operation,
        address,
        is_secure: request.secure_transport,
        user_agent: request.user_agent,
        referer: request.referer,
        request_id: request.request_id,
        region: if request.region.is_empty() { default_region.to_owned() } else { request.region },
        is_audit_only: request.audit_only,
        is_provisional: false,
        is_in_progress: false,
        document: request.document,
        is_already_allowed: request.already_allowed,
    })
}

fn to_request(permission: pb::Permission) -> Permission {
    let pb::Permission { action, resource, context, unknown_keys, inherited_keys, .. } = permission;
    let context = context.into_iter().map(|entry| (entry.key, entry.values)).collect();
    Permission {
        request: AuthorizationRequest {
            as_caller: true,
            action,
            resource,
            context,
            ..AuthorizationRequest::default()
        },
        unknown_keys: Arc::new(UnknownKeys {
            undetermined: unknown_keys,
            inherited: inherited_keys,
        }),
        is_optional: permission.optional,
        is_enforced_across_accounts: permission.enforced_across_accounts,
        actor: None,
    }
}

fn to_request_with_actor(mut permission: pb::Permission) -> Result<Permission, ApiError> {
    let Some(actor) = permission.actor.take() else { return Ok(to_request(permission)) };
    let pb::Actor { service, source_arn, source_account, role, session_name } = actor;
    let fields = [&service, &source_arn, &role, &session_name];
    let is_short = fields.iter().all(|text| text.len() <= ACTOR_FIELD_BYTES_MAX);
    let account = source_account.parse().ok().filter(|_| is_short);
    let account = account.ok_or_else(|| ApiError::invalid("an actor is malformed"))?;
    let actor = Some(Actor { service, source_arn, account, role, session_name });
    // The decision is not about the client, so it must stay out of the client's records.
    Ok(Permission { actor, is_optional: true, ..to_request(permission) })
}

fn to_signer(cx: &ClusterContext, signer: &Caller) -> pb::Signer {
    let tenancy = cx.tenancy(signer.account);
    let sponsor = tenancy.is_member().then(|| format!("{:012}", tenancy.sponsor));
    let principal = &signer.resolved.principal;
    pb::Signer {
        arn: principal.arn.to_string(),
        account_id: signer.account.to_string(),
        user_id: principal.user_id.to_string(),
        sponsor_account_id: sponsor.unwrap_or_default(),
        operator_account: tenancy.is_operator,
        entity_id: principal.entity_id.to_string(),
    }
}

/// Converts the client's failure to a rejection. The node's failure fails the call.
fn to_rejection(failure: Failure) -> Result<DecisionError, ServiceError> {
    match failure {
        Failure::Client(error) => Ok(to_wire_error(error)),
        Failure::Node(error) => Err(error),
    }
}
