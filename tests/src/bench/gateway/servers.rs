//! The store and the gateway as child processes.

use std::{fs, path::Path, process::Command, time::Duration};

use tidegate_tests::BoxError;

use super::client::Endpoint;
use crate::process::{Process, free_ports};

const STORE_KEY_ID: &str = "GK0123456789abcdef01234567";
const STORE_SECRET: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

/// Runs a command with space-separated arguments, and returns its output.
fn output(mut command: Command, args: &str) -> Result<String, BoxError> {
    let output = command.args(args.split(' ')).output()?;
    if !output.status.success() {
        return Err(format!("`{args}` failed: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(String::from_utf8(output.stdout)?)
}

/// Starts a single Garage node with its data in `dir`.
pub(super) async fn start_garage(dir: &Path) -> Result<(Process, Endpoint), BoxError> {
    let [s3, rpc] = free_ports()?;
    let config = format!(
        r#"
        metadata_dir = "garage/metadata"
        data_dir = "garage/data"
        compression_level = "none"
        replication_factor = 1
        rpc_bind_addr = "127.0.0.1:{rpc}"
        rpc_public_addr = "127.0.0.1:{rpc}"
        rpc_secret = "{STORE_SECRET}"
        s3_api = {{ s3_region = "us-east-1", api_bind_addr = "127.0.0.1:{s3}" }}
        "#
    );
    fs::write(dir.join("garage.toml"), config)?;
    let garage = || {
        let mut command = Command::new("garage");
        command.current_dir(dir).env("RUST_LOG", "error").args(["--config", "garage.toml"]);
        command
    };
    let process = Process::start(garage().arg("server"), &dir.join("garage.log"))?;
    for _ in 0..600 {
        if output(garage(), "status").is_ok() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let node = output(garage(), "node id --quiet")?;
    let node = node.split('@').next().unwrap_or_default();
    output(garage(), &format!("layout assign --zone a --capacity 100G {node}"))?;
    output(garage(), "layout apply --version 1")?;
    output(garage(), &format!("key import --yes {STORE_KEY_ID} {STORE_SECRET}"))?;
    output(garage(), &format!("key allow --create-bucket {STORE_KEY_ID}"))?;
    let address = format!("127.0.0.1:{s3}");
    Ok((process, Endpoint { address, key_id: STORE_KEY_ID.into(), secret: STORE_SECRET.into() }))
}

/// Starts a gateway for the cluster in `dir`. The endpoint has the key of an IAM user.
pub(super) async fn start_gateway(
    binary: &Path,
    dir: &Path,
    store: &Endpoint,
) -> Result<(Process, Endpoint), BoxError> {
    let binary = binary.canonicalize()?;
    let tidegate = |profile: &str| {
        let mut command = Command::new(&binary);
        command.current_dir(dir).args(["--profile", profile, "--at", "n1"]);
        command
    };
    fs::write(dir.join("gateway.json"), output(tidegate("profile.toml"), "gateway policy")?)?;
    for args in [
        "user create gateway",
        "user put-policy gateway Gateway gateway.json",
        "key create gateway --save-profile gateway.toml",
        "user create ada",
        "user attach ada arn:aws:iam::aws:policy/AmazonS3FullAccess",
        "key create ada --save-profile ada.toml",
    ] {
        output(tidegate("profile.toml"), args)?;
    }
    let mut command = tidegate("gateway.toml");
    command
        .args(["gateway", "--upstream", &format!("http://{}", store.address)])
        .args(["--listen", "127.0.0.1:0", "--access-log", "access.jsonl", "--print-ready"])
        .env("TIDEGATE_UPSTREAM_ACCESS_KEY_ID", &store.key_id)
        .env("TIDEGATE_UPSTREAM_SECRET_ACCESS_KEY", &store.secret);
    let mut process = Process::start(&mut command, &dir.join("gateway.log"))?;
    let address = process.wait_for_line("ready http://").await?;
    let profile: toml::Table = toml::from_str(&fs::read_to_string(dir.join("ada.toml"))?)?;
    let field = |name: &str| profile.get(name).and_then(toml::Value::as_str).ok_or("no key");
    let (key_id, secret) = (field("access_key_id")?.into(), field("secret_access_key")?.into());
    Ok((process, Endpoint { address, key_id, secret }))
}
