//! Enforces `audit.bytes_max`.
//!
//! A node that keeps the full log never deletes a block early. A node that keeps a window evicts
//! its oldest blocks, but only those that a voter with the full log has stored. Either node is full
//! when it cannot make room, so a flood stops at the limit instead of displacing evidence.

use std::sync::atomic::Ordering;

use tidegate_archive::ArchiveError;
use tidegate_cluster::config::audit::Keep;

use crate::{
    log::AuditLog,
    pressure::{Pressure, pressure},
    sinks,
};

/// A window is divided into at least this many segments, which are evicted one at a time.
const WINDOW_SEGMENTS: u64 = 16;
/// Segments evicted in one pass of the writer.
const EVICTIONS_MAX: usize = 8;

/// The writer's state for keeping a window.
#[derive(Debug, Default)]
pub(crate) struct Window {
    /// The archive's size after the previous pass.
    size: u64,
    /// Bytes added since the last segment was closed here.
    growth: u64,
}

impl Window {
    /// Evicts what this node may evict, then calls [`AuditLog::measure`].
    pub(crate) fn enforce(&mut self, log: &AuditLog) -> Result<(), ArchiveError> {
        let (settings, archive) = (&log.cluster.config.audit, &log.archive);
        let limit = log.limit_bytes();
        // Eviction could overtake the cursor of a sink.
        if settings.keep == Keep::Window && !sinks::delivers_for_accounts(log) {
            self.growth += archive.size()?.saturating_sub(self.size);
            if self.growth >= limit / WINDOW_SEGMENTS {
                archive.close_segment()?;
                self.growth = 0;
            }
            for _ in 0..EVICTIONS_MAX {
                if pressure(Keep::Window, archive.size()?, limit) == Pressure::None
                    || !archive.evict(log.archived_row.load(Ordering::Acquire), log.now())?
                {
                    break;
                }
            }
        }
        self.size = log.measure()?;
        let wants_confirmation = self.needs_room(log)
            && log.archived_row.load(Ordering::Acquire) < archive.last_row()?;
        log.announce(|head| head.wants_confirmation = wants_confirmation);
        Ok(())
    }

    /// Returns true if this node keeps a window, and the last pass could not evict enough.
    pub(crate) fn needs_room(&self, log: &AuditLog) -> bool {
        log.cluster.config.audit.keep == Keep::Window
            && pressure(Keep::Window, self.size, log.limit_bytes()) != Pressure::None
    }
}
