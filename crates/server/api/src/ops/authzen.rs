//! The `AuthZEN` operations: converts between `tidegate_authzen` and [`crate::decide`].

use tidegate_authzen::{Evaluation, Principal};
use tidegate_service::ServiceError;

use crate::{
    context::ClusterContext,
    decide::{AuthorizationRequest, Decisions, ExternalSubject},
};

/// Decides the valid evaluations on one view. The invalid ones keep their errors and positions.
///
/// # Errors
/// Those of [`Api::decide`](crate::Api::decide).
pub async fn evaluate(
    cx: &ClusterContext,
    evaluations: Vec<Result<Evaluation, ServiceError>>,
) -> Result<Decisions, ServiceError> {
    let (api, mut caller) = (cx.api()?, cx.caller()?.clone());
    let (mut principals, mut requests, mut errors) = (Vec::new(), Vec::new(), Vec::new());
    for (index, evaluation) in evaluations.into_iter().enumerate() {
        match evaluation.map(to_request) {
            Ok((principal, request)) => {
                principals.push(principal);
                requests.push(request);
            }
            Err(error) => errors.push((index, error)),
        }
    }
    let consistency = cx.consistency_with_tokens(cx.options().consistency);
    let view = api.decision_view(&caller, &requests, &consistency, cx.remaining()).await?;
    // Names are resolved in the view that decides, so that they are as recent as the policies.
    let account = view.account(caller.account)?;
    for (request, principal) in requests.iter_mut().zip(principals) {
        request.principal = principal.resolve(account);
    }
    let mut decisions = api.decide_in(&mut caller, view, requests).await?;
    for (index, error) in errors {
        decisions.results.insert(index, Err(error));
    }
    Ok(decisions)
}

/// Returns the principal, and the request without it.
fn to_request(evaluation: Evaluation) -> (Principal, AuthorizationRequest) {
    let Evaluation { principal, subject_id, attributes, action, resource, context } = evaluation;
    let subject = (subject_id.is_some() || !attributes.is_empty())
        .then(|| ExternalSubject { id: subject_id.unwrap_or_default(), attributes });
    (principal, AuthorizationRequest { action, resource, context, subject, ..Default::default() })
}
