//! `--trail`: reads log files and replays their calls.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, BufRead, BufReader},
    path::{Path, PathBuf},
};

use flate2::bufread::MultiGzDecoder;
use serde_json::{Value, json};
use tidegate_base::text::escape;
use tidegate_files::InputDir;
use tidegate_policy_analysis::{
    snapshot::Snapshot,
    trail::{BrokenCall, ReplayOptions, Replayer, Report},
};

use crate::{
    commands::{BoxError, output::merge},
    files::{read_error, sorted_entries},
};

/// The first byte of a gzip file. No JSON text starts with it.
const GZIP_MAGIC: u8 = 0x1f;
/// The folder of a trail that has only digests and their signatures.
const DIGEST_FOLDER: &str = "CloudTrail-Digest";
/// Maximum number of broken calls in text output.
const LISTED_MAX: usize = 50;

/// The logs to replay.
#[derive(Debug, clap::Args)]
pub(super) struct TrailArgs {
    #[arg(long, value_name = "PATH")]
    #[arg(help = "CloudTrail file or directory whose calls to replay (repeatable)")]
    trail: Vec<PathBuf>,
}

impl TrailArgs {
    pub(super) fn is_given(&self) -> bool {
        !self.trail.is_empty()
    }

    /// Replays the logs, if there are any. `is_complete` is false if the new snapshot lacks some
    /// changes.
    pub(super) fn replay(
        &self,
        snapshots: [&Snapshot; 2],
        is_complete: bool,
    ) -> Result<Option<Report>, BoxError> {
        self.replay_for(snapshots, is_complete, None)
    }

    /// Like [`Self::replay`], optionally for `only` one principal.
    pub(super) fn replay_for(
        &self,
        snapshots: [&Snapshot; 2],
        is_complete: bool,
        only: Option<&str>,
    ) -> Result<Option<Report>, BoxError> {
        if !self.is_given() {
            return Ok(None);
        }
        let [old, new] = snapshots;
        let options = ReplayOptions { is_complete, only_principal: only };
        let mut replayer = Replayer::new(old, new, options);
        let mut seen = BTreeSet::new();
        for path in &self.trail {
            if path.is_dir() {
                read_directory(path, &mut seen, &mut replayer)?;
            } else if seen.insert(path.canonicalize().unwrap_or_else(|_| path.clone())) {
                read_file(path, &mut replayer).map_err(read_error(path))?;
            }
        }
        let report = replayer.finish();
        if report.events == 0 {
            return Err("found no events in the --trail files".into());
        }
        Ok(Some(report))
    }
}

/// Replays the files under `root` whose resolved paths are not in `seen`.
fn read_directory(
    root: &Path,
    seen: &mut BTreeSet<PathBuf>,
    replayer: &mut Replayer<'_>,
) -> Result<(), String> {
    let input = InputDir::open(root).map_err(read_error(root))?;
    let mut pending = vec![root.to_owned()];
    while let Some(path) = pending.pop() {
        let resolved = input.resolve(&path).map_err(read_error(&path))?;
        if path.ends_with(DIGEST_FOLDER) || !seen.insert(resolved.clone()) {
            continue;
        }
        if resolved.is_file() {
            read_file(&resolved, replayer).map_err(read_error(&path))?;
        } else {
            pending.extend(sorted_entries(&input, &path)?.into_iter().rev().map(|entry| entry.1));
        }
    }
    Ok(())
}

fn read_file(path: &Path, replayer: &mut Replayer<'_>) -> io::Result<()> {
    let mut file = BufReader::new(File::open(path)?);
    if file.fill_buf()?.first() == Some(&GZIP_MAGIC) {
        replayer.read(BufReader::new(MultiGzDecoder::new(file)))?;
    } else {
        replayer.read(file)?;
    }
    Ok(())
}

/// Adds the report to a JSON result.
pub(super) fn add_to(result: Value, report: Option<&Report>) -> Value {
    merge(result, report.map_or(Value::Null, |report| json!({ "replay": report })))
}

/// Formats the broken calls and the summary.
pub(super) fn to_text(report: Option<&Report>) -> String {
    let Some(report) = report else { return String::new() };
    let mut lines = vec![String::new()];
    for call in report.broken.iter().take(LISTED_MAX) {
        let BrokenCall { principal, action, resource, count, last_time } = call;
        lines.extend([
            format!("would break: {action}"),
            format!("  on       {resource}"),
            format!("  by       {principal}"),
            format!("  calls    {count}, last at {last_time}"),
        ]);
    }
    let omitted = report.broken.len().saturating_sub(LISTED_MAX);
    lines.extend((omitted > 0).then(|| format!("and {omitted} more; `-o json` lists them")));
    lines.extend(report.summary());
    lines.iter().map(|line| escape(line).into_owned() + "\n").collect()
}
