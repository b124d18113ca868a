//! `tidegate dev races`: runs a command repeatedly, and hides one write from one call each time.

use std::{
    env,
    ffi::OsString,
    fs, io,
    num::NonZeroUsize,
    path::Path,
    process::{ExitCode, ExitStatus, Stdio},
    time::{Duration, Instant},
};

use rustix::{fs::Mode, process::Signal};
use tidegate_base::{shell, text::escape};
use tidegate_cli::{
    BoxError,
    commands::{GlobalOptions, output, report::UsageError},
};
use tidegate_files::{Access, OutputDir};
use tidegate_node::history::{Direction, UNSETTLED_WRITES_MAX};
use tokio::process::Command;

use super::{
    job::{Job, Signals},
    run::{SIGNAL_EXIT_BASE, set_environment},
    server::{ClusterArgs, Server},
    suite::SuiteArgs,
    terraform::Guard,
};
use crate::{
    cluster::layout::DevLayout,
    races::{
        Watch,
        detector::{Hidden, Hiding, PAIRS_MAX, Pair, PairId},
        report::{self, Report, Test, Verdict},
        workspace::Project,
    },
};

/// A test may take this many times as long as the first run, plus [`EXTRA_TIME`].
const TIME_FACTOR: u32 = 10;
/// Time for a test's retries, which can wait long between attempts.
const EXTRA_TIME: Duration = Duration::from_secs(300);
/// The number of lines of a failed test's output that the report shows.
const TEST_OUTPUT_LINES: usize = 3;
/// The number of lines of output that are shown if the first run fails.
const FIRST_OUTPUT_LINES: usize = 40;
/// The end of a command's output that those lines are taken from, in bytes.
const OUTPUT_TAIL_BYTES: u64 = 16 << 10;
const OUTPUT_FILE: &str = "output.log";

/// Arguments of `tidegate dev races`.
#[derive(Debug, clap::Args)]
// There is always a gateway, so the command satisfies the options that require one.
#[command(group = clap::ArgGroup::new("backend").args(["command"]))]
#[command(mut_args = hide_unsupported)]
pub(super) struct RacesArgs {
    /// Also hide the write from the call's retries for this long, such as 30s
    ///
    /// Use it to test the limit of a retry. By default, only one attempt misses the write.
    #[arg(long, value_name = "DURATION", value_parser = tidegate_base::duration::parse)]
    hide_for: Option<Duration>,
    /// Run the command at most this many times; calls that are left untested are unknown
    #[arg(long, default_value = "50", value_name = "NUMBER")]
    max_runs: NonZeroUsize,
    /// Test only this race from an earlier report, and show the command's output
    #[arg(long, value_name = "ID")]
    replay: Option<PairId>,
    /// Program to run, and its arguments
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<OsString>,
    #[command(flatten)]
    suite: SuiteArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Hides the options of `tidegate dev` that a run cannot have, or always has.
fn hide_unsupported(arg: clap::Arg) -> clap::Arg {
    const HIDDEN: [&str; 7] =
        ["audit_only", "in_memory", "mock", "nodes", "propagation", "propagation_seed", "upstream"];
    if HIDDEN.contains(&arg.get_id().as_str()) { arg.hide(true) } else { arg }
}

/// The reason why no further run is possible.
enum Stop {
    Signal(Signal),
    Error(BoxError),
}

impl<E: Into<BoxError>> From<E> for Stop {
    fn from(error: E) -> Self {
        Self::Error(error.into())
    }
}

/// The result of running the command once.
struct Run {
    /// `None` if the command was ended at its time limit.
    status: Option<ExitStatus>,
    duration: Duration,
    /// The last lines of its output, unless that was shown.
    output: Vec<String>,
    watch: Watch,
}

impl Run {
    fn has_succeeded(&self) -> bool {
        self.status.is_some_and(|status| status.success())
    }

    fn ending(&self) -> String {
        match self.status.map(|status| status.code()) {
            Some(Some(code)) => format!("exited with {code}"),
            Some(None) => "was killed by a signal".to_owned(),
            None => format!("did not finish within {} s", self.duration.as_secs()),
        }
    }

    fn last_lines(&self, count: usize) -> Vec<String> {
        self.output.iter().skip(self.output.len().saturating_sub(count)).cloned().collect()
    }

    fn request_count(&self, pair: &PairId) -> u32 {
        self.watch.detector.lock().request_count(&pair.call)
    }

    /// Returns the result of this run's test of `planned`. `expected` is the number of requests
    /// with the operation of its call in a run that hid nothing.
    fn to_test(&self, planned: &Pair, expected: u32) -> Test {
        let detector = self.watch.detector.lock();
        let verdict = match detector.hidden {
            None => Verdict::NotReached,
            Some(_) if !self.has_succeeded() => Verdict::Failed,
            Some(_) if detector.has_retried(expected) => Verdict::Retried,
            Some(_) => Verdict::Ignored,
        };
        let (pair, attempts) = match &detector.hidden {
            Some(Hidden { pair, attempts, .. }) => (pair.clone(), *attempts),
            None => (planned.clone(), 0),
        };
        let output = self.last_lines(if self.has_succeeded() { 0 } else { TEST_OUTPUT_LINES });
        let replay = replay_command(&pair.id);
        Test { pair, verdict, attempts, ending: self.ending(), output, replay }
    }
}

/// The state that all runs share.
struct Runner {
    args: RacesArgs,
    project: Project,
    /// The user's umask, which the command gets.
    umask: Mode,
    signals: Signals,
}

/// Finds and tests the command's races, prints the report, and returns the exit code of a check.
pub(super) async fn run(
    mut args: RacesArgs,
    globals: &GlobalOptions,
    umask: Mode,
) -> Result<ExitCode, BoxError> {
    if !globals.at.is_empty() {
        return Err(UsageError("`dev races` runs one node, so it has no --at".to_owned()).into());
    }
    if let Some(option) = args.cluster.unsupported_for_races() {
        return Err(UsageError(format!("`dev races` does not support {option}")).into());
    }
    args.cluster.timeout_factor.install();
    args.cluster.in_memory = true;
    args.cluster.gateway.mock = true;
    args.suite.configure(&mut args.cluster)?;
    let project = Project::find(&env::current_dir()?.canonicalize()?)?;
    let replay = args.replay.clone();
    let mut runner = Runner { args, project, umask, signals: Signals::new()? };
    let started = Instant::now();
    let result = match replay {
        Some(pair) => Box::pin(runner.replay(pair)).await,
        None => Box::pin(runner.find_and_test()).await,
    };
    let report = match result {
        Ok(report) => Report { duration: started.elapsed(), ..report },
        Err(Stop::Error(error)) => return Err(error),
        Err(Stop::Signal(signal)) => {
            let code = u8::try_from(SIGNAL_EXIT_BASE + signal.as_raw());
            return Ok(code.map_or(ExitCode::FAILURE, ExitCode::from));
        }
    };
    if !output::print_structured(globals.output, &report.to_json())? {
        output::eprint("\n");
        output::print(&report.to_text())?;
    }
    Ok(report.status().exit_code())
}

impl Runner {
    /// Runs the command with no write hidden. It must succeed.
    async fn run_without_hiding(&mut self) -> Result<Run, Stop> {
        let first = self.run_once(None, None).await?;
        if !first.has_succeeded() {
            for line in first.last_lines(FIRST_OUTPUT_LINES) {
                output::eprint(&format!("{}\n", escape(&line)));
            }
            return Err(format!(
                "the command {} although no write was hidden. It must pass on a new cluster, in a \
                 copy of this directory. It starts as the root user, who cannot assume a role: see \
                 docs/guides/races.md. To list its denials, use `tidegate dev run`",
                first.ending()
            )
            .into());
        }
        Ok(first)
    }

    async fn find_and_test(&mut self) -> Result<Report, Stop> {
        output::eprint("Run 1: finding the calls that depend on a write\n");
        let first = self.run_without_hiding().await?;
        let pairs = std::mem::take(&mut first.watch.detector.lock().pairs);
        let mut report = Report {
            unknowns: unknowns(&first.watch, pairs.len()),
            writes: first.watch.history.write_count(),
            pairs: pairs.len(),
            runs: 1,
            ..Report::default()
        };
        let planned = report::plan(&pairs);
        let runs = (planned.len() + 1).min(self.args.max_runs.get());
        let hide_for = self.args.hide_for.unwrap_or_default();
        let limit = (first.duration * TIME_FACTOR + EXTRA_TIME).saturating_add(hide_for);
        for pair in planned {
            if report.runs == runs {
                report.tests.push(untested(pair));
                continue;
            }
            report.runs += 1;
            output::eprint(&format!(
                "Run {} of {runs}: {} ... ",
                report.runs,
                report::title(&pair.id)
            ));
            let run = self.run_once(Some(pair.id.clone()), Some(limit)).await?;
            let test = run.to_test(pair, first.request_count(&pair.id));
            output::eprint(&format!("{}\n", test.verdict.name()));
            report.tests.push(test);
        }
        Ok(report)
    }

    async fn replay(&mut self, pair: PairId) -> Result<Report, Stop> {
        let run = self.run_once(Some(pair.clone()), None).await?;
        let mut report =
            Report { writes: run.watch.history.write_count(), runs: 1, ..Report::default() };
        report.pairs = run.watch.detector.lock().pairs.len();
        let reached = run.watch.detector.lock().hidden.as_ref().map(|hidden| hidden.pair.clone());
        if let Some(pair) = reached {
            let mut test = run.to_test(&pair, 0);
            if test.verdict == Verdict::Retried {
                output::eprint("Run 2: counting the command's requests if no write is hidden\n");
                let first = self.run_without_hiding().await?;
                test = run.to_test(&pair, first.request_count(&pair.id));
                report.runs += 1;
            }
            report.tests.push(test);
        } else {
            let (ending, pair) = (run.ending(), report::title(&pair));
            report.unknowns.push(format!("The command {ending} without reaching {pair}."));
        }
        Ok(report)
    }

    /// Runs the command on a new cluster and mock, in a new copy of the project.
    async fn run_once(
        &mut self,
        pair: Option<PairId>,
        limit: Option<Duration>,
    ) -> Result<Run, Stop> {
        let shows_output = pair.is_some() && pair == self.args.replay;
        let duration = self.args.hide_for.unwrap_or_default();
        let watch = Watch::new(Direction::Earlier, pair.map(|pair| Hiding { pair, duration }));
        let dir = tempfile::Builder::new().prefix("tidegate-").tempdir()?;
        let path = dir.path().canonicalize()?;
        let layout = DevLayout::new(&path.join("data"));
        let network = self.args.cluster.network(&layout, Some(0))?;
        let start = Server::start(&self.args.cluster, &layout, &network, None, Some(watch.clone()));
        let mut server = tokio::select! {
            server = Box::pin(start) => server?,
            signal = self.signals.recv() => return Err(Stop::Signal(signal)),
        };
        let state_files = self.project.state_files()?;
        let started = Instant::now();
        let result = self.supervise(&path, &layout, &mut server, limit, shows_output).await;
        let duration = started.elapsed();
        server.stop().await;
        Guard::new(&layout).clean_up();
        let status = result?;
        if let Some((file, _)) =
            self.project.state_files()?.symmetric_difference(&state_files).next()
        {
            return Err(format!(
                "the command changed `{}`, outside its copy of the project. Make it use relative \
                 paths, and restore that file if it described real resources",
                file.display()
            )
            .into());
        }
        Ok(Run { status, duration, output: read_tail(&path.join(OUTPUT_FILE))?, watch })
    }

    /// Runs the command and ends its processes. Returns `None` if it reached `limit`.
    async fn supervise(
        &mut self,
        dir: &Path,
        layout: &DevLayout,
        server: &mut Server,
        limit: Option<Duration>,
        shows_output: bool,
    ) -> Result<Option<ExitStatus>, Stop> {
        let mut command = self.command(dir, layout, shows_output).await?;
        let private = rustix::process::umask(self.umask);
        let spawned = Job::spawn(&mut command);
        rustix::process::umask(private);
        let mut job = spawned.map_err(|error| {
            let program = self.args.command.first().map(|name| name.to_string_lossy());
            format!("failed to run `{}`: {error}", program.unwrap_or_default())
        })?;
        let finished =
            tokio::time::timeout(limit.unwrap_or(Duration::MAX), job.wait(&mut self.signals));
        let result = tokio::select! {
            status = finished => status.ok().transpose().map_err(Stop::from),
            error = server.failed() => Err(Stop::Error(error)),
        };
        let signal = job.received_signal();
        job.finish(&mut self.signals).await;
        signal.map_or(result, |signal| Err(Stop::Signal(signal)))
    }

    /// Copies the project to `dir`, and returns the command that runs in that copy.
    async fn command(
        &self,
        dir: &Path,
        layout: &DevLayout,
        shows_output: bool,
    ) -> Result<Command, BoxError> {
        let (parent, temporary) = (dir.join("project"), dir.join("tmp"));
        fs::create_dir(&temporary)?;
        let workspace = self.project.copy_to(&parent)?;
        let mut arguments = self.args.command.iter().map(|argument| workspace.translate(argument));
        let mut command = Guard::new(layout).wrap(&arguments.next().ok_or("no command")?)?;
        command.args(arguments).current_dir(workspace.current_dir()).stdin(Stdio::null());
        for (name, value) in env::vars_os() {
            // The project can be the home directory, from which programs load their packages.
            if name != "HOME" {
                command.env(name, workspace.translate(&value));
            }
        }
        set_environment(&mut command, "", layout, self.args.cluster.suite.as_deref()).await?;
        command.env("PWD", workspace.current_dir()).env("TMPDIR", temporary);
        // The pytest plugin then uses this cluster instead of starting its own.
        command.env("TIDEGATE_RACES", "1");
        let log = OutputDir::open(dir, Access::Private)?.append(OUTPUT_FILE)?;
        if shows_output {
            // Standard output is for the report.
            command.stdout(io::stderr());
        } else {
            command.stdout(log.try_clone()?).stderr(log);
        }
        Ok(command)
    }
}

/// Returns the reasons why the first run, which found `pairs`, can have missed some.
fn unknowns(watch: &Watch, pairs: usize) -> Vec<String> {
    let mut reasons = Vec::new();
    if watch.history.write_count() == 0 {
        reasons.push(
            "No IAM write was seen. The command's AWS clients must use the endpoint and the \
             credentials in its environment."
                .to_owned(),
        );
    }
    if watch.history.has_forgotten() {
        reasons.push(format!(
            "Calls were compared only with the last {UNSETTLED_WRITES_MAX} writes. Run `tidegate \
             dev settle` after setup code."
        ));
    }
    if pairs >= PAIRS_MAX {
        reasons.push(format!("Only the first {PAIRS_MAX} pairs were recorded."));
    }
    reasons
}

fn untested(pair: &Pair) -> Test {
    Test {
        pair: pair.clone(),
        verdict: Verdict::NotTested,
        attempts: 0,
        ending: String::new(),
        output: Vec::new(),
        replay: replay_command(&pair.id),
    }
}

/// Returns this process's command line, with `--replay` for `pair` unless it has that option.
fn replay_command(pair: &PairId) -> String {
    let mut words: Vec<String> = env::args_os().map(|word| word.to_string_lossy().into()).collect();
    let mut options = words.iter().take_while(|word| *word != "--");
    if !options.any(|word| word.starts_with("--replay"))
        && let Some(index) = words.iter().position(|word| word == "races")
    {
        words.insert(index + 1, format!("--replay={pair}"));
    }
    words.iter().map(|word| shell::quote(word)).collect::<Vec<_>>().join(" ")
}

/// Returns the last lines of a file that are not blank.
fn read_tail(path: &Path) -> io::Result<Vec<String>> {
    use io::{Read as _, Seek as _};
    let mut file = fs::File::open(path)?;
    let start = file.metadata()?.len().saturating_sub(OUTPUT_TAIL_BYTES);
    file.seek(io::SeekFrom::Start(start))?;
    let mut bytes = Vec::new();
    file.take(OUTPUT_TAIL_BYTES).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let has_text = |line: &&str| line.contains(char::is_alphanumeric);
    Ok(text.lines().filter(has_text).map(str::to_owned).collect())
}
