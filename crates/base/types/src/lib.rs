//! The value types and encodings that all of Tidegate shares: account IDs, ARNs, timestamps,
//! timeouts, readable units, percent-encoding, and escaping for XML, terminals and shells.
//!
//! They have their own crate so that their users do not have to wait for the policy engine to
//! compile, and are not rebuilt when it changes.

mod account;
mod age_clock;
mod arn;
pub mod duration;
mod percent;
pub mod session_claims;
pub mod shell;
mod tenancy;
pub mod text;
mod time;
mod timeout;
pub mod units;
pub mod xml;

pub use account::{AccountId, AccountIdError};
pub use age_clock::AgeClock;
pub use arn::{Arn, ArnError, ArnRef, PARTITIONS, path_and_name};
pub use duration::HumanDuration;
pub use percent::{URI_RESERVED, has_valid_escapes, percent_decode};
pub use tenancy::{Tenancy, TenantPart};
pub use time::{UnixMillis, parse_date};
pub use timeout::{Timeout, TimeoutFactor, TimeoutFactorError};
