//! Metrics and opt-in audit records for decisions.

use std::time::Duration;

use serde_json::{Map, Value, json};
use tidegate_audit::{Event, truncate_text};
use tidegate_base::UnixMillis;
use tidegate_cluster::{Cluster, ClusterHandle, config::audit as config};
use tidegate_net::{platform::random_id, telemetry::metrics::EffectLabel};
use tidegate_policy::{
    Decision, Effect, SessionContext, global_keys, plan::Filter, wildcard_matches,
};
use tidegate_service::{
    AuthorizationResponse, Caller, PermissionCheck, Plan, ServiceError, open_caller_token,
};

use super::AuthorizationRequest;
use crate::{audit::facts, consistency::ConsistencyMetadata, state::Api};

/// Counts a decision by its effect.
pub(super) fn count(cluster: &Cluster, decision: &Decision) {
    count_effect(cluster, decision.effect, 1);
}

fn count_effect(cluster: &ClusterHandle, effect: Effect, count: usize) {
    let effect = match effect {
        Effect::Allow => "allow",
        Effect::ImplicitDeny => "implicit_deny",
        Effect::ExplicitDeny => "explicit_deny",
    };
    cluster.metrics.decision_histogram.get_or_create(&EffectLabel { effect }).inc_by(count as u64);
}

/// Updates the metrics and last-used data for decisions that together took `elapsed`.
pub(super) fn batch<'a>(
    api: &Api,
    decided: &(impl Iterator<Item = (&'a AuthorizationRequest, &'a AuthorizationResponse)> + Clone),
    elapsed: Duration,
    now: UnixMillis,
) {
    let mut total = 0;
    for effect in [Effect::Allow, Effect::ImplicitDeny, Effect::ExplicitDeny] {
        let count = decided.clone().filter(|(_, found)| found.decision.effect == effect).count();
        if count > 0 {
            count_effect(&api.cluster, effect, count);
            total += count;
        }
    }
    if let Some(mean) = u32::try_from(total).ok().and_then(|total| elapsed.checked_div(total)) {
        api.cluster.metrics.decision_duration.observe(mean.as_secs_f64());
    }
    let uses = decided.clone().filter_map(|(request, outcome)| {
        // Anyone can present a rejected token, which is no use of the role.
        let is_rejected = outcome.is_vetoed && request.has_web_identity();
        let (service, _) = request.action.split_once(':').filter(|_| !is_rejected)?;
        Some((&outcome.subject.principal, service))
    });
    api.usage.record_decisions(uses, now);
}

/// Returns true if the setting `audit.decisions` selects a decision on `resource`.
pub(super) fn is_selected(cluster: &ClusterHandle, decision: &Decision, resource: &str) -> bool {
    let effect = if decision.is_allowed() { config::Effect::Allow } else { config::Effect::Deny };
    cluster.config.audit.decisions.iter().any(|filter| {
        filter.effect.is_none_or(|selected| selected == effect)
            && wildcard_matches(&filter.resource, resource)
    })
}

/// Adds the subject and the supplied resource details. A token is a credential and attribute values
/// are personal data, so only the verified subject and the attribute keys are recorded.
fn describe(
    members: &mut Map<String, Value>,
    request: &AuthorizationRequest,
    outcome: &AuthorizationResponse,
) {
    let session = outcome.subject.principal.session.as_deref();
    let session_key = |key| {
        let value = session.and_then(|session| session.get(key)?.as_slice().first());
        value.map_or("", String::as_str)
    };
    for (name, text) in [
        ("subject", session_key(SessionContext::SUBJECT_KEY)),
        ("provider", session_key(global_keys::FEDERATED_PROVIDER)),
        ("resourceOwner", request.resource_owner.as_str()),
        ("resourcePolicy", request.resource_policy.as_str()),
    ] {
        if !text.is_empty() {
            members.insert(name.to_owned(), truncate_text(text).into());
        }
    }
    if let Some(subject) = request.subject.as_ref().filter(|s| !s.attributes.is_empty()) {
        let keys = subject.attributes.iter().map(|(key, _)| key.as_str());
        members.insert("tagKeys".to_owned(), keys.collect());
    }
}

/// Records a decision as a data event, if the setting `audit.decisions` selects it.
///
/// # Errors
/// The decision allows the request but cannot be recorded, so the caller must not get it.
pub(super) fn audit(
    api: &Api,
    caller: &Caller,
    request: &AuthorizationRequest,
    outcome: &AuthorizationResponse,
    metadata: &ConsistencyMetadata,
) -> Result<(), ServiceError> {
    let (cluster, is_allowed) = (&api.cluster, outcome.decision.is_allowed());
    if !is_selected(cluster, &outcome.decision, &request.resource) {
        return Ok(());
    }
    let mut event = data_event(api, "Authorize", caller, request, outcome, metadata);
    let (action, decision) = (truncate_text(&request.action), outcome.decision.clone());
    facts::add_check(
        &mut event,
        &PermissionCheck { action, resource: request.resource.clone(), decision },
    );
    if !is_allowed {
        event.fail("AccessDenied", outcome.message.as_deref().unwrap_or_default());
    }
    append(api, &event, is_allowed)
}

/// Queues the data event of an authenticated caller. One that grants nothing never fails.
pub(super) fn append(api: &Api, event: &Event, grants_access: bool) -> Result<(), ServiceError> {
    if grants_access {
        return api.audit_log.append_decision(event);
    }
    api.audit_log.append_denial(event);
    Ok(())
}

/// Counts a plan, and records it as a data event if the setting `audit.decisions` could select a
/// decision on any resource under the plan's prefix. Fails like [`audit`].
pub(super) fn plan(
    api: &Api,
    caller: &Caller,
    request: &AuthorizationRequest,
    plan: &Plan,
    metadata: &ConsistencyMetadata,
) -> Result<(), ServiceError> {
    let cluster = &api.cluster;
    cluster.metrics.decision_histogram.get_or_create(&EffectLabel { effect: "plan" }).inc();
    let (kind, only_effect) = match plan.filter {
        Filter::Constant(true) => ("always", Some(config::Effect::Allow)),
        Filter::Constant(false) => ("never", Some(config::Effect::Deny)),
        _ => ("conditional", None),
    };
    let is_selected = cluster.config.audit.decisions.iter().any(|filter| {
        filter.effect.zip(only_effect).is_none_or(|(selected, effect)| selected == effect)
            && can_match_prefix(&filter.resource, &request.resource)
    });
    if is_selected {
        let mut event = data_event(api, "PlanResources", caller, request, &plan.outcome, metadata);
        event.set_fact("plan", kind);
        append(api, &event, only_effect != Some(config::Effect::Deny))?;
    }
    Ok(())
}

/// Returns true if `pattern` matches some text that starts with `prefix`.
fn can_match_prefix(pattern: &str, prefix: &str) -> bool {
    let mut starts = (0..=pattern.len()).filter_map(|end| pattern.get(..end));
    starts.any(|start| wildcard_matches(start, prefix))
}

/// Returns the event for a request, without its result.
fn data_event(
    api: &Api,
    name: &str,
    caller: &Caller,
    request: &AuthorizationRequest,
    outcome: &AuthorizationResponse,
    metadata: &ConsistencyMetadata,
) -> Event {
    let cluster = &api.cluster;
    let context = |key| {
        let value = caller.context.get(key).and_then(|value| value.as_slice().first());
        value.map_or_default(|text| truncate_text(text))
    };
    // A caller token lets its holder query the session, so only its access key ID is recorded.
    let principal = open_caller_token(&request.principal, cluster.cluster_key())
        .map_or_else(|| truncate_text(&request.principal), |session| session.access_key);
    let (action, resource) = (truncate_text(&request.action), truncate_text(&request.resource));
    let mut parameters = json!({ "principal": principal, "action": action, "resource": resource });
    if let Some(members) = parameters.as_object_mut() {
        describe(members, request, outcome);
    }
    let mut event = Event {
        id: random_id(cluster.platform.as_ref()).to_vec().into(),
        time: api.audit_log.now(),
        account: caller.account.as_u64(),
        service: "tidegate".to_owned(),
        name: name.to_owned(),
        region: cluster.region.to_string(),
        identity: facts::identity(caller),
        address: context(global_keys::SOURCE_IP),
        user_agent: context(global_keys::USER_AGENT),
        request: parameters.to_string(),
        read_only: true,
        is_data: true,
        ..Event::default()
    };
    event.add_resource(&request.resource);
    event.add_resource(&principal);
    event.set_fact("decisionId", &metadata.decision_id);
    event.set_fact("token", &metadata.token);
    event
}
