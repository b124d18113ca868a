//! Decides an upload again before its end reaches the upstream.

use tidegate_base::UnixMillis;
use tidegate_gateway_protocol::{Error, ErrorKind, access_log::Effect, signature::Signature};
use tidegate_proto::gateway::v1 as pb;

use super::{
    client_request, effect, follow_up, invalid_response, new_request, to_wire_credential, undecided,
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
    let permissions = cx.upload_permissions.clone().ok_or_else(invalid_response)?;
    let request = pb::AuthorizeSignedRequestRequest {
        credential: credential.as_ref().map(to_wire_credential),
        client_request: Some(client_request(cx)),
        in_progress: true,
        ..new_request(gateway, signature, permissions)
    };
    let response = follow_up(gateway, signature, &request).await?;
    if response.signer.is_some() != signature.is_some() {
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
