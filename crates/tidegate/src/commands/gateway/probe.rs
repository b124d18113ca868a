//! `tidegate gateway probe`: tests a store's features, and writes its profile.

use std::{path::PathBuf, process::ExitCode};

use tidegate_gateway::Probe;
use tokio::signal::unix::{SignalKind, signal};

use super::{BoxError, UpstreamArgs, output};

/// Arguments of `tidegate gateway probe`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("upstream_profile", |arg| arg.hide(true)))]
pub(super) struct ProbeArgs {
    /// File to write the profile to, for --upstream-profile
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    upstream: UpstreamArgs,
}

/// Prints one line for each feature. Fails if it is interrupted, or cannot clean up.
pub(super) async fn run(args: &ProbeArgs) -> Result<ExitCode, BoxError> {
    let probe = Probe::connect(&args.upstream.config()?).await?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    eprintln!("Probing in scratch buckets named {}*", probe.prefix());
    // Nothing is printed until the buckets are deleted, because the terminal may be gone.
    let mut running = probe.run();
    let report = loop {
        tokio::select! {
            report = &mut running => break report,
            _ = interrupt.recv() => probe.stop(),
            _ = terminate.recv() => probe.stop(),
            _ = hangup.recv() => probe.stop(),
        }
    };
    for name in &report.leftovers {
        eprintln!("Failed to delete the scratch bucket {name}. Delete it in the store.");
    }
    if probe.is_stopped() {
        return Err("interrupted; no profile was written".into());
    }
    for (feature, result) in &report.findings {
        let verdict = result.as_ref().map_or_else(ToString::to_string, |()| "yes".into());
        output::print(&format!("{feature:<38} {verdict}\n"))?;
    }
    let name = args.file.display();
    probe.save(&report, &args.file).map_err(|error| format!("failed to write {name}: {error}"))?;
    eprintln!(
        "Wrote {name}, which turns on the features marked yes. No object was seen to expire, \
         because that takes at least a day: yes for lifecycle means that the store announced it."
    );
    if !probe.kind().is_unrecognized() {
        let kind = probe.kind().name();
        eprintln!("The store is {kind}, so a gateway uses its built-in profile instead.");
    }
    Ok(if report.leftovers.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
