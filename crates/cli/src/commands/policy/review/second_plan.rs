//! Runs Terraform to fill in the policies that a plan hides.
//!
//! `--resolve` must not make a review weaker. If the second plan contradicts a policy that was
//! rebuilt from the first, both versions are reviewed. If it fails, the first plan is reviewed.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use tempfile::{Builder, NamedTempFile};
use tidegate_policy_analysis::review::{Change, Finding, Review, UnexaminedChange};
use tidegate_terraform::{Base, Plan, PlanError, SecondPlan, apply};
use tokio::process::Command;

use crate::commands::{output::notice, shutdown_signal};
use crate::{BoxError, files};

const BOTH_VERSIONS: &str = "the second plan differs from a policy that was rebuilt from its \
    document, so the findings of both versions are listed";
const UNCONFIRMED: &str = "its policy was rebuilt from a policy document, and the second plan \
    failed to confirm it; fix the second plan, or omit --resolve";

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

/// The versions of a plan's change that have to be reviewed.
pub(super) struct Changes {
    /// The change with the values of the second plan, if there is one.
    pub(super) resolved: Change,
    /// The same with the rebuilt policies that the second plan contradicts, if there are any.
    pub(super) rebuilt: Option<Change>,
}

impl ResolveArgs {
    /// Returns the project's directory, if `--resolve` is set.
    pub(super) fn dir(&self) -> Option<&Path> {
        self.resolve.as_deref()
    }

    /// Applies `plan` to `base`. With `--resolve`, its hidden values are filled in first.
    pub(super) async fn apply(&self, mut plan: Plan, base: Base) -> Result<Changes, BoxError> {
        let Some(dir) = &self.resolve else {
            return Ok(Changes { resolved: apply(plan.resources(), base)?, rebuilt: None });
        };
        if !dir.is_dir() {
            let dir = dir.display();
            return Err(format!("--resolve needs the project's directory, not `{dir}`").into());
        }

        let manifest = read_module_manifest(dir);
        let first = plan.resources();
        let rebuilt_addresses = plan.rebuilt_addresses();

        // Dropping `fill` stops Terraform and removes the files.
        let outcome = tokio::select! {
            biased;
            _ = shutdown_signal() => return Err("the second plan was interrupted".into()),
            outcome = self.fill(&mut plan, dir, &manifest) => outcome,
        };
        tokio::spawn(exit_on_signal());

        if let Err(reason) = outcome {
            notice!("reviewing the first plan only: {reason}");
            let mut change = apply(first, base)?;
            change.assumptions.push(format!("only the first plan is reviewed: {reason}"));
            for address in rebuilt_addresses {
                let reason = UNCONFIRMED.to_owned();
                change.unexamined.push(UnexaminedChange { address, reason, content: None });
            }
            return Ok(Changes { resolved: change, rebuilt: None });
        }

        let resolved = plan.resources();
        let rebuilt = match resolved.with_rebuilt_policies(&first) {
            Some(resources) => Some(apply(resources, base.clone())?),
            None => None,
        };
        Ok(Changes { resolved: apply(resolved, base)?, rebuilt })
    }

    /// Runs the rounds of the second plan, and merges their results into `plan`.
    async fn fill(&self, plan: &mut Plan, dir: &Path, manifest: &str) -> Result<(), BoxError> {
        let mut previous = None;
        while let Some(round) = plan.second_plan(manifest, previous.as_ref()) {
            let output = self.run(dir, &round).await?;
            plan.merge(&round, &output).map_err(|error| match error {
                PlanError::SecondPlan(_) => format!(
                    "{error}; check that `terraform init` and `terraform plan` succeed in {} with \
                     Terraform 1.11 or later",
                    dir.display()
                ),
                _ => error.to_string(),
            })?;
            previous = Some(round);
        }
        Ok(())
    }

    /// Runs the generated test, and returns Terraform's output.
    async fn run(&self, dir: &Path, round: &SecondPlan) -> Result<String, BoxError> {
        // Terraform requires the test directory to be inside the project.
        let tests = Builder::new().prefix(".tidegate-").tempdir_in(dir);
        let tests = tests.map_err(files::write_error(dir))?;
        let name = tests.path().file_name().unwrap_or_default().to_string_lossy();
        files::write_private(&tests.path().join("plan.tftest.hcl"), &round.test)?;
        files::write_private(&tests.path().join("plan.tfvars.json"), &round.variables)?;
        let mut module_files = Vec::new();
        for (module, text) in &round.overrides {
            module_files.push(module_file(&dir.join(module), "_override.tf.json", text)?);
        }
        if !round.imports.is_empty() {
            module_files.push(module_file(dir, "_import.tf", &round.imports)?);
        }

        let program = match &self.terraform {
            Some(path) if path.components().count() > 1 => std::path::absolute(path)?,
            other => other.clone().unwrap_or_else(|| "terraform".into()),
        };
        let mut command = Command::new(&program);
        command
            .args(["test", "-verbose", "-json"])
            .args([format!("-test-directory={name}"), format!("-filter={name}/plan.tftest.hcl")]);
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

/// Adds the results of reviewing [`Changes::rebuilt`] to those of [`Changes::resolved`].
pub(super) fn unite(review: &mut Review, rebuilt: Review) {
    // An acceptance also covers what a finding does not show, such as the denies around it.
    let identity = |finding: &Finding| (serde_json::json!(finding), finding.acceptance.clone());
    let listed: Vec<_> = review.findings.iter().map(identity).collect();
    for finding in rebuilt.findings {
        if !listed.contains(&identity(&finding)) {
            review.findings.push(finding);
        }
    }
    review.findings.sort_by_key(|finding| finding.kind);

    for assumption in rebuilt.assumptions {
        if !review.assumptions.contains(&assumption) {
            review.assumptions.push(assumption);
        }
    }
    review.assumptions.push(BOTH_VERSIONS.to_owned());
}

/// Creates a file in a module's directory. It is removed when dropped.
fn module_file(dir: &Path, suffix: &str, text: &str) -> Result<NamedTempFile, String> {
    let file = Builder::new().prefix("tidegate-").suffix(suffix).tempfile_in(dir);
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
