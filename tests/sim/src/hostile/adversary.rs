//! The adversary's state, random source and connections.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use futures::future::{LocalBoxFuture, join_all};
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tidegate_authn::NodeKey;
use tidegate_proto::peer::v1::Announcement;
use tidegate_replica::{Clock, Message, Origin};
use tidegate_store::NodeStore;

use super::{
    Baseline, RESPONSE_TIMEOUT,
    link::PAUSE,
    route::{LinkSender, PeerClient, Route},
    server,
};
use crate::{
    BoxError,
    counts::Counts,
    network::{EPOCH, elapsed},
    world::Impostor,
};

/// Everything the adversary knows.
#[derive(Debug)]
pub(super) struct AdversaryState {
    pub(super) baseline: Baseline,
    pub(super) key: Arc<NodeKey>,
    pub(super) random: ChaCha8Rng,
    /// The join of all observed clocks.
    pub(super) clock: Clock,
    /// Genuine messages to replay.
    pub(super) captured: Vec<Message>,
    /// Genuine full states with their proofs, to tamper with.
    pub(super) states: BTreeMap<Origin, tidegate_replica::Frame>,
    /// The latest signed parts of the other nodes' announcements.
    pub(super) announced: Announcement,
    /// The latest link to each node.
    pub(super) links: BTreeMap<u64, LinkSender>,
    /// The nodes that have echoed a heartbeat, and so did not ignore the adversary's link.
    pub(super) heard_by: BTreeSet<u64>,
    /// The nonce of the latest probe that any node has sent.
    pub(super) probe_nonce: u64,
    /// Forged replies waiting to be sent, by node.
    pub(super) queued_replies: BTreeMap<u64, Vec<Message>>,
    /// ID of the operator's quarantine.
    pub(super) quarantine: String,
    /// Sequence number of the adversary's own writes.
    pub(super) sequence: u64,
    /// If set, the adversary replies to every pull but never sends a final page.
    pub(super) stalls: bool,
    pub(super) counts: Counts,
    pub(super) breaches: BTreeSet<String>,
}

/// Returns the wall-clock time in milliseconds since the Unix epoch.
pub(super) fn now() -> u64 {
    u64::try_from((EPOCH + elapsed()).as_millis()).unwrap_or(u64::MAX)
}

impl AdversaryState {
    pub(super) fn pick<T: Clone + Default>(&mut self, choices: &[T]) -> T {
        choices.get(self.random.random_range(0..choices.len().max(1))).cloned().unwrap_or_default()
    }

    /// Returns the valid value half of the time, and otherwise an off-by-one or extreme value.
    pub(super) fn near(&mut self, valid: u64) -> u64 {
        self.pick(&[valid, valid, valid, valid, valid.saturating_add(1), 0, u64::MAX / 2, u64::MAX])
    }

    pub(super) fn node(&mut self) -> u64 {
        self.pick(&[1, 2, 3, 4, 5, self.baseline.compromised, 0, 99, u64::MAX])
    }

    pub(super) fn group(&mut self) -> u32 {
        self.pick(&[0, 0, 1, 1, 2, 3, u32::MAX])
    }

    pub(super) fn noise(&mut self) -> Bytes {
        (0..self.pick(&[0, 1, 8, 32, 64, 300])).map(|_| self.random.random::<u8>()).collect()
    }
}

/// An attacker that impersonates a compromised node.
#[derive(Clone, Debug)]
pub(crate) struct Adversary(pub(super) Arc<Mutex<AdversaryState>>);

impl Impostor for Adversary {
    fn run(&self) -> LocalBoxFuture<'static, ()> {
        Box::pin(self.clone().impersonate())
    }
}

impl Adversary {
    /// Reads the signing key and the clock from the compromised node's store.
    pub(super) fn new(baseline: &Baseline, store: &NodeStore, seed: u64) -> Result<Self, BoxError> {
        let key = NodeKey::from_seed(&store.metadata("signing")?.unwrap_or_default())?;
        key.mark_registered();
        Ok(Self(Arc::new(Mutex::new(AdversaryState {
            baseline: baseline.clone(),
            key: Arc::new(key),
            random: ChaCha8Rng::seed_from_u64(seed),
            clock: store.clock()?,
            captured: Vec::new(),
            states: BTreeMap::new(),
            announced: Announcement::default(),
            links: BTreeMap::new(),
            heard_by: BTreeSet::new(),
            probe_nonce: 1,
            queued_replies: BTreeMap::new(),
            quarantine: "unknown".to_owned(),
            sequence: 0,
            stalls: seed.is_multiple_of(3),
            counts: Counts::default(),
            breaches: BTreeSet::new(),
        }))))
    }

    pub(super) fn set_quarantine_id(&self, quarantine: String) {
        self.0.lock().quarantine = quarantine;
    }

    /// Returns the counts of sent messages, and the breaches: messages a node wrongly accepted.
    pub(super) fn report(&self) -> (Counts, BTreeSet<String>) {
        let state = self.0.lock();
        let mut breaches = state.breaches.clone();
        for node in state.baseline.honest() {
            if !state.heard_by.contains(&node) {
                breaches.insert(format!("n{node} was not tested: it ignored every hostile link"));
            }
        }
        (state.counts.clone(), breaches)
    }

    /// Returns the open link to a node, if there is one.
    pub(super) fn link_to(&self, node: u64) -> Option<LinkSender> {
        self.0.lock().links.get(&node).filter(|link| !link.is_closed()).cloned()
    }

    /// Attacks all other nodes indefinitely.
    async fn impersonate(self) {
        let honest = self.0.lock().baseline.honest();
        let links = honest.iter().map(async |node| {
            loop {
                self.dial(*node).await;
                tokio::time::sleep(PAUSE).await;
            }
        });
        let calls = honest.iter().map(async |node| {
            loop {
                let is_direct = self.0.lock().random.random_bool(0.5);
                let route = match self.link_to(*node) {
                    Some(link) if !is_direct => Route::Link(link),
                    _ => Route::direct(*node),
                };
                let client = PeerClient::new(route);
                for _ in 0..8 {
                    join_all((0..3).map(|_| {
                        tokio::time::timeout(RESPONSE_TIMEOUT, self.call(*node, client.clone()))
                    }))
                    .await;
                    tokio::time::sleep(PAUSE).await;
                }
            }
        });
        let serve = async {
            let result = server::serve(self.clone()).await;
            self.0.lock().breaches.insert(format!("the adversary's server stopped: {result:?}"));
        };
        let _never: (Vec<()>, Vec<()>, ()) =
            futures::join!(join_all(links), join_all(calls), serve);
    }
}
