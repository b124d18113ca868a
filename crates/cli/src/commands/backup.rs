//! `tidegate backup` and `tidegate restore`.

mod fetch;
pub(crate) mod location;
mod names;
mod newest;
mod restore;
mod revoked;
pub mod scheduled;
mod transfer;

use std::{
    io::BufReader,
    num::NonZeroUsize,
    path::{Path, PathBuf},
    process::ExitCode,
    time::SystemTime,
};

use tempfile::NamedTempFile;
use tidegate_authn::ClusterKey;
use tidegate_base::UnixMillis;
use tidegate_controllers::backup::{Backup, BackupContents, BackupHeader};
use tidegate_proto::cluster::v1::{
    DescribeClusterRequest, DescribeClusterResponse, RecordBackupRequest,
};

pub(super) use self::restore::{RestoreArgs, restore};
use self::{
    fetch::Fetcher,
    location::{BackupEntry, StorageLocation},
    names::Creator,
    newest::Selection,
    revoked::AuditLogArgs,
};
use super::{
    BoxError, GlobalOptions,
    human::{new_table, render_table},
    output::{notice, print, print_structured},
};
use crate::{
    clock, files,
    profile::{self, Profile},
};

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
        /// Keep only this many of this cluster's newest backups [default: all]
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
        #[command(flatten)]
        selection: Selection,
        /// Check with the cluster key and the sealing keys in this `safe` directory
        #[arg(long, value_name = "DIR", conflicts_with_all = ["cluster_key", "sealing_key"])]
        safe: Option<PathBuf>,
        /// Cluster key that the backup was encrypted with
        #[arg(long, value_name = "FILE", required_unless_present = "safe")]
        cluster_key: Option<PathBuf>,
        /// Also check that these sealing keys decrypt every secret
        #[arg(long, value_name = "FILE")]
        sealing_key: Option<PathBuf>,
        #[command(flatten)]
        audit_log: AuditLogArgs,
    },
    /// List backups, newest first
    List {
        /// Directory or `s3://BUCKET/PREFIX`
        #[arg(value_name = "LOCATION")]
        location: StorageLocation,
    },
}

fn io_error(verb: &str, path: &Path) -> impl Fn(std::io::Error) -> BoxError {
    let path = path.display().to_string();
    move |error| format!("failed to {verb} `{path}`: {error}").into()
}

/// Deletes all but the newest `keep` backups whose names have this [`names::extension`]. Returns
/// the number deleted.
async fn prune(
    location: &StorageLocation,
    extension: &str,
    keep: NonZeroUsize,
) -> Result<usize, BoxError> {
    let mut backups = location.list_backups().await?;
    backups
        .retain(|backup| backup.name.ends_with(extension) && names::parse(&backup.name).is_some());
    for backup in backups.iter().skip(keep.get()) {
        location.delete(&backup.name).await?;
    }
    Ok(backups.len().saturating_sub(keep.get()))
}

/// A backup in a temporary file.
struct Download {
    backup_id: String,
    bytes: u64,
    /// False if a part may lack acknowledged writes.
    is_complete: bool,
}

/// Writes a backup of `cluster` to `file`, and syncs it.
async fn download(
    profile: &Profile,
    cluster: &DescribeClusterResponse,
    audit_since: SystemTime,
    file: &NamedTempFile,
) -> Result<Download, BoxError> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.as_nanos();
    let backup_id = format!("{now:x}-{}", std::process::id());
    let mut out = file.reopen()?;
    let mut fetcher = Fetcher { profile, backup_id: &backup_id, out: &mut out, is_complete: true };
    fetcher.fetch_all(cluster, audit_since).await?;
    let is_complete = fetcher.is_complete;
    out.sync_all().map_err(io_error("write", file.path()))?;
    Ok(Download { backup_id, bytes: out.metadata()?.len(), is_complete })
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
    let Download { backup_id, bytes, is_complete } =
        download(&profile, &cluster, audit_since, &temp_file).await?;
    let extension = names::extension(&cluster.id, Creator::Command);
    let file = names::file_name(&cluster, clock::now(), &extension);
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
        Some(keep) => prune(location, &extension, keep).await?,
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
fn warn_if_unconfirmed(header: &BackupHeader) {
    if header.unconfirmed {
        notice!("warning: no quorum confirmed this backup, so acknowledged writes may be missing");
    }
}

/// Returns the ID of the cluster that the backup's cluster was restored from, and tells the user.
fn note_if_restored(backup: &Backup) -> Result<Option<String>, BoxError> {
    let directory = backup.directory()?;
    let Some(cluster) = directory.cluster().filter(|c| !c.restored_from.is_empty()) else {
        return Ok(None);
    };
    notice!(
        "this is a backup of cluster {}, which was restored from cluster {} at {}",
        names::short_id(&cluster.id),
        names::short_id(&cluster.restored_from),
        format_millis(cluster.restored_at)
    );
    Ok(Some(cluster.restored_from.clone()))
}

fn read_keys(key: &Path, sealing_key: Option<&Path>) -> Result<ClusterKey, BoxError> {
    let text = files::read(key)?;
    let key = ClusterKey::from_hex(&text).map_err(|e| format!("`{}`: {e}", key.display()))?;
    let Some(path) = sealing_key else { return Ok(key) };
    let key = key.with_sealing_keys(&files::read(path)?);
    Ok(key.map_err(|e| format!("`{}`: {e}", path.display()))?)
}

/// Fails unless the sealing keys in `path` have decrypted every secret.
fn check_secrets(contents: &BackupContents, path: &Path) -> Result<(), String> {
    let (unreadable, total) = (contents.unreadable_secrets, contents.secrets);
    if unreadable == 0 {
        return Ok(());
    }
    let path = path.display();
    Err(format!("`{path}` does not decrypt {unreadable} of the backup's {total} secrets"))
}

async fn verify(
    selection: &Selection,
    key: &Path,
    sealing_key: Option<&Path>,
    audit_log: &AuditLogArgs,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let key = read_keys(key, sealing_key)?;
    let file = selection.find(&key).await?;
    let backup = Backup::read(BufReader::new(location::open(&file).await?), &key)?;
    let contents = backup.contents(&key)?;
    if let Some(path) = sealing_key {
        check_secrets(&contents, path)?;
        backup.settings(&key)?;
    }
    let has_settings = !backup.header().sealed_settings.is_empty();
    if !has_settings {
        notice!("this backup has no settings, so a restore uses the defaults");
    }
    warn_if_unconfirmed(backup.header());
    let restored_from = note_if_restored(&backup)?;
    if contents.unreadable_secrets > 0 {
        notice!("{} secrets were not checked: pass --sealing-key", contents.unreadable_secrets);
    }
    let revoked = audit_log.find(&backup, &key).await?;
    let coverage = backup.audit_coverage();
    let audit_since = (coverage.since > 0).then(|| format_millis(coverage.since));
    let head = backup.header();
    let json = serde_json::json!({
        "cluster": head.cluster_name, "cluster_id": head.cluster_id, "taken": created_at(&backup),
        "restored_from": restored_from,
        "file": file,
        "has_settings": has_settings,
        "unconfirmed": head.unconfirmed,
        "unchecked_secrets": contents.unreadable_secrets,
        "accounts": contents.accounts,
        "users": contents.users,
        "roles": contents.roles,
        "policies": contents.policies,
        "access_keys": contents.access_keys,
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
            contents.access_keys
        ))?;
        print(&format!(
            "its audit log has {} events, and is complete {}until {}\n",
            contents.audit_events,
            audit_since.map_or_default(|since| format!("from {since} ")),
            format_millis(coverage.until)
        ))?;
        let heading = "These were revoked since the backup, so a restore would block them:";
        print(&revoked.map_or_default(|revoked| revoked.describe(heading)))?;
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
        BackupCommand::Verify { selection, safe, cluster_key, sealing_key, audit_log } => {
            let in_safe = |name| safe.as_ref().map(|safe| safe.join(name));
            let cluster_key = cluster_key.or(in_safe("cluster.key")).ok_or("pass --safe")?;
            let sealing_key = sealing_key.or(in_safe("sealing.key"));
            verify(&selection, &cluster_key, sealing_key.as_deref(), &audit_log, globals).await
        }
        BackupCommand::List { location } => list(&location, globals).await,
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    #[tokio::test]
    async fn prunes_only_oldest_backups_of_same_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let names = [
            "dev-2026-12-01T00-00-00Z.0123456789ab.cli.tidegate-backup",
            "dev-2026-12-02T00-00-00Z.0123456789ab.cli.tidegate-backup",
            "dev-2026-12-03T00-00-00Z.0123456789ab.cli.tidegate-backup",
            "dev-2026-12-01T00-00-00Z.0123456789ab.tidegate-backup",
            "dev-2026-12-01T00-00-00Z.ba9876543210.cli.tidegate-backup",
            "dev-2026-12-01T00-00-00Z.tidegate-backup",
            "dev-notes.txt",
        ];
        for (day, name) in names.iter().enumerate() {
            let file = File::create(dir.path().join(name)).unwrap();
            let written = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(day as u64);
            file.set_modified(written).unwrap();
        }
        let keep = NonZeroUsize::new(2).unwrap();
        let location = StorageLocation::Directory(dir.path().to_owned());
        let extension = names::extension("0123456789abcdef", Creator::Command);
        assert_eq!(prune(&location, &extension, keep).await.unwrap(), 1);
        let exists = |name: &&&str| dir.path().join(name).exists();
        assert_eq!(names.iter().filter(exists).count(), 6);
        assert!(!dir.path().join(names[0]).exists());
        assert_eq!(prune(&location, &extension, keep).await.unwrap(), 0);
    }
}
