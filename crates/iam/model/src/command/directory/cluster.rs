//! Commands that create the cluster and change its settings.

use super::{ApplyToDirectory, DirectoryContext, accounts::reserve};
use crate::{
    Key, Rejection, RejectionKind, Reply,
    command::{ControlUpdate, account::ApplyResult},
    record::{AccountPlacement, Cluster, ControlMinimum, Controls, Node, Placement, VirtualClock},
};

/// Maximum offset of the development-mode clock from wall-clock time. Ten years is longer than any
/// expiry that a test needs to reach.
const CLOCK_OFFSET_MILLIS_MAX: u64 = 3_650 * 24 * 3_600_000;

messages! {
    /// Bootstraps the cluster. The directory must be empty.
    CreateCluster {
        cluster: Option<Cluster> = (message, optional, tag = "1");
        nodes: Vec<Node> = (message, repeated, tag = "2");
        /// The initial Raft groups, starting with the directory.
        placements: Vec<Placement> = (message, repeated, tag = "3");
        /// The operator account.
        operator: Option<AccountPlacement> = (message, optional, tag = "4");
    }

    /// Sets the virtual clock of a cluster in development mode.
    SetClock {
        /// Milliseconds to advance the clock by.
        advance: u64 = (uint64, tag = "1");
        /// One of [`clock_run`].
        run: u32 = (uint32, tag = "2");
        /// The proposer's wall-clock time, in milliseconds since the Unix epoch.
        wall_time: u64 = (uint64, tag = "3");
    }

    /// Records that a complete backup has been stored.
    RecordBackup {
        /// The machine's time, in milliseconds since the Unix epoch.
        time: u64 = (uint64, tag = "1");
    }

    /// Resumes delivery to the audit sinks of a restored cluster.
    ResumeSinks {}

    /// Changes the cluster-wide minimum in the directory.
    SetControlMinimum {
        update: ControlUpdate = (message, required, tag = "1");
        /// The [`ControlMinimum::version`] that the serving node checked the change against.
        version: u64 = (uint64, tag = "2");
    }
}

/// Values of [`SetClock::run`].
pub mod clock_run {
    /// Keep the current run state.
    pub const UNCHANGED: u32 = 0;
    /// Stop the clock.
    pub const FROZEN: u32 = 1;
    /// Let the clock run.
    pub const RUNNING: u32 = 2;
}

impl ApplyToDirectory for CreateCluster {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        if cx.directory.cluster.is_some() {
            return Err(Rejection::exists("Cluster", "here"));
        }
        let cluster = self
            .cluster
            .as_ref()
            .ok_or_else(|| Rejection::invalid("The cluster definition is missing."))?;
        cx.changes.put(Key::Cluster, &Cluster { created: cx.time, ..cluster.clone() });
        for node in &self.nodes {
            cx.changes.put(Key::Node(node.id), node);
        }
        for placement in &self.placements {
            cx.changes.put(Key::Placement(placement.group), placement);
        }
        if let Some(operator) = &self.operator {
            reserve(cx.time, operator, &mut cx.changes);
        }
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for SetClock {
    /// Sets the cluster's virtual clock, which never moves backward.
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let cluster =
            cx.directory.cluster().filter(|cluster| cluster.development).ok_or_else(|| {
                Rejection::invalid("The cluster clock can be set only in development mode.")
            })?;
        let before = cluster.clock.unwrap_or_default();
        let new_time = before.time_at(self.wall_time).saturating_add(self.advance);
        let is_frozen = match self.run {
            clock_run::UNCHANGED => before.frozen > 0,
            clock_run::FROZEN => true,
            clock_run::RUNNING => false,
            other => {
                let message = format!("Unknown clock run state {other}.");
                return Err(Rejection::invalid(message));
            }
        };
        if new_time.abs_diff(self.wall_time) > CLOCK_OFFSET_MILLIS_MAX || new_time == 0 {
            let message = "The clock must stay within ten years of wall-clock time.";
            return Err(Rejection::invalid(message));
        }
        let clock = if is_frozen {
            VirtualClock { ahead: 0, frozen: new_time }
        } else {
            // Cannot overflow: the offset was just checked to be at most ten years.
            let offset = i64::try_from(new_time.abs_diff(self.wall_time)).unwrap_or(i64::MAX);
            VirtualClock {
                ahead: if new_time < self.wall_time { -offset } else { offset },
                frozen: 0,
            }
        };
        cx.changes.put(Key::Cluster, &Cluster { clock: Some(clock), ..cluster.clone() });
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for RecordBackup {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        cx.changes
            .put(Key::Cluster, &Cluster { last_backup: self.time, ..cx.directory.bootstrapped()? });
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for ResumeSinks {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        cx.changes
            .put(Key::Cluster, &Cluster { sinks_paused: false, ..cx.directory.bootstrapped()? });
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyToDirectory for SetControlMinimum {
    fn apply(&self, cx: &mut DirectoryContext<'_>) -> ApplyResult {
        let cluster = cx.directory.bootstrapped()?;
        let old = cx.directory.control_minimum();
        if self.version != old.version {
            let message = "The minimum was changed by another request. Try again.";
            return Err(Rejection::new(RejectionKind::ConcurrentModification, message));
        }
        let control_minimum = Some(ControlMinimum {
            controls: self.update.apply(old.controls, Controls::default())?,
            // Uses the time, so that a version that was lost in a recovery is not used again.
            version: cx.time.max(old.version + 1),
        });
        cx.changes.put(Key::Cluster, &Cluster { control_minimum, ..cluster });
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {
        self.version = 0;
    }
}
