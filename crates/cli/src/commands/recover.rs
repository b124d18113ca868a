//! `tidegate cluster recover`: shows the recovery plan and its possible data loss, and executes it
//! with `--yes`.

mod history;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use clap::ArgMatches;
use prost::Message;
use tidegate_authn::{RECOVERY_PURPOSE, RECOVERY_REQUEST_PURPOSE, RecoveryKey};
use tidegate_base::units;
use tidegate_client::{Client, Credentials, Retries};
use tidegate_proto::membership::v1::{
    GroupRecovery, PlannedGroup, RecoverClusterRequest, RecoverClusterResponse,
    RecoverClusterWithKeyRequest, RecoverClusterWithKeyResponse, RecoveryPlan,
};

use self::history::History;
use super::{
    BoxError, GlobalOptions, call, connect,
    human::{new_table, render_table},
    output::{notice, print_result, proto_to_json},
    report::usage_error,
    verbs::Verb,
};
use crate::{
    clock, files,
    profile::{self, Profile},
};

/// How long nodes accept a signed recovery plan.
const SIGNATURE_VALIDITY: Duration = Duration::from_hours(1);
/// The shortest timeout of a request, which covers the timeouts of all recovery steps.
const REQUEST_TIMEOUT_MIN: Duration = Duration::from_mins(3);
/// Requests per operation, including those that only fetch a challenge.
const ATTEMPTS_MAX: u32 = 12;
const RETRY_DELAY: Duration = Duration::from_millis(500);
const WITH_KEY_PATH: &str = "/tidegate.membership.v1.MembershipService/RecoverClusterWithKey";

/// Returns `true` if `verb` is `cluster recover`.
pub(crate) fn handles(verb: &Verb) -> bool {
    verb.method.ends_with("/RecoverCluster")
}

/// Describes the age of the oldest Raft group's surviving state.
fn describe_age(groups: &[GroupRecovery]) -> String {
    let ages: Option<Vec<Duration>> = groups.iter().map(|g| g.age?.try_into().ok()).collect();
    match ages.and_then(|ages| ages.into_iter().max()) {
        Some(age) => format!(
            "The surviving state is at most {} old. Later changes may be missing.\n",
            units::duration_rounded_up(age)
        ),
        None => "The age of the surviving state is unknown. Compare it with a backup.\n".to_owned(),
    }
}

/// Renders a recovery plan or result. The flag is `true` if a recovery key was given.
fn to_text(response: &RecoverClusterResponse, has_recovery_key: bool) -> String {
    let mut groups = new_table(&["group", "generation", "base", "seed", "source", "lost_voters"]);
    for group in &response.groups {
        let numbers = [group.group.into(), group.generation.into(), group.base, group.seed];
        let lost: Vec<String> = group.lost_voters.iter().map(u64::to_string).collect();
        let texts = [group.source.clone(), lost.join(" ")];
        groups.add_row(numbers.iter().map(u64::to_string).chain(texts));
    }
    let executed = response.executed;
    let heading =
        if executed { "These Raft groups continue" } else { "These Raft groups would continue" };
    let mut text = format!("{heading} from their base position:\n{}", render_table(&groups));
    text += &describe_age(&response.groups);
    let lost: Vec<String> = response.lost.iter().map(|id| format!("n{id}")).collect();
    if !lost.is_empty() {
        let evicted = if executed { "Evicted" } else { "To be evicted" };
        text.extend([evicted, ": ", &lost.join(" "), "\n"]);
        text += "Waits stop counting the old voters, so make sure that they are down. They count \
                 any other of these nodes until it returns or you decommission it.\n";
    }
    text += if executed { "Possible data loss:\n" } else { "Possible permanent data loss:\n" };
    for loss in &response.losses {
        text.extend(["- ", loss.as_str(), "\n"]);
    }
    if !executed {
        text += "Nothing was changed. First restart every node that you can, then rerun with --yes";
        let needs_key = response.requires_signed_plan && !has_recovery_key;
        text += if needs_key { " and --recovery-key FILE.\n" } else { ".\n" };
    }
    text
}

pub(super) fn read_key(path: &Path) -> Result<RecoveryKey, BoxError> {
    let name = path.display();
    let text = files::read(path)?;
    RecoveryKey::from_pem(&text).map_err(|e| format!("invalid recovery key `{name}`: {e}").into())
}

/// Encodes the admin command that executes `plan`, and returns it with its signature.
fn sign_plan(key: &RecoveryKey, plan: &RecoverClusterResponse, voters: Vec<u64>) -> (Bytes, Bytes) {
    let group = |g: &GroupRecovery| PlannedGroup {
        group: g.group,
        generation: g.generation,
        seeds: vec![g.seed, g.fallback_seed],
        resumes: g.resumes,
        seed_keys: g.seed_keys.clone(),
    };
    let command = RecoveryPlan {
        cluster_id: plan.cluster_id.clone(),
        voters,
        groups: plan.groups.iter().map(group).collect(),
        coordinator: plan.coordinator,
        not_after_ms: clock::to_millis(SystemTime::now() + SIGNATURE_VALIDITY).0,
    };
    let command = command.encode_to_vec();
    let signature = key.sign(RECOVERY_PURPOSE, &[&command]);
    (command.into(), Bytes::copy_from_slice(&signature))
}

/// Sends `request`, signed together with the node's challenge. Each attempt needs a new challenge.
async fn send_with_key(
    client: &Client,
    key: &RecoveryKey,
    request: &RecoverClusterRequest,
) -> Result<RecoverClusterResponse, BoxError> {
    let request = Bytes::from(request.encode_to_vec());
    let mut challenge = Bytes::new();
    let mut last_error: BoxError = "the node's challenge keeps changing; retry with --at".into();
    for _ in 0..ATTEMPTS_MAX {
        let signature = key.sign(RECOVERY_REQUEST_PURPOSE, &[&challenge, &request]);
        let signed = RecoverClusterWithKeyRequest {
            request: request.clone(),
            challenge: challenge.clone(),
            signature: Bytes::copy_from_slice(&signature),
        };
        match client.call::<_, RecoverClusterWithKeyResponse>(WITH_KEY_PATH, &signed).await {
            Ok(RecoverClusterWithKeyResponse { recovery: Some(recovery), .. }) => {
                return Ok(recovery);
            }
            Ok(response) => challenge = response.challenge,
            Err(error) if error.retryable() => {
                last_error = error.into();
                tokio::time::sleep(RETRY_DELAY).await;
            }
            Err(error) => return Err(error.into()),
        }
    }
    Err(last_error)
}

/// Fetches the plan and, if `request` says so, signs and executes exactly that plan.
async fn recover_with_key(
    profile: &Profile,
    key: &RecoveryKey,
    mut request: RecoverClusterRequest,
    history: &History,
    globals: &GlobalOptions,
) -> Result<RecoverClusterResponse, BoxError> {
    // The node ignores the request's ordinary signature.
    let credentials = Credentials {
        access_key_id: String::new(),
        secret_access_key: String::new(),
        session_token: None,
    };
    let timeout = REQUEST_TIMEOUT_MIN.max(*globals.timeout);
    // The node that answers chooses the seeds that the key then authorizes, so it must be trusted.
    let endpoints = profile::endpoints(profile, &globals.at)?;
    let retries = Retries {
        max_attempts: 1,
        attempt_timeout: timeout,
        total_timeout: timeout,
        ..Retries::default()
    };
    let client = profile::connect_with(profile, &endpoints, credentials, retries).await?;
    let preview = RecoverClusterRequest { execute: false, ..request.clone() };
    let plan = send_with_key(&client, key, &preview).await?;
    history.check(&plan)?;
    if !request.execute {
        return Ok(plan);
    }
    (request.plan, request.plan_signature) = sign_plan(key, &plan, request.voters.clone());
    send_with_key(&client, key, &request).await
}

/// Plans or executes the recovery and prints the result.
pub(crate) async fn run(
    verb: &Verb,
    matches: &ArgMatches,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    if globals.dry_run && matches.get_flag("yes") {
        return Err(usage_error("--dry-run cannot be used with --yes"));
    }
    let profile = profile::read(&globals.profile)?;
    let explicit_key = matches.get_one::<String>("recovery-key").map(PathBuf::from);
    let path = explicit_key.or_else(|| profile.recovery_key.clone());
    let mut history = History::read(&globals.profile)?;
    // Without `--yes`, the request only returns a plan.
    let request: RecoverClusterRequest = call::request(verb, matches, globals)?;
    let response = if let Some(path) = &path {
        recover_with_key(&profile, &read_key(path)?, request, &history, globals).await?
    } else {
        let client = connect(globals).await?;
        let plan =
            client.send(&RecoverClusterRequest { execute: false, ..request.clone() }).await?;
        history.check(&plan)?;
        if request.execute {
            call::execute(&client, verb, matches, globals).await?.transcode_to()?
        } else {
            plan
        }
    };
    if response.executed
        && let Err(error) = history.record(&response)
    {
        notice!("warning: the recovery has finished, but recording it failed: {error}");
    }
    let json = proto_to_json("tidegate.membership.v1.RecoverClusterResponse", &response)?;
    print_result(globals.output, &json, || to_text(&response, path.is_some()))?;
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_possible_losses_before_and_after_recovery() {
        let group = GroupRecovery { group: 1, lost_voters: vec![1, 2], ..Default::default() };
        let mut response = RecoverClusterResponse {
            groups: vec![group],
            lost: vec![1, 2],
            losses: vec!["recent writes".to_owned()],
            ..Default::default()
        };
        let text = to_text(&response, false);
        for part in
            ["would continue", "To be evicted: n1 n2", "- recent writes", "Nothing was changed"]
        {
            assert!(text.contains(part), "{part} in {text}");
        }
        assert!(!text.contains("--recovery-key"), "{text}");
        assert!(text.contains("age of the surviving state is unknown"), "{text}");
        response.groups[0].age = Duration::from_hours(3).try_into().ok();
        assert!(to_text(&response, false).contains("state is at most 3 hours old"));
        response.requires_signed_plan = true;
        assert!(to_text(&response, false).contains("--yes and --recovery-key FILE."));
        assert!(to_text(&response, true).contains("then rerun with --yes.\n"));
        response.executed = true;
        let text = to_text(&response, false);
        assert!(text.contains("Evicted: n1 n2") && !text.contains("Nothing was changed"), "{text}");
    }
}
