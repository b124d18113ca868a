//! The decision API's requests, responses and errors, free of I/O.
//!
//! Nodes and followers both validate and convert with this crate, so a request has the same result
//! wherever it is decided.

mod message;
mod order;
mod request;
mod status;
mod time;

pub use message::{
    failed_decision, missing_request, policy_decision, to_request, to_requests, to_wire_decision,
    to_wire_decision_or_error, to_wire_error,
};
pub use order::ResponseOrder;
pub use request::{AuthorizationRequest, INLINE_STEPS, check_batch_size};
pub use status::{status_message, to_mismatch_status, to_status};
pub use time::{duration, parse_duration, parse_timestamp, timestamp};
