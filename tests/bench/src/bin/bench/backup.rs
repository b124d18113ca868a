//! Benchmarks backup size and the time to create, verify and restore a backup.

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use tidegate_bench::{BoxError, Cluster};

use crate::compare::accounts::fill;

/// Options for the backup benchmark.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Number of users, each with a policy and an access key
    #[arg(long, default_value_t = 10_000)]
    users: usize,
}

/// Runs a command and returns how long it took.
fn timed(command: &mut Command) -> Result<Duration, BoxError> {
    let start = Instant::now();
    let status = command.stdout(Stdio::null()).status()?;
    if !status.success() {
        return Err(format!("{command:?} failed").into());
    }
    Ok(start.elapsed())
}

/// Populates one node, backs it up, restores the backup into a new cluster and prints the results.
pub(crate) async fn run(binary: &Path, args: &Args) -> Result<(), BoxError> {
    let dir = tempfile::tempdir()?;
    let (old, new, backups) =
        (dir.path().join("old"), dir.path().join("new"), dir.path().join("backups"));
    let mut cluster = Cluster::create(binary, &old)?;
    cluster.retain_nodes(&[1])?;
    cluster.start(1)?;
    fill(&cluster.client(1).await?, args.users, Duration::MAX).await?;

    let mut create = Command::new(binary);
    create.arg("--profile").arg(old.join("profile.toml")).args(["--at", "n1"]);
    let create_time = timed(create.args(["backup", "create", "--to"]).arg(&backups))?;
    let file = fs::read_dir(&backups)?.next().ok_or("no backup")??.path();
    let key = old.join("cluster.key");
    let mut verify = Command::new(binary);
    verify.args(["backup", "verify"]).arg(&file).arg("--cluster-key").arg(&key);
    let verify_time = timed(&mut verify)?;
    cluster.kill(1)?;

    let mut restored = Cluster::create(binary, &new)?;
    restored.retain_nodes(&[1])?;
    restored.use_credentials_of(&cluster);
    fs::copy(&key, new.join("cluster.key"))?;
    let mut restore = Command::new(binary);
    restore.arg("restore").arg(&file).arg("--config").arg(restored.config_path(1));
    let restore_time = timed(&mut restore)?;
    let start = Instant::now();
    restored.start(1)?;
    restored.client(1).await?;
    println!(
        "| users | backup | created in | verified in | restored in | start to first response |\n\
         |---|---|---|---|---|---|"
    );
    println!(
        "| {} | {:.1} MiB | {:.1} s | {:.1} s | {:.1} s | {:.1} s |",
        args.users,
        f64::from(u32::try_from(fs::metadata(&file)?.len() / 1024)?) / 1024.0,
        create_time.as_secs_f64(),
        verify_time.as_secs_f64(),
        restore_time.as_secs_f64(),
        start.elapsed().as_secs_f64()
    );
    Ok(())
}
