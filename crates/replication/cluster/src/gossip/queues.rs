//! The driver's input queues. Node-local records have their own, with priority.

use tidegate_replica::{BatchScheduler, Frame, SchedulerStep, Weight};
use tokio::sync::mpsc;

use super::GossipInput;

/// The receiving ends of the driver's input queues.
#[derive(Debug)]
pub(crate) struct Queues {
    pub(crate) urgent: mpsc::Receiver<GossipInput>,
    pub(crate) normal: mpsc::Receiver<GossipInput>,
    /// Schedules between the two queues.
    pub(crate) turns: BatchScheduler,
}

impl Queues {
    /// Returns the next input of this turn without waiting.
    pub(crate) fn next(&mut self) -> Option<GossipInput> {
        let turn = self.turns.next(!self.urgent.is_empty(), !self.normal.is_empty());
        let (queue, urgent) = match turn {
            SchedulerStep::Urgent => (&mut self.urgent, true),
            SchedulerStep::Normal => (&mut self.normal, false),
            SchedulerStep::Flush => return None,
        };
        let input = queue.try_recv().ok()?;
        self.turns.record_input(urgent, input.weight());
        Some(input)
    }

    /// Waits for the first input of a turn. Returns `None` once the queues are closed.
    pub(crate) async fn recv(&mut self) -> Option<GossipInput> {
        if let Some(input) = self.next() {
            return Some(input);
        }
        let (urgent, input) = tokio::select! {
            biased;
            input = self.urgent.recv() => (true, input?),
            input = self.normal.recv() => (false, input?),
        };
        self.turns.record_input(urgent, input.weight());
        Some(input)
    }
}

impl GossipInput {
    /// Returns how much of a turn's budget the input uses.
    fn weight(&self) -> Weight {
        let mut weight = Weight::default();
        match self {
            Self::Verified { message, .. } => weight += message.weight(),
            Self::Appended { frame, .. } | Self::Transferred(frame) => weight += frame.weight(),
            Self::Committed { frames, .. } => {
                frames.iter().map(Frame::weight).for_each(|frame| weight += frame);
            }
            _ => {}
        }
        weight
    }
}

#[cfg(test)]
impl Queues {
    /// Drains the priority queue and returns the sequence ranges that this node appended.
    pub(crate) fn drain_appended(&mut self) -> Vec<(u64, u64)> {
        let inputs = core::iter::from_fn(|| self.urgent.try_recv().ok());
        inputs
            .filter_map(|input| match input {
                GossipInput::Appended { frame, .. } => Some((frame.after, frame.upto)),
                _ => None,
            })
            .collect()
    }
}
