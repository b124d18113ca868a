//! The driver's input queues. Node-local records have their own, with priority.

use tidegate_replica::{Frame, Turn, Turns, Weight};
use tokio::sync::mpsc;

use super::Input;

/// The receiving ends of the driver's input queues.
#[derive(Debug)]
pub(crate) struct Queues {
    pub(crate) urgent: mpsc::Receiver<Input>,
    pub(crate) rest: mpsc::Receiver<Input>,
    /// Whose turn it is.
    pub(crate) turns: Turns,
}

impl Queues {
    /// The next input of this turn, where there is one already.
    pub(crate) fn next(&mut self) -> Option<Input> {
        let turn = self.turns.next(!self.urgent.is_empty(), !self.rest.is_empty());
        let (queue, urgent) = match turn {
            Turn::Urgent => (&mut self.urgent, true),
            Turn::Rest => (&mut self.rest, false),
            Turn::Ends => return None,
        };
        let input = queue.try_recv().ok()?;
        self.turns.took(urgent, input.weight());
        Some(input)
    }

    /// Waits for an input, the first of a turn; `None`: there will be no more.
    pub(crate) async fn wait(&mut self) -> Option<Input> {
        if let Some(input) = self.next() {
            return Some(input);
        }
        let (urgent, input) = tokio::select! {
            biased;
            input = self.urgent.recv() => (true, input?),
            input = self.rest.recv() => (false, input?),
        };
        self.turns.took(urgent, input.weight());
        Some(input)
    }
}

impl Input {
    /// How much it brings to a turn.
    fn weight(&self) -> Weight {
        let mut weight = Weight::default();
        match self {
            Self::Said { message, .. } => weight += message.weight(),
            Self::Received { message, .. } => weight.bytes += message.len(),
            Self::Appended { frame, .. } | Self::HandedOver(frame) => weight += frame.weight(),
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
    /// The stretches that this node has appended, as they were told.
    pub(crate) fn appended(&mut self) -> Vec<(u64, u64)> {
        let told = core::iter::from_fn(|| self.urgent.try_recv().ok());
        told.filter_map(|input| match input {
            Input::Appended { frame, .. } => Some((frame.after, frame.upto)),
            _ => None,
        })
        .collect()
    }
}
