//! `tidegate backup` and `tidegate restore`.

pub(crate) mod location;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{BufReader, BufWriter, Seek as _, SeekFrom, Write as _},
    num::NonZeroUsize,
    path::{Path, PathBuf},
    process::ExitCode,
    time::SystemTime,
};

use tidegate_authn::ClusterKey;
use tidegate_client::Client;
use tidegate_cluster::config::NodeConfig;
use tidegate_controllers::backup::{self, Backup};
use tidegate_proto::cluster::v1::{
    CreateBackupRequest, DescribeClusterRequest, cluster_service_client::ClusterServiceClient,
};

use self::location::{BackupEntry, StorageLocation};
use super::{
    BoxError, GlobalOptions,
    human::{new_table, render_table},
    output::{print, print_structured},
};
use crate::profile;

const CREATE_BACKUP_RPC: &str = "/tidegate.cluster.v1.ClusterService/CreateBackup";
/// File extension of backups.
const SUFFIX: &str = "tidegate-backup";

/// Subcommands of `tidegate backup`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum BackupCommand {
    /// Back up all accounts to a directory or S3 bucket
    ///
    /// The cluster keeps accepting writes during the backup.
    Create {
        /// Destination directory (created if missing) or `s3://BUCKET/PREFIX`
        #[arg(long, value_name = "LOCATION")]
        to: StorageLocation,
        /// Keep only this many of the cluster's newest backups [default: all]
        #[arg(long, value_name = "NUMBER")]
        keep: Option<NonZeroUsize>,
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
pub(crate) struct RestoreArgs {
    /// Backup file or `s3://BUCKET/PREFIX/FILE`
    file: String,
    /// Config file of the new cluster's first node
    ///
    /// Its `data` directory must be empty or not exist.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
}

fn io_error(verb: &str, path: &Path) -> impl Fn(std::io::Error) -> BoxError {
    let path = path.display().to_string();
    move |error| format!("failed to {verb} `{path}`: {error}").into()
}

/// Streams the requested Raft groups from one node to `out`, and returns the IDs of those it sent.
async fn fetch_groups(
    client: &Client,
    message: CreateBackupRequest,
    out: &mut BufWriter<File>,
) -> Result<Vec<u32>, BoxError> {
    let request = client.sign(CREATE_BACKUP_RPC, message)?;
    let mut stream =
        ClusterServiceClient::new(client.channel()).create_backup(request).await?.into_inner();
    let mut fetched = Vec::new();
    while let Some(chunk) = stream.message().await? {
        out.write_all(&chunk.data)?;
        fetched.extend(chunk.groups);
    }
    Ok(fetched)
}

/// Fetches every Raft group from one of its voters. Returns the cluster name, sanitized for use in
/// a file name.
async fn fetch_all_groups(
    globals: &GlobalOptions,
    out: &mut BufWriter<File>,
) -> Result<String, BoxError> {
    let profile = profile::read(&globals.profile)?;
    let client = profile::connect(&profile, &globals.at).await?;
    let cluster = client.send(&DescribeClusterRequest {}).await?;
    let voters: BTreeMap<u32, Vec<u64>> =
        cluster.groups.into_iter().map(|group| (group.id, group.voters)).collect();
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.as_nanos();
    let backup_id = format!("{now:x}-{}", std::process::id());
    let mut remaining: BTreeSet<u32> = voters.keys().copied().collect();
    while let Some(first) = remaining.first().copied() {
        let mut last_error = "none of its voters is in the profile".to_owned();
        let group_voters = || voters.get(&first).into_iter().flatten();
        // Fall back to an unconfirmed copy only if no voter can confirm that it is up to date.
        let attempts = group_voters().map(|v| (v, false)).chain(group_voters().map(|v| (v, true)));
        for (voter, unconfirmed) in attempts {
            let Ok(client) = profile::connect(&profile, &format!("n{voter}")).await else {
                continue;
            };
            let end = out.stream_position()?;
            let groups = remaining.iter().copied().collect();
            let request = CreateBackupRequest { groups, backup_id: backup_id.clone(), unconfirmed };
            match fetch_groups(&client, request, out).await {
                Ok(fetched) if fetched.contains(&first) => {
                    if unconfirmed {
                        eprintln!(
                            "warning: no quorum confirmed n{voter}'s copy of Raft groups \
                             {fetched:?}; the latest acknowledged writes, and quarantines since \
                             quorum was lost, may be missing"
                        );
                    }
                    remaining.retain(|group| !fetched.contains(group));
                    break;
                }
                Ok(_) => last_error = format!("n{voter} is not a voter yet"),
                Err(error) => last_error = error.to_string(),
            }
            // Discard the partial write, which would corrupt the file.
            out.seek(SeekFrom::Start(end))?;
            out.get_ref().set_len(end)?;
        }
        if remaining.contains(&first) {
            return Err(format!("failed to back up Raft group g{first}: {last_error}").into());
        }
    }
    // The name comes from a node and ends up in a file name, so sanitize it.
    let sanitize = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    Ok(cluster.name.chars().take(64).map(sanitize).collect())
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
    let backups = location.list_backups().await?;
    let old =
        backups.into_iter().filter(|backups| is_cluster_backup(&backups.name)).skip(keep.get());
    let mut deleted = 0;
    for backups in old {
        location.delete(&backups.name).await?;
        deleted += 1;
    }
    Ok(deleted)
}

async fn create(
    location: &StorageLocation,
    keep: Option<NonZeroUsize>,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    // The temporary file is private, has an unpredictable name, and is deleted unless persisted.
    let temp_file =
        tempfile::Builder::new().prefix(".").suffix(SUFFIX).tempfile_in(location.staging_dir()?)?;
    let mut out = BufWriter::new(temp_file.reopen()?);
    let name = fetch_all_groups(globals, &mut out).await?;
    out.flush()?;
    out.get_ref().sync_all()?;
    let bytes = out.get_ref().metadata()?.len();
    let now = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
    let file = format!("{name}-{}.{SUFFIX}", now.replace(':', "-"));
    location.persist(temp_file, &file).await?;
    let deleted = match keep {
        Some(keep) => prune(location, &name, keep).await?,
        None => 0,
    };
    let address = location.address(&file);
    let json = serde_json::json!({ "file": address, "bytes": bytes, "deleted": deleted });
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

fn created_at(backup: &Backup) -> String {
    let time =
        SystemTime::UNIX_EPOCH + std::time::Duration::from_millis(backup.header().created_at);
    humantime::format_rfc3339_seconds(time).to_string()
}

async fn verify(file: &str, key: &Path, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let text = fs::read_to_string(key).map_err(io_error("read", key))?;
    let key = ClusterKey::from_hex(&text).map_err(|e| format!("`{}`: {e}", key.display()))?;
    let source = location::open(file).await?;
    let backup = Backup::read(BufReader::new(source), &key)?;
    let contents = backup.contents()?;
    let head = backup.header();
    let json = serde_json::json!({
        "cluster": head.cluster_name, "cluster_id": head.cluster_id, "taken": created_at(&backup),
        "accounts": contents.accounts,
        "users": contents.users,
        "roles": contents.roles,
        "policies": contents.policies,
        "access_keys": contents.access_keys,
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
    }
    Ok(ExitCode::SUCCESS)
}

async fn list(location: &StorageLocation, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let found = location.list_backups().await?;
    let time = |time: &SystemTime| humantime::format_rfc3339_seconds(*time).to_string();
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
        BackupCommand::Create { to, keep } => create(&to, keep, globals).await,
        BackupCommand::Verify { file, cluster_key } => verify(&file, &cluster_key, globals).await,
        BackupCommand::List { location } => list(&location, globals).await,
    }
}

/// Initializes the first node of a new cluster from a backup.
pub(crate) async fn restore(
    args: RestoreArgs,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let config: NodeConfig = super::node::load_config_file(&args.config)?;
    let source = location::open(&args.file).await?;
    let backup = backup::restore(&config, BufReader::new(source)).await?;
    let json = serde_json::json!({
        "from": backup.header().cluster_id,
        "taken": created_at(&backup),
        "data": config.data,
    });
    if !print_structured(globals.output, &json)? {
        print(&format!(
            "restored `{}` as of {} into a new cluster. Start n{} now; the other nodes will \
             replicate from it.\n",
            backup.header().cluster_name,
            created_at(&backup),
            config.node
        ))?;
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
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
