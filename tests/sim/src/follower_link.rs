//! The faulty link between a follower and the cluster.
//!
//! It acts as a load balancer that sends each connection to a random node, which can be partitioned
//! or behind. It stalls and cuts connections, so that followers often move between nodes.

use std::{io, pin::pin, sync::Arc, time::Duration};

use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, seq::IteratorRandom};
use rand_chacha::ChaCha8Rng;
use tidegate_client::{Client, ClientError};
use tidegate_net::platform::BoxFuture;
use tokio::{
    io::{DuplexStream, copy_bidirectional, duplex},
    time::{sleep, timeout},
};
use turmoil::net::TcpStream;

use crate::{
    network::{PORTS, client_over, endpoint, host},
    operator::SharedRoster,
};

const BUFFER_BYTES: usize = 1 << 16;
/// Maximum time for which a connection works before it stalls.
const UPTIME_MS_MAX: u64 = 8_000;
/// Maximum duration of a stall. The longest ones make the follower give up on the connection while
/// the node still considers it open.
const STALL_MS_MAX: u64 = 3_000;

/// Returns a client with the operator's credentials, whose connections use the link.
pub(crate) fn client(
    seed: u64,
    roster: &SharedRoster,
    request_timeout: Duration,
) -> Result<Client, ClientError> {
    let (random, roster) = (Mutex::new(ChaCha8Rng::seed_from_u64(seed)), Arc::clone(roster));
    let random = Arc::new(random);
    let connector = tower::service_fn(move |_: http::Uri| {
        let mut random = ChaCha8Rng::seed_from_u64(random.lock().random());
        let node = roster.lock().serving.iter().copied().choose(&mut random).unwrap_or(1);
        Box::pin(async move {
            let to_node = TcpStream::connect((host(node), PORTS.0)).await?;
            let (connection, to_follower) = duplex(BUFFER_BYTES);
            tokio::spawn(relay(to_follower, to_node, random));
            Ok(TokioIo::new(connection))
        }) as BoxFuture<io::Result<TokioIo<DuplexStream>>>
    });
    let address = format!("http://cluster:{}", PORTS.0);
    let endpoint = endpoint(&address)?;
    // Two channels, so that a failover can reach another node.
    let channel = |_| (address.clone(), endpoint.connect_with_connector_lazy(connector.clone()));
    client_over((0..2).map(channel).collect(), request_timeout)
}

async fn relay(mut to_follower: DuplexStream, mut to_node: TcpStream, mut random: ChaCha8Rng) {
    let mut copy = pin!(copy_bidirectional(&mut to_follower, &mut to_node));
    loop {
        let uptime = Duration::from_millis(random.random_range(0..UPTIME_MS_MAX));
        let is_closed = timeout(uptime, &mut copy).await.is_ok();
        if is_closed || random.random_bool(0.4) {
            return;
        }
        let stall = Duration::from_millis(random.random_range(0..STALL_MS_MAX));
        sleep(stall).await;
    }
}
