//! `tidegate gateway delete`: deletes the buckets of closed accounts.

use std::process::ExitCode;

use tidegate_gateway::{Adopter, DeleteOutcome};

use super::{BoxError, GlobalOptions, UpstreamArgs, cluster_config, output};

/// Arguments of `tidegate gateway delete`.
#[derive(Debug, clap::Args)]
pub(super) struct DeleteArgs {
    /// Names of the buckets, as shown by `resource list --orphaned`
    #[arg(value_name = "BUCKET", required = true)]
    buckets: Vec<String>,
    /// Also delete their objects and versions, which cannot be undone
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    upstream: UpstreamArgs,
}

/// Prints one line for each bucket. Fails unless all of them are deleted.
pub(super) async fn run(args: &DeleteArgs, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let adopter = Adopter::connect(&cluster_config(globals)?, &args.upstream.config()?).await?;
    let mut code = ExitCode::SUCCESS;
    for name in &args.buckets {
        let outcome = adopter.delete(name, args.force).await?;
        output::print(&format!("{}: {}\n", name.escape_debug(), describe(outcome)))?;
        if outcome != DeleteOutcome::Deleted {
            code = ExitCode::FAILURE;
        }
    }
    Ok(code)
}

fn describe(outcome: DeleteOutcome) -> &'static str {
    match outcome {
        DeleteOutcome::Deleted => "deleted",
        DeleteOutcome::NotOrphaned => "skipped, not a bucket of a closed account",
        DeleteOutcome::InOtherStore => {
            "skipped, registered for another store (if no store has it, see `tidegate resource \
             release`)"
        }
        DeleteOutcome::Unconfirmed => {
            "skipped, may have changed hands since the restored backup (to inspect it, see \
             `tidegate gateway adopt --confirm`)"
        }
        DeleteOutcome::NotEmpty => "skipped, not empty (to delete its contents, pass --force)",
        DeleteOutcome::Retained => {
            "failed, the upstream kept the bucket or some of its contents (check for object locks)"
        }
    }
}
