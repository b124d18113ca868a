//! Removes the `untrusted` mark of a read replica that has become a voter or standby.
//!
//! Only a node that the profile already trusts is asked. It receives the credentials anyway, and a
//! voter or standby can decrypt every access key, so neither gains anything.

use std::{
    fs,
    os::unix::fs::{MetadataExt as _, fchown},
    path::Path,
    time::Duration,
};

use serde::Deserialize;
use tidegate_client::{Credentials, Retries};
use tidegate_proto::{
    cluster::v1::DescribeClusterRequest, membership::v1::DescribeMembershipRequest,
};
use toml::Spanned;

use super::{BoxError, output::notice};
use crate::profile::{self, Endpoint, Profile, ProfileError};

/// How long a command waits for the trusted nodes, which may be unreachable.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

/// Reads a profile, and unmarks the promoted nodes in it and in its file. The marks stay if no
/// trusted node responds, or if the credentials lack `tidegate:DescribeCluster`.
pub(super) async fn read_profile(path: &Path) -> Result<Profile, ProfileError> {
    let mut profile = profile::read(path)?;
    if !profile.endpoints.iter().any(|endpoint| endpoint.untrusted) {
        return Ok(profile);
    }
    // This can renew a login, which must not be interrupted by the timeout.
    let Ok(credentials) = profile::credentials(&profile).await else { return Ok(profile) };
    let query = Box::pin(voters_and_standbys(&profile, credentials));
    let Ok(Ok(nodes)) = tokio::time::timeout(QUERY_TIMEOUT, query).await else {
        return Ok(profile);
    };
    for endpoint in profile.endpoints.iter_mut().filter(|e| e.untrusted && nodes.contains(&e.node))
    {
        endpoint.untrusted = false;
        let (node, name) = (&endpoint.node, path.display());
        match unmark(path, node) {
            Ok(()) => notice!("{node} is now a voter or standby, and is trusted in `{name}`."),
            Err(error) => notice!(
                "warning: {node} is now a voter or standby, but updating `{name}` failed: {error}"
            ),
        }
    }
    Ok(profile)
}

/// Returns the names of the voters and standbys that are not revoked, according to a trusted node.
async fn voters_and_standbys(
    profile: &Profile,
    credentials: Credentials,
) -> Result<Vec<String>, BoxError> {
    let trusted: Vec<&Endpoint> = profile.endpoints.iter().filter(|e| !e.untrusted).collect();
    let client = profile::connect_with(profile, &trusted, credentials, Retries::default())
        .await?
        .status_only();
    let cluster = client.send(&DescribeClusterRequest {}).await?;
    let members = client.send(&DescribeMembershipRequest {}).await?.nodes;
    // A change of voters that has not finished can still be abandoned.
    let settled = cluster.groups.iter().flat_map(|group| &group.settled_voters);
    let ids = settled.chain(&cluster.standbys);
    let is_valid = |id: &&u64| members.iter().any(|m| m.id == **id && m.state != "REVOKED");
    Ok(ids.filter(is_valid).map(|id| format!("n{id}")).collect())
}

/// Sets a node's `untrusted` to false, and preserves the file's other text, owner and mode.
fn unmark(path: &Path, node: &str) -> Result<(), BoxError> {
    #[derive(Deserialize)]
    struct Marks {
        endpoints: Vec<Mark>,
    }
    #[derive(Deserialize)]
    struct Mark {
        node: String,
        untrusted: Option<Spanned<bool>>,
    }
    let path = fs::canonicalize(path)?;
    let (metadata, mut text) = (fs::metadata(&path)?, fs::read_to_string(&path)?);
    if metadata.permissions().readonly() {
        return Err("the file is read-only".into());
    }
    // The parser's message could quote a secret.
    let marks: Marks = toml::from_str(&text).map_err(|_| "the file has changed")?;
    let marks = marks.endpoints.into_iter().rev().filter(|mark| mark.node == node);
    for value in marks.filter_map(|mark| mark.untrusted) {
        text.replace_range(value.span(), "false");
    }
    // The file may contain the only copy of a key, so it is replaced atomically.
    let replacement = tidegate_files::Replacement::new(&path)?;
    fchown(replacement.file(), Some(metadata.uid()), Some(metadata.gid()))?;
    replacement.file().set_permissions(metadata.permissions())?;
    Ok(replacement.commit(text.as_bytes())?)
}
