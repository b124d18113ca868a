//! The records of a gateway's access log, which has one JSON object per line.
//!
//! A record never contains a secret, a session token or a signature.

use serde::{Deserialize, Serialize};

/// The operation of a request for a bucket's tags in S3 Control. The gateway rejects it, and
/// Terraform then uses S3's own operations.
pub const S3_CONTROL_TAGS: &str = "ControlTags";

/// One request.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// The arrival time, in RFC 3339 format.
    pub time: String,
    /// The ID that the client received in the response.
    pub request_id: String,
    /// The client's IP address.
    pub source_ip: String,
    /// The ARN of the signer. It is set only if the signature was verified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub principal: Option<String>,
    /// The access key ID that the client presented, which is unverified without `principal`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access_key_id: Option<String>,
    /// The service in the credential scope, such as `s3`.
    pub service: String,
    /// The operation, such as `GetObject`. It is empty if the request could not be parsed.
    pub operation: String,
    /// The permissions that were decided.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub permissions: Vec<PermissionRecord>,
    /// True if the request had the weaker check for operations without a reviewed mapping.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub action_only: bool,
    /// The gateway's treatment of the request.
    pub outcome: Outcome,
    /// The HTTP status of the response.
    pub status: u16,
    /// The message of an error that the gateway itself returned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The code of that error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error_code: Option<String>,
    /// The cause of that error, if AWS's message does not name it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
    /// The time until the response's head was ready, in milliseconds.
    pub duration_ms: f64,
    /// The bytes of the request's body that were read, including any `aws-chunked` framing.
    #[serde(default)]
    pub bytes_in: u64,
    /// The bytes of the response's body that were passed to the connection.
    #[serde(default)]
    pub bytes_out: u64,
    /// The number of earlier records that could not be written since the previous line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_records: Option<u64>,
}

impl Record {
    /// Returns true for a gateway's record of a request that it passed to a node undecided.
    pub fn is_relayed(&self) -> bool {
        self.outcome == Outcome::Forwarded
            && self.principal.is_none()
            && tidegate_authn::is_own_service(&self.service)
    }
}

/// The decision on one permission.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PermissionRecord {
    /// The IAM action.
    pub action: String,
    /// The resource's ARN, or `*`.
    pub resource: String,
    /// The decision of the policies, which audit-only mode does not change.
    pub effect: Effect,
    /// False for an optional permission that made no difference to the response.
    pub needed: bool,
    /// The statements that determined the effect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub statements: Vec<Statement>,
}

/// A statement of a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Statement {
    /// The policy's ARN, or a path such as `user/NAME/POLICY` for an inline policy.
    pub policy: String,
    /// The zero-based position in the policy.
    pub index: u32,
    /// The statement's `Sid`, if it has one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub sid: String,
}

/// The result of evaluating a permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// The policies allow it.
    Allow,
    /// No statement allows it.
    ImplicitDeny,
    /// A statement denies it.
    ExplicitDeny,
    /// The bucket does not exist, so no policy was evaluated.
    NoSuchResource,
    /// It could not be evaluated.
    Error,
}

/// The gateway's treatment of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The request was allowed, and passed to the upstream or executed by Tidegate.
    Forwarded,
    /// A policy denied the request, or one of the keys of `DeleteObjects`.
    Denied,
    /// A policy denied the request, and only audit-only mode let it through.
    AuditOnly,
    /// The request was malformed, unsupported or not authenticated, or its bucket does not exist.
    #[default]
    Rejected,
    /// A node or the upstream was unavailable, or the gateway was overloaded.
    Failed,
}

impl Outcome {
    /// Returns the name that the log and the metrics use.
    pub fn name(self) -> &'static str {
        match self {
            Self::Forwarded => "forwarded",
            Self::Denied => "denied",
            Self::AuditOnly => "audit_only",
            Self::Rejected => "rejected",
            Self::Failed => "failed",
        }
    }
}
