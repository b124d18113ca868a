//! The state that the front ends share.

use std::sync::Arc;

use tidegate_api::Api;

/// The state of one node's front ends.
#[derive(Debug)]
pub struct Frontend {
    pub(crate) api: Arc<Api>,
}

impl Frontend {
    /// Creates front ends that send their requests through the pipeline of `api`.
    pub fn new(api: Arc<Api>) -> Self {
        Self { api }
    }
}
