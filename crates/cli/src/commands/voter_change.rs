//! Waits for the change of voters that `cluster change-voters` or `cluster decommission` started.

use std::{collections::BTreeMap, time::Duration};

use clap::ArgMatches;
use tidegate_client::Client;
use tidegate_doctor::{describe_pending_change, serving_voters};
use tidegate_proto::{
    cluster::v1::{ChangeVotersRequest, DescribeClusterRequest, Group},
    membership::v1::RetireNodeRequest,
};
use tokio::time::{Instant, sleep, timeout_at};

use super::{BoxError, GlobalOptions, call, output::notice, verbs::Verb};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A change of voters that the directory has accepted.
pub(super) enum VoterChange {
    Assign(ChangeVotersRequest),
    Replace(RetireNodeRequest),
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("another command replaced this change in g{0}; see `tidegate cluster groups`")]
struct Superseded(u32);

impl VoterChange {
    /// Returns the change that a command makes, if any.
    pub(super) fn of_command(
        verb: &Verb,
        matches: &ArgMatches,
        globals: &GlobalOptions,
    ) -> Result<Option<Self>, BoxError> {
        Ok(if verb.method.ends_with("/ChangeVoters") {
            Some(Self::Assign(call::request(verb, matches, globals)?))
        } else if verb.method.ends_with("/RetireNode") {
            let request: RetireNodeRequest = call::request(verb, matches, globals)?;
            (request.replacement != 0).then_some(Self::Replace(request))
        } else {
            None
        })
    }

    /// Returns the Raft groups that have not completed the change.
    fn pending(&self, groups: Vec<Group>) -> Result<Vec<Group>, Superseded> {
        let mut pending = Vec::new();
        for group in groups {
            let votes = |id: &u64| group.voters.contains(id);
            let (is_affected, is_target) = match self {
                Self::Assign(request) => (
                    request.groups.is_empty() || request.groups.contains(&group.id),
                    request.voters.len() == group.voters.len() && request.voters.iter().all(votes),
                ),
                Self::Replace(request) => (
                    votes(&request.id) || group.leaving.contains(&request.id),
                    !votes(&request.id) && votes(&request.replacement),
                ),
            };
            if is_affected && !is_target {
                return Err(Superseded(group.id));
            }
            if is_affected && group.changing {
                pending.push(group);
            }
        }
        Ok(pending)
    }

    /// Shows the change's progress. Returns `false` if it is still pending after `timeout`.
    pub(super) async fn wait(&self, client: &Client, timeout: Duration) -> Result<bool, BoxError> {
        let deadline = Instant::now() + timeout;
        let (mut pending, mut shown) = (Vec::new(), BTreeMap::new());
        while Instant::now() < deadline {
            match timeout_at(deadline, client.send(&DescribeClusterRequest {})).await {
                Ok(Ok(cluster)) => {
                    pending = self.pending(cluster.groups)?;
                    if pending.is_empty() {
                        notice!("The requested voters are now serving.");
                        return Ok(true);
                    }
                }
                Ok(Err(error)) if !error.retryable() => {
                    notice!("The change was accepted, but reading its progress failed.");
                    return Err(error.into());
                }
                Ok(Err(_)) | Err(_) => {}
            }
            let progress = group_ids_by(&pending, describe_pending_change);
            for (text, ids) in progress.iter().filter(|(text, _)| !shown.contains_key(*text)) {
                notice!("g{}: {text}", ids.join(", g"));
            }
            shown = progress;
            sleep(POLL_INTERVAL).await;
        }
        notice!("Timed out. The change stays pending; follow it with `tidegate cluster groups`.");
        notice!("The old voters keep serving until the new ones have caught up.");
        for command in cancel_commands(&pending) {
            notice!("To cancel the change, run: {command}");
        }
        Ok(false)
    }
}

/// Returns the IDs of the Raft groups that share each key.
fn group_ids_by(
    groups: &[Group],
    key: impl Fn(&Group) -> Option<String>,
) -> BTreeMap<String, Vec<String>> {
    let mut ids: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for group in groups {
        if let Some(key) = key(group) {
            ids.entry(key).or_default().push(group.id.to_string());
        }
    }
    ids
}

/// Returns the commands that give the Raft groups their old voters back.
fn cancel_commands(pending: &[Group]) -> Vec<String> {
    let commands = group_ids_by(pending, |group| {
        let old = serving_voters(group);
        (old != group.voters).then(|| old.iter().map(u64::to_string).collect::<Vec<_>>().join(","))
    });
    commands
        .iter()
        .map(|(old, ids)| {
            format!("tidegate cluster change-voters {old} --groups {}", ids.join(","))
        })
        .collect()
}

#[cfg(test)]
mod tests;
