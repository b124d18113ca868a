//! `tidegate dev --detach`: runs the cluster in a background process.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    path::Path,
    process::{Command, Stdio},
};

use tidegate_cli::{BoxError, commands::output::eprint};
use tidegate_files::{Access, OutputDir};

/// Log lines to show if the cluster fails to start.
const LOG_TAIL_LINES: usize = 12;

/// Re-executes this program without `--detach`, and returns once the cluster is ready.
/// Prints the child's summary; its full banner goes to the log.
pub(super) fn start(data: &Path) -> Result<(), BoxError> {
    let path = data.join("dev.log");
    // Append, because a running cluster may be writing to the same log.
    let log = OutputDir::open(data, Access::Private)
        .and_then(|dir| dir.append("dev.log"))
        .map_err(|error| format!("failed to open `{}`: {error}", path.display()))?;
    let log_offset = usize::try_from(log.metadata()?.len())?;
    let args = std::env::args_os().skip(1).filter(|arg| arg != "--detach");
    let mut command = Command::new(std::env::current_exe()?);
    command
        .args(args)
        .arg("--print-summary")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(log);
    if !std::env::args_os().any(|arg| arg == "--print-ready") {
        command.arg("--print-ready");
    }
    // Use a new process group so that Ctrl-C in this terminal does not stop the cluster.
    #[cfg(unix)]
    std::os::unix::process::CommandExt::process_group(&mut command, 0);
    let mut child = command.spawn()?;
    for line in child.stdout.take().into_iter().flat_map(|out| BufReader::new(out).lines()) {
        let line = line?;
        if line == "ready" {
            let log = path.display();
            eprintln!("\nStop it with `tidegate dev stop`. All addresses and examples: {log}");
            return Ok(());
        }
        eprintln!("{line}");
    }
    child.wait()?;
    let output = String::from_utf8_lossy(&fs::read(&path)?).into_owned();
    let output = output.get(log_offset..).unwrap_or(&output);
    let mut tail: Vec<&str> = output.lines().rev().take(LOG_TAIL_LINES).collect();
    tail.reverse();
    eprint(&(tail.join("\n") + "\n"));
    let mut message = "the cluster failed to start".to_owned();
    if output.contains("Address already in use") {
        message.push_str(
            ". Another cluster may be running: stop it with `tidegate dev stop`, or use \
             `--base-port 0` and another `--data` to run both",
        );
    }
    Err(message.into())
}
