//! `tidegate join`: generates a machine's keys, and accepts its invitation (ADR 58).
//!
//! The steps are ordered so that repeating the command finishes them. The node is registered before
//! any of the cluster's keys is written, `node.toml` is written last, and then the key that opens
//! the invitation is deleted.

mod directory;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use rcgen::{KeyPair, PublicKeyData as _};
use tidegate_base::{UnixMillis, shell};
use tidegate_client::{CallError, Client, Credentials, request_id};
use tidegate_cluster::{
    config::PeerConfig,
    join_token::{Assignment, JoinToken},
};
use tidegate_net::tls::GrpcConnector;
use tidegate_proto::{
    cluster::v1::{DescribeClusterRequest, Node, RegisterNodeRequest},
    membership::v1::{RetireNodeRequest, SetSpareRequest},
};

use self::directory::NodeDirectory;
use super::{
    BoxError, GlobalOptions,
    output::{notice, print_result},
    report::usage_error,
};
use crate::{
    clock,
    files::{exists, read_input},
    init::invitation::{Holder, Invitation, JoinKey, NewNode, Registration},
    redact,
};

const SETTINGS: &str = "node.toml";
const NODE_KEY: &str = "node.key";
const JOIN_KEY: &str = "join.key";
const CA: &str = "ca.pem";
/// The only other files that an invitation can create.
const FILES: [&str; 5] = [CA, "node.pem", "cluster.key", "sealing.key", "recovery.pub.pem"];
/// Timeout for a connection to one voter.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Arguments of `tidegate join`.
#[derive(Debug, clap::Args)]
pub struct JoinArgs {
    /// Directory for the node's settings and keys, such as /etc/tidegate
    dir: PathBuf,
    /// File from `tidegate invite`, or - for stdin
    invitation: Option<PathBuf>,
}

/// The cluster and the node that a directory's settings describe.
struct Settings {
    table: toml::Table,
    cluster: String,
    node: u64,
}

impl Settings {
    fn read(directory: &NodeDirectory) -> Result<Option<Self>, BoxError> {
        let Some(text) = directory.read(SETTINGS)? else { return Ok(None) };
        let path = directory.path(SETTINGS);
        let table: toml::Table = redact::parse_toml(&text)
            .map_err(|error| format!("invalid settings `{}`: {error}", path.display()))?;
        let cluster = table.get("cluster").and_then(toml::Value::as_str).map(str::to_owned);
        let node = table.get("node").and_then(toml::Value::as_integer);
        let Some((cluster, node)) = cluster.zip(node) else {
            let path = path.display();
            return Err(format!("`{path}` is not for one node; edit its `peers` instead").into());
        };
        Ok(Some(Self { table, cluster, node: node.try_into()? }))
    }
}

/// Runs the command.
pub(super) async fn run(args: JoinArgs, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    globals.allow_only(&[])?;
    let Some(invitation) = &args.invitation else {
        let key = machine_key(&NodeDirectory::open(&args.dir)?)?;
        print_result(globals.output, &serde_json::json!({ "key": key }), || format!("{key}\n"))?;
        return Ok(ExitCode::SUCCESS);
    };
    let (node, outcome) = accept(&args.dir, invitation).await?;
    let config = shell::quote(&args.dir.join(SETTINGS).display().to_string());
    let text = match outcome {
        Outcome::Joined => {
            format!(
                "Joined as n{node}. Start its service, or run:\n  tidegate node --config {config}\n"
            )
        }
        Outcome::UpdatedPeers => format!("Updated the peers of n{node}. Restart it.\n"),
        Outcome::Unchanged => {
            format!("n{node} has already joined, and expects no invitation. Nothing was changed.\n")
        }
    };
    print_result(globals.output, &serde_json::json!({ "node": node }), || text)?;
    Ok(ExitCode::SUCCESS)
}

/// Accepts the invitation of `tidegate node --join`, for the settings at `config`.
///
/// # Errors
///
/// Fails only if the node has no settings yet. A member starts whatever the file contains.
pub async fn before_start(config: Option<&Path>, invitation: &Path) -> Result<(), BoxError> {
    let Some(config) = config.filter(|path| path.ends_with(SETTINGS)) else {
        return Err(usage_error(format!("an invitation requires --config DIR/{SETTINGS}")));
    };
    let dir = config.parent().filter(|dir| *dir != Path::new("")).unwrap_or(Path::new("."));
    let is_member = exists(config);
    if is_member && !exists(&dir.join(JOIN_KEY)) {
        return Ok(());
    }
    match accept(dir, invitation).await {
        Ok(_) => {}
        Err(error) if is_member => notice!("warning: ignoring the invitation: {error}"),
        Err(error) => return Err(error),
    }
    Ok(())
}

fn read_join_key(directory: &NodeDirectory) -> Result<Option<JoinKey>, BoxError> {
    let Some(text) = directory.read(JOIN_KEY)? else { return Ok(None) };
    let path = directory.path(JOIN_KEY);
    let invalid = || format!("`{}` is damaged: delete it, and start again", path.display());
    Ok(Some(JoinKey::parse(&text).ok_or_else(invalid)?))
}

/// Returns the key to pass to `tidegate invite`. Generates the private keys that are missing.
fn machine_key(directory: &NodeDirectory) -> Result<String, BoxError> {
    let holder = if let Some(settings) = Settings::read(directory)? {
        Holder::Node(settings.node)
    } else if let Some(pem) = directory.read(NODE_KEY)? {
        let path = directory.path(NODE_KEY);
        let key = KeyPair::from_pem(&pem)
            .map_err(|_| format!("`{}` is not a PEM private key", path.display()))?;
        Holder::New(key.subject_public_key_info())
    } else {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        directory.write(NODE_KEY, &key.serialize_pem())?;
        Holder::New(key.subject_public_key_info())
    };
    let key = if let Some(key) = read_join_key(directory)? {
        key
    } else {
        let key = JoinKey::generate()?;
        directory.write(JOIN_KEY, &key.to_text())?;
        key
    };
    Ok(key.machine_key(holder).to_text())
}

/// The effect of an invitation.
enum Outcome {
    Joined,
    UpdatedPeers,
    Unchanged,
}

/// Accepts an invitation, and returns the node's ID.
async fn accept(dir: &Path, file: &Path) -> Result<(u64, Outcome), BoxError> {
    let no_key = || {
        let dir = shell::quote(&dir.display().to_string());
        format!("{dir} has no machine key: run `tidegate join {dir}`, and invite the key it prints")
    };
    if !exists(dir) {
        return Err(no_key().into());
    }
    let directory = NodeDirectory::open(dir)?;
    let settings = Settings::read(&directory)?;
    let Some(key) = read_join_key(&directory)? else {
        return Ok((settings.ok_or_else(no_key)?.node, Outcome::Unchanged));
    };
    let invitation = key.open(&read_input(file)?)?;
    let Invitation { cluster, node, .. } = &invitation;
    if let Some(own) = &settings
        && (&own.cluster, own.node) != (cluster, *node)
    {
        let (own_node, own_cluster) = (own.node, &own.cluster);
        return Err(format!(
            "the invitation is for n{node} of {cluster}, but this is n{own_node} of {own_cluster}"
        )
        .into());
    }
    let outcome = match (&invitation.new_node, settings) {
        (Some(new_node), None) => {
            check_expiry(&invitation)?;
            Box::pin(create_node(&directory, &invitation, new_node)).await?;
            Outcome::Joined
        }
        // An earlier run was interrupted just before its end.
        (Some(_), Some(_)) => Outcome::Joined,
        (None, Some(settings)) => {
            check_expiry(&invitation)?;
            let mut table = settings.table;
            table.insert("peers".to_owned(), toml::Value::try_from(&invitation.peers)?);
            directory.write(SETTINGS, &toml::to_string(&table)?)?;
            Outcome::UpdatedPeers
        }
        (None, None) => return Err(format!("the settings of n{node} are missing").into()),
    };
    directory.share(SETTINGS)?;
    directory.delete(JOIN_KEY)?;
    Ok((*node, outcome))
}

/// Rejects an expired invitation early. The cluster enforces the expiry of its token.
fn check_expiry(invitation: &Invitation) -> Result<(), BoxError> {
    let expires = UnixMillis(invitation.expires);
    if clock::now() > expires {
        return Err(format!("the invitation expired at {expires}; repeat `tidegate invite`").into());
    }
    Ok(())
}

/// Registers the node, and writes its files.
async fn create_node(
    directory: &NodeDirectory,
    invitation: &Invitation,
    new_node: &NewNode,
) -> Result<(), BoxError> {
    #[derive(serde::Serialize)]
    struct Peers<'a> {
        peers: &'a [PeerConfig],
    }
    directory.read(NODE_KEY)?.ok_or("the machine's node.key is missing; start again")?;
    if let Some(token) = &new_node.token {
        directory.write(CA, new_node.files.get(CA).ok_or("the invitation has no CA")?)?;
        let client = connect(token, &directory.path(CA)).await?;
        register(&client, invitation.node, &new_node.registration).await?;
    }
    for name in FILES {
        if let Some(text) = new_node.files.get(name) {
            directory.write(name, text)?;
            directory.share(name)?;
        }
    }
    directory.share(NODE_KEY)?;
    let peers = toml::to_string(&Peers { peers: &invitation.peers })?;
    directory.write(SETTINGS, &format!("{}\n{peers}", new_node.settings))
}

/// Registers a node and gives it its role. Steps that are already done are skipped.
pub(super) async fn register(
    client: &Client,
    id: u64,
    registration: &Registration,
) -> Result<(), BoxError> {
    let node = Node {
        id,
        region: registration.region.clone(),
        peer_address: registration.peer_address.clone(),
        client_address: registration.client_address.clone(),
    };
    let is_registered = async || {
        let cluster = client.send(&DescribeClusterRequest {}).await.map_err(join_error)?;
        Ok::<_, BoxError>(cluster.nodes.contains(&node))
    };
    if !is_registered().await? {
        // With a fixed request ID, a replay would succeed even after the node was removed.
        let request = RegisterNodeRequest { request_id: request_id(), node: Some(node.clone()) };
        // The request of an interrupted run can have been committed just before this one.
        if let Err(error) = client.send(&request).await
            && !is_registered().await?
        {
            return Err(join_error(error));
        }
    }
    match registration.assignment {
        Assignment::Member => {}
        Assignment::Spare => {
            let request = SetSpareRequest {
                request_id: request_id(),
                node: id,
                spare: true,
                replace_after: None,
            };
            client.send(&request).await.map_err(join_error)?;
        }
        Assignment::Replace(voter) => {
            let request =
                RetireNodeRequest { request_id: request_id(), id: voter, replacement: id };
            client.send(&request).await.map_err(join_error)?;
        }
    }
    Ok(())
}

/// Connects to the first reachable voter of a token. Only the CAs in the file `ca` are trusted,
/// even if the voters also have public certificates.
async fn connect(token: &JoinToken, ca: &Path) -> Result<Client, BoxError> {
    let credentials = Credentials {
        access_key_id: token.access_key_id.clone(),
        secret_access_key: token.secret_access_key.clone(),
        session_token: Some(token.session_token.clone()),
    };
    let connector = GrpcConnector::for_node_certificates(ca)?;
    let urls = token.addresses.iter().map(|address| format!("https://{address}").parse());
    let mut urls = urls.collect::<Result<Vec<http::Uri>, _>>()?;
    let mut failure = "the join token lists no voter".to_owned();
    for _ in 0..urls.len() {
        let Some(url) = urls.first() else { break };
        let result = tokio::time::timeout(CONNECT_TIMEOUT, connector.connect(url)).await;
        if let Err(error) = result.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            failure = format!("failed to reach `{url}`: {error}");
            urls.rotate_left(1);
            continue;
        }
        let channel = |url: &http::Uri| {
            (url.to_string(), connector.channel(url, tidegate_client::with_deadlines))
        };
        return Ok(Client::from_channels(urls.iter().map(channel).collect(), credentials)?);
    }
    Err(failure.into())
}

/// Describes a failed call of a joining node.
#[expect(clippy::needless_pass_by_value, reason = "used with `map_err`")]
fn join_error(error: CallError) -> BoxError {
    format!("failed to join the cluster: {error}").into()
}
