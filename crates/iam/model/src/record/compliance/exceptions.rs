//! Exceptions, which exempt one user from one control for a limited time.

use super::controls::Control;
use crate::record::{
    resource::{Resource, ResourceBody},
    sign_in::DAY_MILLIS,
};

/// Maximum number of exceptions per account. Ended ones are evicted to make room.
pub const EXCEPTIONS_MAX: usize = 500;
/// Maximum duration of an exception.
pub const EXCEPTION_DAYS_MAX: u64 = 366;
/// Maximum length of the reason for an exception.
pub const EXCEPTION_REASON_CHARS_MAX: usize = 500;
/// Time for which an ended exception stays visible: an annual assessment's period, with a margin.
pub const EXCEPTION_RETENTION_DAYS: u64 = 400;

messages! {
    /// The body of a `ResourceKind::ControlException`. Times are in milliseconds since the Unix
    /// epoch.
    Exception {
        /// Unique ID (`ex-...`).
        id: String = (string, tag = "1");
        /// The number of a [`Control`].
        control: u32 = (uint32, tag = "2");
        /// Unique ID of the exempt user, or `ROOT_ENTITY`.
        entity: String = (string, tag = "3");
        /// ARN of the exempt user at the time of approval.
        subject: String = (string, tag = "4");
        reason: String = (string, tag = "5");
        /// ARN of the caller who created the exception, or empty if the cluster itself did.
        approver: String = (string, tag = "6");
        created: u64 = (uint64, tag = "7");
        expires: u64 = (uint64, tag = "8");
        /// Set if the exception was deleted before it expired.
        revoked: Option<ExceptionRevocation> = (message, optional, tag = "9");
    }

    /// The early end of an [`Exception`].
    ExceptionRevocation {
        /// Time of the revocation, in milliseconds since the Unix epoch.
        time: u64 = (uint64, tag = "1");
        /// ARN of the caller.
        by: String = (string, tag = "2");
    }
}

impl Exception {
    /// Returns the control, or `None` if this build does not know the encoded number.
    pub fn control(&self) -> Option<Control> {
        Control::from_number(self.control)
    }

    /// Returns `true` if the exception has neither expired nor been revoked.
    pub fn is_active(&self, now_ms: u64) -> bool {
        self.revoked.is_none() && now_ms < self.expires
    }

    /// Returns the time at which the exception ends or has ended.
    pub fn end(&self) -> u64 {
        self.revoked.as_ref().map_or(self.expires, |revoked| revoked.time)
    }

    /// Returns `true` until [`EXCEPTION_RETENTION_DAYS`] after the end of the exception.
    pub fn is_retained(&self, now_ms: u64) -> bool {
        now_ms < self.end().saturating_add(EXCEPTION_RETENTION_DAYS * DAY_MILLIS)
    }

    pub(crate) fn resource_name(&self) -> String {
        name_prefix(self.control, &self.entity) + &self.id
    }

    pub(crate) fn of(resource: &Resource) -> Option<&Self> {
        match &resource.body {
            Some(ResourceBody::ControlException(exception)) => Some(exception),
            _ => None,
        }
    }
}

impl From<Exception> for Resource {
    fn from(exception: Exception) -> Self {
        let name = exception.resource_name();
        let body = Some(ResourceBody::ControlException(Box::new(exception)));
        Self { name, body, ..Self::default() }
    }
}

/// Returns the prefix of the resource names of an entity's exceptions to a control.
pub(crate) fn name_prefix(control: u32, entity_id: &str) -> String {
    format!("{control}/{}/", entity_id.to_ascii_lowercase())
}
