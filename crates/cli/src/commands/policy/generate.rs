//! `tidegate policy generate`: writes a least-privilege policy from gateway access logs.

mod usage;

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read as _},
    path::{Path, PathBuf},
    process::ExitCode,
    time::SystemTime,
};

pub use self::usage::{Report, Usage};
use tidegate_base::text::escape;

use crate::{
    BoxError,
    commands::{GlobalOptions, audit::parse_time, output},
    files::read_error,
    names::Name,
    profile::ACCESS_LOG_FILE,
};

/// Maximum length of a log line. The largest record is a `DeleteObjects` request for 1,000 keys.
const LINE_BYTES_MAX: u64 = 32 << 20;

/// The options that `tidegate policy generate` and `tidegate dev run` share.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct GeneratorArgs {
    /// Allow all S3 object keys with this prefix instead of those in the log (repeatable)
    ///
    /// Use it for keys that differ in every run, as in --key-prefix uploads/. It applies only to
    /// the actions and buckets that had such a key.
    #[arg(long, value_name = "PREFIX")]
    key_prefix: Vec<String>,
    /// Replace generated names and IDs with wildcards, and list each replacement
    ///
    /// Use it for resources that each run creates under a new name. A name keeps its chosen words,
    /// as in app-*. An ID, such as that of a KMS key, becomes a pattern that matches every such ID.
    /// Log streams widen to their group, and object keys without a --key-prefix to their bucket.
    #[arg(long)]
    wildcard_suffixes: bool,
    /// Also allow the requests that were denied
    #[arg(long)]
    include_denied: bool,
}

impl GeneratorArgs {
    /// Returns an empty record of the permissions that `principal` uses from `since` on.
    pub fn usage(&self, principal: Name, since: Option<SystemTime>) -> Usage {
        let mut usage = Usage::new(principal, since, self.key_prefix.clone(), self.include_denied);
        if self.wildcard_suffixes {
            usage.wildcard_suffixes();
        }
        usage
    }
}

/// Arguments of `tidegate policy generate`.
#[derive(Debug, clap::Args)]
pub(super) struct GenerateArgs {
    /// Name or ARN of a user or role
    ///
    /// A role matches all of its sessions.
    #[arg(long)]
    principal: Name,
    /// Ignore earlier requests: 10min, 2026-12-18 or 2026-12-18T10:00:00Z
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<SystemTime>,
    #[command(flatten)]
    generator: GeneratorArgs,
    /// Access logs, or - for stdin [default: the log of `tidegate dev --upstream`]
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
}

/// Prints the policy on stdout, and the ways in which it differs from the logs on stderr.
pub(super) fn run(args: GenerateArgs, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let GenerateArgs { principal, since, generator, mut files } = args;
    let is_development_log = files.is_empty();
    if is_development_log {
        files.push(development_log(&globals.profile)?);
    }
    let mut usage = generator.usage(principal, since);
    for path in &files {
        let result = if path.as_os_str() == "-" {
            read(io::stdin().lock(), "stdin", &mut usage)
        } else {
            let name = path.display().to_string();
            File::open(path).and_then(|file| read(BufReader::new(file), &name, &mut usage))
        };
        result.map_err(read_error(path))?;
    }
    if !is_development_log && !usage.has_node_records() {
        output::notice!(
            "note: found no IAM or STS permissions; only the log of `tidegate dev` records them"
        );
    }
    let report = usage.finish();
    for note in &report.notes {
        output::notice!("note: {note}");
    }
    for warning in &report.warnings {
        output::notice!("warning: {warning}");
    }
    let document = report.policy.map_err(|message| escape(&message).into_owned())?;
    output::print(&format!("{document}\n"))?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the access log of the development cluster that wrote `profile`.
fn development_log(profile: &Path) -> Result<PathBuf, String> {
    let path = profile.parent().unwrap_or(profile).join(ACCESS_LOG_FILE);
    if path.exists() {
        return Ok(path);
    }
    Err(format!(
        "`{}` does not exist: name an access log, or use the profile of `tidegate dev --upstream`",
        path.display()
    ))
}

fn read(mut log: impl BufRead, name: &str, usage: &mut Usage) -> io::Result<()> {
    let mut line = Vec::new();
    for number in 1_u64.. {
        line.clear();
        let length = log.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
        if length == 0 {
            break;
        }
        if length as u64 == LINE_BYTES_MAX && !line.ends_with(b"\n") {
            log.skip_until(b'\n')?;
        }
        usage.add_line(&line, || format!("{name}:{number}"));
    }
    Ok(())
}
