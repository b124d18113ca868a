//! The policy simulator, and the listing of the condition keys that policies use.

use std::collections::BTreeMap;

use tidegate_aws_protocol::{Code, Fields, Value};
use tidegate_base::{AccountId, Arn, UnixMillis};
use tidegate_model::{AccountState, EntityKind};
use tidegate_policy::{
    Budget, PolicySet, WorkLimit, global_keys,
    simulate::{
        self, ContextEntry, SimulationError, SimulationRequest, SimulationResponse,
        SimulationSource, context_keys, principal_context_keys,
    },
};
use tidegate_service::{Caller, View, default_context_keys, guardrails, quarantine_deny_policy};

use crate::{
    context::{Context, ResourceRef},
    decide::QUEUED_STEPS,
    error::ApiError,
    ops::iam::support::{name_in, no_such},
};

/// The member that names the simulated entity, which the engine takes separately.
const SOURCE: &str = "PolicySourceArn";
/// The name of the session in which a role's policies are simulated.
const SESSION: &str = "simulation";

fn to_api_error(error: &SimulationError) -> ApiError {
    let code = match error.code() {
        "PolicyEvaluation" => Code::PolicyEvaluation,
        _ => Code::InvalidInput,
    };
    match error {
        SimulationError::InvalidPolicy { parameter, source }
        | SimulationError::Malformed { parameter, source } => {
            let hint = format!("{} in `{parameter}`", source.hint());
            ApiError::new(code, source.aws_message()).with_hint(hint)
        }
        _ => ApiError::new(code, error.to_string()),
    }
}

fn request(input: &Fields) -> Result<SimulationRequest, ApiError> {
    let mut json = input.to_json();
    if let Some(members) = json.as_object_mut() {
        members.remove(SOURCE);
    }
    serde_json::from_value(json).map_err(|e| ApiError::new(Code::InvalidInput, e.to_string()))
}

/// Adds the global condition keys that the request does not set, because services treat the results
/// as decisions.
fn add_global_keys(caller: &Caller, now: UnixMillis, request: &mut SimulationRequest) {
    let mut defaults = default_context_keys(now);
    if let Some(organization) = caller.membership.as_ref().map(|member| &member.organization) {
        defaults.insert(global_keys::PRINCIPAL_ORG_ID, organization.id());
        defaults.insert(global_keys::PRINCIPAL_ORG_PATHS, organization.paths().to_vec());
    }
    let is_set = |entries: &[ContextEntry], key: &str| {
        entries.iter().any(|entry| entry.context_key_name.eq_ignore_ascii_case(key))
    };
    for (key, value) in defaults.iter() {
        if !is_set(&request.context_entries, key) {
            request.context_entries.push(ContextEntry {
                context_key_name: key.to_owned(),
                context_key_values: value.as_slice().to_vec(),
                context_key_type: key.ends_with("paths").then(|| "stringList".to_owned()),
            });
        }
    }
}

/// Runs a simulation under a work limit that also ends it if the client disconnects.
fn run(
    cx: &Context,
    simulation: impl FnOnce(Budget<'_>) -> Result<SimulationResponse, SimulationError>,
) -> Result<Fields, ApiError> {
    let is_cancelled = || cx.is_cancelled();
    let limit = WorkLimit::cancellable(QUEUED_STEPS, &is_cancelled);
    let result = simulation(limit.budget()).map_err(|error| to_api_error(&error))?;
    Ok(Fields::from_json(&serde_json::to_value(result).map_err(ApiError::internal)?))
}

/// Returns the policies of the entity with exactly this ARN. A quarantined entity is denied
/// everything.
fn source(
    cx: &Context,
    view: &View,
    account: &AccountState,
    arn: &str,
) -> Result<SimulationSource, ApiError> {
    let invalid = || ApiError::new(Code::InvalidInput, format!("Invalid Entity Arn: {arn}"));
    let parsed = Arn::parse(arn).map_err(|_| invalid())?;
    if parsed.account_id() != Some(account.id()) || parsed.service() != "iam" {
        return Err(invalid());
    }
    let (resource_type, path) = parsed.resource().split_once('/').ok_or_else(invalid)?;
    if !["user", "group", "role"].contains(&resource_type) {
        return Err(invalid());
    }
    let not_found = || no_such(resource_type, name_in(path));
    let (kind, name) = account.find_entity_by_arn(arn).ok_or_else(not_found)?;
    let resolved = match kind {
        EntityKind::User => account.resolve_user(name),
        EntityKind::Role => {
            account.role(name).and_then(|r| account.resolve_role_session(&r.value.id, SESSION))
        }
        EntityKind::Group => {
            let identity = account.group_policies(name).ok_or_else(not_found)?;
            let policies = PolicySet { identity, ..PolicySet::default() };
            return Ok(SimulationSource { principal: None, policies });
        }
    };
    let resolved = resolved.ok_or_else(not_found)?;
    let mut policies = resolved.policies.clone();
    let now = cx.now();
    policies.identity.extend(quarantine_deny_policy(view, account, &resolved, now));
    Ok(SimulationSource { principal: Some(resolved.principal.clone()), policies })
}

pub(crate) async fn custom(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    cx.read(ResourceRef::Account).await?;
    let request = request(input)?;
    run(cx, |budget| simulate::custom_within(&request, budget))
}

pub(crate) async fn principal(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let arn = input.required_text(SOURCE);
    let (view, account) = cx.read(ResourceRef::Arn(&arn)).await?;
    let source = source(cx, &view, &account, &arn)?;
    let mut request = request(input)?;
    let caller = cx.revalidate(&view)?;
    add_global_keys(&caller, cx.now(), &mut request);
    let owners: BTreeMap<_, _> = (request.resource_arns.iter().chain(&request.resource_owner))
        .filter_map(|text| AccountId::in_arn(text).or_else(|| text.parse().ok()))
        .filter_map(|owner| Some((owner, view.membership(owner)?)))
        .collect();
    let own = caller.membership.as_deref();
    let lookup = |owner: Option<AccountId>| {
        guardrails(own, owner.map_or(own, |id| owners.get(&id).map(|member| &**member)))
    };
    run(cx, |budget| simulate::principal_within(&request, &source, &lookup, budget))
}

fn keys(names: Vec<String>) -> Fields {
    Fields::new().with("ContextKeyNames", names.into_iter().collect::<Value>())
}

pub(crate) async fn custom_keys(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    cx.read(ResourceRef::Account).await?;
    let names = context_keys(&input.texts("PolicyInputList")).map_err(|e| to_api_error(&e))?;
    Ok(keys(names))
}

pub(crate) async fn principal_keys(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let arn = input.required_text(SOURCE);
    let (view, account) = cx.read(ResourceRef::Arn(&arn)).await?;
    let source = source(cx, &view, &account, &arn)?;
    let names = principal_context_keys(&source, &input.texts("PolicyInputList"));
    Ok(keys(names.map_err(|e| to_api_error(&e))?))
}
