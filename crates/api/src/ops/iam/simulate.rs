//! What policies would decide, and what they ask about: the simulator of the policy engine, under AWS's names.

use tidegate_aws_protocol::{AwsError, Code, Fields, Value};
use tidegate_model::{AccountState, EntityKind};
use tidegate_policy::{
    Arn, PolicySet,
    simulate::{
        self, ContextEntry, SimulationAnswer, SimulationError, SimulationRequest, SimulationSource,
        context_keys, principal_context_keys,
    },
};
use tidegate_service::{View, denial_of_contained, general_keys};

use crate::context::Subject;
use tidegate_frontend::aws::{
    call::{Call, no_such},
    response::{Outcome, internal},
};

/// The member that names whose policies are simulated, which the engine takes beside its request.
const SOURCE: &str = "PolicySourceArn";
/// The name of the session in which a role's policies are simulated.
const SESSION: &str = "simulation";

fn refused(error: &SimulationError) -> AwsError {
    let code = match error.code() {
        "PolicyEvaluation" => Code::PolicyEvaluation,
        _ => Code::InvalidInput,
    };
    AwsError::new(code, error.to_string())
}

fn request(call: &Call<'_>) -> Result<SimulationRequest, AwsError> {
    let mut json = call.input.to_json();
    if let Some(members) = json.as_object_mut() {
        members.remove(SOURCE);
    }
    serde_json::from_value(json).map_err(|e| AwsError::new(Code::InvalidInput, e.to_string()))
}

/// Adds what is known of every request of the account, where the call says nothing else: services take the answers for decisions.
fn add_known(call: &Call<'_>, request: &mut SimulationRequest) {
    let mut known = general_keys(call.cluster.platform.wall());
    if let Some(organization) = call.caller.organization.as_deref() {
        known.insert("aws:PrincipalOrgID", organization.id());
        known.insert("aws:PrincipalOrgPaths", organization.paths().to_vec());
    }
    let said = |entries: &[ContextEntry], key: &str| {
        entries.iter().any(|entry| entry.context_key_name.eq_ignore_ascii_case(key))
    };
    for (key, value) in known.iter() {
        if !said(&request.context_entries, key) {
            request.context_entries.push(ContextEntry {
                context_key_name: key.to_owned(),
                context_key_values: value.as_slice().to_vec(),
                context_key_type: key.ends_with("paths").then(|| "stringList".to_owned()),
            });
        }
    }
}

fn output(answer: &SimulationAnswer) -> Result<Fields, AwsError> {
    Ok(Fields::from_json(&serde_json::to_value(answer).map_err(|e| internal(&e))?))
}

/// The user, group or role with exactly this ARN, and its policies. Who is contained is denied everything.
fn source(
    call: &Call<'_>,
    view: &View,
    account: &AccountState,
    arn: &str,
) -> Result<SimulationSource, AwsError> {
    let invalid = || AwsError::new(Code::InvalidInput, format!("Invalid Entity Arn: {arn}"));
    let parsed = Arn::parse(arn).map_err(|_| invalid())?;
    if parsed.account_id() != Some(account.id()) || parsed.service() != "iam" {
        return Err(invalid());
    }
    let (word, path) = parsed.resource().split_once('/').ok_or_else(invalid)?;
    if !["user", "group", "role"].contains(&word) {
        return Err(invalid());
    }
    let missing = || no_such(word, path.rsplit('/').next().unwrap_or_default());
    let (kind, name) = account.named(arn).ok_or_else(missing)?;
    let resolved = match kind {
        EntityKind::User => account.user_resolved(name),
        EntityKind::Role => {
            account.role(name).and_then(|r| account.role_resolved(&r.value.id, SESSION))
        }
        EntityKind::Group => {
            let identity = account.group_policies(name).ok_or_else(missing)?;
            let policies = PolicySet { identity, ..PolicySet::default() };
            return Ok(SimulationSource { principal: None, policies });
        }
    };
    let resolved = resolved.ok_or_else(missing)?;
    let mut policies = resolved.policies.clone();
    let now = call.cluster.platform.wall();
    policies.identity.extend(denial_of_contained(view, account, &resolved, now));
    Ok(SimulationSource { principal: Some(resolved.principal.clone()), policies })
}

/// Simulates beside everybody else's calls: many actions on many resources take long. The account's turn
/// lasts until the simulation ends, also where the caller has hung up.
async fn apart(
    call: &Call<'_>,
    simulate: impl FnOnce() -> Result<SimulationAnswer, SimulationError> + Send + 'static,
) -> Result<SimulationAnswer, AwsError> {
    let turn = call.cluster.heavy.simulations.of(call.caller.account.as_u64()).await;
    let done = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        simulate()
    });
    let done = done.await.map_err(|e| internal(&e))?;
    done.map_err(|e| refused(&e))
}

pub(super) async fn custom(call: &Call<'_>) -> Outcome {
    let (seen, _) = call.read(Subject::Account).await?;
    let request = request(call)?;
    let answer = apart(call, move || simulate::custom(&request)).await?;
    call.seen(&seen, output(&answer)?)
}

pub(super) async fn principal(call: &Call<'_>) -> Outcome {
    let arn = call.text(SOURCE);
    let (seen, account) = call.read(Subject::Arn(&arn)).await?;
    let source = source(call, &seen, &account, &arn)?;
    let mut request = request(call)?;
    add_known(call, &mut request);
    let answer = apart(call, move || simulate::principal(&request, &source)).await?;
    call.seen(&seen, output(&answer)?)
}

fn keys(names: Vec<String>) -> Fields {
    Fields::new().with("ContextKeyNames", names.into_iter().collect::<Value>())
}

pub(super) async fn custom_keys(call: &Call<'_>) -> Outcome {
    let (seen, _) = call.read(Subject::Account).await?;
    let names = context_keys(&call.input.texts("PolicyInputList")).map_err(|e| refused(&e))?;
    call.seen(&seen, keys(names))
}

pub(super) async fn principal_keys(call: &Call<'_>) -> Outcome {
    let arn = call.text(SOURCE);
    let (seen, account) = call.read(Subject::Arn(&arn)).await?;
    let source = source(call, &seen, &account, &arn)?;
    let names = principal_context_keys(&source, &call.input.texts("PolicyInputList"));
    call.seen(&seen, keys(names.map_err(|e| refused(&e))?))
}
