//! Gathers facts from the audit log, with the caller's own permissions.

use std::collections::BTreeMap;

use tidegate_audit::{LoggedEvent, SinkStatus, alarms, uuid};
use tidegate_audit_log::{
    AuditLog, DAY_MILLIS,
    coverage::Caveat,
    pull,
    search::{AuditReader, Search, SearchResults},
};
use tidegate_base::UnixMillis;
use tidegate_compliance::{
    facts::{self, Evidence, Observed, Sink, SinkHealth},
    pci_dss,
};
use tidegate_model::AccountState;
use tidegate_proto::compliance::v1::FindingRecord;
use tidegate_service::{Reason, ServiceError};

use crate::{context::Context, limits::cancelled, ops::wire};

/// The number of events read per search. Failed calls among them are skipped.
const EVENTS_MAX: usize = 20;
const RETENTION_DAYS: u32 = 365;

/// Returns a reader, or a message if the caller lacks the permission.
fn authorize(cx: &Context, action: &str) -> Result<Observed<AuditReader>, ServiceError> {
    match AuditReader::authorize(cx.audit_log()?, cx.caller()?, "", action, "*") {
        Err(error) if error.reason == Reason::AccessDenied => {
            Ok(Err(format!("The caller does not have the {action} permission.")))
        }
        result => result.map(Ok),
    }
}

/// Returns a message if this node has not heard from some of the others recently.
pub(super) fn unsynchronized(cx: &Context) -> Result<Option<String>, ServiceError> {
    let gaps = pull::gaps(cx.audit_log()?);
    let nodes: Vec<_> = gaps.iter().map(|(node, ..)| node.to_string()).collect();
    let message = || format!("This node has not synchronized with {} recently.", nodes.join(", "));
    Ok((!nodes.is_empty()).then(message))
}

/// Searches the last `days` of the log of an account that was `created` at the given time.
pub(super) async fn search(
    cx: &Context,
    days: u32,
    created: u64,
) -> Result<Observed<facts::AuditLog>, ServiceError> {
    let reader = match authorize(cx, "cloudtrail:LookupEvents")? {
        Ok(reader) => reader,
        Err(reason) => return Ok(Err(reason)),
    };
    let log = cx.audit_log()?;
    let start = log.days_ago(days);
    let mut gaps = Vec::from_iter(unsynchronized(cx)?);
    let (covered_since, missing) = coverage(log, reader, start, created, None).await?;
    gaps.extend(missing);
    // A crash can keep the last reads from being recorded, but removes nothing from the log.
    let (year, ignored) = (log.days_ago(RETENTION_DAYS), Some(Caveat::UncleanShutdown));
    let (_, retention_gaps) = coverage(log, reader, year, created, ignored).await?;
    let mut records = BTreeMap::new();
    for evidence in pci_dss::searches() {
        if cx.is_cancelled() {
            return Err(cancelled());
        }
        let attribute = match evidence {
            Evidence::Event(name) => ("EventName", name),
            Evidence::Denied => ("ErrorCode", "AccessDenied"),
            Evidence::Changes => ("ReadOnly", "false"),
        };
        let found = find(log, reader, attribute, start).await?;
        let view = log.cluster().views.load();
        let is_evidence = |logged: &&LoggedEvent| {
            let LoggedEvent { event, node, .. } = logged;
            let has_failed = event.failure().is_some();
            (!has_failed || event.is_report || evidence == Evidence::Denied)
                && !view.directory.is_signer_revoked(*node, event.time)
        };
        let sample = found.events.iter().filter(is_evidence).take(pci_dss::RECORDS_MAX);
        records.insert(evidence, sample.map(to_record).collect());
    }
    Ok(Ok(facts::AuditLog { start: covered_since, gaps, retention_gaps, records }))
}

async fn find(
    log: &AuditLog,
    reader: AuditReader,
    (key, value): (&str, &str),
    start: u64,
) -> Result<SearchResults, ServiceError> {
    let attributes = vec![(key.to_owned(), value.to_owned())];
    let search = Search { attributes, start: Some(start), limit: EVENTS_MAX, ..Search::default() };
    reader.search(log, &search).await
}

/// Returns the time from which the log covers the period after `start`, and the reasons why records
/// may be missing from it, except `ignored`.
async fn coverage(
    log: &AuditLog,
    reader: AuditReader,
    start: u64,
    created: u64,
    ignored: Option<Caveat>,
) -> Result<(u64, Vec<String>), ServiceError> {
    // Only the last page of a search reports lost records. This search usually has no other.
    let found = find(log, reader, ("EventName", "RecordsLost"), start).await?;
    let since = UnixMillis(start.max(created));
    let describe = |reason: String| format!("The audit log since {since} is incomplete: {reason}.");
    let caveats = found.caveats.iter().filter(|caveat| Some(**caveat) != ignored);
    let mut gaps: Vec<_> = caveats.map(ToString::to_string).map(describe).collect();
    if !found.next_token.is_empty() {
        gaps.push(describe("the search for RecordsLost alarms reached a limit".to_owned()));
    }
    // The first record can be slightly younger than the cluster's first account.
    if found.covered_since > since.0.saturating_add(DAY_MILLIS) {
        gaps.push(describe(format!("it starts at {}", UnixMillis(found.covered_since))));
    }
    Ok((found.covered_since, gaps))
}

fn to_record(logged: &LoggedEvent) -> FindingRecord {
    let event = &logged.event;
    let rule = event.facts.get(alarms::RULE).filter(|_| event.is_alarm());
    let caller = &event.identity;
    let principal =
        [&caller.arn, &caller.provider, &caller.kind].into_iter().find(|s| !s.is_empty());
    FindingRecord {
        event_id: uuid(&event.id),
        event_time: Some(wire::timestamp(UnixMillis(event.time))),
        event_name: rule.unwrap_or(&event.name).clone(),
        principal: principal.map_or("unknown", String::as_str).to_owned(),
        error_code: logged.event.failure().unwrap_or_default().to_owned(),
    }
}

/// Returns the sinks that receive the account's records.
pub(super) async fn sinks(
    cx: &Context,
    account: &AccountState,
) -> Result<Observed<Vec<Sink>>, ServiceError> {
    let reader = match authorize(cx, "cloudtrail:DescribeTrails")? {
        Ok(reader) => reader,
        Err(reason) => return Ok(Err(reason)),
    };
    let log = cx.audit_log()?;
    // Keyed by whether the account owns the sink, and by its name.
    let mut sinks = BTreeMap::new();
    let mut add = |is_own: bool, name: &str, kind: &str, alarms_only, health| {
        let sink = Sink { name: name.to_owned(), kind: kind.to_owned(), alarms_only, health };
        sinks.insert((is_own, name.to_owned()), sink);
    };
    for (stored, sink) in account.sinks() {
        add(true, &stored.name, &sink.kind, false, SinkHealth::Unconfirmed);
    }
    for sink in &cx.config().audit.sinks {
        add(false, &sink.name, &sink.kind, sink.alarms_only, SinkHealth::Unconfirmed);
    }
    let unreachable: Vec<_> = pull::gaps(log).into_iter().map(|(node, ..)| node.0).collect();
    for (node, status) in reader.sinks(log).await? {
        let SinkStatus { account, name, kind, alarms_only, delivered, error, .. } = status;
        let health = if !error.is_empty() {
            SinkHealth::Failing
        } else if delivered == 0 || unreachable.contains(&node) {
            SinkHealth::Unconfirmed
        } else {
            SinkHealth::Delivering
        };
        add(account != 0, &name, &kind, alarms_only, health);
    }
    Ok(Ok(sinks.into_values().collect()))
}
