//! The options for a gateway's upstream that `tidegate gateway` and `tidegate dev` share.

use clap::ValueEnum;
use tidegate_authn::Secret;
use tidegate_base::text::trim_credential;
use tidegate_gateway_protocol::{
    s3::{IgnorableHeader, Profile},
    signature::UpstreamKey,
};

use super::report::UsageError;

/// The environment variable with the upstream's access key ID.
pub const KEY_ID_VARIABLE: &str = "TIDEGATE_UPSTREAM_ACCESS_KEY_ID";
/// The environment variable with the upstream's secret access key.
pub const SECRET_VARIABLE: &str = "TIDEGATE_UPSTREAM_SECRET_ACCESS_KEY";

/// The values of `--upstream-kind`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum UpstreamKind {
    Moto,
    Garage,
    Seaweedfs,
    Minio,
    Rclone,
    Other,
}

impl From<UpstreamKind> for Profile {
    fn from(kind: UpstreamKind) -> Self {
        match kind {
            UpstreamKind::Moto => Self::Moto,
            UpstreamKind::Garage => Self::Garage,
            UpstreamKind::Seaweedfs => Self::SeaweedFs,
            UpstreamKind::Minio => Self::Minio,
            UpstreamKind::Rclone => Self::Rclone,
            UpstreamKind::Other => Self::UNPROBED,
        }
    }
}

/// The values of `--ignore-header`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum IgnoredHeader {
    /// If-Match and If-None-Match in writes. Concurrent writers can overwrite each other
    ConditionalWrites,
    /// Server-side encryption with AES256. Objects are stored unencrypted
    Aes256,
    /// Tags on an upload. Objects are stored without them
    UploadTags,
}

impl From<&IgnoredHeader> for IgnorableHeader {
    fn from(header: &IgnoredHeader) -> Self {
        match header {
            IgnoredHeader::ConditionalWrites => Self::ConditionalWrites,
            IgnoredHeader::Aes256 => Self::Aes256,
            IgnoredHeader::UploadTags => Self::UploadTags,
        }
    }
}

/// Reads the upstream's key from the environment.
pub fn upstream_key() -> Result<Option<UpstreamKey>, UsageError> {
    // A Kubernetes secret that was created from a file keeps the file's line ending.
    let variable = |name| {
        let value = trim_credential(&std::env::var(name).ok()?).to_owned();
        (!value.is_empty()).then_some(value)
    };
    match (variable(KEY_ID_VARIABLE), variable(SECRET_VARIABLE)) {
        (Some(access_key_id), Some(secret)) => Ok(Some(UpstreamKey {
            access_key_id,
            secret: Secret::new(secret),
            session_token: None,
        })),
        (None, None) => Ok(None),
        _ => Err(UsageError(format!("set both {KEY_ID_VARIABLE} and {SECRET_VARIABLE}"))),
    }
}
