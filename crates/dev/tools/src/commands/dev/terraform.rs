//! Keeps Terraform and `OpenTofu` away from a project's real state.
//!
//! Applying a configuration to the mock replaces every resource in its state. Clients of a
//! development cluster therefore get a [`WORKSPACE`] of their own, which reaches Terraform through
//! any wrapper. Under `dev run` and `dev races`, a guard on the `PATH` also refuses the commands
//! that would leave that workspace for existing state, or use a backend outside the mock.

mod invocation;

use std::{
    convert::Infallible,
    env,
    ffi::{OsStr, OsString},
    fs::{self, Permissions},
    io::{self, Write as _},
    os::unix::{fs::PermissionsExt as _, process::CommandExt as _},
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;
use tidegate_base::shell;
use tidegate_cli::BoxError;
use tidegate_files::{Access, OutputDir};

use self::invocation::{Invocation, Use};
use crate::cluster::layout::DevLayout;

/// The variable that overrides the workspace that a project has selected.
pub(super) const WORKSPACE_VARIABLE: &str = "TF_WORKSPACE";
/// The name is the same in every run, because it can be a part of the names of resources.
pub(super) const WORKSPACE: &str = "tidegate-mock";
const PROGRAMS: [&str; 2] = ["terraform", "tofu"];
/// The file that lists the state files that did not exist before the run, as JSON Lines.
const CLAIMS_FILE: &str = "claims.jsonl";

/// The guard of one run.
#[derive(Debug)]
pub(super) struct Guard {
    /// The directory with its scripts and claims.
    dir: PathBuf,
}

impl Guard {
    pub(super) fn new(layout: &DevLayout) -> Self {
        Self { dir: layout.dir().with_file_name("terraform") }
    }

    /// Writes a script for each of the programs on `path`. Returns the directory to put before it.
    pub(super) fn install(&self, path: &OsStr) -> io::Result<PathBuf> {
        let output = OutputDir::open(&self.dir, Access::Private)?;
        output.replace(CLAIMS_FILE, b"")?;
        let executable = env::current_exe()?;
        for program in PROGRAMS {
            // Wrappers such as Terragrunt choose whichever program they find.
            if !env::split_paths(path).any(|dir| dir.join(program).is_file()) {
                continue;
            }
            let words =
                [executable.as_os_str()].into_iter().chain(self.arguments(program.as_ref()));
            let words: Vec<_> = words.map(|word| shell::quote(&word.to_string_lossy())).collect();
            let script = format!("#!/bin/sh\nexec {} \"$@\"\n", words.join(" "));
            output.replace(program, script.as_bytes())?;
            fs::set_permissions(self.dir.join(program), Permissions::from_mode(0o700))?;
        }
        Ok(self.dir.clone())
    }

    /// Returns the command that runs `program`. It includes the guard for a path to Terraform,
    /// which is not looked up on the `PATH`.
    pub(super) fn wrap(&self, program: &OsStr) -> io::Result<tokio::process::Command> {
        let is_path_to = |name: &&str| Path::new(program).ends_with(name) && program != *name;
        if !PROGRAMS.iter().any(is_path_to) {
            return Ok(tokio::process::Command::new(program));
        }
        let mut command = tokio::process::Command::new(env::current_exe()?);
        command.args(self.arguments(program));
        Ok(command)
    }

    /// Returns the arguments with which this executable guards `program`.
    fn arguments<'a>(&'a self, program: &'a OsStr) -> [&'a OsStr; 5] {
        ["dev".as_ref(), "guard-terraform".as_ref(), self.dir.as_os_str(), "--".as_ref(), program]
    }

    fn claims(&self) -> io::Result<Vec<PathBuf>> {
        let text = tidegate_files::read_text(&self.dir.join(CLAIMS_FILE))?;
        Ok(text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?)
    }

    /// Lets the run use `file`, unless that has real state from before the run.
    fn claim(&self, file: &Path) -> Result<(), BoxError> {
        let file = std::path::absolute(file)?;
        // A script can create an empty file with `mktemp`.
        if !file.try_exists()? || file.metadata()?.len() == 0 {
            let line = format!("{}\n", serde_json::to_string(&file)?);
            let mut claims = OutputDir::open(&self.dir, Access::Private)?.append(CLAIMS_FILE)?;
            return Ok(claims.write_all(line.as_bytes())?);
        }
        let real = file.canonicalize()?;
        let is_same = |claim: &PathBuf| claim.canonicalize().is_ok_and(|claim| claim == real);
        if own_workspace(&real).is_some() || self.claims()?.iter().any(is_same) {
            return Ok(());
        }
        Err(format!(
            "refusing to run Terraform on `{}`, which existed before this run and can describe \
             real resources. Leave {WORKSPACE_VARIABLE} as it is and pass no state file, or delete \
             the file if it is from a test",
            real.display()
        )
        .into())
    }

    /// Deletes the workspaces that the run created. Their resources were in its mock.
    pub(super) fn clean_up(&self) {
        // The list is missing if the run ended before its command started.
        for file in self.claims().unwrap_or_default() {
            let Some(dir) = own_workspace(&file).filter(|dir| dir.is_dir()) else { continue };
            if let Err(error) = fs::remove_dir_all(dir) {
                tracing::warn!(%error, dir = %dir.display(), "failed to delete the workspace");
            }
            let _has_other_workspaces = dir.parent().map(fs::remove_dir);
        }
    }
}

/// Returns the directory of a state file, if that is the one of [`WORKSPACE`].
fn own_workspace(file: &Path) -> Option<&Path> {
    file.parent().filter(|dir| dir.ends_with(WORKSPACE))
}

/// Arguments of `tidegate dev guard-terraform`.
#[derive(Debug, clap::Args)]
pub(super) struct GuardArgs {
    /// Directory of the run's guard
    dir: PathBuf,
    /// Program to run, and its arguments
    #[arg(required = true, last = true)]
    command: Vec<OsString>,
}

/// Replaces this process with Terraform. Returns only if that is refused or fails.
pub(super) fn exec(args: GuardArgs) -> Result<Infallible, BoxError> {
    let guard = Guard { dir: args.dir };
    let (program, arguments) = args.command.split_first().ok_or("no command")?;
    let variable = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
    let words: Vec<_> = arguments.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let invocation = Invocation::parse(&words, variable);

    let mut command = Command::new(program);
    // A version manager that searches the `PATH` for the program must not find the guard again.
    let path = env::var_os("PATH").unwrap_or_default();
    let others = env::split_paths(&path).filter(|dir| *dir != guard.dir);
    command.args(arguments).env("PATH", env::join_paths(others)?);
    match invocation.state_use() {
        Use::None => {}
        Use::Initializes => {
            // Without input, `init` cannot ask whether to migrate the state.
            command.env("TF_INPUT", "0");
            // It fails for a workspace that the backend does not have yet.
            if variable(WORKSPACE_VARIABLE).as_deref() == Some(WORKSPACE) {
                command.env_remove(WORKSPACE_VARIABLE);
            }
        }
        Use::Moves => {
            let message = "refusing to migrate or delete Terraform's state, which can describe \
                           real resources. Run this command without Tidegate";
            return Err(message.into());
        }
        Use::Changes => {
            let data = invocation.dir.join(variable("TF_DATA_DIR").unwrap_or(".terraform".into()));
            let settings = read_if_exists(&data.join("terraform.tfstate"))?;
            let settings = settings.map_or(Ok(Value::Null), |text| serde_json::from_str(&text))?;
            let selected = read_if_exists(&data.join("environment"))?;
            let workspace = variable(WORKSPACE_VARIABLE).or(selected).unwrap_or_default();
            for file in invocation.state_files(&settings, workspace.trim())? {
                guard.claim(&file)?;
            }
        }
    }
    let error = command.exec();
    Err(format!("failed to run `{}`: {error}", program.display()).into())
}

fn read_if_exists(path: &Path) -> Result<Option<String>, String> {
    match tidegate_files::read_text(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("failed to read `{}`: {error}", path.display())),
    }
}
