//! The file names of backups: `CLUSTER-TIME.ID[.cli].tidegate-backup`.
//!
//! A restored cluster has the name, the keys and often the destination of the original. Only the
//! ID keeps their backups apart. Up to version 0.2, `backup create` omitted it.

use std::time::SystemTime;

use tidegate_base::UnixMillis;
use tidegate_proto::cluster::v1::DescribeClusterResponse;

use super::SUFFIX;
use crate::clock;

/// The characters of the cluster's ID in a file name.
const ID_CHARS: usize = 12;

/// The command that takes a backup. Each prunes only its own backups.
#[derive(Clone, Copy, Debug)]
pub(super) enum Creator {
    /// `tidegate backup create`.
    Command,
    /// The schedule of `tidegate serve`.
    Schedule,
}

/// Returns the part of a cluster's ID that file names have.
pub(super) fn short_id(cluster_id: &str) -> String {
    cluster_id.chars().filter(char::is_ascii_alphanumeric).take(ID_CHARS).collect()
}

/// Returns the end of the file names of one creator's backups of a cluster, after the time.
pub(super) fn extension(cluster_id: &str, creator: Creator) -> String {
    match creator {
        Creator::Command => format!(".{}.cli.{SUFFIX}", short_id(cluster_id)),
        Creator::Schedule => format!(".{}.{SUFFIX}", short_id(cluster_id)),
    }
}

/// Returns the file name of a new backup. The cluster's name comes from a node, so it is sanitized.
pub(super) fn file_name(
    cluster: &DescribeClusterResponse,
    time: UnixMillis,
    extension: &str,
) -> String {
    let sanitize = |c: char| if c.is_ascii_alphanumeric() { c } else { '-' };
    let name: String = cluster.name.chars().take(64).map(sanitize).collect();
    format!("{name}-{}{extension}", time.to_string().replace(':', "-"))
}

/// The parts of a file name that Tidegate chose.
#[derive(Clone, Copy, Debug)]
pub(super) struct Name<'a> {
    pub(super) cluster: &'a str,
    pub(super) time: SystemTime,
    /// The [`short_id`] of the cluster.
    pub(super) id: Option<&'a str>,
}

/// Parses the last segment of a path or URL.
pub(super) fn parse(address: &str) -> Option<Name<'_>> {
    let mut parts = address.rsplit('/').next()?.split('.');
    let (rest, time) = parts.next()?.rsplit_once('T')?;
    let (cluster, date) = rest.split_at_checked(rest.len().checked_sub("2026-12-31".len())?)?;
    let is_id = |id: &&str| id.len() == ID_CHARS && id.bytes().all(|b| b.is_ascii_hexdigit());
    Some(Name {
        cluster: cluster.strip_suffix('-')?,
        time: clock::parse_date(&format!("{date}T{}", time.replace('-', ":")))?,
        id: parts.next().filter(is_id),
    })
}
