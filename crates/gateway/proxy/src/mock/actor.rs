//! Has a node decide permissions for a service that follows a reference, as itself or as a role.

use tidegate_gateway_protocol::{
    Error, ErrorKind, Permission,
    access_log::{Effect, PermissionRecord},
    condition_keys::{PermissionKeys, RequestFacts},
    signature::Signature,
};
use tidegate_mock_protocol::references::{ASSUME_ROLE, Reference};
use tidegate_proto::gateway::v1 as pb;

use crate::{
    authorize::{
        effect, follow_up, invalid_response, new_request, to_record, to_wire_permission, undecided,
    },
    state::{Gateway, now},
    tags,
};

/// The decision on one permission of a service or role.
#[derive(Debug)]
pub(crate) struct ActorDecision {
    pub(crate) record: PermissionRecord,
    /// The reason for a denial.
    pub(crate) message: String,
    /// True if it is denied only because a condition key could not be determined.
    pub(crate) is_unknown: bool,
}

/// Decides `permissions` for the principal of `reference`. For a role, a node requires the
/// `signature` of a request to the reference's service, unless it is in development mode.
/// `request_id` is that of the client's request, or empty if there is none.
pub(crate) async fn decide_as(
    gateway: &Gateway,
    request_id: &str,
    reference: &Reference,
    signature: Option<&Signature>,
    permissions: &[Permission],
) -> Result<Vec<ActorDecision>, Error> {
    let client = pb::ClientRequest { request_id: request_id.to_owned(), ..Default::default() };
    decide(gateway, &client, Some(reference), signature, permissions).await
}

/// Like [`decide_as`]. Without a reference, decides for the signer, whose address is required.
pub(crate) async fn decide(
    gateway: &Gateway,
    client: &pb::ClientRequest,
    reference: Option<&Reference>,
    signature: Option<&Signature>,
    permissions: &[Permission],
) -> Result<Vec<ActorDecision>, Error> {
    let keys_of = |permission: &Permission| {
        if permission.action == ASSUME_ROLE {
            return PermissionKeys { context: [].into(), unknown: vec![], inherited: vec![] };
        }
        let operation = match permission.action.split_once(':').unwrap_or_default() {
            (_, "InvokeFunction") => "Invoke",
            (_, name) => name,
        };
        let facts = RequestFacts {
            operation,
            signature: None,
            is_secure: true,
            tls_version: None,
            now: now(),
        };
        gateway.condition_keys.of(permission, &facts)
    };
    let mut keys: Vec<_> = permissions.iter().map(keys_of).collect();
    let mut response = call(gateway, client, reference, signature, permissions, &keys).await?;
    if !response.missing_keys.is_empty() {
        let all: Vec<_> = permissions.iter().collect();
        tags::supply(gateway, &all, &mut keys, &response).await?;
        response = call(gateway, client, reference, signature, permissions, &keys).await?;
    }
    let mut decided = Vec::new();
    for ((index, permission), decision) in (0..).zip(permissions).zip(response.decisions) {
        let effect = effect(&decision);
        let message = match effect {
            Effect::Error => {
                return Err(decision.error.as_ref().map_or_else(invalid_response, undecided));
            }
            Effect::NoSuchResource => {
                let message = "Another request is changing a policy. Please try again.";
                return Err(Error::new(ErrorKind::Unavailable, message));
            }
            _ => decision.message,
        };
        decided.push(ActorDecision {
            record: to_record(permission, effect, true, decision.statements),
            message,
            is_unknown: response.missing_keys.iter().any(|keys| keys.permission == index),
        });
    }
    Ok(decided)
}

async fn call(
    gateway: &Gateway,
    client: &pb::ClientRequest,
    reference: Option<&Reference>,
    signature: Option<&Signature>,
    permissions: &[Permission],
    keys: &[PermissionKeys],
) -> Result<pb::AuthorizeSignedRequestResponse, Error> {
    let actor = reference.map(|reference| pb::Actor {
        service: reference.service.clone(),
        source_arn: reference.source.clone(),
        source_account: reference.account.clone(),
        role: reference.role.clone().unwrap_or_default(),
        session_name: reference.session_name(),
    });
    let to_wire = |(permission, keys)| pb::Permission {
        actor: actor.clone(),
        ..to_wire_permission(permission, PermissionKeys::clone(keys), true)
    };
    let permissions = permissions.iter().zip(keys).map(to_wire).collect();
    let request = pb::AuthorizeSignedRequestRequest {
        client_request: Some(client.clone()),
        ..new_request(gateway, signature, permissions)
    };
    follow_up(gateway, signature, &request).await
}
