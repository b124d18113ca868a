//! Seeded network faults between regions: delay, loss, duplication, reordering and partitions.
//!
//! Faults apply to all peer traffic, both gossip and Raft, and only in development mode. A seed
//! determines the sequence of verdicts for each ordered pair of regions.

pub mod shaper;

use std::{collections::BTreeMap, num::NonZeroU64, time::Duration};

use parking_lot::Mutex;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
pub use tidegate_replica::RegionName as Region;
use tidegate_replica::RegionName;
use tokio::sync::watch;

use self::shaper::LinkEnds;

/// A distribution of one-way message delays.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Delay {
    /// A constant delay.
    Fixed(Duration),
    /// Uniformly distributed between two bounds.
    Uniform(Duration, Duration),
    /// Log-normally distributed.
    LogNormal {
        /// The median delay.
        median: Duration,
        /// Standard deviation of the natural logarithm: 0.1 is low jitter, 1 is very high.
        sigma: f64,
    },
}

/// The maximum delay. Log-normal samples are clamped to it.
pub const DELAY_MAX: Duration = Duration::from_mins(1);

impl Delay {
    /// Samples a delay.
    pub fn sample(self, rng: &mut ChaCha8Rng) -> Duration {
        match self {
            Self::Fixed(delay) => delay,
            Self::Uniform(low, high) if low < high => {
                low + high.saturating_sub(low).mul_f64(rng.random::<f64>())
            }
            Self::Uniform(low, _) => low,
            Self::LogNormal { median, sigma } => {
                let (a, b): (f64, f64) = (rng.random::<f64>().max(f64::MIN_POSITIVE), rng.random());
                let normal = (-2.0 * a.ln()).sqrt() * (core::f64::consts::TAU * b).cos();
                let seconds = median.as_secs_f64() * (sigma * normal).exp();
                Duration::from_secs_f64(seconds.clamp(0.0, DELAY_MAX.as_secs_f64()))
            }
        }
    }
}

/// The faults applied to messages from one region to another.
#[derive(Clone, Debug, PartialEq)]
pub struct Link {
    /// One-way delay.
    pub delay: Delay,
    /// Probability that a message is lost, 0 to 1.
    pub loss: f64,
    /// Probability that a message arrives twice, 0 to 1.
    pub duplication: f64,
    /// Probability that a message may be overtaken by later ones, 0 to 1.
    pub reordering: f64,
    /// Messages are buffered until the link is unfrozen.
    pub frozen: bool,
    /// Messages are lost until the link is healed.
    pub partitioned: bool,
    /// The bandwidth from each node to each other one, if it is limited.
    pub bits_per_second: Option<NonZeroU64>,
}

impl Default for Link {
    fn default() -> Self {
        Self {
            delay: Delay::Fixed(Duration::ZERO),
            loss: 0.0,
            duplication: 0.0,
            reordering: 0.0,
            frozen: false,
            partitioned: false,
            bits_per_second: None,
        }
    }
}

impl Link {
    /// Creates a link with a fixed delay and no other faults.
    pub fn delayed(delay: Duration) -> Self {
        Self { delay: Delay::Fixed(delay), ..Self::default() }
    }

    /// Checks that all probabilities and delays are in range.
    pub fn validate(&self) -> Result<(), LinkError> {
        for (name, value) in [
            ("loss", self.loss),
            ("duplication", self.duplication),
            ("reordering", self.reordering),
        ] {
            if !(0.0..=1.0).contains(&value) {
                return Err(LinkError::Probability { name, value });
            }
        }
        let longest = match self.delay {
            Delay::Fixed(delay) => delay,
            Delay::Uniform(low, high) if low <= high => high,
            Delay::Uniform(low, high) => return Err(LinkError::Range { low, high }),
            Delay::LogNormal { median, sigma } if (0.0..=4.0).contains(&sigma) => median,
            Delay::LogNormal { sigma, .. } => {
                return Err(LinkError::Probability { name: "sigma", value: sigma });
            }
        };
        if longest > DELAY_MAX { Err(LinkError::TooLong(longest)) } else { Ok(()) }
    }
}

/// An invalid [`Link`] parameter.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum LinkError {
    /// A parameter is out of range.
    #[error("`{name}` is out of range: {value}")]
    Probability {
        /// The parameter's name.
        name: &'static str,
        /// The rejected value.
        value: f64,
    },
    /// The bounds of a uniform delay are reversed.
    #[error("invalid uniform delay: lower bound {low:?} exceeds upper bound {high:?}")]
    Range {
        /// The lower bound.
        low: Duration,
        /// The upper bound.
        high: Duration,
    },
    /// A delay exceeds [`DELAY_MAX`].
    #[error("a delay of {0:?} is longer than the maximum of {DELAY_MAX:?}")]
    TooLong(Duration),
}

/// The outcome for one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkVerdict {
    /// The message is delivered.
    Deliver {
        /// The delay of each copy. A duplicated message has two.
        delays: Vec<Duration>,
        /// If true, the message does not overtake earlier ones.
        ordered: bool,
    },
    /// The message is lost.
    Lost,
    /// The message is buffered until the link changes.
    Held,
}

#[derive(Debug)]
struct State {
    links: BTreeMap<(RegionName, RegionName), Link>,
    rngs: BTreeMap<(RegionName, RegionName), ChaCha8Rng>,
    seed: u64,
}

/// The faults on all of a cluster's links. Each node applies them to the messages it sends.
#[derive(Debug)]
pub struct LinkModel {
    state: Mutex<State>,
    version: watch::Sender<u64>,
}

impl LinkModel {
    /// Creates a model without faults.
    pub fn new(seed: u64) -> Self {
        let state = State { links: BTreeMap::new(), rngs: BTreeMap::new(), seed };
        Self { state: Mutex::new(state), version: watch::Sender::new(0) }
    }

    /// Sets the faults from one region to another. Messages in flight are not affected.
    pub fn set(&self, from: RegionName, to: RegionName, link: Link) -> Result<(), LinkError> {
        link.validate()?;
        self.state.lock().links.insert((from, to), link);
        self.version.send_modify(|v| *v += 1);
        Ok(())
    }

    /// Removes all faults.
    pub fn clear(&self) {
        self.state.lock().links.clear();
        self.version.send_modify(|v| *v += 1);
    }

    /// Returns all configured links.
    pub fn links(&self) -> Vec<(RegionName, RegionName, Link)> {
        let state = self.state.lock();
        state.links.iter().map(|((f, t), l)| (f.clone(), t.clone(), l.clone())).collect()
    }

    /// Returns the faults in one direction, if there are any.
    pub fn faults(&self, ends: &LinkEnds) -> Option<Link> {
        let state = self.state.lock();
        if state.links.is_empty() {
            return None;
        }
        let link = state.links.get(&(ends.from.clone(), ends.to.clone()))?;
        (*link != Link::default()).then(|| link.clone())
    }

    /// Returns a receiver that is notified when a link changes, so buffered messages can be
    /// reevaluated.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    /// Decides the outcome for one message, using the region pair's own random sequence.
    pub fn verdict(&self, from: &RegionName, to: &RegionName) -> LinkVerdict {
        let mut state = self.state.lock();
        let pair = (from.clone(), to.clone());
        let Some(link) = state.links.get(&pair).cloned() else {
            return LinkVerdict::Deliver { delays: vec![Duration::ZERO], ordered: true };
        };
        if link.partitioned {
            return LinkVerdict::Lost;
        }
        if link.frozen {
            return LinkVerdict::Held;
        }
        let seed = state.seed ^ pair_hash(&pair);
        let rng = state.rngs.entry(pair).or_insert_with(|| ChaCha8Rng::seed_from_u64(seed));
        let lost = rng.random::<f64>() < link.loss;
        let duplicated = rng.random::<f64>() < link.duplication;
        let ordered = rng.random::<f64>() >= link.reordering;
        if lost {
            return LinkVerdict::Lost;
        }
        let copies = if duplicated { 2 } else { 1 };
        LinkVerdict::Deliver {
            delays: (0..copies).map(|_| link.delay.sample(rng)).collect(),
            ordered,
        }
    }
}

/// Hashes both names with FNV-1a, which is stable across builds and keeps seeds reproducible.
fn pair_hash((from, to): &(RegionName, RegionName)) -> u64 {
    let bytes = from.as_str().bytes().chain([0]).chain(to.as_str().bytes());
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests;
