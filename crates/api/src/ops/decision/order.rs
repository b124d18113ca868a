//! Answers in the order of their questions, where that was asked for.

use std::collections::{BTreeMap, BTreeSet};

/// The questions of a stream that have not been answered yet, by their place in it.
///
/// Invariant: the answer to the first of them is not held back.
#[derive(Debug)]
pub(super) struct Order<T> {
    next: u64,
    unanswered: BTreeSet<u64>,
    held_back: BTreeMap<u64, T>,
}

impl<T> Default for Order<T> {
    fn default() -> Self {
        Self { next: 0, unanswered: BTreeSet::new(), held_back: BTreeMap::new() }
    }
}

impl<T> Order<T> {
    /// How many questions have not been answered yet.
    pub(super) fn unanswered(&self) -> usize {
        self.unanswered.len()
    }

    /// The place of a question that has to wait.
    pub(super) fn asked(&mut self) -> u64 {
        self.next += 1;
        self.unanswered.insert(self.next);
        self.next
    }

    /// The answer to a question that did not have to wait: gives it back if it may be sent now.
    pub(super) fn at_once(&mut self, answer: T, in_order: bool) -> Option<T> {
        if !in_order || self.unanswered.is_empty() {
            return Some(answer);
        }
        let place = self.asked();
        self.held_back.insert(place, answer);
        None
    }

    /// The answer to a question that had to wait: gives what may be sent now.
    pub(super) fn answered(&mut self, place: u64, answer: T, in_order: bool) -> Vec<T> {
        if in_order && self.unanswered.first() != Some(&place) {
            self.held_back.insert(place, answer);
            return Vec::new();
        }
        self.unanswered.remove(&place);
        let mut sent = vec![answer];
        while let Some(first) = self.unanswered.first().copied()
            && let Some(next) = self.held_back.remove(&first)
        {
            self.unanswered.remove(&first);
            sent.push(next);
        }
        sent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_in_order_waits_for_all_before_it_and_others_for_none() {
        let mut order = Order::default();
        assert_eq!(order.at_once("free", true), Some("free"), "nothing is before it");
        let [slow, slower] = [order.asked(), order.asked()];
        assert_eq!(order.at_once("passes", false), Some("passes"));
        assert_eq!(order.at_once("third", true), None);
        let last = order.asked();
        assert!(order.answered(last, "fourth", true).is_empty());
        assert_eq!(order.unanswered(), 4);
        assert_eq!(order.answered(slower, "second", false), ["second"]);
        assert_eq!(order.answered(slow, "first", true), ["first", "third", "fourth"]);
        assert_eq!(order.unanswered(), 0);
    }
}
