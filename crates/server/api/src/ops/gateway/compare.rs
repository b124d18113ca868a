//! Compares a gateway's checks of a client's request with a [`History`].

use std::sync::Arc;

use tidegate_gateway_protocol::s3::Operation;
use tidegate_proto::{
    decision::v1::{DecisionError, Effect},
    gateway::v1::{AuthorizeSignedRequestRequest, AuthorizeSignedRequestResponse, Permission},
};
use tidegate_service::View;

use super::decide_signed_request;
use crate::{
    consistency::Consistency,
    context::ClusterContext,
    error::ApiError,
    history::{Answer, Call, History},
};

/// Returns the view to decide `input` on, unless that is the current one.
pub(super) async fn select_view(
    cx: &ClusterContext,
    history: &History,
    input: &AuthorizeSignedRequestRequest,
) -> Option<Arc<View>> {
    // Without a request ID, the gateway asks for itself.
    let client = input.client_request.as_ref().filter(|client| !client.request_id.is_empty())?;
    let current = cx.current_view().ok().filter(|view| !history.is_idle(view))?;
    let response = probe(cx, &current, input).await.ok()?;
    let has_actor = input.permissions.iter().any(|permission| permission.actor.is_some());
    // The gateway makes another call if it lacks condition keys, or has only authenticated so far.
    let is_repeated = (input.provisional || has_actor) && !response.missing_keys.is_empty();
    let is_preliminary = input.permissions.is_empty() && response.rejection.is_none();
    if is_repeated || is_preliminary {
        return None;
    }
    let operation = if has_actor {
        String::new()
    } else if client.operation.is_empty() {
        return None;
    } else {
        let service = input.credential.as_ref().map_or("s3", |credential| &credential.service);
        format!("{service}:{}", client.operation)
    };
    let request = Call {
        id: client.request_id.clone(),
        operation,
        principal: response.signer.as_ref().map_or_default(|signer| signer.arn.clone()),
        time: cx.real_now(),
        ..Call::default()
    };
    // The call's tokens are those of the gateway's own writes, and settle nothing for its client.
    let alternatives = history.alternatives(&current, &Consistency::Eventual, request.time);
    let mut results = Vec::new();
    for alternative in &alternatives {
        results.push(probe(cx, &alternative.view, input).await);
    }
    let mut selected = None;
    for part in parts(&client.operation, &input.permissions) {
        let mut call = request.clone();
        for permission in part.iter().filter_map(|index| input.permissions.get(*index)) {
            call.resources.push(permission.resource.clone());
            call.optional_action = (!is_required(permission)).then(|| permission.action.clone());
        }
        call.resources.dedup();
        let answers = results.iter().map(|result| match result {
            Ok(response) => answer(response, &part),
            Err(_) => Answer::of(result),
        });
        let view = history.select(call, answer(&response, &part), &alternatives, answers.collect());
        selected = selected.or(view);
    }
    selected
}

/// Returns the sets of permissions, by index, that each decide a part of the client's response.
///
/// The required permissions decide whether a request fails. An optional one can still change the
/// response, as `s3:ListBucket` does for a missing key. `DeleteObjects` has a result for each key.
fn parts(operation: &str, permissions: &[Permission]) -> Vec<Vec<usize>> {
    let mut required = Vec::new();
    let mut separate = Vec::new();
    for (index, permission) in permissions.iter().enumerate() {
        if is_required(permission) {
            required.push(index);
        }
        if !is_required(permission) || operation == Operation::DeleteObjects.name() {
            separate.push(vec![index]);
        }
    }
    core::iter::once(required).chain(separate).collect()
}

async fn probe(
    cx: &ClusterContext,
    view: &Arc<View>,
    input: &AuthorizeSignedRequestRequest,
) -> Result<AuthorizeSignedRequestResponse, ApiError> {
    let cx = cx.with_view(Arc::clone(view))?.into_probe();
    Box::pin(decide_signed_request(&cx, input.clone())).await
}

fn is_required(permission: &Permission) -> bool {
    !permission.optional || permission.actor.is_some()
}

/// Returns the rejection of the client, or else the first permission of `part` that is not allowed.
fn answer(response: &AuthorizeSignedRequestResponse, part: &[usize]) -> Answer {
    let failure = |error: &DecisionError| {
        Answer::error(error.reason().as_str_name().replace("ERROR_REASON_", ""), &error.message)
    };
    if let Some(rejection) = &response.rejection {
        return failure(rejection);
    }
    for decision in part.iter().filter_map(|index| response.decisions.get(*index)) {
        if let Some(error) = &decision.error {
            return failure(error);
        }
        if decision.effect() != Effect::Allow {
            return Answer::error("AccessDenied", &decision.message);
        }
    }
    Answer::default()
}
