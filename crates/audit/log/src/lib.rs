//! Writes, replicates, searches and exports the audit log.
//!
//! Every node signs its own events into blocks and pulls the blocks of all other nodes. The log is
//! a set of signed blocks, so it needs no consensus, and a compromised node cannot alter another
//! node's events. See `docs/adr/0018-sign-audit-logs-per-node.md`.
//!
//! | module | role |
//! |--|--|
//! | `record` | records an event for each request |
//! | `backlog` | bounds the events in memory and enforces quotas |
//! | `outbox` | persists critical events until they have been written to the log |
//! | [`writer`], `blocks` | sign events into blocks; expire old ones |
//! | `sequence`, `integrity` | detect a file that is old or damaged |
//! | `capacity`, `pressure` | enforce the size limit |
//! | `shares`, `share_alarms` | divide that limit among the accounts |
//! | `unrecorded` | counts the requests beyond a budget |
//! | [`backup`] | exports blocks to a backup and imports them |
//! | [`pull`], `progress` | replicate blocks between nodes |
//! | [`search`] | authorizes and runs queries |
//! | [`coverage`] | explains what a query may have missed |
//! | [`sinks`] | exports to directories, S3, syslog and webhooks |
//!
//! # Invariants
//!
//! - An event for a change or issued credentials is durable before the response is sent, unless
//!   the disk fails, in which case an alarm is raised.
//! - A node never reuses a sequence number. Dropped events leave a gap and raise an alarm.
//! - A block is deleted before it expires only if a voter with the full log has stored it.
//! - A peer's block is stored only after it has passed peer authorization.

pub mod administrator;
mod backlog;
pub mod backup;
mod blocks;
mod capacity;
pub mod coverage;
mod integrity;
mod log;
pub mod organization;
mod outbox;
mod pressure;
mod progress;
pub mod pull;
mod record;
mod retention;
pub mod search;
mod sequence;
mod share_alarms;
mod shares;
pub mod sinks;
mod unrecorded;
pub mod writer;

pub use backlog::{DAY_MILLIS, Payer};
pub use log::{AuditLog, OpenError};
pub use record::{Reservation, over_budget};
pub use shares::{Allowance, Purpose};
