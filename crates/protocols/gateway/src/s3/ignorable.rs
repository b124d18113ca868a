//! The headers that the upstream would not apply, and that an operator can choose to drop.
//!
//! A dropped header never enters the [`Head`], so it sets no condition key, needs no permission,
//! and does not reach the upstream, which could echo it.

use super::{encryption, head::Head, operation::Feature, profile::Profile};
use crate::Error;

/// A kind of header that is rejected where the upstream lacks it, unless it is ignored. A header
/// that the upstream applies is never ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IgnorableHeader {
    /// `If-Match` and `If-None-Match` in a write or deletion.
    ConditionalWrites,
    /// `x-amz-server-side-encryption: AES256`.
    Aes256,
    /// `x-amz-tagging`.
    UploadTags,
}

impl IgnorableHeader {
    /// Returns the value of `--ignore-header`.
    pub fn name(self) -> &'static str {
        match self {
            Self::ConditionalWrites => "conditional-writes",
            Self::Aes256 => "aes256",
            Self::UploadTags => "upload-tags",
        }
    }

    /// Returns what clients lose if the header is ignored.
    pub fn consequence(self) -> &'static str {
        match self {
            Self::ConditionalWrites => "concurrent writers can overwrite each other",
            Self::Aes256 => "objects are stored unencrypted",
            Self::UploadTags => "objects are stored without their tags",
        }
    }

    /// Returns the kind of a header with a canonical `value`, if the upstream would not apply it.
    pub(super) fn find(head: &Head, name: &str, value: &str) -> Option<Self> {
        let Head { profile, operation, .. } = *head;
        match name {
            "if-match" | "if-none-match" if !operation.is_read() => {
                profile.ignores(operation, name, value).then_some(Self::ConditionalWrites)
            }
            encryption::ALGORITHM if value == "AES256" => {
                encryption::check_algorithm(profile, value).is_err().then_some(Self::Aes256)
            }
            "x-amz-tagging" => (!profile.has(Feature::Tagging)).then_some(Self::UploadTags),
            _ => None,
        }
    }

    /// Returns the error for the header that `subject` describes. It names the setting.
    pub(super) fn rejection(self, profile: Profile, subject: &str) -> Error {
        let mut error = profile.unsupported(subject);
        error.message = format!(
            "{}. With --ignore-header {}, the gateway ignores the header, and {}.",
            error.message,
            self.name(),
            self.consequence()
        );
        error
    }
}
