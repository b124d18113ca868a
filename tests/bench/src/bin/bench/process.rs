//! Child processes, and their use of CPU and memory.

use std::{
    fs,
    net::TcpListener,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use tidegate_bench::BoxError;

/// The unit of CPU time in `/proc`.
const TICK: Duration = Duration::from_millis(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A process that is killed on drop.
pub(crate) struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts a process that writes its output to the file `log`.
    pub(crate) fn start(command: &mut Command, log: &Path) -> Result<Self, BoxError> {
        let file = fs::File::create(log)?;
        let child = command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file).spawn();
        let program = command.get_program().display();
        let child = child.map_err(|e| format!("failed to run `{program}`: {e}"))?;
        Ok(Self { child, log: log.into() })
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the output so far.
    pub(crate) fn output(&self) -> Result<String, BoxError> {
        Ok(fs::read_to_string(&self.log)?)
    }

    /// Fails with the process's output if it has exited.
    pub(crate) fn check_running(&mut self) -> Result<(), BoxError> {
        match self.child.try_wait()? {
            Some(status) => {
                Err(format!("the process ended with {status}\n{}", self.output()?).into())
            }
            None => Ok(()),
        }
    }

    /// Retries `check` until it succeeds. Fails with the process's output if it exits first.
    pub(crate) async fn wait_for<T>(
        &mut self,
        mut check: impl AsyncFnMut(&Self) -> Result<T, BoxError>,
    ) -> Result<T, BoxError> {
        let result = poll(START_TIMEOUT, async || match self.child.try_wait()? {
            Some(status) => Ok(Err(format!("the process ended with {status}").into())),
            None => check(self).await.map(Ok),
        });
        match result.await.flatten() {
            Ok(value) => Ok(value),
            Err(error) => {
                Err(format!("{error}; {}:\n{}", self.log.display(), self.output()?).into())
            }
        }
    }

    /// Waits for a line of output that starts with `prefix`, and returns the rest of it.
    pub(crate) async fn wait_for_line(&mut self, prefix: &str) -> Result<String, BoxError> {
        self.wait_for(async |process| {
            let output = process.output()?;
            let mut lines = output.split_inclusive('\n');
            let rest = lines.find_map(|line| line.strip_prefix(prefix)?.strip_suffix('\n'));
            Ok(rest.ok_or("the process did not become ready")?.to_owned())
        })
        .await
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Retries `attempt` until it succeeds. Returns its last error after `timeout`.
pub(crate) async fn poll<T>(
    timeout: Duration,
    mut attempt: impl AsyncFnMut() -> Result<T, BoxError>,
) -> Result<T, BoxError> {
    let start = Instant::now();
    loop {
        match attempt().await {
            Err(_) if start.elapsed() < timeout => tokio::time::sleep(POLL_INTERVAL).await,
            result => return result,
        }
    }
}

/// Returns unused loopback ports.
pub(crate) fn free_ports<const N: usize>() -> Result<[u16; N], BoxError> {
    let (mut ports, mut listeners) = ([0; N], Vec::new());
    for port in &mut ports {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        *port = listener.local_addr()?.port();
        listeners.push(listener);
    }
    Ok(ports)
}

/// Returns the first version number that `program argument` prints.
pub(crate) fn version(program: impl AsRef<Path>, argument: &str) -> Result<String, BoxError> {
    let mut command = Command::new(program.as_ref());
    let program = program.as_ref().display();
    let output = command
        .arg(argument)
        .output()
        .map_err(|e| format!("failed to run `{program}` ({e}); `cargo xtask bench` installs it"))?;
    let output = String::from_utf8([output.stdout, output.stderr].concat())?;
    let word = output.trim_start_matches(|c: char| !c.is_ascii_digit()).split_whitespace().next();
    let word = word.ok_or_else(|| format!("`{program} {argument}` printed no version"))?;
    Ok(word.trim_end_matches(',').to_owned())
}

/// Returns the user and system time that a process has used.
pub(crate) fn cpu_time(pid: u32) -> Result<Duration, BoxError> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let (_, fields) = stat.rsplit_once(") ").ok_or("unexpected process status")?;
    let ticks: Result<u32, _> = fields.split(' ').skip(11).take(2).map(str::parse::<u32>).sum();
    Ok(TICK * ticks?)
}

/// Returns the largest resident set size that a process has had.
pub(crate) fn peak_mebibytes(pid: u32) -> Result<u64, BoxError> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).ok_or("no VmHWM")?;
    Ok(line.trim_end_matches("kB").trim().parse::<u64>()? / 1024)
}
