//! Commits quarantines from node-local logs to the account's Raft group, so that the state machine
//! also rejects writes by quarantined principals. Also removes the void and the released ones.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use tidegate_audit::alarms::Rule;
use tidegate_audit_log::AuditLog;
use tidegate_base::AccountId;
use tidegate_cluster::Cluster;
use tidegate_model::{
    AccountState, Command, Envelope,
    command::ImportLocalRecords,
    node_local::{Claim, has_quarantines},
    version::SAFE_DEFAULTS_VERSION,
};
use tidegate_replica::GroupId;
use tidegate_service::claim_validator;

use crate::{
    error::ControllerError,
    proposal::{STEP_TIMEOUT, system_envelope},
    quarantine_alarms::report,
    runner::{Controller, RECHECK_INTERVAL, Requeue},
};

/// The longest wait for a view change while there are records, whose effect depends on the time.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How often a leader scans the accounts that only have imported quarantines.
const FULL_SCAN_INTERVAL: Duration = Duration::from_secs(2);
/// Quarantines per import, far below the entry size limit.
const BATCH_SIZE: usize = 50;

/// Imports quarantines into the Raft groups that this node leads.
pub(crate) struct QuarantineImport {
    audit_log: Arc<AuditLog>,
    /// The monotonic time of the next scan of all accounts.
    next_full_scan: Duration,
}

/// A command, and the state that it was planned from.
struct Import {
    group: GroupId,
    account: Arc<AccountState>,
    command: ImportLocalRecords,
}

impl Controller for QuarantineImport {
    const NAME: &'static str = "quarantine_import";
    const VOTERS_ONLY: bool = true;
    const DEBOUNCE: Duration = Duration::from_millis(20);

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let now = cluster.platform.monotonic();
        let full_scan = now >= self.next_full_scan;
        let accounts = accounts_with_records(cluster, full_scan);
        let imports = commands(cluster, &accounts);
        if imports.is_empty() {
            if full_scan {
                self.next_full_scan = now + FULL_SCAN_INTERVAL;
            }
            let is_idle = full_scan && accounts.is_empty();
            let delay = if is_idle { RECHECK_INTERVAL } else { POLL_INTERVAL };
            return Ok(Requeue::on_view(Some(delay)));
        }
        futures::future::join_all(imports.iter().map(|import| self.propose(cluster, import))).await;
        Ok(Requeue::After(Self::DEBOUNCE))
    }
}

impl QuarantineImport {
    pub(crate) fn new(audit_log: Arc<AuditLog>) -> Self {
        Self { audit_log, next_full_scan: Duration::ZERO }
    }

    /// Proposes an import locally and waits until the view has it, to avoid proposing it again.
    async fn propose(&self, cluster: &Cluster, import: &Import) {
        let Import { group, account, command } = import;
        let envelope =
            system_envelope(account.id().as_u64(), Command::ImportLocalRecords(command.clone()));
        let proposed =
            cluster.propose_locally(*group, envelope.to_bytes(), STEP_TIMEOUT.get()).await;
        if let Ok((index, _)) = proposed
            && cluster.wait_for_entry(*group, index, STEP_TIMEOUT.get()).await
        {
            let withdrawn =
                command.withdrawn.iter().filter_map(|id| account.imported_quarantine(id));
            let now = cluster.platform.wall().0;
            let ended = withdrawn.filter(|q| q.is_active(now)).map(|q| &**q);
            report(&self.audit_log, Rule::Quarantine, "ended because its node is revoked", ended);
            return;
        }
        tracing::debug!(account = envelope.account, "quarantine import failed; will retry");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the accounts that have node-local records. `full_scan` adds those that have imported
/// quarantines, in the groups that this node leads.
fn accounts_with_records(cluster: &Cluster, full_scan: bool) -> BTreeSet<u64> {
    let view = cluster.views.load();
    let mut accounts = view.region.accounts();
    if full_scan {
        let led = view.groups.iter().filter(|(group, _)| cluster.leads(GroupId(**group)));
        let all = led.flat_map(|(_, group)| group.accounts());
        let with_imports = all.filter(|account| has_quarantines(None, account));
        accounts.extend(with_imports.map(|account| account.id().as_u64()));
    }
    accounts
}

/// Returns one import for each account that lacks something, in the groups that this node leads.
fn commands(cluster: &Cluster, accounts: &BTreeSet<u64>) -> Vec<Import> {
    let view = cluster.views.load();
    let now = cluster.platform.wall().0;
    let import = |number: u64| {
        let (group, state) = cluster.led_account(&view, number)?;
        let has_open_ended = view.apply_version(group) >= SAFE_DEFAULTS_VERSION;
        let is_trusted = claim_validator(&view, state);
        let is_importable = |claim: Claim<'_>| {
            let is_too_new =
                !has_open_ended && matches!(claim, Claim::Quarantine(q) if q.is_open_ended());
            !is_too_new && is_trusted(claim)
        };
        // If the store cannot be read, nothing expires.
        let expiry_time = cluster.local_log().expiry_time().unwrap_or_default();
        let mut command =
            ImportLocalRecords::pending(state, &view.region, now, BATCH_SIZE, &is_importable);
        if command.is_none() && has_open_ended {
            command = ImportLocalRecords::releases(state, &view.region, now, expiry_time);
        }
        let command = ImportLocalRecords { expiry_time: Some(expiry_time), ..command? };
        Some(Import { group, account: Arc::clone(state), command })
    };
    accounts.iter().copied().filter_map(import).collect()
}

/// Sends a revoked node's quarantines and session revocations to their accounts' Raft groups.
///
/// Gossip no longer carries them, so a leader that was unreachable until the revocation would never
/// get them. Only a voter of the directory can propose an import to another Raft group.
pub(crate) struct RevokedNodeImport;

impl Controller for RevokedNodeImport {
    const NAME: &'static str = "revoked_node_import";
    const VOTERS_ONLY: bool = true;
    const DEBOUNCE: Duration = Duration::from_secs(1);

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let propose = |(group, envelope): (GroupId, Envelope)| async move {
            if let Err(error) = cluster.propose(group, &envelope, STEP_TIMEOUT.get()).await {
                tracing::debug!(account = envelope.account, %error, "import failed; will retry");
            }
        };
        let imports = stranded_imports(cluster);
        if imports.is_empty() {
            return Ok(Requeue::on_view(Some(RECHECK_INTERVAL)));
        }
        futures::future::join_all(imports.into_iter().map(propose)).await;
        Ok(Requeue::After(FULL_SCAN_INTERVAL))
    }
}

/// Returns the imports of the revoked nodes' records that this node still has.
fn stranded_imports(cluster: &Cluster) -> Vec<(GroupId, Envelope)> {
    let (view, now) = (cluster.views.load(), cluster.platform.wall().0);
    let directory = &view.directory;
    if !directory.has_revoked_nodes()
        || !directory.is_trusted_voter(cluster.me.0, GroupId::DIRECTORY)
    {
        return Vec::new();
    }
    let import = |number: u64| {
        let id = AccountId::from_u64(number).ok()?;
        let group = view.group_of(id).ok().filter(|group| !cluster.leads(*group))?;
        let state = view.account(id).ok()?;
        let has_open_ended = view.apply_version(group) >= SAFE_DEFAULTS_VERSION;
        let is_trusted = claim_validator(&view, state);
        let is_stranded = |claim: Claim<'_>| match claim {
            // Withdrawals are left to the leader.
            Claim::Imported(_) => true,
            Claim::Quarantine(q) => {
                directory.is_revoked(q.node)
                    && (has_open_ended || !q.is_open_ended())
                    && is_trusted(claim)
            }
            Claim::SessionRevocation(writer, _) => {
                directory.is_revoked(writer.0) && is_trusted(claim)
            }
        };
        let pending =
            ImportLocalRecords::pending(state, &view.region, now, BATCH_SIZE, &is_stranded)?;
        // So is the removal of expired records.
        let command = ImportLocalRecords { expiry_time: Some(0), ..pending };
        Some((group, system_envelope(number, Command::ImportLocalRecords(command))))
    };
    view.region.accounts().into_iter().filter_map(import).collect()
}
