//! `tidegate policy simulate` and `context-keys`: the AWS policy simulator, run on local files.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use serde_json::json;
use tidegate_base::text::escape;
use tidegate_policy::{
    Action, Value,
    catalog::{self, ServiceDefinitions},
    global_keys,
    simulate::{
        self, BoundaryDetail, ContextEntry, EvalDecision, EvaluationResult, MatchedStatement,
        SimulationRequest, SimulationResponse, SimulationSource,
    },
};
use tidegate_policy_analysis::cases;

use super::{account::check_owner, files, scenario::ScenarioArgs};
use crate::{
    commands::{
        BoxError, human,
        output::{OutputFormat, notice, print_result},
        report::{decision_exit_code, usage_error},
    },
    files::read_input,
};

/// Arguments that `--input` replaces.
const CONFLICTS_WITH_INPUT: [&str; 20] = [
    "action",
    "resource",
    "principal",
    "principal_id",
    "session_issuer",
    "principal_org",
    "principal_tag",
    "session_key",
    "identity",
    "boundary",
    "session_policy",
    "resource_policy",
    "trust_policy",
    "scp",
    "rcp",
    "endpoint_policy",
    "resource_account",
    "resource_policy_must_allow",
    "resource_tag",
    "context",
];

/// Arguments of `tidegate policy simulate`.
#[derive(Debug, clap::Args)]
pub(crate) struct SimulateArgs {
    /// Action, such as `s3:GetObject` (repeatable)
    #[arg(long, required_unless_present = "input")]
    action: Vec<String>,
    /// Resource ARN (repeatable)
    #[arg(long, default_value = "*")]
    resource: Vec<String>,
    /// Read a `SimulateCustomPolicy` JSON request, or - for stdin
    ///
    /// The request includes its policies and replaces all other arguments.
    #[arg(long, value_name = "FILE", conflicts_with_all = CONFLICTS_WITH_INPUT)]
    input: Option<PathBuf>,
    #[command(flatten)]
    scenario: ScenarioArgs,
}

/// Arguments of `tidegate policy context-keys`.
#[derive(Debug, clap::Args)]
pub(crate) struct ContextKeysArgs {
    /// Policy files in JSON or YAML, or - for stdin
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
}

/// Runs the simulation. JSON output has the same format as the AWS response.
pub(crate) fn run(
    args: &SimulateArgs,
    services: &ServiceDefinitions,
    format: OutputFormat,
) -> Result<ExitCode, BoxError> {
    let response = match &args.input {
        Some(path) => simulate::custom(&read_request(path)?)?,
        None => simulate_args(args)?,
    };
    for result in &response.evaluation_results {
        if let Some(note) = unknown_action_warning(&result.eval_action_name, services) {
            notice!("{note}");
        }
    }
    print_result(format, &serde_json::to_value(&response)?, || to_table(&response))?;
    let allowed = |result: &EvaluationResult| result.eval_decision == EvalDecision::Allowed;
    Ok(decision_exit_code(response.evaluation_results.iter().all(allowed)))
}

fn read_request(path: &Path) -> Result<SimulationRequest, BoxError> {
    let text = read_input(path)?;
    let request = serde_json::from_str(&text);
    Ok(request.map_err(|e| {
        format!("`{}` is not a valid simulation request: {e}", files::display_name(path))
    })?)
}

/// Simulates the request given by the arguments and merges all result pages.
fn simulate_args(args: &SimulateArgs) -> Result<SimulationResponse, BoxError> {
    let scenario = args.scenario.to_scenario(&args.action, &args.resource)?;
    let situation = scenario.resolve(&files::load_named)?;
    if scenario.resource_policy_must_allow {
        return Err(usage_error("only `policy explain` supports --resource-policy-must-allow"));
    }
    for resource in &args.resource {
        check_owner(resource, situation.resource_account)?;
    }
    let tags = situation.resource_facts.iter().flat_map(|facts| &facts.tags);
    let tags = tags.map(|(key, value)| {
        (global_keys::tag_key(global_keys::RESOURCE_TAG, key), Value::from(&**value))
    });
    let context_keys = situation.context.iter().map(|(key, value)| (key.to_owned(), value.clone()));
    let mut request = SimulationRequest {
        action_names: args.action.clone(),
        resource_arns: args.resource.clone(),
        resource_owner: situation.resource_account.map(|account| account.to_string()),
        context_entries: context_keys.chain(tags).map(context_entry).collect(),
        ..SimulationRequest::default()
    };
    let source =
        SimulationSource { principal: Some(situation.principal), policies: situation.policies };
    let mut response = simulate::principal(&request, &source)?;
    while let Some(marker) = response.marker.take() {
        request.marker = Some(marker);
        let mut next = simulate::principal(&request, &source)?;
        response.evaluation_results.append(&mut next.evaluation_results);
        response.is_truncated = next.is_truncated;
        response.marker = next.marker;
    }
    Ok(response)
}

fn context_entry((context_key_name, value): (String, Value)) -> ContextEntry {
    let (key_type, context_key_values) = match value {
        Value::One(value) => ("string", vec![value]),
        Value::Many(values) => ("stringList", values),
    };
    ContextEntry {
        context_key_name,
        context_key_values,
        context_key_type: Some(key_type.to_owned()),
    }
}

/// Returns a warning if the catalog has the service but not the action, which is either a typo or
/// newer than the catalog.
fn unknown_action_warning(action: &str, services: &ServiceDefinitions) -> Option<String> {
    if let Some(definition) = services.service_of(action) {
        return (!services.has_action(action)).then(|| {
            format!("warning: the definition of `{}` has no action `{action}`", definition.prefix())
        });
    }
    let service = Action::parse(action).ok()?.service().to_owned();
    catalog::service(&service)?;
    catalog::action(action).is_none().then(|| {
        format!("warning: the AWS service reference lists no action `{action}` for `{service}`")
    })
}

/// Renders one row per action and resource.
fn to_table(response: &SimulationResponse) -> String {
    let mut table =
        human::new_table(&["action", "resource", "decision", "decided by", "missing keys"]);
    for result in &response.evaluation_results {
        let organizations = result.organizations_decision_detail;
        let is_denied_by_org = organizations.is_some_and(|detail| !detail.allowed_by_organizations);
        let mut row = |resource: &str, decision: EvalDecision, matched, boundary, missing: &[_]| {
            table.add_row([
                result.eval_action_name.clone(),
                resource.to_owned(),
                decision.as_str().to_owned(),
                decided_by(decision, matched, boundary, is_denied_by_org),
                missing.join(", "),
            ]);
        };
        if result.resource_specific_results.is_empty() {
            row(
                &result.eval_resource_name,
                result.eval_decision,
                &result.matched_statements,
                result.permissions_boundary_decision_detail,
                &result.missing_context_values,
            );
        }
        for resource_result in &result.resource_specific_results {
            row(
                &resource_result.eval_resource_name,
                resource_result.eval_resource_decision,
                &resource_result.matched_statements,
                resource_result.permissions_boundary_decision_detail,
                &resource_result.missing_context_values,
            );
        }
    }
    human::render_table(&table)
}

/// Describes the matching statements, or the reason for an implicit deny.
fn decided_by(
    decision: EvalDecision,
    matched: &[MatchedStatement],
    boundary: Option<BoundaryDetail>,
    is_denied_by_org: bool,
) -> String {
    if decision == EvalDecision::ImplicitDeny {
        let is_denied_by_boundary =
            boundary.is_some_and(|detail| !detail.allowed_by_permissions_boundary);
        return match (matched.is_empty(), is_denied_by_org, is_denied_by_boundary) {
            (true, ..) => "no statement allows it",
            (false, true, _) => "the organization does not allow it",
            (false, false, true) => "the permissions boundary does not allow it",
            (false, false, false) => "another required policy does not allow it",
        }
        .to_owned();
    }
    let location = |found: &MatchedStatement| {
        let position = found.start_position;
        format!("{} (line {}, column {})", found.source_policy_id, position.line, position.column)
    };
    matched.iter().map(location).collect::<Vec<_>>().join(", ")
}

/// Prints the condition keys that the policies use.
pub(crate) fn context_keys(
    args: &ContextKeysArgs,
    format: OutputFormat,
) -> Result<ExitCode, BoxError> {
    let mut all: Vec<String> = Vec::new();
    for path in &args.files {
        let name = files::display_name(path);
        let text = cases::policy_text(&read_input(path)?).map_err(|e| format!("`{name}`: {e}"))?;
        // Process files one at a time so that errors can name the file.
        for key in simulate::context_keys(&[text]).map_err(|e| format!("`{name}`: {e}"))? {
            if !all.iter().any(|known| known.eq_ignore_ascii_case(&key)) {
                all.push(key);
            }
        }
    }
    print_result(format, &json!({ "ContextKeyNames": all }), || {
        all.iter().fold(String::new(), |text, key| text + &escape(key) + "\n")
    })?;
    Ok(ExitCode::SUCCESS)
}
