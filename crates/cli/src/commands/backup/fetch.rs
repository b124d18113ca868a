//! Fetches the parts of a backup from the voters.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{self, Seek as _, SeekFrom, Write as _},
    time::{Duration, SystemTime},
};

use tidegate_base::{Timeout, units};
use tidegate_client::{CallError, Client};
use tidegate_controllers::backup::ACCOUNT_MOVED;
use tidegate_doctor::serving_voters;
use tidegate_proto::cluster::v1::{
    CreateBackupRequest, CreateBackupResponse, DescribeClusterResponse,
    cluster_service_client::ClusterServiceClient,
};

use crate::{
    BoxError,
    commands::output::notice,
    profile::{self, Profile},
};

const CREATE_BACKUP_RPC: &str = "/tidegate.cluster.v1.ClusterService/CreateBackup";
/// How often the Raft groups are fetched again because an account has moved between them.
const RETRIES: u32 = 5;
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long a node may send nothing. It can be waiting for another backup to finish.
const IDLE_TIMEOUT: Timeout = Timeout::from_secs(600);

/// An account has moved, so the parts that were fetched can lack it.
#[derive(Debug, thiserror::Error)]
#[error("{ACCOUNT_MOVED}; see `tidegate cluster migrations`, and try again")]
struct AccountMoved;

/// Why a part could not be fetched.
enum FetchError {
    /// The node failed. Another one may succeed.
    Node(String),
    /// The file cannot be written.
    File(io::Error),
}

/// Waits for a node's next response.
async fn receive<T>(next: impl Future<Output = Result<T, tonic::Status>>) -> Result<T, FetchError> {
    let Ok(result) = tokio::time::timeout(IDLE_TIMEOUT.get(), next).await else {
        let idle = units::duration(IDLE_TIMEOUT.get());
        return Err(FetchError::Node(format!("no progress for {idle}")));
    };
    result.map_err(|status| FetchError::Node(CallError::from_status(status).to_string()))
}

/// Streams one part to `out`. Returns its first message, without the data.
async fn stream_part(
    client: &Client,
    message: CreateBackupRequest,
    out: &mut File,
) -> Result<CreateBackupResponse, FetchError> {
    let request =
        client.sign(CREATE_BACKUP_RPC, message).map_err(|e| FetchError::Node(e.to_string()))?;
    let response =
        receive(ClusterServiceClient::new(client.channel()).create_backup(request)).await?;
    let (mut stream, mut first) = (response.into_inner(), None);
    while let Some(mut chunk) = receive(stream.message()).await? {
        out.write_all(&core::mem::take(&mut chunk.data)).map_err(FetchError::File)?;
        first.get_or_insert(chunk);
    }
    first.ok_or_else(|| FetchError::Node("the response is empty".to_owned()))
}

/// A backup in progress.
pub(super) struct Fetcher<'f> {
    pub(super) profile: &'f Profile,
    pub(super) backup_id: &'f str,
    pub(super) out: &'f mut File,
    /// False once a part had to be fetched from a node that may lack some of its data.
    pub(super) is_complete: bool,
}

impl Fetcher<'_> {
    /// Appends all Raft groups, and then the audit log.
    pub(super) async fn fetch_all(
        &mut self,
        cluster: &DescribeClusterResponse,
        audit_since: SystemTime,
    ) -> Result<(), BoxError> {
        let start = self.out.stream_position()?;
        for attempt in 0.. {
            match self.fetch_groups(cluster).await {
                Ok(()) => break,
                Err(error) if attempt < RETRIES && error.is::<AccountMoved>() => {}
                Err(error) => return Err(error),
            }
            self.truncate(start)?;
            tokio::time::sleep(RETRY_DELAY).await;
        }
        // A read replica is not trusted to report the other nodes' events.
        let directory = cluster.groups.iter().filter(|group| group.id == 0);
        let voters: BTreeSet<u64> = directory.flat_map(serving_voters).copied().collect();
        let audit_log_since = Some(audit_since.into());
        let request = CreateBackupRequest { audit_log_since, ..CreateBackupRequest::default() };
        self.fetch_part("the audit log", &Vec::from_iter(voters), request).await.map(drop)
    }

    async fn fetch_groups(&mut self, cluster: &DescribeClusterResponse) -> Result<(), BoxError> {
        let mut remaining: BTreeMap<u32, &[u64]> =
            cluster.groups.iter().map(|group| (group.id, serving_voters(group))).collect();
        let mut hashes = BTreeSet::new();
        while let Some((&first, &voters)) = remaining.first_key_value() {
            let groups = remaining.keys().copied().collect();
            let request = CreateBackupRequest { groups, ..CreateBackupRequest::default() };
            let part = self.fetch_part(&format!("Raft group g{first}"), voters, request).await?;
            remaining.retain(|group, _| !part.groups.contains(group));
            // A node without a quorum can stay behind.
            if self.is_complete {
                hashes.insert(part.placements_hash);
            }
        }
        if hashes.len() > 1 { Err(AccountMoved.into()) } else { Ok(()) }
    }

    fn truncate(&mut self, end: u64) -> io::Result<()> {
        self.out.seek(SeekFrom::Start(end))?;
        self.out.set_len(end)
    }

    /// Appends a part from one of `voters`, and returns its first message. The part includes the
    /// first requested Raft group.
    async fn fetch_part(
        &mut self,
        subject: &str,
        voters: &[u64],
        request: CreateBackupRequest,
    ) -> Result<CreateBackupResponse, BoxError> {
        let mut errors = BTreeMap::new();
        // Fall back to an unconfirmed copy only if no voter can confirm that it is up to date.
        let attempts =
            [false, true].map(|unconfirmed| voters.iter().map(move |v| (v, unconfirmed)));
        for (voter, unconfirmed) in attempts.into_iter().flatten() {
            let client = match profile::connect(self.profile, &format!("n{voter}")).await {
                Ok(client) => client,
                Err(error) => {
                    errors.insert(voter, error.to_string());
                    continue;
                }
            };
            let (end, backup_id) = (self.out.stream_position()?, self.backup_id.to_owned());
            let attempt = CreateBackupRequest { backup_id, unconfirmed, ..request.clone() };
            let error = match stream_part(&client, attempt, self.out).await {
                Ok(part) if request.groups.first().is_none_or(|g| part.groups.contains(g)) => {
                    if unconfirmed && !part.groups.is_empty() {
                        notice!(
                            "warning: no quorum confirmed n{voter}'s copy of Raft groups {:?}; the \
                             latest acknowledged writes, and quarantines since quorum was lost, \
                             may be missing",
                            part.groups
                        );
                    }
                    for warning in &part.warnings {
                        notice!("warning: {warning}");
                    }
                    self.is_complete &= !unconfirmed;
                    return Ok(part);
                }
                Ok(_) => "it is not a voter yet".to_owned(),
                Err(FetchError::Node(error)) if error.contains(ACCOUNT_MOVED) => {
                    return Err(AccountMoved.into());
                }
                Err(FetchError::Node(error)) => error,
                Err(FetchError::File(error)) => {
                    return Err(format!("failed to write the backup: {error}").into());
                }
            };
            errors.insert(voter, error);
            // Discard the partial write, which would corrupt the file.
            self.truncate(end)?;
        }
        let errors: Vec<_> = errors.iter().map(|(id, error)| format!("n{id}: {error}")).collect();
        Err(format!("failed to back up {subject} from its voters: {}", errors.join("; ")).into())
    }
}
