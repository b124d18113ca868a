//! Catch-up by pulling. Each origin has at most one pull, whose pages are staged until the sender's
//! cut is reached, so that a partial state is never published.
//!
//! A page is complete for `(after, upto]` only together with all later pages up to the cut, because
//! it omits keys that were overwritten later. Nothing is published, and the clock does not advance,
//! before the last page. On a timeout, the missing page is requested again. Switching sources
//! restarts the pull, because the new source may not have the omitted writes.
//!
//! A pull times out only if its source stops sending. A page may wait behind other messages, so
//! their arrival counts as progress too. The progress that is reported has limits, because a node
//! keeps serving a group for as long as its pull advances.

use core::{ops::Range, time::Duration};
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::{
    Continuation, Frame, NodeId, Origin, Record,
    message::{PAGE_BYTES, PAGE_BYTES_MIN, PAGES_PER_RESPONSE},
};

/// The time without progress after which a request is retried: over two round trips on Earth.
pub(crate) const PULL_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest wait for a page of a group, however much else arrives: the request may be lost.
const GROUP_WAIT_MAX: Duration = Duration::from_secs(30);
/// The same for a node-local log, whose pages do not wait behind those of groups.
const LOCAL_WAIT_MAX: Duration = Duration::from_secs(5);
/// A message that takes this long to arrive may be a page with a large write, which cannot shrink.
const LONG_TRANSFER: Duration = Duration::from_secs(15);
/// The longest wait for such a page: the largest write at 0.1 Mbit/s.
const LONG_TRANSFER_WAIT_MAX: Duration = Duration::from_mins(20);
/// Retries per source before the pull restarts with another.
pub(crate) const RETRIES: u32 = 2;
/// The retry count doubles with each restart up to this limit, so that a slow link eventually
/// succeeds.
const RETRIES_MAX: u32 = 16;
/// How many pulls from one source and position are reported as progress. More are needed only if
/// they keep ending without a result, for example because they fail verification.
const ATTEMPTS_MAX: u32 = 3;
/// Maximum out-of-order pages per pull: twice the pages of one response.
const EARLY_MAX: usize = 2 * PAGES_PER_RESPONSE;
/// Maximum concurrent pulls of groups, so that repair does not starve new changes. Node-local logs
/// have a separate limit of the same size.
const PULLS_MAX: usize = 16;
/// Maximum staged bytes across all pulls. Beyond it, records spill to the store unpublished.
const STAGED_MAX: usize = 256 << 20;

/// A request for pages from a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PullRequest {
    pub(crate) to: NodeId,
    pub(crate) origin: Origin,
    pub(crate) after: u64,
    pub(crate) base: u64,
    pub(crate) nonce: u64,
}

/// One page of a response.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) nonce: u64,
    pub(crate) response_id: u64,
    pub(crate) frame: Frame,
    pub(crate) cut: u64,
    pub(crate) next: Continuation,
    pub(crate) replaces: bool,
}

/// A pull whose source has timed out.
#[derive(Debug, PartialEq)]
pub(crate) struct PullTimeout {
    pub(crate) origin: Origin,
    pub(crate) source: NodeId,
    /// True if the retries are used up.
    pub(crate) is_exhausted: bool,
    /// The number of retries for the next source.
    pub(crate) retries: u32,
}

/// The action to take after receiving a page.
#[derive(Debug, PartialEq)]
pub(crate) enum PullStep {
    /// Nothing: the page was unexpected, or more are coming.
    Wait,
    /// Request more pages.
    Request(PullRequest),
    /// Too much is staged: store these records without advancing the clock.
    Spill(Staged, Option<PullRequest>),
    /// The cut is reached: store these records, then advance the clock to the position.
    Done(Staged, u64),
}

/// The staged records of a pull.
#[derive(Debug, PartialEq)]
pub(crate) struct Staged {
    pub(crate) records: Vec<Record>,
    /// Set at the end of a full state transfer. The origin's records are deleted except for
    /// `records` and these keys, which were spilled earlier.
    pub(crate) replaces: Option<BTreeSet<Bytes>>,
    /// The proof of the final state, if this is the end and the source sent one.
    pub(crate) proof: Option<Bytes>,
    /// True if earlier records of this pull were spilled to the store.
    pub(crate) spilled: bool,
}

#[derive(Debug)]
struct Pull {
    from: NodeId,
    /// The position at which the pull started.
    after: u64,
    /// Identifies the latest request. Pages for earlier ones come from an older state.
    nonce: u64,
    /// The response whose pages are accepted. A duplicated request gets two responses, from
    /// different states.
    response_id: Option<u64>,
    /// When the last request was sent, or the last page arrived.
    last_activity: Duration,
    /// When the pull started, or last staged a page. A retry does not change it.
    staged_at: Duration,
    /// When a page, or something that the next one may wait behind, last arrived.
    advanced_at: Option<Duration>,
    /// The maximum number of consecutive retries.
    retries: u32,
    /// The number of consecutive retries so far.
    retried: u32,
    /// Where the next page must begin.
    next: u64,
    /// Tombstones collected up to here are not needed. This is the pull's start position, or the
    /// cut at which a full state transfer began.
    base: u64,
    staged: Vec<Record>,
    /// The highest cut of any page. The staged records are complete only once it is reached.
    cut: u64,
    /// Out-of-order pages, by start position.
    early: BTreeMap<u64, Page>,
    bytes: usize,
    /// During a full state transfer, the keys spilled so far. Old records are deleted only at the
    /// end, so an abandoned pull or a restart loses nothing.
    written: Option<BTreeSet<Bytes>>,
    /// The nonce of the request that started a full state transfer.
    replaced_by: Option<u64>,
    /// The proof of the state at the end of the last page.
    proof: Option<Bytes>,
    /// True if records were spilled to the store.
    spilled: bool,
}

impl Pull {
    fn deadline(&self, origin: Origin) -> Duration {
        let wait_max = if origin.group().is_some() { GROUP_WAIT_MAX } else { LOCAL_WAIT_MAX };
        let progress = self.last_activity.max(self.advanced_at.unwrap_or_default());
        (progress + PULL_TIMEOUT).min(self.last_activity + wait_max)
    }

    fn next_request(&mut self, origin: Origin, nonce: u64) -> PullRequest {
        self.nonce = nonce;
        self.response_id = None;
        self.early.clear();
        let base = self.base.max(self.next);
        PullRequest { to: self.from, origin, after: self.next, base, nonce }
    }

    /// Stages the next in-order page.
    fn stage(&mut self, page: Page) -> Continuation {
        self.next = page.frame.upto;
        self.cut = self.cut.max(page.cut);
        self.bytes += page.frame.size();
        self.proof = page.frame.proof;
        self.staged.extend(page.frame.records);
        page.next
    }

    /// Takes the staged records, to be stored before the pull ends.
    fn spill(&mut self) -> Staged {
        self.bytes = 0;
        let records = core::mem::take(&mut self.staged);
        if let Some(written) = &mut self.written {
            written.extend(records.iter().map(|r| r.key.clone()));
        }
        Staged {
            records,
            replaces: None,
            proof: None,
            spilled: core::mem::replace(&mut self.spilled, true),
        }
    }

    fn finish(&mut self) -> Staged {
        let replaces = self.written.take();
        Staged { replaces, proof: self.proof.take(), ..self.spill() }
    }
}

/// The pulls in progress.
#[derive(Debug)]
pub(crate) struct Pulls {
    active: BTreeMap<Origin, Pull>,
    /// The number of pulls that advanced and have ended, by origin, source and start position.
    attempts: BTreeMap<(Origin, NodeId, u64), u32>,
    nonce: u64,
    /// The page size, which the pulls from one source divide among them.
    page_bytes: usize,
}

impl Pulls {
    /// Nonces start at `nonce`, which must be far from any that an earlier run of this node used.
    pub(crate) fn new(nonce: u64) -> Self {
        Self { active: BTreeMap::new(), attempts: BTreeMap::new(), nonce, page_bytes: PAGE_BYTES }
    }

    /// Starts pulling the writes of `origin` after `after`, unless it is already being pulled or
    /// the limit is reached.
    pub(crate) fn begin(
        &mut self,
        now: Duration,
        origin: Origin,
        from: NodeId,
        after: u64,
        retries: u32,
    ) -> Option<PullRequest> {
        let is_same_kind = |other: &&Origin| other.group().is_some() == origin.group().is_some();
        let count = self.active.keys().filter(is_same_kind).count();
        if self.active.contains_key(&origin) || count >= PULLS_MAX {
            return None;
        }
        Some(self.start(now, origin, from, after, retries))
    }

    /// Starts a pull that replaces the current one. The limit is per source, so other sources
    /// cannot exhaust it.
    pub(crate) fn take_over(
        &mut self,
        now: Duration,
        origin: Origin,
        from: NodeId,
        after: u64,
    ) -> Option<PullRequest> {
        let count = self.active.values().filter(|pull| pull.from == from).count();
        (count < PULLS_MAX).then(|| self.start(now, origin, from, after, RETRIES))
    }

    fn start(
        &mut self,
        now: Duration,
        origin: Origin,
        from: NodeId,
        after: u64,
        retries: u32,
    ) -> PullRequest {
        self.end(origin);
        let mut pull = Pull {
            from,
            after,
            nonce: 0,
            response_id: None,
            last_activity: now,
            staged_at: now,
            advanced_at: None,
            retries,
            retried: 0,
            next: after,
            base: after,
            staged: Vec::new(),
            cut: 0,
            early: BTreeMap::new(),
            bytes: 0,
            written: None,
            replaced_by: None,
            proof: None,
            spilled: false,
        };
        self.nonce += 1;
        let request = pull.next_request(origin, self.nonce);
        self.active.insert(origin, pull);
        request
    }

    /// Handles a page. Ignores unsolicited and duplicate pages, and buffers out-of-order ones.
    pub(crate) fn receive_page(&mut self, now: Duration, from: NodeId, page: Page) -> PullStep {
        let staged_bytes: usize = self.active.values().map(|p| p.bytes).sum();
        let origin = page.frame.origin;
        self.record_page(now, from, origin);
        self.nonce += 1;
        let is_expected = |p: &&mut Pull| {
            p.from == from
                && p.nonce == page.nonce
                && p.response_id.is_none_or(|a| a == page.response_id)
        };
        let Some(pull) = self.active.get_mut(&origin).filter(is_expected) else {
            return PullStep::Wait;
        };
        if page.replaces && pull.replaced_by != Some(page.nonce) {
            if page.cut <= pull.base {
                return PullStep::Wait;
            }
            // Discard earlier pages too, because tombstones in their range have since been
            // collected.
            (pull.bytes, pull.next, pull.base, pull.cut) = (0, 0, page.cut, 0);
            pull.staged.clear();
            pull.written = Some(BTreeSet::new());
            pull.replaced_by = Some(page.nonce);
        }
        if page.frame.after < pull.next || page.frame.upto < page.frame.after {
            return PullStep::Wait;
        }
        (pull.last_activity, pull.retried) = (now, 0);
        pull.response_id = Some(page.response_id);
        if page.next != Continuation::Follows {
            self.page_bytes = PAGE_BYTES.min(2 * self.page_bytes);
        }
        pull.early.insert(page.frame.after, page);
        if pull.early.len() > EARLY_MAX {
            pull.early.pop_last();
        }
        let mut step = PullStep::Wait;
        while let Some(page) = pull.early.remove(&pull.next) {
            if page.frame.upto > pull.next {
                pull.staged_at = now;
            }
            match pull.stage(page) {
                // The source has lost its store since its first page.
                Continuation::Done if pull.next < pull.cut => {
                    self.end(origin);
                    return PullStep::Wait;
                }
                Continuation::Done => {
                    let (staged, upto) = (pull.finish(), pull.next);
                    self.end(origin);
                    return PullStep::Done(staged, upto);
                }
                Continuation::OnRequest => {
                    step = PullStep::Request(pull.next_request(origin, self.nonce));
                }
                Continuation::Follows => {}
            }
        }
        if staged_bytes.max(pull.bytes) > STAGED_MAX {
            let request = if let PullStep::Request(request) = step { Some(request) } else { None };
            return PullStep::Spill(pull.spill(), request);
        }
        step
    }

    /// Counts a page as progress of every pull that shares its source and its channel.
    fn record_page(&mut self, now: Duration, from: NodeId, origin: Origin) {
        for (other, pull) in &mut self.active {
            if pull.from == from && other.group().is_some() == origin.group().is_some() {
                pull.advanced_at = Some(now);
            }
        }
    }

    /// Counts a part of a message as progress of every pull from its sender.
    pub(crate) fn record_transfers(&mut self, transferred_at: impl Fn(NodeId) -> Option<Duration>) {
        for pull in self.active.values_mut() {
            let at = transferred_at(pull.from).filter(|at| *at > pull.last_activity);
            pull.advanced_at = pull.advanced_at.max(at);
        }
    }

    /// Keeps the pull of `origin` from timing out during a long transfer from its source.
    /// `transfer` has the arrival times of the message's first part and its latest one.
    pub(crate) fn record_bulk_transfer(&mut self, origin: Origin, transfer: &Range<Duration>) {
        if let Some(pull) = self.active.get_mut(&origin)
            && transfer.end >= transfer.start + LONG_TRANSFER
            && transfer.end <= pull.staged_at + LONG_TRANSFER_WAIT_MAX
        {
            pull.last_activity = pull.last_activity.max(transfer.end);
        }
    }

    /// Returns the origin and the source of each pull.
    pub(crate) fn sources(&self) -> impl Iterator<Item = (Origin, NodeId)> {
        self.active.iter().map(|(origin, pull)| (*origin, pull.from))
    }

    /// Returns the origin and the source of each pull that has advanced, and when it last did.
    /// Other traffic counts for at most [`GROUP_WAIT_MAX`] after the pull's own last page.
    pub(crate) fn advancing(&self) -> impl Iterator<Item = (Origin, NodeId, Duration)> {
        self.active.iter().filter_map(|(origin, pull)| {
            let at = pull.advanced_at?.min(pull.staged_at + GROUP_WAIT_MAX);
            let attempts = self.attempts.get(&(*origin, pull.from, pull.after));
            attempts.is_none_or(|count| *count < ATTEMPTS_MAX).then_some((*origin, pull.from, at))
        })
    }

    /// Forgets the ended pulls for whose origin and start position `keep` returns false.
    pub(crate) fn retain_attempts(&mut self, keep: impl Fn(Origin, u64) -> bool) {
        self.attempts.retain(|(origin, _, after), _| keep(*origin, *after));
    }

    /// Returns the page size to request from `source`. Many pulls together then ask for little
    /// more than one, which keeps the source's queue from overflowing.
    pub(crate) fn page_bytes(&self, source: NodeId) -> usize {
        let count = self.active.values().filter(|pull| pull.from == source).count();
        PAGE_BYTES_MIN.max(self.page_bytes / count.max(1))
    }

    /// Halves the page size. Each complete response doubles it again.
    pub(crate) fn shrink_pages(&mut self) {
        self.page_bytes = PAGE_BYTES_MIN.max(self.page_bytes / 2);
    }

    /// Returns true if the pull of `origin` has received records.
    pub(crate) fn has_pages(&self, origin: Origin) -> bool {
        self.active.get(&origin).is_some_and(|pull| pull.spilled || !pull.staged.is_empty())
    }

    /// Returns the pulls that have timed out.
    pub(crate) fn timed_out(&self, now: Duration) -> Vec<PullTimeout> {
        let timed_out = self.active.iter().filter(|(origin, p)| now >= p.deadline(**origin));
        let to_timeout = |(origin, pull): (&Origin, &Pull)| PullTimeout {
            origin: *origin,
            source: pull.from,
            is_exhausted: pull.retried >= pull.retries,
            retries: RETRIES_MAX.min(2 * pull.retries),
        };
        timed_out.map(to_timeout).collect()
    }

    /// Returns true if any pull awaits a response.
    pub(crate) fn any_active(&self) -> bool {
        !self.active.is_empty()
    }

    /// Returns a new request for the missing page.
    pub(crate) fn retry(&mut self, now: Duration, origin: Origin) -> Option<PullRequest> {
        let pull = self.active.get_mut(&origin)?;
        pull.last_activity = now;
        pull.retried += 1;
        self.nonce += 1;
        Some(pull.next_request(origin, self.nonce))
    }

    /// Abandons the pulls of origins for which `keep` returns false.
    pub(crate) fn retain(&mut self, keep: impl Fn(&Origin) -> bool) {
        self.active.retain(|origin, _| keep(origin));
    }

    /// Returns the node from which `origin` is being pulled.
    pub(crate) fn source(&self, origin: Origin) -> Option<NodeId> {
        self.active.get(&origin).map(|pull| pull.from)
    }

    /// Ends a pull and discards any records that are still staged.
    pub(crate) fn end(&mut self, origin: Origin) {
        if let Some(pull) = self.active.remove(&origin)
            && pull.advanced_at.is_some()
        {
            let count = self.attempts.entry((origin, pull.from, pull.after)).or_default();
            *count = count.saturating_add(1);
        }
    }
}

#[cfg(test)]
mod tests;
