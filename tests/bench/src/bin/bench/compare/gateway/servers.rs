//! MinIO and the gateway as child processes, and the identities that the gateway needs.

use std::{fs, path::Path, process::Command};

use serde_json::json;
use tidegate_bench::{BoxError, Cluster};
use tidegate_client::Credentials;

use super::client::Endpoint;
use crate::{
    compare::Run,
    process::{Process, free_ports},
};

/// The operator's account in a generated configuration.
const ACCOUNT: &str = "arn:aws:iam::000000000001";

/// Starts MinIO with its data in `dir`.
pub(super) async fn start_minio(dir: &Path) -> Result<(Process, Endpoint), BoxError> {
    let [port] = free_ports()?;
    let address = format!("127.0.0.1:{port}");
    let credentials = Credentials {
        access_key_id: "benchmark".into(),
        secret_access_key: tidegate_client::request_id(),
        session_token: None,
    };
    let mut command = Command::new("minio");
    command
        .current_dir(dir)
        .args(["server", "--quiet", "--certs-dir", "minio-certs", "--address", &address, "minio"])
        .env("MINIO_ROOT_USER", &credentials.access_key_id)
        .env("MINIO_ROOT_PASSWORD", &credentials.secret_access_key)
        .envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")])
        // Read from the page cache, so that a slow disk does not hide the cost of a proxy.
        .env("MINIO_API_ODIRECT", "off");
    let mut process = Process::start(&mut command, &dir.join("minio.log"))?;
    let endpoint = Endpoint { address, credentials };
    process.wait_for(async |_| endpoint.check().await).await?;
    Ok((process, endpoint))
}

/// Credentials that have full access to S3.
pub(super) struct Identities {
    /// An IAM user's access key.
    pub(super) access_key: Credentials,
    /// A role's session.
    pub(super) session: Credentials,
}

/// Runs the CLI with space-separated arguments at the first node, and returns its output.
fn cli(cluster: &Cluster, profile: &str, args: &str) -> Result<Vec<u8>, BoxError> {
    output(cluster.command(profile, 1), args)
}

/// Runs a command with more, space-separated arguments, and returns its output.
fn output(mut command: Command, args: &str) -> Result<Vec<u8>, BoxError> {
    let output = command.args(args.split(' ')).output()?;
    if !output.status.success() {
        return Err(format!("`{args}` failed: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(output.stdout)
}

fn read_credentials(profile: &Path) -> Result<Credentials, BoxError> {
    let profile: toml::Table = toml::from_str(&fs::read_to_string(profile)?)?;
    let field = |name: &str| profile.get(name).and_then(toml::Value::as_str).map(str::to_owned);
    Ok(Credentials {
        access_key_id: field("access_key_id").ok_or("the profile has no access key")?,
        secret_access_key: field("secret_access_key").ok_or("the profile has no secret")?,
        session_token: field("session_token"),
    })
}

/// Waits for `nodes`, and then creates the identities of the gateways and of their clients.
pub(super) async fn create_identities(
    cluster: &Cluster,
    nodes: &[u64],
) -> Result<Identities, BoxError> {
    for node in nodes {
        cluster.client(*node).await?;
    }
    let dir = cluster.dir();
    let principal = json!({"AWS": format!("{ACCOUNT}:user/ada")});
    let statement = json!({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": principal});
    let trust = json!({"Version": "2012-10-17", "Statement": statement});
    fs::write(dir.join("trust.json"), trust.to_string())?;
    fs::write(dir.join("gateway.json"), cli(cluster, "profile.toml", "gateway policy")?)?;
    for args in [
        "user create gateway",
        "user put-policy gateway Gateway gateway.json",
        "key create gateway --save-profile gateway.toml",
        "user create ada",
        "user attach ada arn:aws:iam::aws:policy/AmazonS3FullAccess",
        "key create ada --save-profile ada.toml",
        "role create storage --trust trust.json",
        "role attach storage arn:aws:iam::aws:policy/AmazonS3FullAccess --wait",
    ] {
        cli(cluster, "profile.toml", args)?;
    }
    let assume = format!("role assume {ACCOUNT}:role/storage ada --save-profile session.toml");
    cli(cluster, "ada.toml", &assume)?;
    Ok(Identities {
        access_key: read_credentials(&dir.join("ada.toml"))?,
        session: read_credentials(&dir.join("session.toml"))?,
    })
}

/// Starts a gateway that uses only `node`, and returns it with its address. Call
/// [`create_identities`] first.
pub(super) async fn start_gateway(
    cluster: &Cluster,
    node: u64,
    store: &Endpoint,
) -> Result<(Process, String), BoxError> {
    let mut command = cluster.command("gateway.toml", node);
    command
        .args(["gateway", "--upstream", &format!("http://{}", store.address)])
        .args(["--listen", "127.0.0.1:0", "--print-ready"])
        .args(["--access-log", &format!("access-{node}.jsonl")])
        .env("TIDEGATE_UPSTREAM_ACCESS_KEY_ID", &store.credentials.access_key_id)
        .env("TIDEGATE_UPSTREAM_SECRET_ACCESS_KEY", &store.credentials.secret_access_key);
    let log = cluster.dir().join(format!("gateway-{node}.log"));
    let mut process = Process::start(&mut command, &log)?;
    let address = process.wait_for_line("ready http://").await?;
    Ok((process, address))
}

/// Starts `tidegate serve`, and gives a new user access to the store's existing buckets.
pub(super) async fn start_serve(
    run: &Run<'_>,
    store: &Endpoint,
) -> Result<(Process, Endpoint), BoxError> {
    let tidegate = || {
        let mut command = Command::new(run.binary);
        command
            .current_dir(run.dir)
            .env("TIDEGATE_UPSTREAM_ACCESS_KEY_ID", &store.credentials.access_key_id)
            .env("TIDEGATE_UPSTREAM_SECRET_ACCESS_KEY", &store.credentials.secret_access_key);
        command
    };
    let [port, console_port] = free_ports()?;
    let (address, upstream) = (format!("127.0.0.1:{port}"), format!("http://{}", store.address));
    let mut command = tidegate();
    command
        .args(["serve", "serve", "--base-port", "0", "--print-ready", "--listen", &address])
        .args(["--console-listen", &format!("127.0.0.1:{console_port}")])
        .args(["--url", &format!("https://localhost:{port}"), "--access-log", "serve.jsonl"])
        // Naming a proxy selects plain HTTP, which the other routes use too.
        .args(["--trusted-proxies", "x-forwarded=192.0.2.1", "--upstream", &upstream]);
    let mut process = Process::start(&mut command, &run.dir.join("serve.log"))?;
    process.wait_for_line("ready http://").await?;
    let line = process.wait_for_line("To manage the storage account ").await?;
    let account = line.split(',').next().unwrap_or_default();
    let adopt = format!(
        "--profile serve/admin/profile.toml gateway adopt --all --account {account} \
         --upstream {upstream}"
    );
    let create = "--profile serve/storage.toml user create ada --save-profile ada.toml --wait \
                  --attach arn:aws:iam::aws:policy/AmazonS3FullAccess";
    output(tidegate(), &adopt)?;
    output(tidegate(), create)?;
    Ok((process, Endpoint { address, credentials: read_credentials(&run.dir.join("ada.toml"))? }))
}
