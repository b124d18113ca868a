//! Explains why a search may not find everything that happened, so that no client mistakes an
//! unrecorded event for one that did not occur.

use tidegate_archive::{Archive, ArchiveError};
use tidegate_audit::{Attribute, Filter, LoggedEvent, alarms::Rule};
use tidegate_base::UnixMillis;
use tidegate_model::record::AuditGap;
use tidegate_service::ServiceError;

use crate::log::AuditLog;

/// The message of the `RecordsLost` alarm that follows a crash, after the node's name.
pub(crate) const UNCLEAN_SHUTDOWN: &str =
    "did not shut down cleanly: records of its most recent reads may be lost";
/// Maximum number of `RecordsLost` alarms per account that are examined for their cause.
const LOSS_ALARMS_MAX: usize = 32;

/// A reason why events may be missing from a search. Its `Display` is a user-facing message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Caveat {
    /// The search is for decisions, and this node records none.
    #[error(
        "authorization decisions are not recorded at this node, except for a gateway's denials: \
         see the audit.decisions setting"
    )]
    DecisionsNotRecorded,
    /// The search is for decisions, and this node records some.
    #[error(
        "only the authorization decisions that the audit.decisions setting selects are recorded, \
         and a gateway's denials"
    )]
    DecisionsSelected,
    /// A node has dropped or lost records since the start of the searched period.
    #[error("records from this period may have been lost: see the RecordsLost alarms")]
    RecordsLost,
    /// Like [`Self::RecordsLost`], if the only cause is a crash. No stored record is affected.
    #[error(
        "records from this period may have been lost: see the RecordsLost alarms about an unclean \
         shutdown"
    )]
    UncleanShutdown,
    /// The search skipped blocks.
    #[error("the search reached a limit and skipped records: narrow the time range")]
    SearchLimit,
    /// The search starts before this node's window, which starts at the given time.
    #[error(
        "this node keeps only the events since {0}: for older ones, query a node that has \
         audit.keep = \"full\", such as a voter"
    )]
    Evicted(UnixMillis),
    /// The search overlaps a period that a restored backup did not cover.
    #[error("events from {0} to {1} may be missing: the cluster was restored from a backup")]
    Restored(UnixMillis, UnixMillis),
}

/// Returns the caveat that applies to every search for decisions. Settings differ between nodes and
/// over time, so even a selector that matches everything does not make such a search complete.
pub fn for_decisions(log: &AuditLog, filter: &Filter) -> Option<Caveat> {
    let is_for_decisions = filter.attributes.iter().any(|(attribute, value)| {
        *attribute == Attribute::Category && value.eq_ignore_ascii_case("Data")
    });
    is_for_decisions.then(|| {
        if log.cluster.config.audit.decisions.is_empty() {
            Caveat::DecisionsNotRecorded
        } else {
            Caveat::DecisionsSelected
        }
    })
}

/// Returns the start of the period that both the filter and this node's copy of the log cover.
pub(crate) async fn covered_since(log: &AuditLog, filter: &Filter) -> Result<u64, ServiceError> {
    let oldest = log.with_archive(Archive::oldest_time).await?.unwrap_or_else(|| log.now());
    let retained = log.days_ago(log.cluster.config.audit.retention_days);
    let window_start = log.with_archive(Archive::window_start).await?;
    Ok(oldest.max(retained).max(window_start).max(*filter.times.start()))
}

/// Returns a caveat for each part of the searched period that was evicted or lost in a restore.
pub(crate) async fn for_period(
    log: &AuditLog,
    filter: &Filter,
) -> Result<Vec<Caveat>, ServiceError> {
    let start = log.days_ago(log.cluster.config.audit.retention_days).max(*filter.times.start());
    let window_start = log.with_archive(Archive::window_start).await?;
    let evicted = (window_start > start).then_some(Caveat::Evicted(UnixMillis(window_start)));
    let view = log.cluster.views.load();
    let gaps = view.directory.cluster().into_iter().flat_map(|cluster| &cluster.audit_gaps);
    let overlaps = |gap: &&AuditGap| gap.end > start && gap.start <= *filter.times.end();
    let restored = gaps
        .filter(overlaps)
        .map(|gap| Caveat::Restored(UnixMillis(gap.start.max(start)), UnixMillis(gap.end)));
    Ok(evicted.into_iter().chain(restored).collect())
}

/// Returns a caveat unless it is known that no `RecordsLost` alarm was raised for the accounts
/// after `start`.
pub(crate) fn for_loss_alarms(
    archive: &Archive,
    accounts: [u64; 2],
    start: u64,
) -> Result<Option<Caveat>, ArchiveError> {
    let is_crash = |alarm: &LoggedEvent| {
        alarm.event.facts.get("message").is_some_and(|text| text.ends_with(UNCLEAN_SHUTDOWN))
    };
    let mut has_crashed = false;
    for account in accounts {
        let attributes = vec![(Attribute::EventName, format!("{:?}", Rule::RecordsLost))];
        let filter = Filter { account, times: start..=u64::MAX, attributes, region: None };
        let page = archive.search(&filter, None, LOSS_ALARMS_MAX, |_| true)?;
        if !page.events.iter().all(is_crash) || page.next.is_some() || page.is_truncated {
            return Ok(Some(Caveat::RecordsLost));
        }
        has_crashed |= !page.events.is_empty();
    }
    Ok(has_crashed.then_some(Caveat::UncleanShutdown))
}
