//! Both sides of a pull: requesting missing records, and serving them to peers.

use core::{ops::Range, time::Duration};

use rand::RngExt;

use super::{CaughtUp, Channel, Output, PullResponse, Replacement, Replica, merging::Incoming};
use crate::{
    Clock, Continuation, Frame, GroupId, Message, NodeId, Origin, Proof, Records,
    catch_up::{PULL_TIMEOUT, Page, PullRequest, PullStep, PullTimeout, RETRIES, Staged},
    message::{PAGE_BYTES, PAGE_BYTES_MIN, PAGES_PER_RESPONSE},
};

/// Node-local records use the urgent channel, so that they never wait behind a group's pages.
pub(super) fn channel_for(origin: Origin) -> Channel {
    if origin.group().is_some() { Channel::Bulk } else { Channel::Urgent }
}

impl Replica {
    /// Reports when a part of an unfinished message last arrived from each peer. A pull does not
    /// time out while its source is sending. Call it before each [`tick`](Self::tick).
    pub fn transferred(&mut self, transferred_at: impl Fn(NodeId) -> Option<Duration>) {
        self.pulls.record_transfers(transferred_at);
    }

    /// Reports when the first and the latest part of each peer's last large message on the bulk
    /// channel arrived. A page has all records of a write, so it can take minutes on a slow link.
    /// Only an authoritative source gets that much time. Call it after [`Self::transferred`].
    pub fn transferred_bulk(&mut self, transfer: impl Fn(NodeId) -> Option<Range<Duration>>) {
        let sources: Vec<(Origin, NodeId)> = self.pulls.sources().collect();
        for (origin, source) in sources {
            if origin.group().is_some()
                && self.is_authoritative(source, origin)
                && let Some(transfer) = transfer(source)
            {
                self.pulls.record_bulk_transfer(origin, &transfer);
            }
        }
    }

    /// Returns the groups that are being pulled from an authoritative source, each with the time at
    /// which its pull last advanced.
    pub fn advancing_groups(&self) -> impl Iterator<Item = (GroupId, Duration)> {
        let pulls = self.pulls.advancing();
        let pulls = pulls.filter(|(origin, source, _)| self.is_authoritative(*source, *origin));
        pulls.filter_map(|(origin, _, at)| Some((origin.group()?, at)))
    }

    /// Starts pulling `origin`, unless a pull is in progress.
    pub(super) fn pull(&mut self, now: Duration, origin: Origin, from: NodeId, retries: u32) {
        let after = self.merged.get(origin);
        if let Some(request) = self.pulls.begin(now, origin, from, after, retries) {
            self.counters.pulls += 1;
            self.send_pull_request(request);
        }
    }

    pub(super) fn send_pull_request(&mut self, request: PullRequest) {
        let PullRequest { to, origin, after, base, nonce } = request;
        let page_bytes = u32::try_from(self.pulls.page_bytes(to)).unwrap_or(u32::MAX);
        self.send(to, Channel::Urgent, Message::Pull { origin, after, base, nonce, page_bytes });
    }

    /// Handles a peer's clock, and pulls the origins in which it is ahead.
    pub(super) fn handle_peer_clock(&mut self, now: Duration, from: NodeId, merged: &Clock) {
        self.detect_lost_writes_in_clock(from, merged);
        if self.members.contains(from) {
            self.peers.entry(from).or_default().record_merged(merged);
        }
        let ahead = |(origin, sequence): &(Origin, u64)| {
            let sequence = self.end_of(*origin).min(*sequence);
            let lacks = !self.is_own(*origin) && sequence > self.merged.get(*origin);
            lacks
                && self.accepts(*origin, sequence)
                && !self.lacks_previous_generation(*origin, merged)
        };
        let ahead: Vec<(Origin, u64)> = merged.iter().filter(ahead).collect();
        self.take_over_stalled_pulls(now, from, &ahead);
        for (origin, sequence) in ahead {
            if self.trusts(from, origin) || self.should_pull_from_untrusted(from, origin, sequence)
            {
                self.pull(now, origin, from, RETRIES);
            }
        }
    }

    /// Retries timed-out pulls, switching to another source if the current one is unresponsive or
    /// out of retries.
    pub(super) fn retry_timed_out_pulls(&mut self, now: Duration) {
        for PullTimeout { origin, source, is_exhausted, retries } in self.pulls.timed_out(now) {
            self.pulls.shrink_pages();
            // Another source would have to send the staged pages again.
            let is_responsive = self.has_just_sent(now, source)
                || (self.pulls.has_pages(origin) && self.is_heard(source));
            if is_responsive && !is_exhausted {
                if let Some(request) = self.pulls.retry(now, origin) {
                    self.send_pull_request(request);
                }
                continue;
            }
            self.pulls.end(origin);
            if let Some(to) = self.another_source(now, origin, source) {
                self.counters.pulls_rerouted += 1;
                self.pull(now, origin, to, retries);
            }
        }
    }

    fn has_just_sent(&self, now: Duration, node: NodeId) -> bool {
        self.last_heard(node).is_some_and(|at| now < at + PULL_TIMEOUT)
    }

    /// Picks a random peer that is ahead, avoiding `failed` if possible. Prefers those that were
    /// heard most recently.
    pub(super) fn another_source(
        &mut self,
        now: Duration,
        origin: Origin,
        failed: NodeId,
    ) -> Option<NodeId> {
        let position = self.merged.get(origin);
        let ahead = self.peers.iter().filter(|(_, p)| p.merged(origin) > position);
        let mut sources: Vec<NodeId> = ahead.map(|(node, _)| *node).collect();
        sources.retain(|n| {
            self.failed_sources.get(&(origin, *n)).is_none_or(|at| now >= *at + PULL_TIMEOUT)
        });
        if sources.iter().any(|n| *n != failed) {
            sources.retain(|n| *n != failed);
        }
        if sources.iter().any(|n| self.has_just_sent(now, *n)) {
            sources.retain(|n| self.has_just_sent(now, *n));
        } else if sources.iter().any(|n| self.is_heard(*n)) {
            sources.retain(|n| self.is_heard(*n));
        }
        if sources.is_empty() {
            return None;
        }
        sources.get(self.rng.random_range(0..sources.len())).copied()
    }

    /// Starts a response of several pages, and sends the first.
    pub(super) fn handle_pull(
        &mut self,
        to: NodeId,
        request: PullRequest,
        page_bytes: u32,
        records: &dyn Records,
    ) {
        let PullRequest { origin, after, base, nonce, .. } = request;
        let replaces = base < records.floor(origin);
        let after = if replaces { 0 } else { after };
        let (response_id, published) = (self.next_id(), self.published.get(origin));
        let pages = PAGES_PER_RESPONSE;
        let page_bytes = usize::try_from(page_bytes).unwrap_or(PAGE_BYTES);
        let response = PullResponse {
            to,
            origin,
            nonce,
            response_id,
            base,
            after,
            published,
            pages,
            page_bytes: page_bytes.clamp(PAGE_BYTES_MIN, PAGE_BYTES),
            replaces,
        };
        self.send_next_page(response, records);
    }

    /// Sends the next page of a response.
    ///
    /// Sends nothing if the store is unreadable or behind, or if tombstones that the peer needs
    /// were collected in the meantime. The peer then retries.
    pub fn send_next_page(&mut self, response: PullResponse, records: &dyn Records) {
        let PullResponse { to, origin, nonce, response_id, base, after, pages, replaces, .. } =
            response;
        // The peer already has any tombstones up to the end of the previous page.
        if !replaces && base.max(after) < records.floor(origin) {
            return;
        }
        let page = records.range(origin, after, response.page_bytes);
        let upto = page.upto.max(after);
        let published = response.published.max(self.published.get(origin));
        // A page that ends early or makes no progress indicates a read failure. Never report it as
        // complete.
        let is_unreadable = if page.more { upto == after } else { upto < published };
        // Records ahead of the clock come from an unfinished local catch-up, or from node-local
        // writes that may not be durable. Only those from this node's Raft log are safe to send.
        let is_from_log = origin.group().is_some() && self.is_own(origin);
        let unfinished = !is_from_log && upto > self.merged.get(origin).max(after);
        if is_unreadable || unfinished {
            return;
        }
        let next = match page.more {
            false => Continuation::Done,
            true if pages == 1 => Continuation::OnRequest,
            true => Continuation::Follows,
        };
        let proof = match next {
            Continuation::Done => match records.proof(origin, upto) {
                Proof::NotRequired => None,
                Proof::Present(proof) => Some(proof),
                // Only voters can sign an ended generation, so waiting for a proof is pointless.
                Proof::Missing if self.end_of(origin) < u64::MAX => return self.decline(&response),
                Proof::Missing => return,
            },
            _ => None,
        };
        let frame = Frame { origin, after, upto, records: page.records, trace: None, proof };
        // Pages include records that are not durable yet, and may be lost here before the last page
        // is sent.
        let cut = published.max(page.end);
        let message = Message::PullReply { nonce, response_id, frame, cut, next, replaces };
        self.send(to, channel_for(origin), message);
        if next == Continuation::Follows {
            let rest = PullResponse { after: upto, published, pages: pages - 1, ..response };
            self.outputs.push_back(Output::ContinueResponse(rest));
        }
    }

    /// Ends a response before its cut, so that the peer switches to another source.
    fn decline(&mut self, response: &PullResponse) {
        let PullResponse { to, origin, nonce, response_id, after, .. } = *response;
        let frame =
            Frame { origin, after, upto: after, records: Vec::new(), trace: None, proof: None };
        let (cut, next) = (u64::MAX, Continuation::Done);
        self.send(
            to,
            Channel::Bulk,
            Message::PullReply { nonce, response_id, frame, cut, next, replaces: false },
        );
    }

    /// Handles one page of a pull.
    pub(super) fn handle_page(
        &mut self,
        now: Duration,
        from: NodeId,
        page: Page,
        records: &dyn Records,
    ) {
        let origin = page.frame.origin;
        self.detect_lost_writes_in_page(from, &page.frame);
        let is_blocked = self.is_own(origin) || self.stuck.contains(&origin);
        if is_blocked || !self.accepts(origin, page.frame.upto) {
            return;
        }
        match self.pulls.receive_page(now, from, page) {
            PullStep::Wait => {}
            PullStep::Request(request) => self.send_pull_request(request),
            // These pages are not verified yet, and a later frame would publish them.
            PullStep::Spill(..) if !self.is_authoritative(from, origin) => {
                self.pulls.end(origin);
            }
            PullStep::Spill(staged, request) => {
                self.spilled.extend(origin.group().map(|_| origin));
                self.merge(Incoming::new(from, origin, staged.records), records);
                if let Some(request) = request {
                    self.send_pull_request(request);
                }
            }
            PullStep::Done(staged, upto) => {
                self.caught_up(now, from, origin, staged, upto, records);
            }
        }
    }

    /// Handles a pull that has reached its source's cut.
    fn caught_up(
        &mut self,
        now: Duration,
        from: NodeId,
        origin: Origin,
        staged: Staged,
        upto: u64,
        records: &dyn Records,
    ) {
        // If pushes have caught up in the meantime, an older full state must not replace them.
        let advanced = upto > self.merged.get(origin) && self.accepts(origin, upto);
        if !advanced {
            self.continue_after_catch_up(now, from, origin, false, records);
        } else if !self.trusts(from, origin) {
            // Only a signed record proves that the incarnation exists.
            if !staged.records.is_empty() {
                let incoming = Incoming::new(from, origin, staged.records);
                self.merge(Incoming { is_relayed: true, ..incoming }, records);
            }
            if self.tracks(origin) {
                self.relayed.insert((origin, from), upto);
            }
        } else if let Some(proof) = staged.proof {
            let replaced = staged.replaces.map(|kept| Replacement { origin, kept });
            let (writes, spilled) = (staged.records, staged.spilled);
            let state = CaughtUp { from, origin, upto, writes, replaced, proof, spilled };
            self.outputs.push_back(Output::Check(state));
        } else {
            let incoming = Incoming::new(from, origin, staged.records);
            let upto = Some(upto);
            self.merge_catch_up(Incoming { upto, replaces: staged.replaces, ..incoming }, records);
            self.continue_after_catch_up(now, from, origin, true, records);
        }
    }

    /// Merges the end of a catch-up.
    pub(super) fn merge_catch_up(&mut self, incoming: Incoming, records: &dyn Records) {
        self.spilled.remove(&incoming.origin);
        self.counters.full_states += u64::from(incoming.replaces.is_some());
        self.merge(incoming, records);
    }

    /// Merges the frames that were buffered during a catch-up, and pulls anything still missing.
    pub(super) fn continue_after_catch_up(
        &mut self,
        now: Duration,
        from: NodeId,
        origin: Origin,
        advanced: bool,
        records: &dyn Records,
    ) {
        self.merge_buffered(origin, records);
        if self.reorder_buffer.has_gap(origin) {
            // A source that made no progress does not have the rest either.
            let next = if advanced { Some(from) } else { self.another_source(now, origin, from) };
            if let Some(to) = next.filter(|to| advanced || *to != from) {
                self.pull(now, origin, to, RETRIES);
            }
        }
    }
}
