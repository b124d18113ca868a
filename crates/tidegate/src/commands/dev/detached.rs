//! `tidegate dev --detach`: the same command in a process of its own, for scripts.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    path::Path,
    process::{Command, Stdio},
};

use crate::Failure;

/// Lines of the log that are shown when the cluster does not come up.
const LINES_SHOWN: usize = 12;

/// Starts this program again with the same words, and returns once its cluster serves.
pub(super) fn start(data: &Path) -> Result<(), Failure> {
    fs::create_dir_all(data)?;
    let path = data.join("dev.log");
    // The cluster that this folder belongs to may be running, and write there, too.
    let log = fs::File::options().create(true).append(true).open(&path)?;
    let before = usize::try_from(log.metadata()?.len())?;
    let words = std::env::args_os().skip(1).filter(|word| word != "--detach");
    let mut command = Command::new(std::env::current_exe()?);
    command.args(words).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log);
    if !std::env::args_os().any(|word| word == "--print-ready") {
        command.arg("--print-ready");
    }
    // What is typed to end another command of the terminal must not end the cluster.
    #[cfg(unix)]
    std::os::unix::process::CommandExt::process_group(&mut command, 0);
    let mut child = command.spawn()?;
    let mut line = String::new();
    if let Some(out) = child.stdout.take() {
        BufReader::new(out).read_line(&mut line)?;
    }
    let said = String::from_utf8_lossy(&fs::read(&path)?).into_owned();
    let said = said.get(before..).unwrap_or(&said);
    if line == "ready\n" {
        eprint!("{said}");
        eprintln!("\nIt runs until `tidegate dev stop`. Its log: {}", path.display());
        return Ok(());
    }
    child.wait()?;
    let mut last: Vec<&str> = said.lines().rev().take(LINES_SHOWN).collect();
    last.reverse();
    let mut why = format!("the cluster did not start:\n{}", last.join("\n"));
    if said.contains("Address already in use") {
        why.push_str(
            "\nAnother cluster may run already: `tidegate dev stop` ends it, and `--base-port 0` lets both run",
        );
    }
    Err(why.into())
}
