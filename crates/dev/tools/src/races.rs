//! The race detector: finds the calls of a program that depend on a recent IAM write.
//!
//! Nodes evaluate each call on the views around earlier writes. The [`detector`] turns their
//! answers into pairs of a write and a call, and selects the write to hide in a test. The
//! [`report`] plans the tests and describes their results. Each run has its own [`workspace`].

pub(crate) mod detector;
pub(crate) mod report;
pub(crate) mod workspace;

use std::sync::Arc;

use parking_lot::Mutex;
use tidegate_node::history::{Direction, History};

use self::detector::{Detector, Hiding};

/// A history for a cluster's nodes, and the detector that observes it.
#[derive(Clone, Debug)]
pub(crate) struct Watch {
    pub(crate) history: Arc<History>,
    pub(crate) detector: Arc<Mutex<Detector>>,
}

impl Watch {
    pub(crate) fn new(direction: Direction, hiding: Option<Hiding>) -> Self {
        let detector = Arc::new(Mutex::new(Detector::new(direction, hiding)));
        let shared = Arc::clone(&detector);
        let observer = Box::new(move |comparison| shared.lock().observe(comparison));
        Self { history: Arc::new(History::new(direction, observer)), detector }
    }
}
