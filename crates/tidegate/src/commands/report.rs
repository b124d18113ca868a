//! Error reporting: prints what failed, whether anything changed and what to do next, and selects
//! the exit code.

use std::{error::Error, io, process::ExitCode};

use tidegate_client::CallError;
use tidegate_proto::common::v1::ErrorReason;

use super::BoxError;

/// Exit codes, as listed in `--help`.
pub(crate) mod code {
    /// Any error without a more specific code.
    pub(crate) const ERROR: u8 = 1;
    /// The authorization request was denied.
    pub(crate) const DENIED: u8 = 2;
    /// The change has not fully propagated.
    pub(crate) const NOT_PROPAGATED: u8 = 3;
    /// The node's data exceeds the staleness bound.
    pub(crate) const TOO_STALE: u8 = 4;
    /// A guarantee was violated, or the cluster is unhealthy.
    pub(crate) const CHECK_FAILED: u8 = 5;
    /// Invalid arguments (`EX_USAGE`).
    pub(crate) const USAGE: u8 = 64;
}

/// Invalid command-line arguments.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct UsageError(pub(crate) String);

/// A failed write request.
#[derive(Debug, thiserror::Error)]
#[error("{source}")]
pub(crate) struct WriteError {
    pub(crate) source: CallError,
    /// The idempotency key to retry with.
    pub(crate) request_id: String,
}

/// Returns a suggested next step for an error.
fn hint(reason: ErrorReason) -> Option<&'static str> {
    Some(match reason {
        ErrorReason::MissingAuthenticationToken
        | ErrorReason::IncompleteSignature
        | ErrorReason::SignatureDoesNotMatch => {
            "check the access key and the secret in the profile"
        }
        ErrorReason::InvalidClientTokenId => {
            "the key is unknown or inactive at this node; a fresh key takes a moment to arrive"
        }
        ErrorReason::RequestTimeTooSkewed => "set this machine's clock",
        ErrorReason::ExpiredToken | ErrorReason::SessionVoid => {
            "get a new session with `tidegate role assume`"
        }
        ErrorReason::AccessDenied => "`tidegate explain ACTION RESOURCE` says what denies it",
        ErrorReason::Quarantined => {
            "`tidegate quarantine list` shows it; the account's root user or an operator lifts it"
        }
        ErrorReason::NoSuchEntity => {
            "if it was made a moment ago, ask with `--consistency strong` or with the token of the change"
        }
        ErrorReason::InvalidAuthenticationCode => {
            "wait for the device's next code: each is good once, near its own time"
        }
        ErrorReason::EntityTemporarilyUnmodifiable => "try again in a moment",
        ErrorReason::ConcurrentModification => "read it again and use its new etag",
        ErrorReason::IdempotencyMismatch => "use another --request-id for another change",
        ErrorReason::NotYetPropagated => {
            "wait with `tidegate wait TOKEN`, or ask another node with --at"
        }
        ErrorReason::TooStale => "allow an older view, or ask another node with --at",
        ErrorReason::NoQuorum => {
            "`tidegate status` shows who leads; more than half of a group's voters must be up, or be replaced: `tidegate cluster recover`"
        }
        ErrorReason::DiskFull => "free some space on the node's disk",
        ErrorReason::InvalidToken => "use a token that this cluster gave",
        ErrorReason::PositionDropped => {
            "what the token stands for was lost in a recovery: read anew, and make the change again if it is missing"
        }
        ErrorReason::AccountFenced => {
            "ask another node with --at; `tidegate doctor` says whether it is being mended"
        }
        ErrorReason::TooLarge => "send less at once",
        ErrorReason::NotReady => "the cluster has not been founded yet; try again in a moment",
        ErrorReason::Internal => "look into the node's log",
        ErrorReason::Unspecified
        | ErrorReason::EntityAlreadyExists
        | ErrorReason::PasswordPolicyViolation
        | ErrorReason::DeleteConflict
        | ErrorReason::LimitExceeded
        | ErrorReason::MalformedPolicyDocument
        | ErrorReason::ValidationError
        | ErrorReason::AccountNotFound
        | ErrorReason::UnknownOutcome
        | ErrorReason::Overloaded
        | ErrorReason::DevelopmentOnly
        | ErrorReason::UnmodifiableEntity => return None,
    })
}

/// Returns the detail lines printed below a failed request's message.
fn call_details(error: &CallError, request_id: Option<&str>) -> String {
    let mut text = String::new();
    let mut line = |message: &str| text.extend(["  ", message, "\n"]);
    if let CallError::Refused { attempts, .. } = error
        && *attempts > 1
    {
        line(&format!("it was tried {attempts} times"));
    }
    match (error.outcome_unknown(), request_id) {
        (true, Some(name)) => {
            line(&format!(
                "it may have taken effect; again with `--request-id {name}` it is the same change"
            ));
        }
        (_, Some(_)) if matches!(error, CallError::Refused { .. }) => line("nothing was changed"),
        _ => {}
    }
    if let Some(hint) = hint(error.kind()) {
        line(hint);
    } else if error.retryable() {
        line("trying again later may help");
    }
    if let Some(name) = request_id {
        line(&format!("request id: {name}"));
    }
    text
}

/// Returns the full text and the exit code for an error.
pub(crate) fn describe(error: &(dyn Error + Send + Sync + 'static)) -> (String, u8) {
    if error.is::<clap::Error>() {
        return (error.to_string(), code::USAGE);
    }
    let mut text = format!("tidegate: {}\n", error.to_string().trim_end());
    if error.is::<UsageError>() {
        text += "  `tidegate --help` says more\n";
        return (text, code::USAGE);
    }
    let write = error.downcast_ref::<WriteError>();
    let call = write.map(|c| &c.source).or_else(|| error.downcast_ref::<CallError>());
    let Some(call) = call else {
        let mut cause = error.source();
        while let Some(inner) = cause {
            let message = inner.to_string();
            // Some errors already include their cause in their message.
            if !text.contains(message.trim()) {
                text.extend(["  because ", &message, "\n"]);
            }
            cause = inner.source();
        }
        return (text, code::ERROR);
    };
    text += &call_details(call, write.map(|c| c.request_id.as_str()));
    let exit_code = match call.kind() {
        ErrorReason::NotYetPropagated => code::NOT_PROPAGATED,
        ErrorReason::TooStale => code::TOO_STALE,
        _ => code::ERROR,
    };
    (text, exit_code)
}

/// Prints an error and returns its exit code.
pub(crate) fn report(error: &BoxError) -> ExitCode {
    let is_broken_pipe = |e: &io::Error| e.kind() == io::ErrorKind::BrokenPipe;
    if error.downcast_ref::<io::Error>().is_some_and(is_broken_pipe) {
        return ExitCode::SUCCESS;
    }
    let (text, exit_code) = describe(&**error);
    eprint!("{text}");
    ExitCode::from(exit_code)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call_error(exit_code: tonic::Code, reason: &str, retryable: &str) -> CallError {
        use tonic_types::{ErrorDetails, StatusExt};
        let metadata = [("retryable".to_owned(), retryable.to_owned())];
        let details = ErrorDetails::with_error_info(reason, "tidegate.dev", metadata);
        CallError::from_status(tonic::Status::with_error_details(exit_code, "So it is.", details))
    }

    #[test]
    fn includes_outcome_hint_and_request_id() {
        let source = call_error(tonic::Code::Aborted, "CONCURRENT_MODIFICATION", "false");
        let error = WriteError { source, request_id: "r1".to_owned() };
        let (text, exit_code) = describe(&error);
        assert_eq!(
            text,
            "tidegate: So it is. (CONCURRENT_MODIFICATION)\n  nothing was changed\n  read it again and use its new etag\n  request id: r1\n"
        );
        assert_eq!(exit_code, code::ERROR);
    }

    #[test]
    fn reports_unknown_outcome() {
        let source = call_error(tonic::Code::DeadlineExceeded, "UNKNOWN_OUTCOME", "true");
        let (text, _) = describe(&WriteError { source, request_id: "r2".to_owned() });
        assert!(text.contains("may have taken effect; again with `--request-id r2`"), "{text}");
        assert!(!text.contains("nothing was changed"), "{text}");
    }

    #[test]
    fn maps_errors_to_exit_codes() {
        let exit_code = |e: &(dyn Error + Send + Sync + 'static)| describe(e).1;
        let code_for =
            |reason| exit_code(&call_error(tonic::Code::FailedPrecondition, reason, "true"));
        assert_eq!(code_for("NOT_YET_PROPAGATED"), code::NOT_PROPAGATED);
        assert_eq!(code_for("TOO_STALE"), code::TOO_STALE);
        assert_eq!(code_for("NO_SUCH_ENTITY"), code::ERROR);
        assert_eq!(exit_code(&UsageError("what?".to_owned())), code::USAGE);
    }
}
