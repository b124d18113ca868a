//! TODO

pub mod backlog;
pub mod log;
pub mod pull;
pub mod search;
pub mod sinks;
pub mod writer;
