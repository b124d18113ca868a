//! A local etcd cluster and a minimal gRPC client for it.

use std::{path::Path, process::Command, time::Duration};

use tidegate_bench::BoxError;
use tonic::{
    Request,
    transport::{Channel, Endpoint},
};

use super::engine::unary;
use crate::process::{Process, free_ports, poll};

const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// `etcdserverpb.PutRequest`.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Put {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) value: Vec<u8>,
}

/// `etcdserverpb.RequestOp`, for a put.
#[derive(Clone, PartialEq, prost::Message)]
struct Operation {
    #[prost(message, optional, tag = "2")]
    put: Option<Put>,
}

/// `etcdserverpb.TxnRequest`, without conditions.
#[derive(Clone, PartialEq, prost::Message)]
struct Transaction {
    #[prost(message, repeated, tag = "2")]
    success: Vec<Operation>,
}

/// The required fields of `etcdserverpb.ResponseHeader`.
#[derive(Clone, PartialEq, prost::Message)]
struct Header {
    #[prost(uint64, tag = "2")]
    member: u64,
}

/// The required fields of `etcdserverpb.PutResponse`, `TxnResponse` and `StatusResponse`.
#[derive(Clone, PartialEq, prost::Message)]
struct EtcdResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

/// `etcdserverpb.StatusRequest`.
#[derive(Clone, PartialEq, prost::Message)]
struct StatusRequest {}

/// The etcd processes, which are killed on drop.
pub(super) struct Etcd {
    pub(super) processes: Vec<Process>,
    addresses: Vec<String>,
}

/// Puts one value.
pub(super) async fn put(channel: Channel, message: Put) -> Result<(), BoxError> {
    let response: EtcdResponse =
        unary(channel, "/etcdserverpb.KV/Put", Request::new(message)).await?;
    response.header.map(drop).ok_or_else(|| "the put response has no header".into())
}

/// Puts values for distinct keys in one transaction.
pub(super) async fn put_all(channel: Channel, puts: Vec<Put>) -> Result<(), BoxError> {
    let success = puts.into_iter().map(|put| Operation { put: Some(put) }).collect();
    let response: EtcdResponse =
        unary(channel, "/etcdserverpb.KV/Txn", Request::new(Transaction { success })).await?;
    response.header.map(drop).ok_or_else(|| "the transaction's response has no header".into())
}

impl Etcd {
    /// Starts up to five nodes with their data under `dir`.
    pub(super) fn start(dir: &Path, nodes: usize) -> Result<Self, BoxError> {
        let ports: [u16; 10] = free_ports()?;
        let pairs = ports.as_chunks::<2>().0.get(..nodes).ok_or("too many etcd nodes")?;
        let initial_cluster: Vec<String> = pairs
            .iter()
            .enumerate()
            .map(|(n, [_, peer])| format!("e{n}=http://127.0.0.1:{peer}"))
            .collect();
        let initial_cluster = initial_cluster.join(",");
        let mut etcd = Self { processes: Vec::new(), addresses: Vec::new() };
        for (n, [client, peer]) in pairs.iter().enumerate() {
            let (client, peer) =
                (format!("http://127.0.0.1:{client}"), format!("http://127.0.0.1:{peer}"));
            let mut command = Command::new("etcd");
            command.args(["--name", &format!("e{n}"), "--data-dir"]).arg(dir.join(format!("e{n}")));
            command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
            command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
            command.args([
                "--initial-cluster",
                &initial_cluster,
                "--logger",
                "zap",
                "--log-level",
                "error",
            ]);
            etcd.processes.push(Process::start(&mut command, &dir.join(format!("e{n}.log")))?);
            etcd.addresses.push(client);
        }
        Ok(etcd)
    }

    /// Waits for a leader and returns a connection to it.
    pub(super) async fn leader(&self) -> Result<Channel, BoxError> {
        poll(ELECTION_TIMEOUT, async || {
            for address in &self.addresses {
                let channel = Endpoint::from_shared(address.clone())?.connect().await?;
                let request = Request::new(StatusRequest {});
                let status: EtcdResponse =
                    unary(channel.clone(), "/etcdserverpb.Maintenance/Status", request).await?;
                if status.leader != 0 && status.header.is_some_and(|h| h.member == status.leader) {
                    return Ok(channel);
                }
            }
            Err("etcd did not elect a leader".into())
        })
        .await
    }
}
