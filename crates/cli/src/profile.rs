//! The client profile: node endpoints and credentials.
//!
//! A read replica can act as the credentials that it has verified, so it receives them only if the
//! user selects it. The profile says which nodes are read replicas, because a replica could lie.
//! Changes of membership are learned from the other nodes, and kept in a [`Memory`].

mod endpoint;
mod memory;

use std::{
    io::{self, Write as _},
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Once,
};

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tidegate_client::{Client, ClientError, Credentials, Listing, Member, Members, Retries};
use tokio::sync::watch;

pub use self::{
    endpoint::{Endpoint, Source},
    memory::Memory,
};
use crate::redact;

/// The name of a development cluster's gateway access log, which is next to its profile.
pub const ACCESS_LOG_FILE: &str = "access.jsonl";

/// The contents of a profile file.
#[derive(Clone, Default, Deserialize, Serialize)]
#[expect(missing_debug_implementations, reason = "contains a secret")]
pub struct Profile {
    /// The access key ID. Empty if `login` is set.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub access_key_id: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub secret_access_key: String,
    /// Path of the token cache from `tidegate login`, used instead of an access key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<PathBuf>,
    /// The session token of temporary credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session_token: Option<String>,
    /// Path of the trusted CA certificates. Without it, the system's CAs are trusted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<PathBuf>,
    /// Path of the private recovery key, for operators.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_key: Option<PathBuf>,
    pub endpoints: Vec<Endpoint>,
    /// The admin endpoint of a development cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin: Option<AdminEndpoint>,
    /// A development cluster node outside the home region, where the propagation model delays
    /// changes. Also listed in `endpoints`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delayed: Option<Endpoint>,
    /// The remembered members, which [`read`] applies to `endpoints`. A development cluster has
    /// none.
    #[serde(skip)]
    pub memory: Option<Memory>,
}

impl Profile {
    /// Updates the endpoints from the listing of a trusted node, and saves the changes.
    pub(crate) fn learn(&mut self, listing: &Listing) -> Result<(), ProfileError> {
        let Some(memory) = &mut self.memory else { return Ok(()) };
        let saved = memory.learn(listing);
        self.endpoints = memory.endpoints();
        saved.map_err(|source| ProfileError::Write { path: memory.path().to_owned(), source })
    }

    /// Returns the ID of the remembered cluster, or an empty string if there is none.
    pub(crate) fn cluster_id(&self) -> &str {
        self.memory.as_ref().map_or("", Memory::cluster_id)
    }

    /// Returns the endpoints for a new profile. A mark in a file is permanent, so the nodes that
    /// only the cluster reports as untrusted are left out.
    pub(crate) fn endpoints_to_save(&self) -> Vec<Endpoint> {
        let is_saved = |e: &&Endpoint| !e.untrusted || e.source == Source::Configured;
        self.endpoints.iter().filter(is_saved).cloned().collect()
    }

    /// Returns the access key, or `None` if the profile has none.
    pub fn access_key(&self) -> Option<Credentials> {
        (!self.access_key_id.is_empty()).then(|| Credentials {
            access_key_id: self.access_key_id.clone(),
            secret_access_key: self.secret_access_key.clone(),
            session_token: self.session_token.clone(),
        })
    }
}

/// The admin endpoint of a development cluster.
#[derive(Clone, Deserialize, Serialize)]
#[expect(missing_debug_implementations, reason = "contains a secret")]
pub struct AdminEndpoint {
    /// The `host:port` to connect to over plain HTTP.
    pub address: String,
    /// The bind address, if it differs from `address`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listen: Option<SocketAddr>,
    /// The bearer token that requests must include.
    pub token: String,
}

/// Failure to load, save or connect with a profile.
#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    #[error("failed to read `{path}`; pass --profile, or start a cluster with `tidegate dev`")]
    Read { path: PathBuf, source: io::Error },
    #[error("invalid profile `{path}`: {reason}")]
    Syntax { path: PathBuf, reason: String },
    #[error("failed to write `{path}`")]
    Write { path: PathBuf, source: io::Error },
    #[error("no node or region `{target}` in the profile; available: {known}")]
    NoSuchNode { target: String, known: String },
    #[error("no voter or standby is available; to use a read replica, pass `--at {replicas}`")]
    NoTrustedNode { replicas: String, source: Option<ClientError> },
    #[error("the profile has no valid credentials; run `tidegate login`")]
    Login(#[source] crate::BoxError),
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// Reads a profile and its remembered members. Relative paths start at the profile's directory.
pub fn read(path: &Path) -> Result<Profile, ProfileError> {
    let read_error = |source| ProfileError::Read { path: path.into(), source };
    let text = tidegate_files::read_text(path).map_err(read_error)?;
    let invalid = |reason| ProfileError::Syntax { path: path.into(), reason };
    let mut profile: Profile = redact::parse_toml(&text).map_err(invalid)?;
    if !redact::secrets_in(&profile.access_key_id).is_empty() {
        return Err(invalid("`access_key_id` looks like a secret access key".to_owned()));
    }
    // Absolute, so that the paths stay valid in a profile that is derived from this one.
    let mut directory = std::path::absolute(path).map_err(read_error)?;
    directory.pop();
    for (key, file) in [
        ("ca", profile.ca.as_mut()),
        ("login", profile.login.as_mut()),
        ("recovery_key", profile.recovery_key.as_mut()),
    ] {
        let Some(file) = file else { continue };
        if !redact::is_path(&file.to_string_lossy(), &directory) {
            return Err(invalid(format!(
                "`{key}` must be the path of a file, not its contents (the value is not shown)"
            )));
        }
        *file = directory.join(&*file);
    }
    if profile.admin.is_none()
        && let Some(memory) = Memory::load(path, &profile.endpoints)
    {
        profile.endpoints = memory.endpoints();
        profile.memory = Some(memory);
    }
    Ok(profile)
}

/// Writes a profile that only its owner can read.
///
/// # Errors
///
/// Fails if the file exists, since it may contain the only copy of another secret.
pub(crate) fn write_new(path: &Path, profile: &Profile) -> Result<(), ProfileError> {
    let write_error = |source| ProfileError::Write { path: path.into(), source };
    let text = toml::to_string(profile).map_err(|e| write_error(io::Error::other(e)))?;
    tidegate_files::create(path, tidegate_files::Access::Private)
        .and_then(|mut file| file.write_all(text.as_bytes()))
        .map_err(write_error)
}

/// Returns the endpoints that match a list of node and region names, or all of them if it is
/// empty. They include read replicas, so use [`endpoints`] to send credentials.
fn matching<'a>(profile: &'a Profile, targets: &str) -> Result<Vec<&'a Endpoint>, ProfileError> {
    let mut all = Vec::new();
    for target in targets.split(',') {
        let is_match = |e: &&Endpoint| {
            let is_member = e.source != Source::Departed;
            e.node == target || is_member && (target.is_empty() || e.region == target)
        };
        let known = all.len();
        all.extend(profile.endpoints.iter().filter(is_match));
        if all.len() == known {
            let known = profile.endpoints.iter().map(|e| format!("{} in {}", e.node, e.region));
            let known = known.collect::<Vec<_>>().join(", ");
            return Err(ProfileError::NoSuchNode { target: target.to_owned(), known });
        }
    }
    Ok(all)
}

/// Returns the endpoints that may receive the profile's credentials, in order of preference.
///
/// `targets` is a comma-separated list of node and region names, or empty for any node. An
/// untrusted endpoint is included, with a warning, only if a name selects no trusted one.
pub fn endpoints<'a>(
    profile: &'a Profile,
    targets: &str,
) -> Result<Vec<&'a Endpoint>, ProfileError> {
    let mut all = Vec::new();
    for target in targets.split(',') {
        let mut found = matching(profile, target)?;
        if found.iter().any(|e| !e.untrusted) {
            found.retain(|e| !e.untrusted);
        } else if target.is_empty() {
            return Err(ProfileError::NoTrustedNode { replicas: replicas(found), source: None });
        }
        all.extend(found);
    }
    warn_about_replicas(&all);
    Ok(all)
}

/// Returns the nodes of a gateway or an agent. If `targets` names only nodes, it is pinned to them.
/// Otherwise it prefers the [`endpoints`] of `targets`, and falls back on any voter or standby.
///
/// A task on the current runtime saves the nodes that the list learns.
pub fn members(profile: &Profile, targets: &str) -> Result<Members, ProfileError> {
    let selected = endpoints(profile, targets)?;
    let is_pinned = targets.split(',').all(|name| selected.iter().any(|e| e.node == name));
    let others = profile.endpoints.iter().filter(|e| !is_pinned && !e.untrusted);
    let mut list: Vec<Member> = Vec::new();
    let mut learned: Vec<Member> = Vec::new();
    for endpoint in selected.into_iter().chain(others) {
        if list.iter().chain(&learned).any(|member| member.address == endpoint.address) {
            continue;
        }
        if endpoint.source == Source::Learned && !endpoint.untrusted && !is_pinned {
            learned.push(endpoint.to_member());
        } else {
            list.push(endpoint.to_member());
        }
    }
    if is_pinned {
        return Ok(Members::pinned(list));
    }
    let configured = profile.memory.as_ref().map_or(&profile.endpoints[..], Memory::configured);
    let excluded = configured.iter().filter(|e| e.untrusted).map(Endpoint::to_member);
    let preferences = targets.split_terminator(',').map(str::to_owned).collect();
    let members = Members::new(list, preferences)
        .excluding(excluded.collect())
        .resuming(profile.cluster_id().to_owned(), learned);
    if let Some(memory) = profile.memory.clone() {
        tokio::spawn(save_listings(memory, members.subscribe()));
    }
    Ok(members)
}

/// Saves each listing that a gateway or an agent accepts, until it stops.
async fn save_listings(mut memory: Memory, mut listings: watch::Receiver<Option<Listing>>) {
    while listings.changed().await.is_ok() {
        let Some(listing) = listings.borrow_and_update().clone() else { continue };
        let save = tokio::task::spawn_blocking(move || {
            if let Err(error) = memory.learn(&listing) {
                let file = memory.path().display();
                tracing::warn!(%error, %file, "failed to save the cluster's members for a restart");
            }
            memory
        });
        let Ok(saved) = save.await else { return };
        memory = saved;
    }
}

/// Returns whether each name in `targets` selects a trusted endpoint.
pub(crate) fn selects_trusted(profile: &Profile, targets: &str) -> bool {
    let has_trusted = |found: Vec<&Endpoint>| found.iter().any(|e| !e.untrusted);
    targets.split(',').all(|target| matching(profile, target).is_ok_and(has_trusted))
}

/// Like [`endpoints`], for [`connect_for_status`]. With an access key, read replicas are included.
pub(crate) fn status_endpoints<'a>(
    profile: &'a Profile,
    targets: &str,
) -> Result<Vec<&'a Endpoint>, ProfileError> {
    // Every node can read the secret in a session token, whatever the signature's scope is.
    if profile.login.is_some() || profile.session_token.is_some() {
        return endpoints(profile, targets);
    }
    let found = matching(profile, targets)?;
    if !targets.is_empty() {
        warn_about_replicas(&found);
    }
    Ok(found)
}

/// Returns the profile without the untrusted endpoints that `targets` does not select. Use it
/// before connecting to nodes that the user has not named.
pub(crate) fn restrict(profile: &Profile, targets: &str) -> Result<Profile, ProfileError> {
    let selected = endpoints(profile, targets)?;
    let mut restricted = profile.clone();
    restricted.endpoints.retain(|e| !e.untrusted || selected.iter().any(|s| s.node == e.node));
    Ok(restricted)
}

/// Returns the names of the untrusted endpoints, in the syntax of `--at`.
fn replicas<'a>(endpoints: impl IntoIterator<Item = &'a Endpoint>) -> String {
    let names = endpoints.into_iter().filter(|e| e.untrusted).map(|e| e.node.as_str());
    names.collect::<Vec<_>>().join(",")
}

fn warn_about_replicas(selected: &[&Endpoint]) {
    static WARNING: Once = Once::new();
    let names = replicas(selected.iter().copied());
    if !names.is_empty() {
        WARNING.call_once(|| {
            let names = tidegate_base::text::escape(&names);
            let _ = writeln!(
                io::stderr(),
                "warning: using read replica {names}. A compromised replica can reuse the \
                 credentials that it receives."
            );
        });
    }
}

/// Returns the CAs in the file `ca`, or else the system's, as PEM.
pub fn read_ca(ca: Option<&Path>) -> Result<String, ProfileError> {
    let Some(path) = ca else { return Ok(tidegate_client::system_roots()) };
    tidegate_files::read_text(path)
        .map_err(|source| ProfileError::Read { path: path.into(), source })
}

/// Returns the profile's credentials, and renews those of a login if necessary.
pub(crate) async fn credentials(profile: &Profile) -> Result<Credentials, ProfileError> {
    match &profile.login {
        Some(tokens) => crate::login::credentials(tokens).await.map_err(ProfileError::Login),
        None => profile
            .access_key()
            .ok_or_else(|| ProfileError::Login("access_key_id is not set".into())),
    }
}

/// Connects to the [`endpoints`] that `targets` selects.
pub fn connect<'a>(
    profile: &'a Profile,
    targets: &'a str,
) -> BoxFuture<'a, Result<Client, ProfileError>> {
    connect_with_retries(profile, targets, Retries::default())
}

/// Like [`connect`], with a retry policy whose total timeout also limits connecting.
pub(crate) fn connect_with_retries<'a>(
    profile: &'a Profile,
    targets: &'a str,
    retries: Retries,
) -> BoxFuture<'a, Result<Client, ProfileError>> {
    Box::pin(async move {
        let credentials = credentials(profile).await?;
        let replicas = replicas(profile.endpoints.iter().filter(|e| e.source != Source::Departed));
        match connect_with(profile, &endpoints(profile, targets)?, credentials, retries).await {
            Err(ProfileError::Client(source)) if targets.is_empty() && !replicas.is_empty() => {
                Err(ProfileError::NoTrustedNode { replicas, source: Some(source) })
            }
            result => result,
        }
    })
}

/// Connects to one of the [`status_endpoints`], with a client that can only read status.
pub(crate) async fn connect_for_status(
    profile: &Profile,
    endpoint: &Endpoint,
) -> Result<Client, ProfileError> {
    let credentials = credentials(profile).await?;
    Ok(connect_with(profile, &[endpoint], credentials, Retries::default()).await?.status_only())
}

/// Connects to `endpoints`, whether or not they are trusted, and ignores the profile's credentials.
pub(crate) async fn connect_with(
    profile: &Profile,
    endpoints: &[&Endpoint],
    credentials: Credentials,
    retries: Retries,
) -> Result<Client, ProfileError> {
    let addresses: Vec<String> = endpoints.iter().map(|e| e.address.clone()).collect();
    let ca = read_ca(profile.ca.as_deref())?;
    Ok(Client::connect_with_retries(&addresses, &ca, credentials, retries).await?)
}

/// Returns the access key ID and the secret in the output of a change set's `CreateAccessKey` step.
pub(crate) fn created_key(output: &serde_json::Value) -> Option<(String, String)> {
    let field = |name: &str| Some(output.get("AccessKey")?.get(name)?.as_str()?.to_owned());
    field("AccessKeyId").zip(field("SecretAccessKey"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_are_used_only_if_selected() {
        let endpoint = |(node, region, untrusted): (&str, &str, bool)| Endpoint {
            node: node.to_owned(),
            region: region.to_owned(),
            untrusted,
            ..Endpoint::default()
        };
        let nodes = [("n1", "eu", true), ("n2", "eu", false), ("n3", "ap", true)];
        let mut profile = Profile { endpoints: nodes.map(endpoint).into(), ..Profile::default() };
        for (targets, expected) in
            [("", "n2"), ("eu", "n2"), ("n1", "n1"), ("ap,eu", "n3 n2"), ("n2,", "n2 n2")]
        {
            let found = endpoints(&profile, targets).unwrap();
            let found: Vec<&str> = found.iter().map(|e| e.node.as_str()).collect();
            assert_eq!(found.join(" "), expected, "--at {targets}");
        }
        assert_eq!(replicas(&restrict(&profile, "n3").unwrap().endpoints), "n3");
        profile.endpoints.retain(|e| e.untrusted);
        assert!(matches!(endpoints(&profile, ""), Err(ProfileError::NoTrustedNode { .. })));
    }
}
