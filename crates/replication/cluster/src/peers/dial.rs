//! Outgoing connections to peers, and the checks that keep different clusters apart.
//!
//! Every peer request includes the sender's cluster id, protocol version and cluster key ids in
//! its user agent.

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{FutureExt as _, StreamExt as _, future::select_ok, stream::FuturesUnordered};
use http::Uri;
use hyper_util::rt::TokioIo;
use tidegate_authn::{CLUSTER_KEYS_MAX, ClusterKey};
use tidegate_base::Timeout;
use tidegate_net::{
    platform::{BoxFuture, BoxedIo, Platform},
    tls::NodeTls,
};
use tidegate_replica::NodeId;
use tidegate_service::View;
use tonic::{
    Status,
    metadata::MetadataMap,
    transport::{Channel, Endpoint},
};
use tower::service_fn;

use crate::views::Views;

/// Timeout of one connection attempt: more than three times the longest round trip on Earth.
const ATTEMPT_TIMEOUT: Timeout = Timeout::from_secs(2);
/// Delay before another attempt starts in parallel. The kernel retransmits a lost SYN only after 1,
/// 2 and 4 s; fresh attempts detect a healed partition sooner.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(500);
/// The head start of the address in the directory over a different one in the configuration.
const FALLBACK_DELAY: Duration = Duration::from_millis(250);
/// Timeout for establishing a connection, across all attempts.
pub(super) const CONNECT_TIMEOUT: Timeout = Timeout::from_secs(6);
/// The interval and timeout of HTTP/2's pings on a silent connection. They only free its resources,
/// because a link detects the silence sooner.
pub const KEEP_ALIVE: Timeout = Timeout::from_secs(10);
/// The size of HTTP/2's flow control windows. A link's own window is smaller.
pub const HTTP2_WINDOW_BYTES: u32 = 4 << 20;

/// Connection factory for peers.
#[derive(Clone, Debug)]
pub(crate) struct Dialer {
    pub(crate) platform: Arc<dyn Platform>,
    pub(crate) tls: Option<NodeTls>,
    /// The peer addresses in the configuration.
    pub(crate) configured: Arc<BTreeMap<NodeId, String>>,
    pub(crate) views: Arc<Views>,
    /// The ids of the cluster keys, the active one first.
    pub(crate) key_ids: Arc<[u32]>,
}

/// Precedes the caller's cluster id in the user agent of peer requests.
const AGENT_PREFIX: &str = "tidegate-cluster/";

/// Precedes [`PROTOCOL`] and the ids of the caller's cluster keys, separated by dots.
const KEY_PREFIX: &str = "key/";
/// The version of the peer protocol. It is part of the key check because all builds compare that,
/// so builds with different protocols reject each other in both directions.
const PROTOCOL: &str = "v4-";
/// The start of the error message for a caller whose build cannot work with this one.
pub const WRONG_PROTOCOL: &str = "incompatible peer protocol";
/// The start of the error message for a caller with incompatible cluster keys.
pub const WRONG_CLUSTER_KEY: &str = "cluster key mismatch";

/// Returns the key check in a request, or an error if the caller speaks another protocol version.
fn key_check_of(metadata: &MetadataMap) -> Result<Option<&str>, Status> {
    let agent = metadata.get("user-agent").and_then(|agent| agent.to_str().ok());
    let mut words = agent.unwrap_or_default().split(' ');
    let Some(token) = words.find_map(|word| word.strip_prefix(KEY_PREFIX)) else {
        return Ok(None);
    };
    token.strip_prefix(PROTOCOL).map(Some).ok_or_else(|| {
        Status::failed_precondition(format!(
            "{WRONG_PROTOCOL}: the two nodes run different releases; see docs/guides/upgrade.md"
        ))
    })
}

/// Returns why two nodes cannot open each other's tokens, if so. Each needs the other's active key.
fn key_mismatch(caller: &[u32], receiver: &[u32]) -> Option<String> {
    let missing = |of: &[u32], on: &[u32]| of.first().copied().filter(|key| !on.contains(key));
    if let Some(key) = missing(caller, receiver) {
        return Some(format!("the receiver lacks the caller's active key {key:08x}"));
    }
    let key = missing(receiver, caller)?;
    Some(format!("the caller lacks the receiver's active key {key:08x}"))
}

/// Rejects a caller with a different protocol version or incompatible cluster keys. This detects
/// misconfiguration; peers are authenticated by their certificates.
pub fn check_key(view: &View, key: &ClusterKey, metadata: &MetadataMap) -> Result<(), Status> {
    let Some(theirs) = key_check_of(metadata)? else { return Ok(()) };
    let theirs = theirs.splitn(CLUSTER_KEYS_MAX, '.').map(|id| u32::from_str_radix(id, 16));
    let theirs: Vec<u32> = theirs
        .collect::<Result<_, _>>()
        .map_err(|_| Status::failed_precondition("malformed cluster key ids"))?;
    let ours: Vec<u32> = key.ids().collect();
    let Some(reason) = key_mismatch(&theirs, &ours) else { return Ok(()) };
    // Before bootstrap, neither key is authoritative.
    let has_cluster = view.directory.cluster().is_some();
    Err(Status::failed_precondition(if has_cluster {
        format!("{WRONG_CLUSTER_KEY}: {reason}")
    } else {
        "the two nodes have different cluster keys".to_owned()
    }))
}

/// Returns the cluster id that a peer request claims. It is empty for a new node.
pub fn claimed_cluster(metadata: &MetadataMap) -> &str {
    let agent = metadata.get("user-agent").and_then(|agent| agent.to_str().ok());
    agent.and_then(|agent| agent.strip_prefix(AGENT_PREFIX)?.split(' ').next()).unwrap_or_default()
}

/// Rejects a peer that claims the id of another cluster. Links repeat this for each packet, because
/// this node may learn its own cluster id later.
pub fn check_cluster(view: &View, claimed: &str) -> Result<(), Status> {
    let ours = view.cluster_id();
    if !claimed.is_empty() && !ours.is_empty() && claimed != ours {
        return Err(Status::failed_precondition("this node belongs to another cluster"));
    }
    Ok(())
}

/// Returns the user agent of this node's requests.
fn user_agent(view: &View, key_ids: &[u32]) -> String {
    let id = view.cluster_id();
    let keys: Vec<String> = key_ids.iter().map(|key| format!("{key:08x}")).collect();
    format!("{AGENT_PREFIX}{id} {KEY_PREFIX}{PROTOCOL}{}", keys.join("."))
}

impl Dialer {
    /// Returns the result of the first attempt that does not time out.
    async fn dial(&self, node: NodeId, address: &str, timeout_factor: u32) -> io::Result<BoxedIo> {
        let in_handshake = AtomicBool::new(false);
        let mut attempts = FuturesUnordered::new();
        loop {
            // A slow handshake means that the peer is busy, and another one would add to its load.
            if !in_handshake.load(Ordering::Relaxed) {
                let attempt = self.attempt(node, address, &in_handshake);
                attempts
                    .push(tokio::time::timeout(ATTEMPT_TIMEOUT.get() * timeout_factor, attempt));
            }
            let next_attempt = tokio::time::sleep(ATTEMPT_INTERVAL);
            tokio::pin!(next_attempt);
            loop {
                tokio::select! {
                    biased;
                    Some(result) = attempts.next() => {
                        if let Ok(connection) = result {
                            return connection;
                        }
                        in_handshake.store(false, Ordering::Relaxed);
                    }
                    () = &mut next_attempt => break,
                }
            }
        }
    }

    /// Connects to `address`, or else to the node's configured address. The directory can only be
    /// updated through a quorum, so this is how nodes meet again after all addresses have changed.
    /// The certificate identifies the node at either address.
    async fn attempt(
        &self,
        node: NodeId,
        address: &str,
        in_handshake: &AtomicBool,
    ) -> io::Result<BoxedIo> {
        let Some(configured) = self.configured.get(&node).filter(|other| *other != address) else {
            return self.connect(node, address, in_handshake).await;
        };
        let fallback = async {
            tokio::time::sleep(FALLBACK_DELAY).await;
            self.connect(node, configured, in_handshake).await
        };
        let listed = self.connect(node, address, in_handshake);
        let (io, _) = select_ok([listed.boxed(), fallback.boxed()]).await?;
        Ok(io)
    }

    /// Connects to the first IP address of `address` at which `node` completes a handshake.
    async fn connect(
        &self,
        node: NodeId,
        address: &str,
        in_handshake: &AtomicBool,
    ) -> io::Result<BoxedIo> {
        let Some(tls) = &self.tls else {
            let io = self.platform.connect(address).await?;
            in_handshake.store(true, Ordering::Relaxed);
            return Ok(io);
        };
        let (host, port) = address
            .rsplit_once(':')
            .and_then(|(host, port)| Some((host.trim_matches(['[', ']']), port.parse().ok()?)))
            .ok_or_else(|| io::Error::other(format!("`{address}` is not HOST:PORT")))?;
        let addresses = self.platform.resolve(host, port).await?;
        tidegate_dial::race(addresses, |address| async move {
            let io = self.platform.connect(&address.to_string()).await?;
            in_handshake.store(true, Ordering::Relaxed);
            tls.dial_peer(io, node).await
        })
        .await
    }

    /// Opens an HTTP/2 connection to the node that should be at `address`. The timeouts are
    /// multiplied by `timeout_factor`.
    pub(crate) async fn channel(
        &self,
        node: NodeId,
        address: &str,
        timeout_factor: u32,
    ) -> Result<Channel, tonic::transport::Error> {
        let dialer = self.clone();
        let address = address.to_owned();
        let connector = service_fn(move |_: Uri| {
            let (dialer, address) = (dialer.clone(), address.clone());
            Box::pin(
                async move { dialer.dial(node, &address, timeout_factor).await.map(TokioIo::new) },
            ) as BoxFuture<io::Result<TokioIo<BoxedIo>>>
        });
        let agent = user_agent(&self.views.load(), &self.key_ids);
        let endpoint = Endpoint::from_static("http://peer").user_agent(agent)?;
        let endpoint = endpoint
            .connect_timeout(CONNECT_TIMEOUT.get() * timeout_factor)
            .http2_keep_alive_interval(KEEP_ALIVE.get())
            .keep_alive_timeout(KEEP_ALIVE.get())
            .keep_alive_while_idle(true)
            .initial_stream_window_size(HTTP2_WINDOW_BYTES)
            .initial_connection_window_size(HTTP2_WINDOW_BYTES);
        // Boxed because this future is embedded in every peer request.
        Box::pin(async move { endpoint.connect_with_connector(connector).await }).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_adjacent_rotation_steps() {
        let steps: [&[u32]; 4] = [&[1], &[1, 2], &[2, 1], &[2]];
        for (i, caller) in steps.iter().enumerate() {
            for (j, receiver) in steps.iter().enumerate() {
                assert_eq!(key_mismatch(caller, receiver).is_none(), i.abs_diff(j) <= 1, "{i} {j}");
            }
        }
    }

    #[test]
    fn rejects_other_protocol_version() {
        let check = |key: &str| {
            let mut metadata = MetadataMap::new();
            metadata
                .insert("user-agent", format!("{AGENT_PREFIX}id {key} tonic/0").parse().unwrap());
            let found = key_check_of(&metadata).map_err(|status| status.code());
            found.map(|found| found.map(str::to_owned))
        };
        assert_eq!(check(&format!("{KEY_PREFIX}{PROTOCOL}00ff")), Ok(Some("00ff".to_owned())));
        assert_eq!(check("key/00ff"), Err(tonic::Code::FailedPrecondition));
        assert_eq!(check("key/v3-00ff"), Err(tonic::Code::FailedPrecondition));
    }
}
