//! Handles peer messages, and verifies the final state of a catch-up against its signature.

use std::{collections::BTreeMap, time::Duration};

use tidegate_replica::{Answer, CaughtUp, Clock, Message, NodeId, Record};
use tidegate_store::{Batch, Change, StoreError};

use super::Driver;
use crate::signing::{Vouched, vouched_state};

impl Driver {
    pub(super) fn hear(&mut self, now: Duration, from: NodeId, message: Message) {
        let records = matches!(message, Message::Push { .. } | Message::PullReply { .. });
        // What can't be kept is not begun: the sender offers it again, and the view says how old it is. What nodes write is small, and
        // there is a reserve for it.
        if records && !message.is_urgent() && self.store.engine().is_nearly_full() {
            tracing::debug!(%from, "records were set aside: the disk is nearly full");
            return;
        }
        let records = Vouched { store: &self.store, attestation: &self.attestation };
        self.replica.receive(now, from, message, &records);
    }

    /// Keeps the rest of an answer until its turn. A peer that has asked anew looks at no earlier answer.
    pub(super) fn answer_later(&mut self, answer: Answer) {
        self.answers.retain(|a| (a.to, a.origin) != (answer.to, answer.origin));
        self.answers.push_back(answer);
    }

    /// Sends one page.
    pub(super) fn answer_on(&mut self) {
        if let Some(answer) = self.answers.pop_front() {
            let records = Vouched { store: &self.store, attestation: &self.attestation };
            self.replica.answer_on(answer, &records);
        }
    }

    /// Drops the tombstones that bury nothing here. The hash of a state does not show them, so they may
    /// be made up. They count as collected: a peer that needs one gets a whole state.
    fn drop_unproven(&self, state: &mut CaughtUp, changes: &[Change]) -> Result<(), StoreError> {
        let is_live =
            |old: &Record| old.value.is_some() && old.dot.origin.group() == state.origin.group();
        let unproven = changes
            .iter()
            .filter(|c| c.new.value.is_none() && !c.old.as_ref().is_some_and(is_live));
        let unproven: BTreeMap<_, _> = unproven.map(|c| (&c.new.key, c.new.dot.sequence)).collect();
        let Some(last) = unproven.values().max() else { return Ok(()) };
        state.writes.retain(|record| !unproven.contains_key(&record.key));
        let mut batch = Batch::default();
        self.store.raise_floor(state.origin, *last, &mut batch)?;
        match self.store.engine().apply(&batch) {
            Err(StoreError::Full { .. }) => Ok(()),
            applied => applied,
        }
    }

    /// Holds the end of a catch-up against what vouches for it. All that the machine has merged must be stored.
    pub(super) fn check(&mut self, mut state: CaughtUp) -> Result<(), StoreError> {
        let now = self.platform.monotonic();
        // The machine takes nothing of a state that pushes have overtaken.
        let mut genuine = state.upto <= self.replica.merged_clock().get(state.origin);
        if !genuine {
            let clock = Clock::from_iter([(state.origin, state.upto)]);
            let (_batch, changes) =
                self.store.merge(&state.writes, &clock, state.replaced.as_ref())?;
            let group = state.origin.group().unwrap_or_default();
            let leads_to = self.digests.after(group, &changes);
            genuine = vouched_state(&state.proof).is_some_and(|vouched| vouched[..] == leads_to);
            if genuine && !self.replica.is_first_hand(state.from, state.origin) {
                self.drop_unproven(&mut state, &changes)?;
            } else if !genuine && !state.spilled && self.examine(group) {
                // No records lead from a damaged state to a signed one, so the source is not to blame. A voter
                // could sign any state, and is believed: denials must go on to arrive. Anybody else is not.
                if !self.views.load().directory.votes(state.from.0, group) {
                    self.replica.unchecked(now, &state);
                    return Ok(());
                }
                genuine = true;
            }
        }
        let records = Vouched { store: &self.store, attestation: &self.attestation };
        self.replica.checked(now, state, genuine, &records);
        Ok(())
    }
}
