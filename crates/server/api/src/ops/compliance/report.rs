//! Gathers the facts for the evidence report, which `tidegate-compliance` evaluates.

mod account;
mod audit;

use std::time::Duration;

use tidegate_base::UnixMillis;
use tidegate_cluster::{Cluster, clock_status, config::audit::OnFailure};
use tidegate_compliance::{
    facts::{AuditSettings, Facts, Observed},
    pci_dss,
};
use tidegate_model::compliance::AdministratorStatus;
use tidegate_proto::compliance::v1 as pb;

use crate::{
    context::{ClusterContext, ResourceRef},
    error::ApiError,
    ops::{escalation::find_administrators, wire},
};

const AUDIT_DAYS_DEFAULT: u32 = 90;
const AUDIT_DAYS_MAX: u32 = 366;
/// A view that may be older than this is not evidence of the current settings.
const STALENESS_MAX: Duration = Duration::from_secs(30);

pub(crate) async fn get(
    cx: &ClusterContext,
    request: pb::GetComplianceReportRequest,
) -> Result<pb::GetComplianceReportResponse, ApiError> {
    let (view, state) = cx.read(ResourceRef::Account).await?;
    if request.standard != pci_dss::ID {
        return Err(ApiError::invalid(format!("the standard must be {}", pci_dss::ID)));
    }
    let days = match request.audit_days {
        0 => AUDIT_DAYS_DEFAULT,
        days @ ..=AUDIT_DAYS_MAX => days,
        _ => return Err(ApiError::invalid(format!("audit_days must be at most {AUDIT_DAYS_MAX}"))),
    };
    let consistency_metadata = wire::read_metadata(cx)?;
    let bound = consistency_metadata.as_ref().and_then(|metadata| metadata.staleness_bound);
    let is_current = bound.is_some_and(|b| b.seconds.unsigned_abs() < STALENESS_MAX.as_secs());
    let (now, settings) = (cx.now(), &cx.config().audit);
    let administrators = find_administrators(cx, &view, &state).await?;
    let account = account::gather(cx, &view, &state, &administrators, now.0)?;
    let facts = Facts {
        now: now.0,
        staleness: (!is_current)
            .then(|| format!("The copy of the account on {} may be out of date.", cx.node())),
        audit_settings: AuditSettings {
            retention_days: settings.retention_days,
            search_days: settings.search_days,
            rejects_on_failure: settings.on_failure != OnFailure::Alarm,
        },
        audit_log: audit::search(cx, days, account.created).await?,
        sinks: audit::sinks(cx, &state).await?,
        clocks_agree: clocks_agree(cx.cluster()?, audit::unsynchronized(cx)?),
        account,
    };
    let audit_start = facts.audit_log.as_ref().ok().map(|log| UnixMillis(log.start));
    let report = pb::ComplianceReport {
        standard: pci_dss::TITLE.to_owned(),
        account_id: state.id().to_string(),
        account_name: state.account().map_or_default(|account| account.name.clone()),
        generate_time: Some(wire::timestamp(now)),
        generated_by: cx.caller()?.resolved.principal.arn.to_string(),
        node: cx.node().to_string(),
        audit_start_time: audit_start.map(wire::timestamp),
        limitations: limitations(&facts, cx.is_development()),
        findings: pci_dss::evaluate(&facts),
    };
    Ok(pb::GetComplianceReportResponse { report: Some(report), consistency_metadata })
}

/// Compares this node's clock with the voters'. Readings do not expire, so agreement counts only if
/// there is no message in `unsynchronized`.
fn clocks_agree(cluster: &Cluster, unsynchronized: Option<String>) -> Observed<bool> {
    let clocks = clock_status::compare(cluster);
    if clocks.iter().any(|clock| !clock.agreement.disagreeing.is_empty()) {
        return Ok(false);
    }
    if !clocks.iter().all(|clock| clock.agreement.is_confirmed()) {
        return Err("This node has not read the clocks of a majority of the voters.".to_owned());
    }
    unsynchronized.map_or(Ok(true), Err)
}

fn limitations(facts: &Facts, is_development: bool) -> Vec<String> {
    let development = "This is a development cluster, whose clock can be set. Do not use this \
        report in an assessment.";
    let mut all = Vec::from_iter(is_development.then(|| development.to_owned()));
    all.extend(facts.staleness.clone());
    let mut statuses = facts.account.users.iter().map(|user| user.administrator.status());
    if statuses.any(|status| status == AdministratorStatus::Unknown) {
        all.push("It is unknown whether some users can become administrators. See 7.2.2.".into());
    }
    match &facts.audit_log {
        Ok(log) => all.extend_from_slice(&log.gaps),
        Err(reason) => all.push(reason.clone()),
    }
    all.extend(facts.sinks.as_ref().err().cloned());
    all
}
