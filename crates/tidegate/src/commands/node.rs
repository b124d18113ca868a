//! `tidegate node`: one node from its settings, until it is told to stop.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
};

use rustix::fs::Mode;
use tidegate_cluster::config::NodeConfig;
use tidegate_net::platform::TokioPlatform;
use tidegate_node::{Node, NodeFailure};
use tidegate_store::check_data_directory;

use super::{Failure, Globals, join::join, output::print, report::Usage, settings, telemetry};

/// What to run.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The node's settings, a TOML file.
    #[arg(long, env = "TIDEGATE_CONFIG")]
    config: Option<PathBuf>,
    /// One setting, such as `listen.grpc=0.0.0.0:7401`; may come again. Goes before `TIDEGATE_NODE_LISTEN__GRPC` in the environment, which goes before the file.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Prints the settings as they are understood, and ends.
    #[arg(long)]
    print_config: bool,
    /// Joins with this token, which `tidegate cluster create-join-token` made for a node of this number and region. Settings without `peers` are filled
    /// in. A node that has joined goes on as it is.
    #[arg(long, value_name = "TOKEN", env = "TIDEGATE_JOIN", hide_env_values = true)]
    join: Option<String>,
    /// For one start of a node that was away while all voters of the directory that it knew were replaced: learns the directory anew from the nodes
    /// that the settings name, as a new node does.
    #[arg(long)]
    relearn: bool,
    /// Does what `tidegate cluster distrust NODE` does, without an operator's key. For one start of a voter of the directory.
    #[arg(long, value_name = "NODE")]
    distrust: Option<u64>,
}

/// Waits for SIGINT or SIGTERM.
pub(crate) async fn told_to_stop() -> Result<(), Failure> {
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    tokio::select! {
        biased;
        interrupted = tokio::signal::ctrl_c() => interrupted?,
        _ = terminate.recv() => {}
    }
    Ok(())
}

/// The settings of a file, under those of the environment and of `set`.
fn read(file: Option<&Path>, set: &[String]) -> Result<NodeConfig, Failure> {
    let file = match file {
        Some(path) => std::fs::read_to_string(path)
            .map_err(|e| format!("`{}` can't be read: {e}", path.display()))?,
        None => String::new(),
    };
    let settings = settings::merged(&file, std::env::vars(), set)?;
    if settings.trim().is_empty() {
        return Err(Usage("a node needs settings: name their file with --config".to_owned()).into());
    }
    // The settings of an incompatible build may be invalid too: report its data first.
    let table = settings.parse::<toml::Table>().unwrap_or_default();
    if let Some(data) = table.get("data").and_then(toml::Value::as_str) {
        check_data_directory(Path::new(data))?;
    }
    Ok(NodeConfig::from_toml(&settings)?)
}

/// The settings of a node that is not to run yet.
pub(crate) fn settings_of(file: &Path) -> Result<NodeConfig, Failure> {
    read(Some(file), &[])
}

/// Runs the node.
pub(crate) async fn run(args: Args, globals: &Globals) -> Result<ExitCode, Failure> {
    // What it writes is for nobody else on this machine.
    rustix::process::umask(Mode::from_raw_mode(0o077));
    let mut config = read(args.config.as_deref(), &args.set)?;
    config.relearn = args.relearn;
    config.distrust = args.distrust;
    if args.print_config {
        print(&config.to_toml()?)?;
        return Ok(ExitCode::SUCCESS);
    }
    let _telemetry = telemetry(globals, true, &config.telemetry.otlp_endpoint);
    if let Some(token) = &args.join {
        join(&mut config, token).await?;
    }
    if config.relearn && config.peers.is_empty() {
        return Err("--relearn needs `peers` in the settings: nodes that are there now".into());
    }
    let node = Node::start(config, Arc::new(TokioPlatform::new())).await?;
    tracing::info!(node = %node.id(), "the node runs");
    let (mut failed, mut begins_anew) = (None, false);
    tokio::select! {
        biased;
        told = told_to_stop() => told?,
        why = node.failed() => failed = Some(why),
        () = node.evicted() => begins_anew = true,
    }
    if failed.is_none() && !begins_anew {
        node.retire().await;
    } else {
        node.shutdown().await;
    }
    if begins_anew {
        return Err(replace_process().into());
    }
    match failed {
        None => Ok(ExitCode::SUCCESS),
        // The service manager restarts the node, which then reloads its durable state.
        Some(why @ NodeFailure::Store(_)) => Err(format!("the node ends, for {why}").into()),
        Some(NodeFailure::Task(failure)) => Err(format!("node stopped: {failure}").into()),
    }
}

/// Puts a fresh process of the same program in the place of this one: nothing of the evicted node is left in memory. Returns where that fails.
fn replace_process() -> std::io::Error {
    use std::os::unix::process::CommandExt as _;
    match std::env::current_exe() {
        Ok(program) => std::process::Command::new(program).args(std::env::args_os().skip(1)).exec(),
        Err(error) => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn obsolete_data_is_reported_before_obsolete_settings() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("db"), "data").unwrap();
        let file = directory.path().join("node.toml");
        let data = directory.path().display();
        std::fs::write(&file, format!("data = '{data}'\n[raft]\napply_version_max = 10")).unwrap();
        let error = settings_of(&file).unwrap_err().to_string();
        assert!(error.contains("no longer supported"), "{error}");
    }
}
