//! `tidegate backup` and `tidegate restore`.

mod fetch;
pub(crate) mod location;
mod revoked;

use std::{
    io::BufReader,
    num::NonZeroUsize,
    path::{Path, PathBuf},
    process::ExitCode,
    time::SystemTime,
};

use tidegate_authn::ClusterKey;
use tidegate_base::UnixMillis;
use tidegate_cluster::config::NodeConfig;
use tidegate_controllers::backup::{self, Backup, RestoreError};
use tidegate_proto::cluster::v1::{DescribeClusterRequest, RecordBackupRequest};

use self::{
    fetch::Fetcher,
    location::{BackupEntry, StorageLocation},
    revoked::{LogFiles, RevokedKeys},
};
use super::{
    BoxError, GlobalOptions,
    human::{new_table, render_table},
    output::{notice, print, print_structured},
};
use crate::{clock, files, profile};

/// File extension of backups.
const SUFFIX: &str = "tidegate-backup";

/// Subcommands of `tidegate backup`.
#[derive(Debug, clap::Subcommand)]
pub enum BackupCommand {
    /// Back up all accounts and the audit log to a directory or S3 bucket
    ///
    /// The cluster keeps accepting writes during the backup.
    Create {
        /// Destination directory (created if missing) or `s3://BUCKET/PREFIX`
        #[arg(long, value_name = "LOCATION")]
        to: StorageLocation,
        /// Keep only this many of the cluster's newest backups [default: all]
        #[arg(long, value_name = "NUMBER")]
        keep: Option<NonZeroUsize>,
        /// Omit older audit events: a duration such as 30d, or a date [default: omit none]
        #[arg(long, value_name = "TIME", value_parser = super::audit::parse_time)]
        audit_since: Option<SystemTime>,
    },
    /// Check a backup's integrity and summarize its contents
    ///
    /// Does not need a running cluster.
    Verify {
        /// Backup file or `s3://BUCKET/PREFIX/FILE`
        file: String,
        /// Cluster key that the backup was encrypted with
        #[arg(long, value_name = "FILE")]
        cluster_key: PathBuf,
        /// Also check that these sealing keys decrypt every secret
        #[arg(long, value_name = "FILE")]
        sealing_key: Option<PathBuf>,
        /// List the access keys that were revoked since the backup, from an audit sink's files
        #[arg(long, value_name = "LOCATION")]
        audit_log: Option<StorageLocation>,
    },
    /// List backups, newest first
    List {
        /// Directory or `s3://BUCKET/PREFIX`
        #[arg(value_name = "LOCATION")]
        location: StorageLocation,
    },
}

/// Arguments of `tidegate restore`.
#[derive(Debug, clap::Args)]
pub struct RestoreArgs {
    /// Backup file or `s3://BUCKET/PREFIX/FILE`
    file: String,
    /// Config file of the new cluster's first node
    ///
    /// Its `data` directory must be empty or not exist.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Restore even if the sealing keys don't decrypt every secret
    ///
    /// The affected access keys, MFA devices and sinks won't work.
    #[arg(long)]
    allow_unreadable_secrets: bool,
    /// List the access keys that were revoked since the backup, from an audit sink's files
    ///
    /// The directory or `s3://BUCKET/PREFIX` of an operator's sink. The restore does not revoke the
    /// keys again.
    #[arg(long, value_name = "LOCATION")]
    audit_log: Option<StorageLocation>,
}

fn io_error(verb: &str, path: &Path) -> impl Fn(std::io::Error) -> BoxError {
    let path = path.display().to_string();
    move |error| format!("failed to {verb} `{path}`: {error}").into()
}

/// Deletes all but the newest `keep` backups of cluster `name`. Returns the number deleted.
async fn prune(
    location: &StorageLocation,
    name: &str,
    keep: NonZeroUsize,
) -> Result<usize, BoxError> {
    // The name is followed by a timestamp, whose only letters are `T` and `Z`.
    let is_cluster_backup = |file: &str| {
        let time = file.strip_prefix(name).and_then(|f| f.strip_prefix('-'));
        let time = time.and_then(|f| f.strip_suffix(SUFFIX)).and_then(|f| f.strip_suffix('.'));
        time.is_some_and(|t| {
            !t.is_empty() && t.chars().all(|c| c.is_ascii_digit() || "-TZ".contains(c))
        })
    };
    let mut backups = location.list_backups().await?;
    backups.retain(|backup| is_cluster_backup(&backup.name));
    for backup in backups.iter().skip(keep.get()) {
        location.delete(&backup.name).await?;
    }
    Ok(backups.len().saturating_sub(keep.get()))
}

async fn create(
    location: &StorageLocation,
    keep: Option<NonZeroUsize>,
    audit_since: SystemTime,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    // The temporary file is private, has an unpredictable name, and is deleted unless persisted.
    let temp_file =
        tempfile::Builder::new().prefix(".").suffix(SUFFIX).tempfile_in(location.staging_dir()?)?;
    // The list of voters comes from a node, and must not lead the credentials to a read replica.
    let profile = super::refresh::read_profile(&globals.profile).await?;
    let profile = profile::restrict(&profile, &globals.at)?;
    let client = profile::connect_with_retries(&profile, &globals.at, globals.retries()).await?;
    let cluster = client.send(&DescribeClusterRequest {}).await?;
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.as_nanos();
    let backup_id = format!("{now:x}-{}", std::process::id());
    let mut out = temp_file.reopen()?;
    let mut fetcher =
        Fetcher { profile: &profile, backup_id: &backup_id, out: &mut out, is_complete: true };
    fetcher.fetch_all(&cluster, audit_since).await?;
    let is_complete = fetcher.is_complete;
    out.sync_all().map_err(io_error("write", temp_file.path()))?;
    let bytes = out.metadata()?.len();
    // The name comes from a node and ends up in a file name, so sanitize it.
    let sanitize = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    let name: String = cluster.name.chars().take(64).map(sanitize).collect();
    let now = clock::now().to_string();
    let file = format!("{name}-{}.{SUFFIX}", now.replace(':', "-"));
    location.persist(temp_file, &file).await?;
    if is_complete {
        let request = RecordBackupRequest { backup_id, ..RecordBackupRequest::default() };
        if let Err(error) = client.send(&request).await {
            notice!("warning: the backup is stored, but its time was not recorded: {error}");
        }
    } else {
        notice!(
            "warning: this backup may be incomplete, so the time of the last backup is unchanged \
             and no older backup is deleted"
        );
    }
    let deleted = match keep.filter(|_| is_complete) {
        Some(keep) => prune(location, &name, keep).await?,
        None => 0,
    };
    let address = location.address(&file);
    let json = serde_json::json!({
        "file": address, "bytes": bytes, "deleted": deleted, "complete": is_complete,
    });
    if !print_structured(globals.output, &json)? {
        print(&format!(
            "{address}\n{bytes} bytes, encrypted with the cluster key; store that key separately\n"
        ))?;
        if deleted > 0 {
            print(&format!("deleted {deleted} older backups\n"))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn format_millis(millis: u64) -> String {
    UnixMillis(millis).to_string()
}

fn created_at(backup: &Backup) -> String {
    format_millis(backup.header().created_at)
}

/// Warns if the backup was taken without a quorum.
fn warn_if_unconfirmed(backup: &Backup) {
    if backup.header().unconfirmed {
        notice!("warning: no quorum confirmed this backup, so acknowledged writes may be missing");
    }
}

async fn verify(
    file: &str,
    key: &Path,
    sealing_key: Option<&Path>,
    audit_log: Option<StorageLocation>,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let text = files::read(key)?;
    let key = ClusterKey::from_hex(&text).map_err(|e| format!("`{}`: {e}", key.display()))?;
    let key = match sealing_key {
        Some(path) => key
            .with_sealing_keys(&files::read(path)?)
            .map_err(|e| format!("`{}`: {e}", path.display()))?,
        None => key,
    };
    let log_files = LogFiles::list(audit_log).await?;
    let source = location::open(file).await?;
    let backup = Backup::read(BufReader::new(source), &key)?;
    let contents = backup.contents(&key)?;
    if let Some(path) = sealing_key.filter(|_| contents.unreadable_secrets > 0) {
        let (unreadable, total) = (contents.unreadable_secrets, contents.secrets);
        let path = path.display();
        return Err(format!(
            "`{path}` does not decrypt {unreadable} of the backup's {total} secrets"
        )
        .into());
    }
    warn_if_unconfirmed(&backup);
    if contents.unreadable_secrets > 0 {
        notice!("{} secrets were not checked: pass --sealing-key", contents.unreadable_secrets);
    }
    let revoked = RevokedKeys::find(log_files, backup.header(), &contents.access_keys).await;
    let coverage = backup.audit_coverage();
    let audit_since = (coverage.since > 0).then(|| format_millis(coverage.since));
    let head = backup.header();
    let json = serde_json::json!({
        "cluster": head.cluster_name, "cluster_id": head.cluster_id, "taken": created_at(&backup),
        "unconfirmed": head.unconfirmed,
        "unchecked_secrets": contents.unreadable_secrets,
        "accounts": contents.accounts,
        "users": contents.users,
        "roles": contents.roles,
        "policies": contents.policies,
        "access_keys": contents.access_keys.len(),
        "revoked_since": revoked,
        "audit_events": contents.audit_events,
        "audit_since": audit_since,
        "audit_until": format_millis(coverage.until),
        "groups": backup.groups()
            .map(|(group, index)| serde_json::json!({ "group": group.0, "revision": index }))
            .collect::<Vec<_>>(),
    });
    if !print_structured(globals.output, &json)? {
        print(&format!(
            "backup is valid: cluster {} at {}, with {} accounts, {} users, {} roles, {} \
             policies and {} access keys\n",
            head.cluster_name,
            created_at(&backup),
            contents.accounts,
            contents.users,
            contents.roles,
            contents.policies,
            contents.access_keys.len()
        ))?;
        print(&format!(
            "its audit log has {} events, and is complete {}until {}\n",
            contents.audit_events,
            audit_since.map(|since| format!("from {since} ")).unwrap_or_default(),
            format_millis(coverage.until)
        ))?;
        print(&revoked.as_ref().map(RevokedKeys::describe).unwrap_or_default())?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn list(location: &StorageLocation, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let found = location.list_backups().await?;
    let time = |time: &SystemTime| clock::to_millis(*time).to_string();
    let json: Vec<_> = found
        .iter()
        .map(|BackupEntry { written, name, bytes }| {
            serde_json::json!({ "file": name, "written": time(written), "bytes": bytes })
        })
        .collect();
    if !print_structured(globals.output, &json.into())? {
        let mut rows = new_table(&["file", "written", "bytes"]);
        for BackupEntry { written, name, bytes } in &found {
            rows.add_row([name.clone(), time(written), bytes.to_string()]);
        }
        let empty_message = format!("no backups in `{}`\n", location.address(""));
        print(&if found.is_empty() { empty_message } else { render_table(&rows) })?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs a `tidegate backup` subcommand.
pub(crate) async fn run(
    command: BackupCommand,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    match command {
        BackupCommand::Create { to, keep, audit_since } => {
            create(&to, keep, audit_since.unwrap_or(SystemTime::UNIX_EPOCH), globals).await
        }
        BackupCommand::Verify { file, cluster_key, sealing_key, audit_log } => {
            verify(&file, &cluster_key, sealing_key.as_deref(), audit_log, globals).await
        }
        BackupCommand::List { location } => list(&location, globals).await,
    }
}

/// Adds advice for a node that was started before the restore, and so has created a store.
fn restore_error(error: RestoreError) -> BoxError {
    if matches!(error, RestoreError::StoreExists(_)) {
        let advice = "If this node was only waiting for a cluster, empty that directory and its \
                      `audit.directory`, if any, and try again. If its store is damaged, move \
                      them away instead";
        return format!("{error}. {advice}").into();
    }
    error.into()
}

/// Initializes the first node of a new cluster from a backup.
pub(crate) async fn restore(
    args: RestoreArgs,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let config: NodeConfig = super::settings::load(Some(&args.config), &[])?;
    // The node must not create an empty cluster if it is started after a failed restore.
    super::bootstrap::remove_permit(&config)?;
    // A wrong location fails before anything is written.
    let log_files = LogFiles::list(args.audit_log).await?;
    let source = location::open(&args.file).await?;
    let (backup, contents) =
        backup::restore(&config, BufReader::new(source), args.allow_unreadable_secrets)
            .await
            .map_err(restore_error)?;
    warn_if_unconfirmed(&backup);
    let revoked = RevokedKeys::find(log_files, backup.header(), &contents.access_keys).await;
    if revoked.is_none() {
        notice!(
            "warning: access keys that were deleted or deactivated since the backup work again; \
             list them with `tidegate backup verify --audit-log`"
        );
    }
    let json = serde_json::json!({
        "from": backup.header().cluster_id,
        "taken": created_at(&backup),
        "data": config.data,
        "revoked_since": revoked,
    });
    if !print_structured(globals.output, &json)? {
        print(&format!(
            "restored `{}` as of {} into a new cluster. Start n{} now; the other nodes will \
             replicate from it.\nAudit sinks are paused until you run `tidegate sink resume`.\n",
            backup.header().cluster_name,
            created_at(&backup),
            config.node
        ))?;
        print(&revoked.as_ref().map(RevokedKeys::describe).unwrap_or_default())?;
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    #[tokio::test]
    async fn prunes_only_oldest_backups_of_same_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let names = [
            "dev-2026-12-01T00-00-00Z.tidegate-backup",
            "dev-2026-12-02T00-00-00Z.tidegate-backup",
            "dev-2026-12-03T00-00-00Z.tidegate-backup",
            "dev-eu-2026-12-01T00-00-00Z.tidegate-backup",
            "dev-notes.txt",
        ];
        for (day, name) in names.iter().enumerate() {
            let file = File::create(dir.path().join(name)).unwrap();
            let written = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(day as u64);
            file.set_modified(written).unwrap();
        }
        let keep = NonZeroUsize::new(2).unwrap();
        let location = StorageLocation::Directory(dir.path().to_owned());
        assert_eq!(prune(&location, "dev", keep).await.unwrap(), 1);
        let exists = |name: &&&str| dir.path().join(name).exists();
        assert_eq!(names.iter().filter(exists).count(), 4);
        assert!(!dir.path().join(names[0]).exists());
        assert_eq!(prune(&location, "dev", keep).await.unwrap(), 0);
    }
}
