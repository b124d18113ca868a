//! `tidegate gateway import`: moves a store's users, keys, policies and buckets into an account.

use std::{path::PathBuf, process::ExitCode};

use tidegate_cli::profile;
use tidegate_gateway::{AdoptOutcome, Adopter, ClusterConfig, Importer, PolicyOutcome};
use tidegate_import_plan::{Outcome, Remark};

use super::{BoxError, GlobalOptions, UpstreamArgs, adopt, cluster_config, output};

/// Arguments of `tidegate gateway import`.
#[derive(Debug, clap::Args)]
pub(super) struct ImportArgs {
    /// Output of `mc admin cluster iam export`, or of `garage json-api GetKeyInfo` for each key
    #[arg(value_name = "FILE")]
    export: PathBuf,
    /// Profile of an administrator of the account to import into
    #[arg(long, value_name = "FILE")]
    account_profile: PathBuf,
    /// Leave out this access key, and the service accounts of its user (repeatable)
    #[arg(long, value_name = "KEY_ID")]
    exclude: Vec<String>,
    /// Keep the buckets public that are public in the store
    #[arg(long)]
    allow_public: bool,
    /// Report the outcome without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    upstream: UpstreamArgs,
}

/// Prints the lines of an import, and counts the outcomes.
#[derive(Default)]
struct Progress {
    imported: usize,
    unchanged: usize,
    skipped: usize,
}

impl Progress {
    fn add(&mut self, subject: &str, outcome: Outcome) {
        match outcome {
            Outcome::Imported | Outcome::WouldBeImported => self.imported += 1,
            Outcome::AlreadyImported => self.unchanged += 1,
            Outcome::Skipped(_) => self.skipped += 1,
            Outcome::Warning(_) | Outcome::Replaced(_) | Outcome::LeftOut(_) => {}
        }
        // A closed pipe must not interrupt the import. The summary reports the error.
        output::print(&format!("{}\n", Remark { subject: subject.to_owned(), outcome })).ok();
    }
}

/// Prints one line for each entity and for each difference. Fails if anything is skipped.
pub(super) async fn run(args: &ImportArgs, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let export = std::fs::read(&args.export)
        .map_err(|error| format!("failed to read `{}`: {error}", args.export.display()))?;
    let cluster = cluster_config(globals)?;
    let credentials = profile::read(&args.account_profile)?.access_key();
    let credentials = credentials.ok_or("--account-profile needs a profile with an access key")?;
    let adopter = Adopter::connect(&cluster, &args.upstream.config()?).await?;
    let account = ClusterConfig { credentials, ..cluster };
    let importer = Importer::connect(&adopter, &account, args.dry_run).await?;
    let buckets = adopter.buckets(importer.account()).await?;
    let plan = importer.plan(&export, &buckets, &args.exclude).await?;

    let mut progress = Progress::default();
    for name in &buckets {
        import_bucket(&adopter, name, importer.account(), args, &mut progress).await?;
    }
    importer.apply(&plan, |subject, outcome| progress.add(subject, outcome)).await?;
    for Remark { subject, outcome } in plan.report.differences {
        progress.add(&subject, outcome);
    }
    let Progress { imported, unchanged, skipped } = progress;
    let label = Outcome::imported(args.dry_run);
    output::print(
        "Run the gateway with --list-accessible-buckets, so that users can list the buckets that \
         they can use.\n",
    )?;
    output::print(&format!(
        "{imported} {label}, {unchanged} already imported, {skipped} skipped\n"
    ))?;
    Ok(if skipped == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn import_bucket(
    adopter: &Adopter,
    name: &str,
    account: &str,
    args: &ImportArgs,
    progress: &mut Progress,
) -> Result<(), BoxError> {
    let subject = &format!("bucket {name}");
    match adopter.adopt(name, account, args.dry_run).await? {
        AdoptOutcome::Adopted => {
            progress.add(subject, Outcome::imported(args.dry_run));
            if let Some(text) = adopt::copy_cors(adopter, name, args.dry_run).await {
                progress.add(subject, Outcome::Warning(text));
            }
        }
        AdoptOutcome::AlreadyOwned => progress.add(subject, Outcome::AlreadyImported),
        outcome => {
            let text = adopt::describe(&outcome, "");
            let reason = text.trim_start_matches("skipped, ").to_owned();
            progress.add(subject, Outcome::Skipped(reason));
            return Ok(());
        }
    }
    for text in adopter.store_warnings(name).await? {
        progress.add(subject, Outcome::Warning(text));
    }
    let (outcome, notes) =
        adopter.import_policy(name, account, args.allow_public, args.dry_run).await?;
    let policy = &format!("policy of bucket {name}");
    match outcome {
        PolicyOutcome::Private => {}
        PolicyOutcome::Published => {
            progress.add(policy, Outcome::imported(args.dry_run));
            let text = "allows anonymous requests, as it does in the store";
            progress.add(subject, Outcome::Warning(text.to_owned()));
        }
        PolicyOutcome::Withheld => {
            let text = "public in the store, but private through a gateway without --allow-public";
            progress.add(subject, Outcome::Warning(text.to_owned()));
        }
        PolicyOutcome::Kept => {
            progress.add(policy, Outcome::LeftOut("the bucket already has a policy".to_owned()));
        }
        PolicyOutcome::Deleted => {
            progress.add(policy, Outcome::LeftOut("the bucket's policy was deleted".to_owned()));
        }
        PolicyOutcome::Rejected(reason) => progress.add(policy, Outcome::Skipped(reason)),
    }
    for note in notes {
        progress.add(policy, Outcome::Warning(note));
    }
    Ok(())
}
