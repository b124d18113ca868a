//! Client errors, including the server's reason and whether a retry can help.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use tidegate_proto::{common::v1::ErrorReason, decision::v1::DecisionError};
use tonic::{Code, Status};
use tonic_types::StatusExt;

/// An error that prevented a request from being sent.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The address is invalid or unreachable.
    #[error("failed to reach `{address}`")]
    Connect {
        /// The address that was tried.
        address: String,
        /// The underlying transport error.
        source: tonic::transport::Error,
    },
    /// No node completed a handshake in time.
    #[error("failed to reach `{}` within {timeout:?}", addresses.join("`, `"))]
    ConnectTimeout {
        /// The addresses that were tried.
        addresses: Vec<String>,
        /// The time that they had.
        timeout: Duration,
    },
    /// The list of addresses was empty.
    #[error("no endpoint was specified")]
    NoEndpoint,
    /// The address of an agent is malformed or not local.
    #[error("`{0}` is not of the form unix:PATH or http://127.0.0.1:PORT")]
    AgentAddress(String),
    /// The token of an agent could not be read.
    #[error("failed to read the agent's token from `{}`: {reason}", path.display())]
    AgentToken {
        /// The token file.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
    /// The request could not be signed.
    #[error("failed to sign the request: {0}")]
    Sign(String),
}

impl From<ClientError> for Status {
    fn from(e: ClientError) -> Self {
        Self::internal(e.to_string())
    }
}

/// Returns a status's `ErrorReason` name and whether it is retryable.
///
/// If the server sent no error details, the reason is the name of the gRPC code, and only transport
/// failures are retryable.
pub fn reason(status: &Status) -> (String, bool) {
    let details = status.get_error_details();
    match details.error_info() {
        Some(info) => {
            (info.reason.clone(), info.metadata.get("retryable").is_some_and(|r| r == "true"))
        }
        None => (format!("{:?}", status.code()), is_transport_error(status)),
    }
}

/// Returns whether a call failed in transit instead of being rejected by the server.
fn is_transport_error(status: &Status) -> bool {
    match status.code() {
        Code::Unavailable | Code::Cancelled | Code::DeadlineExceeded => true,
        // tonic uses these codes for a connection that closes in the middle of a response.
        Code::Unknown | Code::Internal => std::error::Error::source(status).is_some(),
        _ => false,
    }
}

/// An error from an API call.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The request could not be sent.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The server rejected the request or could not be reached.
    #[error("{}", format_status(status, reason))]
    Rpc {
        /// The `ErrorReason` name, or the name of the gRPC code for a transport failure.
        reason: String,
        /// True if a later retry may succeed.
        retryable: bool,
        /// Number of attempts made.
        attempts: u32,
        /// True if one of the attempts may have taken effect, whatever the others returned.
        is_in_doubt: bool,
        /// Additional error metadata, such as `node` and `position`.
        details: BTreeMap<String, String>,
        /// The gRPC status.
        status: Box<Status>,
    },
    /// The response is not of the expected type.
    #[error("failed to decode the response: {0}")]
    Decode(#[from] prost::DecodeError),
}

fn format_status(status: &Status, reason: &str) -> String {
    match std::error::Error::source(status) {
        Some(source) => format!("{}: {source} ({reason})", status.message()),
        None => format!("{} ({reason})", status.message()),
    }
}

impl CallError {
    /// Returns the reason of an RPC error, or an empty string for other errors.
    pub fn reason(&self) -> &str {
        match self {
            Self::Rpc { reason, .. } => reason,
            _ => "",
        }
    }

    /// Returns the reason as an enum, which is unspecified if the server sent none.
    pub fn kind(&self) -> ErrorReason {
        ErrorReason::from_str_name(&format!("ERROR_REASON_{}", self.reason())).unwrap_or_default()
    }

    /// Returns an entry of the error's metadata, such as `node`.
    pub fn detail(&self, key: &str) -> Option<&str> {
        match self {
            Self::Rpc { details, .. } => details.get(key).map(String::as_str),
            _ => None,
        }
    }

    /// Returns the index, from 0, of the step for which a change set was rejected.
    pub fn step(&self) -> Option<usize> {
        self.detail("step")?.parse().ok()
    }

    /// Returns the index, from 0, of the precondition for which a change set was rejected.
    pub fn precondition(&self) -> Option<usize> {
        self.detail("precondition")?.parse().ok()
    }

    /// Removes the `steps[N]` label from the message of a rejected change set, for a program that
    /// describes the step in its own terms.
    #[must_use]
    pub fn without_step_label(mut self) -> Self {
        if let Self::Rpc { status, .. } = &mut self
            && let Some(labeled) = status.message().strip_prefix("steps[")
            && let Some((_, message)) = labeled.split_once(": ")
        {
            let details = status.details().to_vec().into();
            **status = Status::with_details(status.code(), message, details);
        }
        self
    }

    /// Returns whether the same call may succeed later.
    pub fn retryable(&self) -> bool {
        matches!(self, Self::Rpc { retryable: true, .. })
    }

    /// Returns whether the call may have taken effect despite the error.
    pub fn outcome_unknown(&self) -> bool {
        match self {
            Self::Rpc { is_in_doubt: true, .. } => true,
            Self::Rpc { status, .. } => {
                let is_transport =
                    self.kind() == ErrorReason::Unspecified && is_transport_error(status);
                is_transport || self.kind() == ErrorReason::UnknownOutcome
            }
            _ => false,
        }
    }

    /// Ranks the errors of a retried call. An unknown outcome ranks highest because no later error
    /// rules it out; an unreachable node ranks lowest.
    pub(crate) fn priority(&self) -> u8 {
        match self {
            Self::Rpc { status, .. } => match self.kind() {
                ErrorReason::UnknownOutcome => 2,
                ErrorReason::Unspecified if status.code() == Code::DeadlineExceeded => 2,
                ErrorReason::Unspecified => 0,
                _ => 1,
            },
            _ => 0,
        }
    }

    /// Sets the number of attempts, and whether one of them may have taken effect.
    pub(crate) fn with_history(mut self, total: u32, any_in_doubt: bool) -> Self {
        if let Self::Rpc { attempts, is_in_doubt, .. } = &mut self {
            (*attempts, *is_in_doubt) = (total, any_in_doubt);
        }
        self
    }

    /// Converts the status of a single attempt.
    pub fn from_status(status: Status) -> Self {
        Self::from_attempts(status, 1)
    }

    /// Converts the failure of one message on a stream, which has no gRPC code.
    pub(crate) fn from_message(error: DecisionError) -> Self {
        Self::Rpc {
            reason: error.reason().as_str_name().trim_start_matches("ERROR_REASON_").to_owned(),
            retryable: error.retryable,
            attempts: 1,
            is_in_doubt: false,
            details: BTreeMap::new(),
            status: Box::new(Status::unknown(error.message)),
        }
    }

    /// Converts the final status after `attempts` attempts.
    pub(crate) fn from_attempts(status: Status, attempts: u32) -> Self {
        let (reason, retryable) = reason(&status);
        let details = status.get_error_details();
        let details = details.error_info().map_or_else(BTreeMap::new, |info| {
            info.metadata
                .iter()
                .filter(|(key, _)| *key != "retryable")
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect()
        });
        let status = Box::new(status);
        Self::Rpc { reason, retryable, attempts, is_in_doubt: false, details, status }
    }
}

#[cfg(test)]
mod tests {
    use tonic_types::ErrorDetails;

    use super::*;

    fn status_with(code: Code, reason: &str, retryable: &str) -> Status {
        let metadata = [("retryable", retryable), ("node", "n5")];
        let metadata = metadata.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let details = ErrorDetails::with_error_info(reason, "tidegate.dev", metadata);
        Status::with_error_details(code, "test error", details)
    }

    #[test]
    fn preserves_server_error_details() {
        let error = CallError::from_status(status_with(
            Code::FailedPrecondition,
            "NOT_YET_PROPAGATED",
            "true",
        ));
        assert_eq!(error.kind(), ErrorReason::NotYetPropagated);
        assert!(error.retryable() && !error.outcome_unknown());
        assert_eq!(error.to_string(), "test error (NOT_YET_PROPAGATED)");
        let CallError::Rpc { details, .. } = error else { panic!("expected an RPC error") };
        assert_eq!(details, BTreeMap::from([("node".to_owned(), "n5".to_owned())]));
    }

    #[test]
    fn removes_only_the_label_of_a_step() {
        for message in ["steps[0] (CreateUser): denied: no", "denied: no"] {
            let error = CallError::from_status(Status::aborted(message)).without_step_label();
            assert_eq!(error.to_string(), "denied: no (Aborted)");
        }
    }

    #[test]
    fn retryable_metadata_overrides_status_code() {
        assert!(
            !CallError::from_status(status_with(Code::Unavailable, "INTERNAL", "false"))
                .retryable()
        );
        assert!(CallError::from_status(Status::unavailable("gone")).retryable());
        assert!(!CallError::from_status(Status::unimplemented("no such method")).retryable());
    }

    #[test]
    fn outcome_is_unknown_without_response() {
        assert!(CallError::from_status(Status::unavailable("gone")).outcome_unknown());
        assert!(
            CallError::from_status(status_with(Code::DeadlineExceeded, "UNKNOWN_OUTCOME", "true"))
                .outcome_unknown()
        );
        assert!(
            !CallError::from_status(status_with(Code::NotFound, "NO_SUCH_ENTITY", "false"))
                .outcome_unknown()
        );
    }
}
