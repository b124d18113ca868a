//! Describes a live account in the terms of [`tidegate_policy_analysis`].
//!
//! The API, the console, access reviews and the evidence report all take their model of an account
//! from [`snapshot_account`], so they cannot disagree about it.

mod administrators;
mod details;
mod input;

pub use administrators::Administrators;
pub use details::{Selection, TooLarge};
pub use input::{snapshot_account, snapshot_principals};
