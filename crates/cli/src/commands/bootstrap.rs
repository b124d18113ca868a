//! `tidegate bootstrap`: permits the first voter to create a cluster (ADR 42).
//!
//! The command never opens the store, which the running node has locked. It does not create the
//! data directory either: that could have the wrong owner, or be in a copy of the node's files.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    path::PathBuf,
    process::ExitCode,
};

use tidegate_cluster::config::NodeConfig;

use super::{
    BoxError, GlobalOptions, health,
    output::{print, print_structured},
    settings,
};

/// Arguments of `tidegate bootstrap`.
#[derive(Debug, clap::Args)]
pub struct BootstrapArgs {
    /// Config file of the first voter (TOML)
    #[arg(long, env = "TIDEGATE_CONFIG")]
    config: Option<PathBuf>,
    /// Override a setting, as for `tidegate node` (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

/// Checks that the node could use a permit.
fn check(config: &NodeConfig) -> Result<(), String> {
    let node = config.node;
    let Some(bootstrap) = &config.bootstrap else {
        return Err(format!(
            "no [bootstrap] section lists n{node} as a voter: run this command on the first voter"
        ));
    };
    if let Some(first) = bootstrap.voters.iter().min().filter(|first| **first != node) {
        return Err(format!("n{node} is not the first voter: run this command on n{first}"));
    }
    if let Err(error) = File::open(&bootstrap.operator_secret_file) {
        let path = bootstrap.operator_secret_file.display();
        return Err(format!("a new cluster needs the operator's secret in `{path}`: {error}"));
    }
    if !config.data.is_dir() {
        return Err(format!(
            "the data directory `{}` does not exist: start n{node} first, and run this command on \
             its machine",
            config.data.display()
        ));
    }
    Ok(())
}

/// Creates the permit. Its owner does not matter: the node only looks for it and deletes it.
fn create_permit(config: &NodeConfig) -> io::Result<()> {
    // Root must not follow a symbolic link in a directory that the node can write.
    match tidegate_files::create(&config.bootstrap_permit(), tidegate_files::Access::Shared) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ => File::open(&config.data)?.sync_all(),
    }
}

/// Durably removes the node's permit, if it has one.
pub(super) fn remove_permit(config: &NodeConfig) -> Result<(), String> {
    let permit = config.bootstrap_permit();
    match fs::remove_file(&permit).and_then(|()| File::open(&config.data)?.sync_all()) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(format!("failed to remove `{}`: {error}", permit.display()))
        }
        _ => Ok(()),
    }
}

/// Runs the command.
pub(crate) async fn run(
    args: BootstrapArgs,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    globals.allow_only(&[])?;
    let config = settings::load(args.config.as_deref(), &args.set)?;
    let (node, permit) = (config.node, config.bootstrap_permit());
    // This only improves the message: a node that has a cluster deletes the permit unused.
    if health::is_ready(&config.listen.metrics).await {
        return Err(format!("n{node} already belongs to a cluster; nothing was changed").into());
    }
    check(&config)?;
    create_permit(&config).map_err(|e| format!("failed to write `{}`: {e}", permit.display()))?;
    if !print_structured(globals.output, &serde_json::json!({ "node": node, "permit": permit }))? {
        print(&format!(
            "n{node} will create a new cluster once it and its configured peers are running, \
             unless one of them\nalready has a cluster. Check the result with `tidegate doctor`.\n"
        ))?;
    }
    Ok(ExitCode::SUCCESS)
}
