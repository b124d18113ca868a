//! Describes a live account in the terms of [`tidegate_policy_analysis`].
//!
//! The API, the console, access reviews and the evidence report all take the input of an escalation
//! search from [`search_input`], so they cannot disagree about an account.

mod administrators;
mod details;
mod input;

pub use administrators::Administrators;
pub use details::{TooLarge, trust_policy};
pub use input::search_input;
