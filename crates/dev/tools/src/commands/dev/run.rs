//! `tidegate dev run`: runs one command with a temporary cluster.

use std::{
    env, ffi::OsString, io, os::unix::process::ExitStatusExt as _, process::ExitCode, sync::Arc,
};

use rustix::fs::Mode;
use tidegate_base::text::escape;
use tidegate_cli::{
    BoxError,
    commands::{
        environment::{self, EnvArgs},
        output,
    },
};
use tidegate_files::{Access, OutputDir};
use tidegate_node::history::Direction;
use tokio::process::Command;

use super::{
    banner, isolation,
    job::{Job, Signals},
    report::{Report, ReportArgs},
    server::{ClusterArgs, Server},
    suite::{self, MOTO_REGION, SuiteArgs},
    terraform::{self, Guard},
};
use crate::{
    cluster::{layout::DevLayout, moto, suite::Suite},
    races::{Watch, report::describe_pending},
};

/// A shell reports death by a signal as this number plus the signal's.
pub(super) const SIGNAL_EXIT_BASE: i32 = 128;

/// Arguments of `tidegate dev run`.
#[derive(Debug, clap::Args)]
// There is always a gateway, so the command satisfies the options that require one.
#[command(group = clap::ArgGroup::new("backend").args(["command"]))]
pub(super) struct RunArgs {
    #[command(flatten)]
    report: ReportArgs,
    /// Program to run, and its arguments
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<OsString>,
    #[command(flatten)]
    suite: SuiteArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Runs the command with the user's `umask` against the node `at`, and returns its exit code.
pub(super) async fn run(mut args: RunArgs, at: &str, umask: Mode) -> Result<ExitCode, BoxError> {
    args.report.validate()?;
    args.cluster.timeout_factor.install();
    args.cluster.in_memory = true;
    args.cluster.gateway.mock = args.cluster.gateway.upstream.is_none();
    args.suite.configure(&mut args.cluster)?;
    let mut signals = Signals::new()?;
    let dir = tempfile::Builder::new().prefix("tidegate-").tempdir()?;
    let layout = DevLayout::new(&dir.path().canonicalize()?.join("data"));
    let network = args.cluster.network(&layout, Some(0))?;
    if network.listen.is_some() {
        eprint!("{}", banner::warning(network.listen));
    }
    let exit_code = |code: i32| u8::try_from(code).map_or(ExitCode::FAILURE, ExitCode::from);
    let watch = args.cluster.propagation.has_delay().then(|| Watch::new(Direction::Pending, None));
    let start = Server::start(&args.cluster, &layout, &network, None, watch.clone());
    let mut server = tokio::select! {
        server = Box::pin(start) => server?,
        signal = signals.recv() => return Ok(exit_code(SIGNAL_EXIT_BASE + signal.as_raw())),
    };
    rustix::process::umask(umask);
    let result = supervise(&args, at, &layout, &mut server, &mut signals).await;
    server.stop().await;
    Guard::new(&layout).clean_up();
    if let Some(watch) = watch {
        output::eprint(&describe_pending(&watch.detector.lock().pairs));
    }
    result.map(exit_code)
}

async fn supervise(
    args: &RunArgs,
    at: &str,
    layout: &DevLayout,
    server: &mut Server,
    signals: &mut Signals,
) -> Result<i32, BoxError> {
    let (program, arguments) = args.command.split_first().ok_or("no command")?;
    let mut command = Guard::new(layout).wrap(program)?;
    set_environment(command.args(arguments), at, layout, args.cluster.suite.as_deref()).await?;
    let cluster = Arc::clone(&server.cluster);
    let report = Report::start(&args.report, &*cluster.lock().await)?;
    let mut job = match Job::spawn(&mut command) {
        Ok(job) => job,
        Err(error) => {
            let program = program.to_string_lossy();
            output::eprint(&format!("error: failed to run `{}`: {error}\n", escape(&program)));
            return Ok(if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 });
        }
    };
    let status = tokio::select! {
        status = job.wait(signals) => status.map_err(BoxError::from),
        error = server.failed() => Err(error),
    };
    job.finish(signals).await;
    let status = status?;
    let code = status.code().unwrap_or(SIGNAL_EXIT_BASE + status.signal().unwrap_or(0));
    // The log is about to be deleted, and it has the only explanation of moto's failures.
    if code != 0
        && let Some(exception) = moto::last_exception(layout.dir())
    {
        output::eprint(&format!("moto's last exception: {}\n", escape(&exception)));
    }
    let finish = async { report.finish(&*cluster.lock().await).await };
    tokio::select! {
        biased;
        error = server.failed() => Err(error),
        signal = signals.recv() => Ok(SIGNAL_EXIT_BASE + signal.as_raw()),
        verdict = finish => verdict.map(|other| if code == 0 { other.into() } else { code }),
    }
}

/// Points the AWS clients and `tidegate` commands of `command` at the node `at`.
pub(super) async fn set_environment(
    command: &mut Command,
    at: &str,
    layout: &DevLayout,
    suite: Option<&Suite>,
) -> Result<(), BoxError> {
    let profile = layout.profile_path();
    let mut variables = environment::variables(&EnvArgs::default(), &profile, at, None).await?;
    isolation::isolate(&mut variables, layout.dir());
    isolation::keep_region(&mut variables, layout.dir(), suite.map(|_| MOTO_REGION))?;
    if let Some(suite) = suite {
        suite::prepare(suite, layout, &mut variables)?;
    }
    for name in environment::inherited().filter(|name| name != "AWS_PAGER") {
        variables.entry(name).or_default();
    }
    for (name, value) in &variables {
        if value.is_empty() {
            command.env_remove(name);
        } else {
            command.env(name, value);
        }
    }
    command.envs(isolation::s3_control_proxy(&variables));
    // The executable's own directory could shadow other programs, such as `python`.
    let bin = layout.dir().with_file_name("bin");
    OutputDir::open(&bin, Access::Private)?;
    std::os::unix::fs::symlink(env::current_exe()?, bin.join("tidegate"))?;
    let path = env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into());
    let own = [bin, Guard::new(layout).install(&path)?];
    command.env("PATH", env::join_paths(own.into_iter().chain(env::split_paths(&path)))?);
    command.env(terraform::WORKSPACE_VARIABLE, terraform::WORKSPACE);
    command.env("TIDEGATE_PROFILE", profile).env("TIDEGATE_AT", at).env_remove("TIDEGATE_AGENT");
    Ok(())
}
