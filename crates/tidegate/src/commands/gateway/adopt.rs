//! `tidegate gateway adopt`: assigns the upstream's existing buckets to an account.

use std::process::ExitCode;

use tidegate_base::AccountId;
use tidegate_gateway::{AdoptOutcome, Adopter, StoreAccess};

use super::{BoxError, GlobalOptions, UpstreamArgs, cluster_config, output};

/// Arguments of `tidegate gateway adopt`.
#[derive(Debug, clap::Args)]
pub(super) struct AdoptArgs {
    /// Names of the buckets, which can be those of closed accounts
    #[arg(value_name = "BUCKET", required_unless_present = "all", conflicts_with = "all")]
    buckets: Vec<String>,
    /// Adopt every bucket that has no owner; after a restore or recovery, only check the account's
    #[arg(long)]
    all: bool,
    /// ID of the account that will own the buckets
    #[arg(long, value_name = "ID")]
    account: AccountId,
    /// Also accept the account's buckets that moved from another store, and named ones that failed
    /// the check after a restore
    #[arg(long)]
    confirm: bool,
    /// Report the outcome without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    upstream: UpstreamArgs,
}

/// Prints one line for each bucket. Fails if a bucket that was named cannot be adopted.
pub(super) async fn run(args: &AdoptArgs, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let adopter = Adopter::connect(&cluster_config(globals)?, &args.upstream.config()?).await?;
    let adopter = adopter.confirming(args.confirm).by_name(!args.all);
    let names =
        if args.all { adopter.buckets(args.account.as_str()).await? } else { args.buckets.clone() };
    let adopted_label = if args.dry_run { "would be adopted" } else { "adopted" };
    let (mut adopted, mut owned) = (0, 0);
    for name in &names {
        let outcome = adopter.adopt(name, args.account.as_str(), args.dry_run).await?;
        adopted +=
            usize::from(matches!(outcome, AdoptOutcome::Adopted | AdoptOutcome::Reassigned(_)));
        owned += usize::from(outcome == AdoptOutcome::AlreadyOwned);
        let mut text = describe(&outcome, adopted_label);
        if outcome == AdoptOutcome::Adopted {
            let cors = copy_cors(&adopter, name, args.dry_run).await;
            for warning in lost_access(&adopter, name).await.into_iter().chain(cors.as_deref()) {
                text = format!("{text}; {warning}");
            }
        }
        output::print(&format!("{}: {text}\n", name.escape_debug()))?;
    }
    let skipped = names.len() - adopted - owned;
    output::print(&format!(
        "{adopted} {adopted_label}, {owned} already owned, {skipped} skipped\n"
    ))?;
    Ok(if skipped == 0 || args.all { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns the text for an outcome.
pub(super) fn describe(outcome: &AdoptOutcome, adopted_label: &str) -> String {
    match outcome {
        AdoptOutcome::Adopted => adopted_label.to_owned(),
        AdoptOutcome::Reassigned(owner) => format!(
            "{adopted_label} from closed account {owner}, without its policy and CORS rules; \
             settings in the store, such as lifecycle rules, still apply"
        ),
        AdoptOutcome::Orphaned(owner) => format!(
            "skipped, owned by closed account {owner} (to reassign it, pass its name to `tidegate \
             gateway adopt`)"
        ),
        AdoptOutcome::AlreadyOwned => "already owned".to_owned(),
        AdoptOutcome::OwnedBy(owner) => format!("skipped, owned by account {owner}"),
        AdoptOutcome::ClaimedBy(owner) => format!(
            "skipped, account {owner} has an unfinished claim (see `tidegate resource release`)"
        ),
        AdoptOutcome::InOtherStore => {
            "skipped, registered for another store (if it is in this one, pass its name and \
             --confirm)"
                .into()
        }
        AdoptOutcome::Unconfirmed => "skipped, may have changed hands since the restored backup \
                (if its data is this account's, pass its name and --confirm; otherwise see \
                `tidegate resource release`)"
            .into(),
        AdoptOutcome::UnknownOwner => "skipped, its owner may have been lost in a restore or \
                recovery (if its data is this account's, pass its name to `tidegate gateway adopt`)"
            .into(),
        AdoptOutcome::NotFound => "skipped, not found in the upstream".to_owned(),
        AdoptOutcome::InvalidName => "skipped, not a valid bucket name".to_owned(),
    }
}

/// Copies the CORS rules of a bucket that was just adopted. Returns a warning if that fails.
pub(super) async fn copy_cors(adopter: &Adopter, name: &str, is_dry_run: bool) -> Option<String> {
    if is_dry_run {
        return None;
    }
    let error = adopter.copy_cors(name).await.err()?;
    Some(format!("its CORS rules were not copied ({error})"))
}

/// Returns a warning if the store grants access to a bucket that a gateway does not.
async fn lost_access(adopter: &Adopter, name: &str) -> Option<&'static str> {
    match adopter.store_access(name).await {
        Ok(StoreAccess::Private) => None,
        Ok(StoreAccess::Policy) => Some("its policy in the store does not apply through a gateway"),
        Ok(StoreAccess::Public) => {
            Some("public in the store, but private through a gateway until a policy allows access")
        }
        Err(_) => Some("failed to check whether it is public in the store"),
    }
}
