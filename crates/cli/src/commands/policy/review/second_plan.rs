//! Runs Terraform to fill in the policies that a plan hides.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use tempfile::{Builder, NamedTempFile};
use tidegate_terraform::{Plan, PlanError, SecondPlan};
use tokio::process::Command;

use crate::commands::shutdown_signal;
use crate::{BoxError, files};

#[derive(Debug, clap::Args)]
pub(super) struct ResolveArgs {
    /// Fill in unknown policies with a second plan of the project in DIR. Terraform runs the
    /// project's code with your credentials
    ///
    /// DIR must be initialized, and Terraform must be 1.11 or later. Nothing is applied, and the
    /// project's own tests do not run. Temporary files are written to DIR and its modules, so do
    /// not run Terraform there at the same time.
    #[arg(long, value_name = "DIR")]
    resolve: Option<PathBuf>,
    /// Variables for the second plan that the plan does not record, such as ephemeral ones
    #[arg(long, value_name = "FILE", requires = "resolve")]
    var_file: Vec<PathBuf>,
    /// Terraform executable for the second plan [default: terraform]
    #[arg(long, value_name = "PATH", requires = "resolve")]
    terraform: Option<PathBuf>,
}

impl ResolveArgs {
    /// Returns the project's directory, if `--resolve` is set.
    pub(super) fn dir(&self) -> Option<&Path> {
        self.resolve.as_deref()
    }

    /// Fills in the hidden values of `plan`, if `--resolve` is set.
    pub(super) async fn fill(&self, plan: &mut Plan) -> Result<(), BoxError> {
        let Some(dir) = &self.resolve else { return Ok(()) };
        if !dir.is_dir() {
            return Err(format!(
                "--resolve needs the project's directory, not `{}`",
                dir.display()
            )
            .into());
        }
        let manifest = read_module_manifest(dir);
        let mut previous = None;
        while let Some(round) = plan.second_plan(&manifest, previous.as_ref()) {
            // Dropping `run` stops Terraform and removes the files.
            let output = tokio::select! {
                biased;
                _ = shutdown_signal() => return Err("the second plan was interrupted".into()),
                output = self.run(dir, &round) => output?,
            };
            plan.merge(&round, &output).map_err(|error| match error {
                PlanError::SecondPlan(_) => format!(
                    "{error}; check that `terraform init` and `terraform plan` succeed in {} with \
                     Terraform 1.11 or later, or omit --resolve",
                    dir.display()
                ),
                _ => error.to_string(),
            })?;
            previous = Some(round);
        }
        tokio::spawn(exit_on_signal());
        Ok(())
    }

    /// Runs the generated test, and returns Terraform's output.
    async fn run(&self, dir: &Path, round: &SecondPlan) -> Result<String, BoxError> {
        // Terraform requires the test directory to be inside the project.
        let tests = Builder::new().prefix(".tidegate-").tempdir_in(dir);
        let tests = tests.map_err(files::write_error(dir))?;
        let name = tests.path().file_name().unwrap_or_default().to_string_lossy();
        files::write_private(&tests.path().join("plan.tftest.json"), &round.test)?;
        files::write_private(&tests.path().join("plan.tfvars.json"), &round.variables)?;
        let _overrides = (round.overrides.iter())
            .map(|(module, text)| override_file(&dir.join(module), text))
            .collect::<Result<Vec<_>, _>>()?;

        let program = match &self.terraform {
            Some(path) if path.components().count() > 1 => std::path::absolute(path)?,
            other => other.clone().unwrap_or_else(|| "terraform".into()),
        };
        let mut command = Command::new(&program);
        command
            .args(["test", "-verbose", "-json"])
            .args([format!("-test-directory={name}"), format!("-filter={name}/plan.tftest.json")]);
        for file in &self.var_file {
            command.arg("-var-file").arg(std::path::absolute(file)?);
        }
        // The last file takes precedence.
        command.arg(format!("-var-file={name}/plan.tfvars.json"));
        // Extra arguments could select the project's own tests, which apply by default.
        command.env_remove("TF_CLI_ARGS").env_remove("TF_CLI_ARGS_test");
        command.current_dir(dir).stdin(Stdio::null()).kill_on_drop(true);
        let output = command.output().await.map_err(|error| {
            format!(
                "cannot run {}: {error}; install Terraform or set --terraform",
                program.display()
            )
        })?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Returns the list of modules that `terraform init` installed. It is empty if there are none.
pub(super) fn read_module_manifest(dir: &Path) -> String {
    let data = std::env::var_os("TF_DATA_DIR").unwrap_or_else(|| ".terraform".into());
    files::read(&dir.join(data).join("modules/modules.json")).unwrap_or_default()
}

/// Creates an override file in a module's directory. It is removed when dropped.
fn override_file(dir: &Path, text: &str) -> Result<NamedTempFile, String> {
    let file = Builder::new().prefix("tidegate-").suffix("_override.tf.json").tempfile_in(dir);
    let mut file = file.map_err(files::write_error(dir))?;
    file.write_all(text.as_bytes()).map_err(files::write_error(dir))?;
    Ok(file)
}

/// Keeps the rest of the review interruptible, since tokio never restores the default handlers.
#[expect(clippy::exit, reason = "the analysis does not yield, and nothing is left to clean up")]
async fn exit_on_signal() {
    if shutdown_signal().await.is_ok() {
        std::process::exit(130);
    }
}
