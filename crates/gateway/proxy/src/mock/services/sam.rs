//! Runs AWS's SAM translator in a subprocess. Its output is as untrusted as a client's template.

use std::{env, fmt, io, path::Path, process::Stdio};

use tidegate_base::Timeout;
use tidegate_gateway_protocol::Error;
use tidegate_mock_protocol::stacks::{SAM, TEMPLATE_BYTES_MAX};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    process::Command,
    sync::Semaphore,
    time::{Instant, timeout_at},
};

/// The time for all templates of one request, including the wait for other requests.
const TIMEOUT: Timeout = Timeout::from_secs(55);
/// The most translators that run at once.
const PROCESSES_MAX: usize = 2;
/// The longest error message that is passed on.
const MESSAGE_CHARS_MAX: usize = 2000;
/// The only variables that the translator inherits. An interpreter can need them to start.
const INHERITED: [&str; 4] = ["HOME", "LD_LIBRARY_PATH", "PATH", "PYENV_VERSION"];
/// The exit code of `sam.py` when its output is an error message.
const REJECTED: i32 = 3;

static PROCESSES: Semaphore = Semaphore::const_new(PROCESSES_MAX);

fn failed(cause: impl fmt::Display) -> Error {
    let message = format!("Transform {SAM} failed with: {cause}");
    let printable = message.chars().filter(|c| !c.is_control()).take(MESSAGE_CHARS_MAX);
    Error::service(400, "ValidationError", printable.collect::<String>())
}

/// Returns the expanded template. `started` is the time when the request was authorized.
pub(super) async fn translate(
    python: &Path,
    input: &str,
    started: Instant,
) -> Result<String, Error> {
    let Ok(result) = timeout_at(started + TIMEOUT.get(), run(python, input)).await else {
        return Err(failed(format!("it did not finish in {} s", TIMEOUT.get().as_secs())));
    };
    result.unwrap_or_else(|error| {
        Err(failed(format!(
            "`{}` could not run the SAM translator ({error}). Install it with `pip install \
             aws-sam-translator`, or set TIDEGATE_PYTHON to an interpreter that has it",
            python.display()
        )))
    })
}

/// Runs the translator. The outer error concerns the installation, and the inner one the template.
async fn run(python: &Path, input: &str) -> io::Result<Result<String, Error>> {
    let _permit = PROCESSES.acquire().await.map_err(io::Error::other)?;
    let mut child = Command::new(python)
        .args(["-c", include_str!("sam.py")])
        .env_clear()
        .envs(INHERITED.iter().filter_map(|name| Some((name, env::var_os(name)?))))
        .envs([("PYTHONSAFEPATH", "1"), ("PYTHONUTF8", "1"), ("PYTHONHASHSEED", "0")])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    let pipes = child.stdin.take().zip(child.stdout.take());
    let (mut stdin, stdout) = pipes.ok_or(io::ErrorKind::BrokenPipe)?;
    stdin.write_all(input.as_bytes()).await?;
    drop(stdin);
    let mut output = Vec::new();
    stdout.take(TEMPLATE_BYTES_MAX as u64 + 1).read_to_end(&mut output).await?;
    if output.len() > TEMPLATE_BYTES_MAX {
        return Ok(Err(failed(format!("the result exceeds {} MiB", TEMPLATE_BYTES_MAX >> 20))));
    }
    let (status, output) = (child.wait().await?, String::from_utf8_lossy(&output).into_owned());
    match status.code() {
        Some(0) => Ok(Ok(output)),
        Some(REJECTED) => Ok(Err(failed(output))),
        Some(_) if output.is_empty() => Err(io::Error::other(status.to_string())),
        Some(_) => Err(io::Error::other(output)),
        None => Ok(Err(failed(format!("the translator was stopped by {status}")))),
    }
}
