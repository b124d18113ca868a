//! `tidegate gateway import`: moves a store's users, keys, policies and buckets into an account.

use std::{path::PathBuf, process::ExitCode};

use tidegate_base::text::escape;
use tidegate_cli::profile;
use tidegate_gateway::{
    AdoptOutcome, Adopter, ClusterConfig, ImportOutcome, Importer, PolicyOutcome, RemarkKind,
};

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
struct Report {
    is_dry_run: bool,
    imported: usize,
    unchanged: usize,
    skipped: usize,
}

impl Report {
    fn line(subject: &str, text: &str) {
        // A closed pipe must not interrupt the import. The summary reports the error.
        output::print(&format!("{}: {}\n", escape(subject), escape(text))).ok();
    }

    fn label(&self) -> &'static str {
        if self.is_dry_run { "would be imported" } else { "imported" }
    }

    fn add(&mut self, subject: &str, outcome: &ImportOutcome) {
        match outcome {
            ImportOutcome::Imported => {
                self.imported += 1;
                Self::line(subject, self.label());
            }
            ImportOutcome::AlreadyImported => {
                self.unchanged += 1;
                Self::line(subject, "already imported");
            }
            ImportOutcome::Skipped(reason) => {
                self.skipped += 1;
                Self::line(subject, &format!("skipped, {reason}"));
            }
        }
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
    let mut importer = Importer::connect(&adopter, &account, args.dry_run).await?;
    let buckets = adopter.buckets(importer.account()).await?;
    let plan = importer.plan(&export, &buckets, &args.exclude).await?;

    let mut report = Report { is_dry_run: args.dry_run, ..Report::default() };
    for name in &buckets {
        import_bucket(&adopter, name, importer.account(), args, &mut report).await?;
    }
    importer
        .apply(&plan, |kind, name, outcome| report.add(&format!("{kind} {name}"), outcome))
        .await?;
    for remark in &plan.remarks {
        let (subject, text) = (&remark.subject, &remark.text);
        match remark.kind {
            RemarkKind::Changed => Report::line(subject, &format!("warning, {text}")),
            RemarkKind::LeftOut => Report::line(subject, &format!("left out, {text}")),
            RemarkKind::Skipped => report.add(subject, &ImportOutcome::Skipped(text.clone())),
        }
    }
    let (Report { imported, unchanged, skipped, .. }, label) = (&report, report.label());
    output::print(&format!(
        "{imported} {label}, {unchanged} already imported, {skipped} skipped\n"
    ))?;
    Ok(if *skipped == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn import_bucket(
    adopter: &Adopter,
    name: &str,
    account: &str,
    args: &ImportArgs,
    report: &mut Report,
) -> Result<(), BoxError> {
    let subject = &format!("bucket {name}");
    let warn = |text: &str| Report::line(subject, &format!("warning, {text}"));
    match adopter.adopt(name, account, args.dry_run).await? {
        AdoptOutcome::Adopted => {
            report.add(subject, &ImportOutcome::Imported);
            adopt::copy_cors(adopter, name, args.dry_run).await.as_deref().map(warn);
        }
        AdoptOutcome::AlreadyOwned => report.add(subject, &ImportOutcome::AlreadyImported),
        outcome => {
            let text = adopt::describe(&outcome, "");
            let reason = text.trim_start_matches("skipped, ").to_owned();
            report.add(subject, &ImportOutcome::Skipped(reason));
            return Ok(());
        }
    }
    let (outcome, notes) =
        adopter.import_policy(name, account, args.allow_public, args.dry_run).await?;
    let policy = &format!("policy of bucket {name}");
    match outcome {
        PolicyOutcome::Private => {}
        PolicyOutcome::Published => {
            report.add(policy, &ImportOutcome::Imported);
            warn("allows anonymous requests, as it does in the store");
        }
        PolicyOutcome::Withheld => {
            warn("public in the store, but private through a gateway without --allow-public");
        }
        PolicyOutcome::Kept => Report::line(policy, "left out, the bucket already has a policy"),
        PolicyOutcome::Rejected(reason) => report.add(policy, &ImportOutcome::Skipped(reason)),
    }
    for note in notes {
        Report::line(policy, &format!("warning, {note}"));
    }
    Ok(())
}
