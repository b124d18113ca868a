//! `tidegate doctor`: checks each node's health and its view of its peers, and suggests fixes.

use std::{
    error::Error,
    io,
    process::ExitCode,
    time::{Duration, Instant},
};

use rustls::CertificateError;
use tidegate_client::{CallError, Client};
use tidegate_doctor::{
    CAUSE_DETAIL, Description, Failure, Finding, Level, NodeInfo, NotServing, Outage, REGION_LOSS,
    Sample, Unreachable, check_identity, check_migration, check_profile, diagnose, explain_outage,
    explain_unselected, find_causes,
};
use tidegate_proto::{
    cluster::v1::{DescribeClusterRequest, DescribeClusterResponse, DescribeNodeRequest},
    membership::v1::DescribeMembershipRequest,
    propagation::v1::{GetReplicationStatusRequest, GetReplicationStatusResponse},
};

use super::{
    BoxError, GlobalOptions,
    human::{new_table, render_table},
    output::print_result,
    refresh,
    report::exit_code,
};
use crate::{
    clock,
    profile::{self, Endpoint, Profile, Source},
};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between the two samples that show whether log positions advance.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The most subjects that one row names.
const SUBJECTS_MAX: usize = 5;

/// Arguments of `tidegate doctor`.
#[derive(Debug, clap::Args)]
pub struct DoctorArgs {
    /// Show every check on its own row, including those that passed or follow from another
    #[arg(long)]
    all: bool,
}

fn unix_millis(time: Option<&prost_types::Timestamp>) -> Option<i64> {
    time.map(|t| t.seconds.saturating_mul(1_000) + i64::from(t.nanos) / 1_000_000)
}

fn now_millis() -> i64 {
    i64::try_from(clock::now().0).unwrap_or(i64::MAX)
}

/// Fetches a node's description of itself and of the cluster.
async fn sample_node(
    client: &Client,
    endpoint: &Endpoint,
) -> Result<(Sample, DescribeClusterResponse), BoxError> {
    let cluster = client.send(&DescribeClusterRequest {}).await?;
    let status = client.send(&GetReplicationStatusRequest {}).await?;
    let (started, sent_ms) = (Instant::now(), now_millis());
    let node = client.send(&DescribeNodeRequest {}).await?;
    let round_trip = started.elapsed();
    // It would otherwise count towards a quorum as the voter that it claims to be.
    if endpoint.untrusted && node.node != endpoint.node {
        return Err(format!("it claims to be {}", node.node.escape_debug()).into());
    }
    let half_trip_ms = i64::try_from(round_trip.as_millis() / 2).unwrap_or(0);
    let info = NodeInfo {
        // The offset is accurate to half the round trip, which is reported with it.
        offset_ms: unix_millis(node.now.as_ref()).map(|now| now - (sent_ms + half_trip_ms)),
        offset_error: round_trip / 2,
        certificate_expires_ms: unix_millis(node.certificate_expires.as_ref()),
        ca_expires_ms: unix_millis(node.ca_expires.as_ref()),
        node,
    };
    let sample = Sample { name: endpoint.node.clone(), info, status };
    Ok((sample, cluster))
}

/// Returns true if the error, or one of its causes, is a certificate from another CA.
fn is_foreign_certificate(error: &(dyn Error + 'static)) -> bool {
    if let Some(rustls::Error::InvalidCertificate(reason)) = error.downcast_ref() {
        return matches!(reason, CertificateError::UnknownIssuer | CertificateError::BadSignature);
    }
    // The source of an I/O error skips the error that it wraps.
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(wrapped) => is_foreign_certificate(wrapped),
        None => error.source().is_some_and(is_foreign_certificate),
    }
}

fn classify(endpoint: &Endpoint, error: &(dyn Error + 'static)) -> Unreachable {
    let failure = match error.downcast_ref::<CallError>() {
        Some(CallError::Rpc { status, .. }) if is_foreign_certificate(&**status) => {
            Failure::WrongCertificate
        }
        Some(call) => {
            let cause = call.detail(CAUSE_DETAIL).and_then(NotServing::from_name);
            Failure::of_response(call.reason(), cause)
        }
        None if is_foreign_certificate(error) => Failure::WrongCertificate,
        None => Failure::Other,
    };
    Unreachable { name: endpoint.node.clone(), failure, message: error.to_string() }
}

/// The result of all checks.
struct Report<'a> {
    /// Set if the nodes form two clusters or generations.
    split: Option<Outage>,
    outage: Option<Outage>,
    findings: &'a [Finding],
    /// For each finding, the one that it follows from.
    causes: Vec<Option<&'a Finding>>,
}

fn to_json(Report { split, outage, findings, causes }: &Report<'_>) -> serde_json::Value {
    let worst = findings.iter().map(|f| f.level).max().unwrap_or(Level::Ok);
    let reference = |f: &Finding| serde_json::json!({ "check": f.check, "subject": f.subject });
    let finding = |(f, cause): (&Finding, Option<&Finding>)| {
        serde_json::json!({
            "level": f.level.as_str(),
            "check": f.check,
            "subject": f.subject,
            "message": f.message,
            "advice": f.advice_for_subject(),
            "caused_by": cause.map(reference),
        })
    };
    let summary = |outage: &Outage| {
        let Outage { cause, advice, command } = outage;
        serde_json::json!({ "cause": cause, "advice": advice, "command": command })
    };
    serde_json::json!({
        "health": worst.as_str(),
        "split": split.as_ref().map(summary),
        "outage": outage.as_ref().map(summary),
        "findings": findings.iter().zip(causes.iter().copied()).map(finding).collect::<Vec<_>>(),
    })
}

/// Merges the findings that differ only in their subjects.
fn merge_subjects<'a>(findings: impl Iterator<Item = &'a Finding>) -> Vec<(&'a Finding, String)> {
    let key = |f: &'a Finding| (f.level, f.check, f.message.as_str(), f.advice);
    let mut rows: Vec<(&Finding, Vec<&str>)> = Vec::new();
    for finding in findings {
        match rows.iter_mut().find(|(first, _)| key(first) == key(finding)) {
            Some((_, subjects)) => subjects.push(&finding.subject),
            None => rows.push((finding, vec![&finding.subject])),
        }
    }
    let describe = |subjects: &[&str]| match subjects {
        [first, rest @ ..] if rest.len() >= SUBJECTS_MAX => {
            format!("{first} and {} more", rest.len())
        }
        _ => subjects.join(", "),
    };
    rows.into_iter().map(|(finding, subjects)| (finding, describe(&subjects))).collect()
}

/// Formats the cause, the findings and their totals. `all` lists every finding on its own row.
fn render(Report { split, outage, findings, causes }: &Report<'_>, all: bool) -> String {
    // A recovery is the wrong step while another side accepts writes.
    let lead = split.as_ref().or(outage.as_ref());
    let lead = lead.map_or_else(String::new, |Outage { cause, advice, command }| {
        let command = command.as_ref().map_or_else(String::new, |line| format!("    {line}\n\n"));
        format!("{cause}\n{advice}\n\n{command}")
    });
    let rows = if all {
        findings.iter().map(|f| (f, f.subject.clone())).collect()
    } else {
        let independent = findings.iter().zip(causes).filter(|(_, cause)| cause.is_none());
        merge_subjects(independent.map(|(f, _)| f).filter(|f| f.level != Level::Ok))
    };
    let hidden = match causes.iter().flatten().count() {
        count if count == 0 || all => String::new(),
        count => format!("Consequences that are not shown: {count}. Use --all to see them.\n"),
    };
    let mut table = new_table(&["", "check", "subject", "details", "suggested fix"]);
    for (f, subjects) in &rows {
        let advice =
            if *subjects == f.subject { f.advice_for_subject() } else { f.advice.to_owned() };
        table.add_row([f.level.as_str(), f.check, subjects, &f.message, &advice]);
    }
    let table = if rows.is_empty() { String::new() } else { render_table(&table) };
    let count = |level| findings.iter().filter(|f| f.level == level).count();
    let (ok, warn, failed) = (count(Level::Ok), count(Level::Warn), count(Level::Fail));
    let is_summarized =
        |f: &&Finding| !all && split.is_none() && f.check == REGION_LOSS && f.level == Level::Ok;
    let regions = merge_subjects(findings.iter().filter(is_summarized));
    let describe = |(f, regions): &(&Finding, String)| {
        format!("After the loss of {}, {}.\n", regions.replace(", ", " or "), f.message)
    };
    let regions: String = regions.iter().map(describe).collect();
    format!("{lead}{table}{hidden}{regions}{ok} passed, {warn} warnings, {failed} failed\n")
}

/// Explains why read replicas were left out, in place of the finding that the profile lacks them.
fn explain_skipped(findings: &mut [Finding], profile: &Profile) {
    let is_replica = |name: &str| profile.endpoints.iter().any(|e| e.untrusted && e.node == name);
    for finding in findings.iter_mut().filter(|f| f.check == "directory" && is_replica(&f.subject))
    {
        "not checked, because a read replica could reuse this session"
            .clone_into(&mut finding.message);
        finding.advice = "use a profile with an access key, which signs only for reading status";
    }
}

/// Returns whether a recovery may have evicted this voter while it still runs and accepts writes.
fn is_evicted_voter(profile: &Profile, endpoint: &Endpoint) -> bool {
    profile.memory.as_ref().is_some_and(|memory| memory.is_evicted_voter(&endpoint.node))
}

/// Returns the findings for the unfinished migrations that a node knows of.
async fn check_migrations(client: &Client) -> Vec<Finding> {
    let request = DescribeMembershipRequest {};
    match tokio::time::timeout(RESPONSE_TIMEOUT, client.send(&request)).await {
        Ok(Ok(membership)) => membership.migrations.iter().map(check_migration).collect(),
        Ok(Err(_)) | Err(_) => vec![Finding {
            level: Level::Warn,
            check: "migration",
            subject: "cluster".to_owned(),
            message: "not checked, because the node did not list the migrations".to_owned(),
            advice: "run `tidegate cluster migrations` to see the error",
        }],
    }
}

/// Samples the positions again, to distinguish a lagging node from a stalled one.
async fn sample_again(
    clients: &[(&Endpoint, Client)],
) -> Vec<(String, GetReplicationStatusResponse)> {
    tokio::time::sleep(SAMPLE_INTERVAL).await;
    let mut samples = Vec::new();
    for (endpoint, client) in clients {
        if let Ok(status) = client.send(&GetReplicationStatusRequest {}).await {
            samples.push((endpoint.node.clone(), status));
        }
    }
    samples
}

/// Runs the checks. Exits with 5 if any check fails.
pub(crate) async fn run(args: DoctorArgs, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let profile = refresh::read_profile(&globals.profile).await?;
    let (mut samples, mut unreachable, mut descriptions) = (Vec::new(), Vec::new(), Vec::new());
    let mut clients = Vec::new();
    // Query concurrently so that the timeouts of unreachable nodes do not add up.
    let profile = &profile;
    let mut endpoints = profile::status_endpoints(profile, &globals.at)?;
    if globals.at.is_empty() && profile.login.is_none() && profile.session_token.is_none() {
        endpoints.extend(profile.endpoints.iter().filter(|e| is_evicted_voter(profile, e)));
    }
    endpoints.sort_by_key(|endpoint| endpoint.untrusted);
    let query = endpoints.into_iter().map(|endpoint| async move {
        let query = async {
            let client = profile::connect_for_status(profile, endpoint).await?;
            let (sample, description) = sample_node(&client, endpoint).await?;
            Ok::<_, BoxError>((client, sample, description))
        };
        let timed_out = |_| Err(format!("no response within {RESPONSE_TIMEOUT:?}").into());
        (endpoint, tokio::time::timeout(RESPONSE_TIMEOUT, query).await.unwrap_or_else(timed_out))
    });
    let has_load_balancer = profile.endpoints.iter().any(|endpoint| endpoint.id().is_none());
    for (endpoint, result) in futures::future::join_all(query).await {
        match result {
            Ok((client, sample, description)) => {
                clients.push((endpoint, client));
                descriptions.push(description);
                samples.push(sample);
            }
            Err(_) if endpoint.source == Source::Departed && globals.at.is_empty() => {}
            // Behind a load balancer, this machine may have no route to the nodes themselves.
            Err(_) if endpoint.source == Source::Learned && has_load_balancer => {}
            Err(error) => unreachable.push(classify(endpoint, &*error)),
        }
    }
    let mut nodes = Vec::new();
    for ((sample, cluster), (endpoint, _)) in samples.iter().zip(&descriptions).zip(&clients) {
        let is_trusted = !endpoint.untrusted || is_evicted_voter(profile, endpoint);
        nodes.push(Description { sample, cluster, is_trusted });
    }
    // A node that was removed or cut off still describes the cluster as it last knew it.
    let rank = |node: &Description<'_>| (!node.is_trusted, node.sample.directory_age());
    let best = nodes.iter().zip(&clients).min_by_key(|(node, _)| rank(node));
    let cluster = best.map(|(node, _)| node.cluster.clone());
    let later_samples = sample_again(&clients).await;
    let (mut findings, split) = check_identity(&nodes);
    findings.extend(diagnose(
        cluster.as_ref(),
        &samples,
        &later_samples,
        &unreachable,
        now_millis(),
    ));
    if let Some((_, (_, client))) = best {
        findings.extend(check_migrations(client).await);
    }
    if globals.at.is_empty() {
        explain_skipped(&mut findings, profile);
    } else {
        explain_unselected(&mut findings);
    }
    let trusted: Vec<&Sample> = nodes.iter().filter(|n| n.is_trusted).map(|n| n.sample).collect();
    let outage = cluster.as_ref().and_then(|c| explain_outage(c, &trusted, &unreachable));
    if let Some(cluster) = &cluster {
        findings.extend(trusted.iter().filter_map(|sample| check_profile(cluster, sample)));
        findings.sort_by_key(|finding| core::cmp::Reverse(finding.level));
    }
    let causes = find_causes(&findings, cluster.as_ref());
    print_report(&Report { split, outage, findings: &findings, causes }, args.all, globals)
}

fn print_report(
    report: &Report<'_>,
    all: bool,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    print_result(globals.output, &to_json(report), || render(report, all))?;
    let failed = report.findings.iter().any(|f| f.level == Level::Fail);
    Ok(if failed { ExitCode::from(exit_code::CHECK_FAILED) } else { ExitCode::SUCCESS })
}
