//! `tidegate audit verify`: holds the files of a sink against the hashes that the nodes keep.
//!
//! It trusts no signature in the sink: a thief of the key could have made it. And it asks every node of
//! the profile, so that the node that wrote the digests can't take one back. Where the nodes are
//! gone, [`signed`] goes by the signatures after all.

mod signed;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    process::ExitCode,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use clap::builder::ArgPredicate;
use serde::Serialize;
use tidegate_audit::files::{DigestFile, below_prefix, gunzip, minute};
use tidegate_authn::payload_hash;
use tidegate_client::Retries;
use tidegate_proto::audit::v1::{Digest, ListDigestsRequest, ListDigestsResponse};

use crate::{
    Failure,
    commands::{
        Globals,
        backup::place::Place,
        output::{for_programs, plain, print},
        report::{Usage, code},
    },
    profile::{self, Profile},
};

/// A node has this long for one page.
const PATIENCE: Duration = Duration::from_secs(10);

/// Pages of one node: decades of hourly digests.
const PAGES_MAX: usize = 1_000;
/// A digest reaches a second node within this time, and clocks differ by less.
const LATELY: Duration = Duration::from_mins(15);

/// The files to verify.
#[derive(Debug, clap::Args)]
#[expect(clippy::doc_markdown, reason = "these lines are the help")]
pub(crate) struct Args {
    /// The sink's folder, or s3://BUCKET/PREFIX with AWS's variables in the environment.
    place: Place,
    /// The sink's name, where several get files.
    #[arg(long)]
    sink: Option<String>,
    /// Another account; for operators.
    #[arg(long, default_value = "")]
    account: String,
    /// The first time: 30d, or a date. By default a year, within the days that the nodes keep; with --public-keys all files.
    #[arg(
        default_value_if("public_keys", ArgPredicate::IsPresent, "1970-01-01"),
        hide_default_value = true
    )]
    #[arg(long, value_name = "TIME", default_value = "365d", value_parser = super::moment)]
    since: SystemTime,
    /// Goes by signatures and asks no node, for a cluster that is lost or restored. FILE has the output of `aws cloudtrail list-public-keys`. May be repeated; needs --account.
    #[arg(long, value_name = "FILE")]
    public_keys: Vec<PathBuf>,
}

#[derive(Debug, Default, Serialize)]
struct Report {
    digests: usize,
    log_files: usize,
    /// The end of the last digest.
    until: String,
    /// Files that are newer than that.
    not_covered: usize,
    asked: Vec<String>,
    /// With public keys: the start and the end of each unbroken chain of digests.
    chains: Vec<[String; 2]>,
    witnesses: BTreeSet<String>,
    without_witness: usize,
    findings: Vec<String>,
}

/// The digests of one node, and the time since which it keeps them.
async fn digests_of(
    profile: &Profile,
    node: &str,
    args: &Args,
) -> Result<(Vec<Digest>, SystemTime), Failure> {
    let client = profile::connect(profile, node)
        .await?
        .with_retries(Retries { all_max: PATIENCE, ..Retries::default() });
    let mut request =
        ListDigestsRequest { account_id: args.account.clone(), after: Some(args.since.into()) };
    let mut all = Vec::new();
    for _ in 0..PAGES_MAX {
        let ListDigestsResponse { digests: page, kept_since } = client.send(&request).await?;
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
    Err("its list has no end: use --since".into())
}

fn end_of(digest: &Digest) -> SystemTime {
    digest.end_time.and_then(|time| time.try_into().ok()).unwrap_or(UNIX_EPOCH)
}

/// The digests that two nodes know. It moves `since` into the days that they keep.
async fn gather(
    args: &mut Args,
    globals: &Globals,
    report: &mut Report,
) -> Result<Vec<Digest>, Failure> {
    let profile = profile::read(&globals.profile)?;
    let nodes: Vec<String> =
        profile::endpoints(&profile, &globals.at)?.iter().map(|e| e.node.clone()).collect();
    let answers =
        futures::future::join_all(nodes.iter().map(|node| digests_of(&profile, node, args))).await;
    let is_unanswered = answers.iter().all(Result::is_err);
    let kept = answers.iter().flatten().map(|(_, since)| *since).min();
    args.since = args.since.max(kept.unwrap_or(UNIX_EPOCH));
    let mut all = BTreeMap::new();
    for (node, answer) in nodes.into_iter().zip(answers) {
        let digests = match answer {
            Ok((digests, _)) => digests,
            Err(error) if is_unanswered => return Err(error),
            Err(error) => {
                eprintln!("{node} gave no digests: {error}");
                continue;
            }
        };
        for mut digest in digests.into_iter().filter(|digest| end_of(digest) > args.since) {
            // A countersignature counts here only if its own node confirms it.
            let own = core::mem::take(&mut digest.witnesses)
                .into_iter()
                .filter(|witness| *witness == node);
            let name = (
                digest.key.clone(),
                digest.hash.clone(),
                end_of(&digest),
                digest.sink_name.clone(),
            );
            let (known, nodes) = all.entry(name).or_insert((digest, BTreeSet::new()));
            known.witnesses.extend(own);
            nodes.insert(node.clone());
        }
        report.asked.push(node);
    }
    // One node alone may have made a digest up.
    let (confirmed, alone): (Vec<_>, Vec<_>) =
        all.into_values().partition(|(_, nodes)| nodes.len() >= report.asked.len().min(2));
    for (digest, nodes) in alone.into_iter().filter(|(d, _)| end_of(d) < SystemTime::now() - LATELY)
    {
        report.findings.push(format!(
            "DISPUTED {}: only {} knows it",
            digest.key,
            String::from_iter(nodes)
        ));
    }
    Ok(confirmed.into_iter().map(|(digest, _)| digest).collect())
}

fn check_one_sink(digests: &[Digest]) -> Result<(), Usage> {
    let sinks: BTreeSet<&str> = digests.iter().map(|digest| &*digest.sink_name).collect();
    if sinks.len() > 1 {
        let names = Vec::from_iter(sinks).join(" or ");
        return Err(Usage(format!("name the sink with --sink: {names}")));
    }
    Ok(())
}

/// The files of the sink, and those that a digest has accounted for.
struct Files<'p> {
    place: &'p Place,
    there: BTreeSet<String>,
    listed: BTreeSet<String>,
}

impl Files<'_> {
    /// Gives the text of a file, or notes why it is not the one with this hash.
    async fn check(
        &mut self,
        key: &str,
        hash: &str,
        report: &mut Report,
    ) -> Result<Option<Vec<u8>>, Failure> {
        self.listed.insert(key.to_owned());
        if !self.there.contains(key) {
            report.findings.push(format!("MISSING  {key}"));
            return Ok(None);
        }
        let text = gunzip(&self.place.read(key).await?.0).filter(|text| payload_hash(text) == hash);
        if text.is_none() {
            report.findings.push(format!("CHANGED  {key}"));
        }
        Ok(text)
    }
}

/// The minute that a file is named after, if its folder is that day's.
fn named_minute(key: &str) -> Option<String> {
    let [_, _, kind, _, year, month, day, name] =
        key.split('/').collect::<Vec<_>>().try_into().ok()?;
    let time = name.split('_').nth(if kind == "CloudTrail" { 3 } else { 5 })?.get(..13)?;
    time.starts_with(&format!("{year}{month}{day}T")).then(|| time.to_owned())
}

fn minute_of(time: SystemTime) -> String {
    minute(
        u64::try_from(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()).unwrap_or(0),
    )
}

pub(super) async fn run(mut args: Args, globals: &Globals) -> Result<ExitCode, Failure> {
    let mut report = Report::default();
    let signed::Gathered { digests, unsigned, period } = if args.public_keys.is_empty() {
        let digests = gather(&mut args, globals, &mut report).await?;
        signed::Gathered { digests, ..Default::default() }
    } else {
        signed::gather(&args, &mut report).await?
    };
    check_one_sink(&digests)?;
    if digests.is_empty() && !unsigned.is_empty() {
        return report.tell(globals);
    }
    let last =
        digests.iter().filter(|d| end_of(d) < SystemTime::now() + LATELY).max_by_key(|d| end_of(d));
    let last = last
        .ok_or("the nodes know no digest of this account and sink yet: see `tidegate sink list`")?;
    let end = last.end_time.unwrap_or_default();
    let folder = last.key.split('/').take(2).collect::<Vec<_>>().join("/");
    let there = args.place.below(&folder).await?.into_iter().collect();
    let mut files = Files { place: &args.place, there, listed: unsigned };
    for digest in &digests {
        report.witnesses.extend(digest.witnesses.iter().cloned());
        report.without_witness += usize::from(digest.witnesses.is_empty());
        let Some(text) = files.check(&digest.key, &digest.hash, &mut report).await? else {
            continue;
        };
        report.digests += 1;
        for log in serde_json::from_slice::<DigestFile>(&text)?.log_files {
            let text =
                files.check(below_prefix(&log.s3_object), &log.hash_value, &mut report).await?;
            report.log_files += usize::from(text.is_some());
        }
    }
    // Log files long after the last digest show that later digests are gone.
    let closed = period.map_or_else(SystemTime::now, |period| end_of(last) + 2 * period);
    let open = minute_of(end_of(last))..=minute_of(closed.min(SystemTime::now()) + LATELY);
    // With no first time, no name can make a file too old to check.
    let is_old = |time: &String| args.since > UNIX_EPOCH && *time <= minute_of(args.since);
    let is_signature = |key: &str| {
        key.contains("/CloudTrail-Digest/")
            && key.strip_suffix(".signature").is_some_and(|of| files.listed.contains(of))
    };
    for key in files.there.difference(&files.listed).filter(|key| !is_signature(key)) {
        match named_minute(key) {
            Some(time) if open.contains(&time) || is_old(&time) => {
                report.not_covered += 1;
            }
            _ => report.findings.push(format!("UNLISTED {key}")),
        }
    }
    report.until = end.to_string();
    report.tell(globals)
}

impl Report {
    fn tell(&self, globals: &Globals) -> Result<ExitCode, Failure> {
        if !for_programs(globals.output, &serde_json::to_value(self)?)? {
            print(&plain(&self.for_people()))?;
        }
        Ok(if self.findings.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(code::BROKEN) })
    }

    fn for_people(&self) -> String {
        let Self { digests, log_files, until, not_covered, without_witness, .. } = self;
        let verdict = if self.findings.is_empty() { "valid" } else { "NOT VALID" };
        // A planted name must not add a line.
        let mut lines: Vec<_> =
            self.findings.iter().map(|line| line.replace('\n', "\\n")).collect();
        if until.is_empty() {
            return lines.join("\n") + "\nNOT VALID: none of these keys has signed a digest here\n";
        }
        lines.push(format!("{verdict}: {digests} digests and {log_files} log files are as they were written, up to {until}"));
        if *digests == 0 {
            lines.push("is this the place that holds the folder AWSLogs?".to_owned());
        }
        if self.findings.is_empty() && !self.witnesses.is_empty() {
            lines.push(format!(
                "countersigned by {}",
                self.witnesses.iter().cloned().collect::<Vec<_>>().join(", ")
            ));
        }
        if self.asked.is_empty() {
            lines.extend(
                self.chains
                    .iter()
                    .map(|[from, to]| format!("a chain of digests covers {from} to {to}")),
            );
            lines.push(
                "signatures prove nothing outside those times, and nothing if the key was stolen"
                    .to_owned(),
            );
            if self.findings.iter().any(|line| line.starts_with("UNSIGNED")) {
                lines.push(
                    "if the cluster has had another key, give --public-keys for that one too"
                        .to_owned(),
                );
            }
        } else if *without_witness > 0 {
            lines.push(format!(
                "no asked node of another region has countersigned {without_witness} of the digests"
            ));
        }
        if *not_covered > 0 {
            lines.push(format!("{not_covered} files lie outside that time, and were not checked"));
        }
        lines.join("\n") + "\n"
    }
}
