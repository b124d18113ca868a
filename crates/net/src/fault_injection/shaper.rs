//! Applies the link model to one direction of one stream to a peer.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use tidegate_replica::RegionName;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until},
};

use crate::fault_injection::{LinkModel, LinkVerdict};

/// Maximum messages queued in one shaper. Further messages are dropped, as on a congested link, and
/// recovered by anti-entropy repair.
const QUEUED_MAX: usize = 65_536;

/// The two ends of a link.
#[derive(Clone, Debug)]
pub struct LinkEnds {
    /// The sending region.
    pub from: RegionName,
    /// The receiving region.
    pub to: RegionName,
}

impl LinkEnds {
    /// Returns the opposite direction.
    #[must_use]
    pub fn reversed(&self) -> Self {
        Self { from: self.to.clone(), to: self.from.clone() }
    }
}

#[derive(Debug)]
struct Shaper<T> {
    model: Arc<LinkModel>,
    ends: LinkEnds,
    /// The messages in flight, by due time and sequence number.
    delayed: BTreeMap<(Instant, u64), T>,
    frozen: VecDeque<T>,
    sequence: u64,
    last_due: Option<Instant>,
}

impl<T: Clone> Shaper<T> {
    fn accept(&mut self, message: T) {
        if self.delayed.len() + self.frozen.len() >= QUEUED_MAX {
            tracing::warn!(
                to = %self.ends.to,
                "link queue is full ({QUEUED_MAX} messages); dropped a message"
            );
            return;
        }
        match self.model.verdict(&self.ends.from, &self.ends.to) {
            LinkVerdict::Lost => {}
            LinkVerdict::Held => self.frozen.push_back(message),
            LinkVerdict::Deliver { delays: after, ordered } => {
                for delay in after {
                    self.schedule(message.clone(), delay, ordered);
                }
            }
        }
    }

    fn schedule(&mut self, message: T, delay: Duration, ordered: bool) {
        let mut due = Instant::now() + delay;
        if ordered {
            due = self.last_due.map_or(due, |last| last.max(due));
            self.last_due = Some(due);
        }
        self.sequence += 1;
        self.delayed.insert((due, self.sequence), message);
    }

    fn retry_frozen(&mut self) {
        for message in core::mem::take(&mut self.frozen) {
            self.accept(message);
        }
    }

    fn pop_due(&mut self, now: Instant) -> Option<T> {
        let first = self.delayed.first_entry()?;
        (first.key().0 <= now).then(|| first.remove())
    }
}

/// Passes messages from `input` to `output`, applying the link's faults, until `input` closes.
pub async fn shape<T: Clone>(
    model: Arc<LinkModel>,
    ends: LinkEnds,
    mut input: mpsc::Receiver<T>,
    mut output: impl FnMut(T),
) {
    let mut changes = model.changes();
    let mut shaper = Shaper {
        model,
        ends,
        delayed: BTreeMap::new(),
        frozen: VecDeque::new(),
        sequence: 0,
        last_due: None,
    };
    loop {
        while let Some(message) = shaper.pop_due(Instant::now()) {
            output(message);
        }
        let next = shaper.delayed.keys().next().map(|(due, _)| *due);
        let wake = async {
            match next {
                Some(due) => sleep_until(due).await,
                None => core::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            message = input.recv() => match message {
                Some(message) => shaper.accept(message),
                None => return,
            },
            changed = changes.changed() => {
                if changed.is_err() { return; }
                shaper.retry_frozen();
            }
            () = wake => {}
        }
    }
}

/// Sleeps for as long as the link's bandwidth needs to carry `bytes`.
pub async fn delay_bytes(model: &LinkModel, ends: &LinkEnds, bytes: usize) {
    if let Some(rate) = model.faults(ends).and_then(|link| link.bits_per_second) {
        let micros = (bytes as u64).saturating_mul(8_000_000) / rate;
        tokio::time::sleep(Duration::from_micros(micros)).await;
    }
}

/// Sleeps for the delay of one unary RPC message. Returns `false` if the message is lost.
pub async fn delay_unary(model: &LinkModel, ends: &LinkEnds) -> bool {
    let mut changes = model.changes();
    loop {
        match model.verdict(&ends.from, &ends.to) {
            LinkVerdict::Lost => return false,
            LinkVerdict::Deliver { delays: after, .. } => {
                let delay = after.first().copied().unwrap_or_default();
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                return true;
            }
            LinkVerdict::Held => {
                if changes.changed().await.is_err() {
                    return false;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::fault_injection::Link;

    fn ends() -> LinkEnds {
        LinkEnds { from: RegionName::new("a").unwrap(), to: RegionName::new("b").unwrap() }
    }

    #[tokio::test(start_paused = true)]
    async fn delayed_link_preserves_order() {
        let model = Arc::new(LinkModel::new(1));
        model.set(ends().from, ends().to, Link::delayed(Duration::from_millis(80))).unwrap();
        let (input, rx) = mpsc::channel(8);
        let (tx, mut output) = mpsc::unbounded_channel();
        tokio::spawn(shape(model, ends(), rx, move |message| tx.send(message).unwrap()));
        let start = Instant::now();
        for n in 0..3u8 {
            input.send(Bytes::from(vec![n])).await.unwrap();
        }
        for n in 0..3u8 {
            assert_eq!(output.recv().await.unwrap()[0], n);
        }
        assert_eq!(start.elapsed().as_millis(), 80);
    }

    #[tokio::test(start_paused = true)]
    async fn frozen_link_buffers_and_partitioned_link_drops() {
        let model = Arc::new(LinkModel::new(1));
        model.set(ends().from, ends().to, Link { frozen: true, ..Link::default() }).unwrap();
        let (input, rx) = mpsc::channel(8);
        let (tx, mut output) = mpsc::unbounded_channel();
        tokio::spawn(shape(Arc::clone(&model), ends(), rx, move |message| {
            tx.send(message).unwrap();
        }));
        input.send(Bytes::from_static(b"held")).await.unwrap();
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert!(output.try_recv().is_err());
        model.set(ends().from, ends().to, Link::default()).unwrap();
        assert_eq!(output.recv().await.unwrap(), "held");
        model.set(ends().from, ends().to, Link { partitioned: true, ..Link::default() }).unwrap();
        tokio::task::yield_now().await;
        input.send(Bytes::from_static(b"lost")).await.unwrap();
        tokio::time::sleep(Duration::from_secs(5)).await;
        model.clear();
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert!(output.try_recv().is_err());
    }
}
