//! A local Vault cluster with three Raft voters, TLS and an audit device, and a client for it.

use std::{fs, future::poll_fn, path::Path, process::Command, time::Duration};

use http::{Method, Request};
use http_body_util::{BodyExt, Full};
use prost::bytes::Bytes;
use serde_json::{Value, json};
use tidegate_bench::{BoxError, Cluster};
use tonic::{
    body::Body,
    codegen::Service,
    transport::{Channel, Endpoint},
};

use crate::process::{Process, free_ports, poll};

/// Covers an election, and the time for which a new node must be stable before it votes.
const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// An HTTP/2 connection to one node, and the token to send.
#[derive(Clone)]
pub(super) struct Connection {
    channel: Channel,
    token: String,
}

impl Connection {
    /// Returns the response's JSON, or null if it has no body.
    async fn send(&self, method: Method, path: &str, body: Bytes) -> Result<Value, BoxError> {
        let request = Request::builder()
            .method(method)
            .uri(format!("/v1/{path}"))
            .header("x-vault-token", self.token.as_str())
            .body(Body::new(Full::new(body)))?;
        let mut channel = self.channel.clone();
        poll_fn(|cx| channel.poll_ready(cx)).await?;
        let (head, body) = channel.call(request).await?.into_parts();
        let body = body.collect().await?.to_bytes();
        if !head.status.is_success() {
            let message = String::from_utf8_lossy(&body);
            return Err(format!("{path}: {}: {message}", head.status).into());
        }
        if body.is_empty() { Ok(Value::Null) } else { Ok(serde_json::from_slice(&body)?) }
    }

    async fn get(&self, path: &str) -> Result<Value, BoxError> {
        self.send(Method::GET, path, Bytes::new()).await
    }

    async fn put(&self, path: &str, body: &Value) -> Result<Value, BoxError> {
        self.send(Method::PUT, path, body.to_string().into()).await
    }

    /// Creates or replaces an ACL policy.
    pub(super) async fn put_policy(&self, name: &str, policy: &str) -> Result<(), BoxError> {
        let path = format!("sys/policies/acl/{name}");
        let body = json!({ "policy": policy });
        self.put(&path, &body).await.map(drop)
    }
}

/// Returns a policy of `bytes` bytes that is unique to `n`.
pub(super) fn policy(n: usize, bytes: usize) -> String {
    let head = format!(r#"{{"path":{{"photos/{n:020}/"#);
    let tail = r#"*":{"capabilities":["read"]}}}"#;
    let padding = "x".repeat(bytes.saturating_sub(head.len() + tail.len()));
    format!("{head}{padding}{tail}")
}

/// Returns the string at a JSON pointer of a response.
fn text(response: &Value, pointer: &str) -> Result<String, BoxError> {
    let text = response.pointer(pointer).and_then(Value::as_str);
    Ok(text.ok_or_else(|| format!("Vault's response lacks `{pointer}`"))?.to_owned())
}

/// The Vault processes, which are killed on drop.
pub(super) struct Vault {
    pub(super) processes: Vec<Process>,
    addresses: Vec<String>,
    ca_pem: String,
    token: String,
}

impl Vault {
    /// Starts the nodes with their data under `dir`. They use the certificate of the first node of
    /// `cluster`, which is valid for the loopback address.
    pub(super) async fn start(dir: &Path, cluster: &Cluster) -> Result<Self, BoxError> {
        let ports: [u16; 6] = free_ports()?;
        let mut vault = Self {
            processes: Vec::new(),
            addresses: Vec::new(),
            ca_pem: cluster.ca_pem()?,
            token: String::new(),
        };
        for (n, [api, peer]) in ports.as_chunks::<2>().0.iter().enumerate() {
            let data = dir.join(format!("v{n}"));
            let address = format!("https://127.0.0.1:{api}");
            let config = json!({
                "api_addr": address,
                "cluster_addr": format!("https://127.0.0.1:{peer}"),
                "disable_mlock": true,
                "log_level": "error",
                "listener": {"tcp": {
                    "address": format!("127.0.0.1:{api}"),
                    "cluster_address": format!("127.0.0.1:{peer}"),
                    "tls_cert_file": cluster.dir().join("n1/node.pem"),
                    "tls_key_file": cluster.dir().join("n1/node.key"),
                }},
                "storage": {"raft": {"path": data, "node_id": format!("v{n}")}},
            });
            let config_path = data.with_extension("json");
            fs::create_dir(&data)?;
            fs::write(&config_path, config.to_string())?;
            let mut command = Command::new("vault");
            command.args(["server", "-config"]).arg(config_path);
            let mut process = Process::start(&mut command, &data.with_extension("log"))?;
            process.wait_for(async |_| vault.connect(&address).await).await?;
            vault.processes.push(process);
            vault.addresses.push(address);
        }
        vault.bootstrap().await?;
        vault.configure(&dir.join("vault-audit.log")).await?;
        Ok(vault)
    }

    async fn connect(&self, address: &str) -> Result<Connection, BoxError> {
        let endpoint = Endpoint::from_shared(address.to_owned())?;
        let tls = tidegate_client::tls_config(&endpoint, &self.ca_pem);
        let channel = endpoint.tls_config(tls)?.connect().await?;
        Ok(Connection { channel, token: self.token.clone() })
    }

    /// Initializes the first node, joins the others, and waits until all of them vote.
    async fn bootstrap(&mut self) -> Result<(), BoxError> {
        let (first, others) = self.addresses.split_first().ok_or("no Vault node")?;
        let node = self.connect(first).await?;
        let keys =
            node.put("sys/init", &json!({"secret_shares": 1, "secret_threshold": 1})).await?;
        let unseal = json!({"key": text(&keys, "/keys/0")?});
        self.token = text(&keys, "/root_token")?;
        node.put("sys/unseal", &unseal).await?;
        let leader = self.leader().await?;

        let join = json!({"leader_api_addr": first, "leader_ca_cert": self.ca_pem});
        for address in others {
            let node = self.connect(address).await?;
            node.put("sys/storage/raft/join", &join).await?;
            node.put("sys/unseal", &unseal).await?;
        }
        poll(READY_TIMEOUT, async || {
            let response = leader.get("sys/storage/raft/configuration").await?;
            let servers = response.pointer("/data/config/servers").and_then(Value::as_array);
            let is_voter = |server: &&Value| server.get("voter") == Some(&Value::Bool(true));
            let voters = servers.into_iter().flatten().filter(is_voter).count();
            if voters < self.addresses.len() {
                return Err(format!("Vault has only {voters} voters").into());
            }
            Ok(())
        })
        .await
    }

    /// Enables the audit device, and replaces the root token with one that can only write policies.
    async fn configure(&mut self, audit_log: &Path) -> Result<(), BoxError> {
        let leader = self.leader().await?;
        let device = json!({"type": "file", "options": {"file_path": audit_log}});
        leader.put("sys/audit/file", &device).await?;
        let rules = json!({"path": {"sys/policies/acl/*": {"capabilities": ["create", "update"]}}});
        leader.put_policy("application", &rules.to_string()).await?;
        let created =
            leader.put("auth/token/create", &json!({"policies": ["application"]})).await?;
        self.token = text(&created, "/auth/client_token")?;
        Ok(())
    }

    /// Waits for a leader and returns a new connection to it.
    pub(super) async fn leader(&self) -> Result<Connection, BoxError> {
        poll(READY_TIMEOUT, async || {
            for address in &self.addresses {
                let node = self.connect(address).await?;
                // A sealed node responds with an error.
                let status = node.get("sys/leader").await.unwrap_or_default();
                if status.get("is_self") == Some(&Value::Bool(true)) {
                    return Ok(node);
                }
            }
            Err("Vault did not elect a leader".into())
        })
        .await
    }
}
