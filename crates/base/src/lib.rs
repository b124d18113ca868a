//! The value types that all of Tidegate shares: account IDs, ARNs, timestamps and readable units.
//!
//! They have their own crate so that their users do not have to wait for the policy engine to
//! compile, and are not rebuilt when it changes.

mod account;
mod arn;
mod percent;
mod time;
pub mod units;

pub use account::{AccountId, AccountIdError};
pub use arn::{Arn, ArnError, PARTITIONS, path_and_name};
pub use percent::percent_decode;
pub use time::{UnixMillis, parse_date};
