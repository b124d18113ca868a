//! `tidegate audit verify`: checks a sink's files against the digests stored on the nodes.
//!
//! Signatures in the sink are not trusted, because an attacker with the signing key could forge
//! them. Every node in the profile is queried, so the node that wrote a digest cannot retract it.
//! If the nodes are lost, [`signed`] falls back to the signatures.

mod signed;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    process::ExitCode,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use clap::builder::ArgPredicate;
use serde::Serialize;
use serde_json::Value;
use tidegate_audit::files::{DigestFile, format_minute, gunzip, strip_sink_prefix};
use tidegate_authn::payload_hash;
use tidegate_base::text::escape;
use tidegate_client::Retries;
use tidegate_proto::audit::v1::{Digest, ListDigestsRequest, ListDigestsResponse};

use crate::{
    BoxError, clock,
    commands::{
        GlobalOptions,
        backup::location::StorageLocation,
        output::{notice, print_result},
        report::{UsageError, exit_code},
    },
    profile::{self, Profile},
};

const PAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum pages fetched per node, enough for decades of hourly digests.
const PAGES_MAX: usize = 1_000;
/// Upper bound on clock skew and on the time that a digest takes to reach a second node.
const GRACE_PERIOD: Duration = Duration::from_mins(15);

/// Arguments of `tidegate audit verify`.
#[derive(Debug, clap::Args)]
#[expect(clippy::doc_markdown, reason = "doc comments are help text")]
pub struct VerifyArgs {
    /// Sink directory, or s3://BUCKET/PREFIX
    ///
    /// S3 access uses the standard AWS environment variables.
    location: StorageLocation,
    /// Sink name, if several sinks receive files
    #[arg(long)]
    sink: Option<String>,
    /// Account to verify (operators only)
    #[arg(long, default_value = "")]
    account: String,
    /// Start time: a duration such as 30d, or a date
    ///
    /// Defaults to one year ago, limited by the nodes' retention period. With --public-keys,
    /// defaults to all files.
    #[arg(
        default_value_if("public_keys", ArgPredicate::IsPresent, "1970-01-01"),
        hide_default_value = true
    )]
    #[arg(long, value_name = "TIME", default_value = "365d", value_parser = super::parse_time)]
    since: SystemTime,
    /// Verify signatures offline instead of querying nodes
    ///
    /// Use this if the cluster is lost. FILE contains the output of
    /// `aws cloudtrail list-public-keys`. Repeatable; requires --account.
    #[arg(long, value_name = "FILE")]
    public_keys: Vec<PathBuf>,
}

#[derive(Debug, Default, Serialize)]
struct VerifyReport {
    digests: usize,
    log_files: usize,
    /// End time of the last digest.
    until: String,
    /// Number of files outside the verified period.
    not_covered: usize,
    queried_nodes: Vec<String>,
    /// The nodes whose digests could not be fetched.
    failed_nodes: Vec<String>,
    /// Start and end time of each unbroken digest chain. Only set with `--public-keys`.
    chains: Vec<[String; 2]>,
    witnesses: BTreeSet<String>,
    without_witness: usize,
    findings: Vec<String>,
}

/// Returns one node's digests and the start of its retention period.
async fn fetch_digests(
    profile: &Profile,
    endpoint: &profile::Endpoint,
    args: &VerifyArgs,
) -> Result<(Vec<Digest>, SystemTime), BoxError> {
    let client = profile::connect_for_status(profile, endpoint)
        .await?
        .with_retries(Retries { total_timeout: PAGE_TIMEOUT, ..Retries::default() });
    let mut request =
        ListDigestsRequest { account_id: args.account.clone(), after: Some(args.since.into()) };
    let mut all = Vec::new();
    for _ in 0..PAGES_MAX {
        let ListDigestsResponse { digests: page, retained_since: kept_since } =
            client.send(&request).await?;
        let seconds = |time: Option<prost_types::Timestamp>| time.map(|time| time.seconds);
        let Some(last) = page.last().filter(|last| seconds(last.end_time) > seconds(request.after))
        else {
            return Ok((all, kept_since.unwrap_or_default().try_into()?));
        };
        request.after = last.end_time;
        all.extend(
            page.into_iter()
                .filter(|digest| args.sink.as_ref().is_none_or(|name| *name == digest.sink_name)),
        );
    }
    Err("too many digests: narrow the range with --since".into())
}

fn end_time(digest: &Digest) -> SystemTime {
    digest.end_time.and_then(|time| time.try_into().ok()).unwrap_or(UNIX_EPOCH)
}

/// Returns the digests that at least two nodes have, and clamps `args.since` to the retention
/// period.
async fn collect_digests(
    args: &mut VerifyArgs,
    globals: &GlobalOptions,
    report: &mut VerifyReport,
) -> Result<Vec<Digest>, BoxError> {
    let profile = profile::read(&globals.profile)?;
    let endpoints = profile::status_endpoints(&profile, &globals.at)?;
    let results =
        futures::future::join_all(endpoints.iter().map(|e| fetch_digests(&profile, e, args))).await;
    let all_failed = results.iter().all(Result::is_err);
    let retention_starts: Vec<SystemTime> =
        results.iter().flatten().map(|(_, since)| *since).collect();
    args.since = args.since.max(retention_starts.iter().copied().min().unwrap_or(UNIX_EPOCH));
    let mut all = BTreeMap::new();
    for (node, result) in endpoints.iter().map(|e| e.node.clone()).zip(results) {
        let digests = match result {
            Ok((digests, _)) => digests,
            Err(error) if all_failed => return Err(error),
            Err(error) => {
                notice!("failed to fetch digests from {node}: {error}");
                report.failed_nodes.push(node);
                continue;
            }
        };
        for mut digest in digests.into_iter().filter(|digest| end_time(digest) > args.since) {
            // Count a countersignature only if the node that made it confirms it.
            let own = core::mem::take(&mut digest.witnesses)
                .into_iter()
                .filter(|witness| *witness == node);
            let name = (
                digest.key.clone(),
                digest.hash.clone(),
                end_time(&digest),
                digest.sink_name.clone(),
            );
            let (known, nodes) = all.entry(name).or_insert((digest, BTreeSet::new()));
            known.witnesses.extend(own);
            nodes.insert(node.clone());
        }
        report.queried_nodes.push(node);
    }
    // A digest that only one node has could be forged, unless the others keep only newer ones.
    let witnesses_needed = |digest: &Digest| {
        retention_starts.iter().filter(|since| **since <= end_time(digest)).count().min(2)
    };
    let (confirmed, unconfirmed): (Vec<_>, Vec<_>) =
        all.into_values().partition(|(digest, nodes)| nodes.len() >= witnesses_needed(digest));
    for (digest, nodes) in
        unconfirmed.into_iter().filter(|(d, _)| end_time(d) < SystemTime::now() - GRACE_PERIOD)
    {
        let node = String::from_iter(nodes);
        report.findings.push(format!("DISPUTED {}: only {node} has this digest", digest.key));
    }
    Ok(confirmed.into_iter().map(|(digest, _)| digest).collect())
}

fn check_one_sink(digests: &[Digest]) -> Result<(), UsageError> {
    let sinks: BTreeSet<&str> = digests.iter().map(|digest| &*digest.sink_name).collect();
    if sinks.len() > 1 {
        let names = Vec::from_iter(sinks).join(" or ");
        return Err(UsageError(format!("select a sink with --sink: {names}")));
    }
    Ok(())
}

/// The files present in the sink, and those listed by a digest.
struct SinkFiles<'p> {
    location: &'p StorageLocation,
    present: BTreeSet<String>,
    listed: BTreeSet<String>,
}

impl SinkFiles<'_> {
    /// Returns a file's contents, or records a finding if it is missing or does not match `hash`.
    async fn check(
        &mut self,
        key: &str,
        hash: &str,
        report: &mut VerifyReport,
    ) -> Result<Option<Vec<u8>>, BoxError> {
        self.listed.insert(key.to_owned());
        if !self.present.contains(key) {
            report.findings.push(format!("MISSING  {key}"));
            return Ok(None);
        }
        let text =
            gunzip(&self.location.read(key).await?.0).filter(|text| payload_hash(text) == hash);
        if text.is_none() {
            report.findings.push(format!("CHANGED  {key}"));
        }
        Ok(text)
    }
}

/// Returns the timestamp in a file's name, if it matches the date of its directory.
pub(crate) fn minute_from_key(key: &str) -> Option<String> {
    let [_, _, kind, _, year, month, day, name] =
        key.split('/').collect::<Vec<_>>().try_into().ok()?;
    let time = name.split('_').nth(if kind == "CloudTrail" { 3 } else { 5 })?.get(..13)?;
    time.starts_with(&format!("{year}{month}{day}T")).then(|| time.to_owned())
}

fn format_system_time(time: SystemTime) -> String {
    format_minute(clock::to_millis(time).0)
}

pub(super) async fn run(
    mut args: VerifyArgs,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let mut report = VerifyReport::default();
    let signed::DigestSet { digests, unsigned, period } = if args.public_keys.is_empty() {
        let digests = collect_digests(&mut args, globals, &mut report).await?;
        signed::DigestSet { digests, ..Default::default() }
    } else {
        signed::collect_digests(&args, &mut report).await?
    };
    check_one_sink(&digests)?;
    if digests.is_empty() && !unsigned.is_empty() {
        return report.emit(globals);
    }
    let last = digests
        .iter()
        .filter(|d| end_time(d) < SystemTime::now() + GRACE_PERIOD)
        .max_by_key(|d| end_time(d));
    let last =
        last.ok_or("no digests exist yet for this account and sink: see `tidegate sink list`")?;
    let end = last.end_time.ok_or("the last digest has no end time")?;
    let folder = last.key.split('/').take(2).collect::<Vec<_>>().join("/");
    let present = args.location.list_files(&folder).await?.into_iter().collect();
    let mut files = SinkFiles { location: &args.location, present, listed: unsigned };
    for digest in &digests {
        report.witnesses.extend(digest.witnesses.iter().cloned());
        report.without_witness += usize::from(digest.witnesses.is_empty());
        let Some(text) = files.check(&digest.key, &digest.hash, &mut report).await? else {
            continue;
        };
        report.digests += 1;
        for log in serde_json::from_slice::<DigestFile>(&text)?.log_files {
            let text = files
                .check(strip_sink_prefix(&log.s3_object), &log.hash_value, &mut report)
                .await?;
            report.log_files += usize::from(text.is_some());
        }
    }
    // Log files much newer than the last digest indicate that later digests were deleted.
    let closed = period.map_or_else(SystemTime::now, |period| end_time(last) + 2 * period);
    let open = format_system_time(end_time(last))
        ..=format_system_time(closed.min(SystemTime::now()) + GRACE_PERIOD);
    // Without a start time, a file cannot evade the check by having an old name.
    let is_old = |time: &String| args.since > UNIX_EPOCH && *time <= format_system_time(args.since);
    let is_signature = |key: &str| {
        key.contains("/CloudTrail-Digest/")
            && key
                .strip_suffix(".signature")
                .is_some_and(|digest_key| files.listed.contains(digest_key))
    };
    for key in files.present.difference(&files.listed).filter(|key| !is_signature(key)) {
        match minute_from_key(key) {
            Some(time) if open.contains(&time) || is_old(&time) => {
                report.not_covered += 1;
            }
            _ => report.findings.push(format!("UNLISTED {key}")),
        }
    }
    report.until = end.to_string();
    report.emit(globals)
}

/// Returns a matching record from a log file that a digest signed by one of `public_keys` lists.
/// Files that fail verification are reported and ignored.
pub(crate) async fn find_signed_record(
    location: StorageLocation,
    public_keys: Vec<PathBuf>,
    account: String,
    since: SystemTime,
    is_match: impl Fn(&Value) -> bool,
) -> Result<Option<Value>, BoxError> {
    let args = VerifyArgs { location, sink: None, account, since, public_keys };
    let mut report = VerifyReport::default();
    let digests = signed::collect_digests(&args, &mut report).await?.digests;
    let present = args.location.list_files(&format!("AWSLogs/{}", args.account)).await?;
    let present = present.into_iter().collect();
    let mut files = SinkFiles { location: &args.location, present, listed: BTreeSet::new() };
    for digest in &digests {
        let Some(text) = files.check(&digest.key, &digest.hash, &mut report).await? else {
            continue;
        };
        for log in serde_json::from_slice::<DigestFile>(&text)?.log_files {
            let key = strip_sink_prefix(&log.s3_object);
            let Some(text) = files.check(key, &log.hash_value, &mut report).await? else {
                continue;
            };
            let file: Value = serde_json::from_slice(&text)?;
            let records = super::items_at(&file, "/Records");
            if let Some(record) = records.iter().find(|record| is_match(record)) {
                return Ok(Some(record.clone()));
            }
        }
    }
    for finding in &report.findings {
        notice!("{finding}");
    }
    Ok(None)
}

impl VerifyReport {
    /// Returns the verdict and the exit code. A single node could have forged its digests, so it
    /// proves nothing if the others failed to respond.
    fn verdict(&self) -> (&'static str, u8) {
        if !self.findings.is_empty() {
            ("NOT VALID", exit_code::CHECK_FAILED)
        } else if self.queried_nodes.len() < 2 && !self.failed_nodes.is_empty() {
            ("unknown", exit_code::CHECK_UNKNOWN)
        } else {
            ("valid", 0)
        }
    }

    fn emit(&self, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
        print_result(globals.output, &serde_json::to_value(self)?, || self.to_text())?;
        Ok(ExitCode::from(self.verdict().1))
    }

    fn to_text(&self) -> String {
        let Self { digests, log_files, until, not_covered, without_witness, .. } = self;
        let (verdict, _) = self.verdict();
        // Escape newlines so that a crafted file name cannot inject output lines.
        let mut lines: Vec<_> =
            self.findings.iter().map(|line| escape(line).into_owned()).collect();
        if until.is_empty() {
            return lines.join("\n")
                + "\nNOT VALID: no digest is signed by any of the given keys\n";
        }
        lines.push(format!(
            "{verdict}: verified {digests} digests and {log_files} log files up to {until}"
        ));
        if !self.failed_nodes.is_empty() {
            lines
                .push(format!("not compared with the digests of {}", self.failed_nodes.join(", ")));
        }
        if *digests == 0 {
            lines.push("check that the location contains the AWSLogs directory".to_owned());
        }
        if self.findings.is_empty() && !self.witnesses.is_empty() {
            lines.push(format!(
                "countersigned by {}",
                self.witnesses.iter().cloned().collect::<Vec<_>>().join(", ")
            ));
        }
        if self.queried_nodes.is_empty() {
            lines.extend(
                self.chains
                    .iter()
                    .map(|[from, to]| format!("a digest chain covers {from} to {to}")),
            );
            lines.push(
                "signatures prove nothing outside these periods, or if the signing key was stolen"
                    .to_owned(),
            );
            if self.findings.iter().any(|line| line.starts_with("UNSIGNED")) {
                lines.push(
                    "if the cluster has used another key, pass it with --public-keys too"
                        .to_owned(),
                );
            }
        } else if *without_witness > 0 {
            lines.push(format!(
                "{without_witness} digests are not countersigned by a queried node in another \
                 region"
            ));
        }
        if *not_covered > 0 {
            lines.push(format!("{not_covered} files are outside this period and were not checked"));
        }
        lines.join("\n") + "\n"
    }
}
