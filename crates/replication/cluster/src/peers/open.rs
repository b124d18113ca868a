//! Opens and accepts links.
//!
//! Both nodes of a pair dial whenever they need a link and have none, so it is enough that one can
//! reach the other. If both succeed, the [table](super::table) chooses one.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use tidegate_proto::peer::v1::{
    Hello, LinkRequest, LinkResponse, Packet, peer_service_client::PeerServiceClient,
};
use tidegate_replica::{NodeId, RegionName};
use tidegate_service::View;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::{Status, Streaming};

use super::{
    PEER_MESSAGE_MAX, PeerAddress, PeerCallError, Peers,
    dial::{CONNECT_TIMEOUT, WRONG_PROTOCOL, check_cluster},
    link::Link,
    session::{Packets, Session},
    table::Peer,
};

/// The longest delay after the first failure. It doubles with each further one, so that an
/// overloaded cluster is not kept busy with handshakes.
const FIRST_DELAY: Duration = Duration::from_millis(250);
const DELAY_MAX: Duration = Duration::from_secs(2);
/// How long a failure stays visible at least, so that the waiting callers see it.
const FAILURE_NOTICE: Duration = Duration::from_millis(50);
/// A link that has lasted this long can be replaced without a delay.
const STABLE_AFTER: Duration = Duration::from_secs(5);

/// Returns a delay between half of the limit for `failures` earlier failures and all of it.
fn delay(failures: u32, random: u8) -> Duration {
    let limit = FIRST_DELAY.saturating_mul(2_u32.saturating_pow(failures)).min(DELAY_MAX);
    limit / 2 + limit / 2 * u32::from(random) / u32::from(u8::MAX)
}

/// Rejects a peer that must not have a link, given what this node knows now.
pub(super) fn check_peer(view: &View, hello: &Hello) -> Result<(), Status> {
    check_cluster(view, &hello.cluster_id)?;
    if view.directory.is_revoked(hello.node) {
        return Err(Status::permission_denied("an operator has revoked this node"));
    }
    let modes = view.directory.cluster().map(|c| c.development).zip(hello.is_development);
    if modes.is_some_and(|(ours, theirs)| ours != theirs) {
        return Err(Status::failed_precondition(
            "only one of the two nodes is in development mode",
        ));
    }
    Ok(())
}

impl Peers {
    /// Accepts a link from the node that a client certificate names, and returns its responses.
    pub async fn accept(
        self: &Arc<Self>,
        from: NodeId,
        requests: Streaming<LinkRequest>,
    ) -> Result<BoxStream<'static, Result<LinkResponse, Status>>, Status> {
        if *self.is_closed.borrow() {
            return Err(Status::unavailable("this node has stopped"));
        }
        let mut packets = requests.map_ok(|request| request.packet.unwrap_or_default()).boxed();
        let hello = self.read_hello(from, &mut packets).await?;
        if self.table.lock().rows.get(&from).is_some_and(Peer::has_too_many_links) {
            return Err(Status::resource_exhausted("the caller has too many links open"));
        }
        let region = match self.address(from) {
            Some(address) => address.region,
            None => RegionName::new(&hello.region)
                .map_err(|error| Status::invalid_argument(error.to_string()))?,
        };
        let (link, faulty) = Link::new(Arc::clone(&self.faults), self.ends(&region));
        let responses = link.packets(self.hello());
        let session = Session::open(self, link, hello, false);
        let peers = Arc::clone(self);
        self.spawn(async move {
            if let Err(error) = session.run(packets, faulty).await {
                tracing::debug!(%from, reason = error.message(), "an accepted link has closed");
            }
            let mut table = peers.table.lock();
            if let Some(peer) = table.rows.get_mut(&from).filter(|peer| peer.is_linked) {
                peers.start_dialing(from, peer);
            }
        });
        Ok(responses.map(|packet| Ok(LinkResponse { packet: Some(packet) })).boxed())
    }

    /// Returns the link to a peer, and waits while the first attempt to open one is in progress.
    pub(super) async fn link_to(
        self: &Arc<Self>,
        node: NodeId,
    ) -> Result<Arc<Link>, PeerCallError> {
        loop {
            let route_changed = self.route_changed.notified();
            {
                let mut table = self.table.lock();
                let peer = table.rows.get_mut(&node).filter(|peer| peer.address.is_some());
                let peer = peer.ok_or(PeerCallError::Unknown(node))?;
                if let Some(open) = peer.current() {
                    return Ok(Arc::clone(&open.link));
                }
                if let Some(failure) = &peer.failure {
                    return Err(PeerCallError::Connect(node, failure.clone()));
                }
                self.start_dialing(node, peer);
            }
            route_changed.await;
        }
    }

    /// Starts opening a link, unless there is one or that is in progress.
    pub(super) fn start_dialing(self: &Arc<Self>, node: NodeId, peer: &mut Peer) {
        if !peer.is_dialing && peer.current().is_none() {
            peer.is_dialing = true;
            self.spawn(Arc::clone(self).keep_dialing(node));
        }
    }

    /// Opens and runs one link after another, for as long as the peer needs one and has none.
    async fn keep_dialing(self: Arc<Self>, node: NodeId) {
        let mut failures = 0;
        loop {
            let started = Instant::now();
            let result = match self.address(node) {
                Some(address) => Box::pin(self.dial(node, &address)).await,
                None => Ok(()),
            };
            if let Err(failure) = result {
                self.report_failure(node, failure);
                let mut random = [0];
                self.dialer.platform.entropy(&mut random);
                // A slow attempt counts toward the delay.
                let next = started
                    + delay(failures, u8::from_le_bytes(random)) * self.timeout_factor(node);
                sleep_until(next.max(Instant::now() + FAILURE_NOTICE)).await;
                failures = failures.saturating_add(1);
            } else {
                failures = 0;
            }
            let mut table = self.table.lock();
            let peer = table.row(node, self.now());
            peer.failure = None;
            peer.is_dialing = peer.is_linked && peer.current().is_none();
            if !peer.is_dialing {
                table.remove_unused();
                // A caller may have arrived after the link had closed.
                return self.route_changed.notify_waiters();
            }
        }
    }

    fn report_failure(&self, node: NodeId, failure: Status) {
        let reason = failure.message();
        if reason.starts_with(WRONG_PROTOCOL) && self.protocol_warnings.is_due() {
            tracing::warn!(%node, reason, "a peer rejected this build; see docs/guides/upgrade.md");
        } else {
            tracing::debug!(%node, reason, "failed to keep a link open");
        }
        self.table.lock().row(node, self.now()).record_failure(failure, self.now());
        self.route_changed.notify_waiters();
    }

    /// Opens a link and runs it. Fails unless it has lasted, or was closed because it was idle.
    async fn dial(self: &Arc<Self>, node: NodeId, address: &PeerAddress) -> Result<(), Status> {
        let connection =
            self.dialer.channel(node, &address.address, self.timeout_factor(node)).await;
        let connection = connection.map_err(|error| Status::from_error(error.into()))?;
        let mut client =
            PeerServiceClient::new(connection).max_decoding_message_size(PEER_MESSAGE_MAX);
        let (link, faulty) = Link::new(Arc::clone(&self.faults), self.ends(&address.region));
        let requests = link.packets(self.hello()).map(|p| LinkRequest { packet: Some(p) });
        let limit = CONNECT_TIMEOUT.get() * self.timeout_factor(node);
        let handshake = async {
            let responses = timeout(limit, client.link(requests)).await;
            let responses = responses.map_err(|_| no_hello())??.into_inner();
            let mut packets = responses.map_ok(|reply| reply.packet.unwrap_or_default()).boxed();
            let hello = self.read_hello(node, &mut packets).await?;
            Ok::<_, Status>((hello, packets))
        };
        let (hello, packets) = handshake.await.inspect_err(|_| link.close())?;
        let opened = Instant::now();
        let result = Session::open(self, link, hello, true).run(packets, faulty).await;
        if opened.elapsed() >= STABLE_AFTER { Ok(()) } else { result }
    }

    fn hello(&self) -> Hello {
        let view = self.dialer.views.load();
        Hello {
            cluster: self.me.cluster.clone(),
            node: self.me.node.0,
            region: self.me.region.to_string(),
            cluster_id: view.cluster_id().to_owned(),
            is_development: view.directory.cluster().map(|cluster| cluster.development),
            run: self.me.run,
        }
    }

    /// Reads and checks the first packet from `node`.
    async fn read_hello(&self, node: NodeId, packets: &mut Packets) -> Result<Hello, Status> {
        let first = timeout(CONNECT_TIMEOUT.get(), packets.try_next()).await;
        let Some(Packet { hello: Some(hello), .. }) = first.map_err(|_| no_hello())?? else {
            return Err(Status::invalid_argument("the first packet of a link must be a hello"));
        };
        if hello.cluster != self.me.cluster {
            return Err(Status::failed_precondition(format!(
                "this is cluster `{}`, not `{}`",
                self.me.cluster, hello.cluster
            )));
        }
        if hello.node != node.0 {
            let message = format!("the certificate does not belong to n{}", hello.node);
            return Err(Status::permission_denied(message));
        }
        if node == self.me.node {
            return Err(Status::permission_denied("a node has no link to its own ID"));
        }
        check_peer(&self.dialer.views.load(), &hello)?;
        Ok(hello)
    }
}

fn no_hello() -> Status {
    Status::unavailable("the peer did not send its hello in time")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_a_limit_and_has_jitter() {
        let range = |failures| [0, u8::MAX].map(|random| delay(failures, random).as_millis());
        assert_eq!(range(0), [125, 250]);
        assert_eq!(range(2), [500, 1_000]);
        assert_eq!(range(u32::MAX), [1_000, 2_000]);
    }
}
