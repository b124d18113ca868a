//! Reports what `cluster revoke-node` does to the quarantines that the node wrote.

use std::{collections::BTreeSet, time::Duration};

use tidegate_client::Client;
use tidegate_proto::region::v1::{ListQuarantinesResponse, Quarantine};

use super::{format_target, read_pages};
use crate::commands::output::notice;

/// The longest time for which a report can delay the revocation.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of quarantines that a report names under one heading.
const LINES_MAX: usize = 50;

/// Returns the active quarantines that `node` wrote, or why they are unknown.
pub(in crate::commands) async fn written_by(
    client: &Client,
    node: u64,
) -> Result<ListQuarantinesResponse, String> {
    let listed = tokio::time::timeout(READ_TIMEOUT, read_pages(client, "", usize::MAX)).await;
    let listed = listed.map_err(|_| "the request timed out".to_owned())?;
    let mut listed = listed.map_err(|error| error.to_string())?;
    let name = format!("n{node}");
    listed.quarantines.retain(|quarantine| quarantine.node == name);
    listed.unsynchronized_nodes.retain(|other| *other == name);
    Ok(listed)
}

/// Prints which quarantines of a node that was just revoked remain, and which have ended. `before`
/// is the result of [`written_by`] from before the revocation.
pub(in crate::commands) async fn report(
    client: &Client,
    node: u64,
    before: Result<ListQuarantinesResponse, String>,
) {
    let (before, after) = match (before, written_by(client, node).await) {
        (Ok(before), Ok(after)) => (before, after),
        (Err(error), _) | (_, Err(error)) => {
            notice!(
                "warning: cannot list the quarantines of n{node}: {error}. Those in the \
                 operator's account have ended. `tidegate quarantine list` shows the others."
            );
            return;
        }
    };
    let key = |q: &Quarantine| (q.account_id.clone(), q.quarantine_id.clone());
    let kept: BTreeSet<_> = after.quarantines.iter().map(key).collect();
    let mut ended = before.quarantines;
    ended.retain(|quarantine| !kept.contains(&key(quarantine)));
    if !ended.is_empty() {
        notice!(
            "These quarantines of n{node} have ended, so that it cannot lock out the operators. \
             Add the genuine ones again:"
        );
        print_lines(&ended);
    }
    if !after.quarantines.is_empty() {
        notice!("These quarantines of n{node} stay in effect:");
        print_lines(&after.quarantines);
        notice!(
            "If it forged some, add the genuine ones again and run `tidegate quarantine lift \
             --revoked-node {node}`."
        );
    }
    if !before.unsynchronized_nodes.is_empty() {
        notice!("warning: n{node} was unreachable. Repeat any quarantine that only it had.");
    }
}

/// Returns the result of lifting all quarantines of `node`. Call it before they are lifted.
pub(super) async fn describe_lift(client: &Client, node: u64) -> String {
    match written_by(client, node).await.map(|listed| listed.quarantines.len()) {
        Ok(1) => format!("lifted 1 quarantine of n{node}"),
        Ok(count) => format!("lifted {count} quarantines of n{node}"),
        Err(error) => format!("lifted all quarantines of n{node} (cannot count them: {error})"),
    }
}

fn print_lines(quarantines: &[Quarantine]) {
    for quarantine in quarantines.iter().take(LINES_MAX) {
        let Quarantine { quarantine_id, reason, .. } = quarantine;
        notice!("  {quarantine_id} of {}: {reason}", format_target(quarantine));
    }
    if quarantines.len() > LINES_MAX {
        notice!("  and {} more", quarantines.len() - LINES_MAX);
    }
}
