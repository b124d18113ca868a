//! `tidegate cluster recover`: shows the recovery plan and its possible data loss, and executes it
//! with `--yes`.

use std::{
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use bytes::Bytes;
use clap::ArgMatches;
use prost::Message;
use prost_reflect::{DynamicMessage, Value as Field};
use serde_json::Value;
use tidegate_authn::{RECOVERY_PURPOSE, RecoveryKey};
use tidegate_proto::membership::v1::{
    GroupRecovery, PlannedGroup, RecoverClusterResponse, RecoveryPlan,
};

use super::{
    BoxError, GlobalOptions, call, connect,
    human::{new_table, render_table},
    output::{message_to_json, print, print_structured},
    report::UsageError,
    verbs::Verb,
};
use crate::profile;

/// How long nodes accept a signed recovery plan.
const SIGNATURE_VALIDITY: Duration = Duration::from_hours(1);

/// Returns `true` if `verb` is `cluster recover`.
pub(crate) fn handles(verb: &Verb) -> bool {
    verb.method.ends_with("/RecoverCluster")
}

fn format_value(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(all) => all.iter().map(format_value).collect::<Vec<_>>().join(" "),
        other => other.to_string(),
    }
}

/// Renders a recovery plan or result. The flag is `true` if the profile has a recovery key.
fn to_text(response: &Value, has_recovery_key: bool) -> String {
    let columns = ["group", "generation", "base", "seed", "source", "lost_voters"];
    let mut groups = new_table(&columns);
    let list =
        |name: &str| response.get(name).and_then(Value::as_array).cloned().unwrap_or_default();
    for group in list("groups") {
        groups.add_row(columns.map(|c| group.get(c).map(format_value).unwrap_or_default()));
    }
    let executed = response.get("executed").and_then(Value::as_bool).unwrap_or_default();
    let heading =
        if executed { "These Raft groups continue" } else { "These Raft groups would continue" };
    let mut text = format!("{heading} from their base position:\n{}", render_table(&groups));
    let lost: Vec<String> = list("lost").iter().map(|n| format!("n{}", format_value(n))).collect();
    if !lost.is_empty() {
        let evicted = if executed { "Evicted" } else { "To be evicted" };
        text.push_str(evicted);
        text.push_str(": ");
        text.push_str(&lost.join(" "));
        text.push('\n');
    }
    text += if executed { "Possible data loss:\n" } else { "Possible permanent data loss:\n" };
    for loss in list("losses") {
        text.push_str("- ");
        text.push_str(&format_value(&loss));
        text.push('\n');
    }
    if !executed {
        text += "Nothing was changed. First restart every node that you can, then rerun with --yes";
        let needs_key =
            response.get("requires_signed_plan").and_then(Value::as_bool).unwrap_or_default();
        text += if needs_key && !has_recovery_key { " and --recovery-key FILE.\n" } else { ".\n" };
    }
    text
}

pub(super) fn read_key(path: &Path) -> Result<RecoveryKey, BoxError> {
    let name = path.display();
    let text = fs::read_to_string(path).map_err(|e| format!("failed to read `{name}`: {e}"))?;
    RecoveryKey::from_pem(&text).map_err(|e| format!("invalid recovery key `{name}`: {e}").into())
}

/// Returns the voters listed in a request.
fn voters(request: &DynamicMessage) -> Vec<u64> {
    let voters = request.get_field_by_name("voters");
    let voters = voters.as_deref().and_then(Field::as_list).unwrap_or_default();
    voters.iter().filter_map(Field::as_u64).collect()
}

/// Encodes the admin command that executes `plan`, and returns it with its signature.
fn sign_plan(
    key: &RecoveryKey,
    plan: &RecoverClusterResponse,
    voters: Vec<u64>,
    now: SystemTime,
) -> (Bytes, Bytes) {
    let group = |g: &GroupRecovery| PlannedGroup {
        group: g.group,
        generation: g.generation,
        seeds: vec![g.seed, g.fallback_seed],
    };
    let until = (now + SIGNATURE_VALIDITY).duration_since(UNIX_EPOCH).unwrap_or_default();
    let command = RecoveryPlan {
        cluster_id: plan.cluster_id.clone(),
        voters,
        groups: plan.groups.iter().map(group).collect(),
        coordinator: plan.coordinator,
        not_after_ms: u64::try_from(until.as_millis()).unwrap_or_default(),
    };
    let command = command.encode_to_vec();
    let signature = key.sign(RECOVERY_PURPOSE, &[&command]);
    (command.into(), Bytes::copy_from_slice(&signature))
}

/// Plans or executes the recovery and prints the result.
pub(crate) async fn run(
    verb: &Verb,
    matches: &ArgMatches,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    if globals.dry_run && matches.get_flag("yes") {
        return Err(UsageError("--dry-run cannot be used with --yes".to_owned()).into());
    }
    let profile_key = profile::read(&globals.profile)?.recovery_key;
    let explicit_key = matches.get_one::<String>("recovery-key").map(PathBuf::from);
    let path = explicit_key.or_else(|| profile_key.clone()).filter(|_| matches.get_flag("yes"));
    let key = path.as_deref().map(read_key).transpose()?;
    let client = connect(globals).await?;
    // Without `--yes`, the request only returns a plan.
    let response = match key {
        None => call::execute(&client, verb, matches, globals).await?,
        Some(key) => {
            // Fetch the current plan and sign exactly that.
            let plan = call::execute_with(&client, verb, matches, globals, |request| {
                request.clear_field_by_name("execute");
            });
            let plan = RecoverClusterResponse::decode(plan.await?.encode_to_vec().as_slice())?;
            let executed = call::execute_with(&client, verb, matches, globals, |request| {
                let (command, signature) =
                    sign_plan(&key, &plan, voters(request), SystemTime::now());
                request.set_field_by_name("plan", Field::Bytes(command));
                request.set_field_by_name("plan_signature", Field::Bytes(signature));
            });
            executed.await?
        }
    };
    let response = message_to_json(&response)?;
    if !print_structured(globals.output, &response)? {
        print(&to_text(&response, profile_key.is_some()))?;
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_possible_losses_before_and_after_recovery() {
        let mut response = serde_json::json!({
            "groups": [{
                "group": 1, "generation": 0, "base": 40, "seed": 3, "source": "log",
                "lost_voters": [1, 2],
            }],
            "lost": [1, 2], "losses": ["recent writes"], "executed": false,
        });
        let text = to_text(&response, false);
        for part in
            ["would continue", "To be evicted: n1 n2", "- recent writes", "Nothing was changed"]
        {
            assert!(text.contains(part), "{part} in {text}");
        }
        assert!(!text.contains("--recovery-key"), "{text}");
        response["requires_signed_plan"] = true.into();
        assert!(to_text(&response, false).contains("--yes and --recovery-key FILE."));
        assert!(to_text(&response, true).contains("then rerun with --yes.\n"));
        response["executed"] = true.into();
        let text = to_text(&response, false);
        assert!(text.contains("Evicted: n1 n2") && !text.contains("Nothing was changed"), "{text}");
    }
}
