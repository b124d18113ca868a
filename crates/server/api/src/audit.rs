//! Builds the audit event of a request.

pub(crate) mod facts;
mod fields;
mod messages;
mod record;

pub(crate) use self::record::StepTemplate;
pub use self::{
    messages::has_members,
    record::{AuditRecord, Members},
};
