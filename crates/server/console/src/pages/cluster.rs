//! The operator's cluster page: `tidegate doctor` findings, nodes, Raft groups and alarms.

use std::time::Duration;

use futures::future::join_all;
use tidegate_doctor::{
    Failure, Finding, Level, NodeInfo, Sample, Unreachable, describe_pending_change, diagnose,
    serving_voters,
};
use tidegate_proto::cluster::v1::{DescribeClusterResponse, DescribeNodeResponse};

use super::propagation::STATUS;
use crate::{
    audit_log,
    command::Command,
    context::PageContext,
    html::Html,
    humanize::{self, count, from_proto_timestamp},
    layout::{DetailPage, Page},
    node::{ConsoleError, Member, TargetNode},
    section::{Row, Section},
};

/// Delay before a lagging node is sampled again, to distinguish slow from stuck.
const RESAMPLE_DELAY: Duration = Duration::from_secs(1);

/// The recommended first response to each audit alarm.
const ADVICE: [(&str, &str); 22] = [
    ("TokenReused", "A token cache may have been copied. Inspect its owner’s device."),
    (
        "RootRecovery",
        "If the account owner did not request this, cancel it and rotate the recovery key.",
    ),
    ("RootUsed", "If this was unexpected, rotate the root user’s credentials."),
    ("SinkFailed", "Run tidegate sink list to see the error."),
    ("SinkChanged", "Run tidegate sink list, and confirm that the change was intended."),
    ("WrongClock", "Run tidegate doctor, and check the nodes’ time synchronization."),
    ("VoterReplaced", "Run tidegate doctor, find out why the voter failed, and add a new spare."),
    ("RecordsLost", "Check the node’s disk and logs."),
    ("AuditShareLow", "Find the busy caller on the Audit page, and ask the operator for room."),
    ("AdministratorChanged", "Confirm that the change was intended."),
    ("AdministratorCredentialsChanged", "Confirm the change with the administrator."),
    ("ControlWeakened", "Run tidegate compliance controls show, and confirm the change."),
    ("GuardrailChanged", "Review the policies on the Organization page, and confirm the change."),
    ("OrganizationMembershipChanged", "Confirm the change with the owners of both accounts."),
    ("ExternalAccessGranted", "Review the policy, and confirm that the access was intended."),
    (
        "ManyAccessDenials",
        "Review the denied requests on the Audit page, and quarantine any leaked key.",
    ),
    ("CredentialSpraying", "Block the source network if you do not recognize it."),
    ("DormantKeyUsed", "Check with the key’s owner, and deactivate the key if in doubt."),
    ("InactivityWarning", "Run tidegate compliance inactive, and notify the owners."),
    ("InactivityEnforced", "Delete the users and keys that are no longer needed."),
    ("Quarantine", "Run tidegate quarantine list, and fix the cause."),
    ("QuarantineExpiring", "Fix the cause now, or quarantine the target again."),
];

pub(super) fn method(name: &str) -> String {
    format!("/tidegate.cluster.v1.ClusterService/{name}")
}

async fn sample(ctx: &PageContext<'_>, member: &Member) -> Result<Sample, ConsoleError> {
    if member.unreachable_for.is_some() && !ctx.viewer.is_development {
        return Err(ConsoleError::new("ServiceUnavailable", ctx.replication.member_status(member)));
    }
    let target = TargetNode::Node(member.node);
    let status = ctx.grpc_at(target, STATUS, &()).await?;
    let sent = ctx.node.system_time().0;
    let node: DescribeNodeResponse = ctx.grpc_at(target, &method("DescribeNode"), &()).await?;
    let half_trip = ctx.node.system_time().0.saturating_sub(sent) / 2;
    let millis = |time| from_proto_timestamp(time).0.cast_signed();
    let info = NodeInfo {
        offset_ms: node.now.map(|now| millis(now).saturating_sub((sent + half_trip).cast_signed())),
        offset_error: Duration::from_millis(half_trip),
        certificate_expires_ms: node.certificate_expires.map(millis),
        ca_expires_ms: node.ca_expires.map(millis),
        node,
    };
    Ok(Sample { name: format!("n{}", member.node), info, status })
}

/// Returns whether the console may send the user's session credentials to this node.
fn can_query(ctx: &PageContext<'_>, member: &Member) -> bool {
    member.is_voter || member.node == ctx.replication.node || ctx.viewer.is_development
}

async fn run_checks(
    ctx: &PageContext<'_>,
    cluster: &DescribeClusterResponse,
) -> (Vec<Sample>, Vec<Finding>) {
    let queried: Vec<&Member> =
        ctx.replication.members.iter().filter(|m| can_query(ctx, m)).collect();
    let (mut samples, mut unreachable, mut later) = (Vec::new(), Vec::new(), Vec::new());
    for (member, response) in
        queried.iter().zip(join_all(queried.iter().map(|m| sample(ctx, m))).await)
    {
        match response {
            Ok(sample) => samples.push(sample),
            Err(error) => unreachable.push(Unreachable {
                name: format!("n{}", member.node),
                failure: Failure::of_response(&error.code, error.cause),
                message: error.message,
            }),
        }
    }
    if queried
        .iter()
        .any(|member| member.unreachable_for.is_none() && member.lag >= Some(RESAMPLE_DELAY))
    {
        ctx.node.sleep(RESAMPLE_DELAY).await;
        let resampled = join_all(queried.iter().map(|m| sample(ctx, m))).await;
        later.extend(resampled.into_iter().flatten().map(|sample| (sample.name, sample.status)));
    }
    // Do not report a node as unreachable if it was never queried.
    let was_queried = |id: &u64| queried.iter().any(|member| member.node == *id);
    let partial_groups: Vec<String> = cluster
        .groups
        .iter()
        .filter(|g| !serving_voters(g).iter().all(was_queried))
        .map(|g| format!("g{}", g.id))
        .collect();
    let mut findings = diagnose(
        Some(cluster),
        &samples,
        &later,
        &unreachable,
        ctx.node.system_time().0.cast_signed(),
    );
    findings.retain(|f| match f.check {
        "quorum" | "leader" => !partial_groups.contains(&f.subject),
        "directory" => {
            !cluster.nodes.iter().any(|n| !was_queried(&n.id) && format!("n{}", n.id) == f.subject)
        }
        _ => true,
    });
    findings.sort_by_key(|finding| (core::cmp::Reverse(finding.level), finding.check));
    (samples, findings)
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    if !ctx.viewer.is_operator {
        return Err(ConsoleError::new(
            "AccessDenied",
            "This page is available only to the operator account.",
        ));
    }
    let cluster: DescribeClusterResponse = ctx.grpc(&method("DescribeCluster"), &()).await?;
    ctx.require("tidegate:GetReplicationStatus", "*")?;
    ctx.require("tidegate:DescribeNode", "*")?;
    let (samples, findings) = run_checks(ctx, &cluster).await;
    let mut problems = Section::new("Findings");
    let failing: Vec<&Finding> = findings.iter().filter(|f| f.level != Level::Ok).collect();
    problems.rows = failing
        .chunk_by(|a, b| (a.check, &a.message) == (b.check, &b.message))
        .filter_map(finding_row)
        .collect();
    problems.body = Html::render(&Command::new("tidegate doctor --all"));
    let heading = match findings.first().map(|finding| finding.level) {
        Some(Level::Ok) if samples.len() < cluster.nodes.len() => "All queried nodes are healthy",
        Some(Level::Ok) => "The cluster is healthy",
        Some(Level::Warn) => "The cluster has warnings",
        _ => "The cluster is unhealthy",
    };
    let lead = format!(
        "{} of {} passed, on {} of {}.",
        findings.len() - failing.len(),
        count(findings.len(), "check"),
        samples.len(),
        count(cluster.nodes.len(), "node")
    );
    let sections = vec![
        problems.into_html_or("No problems found."),
        alarms(ctx).await,
        nodes(ctx, &samples),
        groups(&cluster, &samples),
        certificates(&findings),
        backups(ctx, &samples),
    ];
    Ok(DetailPage::new(heading, lead, sections).into())
}

/// Merges identical findings about several nodes or Raft groups into one row.
fn finding_row(similar: &[&Finding]) -> Option<Row> {
    let Finding { level, check, message, advice, .. } = similar.first()?;
    let subjects =
        similar.iter().map(|finding| finding.subject.as_str()).collect::<Vec<_>>().join(", ");
    let text = format!("{subjects}: {message}. To fix: {advice}.").replace('`', "");
    Some(
        Row::new(*check, text)
            .warning_if(*level == Level::Warn, "Warning.")
            .error_if(*level == Level::Fail, "Failed."),
    )
}

async fn alarms(ctx: &PageContext<'_>) -> Html {
    let mut section = Section::new("Recent alarms");
    let found = section.or_note(
        audit_log::search(ctx, audit_log::lookup_request(&[("EventName", "Alarm")], 50)).await,
    );
    let mut seen_rules = std::collections::BTreeSet::new();
    for event in &found.events {
        let (rule, message) =
            (event.get("/additionalEventData/rule"), event.get("/additionalEventData/message"));
        if seen_rules.insert(rule) {
            let advice =
                ADVICE.iter().find(|(name, _)| *name == rule).map_or("", |(_, advice)| advice);
            section.rows.push(
                Row::new(
                    rule,
                    format!("{}, {}. {advice}", message.trim_end_matches('.'), event.ago(ctx)),
                )
                .linked(event.page_url()),
            );
        }
    }
    section.into_html_or(&found.describe_empty("alarms"))
}

fn nodes(ctx: &PageContext<'_>, samples: &[Sample]) -> Html {
    let mut section = Section::new("Nodes");
    for member in &ctx.replication.members {
        let name = format!("n{}", member.node);
        let summary =
            match samples.iter().find(|sample| sample.name == name).map(|sample| &sample.info.node)
            {
                Some(node) => format!(
                    "Version {}, up for {}",
                    node.version,
                    humanize::from_proto_duration(node.uptime)
                        .map_or_else(|| "an unknown time".to_owned(), humanize::duration)
                ),
                None if can_query(ctx, member) => "No response".to_owned(),
                None => "Not queried (run tidegate doctor)".to_owned(),
            };
        let row = Row::new(
            format!("{name} {}", member.region),
            format!("{summary}; {}.", ctx.replication.member_status(member)),
        );
        section.rows.push(
            row.success_if(member.unreachable_for.is_none(), "Reachable.")
                .warning_if(member.unreachable_for.is_some(), "Unreachable."),
        );
    }
    section.into_html()
}

fn groups(cluster: &DescribeClusterResponse, samples: &[Sample]) -> Html {
    let mut section = Section::new("Raft groups");
    for group in &cluster.groups {
        let mut statuses = samples.iter().flat_map(|sample| &sample.status.groups);
        let leader = statuses.find(|s| s.group == group.id && !s.leader.is_empty());
        let leader = leader
            .map_or_else(|| "No known leader".to_owned(), |s| format!("Leader: {}", s.leader));
        let voters: Vec<String> =
            serving_voters(group).iter().map(|voter| format!("n{voter}")).collect();
        let name = format!("g{}{}", group.id, if group.id == 0 { " (directory)" } else { "" });
        let change = describe_pending_change(group).map(|change| format!(" Status: {change}."));
        let (voters, change) = (voters.join(", "), change.unwrap_or_default());
        section.rows.push(
            Row::new(name, format!("{leader}. Voters in {}: {voters}.{change}", group.region))
                .warning_if(group.changing, "Membership change in progress."),
        );
    }
    section.into_html()
}

fn certificates(findings: &[Finding]) -> Html {
    let mut section = Section::new("Certificates");
    let found = findings.iter().filter(|finding| matches!(finding.check, "certificate" | "ca"));
    section.rows = found
        .map(|f| {
            Row::new(format!("{}: {}", f.subject, f.check), &f.message)
                .warning_if(f.level != Level::Ok, "Renew:")
        })
        .collect();
    section.into_html_or("No node reported a certificate.")
}

fn backups(ctx: &PageContext<'_>, samples: &[Sample]) -> Html {
    let mut section = Section::new("Backups");
    let times = samples.iter().filter_map(|sample| sample.info.node.last_backup);
    if let Some(time) = times.map(from_proto_timestamp).max() {
        let ago = humanize::ago(time, ctx.node.system_time());
        section.rows.push(Row::new("Cluster", format!("Last backup {ago}.")));
    }
    section.body = Html::render(&Command::new("tidegate backup create --to backups"));
    section.into_html_or(describe_no_backup(samples))
}

fn describe_no_backup(samples: &[Sample]) -> &'static str {
    if samples.is_empty() {
        "Unknown, because no node responded."
    } else {
        "The cluster has not been backed up."
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backups_are_unknown_without_a_response() {
        assert!(describe_no_backup(&[]).starts_with("Unknown"));
        assert!(describe_no_backup(&[Sample::default()]).contains("not been backed up"));
    }
}
