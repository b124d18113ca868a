//! `FindEscalationPaths`: searches the caller's account for privilege escalation paths.

mod administrators;

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use tidegate_account_analysis::snapshot_account;
use tidegate_base::AccountId;
use tidegate_escalation_replay::{Outcome, Replay, Sandbox};
use tidegate_model::registered_resource::ResourceArn;
use tidegate_policy::catalog::Catalog;
use tidegate_policy_analysis::{
    NameValidator,
    escalation::{Goal, Options, Report, search},
};
use tidegate_proto::iam::v1 as pb;
use tidegate_service::{Reason, ServiceError, View};

pub(crate) use self::administrators::find_administrators;
use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    limits::streams::with_permit,
    ops::wire::{self, MessageStream},
};

/// The search reports the remaining principals as unknown after this long. Replaying may take half
/// as long again.
const SEARCH_TIME_MAX: Duration = Duration::from_mins(1);
/// Maximum length of the action, the resource and each principal.
const PARAMETER_BYTES_MAX: usize = 2_048;
/// Maximum size of each field of a response message. gRPC clients accept 4 MiB by default.
const CHUNK_BYTES: usize = 256 << 10;
/// A result of more than this size holds a permit until the client has read it.
const LARGE_RESULT_BYTES: usize = 1 << 20;

pub(crate) async fn find_paths(
    cx: &Context,
    request: pb::FindEscalationPathsRequest,
) -> Result<MessageStream<pb::FindEscalationPathsResponse>, ApiError> {
    let action = "iam:GetAccountAuthorizationDetails";
    let (view, account) = cx.read_as(cx.caller()?, action, ResourceRef::Account).await?;
    let catalog = Catalog::new(account.service_definitions());
    let names = NameValidator::new(&catalog, cx.config().allow_unknown_actions);
    let goal = parse_goal(&request, names)?;
    let options = Options {
        principals: request.principals.into_iter().collect(),
        include_surface: request.include_ways,
        hide_guardrails: !cx.revalidate(&view)?.can_read_guardrails(&view),
        ..Options::new(goal, cx.now())
    };
    let started = cx.monotonic();
    let limit = SEARCH_TIME_MAX.min(cx.remaining_for_work() / 2);
    let is_within = |limit: Duration| !cx.is_cancelled() && cx.monotonic() < started + limit;
    let input = snapshot_account(&view, &account, options.now)
        .map_err(|error| ServiceError::new(Reason::LimitExceeded, error.to_string()))?;
    let report = search(&input.into(), &options, &|| is_within(limit));
    if let Some(missing) = options.principals.iter().find(|arn| report.finding(arn).is_none()) {
        return Err(wire::no_such("principal", missing));
    }
    let verification = if request.verify {
        to_json(&verify(&view, account.id(), &report, &options, &|| is_within(limit * 3 / 2)))?
    } else {
        Bytes::new()
    };
    let mut metadata = wire::read_metadata(cx)?;
    let json = to_json(&report)?;
    let bytes = json.len() + verification.len();
    let messages = split(json, verification).map(move |message| {
        Ok(pb::FindEscalationPathsResponse { consistency_metadata: metadata.take(), ..message })
    });
    if bytes <= LARGE_RESULT_BYTES {
        return Ok(stream::iter(messages).boxed());
    }
    let permit = cx.limits().large_results.try_acquire(cx.tenancy(account.id()));
    let permit = permit.ok_or_else(|| {
        ServiceError::new(Reason::Overloaded, "too many large results are waiting to be read")
    })?;
    Ok(with_permit(stream::iter(messages).boxed(), permit))
}

fn parse_goal(
    request: &pb::FindEscalationPathsRequest,
    names: NameValidator<'_>,
) -> Result<Goal, ApiError> {
    let pb::FindEscalationPathsRequest { action, resource, principals, .. } = request;
    if principals.iter().chain([action, resource]).any(|text| text.len() > PARAMETER_BYTES_MAX) {
        return Err(ApiError::invalid(format!(
            "an action, resource or principal can have at most {PARAMETER_BYTES_MAX} bytes"
        )));
    }
    if action.is_empty() && resource.is_empty() {
        return Ok(Goal::Administrator);
    }
    let resource = if resource.is_empty() { "*" } else { resource };
    names.access(&[action.as_str()], &[resource]).map_err(|e| ApiError::invalid(e.to_string()))?;
    Ok(Goal::Access { action: action.clone(), resource: resource.to_owned() })
}

/// Replays each path, and returns the results by starting principal.
fn verify(
    view: &View,
    account: AccountId,
    report: &Report,
    options: &Options,
    should_continue: &dyn Fn() -> bool,
) -> BTreeMap<String, Replay> {
    let sandbox = Sandbox::from_view(view, options.now);
    let outcomes = report.findings.iter().flat_map(|finding| {
        [(finding, Some(&finding.outcome), ""), (finding, finding.beyond.as_ref(), " beyond")]
    });
    let replays = outcomes.filter_map(|(finding, outcome, suffix)| {
        let path = outcome?.path()?;
        let mut replay = if should_continue() {
            sandbox.replay(&finding.principal, path, options)
        } else {
            let goal = Outcome::NotReplayed("the time limit was reached".to_owned());
            Replay { steps: vec![goal.clone(); path.steps.len()], goal }
        };
        // The result would reveal the owner's policies, without a request in its audit log.
        if owner(view, &path.end.resource).is_some_and(|owner| owner != account) {
            replay.goal = Outcome::NotReplayed("another account owns the resource".to_owned());
        }
        Some((finding.principal.clone() + suffix, replay))
    });
    replays.collect()
}

fn owner(view: &View, resource: &str) -> Option<AccountId> {
    AccountId::in_arn(resource).or_else(|| {
        let container = ResourceArn::containing(resource)?;
        Some(view.directory.registered_resource(container.as_str())?.owner())
    })
}

fn to_json(value: &impl serde::Serialize) -> Result<Bytes, ApiError> {
    serde_json::to_vec(value).map(Bytes::from).map_err(ApiError::internal)
}

/// Splits a result into messages.
fn split(
    mut report: Bytes,
    mut verification: Bytes,
) -> impl Iterator<Item = pb::FindEscalationPathsResponse> {
    let count = report.len().max(verification.len()).div_ceil(CHUNK_BYTES);
    let take = |rest: &mut Bytes| rest.split_to(rest.len().min(CHUNK_BYTES));
    (0..count).map(move |_| pb::FindEscalationPathsResponse {
        report: take(&mut report),
        verification: take(&mut verification),
        consistency_metadata: None,
    })
}
