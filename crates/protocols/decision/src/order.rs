//! Buffers a stream's responses so that they can be sent in request order.

use std::collections::{BTreeMap, BTreeSet};

/// The requests whose responses have not been sent, by sequence number.
///
/// Invariant: the response to the oldest pending request is never in `held_back`.
#[derive(Debug)]
pub struct ResponseOrder<T> {
    next: u64,
    pending: BTreeSet<u64>,
    held_back: BTreeMap<u64, T>,
}

impl<T> Default for ResponseOrder<T> {
    fn default() -> Self {
        Self { next: 0, pending: BTreeSet::new(), held_back: BTreeMap::new() }
    }
}

impl<T> ResponseOrder<T> {
    /// Returns the number of responses that have not been sent.
    pub fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Returns the sequence number for a request that has to wait.
    pub fn begin(&mut self) -> u64 {
        self.next += 1;
        self.pending.insert(self.next);
        self.next
    }

    /// Takes the response to a request that did not wait, and returns it if it can be sent now.
    pub fn complete_now(&mut self, response: T, in_order: bool) -> Option<T> {
        if !in_order || self.pending.is_empty() {
            return Some(response);
        }
        let sequence = self.begin();
        self.held_back.insert(sequence, response);
        None
    }

    /// Takes the response to a request that waited, and returns all that can be sent now.
    pub fn complete(&mut self, sequence: u64, response: T, in_order: bool) -> Vec<T> {
        if in_order && self.pending.first() != Some(&sequence) {
            self.held_back.insert(sequence, response);
            return Vec::new();
        }
        self.pending.remove(&sequence);
        let mut sent = vec![response];
        while let Some(first) = self.pending.first().copied()
            && let Some(next) = self.held_back.remove(&first)
        {
            self.pending.remove(&first);
            sent.push(next);
        }
        sent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_ordered_response_waits_for_earlier_ones() {
        let mut order = ResponseOrder::default();
        assert_eq!(order.complete_now("free", true), Some("free"), "no earlier request is pending");
        let [slow, slower] = [order.begin(), order.begin()];
        assert_eq!(order.complete_now("passes", false), Some("passes"));
        assert_eq!(order.complete_now("third", true), None);
        let last = order.begin();
        assert!(order.complete(last, "fourth", true).is_empty());
        assert_eq!(order.pending(), 4);
        assert_eq!(order.complete(slower, "second", false), ["second"]);
        assert_eq!(order.complete(slow, "first", true), ["first", "third", "fourth"]);
        assert_eq!(order.pending(), 0);
    }
}
