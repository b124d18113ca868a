//! Reports the store, the gateway and the backups of `tidegate serve`.
//!
//! The machine's owner normally signs in to the storage account, so callers of any account see the
//! results. Only operators see the errors, which contain addresses, paths and key IDs.

use std::time::Duration;

use tidegate_proto::cluster::v1::{self as pb, serve_check::State};

use crate::{Api, ops::wire, serve_status::Outcome};

/// The age of a result at which an operator's request repeats the check.
const OPERATOR_RESULT_AGE: Duration = Duration::from_millis(500);
/// The same for other callers, who must not be able to keep the store or the gateway busy.
const TENANT_RESULT_AGE: Duration = Duration::from_secs(10);
/// The length at which an error is cut. It can contain text from a store.
const ERROR_CHARS: usize = 1_000;

/// Returns `None` unless `tidegate serve` runs this node.
pub(super) async fn describe(api: &Api, is_operator: bool) -> Option<pb::ServeStatus> {
    let status = api.serve_status.get()?;
    let age_max = if is_operator { OPERATOR_RESULT_AGE } else { TENANT_RESULT_AGE };
    let (store, gateway) =
        tokio::join!(status.store.outcome(age_max), status.gateway.outcome(age_max));
    let backup = status.backup.lock().clone();
    let gateway_key_id =
        if is_operator { status.gateway_key_id.lock().clone() } else { String::new() };
    let gateway_key_expires = *status.gateway_key_expires.lock();
    let last_backup = api.cluster.views.load().directory.cluster().map_or(0, |c| c.last_backup);
    Some(pb::ServeStatus {
        store: Some(to_check(store, is_operator)),
        gateway: Some(to_check(gateway, is_operator)),
        gateway_key_id,
        gateway_key_expires: gateway_key_expires.map(wire::timestamp),
        backup_interval: status.backup_interval.map(wire::duration),
        backup: Some(to_check(backup, is_operator)),
        last_backup: wire::optional_time(last_backup),
    })
}

fn to_check(outcome: Outcome, is_operator: bool) -> pb::ServeCheck {
    let (state, mut error) = match outcome {
        Outcome::Unknown => (State::Unspecified, String::new()),
        Outcome::Passed => (State::Passed, String::new()),
        Outcome::Failed(error) => (State::Failed, error),
        Outcome::Blocked(error) => (State::Blocked, error),
    };
    if !is_operator {
        error.clear();
    } else if let Some((end, _)) = error.char_indices().nth(ERROR_CHARS) {
        error.replace_range(end.., "...");
    }
    pb::ServeCheck { state: state.into(), error }
}
