//! `tidegate backup` and `tidegate restore`: a running cluster into a file, and a file into a new cluster.

pub(crate) mod place;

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

use self::place::{Kept, Place};
use super::{
    Failure, Globals,
    output::{for_programs, print},
    people::{lines, table},
};
use crate::profile;

const CREATE: &str = "/tidegate.cluster.v1.ClusterService/CreateBackup";
/// What the name of a backup ends with.
const SUFFIX: &str = "tidegate-backup";

/// What to do with backups.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Writes all accounts of a running cluster into a file of this folder or bucket. Writes go on meanwhile.
    Create {
        /// The folder, which is made where it is missing, or `s3://BUCKET/PREFIX`.
        #[arg(long, value_name = "PLACE")]
        to: Place,
        /// How many backups of this cluster stay there; older ones are deleted. By default all stay.
        #[arg(long, value_name = "NUMBER")]
        keep: Option<NonZeroUsize>,
    },
    /// Reads a backup to its end, and says what is in it. Needs no cluster.
    Verify {
        /// The file, or `s3://BUCKET/PREFIX/FILE`.
        file: String,
        /// The cluster key that it was sealed under.
        #[arg(long, value_name = "FILE")]
        cluster_key: PathBuf,
    },
    /// The backups of a folder or bucket, the newest first.
    List {
        /// The folder, or `s3://BUCKET/PREFIX`.
        #[arg(value_name = "PLACE")]
        of: Place,
    },
}

/// What to restore, and where.
#[derive(Debug, clap::Args)]
pub(crate) struct RestoreArgs {
    /// The backup: a file, or `s3://BUCKET/PREFIX/FILE`.
    file: String,
    /// The settings of the new cluster's first node. Its `data` folder must be empty or missing.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
}

fn cannot(what: &str, path: &Path) -> impl Fn(std::io::Error) -> Failure {
    let path = path.display().to_string();
    move |error| format!("`{path}` can't be {what}: {error}").into()
}

/// Writes what one node has of these groups, and says which that are.
async fn take(
    client: &Client,
    asked: CreateBackupRequest,
    out: &mut BufWriter<File>,
) -> Result<Vec<u32>, Failure> {
    let request = client.sign(CREATE, asked)?;
    let mut answers =
        ClusterServiceClient::new(client.channel()).create_backup(request).await?.into_inner();
    let mut taken = Vec::new();
    while let Some(answer) = answers.message().await? {
        out.write_all(&answer.data)?;
        taken.extend(answer.groups);
    }
    Ok(taken)
}

/// Asks voters until all groups are in the file.
async fn collect(globals: &Globals, out: &mut BufWriter<File>) -> Result<String, Failure> {
    let profile = profile::read(&globals.profile)?;
    let client = profile::connect(&profile, &globals.at).await?;
    let cluster = client.send(&DescribeClusterRequest {}).await?;
    let voters: BTreeMap<u32, Vec<u64>> =
        cluster.groups.into_iter().map(|group| (group.id, group.voters)).collect();
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.as_nanos();
    let backup_id = format!("{now:x}-{}", std::process::id());
    let mut left: BTreeSet<u32> = voters.keys().copied().collect();
    while let Some(first) = left.first().copied() {
        let mut why = "the profile names none of its voters".to_owned();
        let of_group = || voters.get(&first).into_iter().flatten();
        // Only where nobody can say that he has all of it the one who has something is taken.
        let tries = of_group().map(|v| (v, false)).chain(of_group().map(|v| (v, true)));
        for (voter, unconfirmed) in tries {
            let Ok(client) = profile::connect(&profile, &format!("n{voter}")).await else {
                continue;
            };
            let end = out.stream_position()?;
            let groups = left.iter().copied().collect();
            let asked = CreateBackupRequest { groups, backup_id: backup_id.clone(), unconfirmed };
            match take(&client, asked, out).await {
                Ok(taken) if taken.contains(&first) => {
                    if unconfirmed {
                        eprintln!(
                            "no quorum confirms what n{voter} has of groups {taken:?}: what was acknowledged last, and quarantines since the quorum was lost, may be missing"
                        );
                    }
                    left.retain(|group| !taken.contains(group));
                    break;
                }
                Ok(_) => why = format!("n{voter} does not vote in it yet"),
                Err(error) => why = error.to_string(),
            }
            // A part that broke off would spoil the file.
            out.seek(SeekFrom::Start(end))?;
            out.get_ref().set_len(end)?;
        }
        if left.contains(&first) {
            return Err(format!("g{first} can't be backed up: {why}").into());
        }
    }
    // It becomes part of a file's name, and a node has said it.
    let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    Ok(cluster.name.chars().take(64).map(plain).collect())
}

/// Deletes all but the newest backups of the cluster `name`. Gives how many it deleted.
async fn thin_out(place: &Place, name: &str, keep: NonZeroUsize) -> Result<usize, Failure> {
    // Behind the name stands the time, which has no letters but `T` and `Z`.
    let is_of = |file: &str| {
        let time = file.strip_prefix(name).and_then(|f| f.strip_prefix('-'));
        let time = time.and_then(|f| f.strip_suffix(SUFFIX)).and_then(|f| f.strip_suffix('.'));
        time.is_some_and(|t| {
            !t.is_empty() && t.chars().all(|c| c.is_ascii_digit() || "-TZ".contains(c))
        })
    };
    let kept = place.kept().await?;
    let old = kept.into_iter().filter(|kept| is_of(&kept.name)).skip(keep.get());
    let mut deleted = 0;
    for kept in old {
        place.delete(&kept.name).await?;
        deleted += 1;
    }
    Ok(deleted)
}

async fn create(
    place: &Place,
    keep: Option<NonZeroUsize>,
    globals: &Globals,
) -> Result<ExitCode, Failure> {
    // Nobody else can read it, or choose where it is; what is not kept goes away by itself.
    let half = tempfile::Builder::new().prefix(".").suffix(SUFFIX).tempfile_in(place.passing()?)?;
    let mut out = BufWriter::new(half.reopen()?);
    let name = collect(globals, &mut out).await?;
    out.flush()?;
    out.get_ref().sync_all()?;
    let bytes = out.get_ref().metadata()?.len();
    let now = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
    let file = format!("{name}-{}.{SUFFIX}", now.replace(':', "-"));
    place.keep(half, &file).await?;
    let deleted = match keep {
        Some(keep) => thin_out(place, &name, keep).await?,
        None => 0,
    };
    let shown = place.address(&file);
    let said = serde_json::json!({ "file": shown, "bytes": bytes, "deleted": deleted });
    if !for_programs(globals.output, &said)? {
        print(&format!(
            "{shown}\n{bytes} bytes, sealed under the cluster key: keep that key somewhere else\n"
        ))?;
        if deleted > 0 {
            print(&format!("{deleted} older backups were deleted\n"))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn taken(backup: &Backup) -> String {
    let taken = SystemTime::UNIX_EPOCH + std::time::Duration::from_millis(backup.head().taken);
    humantime::format_rfc3339_seconds(taken).to_string()
}

async fn verify(file: &str, key: &Path, globals: &Globals) -> Result<ExitCode, Failure> {
    let text = fs::read_to_string(key).map_err(cannot("read", key))?;
    let key = ClusterKey::from_hex(&text).map_err(|e| format!("`{}`: {e}", key.display()))?;
    let from = place::open(file).await?;
    let backup = Backup::read(BufReader::new(from), &key)?;
    let has = backup.contents()?;
    let head = backup.head();
    let said = serde_json::json!({
        "cluster": head.cluster_name, "cluster_id": head.cluster_id, "taken": taken(&backup),
        "accounts": has.accounts, "users": has.users, "roles": has.roles, "policies": has.policies,
        "access_keys": has.access_keys,
        "groups": backup.groups().map(|(group, index)| serde_json::json!({ "group": group.0, "revision": index })).collect::<Vec<_>>(),
    });
    if !for_programs(globals.output, &said)? {
        print(&format!(
            "whole: cluster {} at {}, with {} accounts, {} users, {} roles, {} policies and {} access keys\n",
            head.cluster_name,
            taken(&backup),
            has.accounts,
            has.users,
            has.roles,
            has.policies,
            has.access_keys
        ))?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn list(place: &Place, globals: &Globals) -> Result<ExitCode, Failure> {
    let found = place.kept().await?;
    let time = |at: &SystemTime| humantime::format_rfc3339_seconds(*at).to_string();
    let said: Vec<_> = found
        .iter()
        .map(|Kept { written, name, bytes }| {
            serde_json::json!({ "file": name, "written": time(written), "bytes": bytes })
        })
        .collect();
    if !for_programs(globals.output, &said.into())? {
        let mut shown = table(&["file", "written", "bytes"]);
        for Kept { written, name, bytes } in &found {
            shown.add_row([name.clone(), time(written), bytes.to_string()]);
        }
        let none = format!("no backup is in `{}`\n", place.address(""));
        print(&if found.is_empty() { none } else { lines(&shown) })?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs what was asked for.
pub(crate) async fn run(command: Command, globals: &Globals) -> Result<ExitCode, Failure> {
    match command {
        Command::Create { to, keep } => create(&to, keep, globals).await,
        Command::Verify { file, cluster_key } => verify(&file, &cluster_key, globals).await,
        Command::List { of } => list(&of, globals).await,
    }
}

/// Makes the first node of a new cluster.
pub(crate) async fn restore(args: RestoreArgs, globals: &Globals) -> Result<ExitCode, Failure> {
    let config: NodeConfig = super::node::settings_of(&args.config)?;
    let from = place::open(&args.file).await?;
    let backup = backup::restore(&config, BufReader::new(from)).await?;
    let said = serde_json::json!({ "from": backup.head().cluster_id, "taken": taken(&backup), "data": config.data });
    if !for_programs(globals.output, &said)? {
        print(&format!(
            "a new cluster, as `{}` was at {}. Start n{} now; the others fill themselves.\n",
            backup.head().cluster_name,
            taken(&backup),
            config.node
        ))?;
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_oldest_backups_of_the_same_cluster_are_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let names = [
            "dev-2026-12-01T00-00-00Z.tidegate-backup",
            "dev-2026-12-02T00-00-00Z.tidegate-backup",
            "dev-2026-12-03T00-00-00Z.tidegate-backup",
            "dev-eu-2026-12-01T00-00-00Z.tidegate-backup",
            "dev-notes.txt",
        ];
        for (day, name) in names.iter().enumerate() {
            let file = File::create(folder.path().join(name)).unwrap();
            let written = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(day as u64);
            file.set_modified(written).unwrap();
        }
        let keep = NonZeroUsize::new(2).unwrap();
        let place = Place::Folder(folder.path().to_owned());
        assert_eq!(thin_out(&place, "dev", keep).await.unwrap(), 1);
        let there = |name: &&&str| folder.path().join(name).exists();
        assert_eq!(names.iter().filter(there).count(), 4);
        assert!(!folder.path().join(names[0]).exists());
        assert_eq!(thin_out(&place, "dev", keep).await.unwrap(), 0);
    }
}
