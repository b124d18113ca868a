//! The list of controllers, and the state that they share with request handlers.

use std::sync::Arc;

use tidegate_audit_log::AuditLog;
use tidegate_cluster::Cluster;
use tidegate_net::platform::BoxFuture;
use tidegate_store::StoreError;

use crate::{
    account_migration::AccountMigration,
    bootstrap::Bootstrap,
    certificates::Certificates,
    clock_monitor::{AlarmSink, ClockMonitor},
    consistency_check::{ConsistencyCheck, Fences},
    control_minimum::ControlMinimumCopy,
    expiry::Expiry,
    inactivity::Inactivity,
    key_registration::KeyRegistration,
    key_rotation::KeyRotation,
    leaders::Leaders,
    membership::{
        admission::Admission,
        decommission::Decommission,
        heal::{Heal, RememberVoters, TakeOver},
        node_revocation::NodeRevocation,
        rejoin::Rejoin,
        roster_exchange::RosterExchange,
        spares::Spares,
        voters::Voters,
    },
    progress::Progress,
    quarantine_alarms::QuarantineExpiry,
    quarantine_import::{QuarantineImport, RevokedNodeImport},
    recovery::{RecoveryLock, halt_release::HaltRelease},
    restart::Restart,
    review_schedule::ReviewSchedule,
    rollback_detection::{OwnCounter, PeerCounters, RollbackDetection, StoreCounters},
    runner::{self, Controller},
    store_status::StoreStatus,
    topology::TopologyController,
    upgrade::Upgrade,
};

/// Controller state that peer and admin request handlers also use.
#[derive(Debug)]
pub struct Controllers {
    /// The store counters of this node and its peers.
    pub store_counters: Arc<StoreCounters>,
    /// The accounts whose local state differs from the voters'.
    pub fences: Arc<Fences>,
    /// Held during a recovery step.
    pub recovery_lock: Arc<RecoveryLock>,
}

/// A controller's name, and the future that runs it until it returns [`crate::Requeue::Done`].
type Task = (&'static str, BoxFuture<()>);

fn task<T: Controller + 'static>(cluster: &Arc<Cluster>, controller: T) -> Task {
    let cluster = Arc::clone(cluster);
    (T::NAME, Box::pin(async move { runner::run(controller, &*cluster).await }))
}

impl Controllers {
    /// Loads the state from the node's store. Must be called before gossip starts, so that a new
    /// store is recorded as new before it receives the directory.
    pub async fn open(cluster: &Cluster) -> Result<Self, StoreError> {
        let store_counters = StoreCounters::open(cluster, StoreStatus::open(cluster).await?)?;
        Ok(Self {
            store_counters: Arc::new(store_counters),
            fences: Arc::default(),
            recovery_lock: Arc::default(),
        })
    }

    /// Returns every controller, in start order. `topology` is passed in because its first pass
    /// runs during startup.
    pub fn tasks(
        &self,
        cluster: &Arc<Cluster>,
        topology: TopologyController,
        clock_alarms: AlarmSink,
        audit_log: &Arc<AuditLog>,
    ) -> Vec<Task> {
        if cluster.untrusted().is_some() {
            // The node only reads the directory. It registers, claims and announces nothing.
            return vec![
                task(cluster, topology),
                task(cluster, Certificates::default()),
                task(cluster, RosterExchange::default()),
                task(cluster, Rejoin),
                task(cluster, Heal::default()),
            ];
        }
        let counters = || Arc::clone(&self.store_counters);
        vec![
            task(cluster, topology),
            task(cluster, ClockMonitor::new(clock_alarms)),
            task(cluster, ConsistencyCheck::new(Arc::clone(&self.fences), counters())),
            task(cluster, Admission::new(counters())),
            task(cluster, OwnCounter::new(cluster, counters())),
            task(cluster, PeerCounters(counters())),
            task(cluster, RollbackDetection::new(counters())),
            task(cluster, Certificates::default()),
            task(cluster, Bootstrap::new(cluster)),
            task(cluster, Voters),
            task(cluster, RosterExchange::default()),
            task(cluster, Progress::default()),
            task(cluster, Restart),
            task(cluster, Upgrade),
            task(cluster, NodeRevocation),
            task(cluster, KeyRotation::default()),
            task(cluster, Decommission::default()),
            task(cluster, Leaders::default()),
            task(cluster, AccountMigration::default()),
            task(cluster, Rejoin),
            task(cluster, TakeOver::new(Arc::clone(audit_log))),
            task(cluster, RememberVoters::default()),
            task(cluster, HaltRelease(Arc::clone(&self.recovery_lock))),
            task(cluster, KeyRegistration),
            task(cluster, ControlMinimumCopy::default()),
            task(cluster, ReviewSchedule::default()),
            task(cluster, Expiry::default()),
            task(cluster, QuarantineImport::new(Arc::clone(audit_log))),
            task(cluster, RevokedNodeImport),
            task(cluster, QuarantineExpiry::new(Arc::clone(audit_log))),
            task(cluster, Inactivity::new(Arc::clone(audit_log))),
            task(cluster, Spares::new(Arc::clone(audit_log))),
        ]
    }
}
