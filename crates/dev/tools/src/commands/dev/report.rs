//! The report of `tidegate dev run`, and the checks that decide its exit code.

use std::{
    io::{self, Write as _},
    path::PathBuf,
    sync::Arc,
};

use parking_lot::Mutex;
use serde_json::json;
use tidegate_base::text::escape;
use tidegate_cli::{
    BoxError,
    commands::{
        output,
        policy_generator::GeneratorArgs,
        report::{UsageError, exit_code},
    },
};
use tidegate_net::telemetry::stderr;

use super::{
    control::describe_findings,
    coverage::{Coverage, Expectation},
    policies::Policies,
};
use crate::cluster::{DevCluster, findings::Finding};

/// The options of `tidegate dev run` that concern its report.
#[derive(Debug, clap::Args)]
pub(super) struct ReportArgs {
    /// Fail unless the run shows that the policies work
    ///
    /// If the command succeeds, exits with 5 for an unexpected denial, an expected one that did not
    /// occur, or a finding. Otherwise exits with 6 if no policy was exercised, if a request was
    /// rejected before it was checked, or if a stack's deployer is not an administrator.
    #[arg(long)]
    check: bool,
    /// A denial or rejection that the tests cause on purpose (repeatable)
    ///
    /// Both parts can have wildcards, as in `s3:Put*=arn:aws:s3:::photos/*`. A rejected request has
    /// no resource, and its action is its operation.
    #[arg(long, value_name = "ACTION[=RESOURCE]")]
    expect_denial: Vec<Expectation>,
    /// Also exit with 6 if a reference was not checked, or an operation by its action only
    #[arg(long, requires = "check")]
    strict: bool,
    /// Write a least-privilege policy for each principal to this directory
    ///
    /// A policy allows the requests that were forwarded. Use --audit-only to forward all of them.
    #[arg(long, value_name = "DIR")]
    write_policies: Option<PathBuf>,
    #[command(flatten)]
    generator: GeneratorArgs,
}

impl ReportArgs {
    /// Rejects options that would have no effect.
    pub(super) fn validate(&self) -> Result<(), UsageError> {
        if self.write_policies.is_none() && self.generator != GeneratorArgs::default() {
            let options = "--key-prefix, --wildcard-suffixes and --include-denied";
            return Err(UsageError(format!("{options} need --write-policies DIR")));
        }
        Ok(())
    }

    /// Returns the exit code of a run whose command succeeded, and the reasons for it.
    fn verdict(
        &self,
        coverage: &Coverage,
        wrong: &[Finding],
        unchecked: &[Finding],
    ) -> (u8, Vec<&'static str>) {
        if !self.check {
            return (0, Vec::new());
        }
        let mut failures = coverage.failures();
        let mut gaps = coverage.gaps();
        if unchecked.iter().any(|finding| finding.kind == "search") {
            gaps.push("the search for findings is incomplete");
        }
        if unchecked.iter().any(|finding| finding.kind == "request") {
            gaps.push("a request did not reach the gateway");
        }
        if unchecked.iter().any(|finding| finding.kind == "deployment") {
            gaps.push("a deployer's permissions for a stack's own calls were not checked");
        }
        if !wrong.is_empty() {
            failures.push("there are findings");
        }
        if self.strict && (!unchecked.is_empty() || coverage.has_weak_checks()) {
            gaps.push("a reference or an operation was not fully checked");
        }
        let code = match (failures.is_empty(), gaps.is_empty()) {
            (false, _) => exit_code::CHECK_FAILED,
            (true, false) => exit_code::CHECK_UNKNOWN,
            (true, true) => 0,
        };
        (code, [failures, gaps].concat())
    }
}

/// The state that each request updates.
#[derive(Debug, Default)]
struct Totals {
    coverage: Coverage,
    policies: Option<Policies>,
}

/// The report of a run that is in progress.
pub(super) struct Report<'a> {
    args: &'a ReportArgs,
    totals: Arc<Mutex<Totals>>,
}

impl<'a> Report<'a> {
    /// Starts to count the cluster's requests, and to print denials and rejections.
    pub(super) fn start(args: &'a ReportArgs, cluster: &DevCluster) -> Result<Self, BoxError> {
        // Requests must not wait for the reader of standard error.
        stderr::start_queue();
        let totals = Arc::new(Mutex::new(Totals {
            coverage: Coverage::new(args.expect_denial.clone()),
            policies: args.write_policies.as_ref().map(|_| Policies::new(args.generator.clone())),
        }));
        let shared = Arc::clone(&totals);
        cluster.gateways().ok_or("the cluster has no gateway")?.subscribe(Box::new(
            move |record| {
                let Totals { coverage, policies } = &mut *shared.lock();
                for notice in coverage.add(record) {
                    output::eprint(&format!("tidegate: {}\n", escape(&notice)));
                }
                if let Some(policies) = policies {
                    policies.add(&coverage.without_expected_denials(record));
                }
            },
        ));
        Ok(Self { args, totals })
    }

    /// Prints the report and writes the policies. Returns the exit code for a successful command.
    pub(super) async fn finish(self, cluster: &DevCluster) -> Result<u8, BoxError> {
        let (wrong, unchecked) = cluster.findings().await;
        let node = cluster.nodes().first().ok_or("the cluster has no nodes")?;
        let principals = node.principal_arns().await.concat();
        let Totals { coverage, policies } = std::mem::take(&mut *self.totals.lock());

        let mut text = coverage.describe_denials();
        if policies.is_none() && coverage.lacks_permission() {
            text += "To generate the missing policies, add --audit-only --write-policies DIR.\n";
            text += "For a denial that a test causes on purpose, add --expect-denial ACTION.\n";
        }
        let to_json = |all: &[Finding]| all.iter().map(|found| json!(found)).collect::<Vec<_>>();
        text += &describe_findings(&to_json(&wrong), &to_json(&unchecked))?;
        let mut written = Ok(());
        if let Some((policies, dir)) = policies.zip(self.args.write_policies.as_ref()) {
            let failed = |error| format!("failed to write to `{}`: {error}", dir.display());
            written = policies.write(dir, &mut text).map_err(failed);
        }
        text += &coverage.describe(&principals);
        let (code, reasons) = self.args.verdict(&coverage, &wrong, &unchecked);
        if code != 0 {
            text.extend(["The check failed: ", &reasons.join("; "), ".\n"]);
        }
        // The queue drops text if its reader is slow, and the report must be complete.
        stderr::flush();
        let _nowhere_to_report = io::stderr().write_all(output::sanitize(&text).as_bytes());
        written?;
        Ok(code)
    }
}
