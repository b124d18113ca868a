//! Builds the audit event of a request.

pub(crate) mod facts;
mod fields;
mod record;

pub use self::record::{AuditRecord, Members};
