//! The operator's page: the findings of `tidegate doctor`, with nodes, groups and alarms.

use std::time::Duration;

use futures::future::join_all;
use tidegate_doctor::{Finding, Level, Own, Sample, diagnose};
use tidegate_proto::cluster::v1::{DescribeClusterResponse, DescribeNodeResponse};

use super::map::STATUS;
use crate::{
    command::Command,
    frame::{Page, Sheet},
    html::Html,
    node::{At, Member, Refusal},
    section::{Row, Section},
    trail,
    visit::Visit,
    words::{self, count, read_timestamp},
};

/// The pause between two looks at a node that is behind: it tells a slow node from a stuck one.
const SECOND_LOOK: Duration = Duration::from_secs(1);

/// The first step after each alarm of the audit trail.
const ADVICE: [(&str, &str); 10] = [
    ("TokenReused", "Somebody has copied a file of tokens. Examine the device of its owner."),
    ("RootRecovery", "If the owner has not asked for it, cancel it and replace the recovery key."),
    ("RootUsed", "If nobody expected it, replace the root user’s credentials."),
    ("SinkFailed", "See its error with tidegate sink list."),
    ("RecordsLost", "Look at the node’s disk and log."),
    ("AdministratorChanged", "Check that the change was meant."),
    ("ManyRefusals", "Look at the denied calls under Audit, and quarantine a leaked key."),
    ("ManyNamesTried", "Block the network if it is not yours."),
    ("DormantKeyUsed", "Ask the key’s owner, and turn it off if in doubt."),
    ("Quarantine", "Remove the cause before the quarantine ends."),
];

pub(super) fn method(name: &str) -> String {
    format!("/tidegate.cluster.v1.ClusterService/{name}")
}

async fn sample(visit: &Visit<'_>, member: &Member) -> Result<Sample, Refusal> {
    if member.silent.is_some() && !visit.viewer.is_development {
        return Err(Refusal::new("ServiceUnavailable", visit.pulse.age_of(member)));
    }
    let at = At::Node(member.node);
    let status = visit.grpc_at(at, STATUS, &()).await?;
    let sent = visit.node.machine_time().0;
    let node: DescribeNodeResponse = visit.grpc_at(at, &method("DescribeNode"), &()).await?;
    let half_trip = visit.node.machine_time().0.saturating_sub(sent) / 2;
    let millis = |time| read_timestamp(time).0.cast_signed();
    let own = Own {
        offset_ms: node.now.map(|now| millis(now).saturating_sub((sent + half_trip).cast_signed())),
        offset_error: Duration::from_millis(half_trip),
        certificate_ms: node.certificate_expires.map(millis),
        authority_ms: node.authority_expires.map(millis),
        links: Vec::new(),
        node,
    };
    Ok(Sample { name: format!("n{}", member.node), own, status })
}

/// True for the nodes that the console shows the person's session to.
fn is_asked(visit: &Visit<'_>, member: &Member) -> bool {
    member.is_voter || member.node == visit.pulse.node || visit.viewer.is_development
}

async fn examine(
    visit: &Visit<'_>,
    cluster: &DescribeClusterResponse,
) -> (Vec<Sample>, Vec<Finding>) {
    let asked: Vec<&Member> = visit.pulse.members.iter().filter(|m| is_asked(visit, m)).collect();
    let (mut samples, mut silent, mut later) = (Vec::new(), Vec::new(), Vec::new());
    for (member, answer) in asked.iter().zip(join_all(asked.iter().map(|m| sample(visit, m))).await)
    {
        match answer {
            Ok(sample) => samples.push(sample),
            Err(refusal) => silent.push((format!("n{}", member.node), refusal.message)),
        }
    }
    if asked.iter().any(|member| member.silent.is_none() && member.behind >= Some(SECOND_LOOK)) {
        visit.node.sleep(SECOND_LOOK).await;
        let again = join_all(asked.iter().map(|m| sample(visit, m))).await;
        later.extend(again.into_iter().flatten().map(|sample| (sample.name, sample.status)));
    }
    // A node that was not asked must not count as one that does not answer.
    let was_asked = |id: &u64| asked.iter().any(|member| member.node == *id);
    let unseen: Vec<String> = cluster
        .groups
        .iter()
        .filter(|g| !g.voters.iter().all(was_asked))
        .map(|g| format!("g{}", g.id))
        .collect();
    let mut findings = diagnose(
        Some(cluster),
        &samples,
        &later,
        &silent,
        visit.node.machine_time().0.cast_signed(),
    );
    findings.retain(|f| match f.check {
        "quorum" | "leader" => !unseen.contains(&f.about),
        "directory" => {
            !cluster.nodes.iter().any(|n| !was_asked(&n.id) && format!("n{}", n.id) == f.about)
        }
        _ => true,
    });
    findings.sort_by_key(|finding| (core::cmp::Reverse(finding.level), finding.check));
    (samples, findings)
}

pub(crate) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    if !visit.viewer.is_operator {
        return Err(Refusal::new("AccessDenied", "This page is for the operator’s account."));
    }
    let cluster: DescribeClusterResponse = visit.grpc(&method("DescribeCluster"), &()).await?;
    visit.require("tidegate:GetReplicationStatus", "*")?;
    visit.require("tidegate:DescribeNode", "*")?;
    let (samples, findings) = examine(visit, &cluster).await;
    let mut troubles = Section::new("Findings");
    let unwell: Vec<&Finding> = findings.iter().filter(|f| f.level != Level::Ok).collect();
    troubles.rows = unwell
        .chunk_by(|a, b| (a.check, &a.means) == (b.check, &b.means))
        .filter_map(trouble)
        .collect();
    troubles.body = Html::of(&Command::new("tidegate doctor --all"));
    let heading = match findings.first().map(|finding| finding.level) {
        Some(Level::Ok) if samples.len() < cluster.nodes.len() => {
            "The nodes that were asked are well"
        }
        Some(Level::Ok) => "The cluster is well",
        Some(Level::Warn) => "The cluster deserves a look",
        _ => "The cluster is not well",
    };
    let lead = format!(
        "{} of {} passed, on {} of {}.",
        findings.len() - unwell.len(),
        count(findings.len(), "check"),
        samples.len(),
        count(cluster.nodes.len(), "node")
    );
    let sections = vec![
        troubles.draw_or("Nothing to do."),
        alarms(visit).await,
        nodes(visit, &samples),
        groups(&cluster, &samples),
        certificates(&findings),
        backups(visit, &samples),
    ];
    Ok(Sheet { heading: heading.to_owned(), lead, sections, ..Sheet::default() }.into())
}

/// One row for findings that say the same of several nodes or groups.
fn trouble(alike: &[&Finding]) -> Option<Row> {
    let Finding { level, check, means, advice, .. } = alike.first()?;
    let about = alike.iter().map(|finding| finding.about.as_str()).collect::<Vec<_>>().join(", ");
    let text = format!("{about}: {means}. What to do: {advice}.").replace('`', "");
    Some(Row::new(*check, text).warning_if(*level == Level::Bad, "Bad."))
}

async fn alarms(visit: &Visit<'_>) -> Html {
    let mut section = Section::new("Latest alarms");
    let found =
        section.noting(trail::search(visit, trail::having(&[("EventName", "Alarm")], 50)).await);
    let mut shown = std::collections::BTreeSet::new();
    for event in &found.events {
        let (rule, message) =
            (event.get("/additionalEventData/rule"), event.get("/additionalEventData/message"));
        if shown.insert(rule) {
            let advice =
                ADVICE.iter().find(|(name, _)| *name == rule).map_or("", |(_, advice)| advice);
            section.rows.push(
                Row::new(
                    rule,
                    format!("{}, {}. {advice}", message.trim_end_matches('.'), event.ago(visit)),
                )
                .linked(event.page()),
            );
        }
    }
    section.draw_or("None in this account’s trail.")
}

fn nodes(visit: &Visit<'_>, samples: &[Sample]) -> Html {
    let mut section = Section::new("Nodes");
    for member in &visit.pulse.members {
        let name = format!("n{}", member.node);
        let facts = match samples
            .iter()
            .find(|sample| sample.name == name)
            .map(|sample| &sample.own.node)
        {
            Some(node) => format!(
                "Version {}, up for {}",
                node.version,
                words::span(words::read_duration(node.uptime).unwrap_or_default())
            ),
            None if is_asked(visit, member) => "No answer".to_owned(),
            None => "Only tidegate doctor asks it".to_owned(),
        };
        let row = Row::new(
            format!("{name} {}", member.region),
            format!("{facts}; {}.", visit.pulse.age_of(member)),
        );
        section.rows.push(row.warning_if(member.silent.is_some(), "Cut off."));
    }
    section.draw()
}

fn groups(cluster: &DescribeClusterResponse, samples: &[Sample]) -> Html {
    let mut section = Section::new("Groups");
    for group in &cluster.groups {
        let mut statuses = samples.iter().flat_map(|sample| &sample.status.groups);
        let leader = statuses.find(|s| s.group == group.id && !s.leader.is_empty());
        let leader = leader
            .map_or_else(|| "No leader is known".to_owned(), |s| format!("{} leads", s.leader));
        let voters: Vec<String> = group.voters.iter().map(|voter| format!("n{voter}")).collect();
        let name = format!("g{}{}", group.id, if group.id == 0 { ", the directory" } else { "" });
        section.rows.push(
            Row::new(name, format!("{leader}. Voters in {}: {}.", group.region, voters.join(", ")))
                .warning_if(group.changing, "Voters change."),
        );
    }
    section.draw()
}

fn certificates(findings: &[Finding]) -> Html {
    let mut section = Section::new("Certificates");
    let found =
        findings.iter().filter(|finding| matches!(finding.check, "certificate" | "authority"));
    section.rows = found
        .map(|f| {
            Row::new(format!("{}: {}", f.about, f.check), &f.means)
                .warning_if(f.level != Level::Ok, "Renew:")
        })
        .collect();
    section.draw_or("No node has told of one.")
}

fn backups(visit: &Visit<'_>, samples: &[Sample]) -> Html {
    let mut section = Section::new("Backups");
    for sample in samples {
        if let Some(time) = sample.own.node.last_backup.map(read_timestamp) {
            let ago = words::ago(time, visit.node.machine_time());
            section.rows.push(Row::new(&sample.name, format!("Gave a backup {ago}.")));
        }
    }
    section.body = Html::of(&Command::new("tidegate backup create --to backups"));
    section.draw_or("None of the nodes that answered has ever given one.")
}
