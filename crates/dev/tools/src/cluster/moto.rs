//! The moto server of `tidegate dev --mock`.

use std::{
    path::{Path, PathBuf},
    process::Stdio,
};

use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use tidegate_base::Timeout;
use tidegate_cli::BoxError;
use tidegate_files::{Access, OutputDir};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    process::{Child, ChildStdin, Command},
};

use crate::python;

const LOG_FILE: &str = "moto.log";
const START_TIMEOUT: Timeout = Timeout::from_secs(120);
/// Prefixes of the variables that reconfigure moto, or give it access to AWS.
const REMOVED_PREFIXES: [&str; 6] =
    ["AWS_", "INITIAL_NO_AUTH_", "MOTO_", "S3_", "TEST_", "WERKZEUG_"];
/// The header without which `serve_moto.py` rejects a request.
const SECRET_HEADER: HeaderName = HeaderName::from_static("x-tidegate-mock-secret");

/// A moto process.
pub(crate) struct Moto {
    child: Child,
    /// moto exits when this pipe closes, which also happens if this process is killed.
    stdin: ChildStdin,
    /// Every local user can reach moto's port, and moto checks no credentials.
    secret: String,
    log: PathBuf,
}

fn not_installed(cause: &str) -> String {
    format!(
        "failed to start moto with `{}`: {cause}. Install it with `pip install 'moto[server]' \
         aws-sam-translator`, or set TIDEGATE_PYTHON to an interpreter that has it",
        python::interpreter().display()
    )
}

/// Returns the last exception that moto has logged in `dir`, if any.
pub(crate) fn last_exception(dir: &Path) -> Option<String> {
    let log = tidegate_files::read_text(&dir.join(LOG_FILE)).ok()?;
    let (_, traceback) = log.rsplit_once("Traceback (most recent call last):\n")?;
    traceback.lines().find(|line| !line.starts_with(' ')).map(str::to_owned)
}

impl Moto {
    /// Starts the process, with its log in `dir`.
    pub(crate) fn spawn(dir: &Path) -> Result<Self, BoxError> {
        let mut command = Command::new(python::interpreter());
        for (name, _) in std::env::vars_os() {
            if REMOVED_PREFIXES.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
                command.env_remove(name);
            }
        }
        let files = ["AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "BOTO_CONFIG"];
        let mut child = command
            .args(["-c", include_str!("serve_moto.py")])
            // It often has the current directory, from which Python would load `sitecustomize`.
            .env_remove("PYTHONPATH")
            .envs(files.map(|name| (name, "/dev/null")))
            .envs([("AWS_EC2_METADATA_DISABLED", "true"), ("no_proxy", "*")])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(OutputDir::open(dir, Access::Private)?.append(LOG_FILE)?)
            // After Ctrl-C, clients still need moto to finish their work.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| not_installed(&error.to_string()))?;
        let stdin = child.stdin.take().ok_or("no pipe to moto")?;
        let secret = hex::encode(rand::random::<[u8; 32]>());
        Ok(Self { child, stdin, secret, log: dir.join(LOG_FILE) })
    }

    /// Returns the headers that every request to moto needs.
    pub(crate) fn headers(&self) -> Result<HeaderMap, BoxError> {
        let mut secret = HeaderValue::from_str(&self.secret)?;
        secret.set_sensitive(true);
        Ok(HeaderMap::from_iter([(SECRET_HEADER, secret)]))
    }

    /// Waits until moto is listening, and returns its URL.
    pub(crate) async fn ready(&mut self) -> Result<Uri, BoxError> {
        // Other users can read a command line, and child processes inherit the environment. If the
        // write fails, moto has exited, which is reported below with its cause.
        let _exited = self.stdin.write_all(format!("{}\n", self.secret).as_bytes()).await;
        let mut lines = BufReader::new(self.child.stdout.take().ok_or("no pipe to moto")?).lines();
        let line = tokio::time::timeout(START_TIMEOUT.get(), lines.next_line())
            .await
            .map_err(|_| format!("moto was not ready within {:?}", START_TIMEOUT.get()))??;
        let Some(line) = line else { return Err(self.exited().await) };
        let port: u16 = line.parse().map_err(|_| not_installed(&line))?;
        Ok(format!("http://127.0.0.1:{port}").parse()?)
    }

    /// Waits until moto exits, and returns that as an error.
    pub(crate) async fn exited(&mut self) -> BoxError {
        let status = self.child.wait().await.map_or_else(|e| e.to_string(), |s| s.to_string());
        let log = tidegate_files::read_text(&self.log).unwrap_or_default();
        let (path, last) = (self.log.display(), log.lines().next_back().unwrap_or_default());
        format!("moto exited unexpectedly ({status}). The last line of `{path}` is: {last}").into()
    }

    /// Ends the process and waits for it.
    pub(crate) async fn stop(&mut self) {
        let _already_exited = self.child.kill().await;
    }
}
