//! Error reporting: prints what failed, whether anything changed and what to do next, and selects
//! the exit code.

use std::{error::Error, fmt::Display, io, process::ExitCode};

use tidegate_base::{shell::Command, text::escape};
use tidegate_client::{AgentAddress, CallError, ClientError, RECEIVED_HOST_DETAIL};
use tidegate_proto::common::v1::{ErrorReason, consistency::Mode};

use super::{BoxError, GlobalOptions};
use crate::names::{NameError, Resolver};

/// Exit codes, as listed in `--help`.
pub mod exit_code {
    /// Any error without a more specific code.
    pub const ERROR: u8 = 1;
    /// The authorization request was denied.
    pub const DENIED: u8 = 2;
    /// The change has not fully propagated.
    pub const NOT_PROPAGATED: u8 = 3;
    /// The node's data exceeds the staleness bound.
    pub const TOO_STALE: u8 = 4;
    /// A check has a finding, such as widened access, a violated guarantee or an unhealthy node.
    pub const CHECK_FAILED: u8 = 5;
    /// No check failed, but some lacked the data for a result.
    pub const CHECK_UNKNOWN: u8 = 6;
    /// Invalid arguments (`EX_USAGE`).
    pub const USAGE: u8 = 64;
}

/// Returns the exit code for an authorization decision.
pub(crate) fn decision_exit_code(allowed: bool) -> ExitCode {
    if allowed { ExitCode::SUCCESS } else { ExitCode::from(exit_code::DENIED) }
}

/// The result of an analysis command that ran without an error.
#[derive(Clone, Copy, Debug)]
pub struct CheckStatus {
    /// Whether the check found what it fails on. The answer to a query is not a finding.
    pub has_finding: bool,
    /// Whether a part of the result is unknown.
    pub has_unknown: bool,
}

impl CheckStatus {
    /// Returns 5 for a finding, or else 6 for an unknown result, or else 0.
    pub fn exit_code(self) -> ExitCode {
        match (self.has_finding, self.has_unknown) {
            (true, _) => ExitCode::from(exit_code::CHECK_FAILED),
            (false, true) => ExitCode::from(exit_code::CHECK_UNKNOWN),
            (false, false) => ExitCode::SUCCESS,
        }
    }
}

/// The reason why a valid input has too little data for any result. The exit code is 6.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct UnknownResult(pub(crate) String);

impl UnknownResult {
    pub(crate) fn because(reason: impl Display) -> Self {
        Self(format!("the result is unknown because {reason}"))
    }
}

/// Invalid command-line arguments.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct UsageError(pub String);

/// Returns a boxed [`UsageError`].
pub(crate) fn usage_error(message: impl Into<String>) -> BoxError {
    UsageError(message.into()).into()
}

/// A failed write request.
#[derive(Debug, thiserror::Error)]
#[error("{source}")]
pub(crate) struct WriteError {
    pub(crate) source: CallError,
    /// The idempotency key to retry with.
    pub(crate) request_id: String,
}

/// A failed request, with a hint about the part of it that is the cause.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
struct HintedError {
    cause: BoxError,
    hint: String,
}

fn failed_call<'e>(error: &'e (dyn Error + Send + Sync + 'static)) -> Option<&'e CallError> {
    let write = error.downcast_ref::<WriteError>();
    write.map(|write| &write.source).or_else(|| error.downcast_ref::<CallError>())
}

/// Adds a hint to a failed request, if one of the names that `resolver` has seen may be the cause.
pub(crate) async fn with_name_hint<T>(
    result: Result<T, BoxError>,
    resolver: &Resolver<'_>,
) -> Result<T, BoxError> {
    let Err(cause) = result else { return result };
    let reason = failed_call(&*cause).map_or_default(CallError::kind);
    let hint = Box::pin(resolver.hint(reason)).await;
    Err(with_hint(cause, hint))
}

/// Adds a line below the message of a failed request, if there is a hint.
pub(crate) fn with_hint(cause: BoxError, hint: Option<String>) -> BoxError {
    match hint {
        Some(hint) => HintedError { cause, hint }.into(),
        None => cause,
    }
}

/// A request to an agent that failed, or could not be sent.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
struct AgentError {
    cause: BoxError,
    address: AgentAddress,
}

/// Attributes a failed connection or request to the agent at `address`.
pub(crate) fn at_agent(cause: BoxError, address: AgentAddress) -> BoxError {
    if cause.is::<CallError>() || cause.is::<ClientError>() {
        Box::new(AgentError { cause, address })
    } else {
        cause
    }
}

/// Like [`hint`], for an agent: its callers use no profile and cannot choose a node.
fn agent_hint(reason: ErrorReason) -> Option<&'static str> {
    Some(match reason {
        ErrorReason::MissingAuthenticationToken => "pass the agent's token with --agent-token-file",
        ErrorReason::AccessDenied => "an agent uses the permissions of its own user",
        ErrorReason::IncompleteSignature
        | ErrorReason::SignatureDoesNotMatch
        | ErrorReason::InvalidClientTokenId
        | ErrorReason::RequestTimeTooSkewed
        | ErrorReason::ExpiredToken
        | ErrorReason::SessionRevoked => "check the agent's own credentials, and its log",
        ErrorReason::TooStale | ErrorReason::NotReady | ErrorReason::AccountFenced => {
            "check the agent's log, and that it can reach a healthy node"
        }
        ErrorReason::NotYetPropagated => "try again in a moment",
        reason => return hint(reason),
    })
}

/// Returns a suggested next step for an error.
fn hint(reason: ErrorReason) -> Option<&'static str> {
    Some(match reason {
        ErrorReason::MissingAuthenticationToken
        | ErrorReason::IncompleteSignature
        | ErrorReason::SignatureDoesNotMatch => "check the access key ID and secret in the profile",
        ErrorReason::InvalidClientTokenId => {
            "a new key takes a moment to propagate; an administrator can restore a disabled user \
             with `tidegate user enable`; if a new session has already expired, check the clocks \
             with `tidegate doctor`"
        }
        ErrorReason::RequestTimeTooSkewed => {
            "check the clocks of this machine and of the node, or try another node with --at"
        }
        ErrorReason::ExpiredToken => {
            "get a new session with `tidegate role assume`; if an access key has expired, sign in \
             with `tidegate login` and create a new one"
        }
        ErrorReason::SessionRevoked => "get a new session with `tidegate role assume`",
        ErrorReason::AccessDenied => "run `tidegate explain ACTION RESOURCE` to see why",
        ErrorReason::Quarantined => {
            "ask its issuer or an operator to have it lifted; see `tidegate quarantine list`"
        }
        ErrorReason::NoSuchEntity => {
            "if it was just created, use `--consistency strong` or pass the write's consistency \
             token"
        }
        ErrorReason::InvalidAuthenticationCode => {
            "wait for the MFA device's next code; each code is valid once and only briefly"
        }
        ErrorReason::EntityTemporarilyUnmodifiable => "try again in a moment",
        ErrorReason::ConcurrentModification => "read the resource again and use its new etag",
        ErrorReason::IdempotencyMismatch => "use a different --request-id for each change",
        ErrorReason::NotYetPropagated => {
            "wait with `tidegate wait TOKEN`, or try another node with --at"
        }
        ErrorReason::TooStale => {
            "try another node with --at, relax any --consistency bound, or run `tidegate doctor`"
        }
        ErrorReason::NoQuorum => {
            "check the leaders with `tidegate status`; a Raft group needs a majority of its \
             voters, and `tidegate cluster recover` replaces lost ones"
        }
        ErrorReason::DiskFull => "free some space on the node's disk",
        ErrorReason::InvalidToken => {
            "pass the token unchanged, to the cluster that issued it; a watch token works only \
             for the accounts that it was watching"
        }
        ErrorReason::PositionDropped => {
            "the token's write was lost in a recovery; read again, and repeat the change if it \
             is missing"
        }
        ErrorReason::AccountFenced => {
            "try another node with --at; `tidegate doctor` shows whether a repair is in progress"
        }
        ErrorReason::TooLarge => "send a smaller request",
        ErrorReason::NotReady => "try again in a moment; if this persists, run `tidegate doctor`",
        ErrorReason::Internal => "check the node's log",
        ErrorReason::Unspecified
        | ErrorReason::EntityAlreadyExists
        | ErrorReason::PasswordPolicyViolation
        | ErrorReason::UnsupportedPolicy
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
fn call_details(error: &CallError, request_id: Option<&str>, hint: Option<&str>) -> String {
    let mut text = String::new();
    let mut line = |message: &str| text.extend(["  ", message, "\n"]);
    if let CallError::Rpc { attempts, .. } = error
        && *attempts > 1
    {
        line(&format!("failed after {attempts} attempts"));
    }
    match (error.outcome_unknown(), request_id) {
        (true, Some(name)) => {
            let option = Command::new("").option("--request-id", name).to_string();
            line(&format!(
                "the change may have taken effect; retry safely with `{}`",
                option.trim_start()
            ));
        }
        (_, Some(_)) if matches!(error, CallError::Rpc { .. }) => line("nothing was changed"),
        _ => {}
    }
    if let Some(hint) = hint {
        line(hint);
    } else if error.retryable() {
        line("try again later");
    }
    if let Some(name) = request_id {
        line(&format!("request id: {name}"));
    }
    text
}

/// Returns the full text and the exit code for an error.
pub(crate) fn describe(error: &(dyn Error + Send + Sync + 'static)) -> (String, u8) {
    describe_at(error, false)
}

/// Like [`describe`]. `is_strong` is true if the command has read with strong consistency.
fn describe_at(error: &(dyn Error + Send + Sync + 'static), is_strong: bool) -> (String, u8) {
    if let Some(HintedError { cause, hint }) = error.downcast_ref::<HintedError>() {
        let (text, exit_code) = describe_at(&**cause, is_strong);
        return (text.replacen('\n', &format!("\n  {}\n", one_line(hint)), 1), exit_code);
    }
    let Some(AgentError { cause, address }) = error.downcast_ref::<AgentError>() else {
        return describe_with(error, hint, is_strong);
    };
    let (mut text, exit_code) = describe_with(&**cause, agent_hint, is_strong);
    if matches!(cause.downcast_ref::<ClientError>(), Some(ClientError::Connect { .. })) {
        text += "  check that `tidegate agent` listens there, and that this user can connect\n";
    }
    (format!("{text}  agent: {address} (from --agent or TIDEGATE_AGENT)\n"), exit_code)
}

/// Maximum length of an error message, which can quote a line of any length from a file.
const MESSAGE_BYTES_MAX: usize = 16 << 10;

/// Escapes a message, since any message can quote untrusted text. Escaping could disguise a secret,
/// so that is removed first.
fn one_line(message: &str) -> String {
    let mut message = crate::redact::scrub_process_inputs(message.trim_end());
    if message.len() > MESSAGE_BYTES_MAX {
        message.replace_range(message.floor_char_boundary(MESSAGE_BYTES_MAX).., " (truncated)");
    }
    escape(&message).into_owned()
}

fn describe_with(
    error: &(dyn Error + Send + Sync + 'static),
    hint: fn(ErrorReason) -> Option<&'static str>,
    is_strong: bool,
) -> (String, u8) {
    if error.is::<clap::Error>() {
        return (error.to_string(), exit_code::USAGE);
    }
    let mut text = format!("tidegate: {}\n", one_line(&error.to_string()));
    if error.is::<UsageError>() || error.is::<NameError>() {
        text += "  see `tidegate --help`\n";
        return (text, exit_code::USAGE);
    }
    if error.is::<UnknownResult>() {
        return (text, exit_code::CHECK_UNKNOWN);
    }
    let write = error.downcast_ref::<WriteError>();
    let Some(call) = failed_call(error) else {
        let mut cause = error.source();
        while let Some(inner) = cause {
            let message = one_line(&inner.to_string());
            // Some errors already include their cause in their message.
            if !text.contains(message.trim()) {
                text.extend(["  caused by: ", &message, "\n"]);
            }
            cause = inner.source();
        }
        return (text, exit_code::ERROR);
    };
    let hint = match call.kind() {
        // This hint suggests `--consistency strong`, which only reads accept.
        ErrorReason::NoSuchEntity if write.is_some() || is_strong => None,
        ErrorReason::SignatureDoesNotMatch if call.detail(RECEIVED_HOST_DETAIL).is_some() => Some(
            "a proxy changed the Host header, which is signed; in nginx, add \
             `grpc_set_header Host $http_host;`",
        ),
        reason => hint(reason),
    };
    text += &call_details(call, write.map(|c| c.request_id.as_str()), hint);
    let exit_code = match call.kind() {
        ErrorReason::NotYetPropagated => exit_code::NOT_PROPAGATED,
        ErrorReason::TooStale => exit_code::TOO_STALE,
        _ => exit_code::ERROR,
    };
    (text, exit_code)
}

/// Prints an error and returns its exit code.
pub fn report(error: &BoxError) -> ExitCode {
    report_at(error, false)
}

/// Like [`report`], without suggesting an option that the command already has.
pub fn report_command(error: &BoxError, globals: &GlobalOptions) -> ExitCode {
    let mode = globals.consistency.0.as_ref().and_then(|consistency| consistency.mode.as_ref());
    report_at(error, matches!(mode, Some(Mode::Strong(_))))
}

fn report_at(error: &BoxError, is_strong: bool) -> ExitCode {
    let is_broken_pipe = |e: &io::Error| e.kind() == io::ErrorKind::BrokenPipe;
    if error.downcast_ref::<io::Error>().is_some_and(is_broken_pipe) {
        return ExitCode::SUCCESS;
    }
    let (text, exit_code) = describe_at(&**error, is_strong);
    super::output::eprint(&crate::redact::scrub_process_inputs(&text));
    ExitCode::from(exit_code)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call_error(exit_code: tonic::Code, reason: &str, retryable: &str) -> CallError {
        use tonic_types::{ErrorDetails, StatusExt};
        let metadata = [("retryable".to_owned(), retryable.to_owned())];
        let details = ErrorDetails::with_error_info(reason, "tidegate.dev", metadata);
        CallError::from_status(tonic::Status::with_error_details(
            exit_code,
            "Request failed.",
            details,
        ))
    }

    #[test]
    fn includes_outcome_hint_and_request_id() {
        let source = call_error(tonic::Code::Aborted, "CONCURRENT_MODIFICATION", "false");
        let error = WriteError { source, request_id: "r1".to_owned() };
        let (text, exit_code) = describe(&error);
        assert_eq!(
            text,
            "tidegate: Request failed. (CONCURRENT_MODIFICATION)\n  nothing was changed\n  read \
             the resource again and use its new etag\n  request id: r1\n"
        );
        assert_eq!(exit_code, exit_code::ERROR);
    }

    #[test]
    fn suggests_a_consistency_mode_only_for_reads() {
        let source = call_error(tonic::Code::NotFound, "NO_SUCH_ENTITY", "false");
        assert!(describe(&source).0.contains("--consistency strong"));
        assert!(!describe_at(&source, true).0.contains("--consistency"));
        let (text, _) = describe(&WriteError { source, request_id: "r1".to_owned() });
        assert!(!text.contains("--consistency"), "{text}");
    }

    #[test]
    fn reports_unknown_outcome() {
        let source = call_error(tonic::Code::DeadlineExceeded, "UNKNOWN_OUTCOME", "true");
        let (text, _) = describe(&WriteError { source, request_id: "r2".to_owned() });
        assert!(
            text.contains("may have taken effect; retry safely with `--request-id r2`"),
            "{text}"
        );
        assert!(!text.contains("nothing was changed"), "{text}");
    }

    #[test]
    fn hints_allow_for_a_wrong_clock_on_the_node() {
        for (reason, expected) in [
            (ErrorReason::RequestTimeTooSkewed, "--at"),
            (ErrorReason::InvalidClientTokenId, "tidegate doctor"),
            (ErrorReason::NotReady, "tidegate doctor"),
        ] {
            assert!(hint(reason).unwrap().contains(expected), "{reason:?}");
        }
    }

    #[test]
    fn maps_errors_to_exit_codes() {
        let exit_code = |e: &(dyn Error + Send + Sync + 'static)| describe(e).1;
        let code_for =
            |reason| exit_code(&call_error(tonic::Code::FailedPrecondition, reason, "true"));
        assert_eq!(code_for("NOT_YET_PROPAGATED"), exit_code::NOT_PROPAGATED);
        assert_eq!(code_for("TOO_STALE"), exit_code::TOO_STALE);
        assert_eq!(code_for("NO_SUCH_ENTITY"), exit_code::ERROR);
        assert_eq!(exit_code(&UsageError("what?".to_owned())), exit_code::USAGE);
    }
}
