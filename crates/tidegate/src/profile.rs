//! The client's profile: where the nodes are and who is calling.

use std::{
    fs, io,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};
use tidegate_client::{Client, ClientError, Credentials};

/// The profile that clients read.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct Profile {
    /// Access key id of the operator's root user.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) access_key_id: String,
    /// Its secret.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) secret_access_key: String,
    /// The tokens of `tidegate login`, in place of a key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) login: Option<PathBuf>,
    /// The session token, with temporary credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) session_token: Option<String>,
    /// Path of the authority's certificate.
    pub(crate) ca: PathBuf,
    /// Path of the private half of the recovery key, where an operator has it at hand.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) recovery_key: Option<PathBuf>,
    /// Nodes to call.
    pub(crate) endpoints: Vec<Endpoint>,
    /// Where a development cluster takes orders about itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) admin: Option<Admin>,
    /// In a development cluster, a node outside the home region: with a propagation model, changes
    /// are late there. It is one of `endpoints`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) delayed: Option<Endpoint>,
}

/// The admin endpoint of a development cluster.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Admin {
    /// Its address, `127.0.0.1:port`: plain HTTP.
    pub(crate) address: String,
    /// The address that it listens on, where that is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) listen: Option<SocketAddr>,
    /// What a caller proves himself with, as `authorization: Bearer …`.
    pub(crate) token: String,
}

/// One node that serves clients.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Endpoint {
    /// Its region.
    pub(crate) region: String,
    /// Its name, `n1`.
    pub(crate) node: String,
    /// Its client address, `https://host:port`.
    pub(crate) address: String,
    /// Its address for clients of AWS, `https://host:port`; empty: it has none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) aws: String,
    /// The URL of its console; empty: it serves none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) console: String,
}

/// Why the profile gave no client.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProfileError {
    /// A file.
    #[error("`{path}` can't be read; is a cluster running? `tidegate dev` makes one")]
    Read { path: PathBuf, source: io::Error },
    /// Its contents.
    #[error("`{path}` is no profile")]
    Syntax { path: PathBuf, source: toml::de::Error },
    /// It can't be written.
    #[error("`{path}` can't be written")]
    Write { path: PathBuf, source: io::Error },
    /// No node of that region or name.
    #[error("the profile has no node or region `{wanted}`; it has {known}")]
    NoSuchNode { wanted: String, known: String },
    /// It has no credentials that work.
    #[error("the profile has no credentials; `tidegate login` gets new ones")]
    Login(#[source] crate::Failure),
    /// The connection.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// Reads a profile.
pub(crate) fn read(path: &Path) -> Result<Profile, ProfileError> {
    let text = fs::read_to_string(path)
        .map_err(|source| ProfileError::Read { path: path.into(), source })?;
    toml::from_str(&text).map_err(|source| ProfileError::Syntax { path: path.into(), source })
}

/// Writes a profile that only its owner may read.
///
/// # Errors
/// Where the file exists already: it may hold the only copy of another secret.
pub(crate) fn write_new(path: &Path, profile: &Profile) -> Result<(), ProfileError> {
    use io::Write as _;
    let fail = |source| ProfileError::Write { path: path.into(), source };
    let text = toml::to_string(profile).map_err(|e| fail(io::Error::other(e)))?;
    let mut options = fs::File::options();
    options.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.open(path).and_then(|mut file| file.write_all(text.as_bytes())).map_err(fail)
}

/// The nodes of a profile that `wanted` names (`n4`, or a region; empty: all).
pub(crate) fn endpoints<'a>(
    profile: &'a Profile,
    wanted: &str,
) -> Result<Vec<&'a Endpoint>, ProfileError> {
    let named = |e: &&Endpoint| wanted.is_empty() || e.node == wanted || e.region == wanted;
    let found: Vec<&Endpoint> = profile.endpoints.iter().filter(named).collect();
    if found.is_empty() {
        let known = profile.endpoints.iter().map(|e| format!("{} in {}", e.node, e.region));
        let known = known.collect::<Vec<_>>().join(", ");
        return Err(ProfileError::NoSuchNode { wanted: wanted.to_owned(), known });
    }
    Ok(found)
}

/// Connects to the nodes of a profile that `wanted` names (`n4`, or a region; empty: any).
pub(crate) async fn connect(profile: &Profile, wanted: &str) -> Result<Client, ProfileError> {
    let addresses: Vec<String> =
        endpoints(profile, wanted)?.into_iter().map(|e| e.address.clone()).collect();
    let ca = fs::read_to_string(&profile.ca)
        .map_err(|source| ProfileError::Read { path: profile.ca.clone(), source })?;
    let credentials = match &profile.login {
        Some(tokens) => {
            Box::pin(crate::login::credentials(tokens)).await.map_err(ProfileError::Login)?
        }
        None if profile.access_key_id.is_empty() => {
            return Err(ProfileError::Login("it has no access_key_id either".into()));
        }
        None => Credentials {
            access_key_id: profile.access_key_id.clone(),
            secret_access_key: profile.secret_access_key.clone(),
            session_token: profile.session_token.clone(),
        },
    };
    Ok(Client::connect(&addresses, &ca, credentials).await?)
}
