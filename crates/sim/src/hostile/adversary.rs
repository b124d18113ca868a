//! The adversary's knowledge, its dice, and its connections.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::{
    StreamExt as _,
    future::{LocalBoxFuture, join_all},
    stream,
};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tidegate_authn::NodeKey;
use tidegate_net::platform::BoxFuture;
use tidegate_proto::peer::v1::{
    GossipRequest, Hello, Lane, RememberRequest, gossip_request::Frame,
    peer_service_client::PeerServiceClient,
};
use tidegate_replica::{Clock, Message, Origin};
use tidegate_store::NodeStore;
use tonic::transport::{Channel, Endpoint};
use turmoil::net::TcpStream;

use super::{Before, answers};
use crate::{
    Failure,
    counts::Counts,
    network::{EPOCH, PORTS, elapsed, host},
    world::Impostor,
};

/// It rests this long between two messages to one node.
const PAUSE: Duration = Duration::from_millis(60);
/// It waits this long for an answer.
pub(super) const PATIENCE: Duration = Duration::from_millis(700);

pub(super) type Door = PeerServiceClient<Channel>;

/// All that the adversary knows.
#[derive(Debug)]
pub(super) struct Mind {
    pub(super) before: Before,
    pub(super) key: Arc<NodeKey>,
    pub(super) random: ChaCha8Rng,
    /// The join of the clocks that it has seen.
    pub(super) clock: Clock,
    /// Genuine messages, to replay.
    pub(super) heard: Vec<Message>,
    /// Genuine whole states with their proofs, to tamper with.
    pub(super) states: BTreeMap<Origin, tidegate_replica::Frame>,
    pub(super) marks: RememberRequest,
    /// Its lies to the questions of each node, still to be sent.
    pub(super) owed: BTreeMap<u64, Vec<Message>>,
    /// The id of the operator's quarantine.
    pub(super) quarantine: String,
    /// Numbers its own writes.
    pub(super) sequence: u64,
    /// In this run it answers every question and never comes to an end.
    pub(super) stalls: bool,
    pub(super) counts: Counts,
    pub(super) breaches: BTreeSet<String>,
}

/// The wall clock, in milliseconds since the Unix epoch.
pub(super) fn now() -> u64 {
    u64::try_from((EPOCH + elapsed()).as_millis()).unwrap_or(u64::MAX)
}

impl Mind {
    pub(super) fn pick<T: Clone + Default>(&mut self, among: &[T]) -> T {
        among.get(self.random.random_range(0..among.len().max(1))).cloned().unwrap_or_default()
    }

    /// Mostly the number that would fit, else an extreme one.
    pub(super) fn near(&mut self, fits: u64) -> u64 {
        self.pick(&[fits, fits, fits, fits, fits.saturating_add(1), 0, u64::MAX / 2, u64::MAX])
    }

    pub(super) fn node(&mut self) -> u64 {
        self.pick(&[1, 2, 3, 4, 5, self.before.taken, 0, 99, u64::MAX])
    }

    pub(super) fn group(&mut self) -> u32 {
        self.pick(&[0, 0, 1, 1, 2, 3, u32::MAX])
    }

    pub(super) fn noise(&mut self) -> Bytes {
        (0..self.pick(&[0, 1, 8, 32, 64, 300])).map(|_| self.random.random::<u8>()).collect()
    }
}

/// Runs in the place of a node.
#[derive(Clone, Debug)]
pub(crate) struct Adversary(pub(super) Arc<Mutex<Mind>>);

fn door(node: u64) -> Door {
    let connector = tower::service_fn(move |_: http::Uri| {
        Box::pin(async move { TcpStream::connect((host(node), PORTS.1)).await.map(TokioIo::new) })
            as BoxFuture<io::Result<TokioIo<TcpStream>>>
    });
    let endpoint = Endpoint::from_static("http://peer").connect_timeout(PATIENCE);
    PeerServiceClient::new(endpoint.connect_with_connector_lazy(connector))
}

impl Impostor for Adversary {
    fn run(&self) -> LocalBoxFuture<'static, ()> {
        Box::pin(self.clone().impersonate())
    }
}

impl Adversary {
    /// Reads the signing key and the clock from the taken node's store.
    pub(super) fn new(before: &Before, store: &NodeStore, seed: u64) -> Result<Self, Failure> {
        let key = NodeKey::from_seed(&store.fact("signing")?.unwrap_or_default())?;
        key.is_known_now();
        Ok(Self(Arc::new(Mutex::new(Mind {
            before: before.clone(),
            key: Arc::new(key),
            random: ChaCha8Rng::seed_from_u64(seed),
            clock: store.clock()?,
            heard: Vec::new(),
            states: BTreeMap::new(),
            marks: RememberRequest::default(),
            owed: BTreeMap::new(),
            quarantine: "unknown".to_owned(),
            sequence: 0,
            stalls: seed.is_multiple_of(3),
            counts: Counts::default(),
            breaches: BTreeSet::new(),
        }))))
    }

    pub(super) fn hears_of(&self, quarantine: String) {
        self.0.lock().quarantine = quarantine;
    }

    /// Gives what it has sent, and what a node took that it had to refuse.
    pub(super) fn report(&self) -> (Counts, BTreeSet<String>) {
        let mind = self.0.lock();
        (mind.counts.clone(), mind.breaches.clone())
    }

    /// Gossips for some seconds, or until the node ends the stream.
    async fn gossip_to(&self, node: u64) {
        let (me, lane) = {
            let mut mind = self.0.lock();
            (mind.before.taken, mind.pick(&[Lane::Urgent, Lane::Bulk]))
        };
        let hello =
            Hello { cluster: "sim".to_owned(), node: me, lane: lane.into(), ..Hello::default() };
        let lies = stream::repeat(self.clone()).take(80).then(move |this| async move {
            tokio::time::sleep(PAUSE).await;
            stream::iter(this.0.lock().gossip(node)).map(Frame::Message)
        });
        let frames = stream::iter([Frame::Hello(hello)]).chain(lies.flatten());
        if let Ok(answers) =
            door(node).gossip(frames.map(|frame| GossipRequest { frame: Some(frame) })).await
        {
            let _ended = answers.into_inner().message().await;
        }
    }

    /// Attacks every other node, for ever.
    async fn impersonate(self) {
        let honest = self.0.lock().before.honest();
        let gossip = honest.iter().map(async |node| {
            loop {
                let _ended = tokio::time::timeout(90 * PAUSE, self.gossip_to(*node)).await;
                tokio::time::sleep(PAUSE).await;
            }
        });
        let calls =
            honest.iter().map(async |node| {
                loop {
                    let door = door(*node);
                    for _ in 0..8 {
                        join_all((0..3).map(|_| {
                            tokio::time::timeout(PATIENCE, self.call(*node, door.clone()))
                        }))
                        .await;
                        tokio::time::sleep(PAUSE).await;
                    }
                }
            });
        let serve = async {
            let ended = answers::serve(self.clone()).await;
            self.0.lock().breaches.insert(format!("the adversary does not answer: {ended:?}"));
        };
        let _never: (Vec<()>, Vec<()>, ()) =
            futures::join!(join_all(gossip), join_all(calls), serve);
    }
}
