//! Commits quarantines from node-local logs to the account's Raft group, so that the state machine
//! also rejects writes by quarantined principals.

use std::time::Duration;

use tidegate_base::{AccountId, Timeout};
use tidegate_cluster::Cluster;
use tidegate_model::{Command, Envelope, command::ImportLocalRecords};
use tidegate_service::claim_validator;

use crate::{
    bootstrap::system_envelope,
    error::ControllerError,
    runner::{Controller, Requeue},
};

/// The longest wait for a view change.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How often a leader scans all accounts for imports from revoked nodes.
const FULL_SCAN_INTERVAL: Duration = Duration::from_secs(2);
/// The minimum delay between passes.
const DEBOUNCE: Duration = Duration::from_millis(20);
/// The timeout of one import.
const STEP_TIMEOUT: Timeout = Timeout::from_secs(5);
/// Quarantines per import, far below the entry size limit.
const BATCH_SIZE: usize = 50;

/// Imports quarantines into the Raft groups that this node leads.
#[derive(Default)]
pub(crate) struct QuarantineImport {
    /// The monotonic time of the next scan of all accounts.
    next_full_scan: Duration,
}

impl Controller for QuarantineImport {
    const NAME: &'static str = "quarantine_import";

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let now = cluster.platform.monotonic();
        let full_scan = now >= self.next_full_scan;
        let imports = commands(cluster, full_scan);
        if imports.is_empty() {
            if full_scan {
                self.next_full_scan = now + FULL_SCAN_INTERVAL;
            }
            return Ok(Requeue::OnViewChange { max_wait: POLL_INTERVAL, debounce: DEBOUNCE });
        }
        futures::future::join_all(imports.iter().map(|envelope| propose(cluster, envelope))).await;
        Ok(Requeue::After(DEBOUNCE))
    }
}

/// Returns one import for each account that lacks something, in the groups that this node leads.
/// `full_scan` includes accounts that may only have imports from a revoked node left.
fn commands(cluster: &Cluster, full_scan: bool) -> Vec<Envelope> {
    let view = cluster.views.load();
    let now = cluster.platform.wall().0;
    let import = |number: u64| {
        let (_, state) = cluster.led_account(&view, number)?;
        let is_trusted = claim_validator(&view, state);
        let mut missing =
            ImportLocalRecords::pending(state, &view.region, now, BATCH_SIZE, &is_trusted)?;
        // If the store cannot be read, nothing expires.
        missing.expiry_time = Some(cluster.local_log().expiry_time().unwrap_or_default());
        Some(system_envelope(number, Command::ImportLocalRecords(missing)))
    };
    let mut accounts = view.region.accounts();
    if full_scan && view.directory.has_revoked_nodes() {
        accounts.extend(view.directory.accounts().map(|placement| placement.account));
    }
    accounts.into_iter().filter_map(import).collect()
}

/// Proposes an import locally and waits until the view has it, to avoid proposing it again.
async fn propose(cluster: &Cluster, envelope: &Envelope) {
    let imported = async {
        let account = AccountId::from_u64(envelope.account).ok()?;
        let group = cluster.views.load().group_of(account).ok()?;
        let (index, _) =
            cluster.propose_locally(group, envelope.to_bytes(), STEP_TIMEOUT.get()).await.ok()?;
        cluster.wait_for_entry(group, index, STEP_TIMEOUT.get()).await.then_some(())
    };
    if imported.await.is_none() {
        tracing::debug!(account = envelope.account, "quarantine import failed; will retry");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
