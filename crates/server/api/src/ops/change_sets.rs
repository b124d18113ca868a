//! `ApplyChangeSet`, which applies several writes to the caller's account, all or nothing.

mod steps;

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use serde_json::{Map, Value};
use tidegate_audit::redaction::{Redactor, member_name};
use tidegate_model::{CHANGE_SET_BYTES_MAX, CHANGE_SET_STEPS_MAX, command::Precondition};
use tidegate_proto::change::v1 as pb;
use tidegate_replica::sha256;
use tidegate_service::{Reason, ServiceError};

use self::steps::StepCall;
pub(crate) use self::steps::{StepKind, StepRoute};
use super::wire;
use crate::{
    context::{ChangeSetInput, Context, STEP_DETAIL, StepHandler},
    error::ApiError,
    operation::Flag,
};

/// The input member that can be guessed from a hash of the request.
const PASSWORD: &str = "Password";
/// Maximum length of a precondition's ARN, as in IAM.
const ARN_BYTES_MAX: usize = 2_048;

/// Handles the request. `find` returns the route of an operation by its name.
pub(crate) async fn apply(
    cx: &Context,
    request: pb::ApplyChangeSetRequest,
    find: fn(&str) -> Option<StepRoute>,
) -> Result<pb::ApplyChangeSetResponse, ApiError> {
    let bytes = request.encoded_len();
    check_size(&request, bytes)?;
    let caller = cx.caller()?;
    // A voter's view is recent enough to build the steps on.
    cx.forward_unless_voter(caller.group)?;
    let weight = request.steps.len().max(request.preconditions.len());
    let room = cx.limits().change_sets.acquire(cx.tenancy(caller.account), weight, bytes);
    let permit = tokio::time::timeout(cx.remaining(), room).await.ok().flatten();
    let _permit = permit.ok_or_else(ApiError::throttled)?;

    let is_dry_run = request.dry_run;
    let mut outputs = Box::pin(cx.commit_change_set(to_input(request, find)?)).await?;
    if is_dry_run {
        for output in &mut outputs {
            remove_secrets("", output);
        }
    }
    let results = outputs.iter().map(|output| pb::StepResult { output: output.to_string() });
    Ok(pb::ApplyChangeSetResponse {
        results: results.collect(),
        metadata: wire::last_write_metadata(cx)?,
    })
}

fn check_size(request: &pb::ApplyChangeSetRequest, bytes: usize) -> Result<(), ApiError> {
    let count = request.steps.len().max(request.preconditions.len());
    if count > CHANGE_SET_STEPS_MAX || bytes > CHANGE_SET_BYTES_MAX {
        let message = format!(
            "a change set can have at most {CHANGE_SET_STEPS_MAX} steps, as many preconditions, \
             and {} MiB; split it",
            CHANGE_SET_BYTES_MAX >> 20
        );
        return Err(ServiceError::new(Reason::TooLarge, message).into());
    }
    if request.steps.is_empty() {
        return Err(ApiError::invalid("a change set needs at least one step"));
    }
    let is_too_long = |precondition: &pb::Precondition| precondition.arn.len() > ARN_BYTES_MAX;
    if let Some(index) = request.preconditions.iter().position(is_too_long) {
        let message = format!("the ARN of a precondition exceeds {ARN_BYTES_MAX} bytes");
        return Err(ApiError::invalid(message).with_detail("precondition", &index.to_string()));
    }
    Ok(())
}

fn to_input(
    request: pb::ApplyChangeSetRequest,
    find: fn(&str) -> Option<StepRoute>,
) -> Result<ChangeSetInput, ApiError> {
    let request_hash = request_hash(&request);
    let mut steps: Vec<Arc<dyn StepHandler>> = Vec::with_capacity(request.steps.len());
    for (index, pb::Step { operation, parameters }) in request.steps.into_iter().enumerate() {
        let problem = match find(&operation) {
            Some(route) if route.operation.has(Flag::Step) => {
                steps.push(Arc::new(StepCall { route, parameters }));
                continue;
            }
            Some(_) => "cannot be part of a change set",
            None => "is unknown",
        };
        let message = format!("steps[{index}]: the operation `{operation:.64}` {problem}");
        return Err(ApiError::invalid(message).with_detail(STEP_DETAIL, &index.to_string()));
    }
    let preconditions = request.preconditions.into_iter();
    let preconditions =
        preconditions.map(|pb::Precondition { arn, revision }| Precondition { arn, revision });
    Ok(ChangeSetInput {
        steps,
        preconditions: preconditions.collect(),
        request_hash,
        is_dry_run: request.dry_run,
    })
}

/// Hashes the steps and preconditions. As for a single write, passwords do not count, because the
/// hash is stored in the Raft log.
fn request_hash(request: &pb::ApplyChangeSetRequest) -> Bytes {
    let mut request = request.clone();
    for step in request.steps.iter_mut().filter(|step| step.parameters.contains(PASSWORD)) {
        let mut object: Map<String, Value> =
            serde_json::from_str(&step.parameters).unwrap_or_default();
        object.remove(PASSWORD);
        step.parameters = Value::Object(object).to_string();
    }
    Bytes::copy_from_slice(&sha256(&request.encode_to_vec()))
}

/// Removes the text that the audit log would not record. Returns false if `value` itself, which is
/// the member `name`, must be removed.
fn remove_secrets(name: &str, value: &mut Value) -> bool {
    match value {
        Value::String(text) => {
            return Redactor::default().filter_text(&member_name(name), text).is_some();
        }
        Value::Array(items) => items.retain_mut(|item| remove_secrets(name, item)),
        Value::Object(members) => members.retain(|name, member| remove_secrets(name, member)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
    true
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_hash_ignores_only_passwords() {
        let hash = |user: &str, password: &str| {
            let parameters = json!({"UserName": user, "Password": password}).to_string();
            let steps = vec![pb::Step { operation: "CreateLoginProfile".to_owned(), parameters }];
            request_hash(&pb::ApplyChangeSetRequest { steps, ..Default::default() })
        };
        assert_eq!(hash("ada", "one"), hash("ada", "two"));
        assert_ne!(hash("ada", "one"), hash("bob", "one"));
    }

    #[test]
    fn a_dry_run_returns_no_secret() {
        let mut output = json!({
            "AccessKey": {"UserName": "ada", "SecretAccessKey": "s"},
            "Others": [{"ServicePassword": "s", "Base32StringSeed": "s", "QRCodePNG": "s"}],
            "instanceSecret": "s",
        });
        remove_secrets("", &mut output);
        assert_eq!(output, json!({"AccessKey": {"UserName": "ada"}, "Others": [{}]}));
    }
}
