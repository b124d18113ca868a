//! Network model: latency, loss, duplication and partitions.

use std::{collections::BTreeMap, time::Duration};

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use tidegate_replica::NodeId;

/// Background conditions that apply to all links.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct NetworkConditions {
    /// Probability that a message is lost.
    pub loss: f64,
    /// Probability that a message is duplicated.
    pub duplication: f64,
    /// Maximum extra delay per message, which can cause reordering.
    pub jitter_max: Duration,
}

impl NetworkConditions {
    /// No loss, no duplication and minimal jitter.
    pub const IDEAL: Self =
        Self { loss: 0.0, duplication: 0.0, jitter_max: Duration::from_micros(200) };
}

/// A directed link, `(from, to)`.
pub(crate) type Link = (NodeId, NodeId);

/// The outcome of sending a message.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Delivery {
    Lost,
    /// The message waits until the link is released.
    Buffered,
    /// The delay of the message and of its duplicate, if any.
    Arrives(Duration, Option<Duration>),
}

#[derive(Debug)]
pub(crate) struct Net {
    /// One-way latency between regions, by region index.
    latency: Vec<Vec<Duration>>,
    pub(crate) conditions: NetworkConditions,
    /// Number of active faults that close each link.
    closed: BTreeMap<Link, u32>,
    held: BTreeMap<Link, u32>,
    slow: BTreeMap<Link, Duration>,
    /// Latest scheduled arrival on each link.
    last_arrival: BTreeMap<Link, Duration>,
    pub(crate) lost: u64,
    pub(crate) duplicated: u64,
    pub(crate) reordered: u64,
}

fn adjust_refcount(links: &mut BTreeMap<Link, u32>, link: Link, increment: bool) {
    let n = links.entry(link).or_default();
    *n = if increment { *n + 1 } else { n.saturating_sub(1) };
    if *n == 0 {
        links.remove(&link);
    }
}

impl Net {
    pub(crate) fn new(latency: Vec<Vec<Duration>>, conditions: NetworkConditions) -> Self {
        Self {
            latency,
            conditions,
            closed: BTreeMap::new(),
            held: BTreeMap::new(),
            slow: BTreeMap::new(),
            last_arrival: BTreeMap::new(),
            lost: 0,
            duplicated: 0,
            reordered: 0,
        }
    }

    /// Starts or ends a fault that closes a link.
    pub(crate) fn set_closed(&mut self, link: Link, closed: bool) {
        adjust_refcount(&mut self.closed, link, closed);
    }

    /// Starts or ends a fault that buffers a link's traffic.
    pub(crate) fn set_held(&mut self, link: Link, held: bool) {
        adjust_refcount(&mut self.held, link, held);
    }

    /// Sets or clears extra latency on a link.
    pub(crate) fn slow(&mut self, link: Link, delay: Option<Duration>) {
        match delay {
            Some(delay) => drop(self.slow.insert(link, delay)),
            None => drop(self.slow.remove(&link)),
        }
    }

    pub(crate) fn is_open(&self, link: Link) -> bool {
        !self.closed.contains_key(&link)
    }

    /// Returns `true` if any link to or from `node` is closed.
    pub(crate) fn is_partitioned(&self, node: NodeId) -> bool {
        self.closed.keys().any(|(a, b)| *a == node || *b == node)
    }

    /// Returns `true` if the links in both directions are open and not buffering.
    pub(crate) fn can_communicate(&self, a: NodeId, b: NodeId) -> bool {
        let free = |link| self.is_open(link) && !self.held.contains_key(&link);
        a == b || free((a, b)) && free((b, a))
    }

    /// Decides the outcome of a message between nodes in the given regions.
    pub(crate) fn send(
        &mut self,
        now: Duration,
        link: Link,
        regions: (usize, usize),
        random: &mut ChaCha8Rng,
    ) -> Delivery {
        if !self.is_open(link) {
            return Delivery::Lost;
        }
        let NetworkConditions { loss, duplication, jitter_max } = self.conditions;
        if loss > 0.0 && random.random_bool(loss) {
            self.lost += 1;
            return Delivery::Lost;
        }
        if self.held.contains_key(&link) {
            return Delivery::Buffered;
        }
        let slow = self.slow.get(&link).copied().unwrap_or_default();
        let jitter_nanos = u64::try_from(jitter_max.as_nanos()).unwrap_or(u64::MAX).max(1);
        let mut sample_delay = || {
            let jitter = Duration::from_nanos(random.random_range(0..jitter_nanos));
            self.latency.get(regions.0).and_then(|r| r.get(regions.1)).copied().unwrap_or_default()
                + slow
                + jitter
        };
        let first = sample_delay();
        let is_duplicated = duplication > 0.0 && random.random_bool(duplication);
        let second = is_duplicated
            .then(|| Duration::from_nanos(random.random_range(0..jitter_nanos)) + first);
        self.duplicated += u64::from(is_duplicated);
        let last = self.last_arrival.entry(link).or_default();
        self.reordered += u64::from(now + first < *last);
        *last = (now + first).max(*last);
        Delivery::Arrives(first, second)
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn link_reopens_after_all_faults_end() {
        let mut net = Net::new(vec![vec![Duration::from_millis(1)]], NetworkConditions::IDEAL);
        let link = (NodeId(1), NodeId(2));
        let mut random = ChaCha8Rng::seed_from_u64(1);
        net.set_closed(link, true);
        net.set_closed(link, true);
        net.set_closed(link, false);
        let now = Duration::ZERO;
        assert_eq!(net.send(now, link, (0, 0), &mut random), Delivery::Lost);
        assert!(net.is_open((NodeId(2), NodeId(1))), "links are directed");
        net.set_closed(link, false);
        assert!(matches!(net.send(now, link, (0, 0), &mut random), Delivery::Arrives(_, None)));
        net.set_held(link, true);
        assert_eq!(net.send(now, link, (0, 0), &mut random), Delivery::Buffered);
        assert!(!net.can_communicate(NodeId(2), NodeId(1)));
    }
}
