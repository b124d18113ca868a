//! Decides an upload again before its end reaches the upstream.

use tidegate_base::UnixMillis;
use tidegate_gateway_protocol::{Error, ErrorKind, access_log::Effect, signature::Signature};
use tidegate_proto::gateway::v1 as pb;

use super::{
    client_request, consistency, effect, invalid_response, rejection, slow_down,
    to_wire_credential, to_wire_signed, undecided,
};
use crate::state::RequestContext;

/// The longest validity that a node accepts for a signature.
const VALIDITY_MILLIS: u64 = 7 * 24 * 60 * 60 * 1000;

/// Returns the required `permissions` that `response` allows.
pub(super) fn allowed(
    permissions: Vec<pb::Permission>,
    response: &pb::AuthorizeSignedRequestResponse,
) -> impl Iterator<Item = pb::Permission> {
    permissions.into_iter().zip(&response.decisions).filter_map(|(permission, decision)| {
        (!permission.optional && effect(decision) == Effect::Allow).then_some(permission)
    })
}

/// Checks that an upload's credentials are still valid, and that policies still allow it. The
/// signature had to be current only when the request started, and `s3:signatureAge` keeps the value
/// that it had then.
pub(crate) async fn reauthorize(
    cx: &RequestContext,
    signature: Option<&Signature>,
) -> Result<(), Error> {
    let gateway = &cx.gateway;
    let credential = signature.map(|signature| {
        let mut credential = signature.credential.clone();
        credential.expires_at = Some(UnixMillis(credential.signed_at.0 + VALIDITY_MILLIS));
        credential
    });
    let request = pb::AuthorizeSignedRequestRequest {
        credential: credential.as_ref().map(to_wire_credential),
        signed: signature.map(|signature| to_wire_signed(signature.signed.clone())),
        anonymous: signature.is_none(),
        permissions: cx.upload_permissions.clone().ok_or_else(invalid_response)?,
        client_request: Some(client_request(cx)),
        consistency: consistency(gateway),
        provisional: false,
        in_progress: true,
    };
    let response = gateway.nodes.decide(&request, request.credential.as_ref()).await;
    let response = response.map_err(|error| gateway.nodes.unavailable(&error))?;
    if let Some(error) = &response.rejection {
        return Err(credential.map_or_else(slow_down, |found| rejection(error, &found)));
    }
    if response.decisions.len() != request.permissions.len()
        || response.signer.is_some() != signature.is_some()
    {
        return Err(invalid_response());
    }
    let is_audit_only = gateway.config.audit_only && signature.is_some();
    response.decisions.iter().try_for_each(|decision| match effect(decision) {
        Effect::Allow => Ok(()),
        Effect::ImplicitDeny | Effect::ExplicitDeny
            if is_audit_only && decision.quarantine.is_none() =>
        {
            Ok(())
        }
        Effect::ImplicitDeny | Effect::ExplicitDeny | Effect::NoSuchResource => {
            let message = "Access Denied: the upload lost its permission while it was in progress";
            Err(Error::new(ErrorKind::AccessDenied, message))
        }
        Effect::Error => Err(decision.error.as_ref().map_or_else(invalid_response, undecided)),
    })
}
