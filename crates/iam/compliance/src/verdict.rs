//! The result of checking one requirement.

use tidegate_proto::compliance::v1::{FindingIdentity, FindingStatus};

use crate::facts::User;

/// A status with its explanation.
#[derive(Debug, Default)]
pub(crate) struct Verdict {
    pub(crate) status: FindingStatus,
    pub(crate) summary: String,
    pub(crate) remediation: &'static str,
    pub(crate) setting: String,
    pub(crate) since: Option<u64>,
    pub(crate) identities: Vec<FindingIdentity>,
}

impl Verdict {
    fn new(status: FindingStatus, summary: impl Into<String>, remediation: &'static str) -> Self {
        Self { status, summary: summary.into(), remediation, ..Self::default() }
    }

    pub(crate) fn pass(summary: impl Into<String>) -> Self {
        Self::new(FindingStatus::Pass, summary, "")
    }

    pub(crate) fn fail(summary: impl Into<String>, remediation: &'static str) -> Self {
        Self::new(FindingStatus::Fail, summary, remediation)
    }

    pub(crate) fn unknown(summary: impl Into<String>, remediation: &'static str) -> Self {
        Self::new(FindingStatus::Unknown, summary, remediation)
    }

    pub(crate) fn out_of_scope(summary: impl Into<String>) -> Self {
        Self::new(FindingStatus::OutOfScope, summary, "")
    }

    pub(crate) fn with_setting(self, setting: impl Into<String>, since: Option<u64>) -> Self {
        Self { setting: setting.into(), since, ..self }
    }

    pub(crate) fn listing(self, identities: Vec<FindingIdentity>) -> Self {
        Self { identities, ..self }
    }

    /// Turns a pass into unknown if `doubt` has a message. A failure remains one.
    pub(crate) fn unless(self, doubt: Option<&str>, remediation: &'static str) -> Self {
        match doubt {
            Some(doubt) if self.status == FindingStatus::Pass => {
                Self { status: FindingStatus::Unknown, summary: doubt.into(), remediation, ..self }
            }
            _ => self,
        }
    }
}

pub(crate) fn identity(user: &User, detail: impl Into<String>) -> FindingIdentity {
    FindingIdentity { arn: user.arn.clone(), detail: detail.into() }
}
