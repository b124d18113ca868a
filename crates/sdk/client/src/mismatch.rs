//! Finds the cause of a signature mismatch in the canonical request that the node returns.

use tonic::Status;
use tonic_types::{ErrorDetails, StatusExt as _};

/// The key in the details of a [`CallError`](crate::CallError) whose value is the host that the
/// node received. It is set only if the request was signed for another host.
pub const RECEIVED_HOST_DETAIL: &str = "received_host";

/// Removes the canonical request from a status, because callers log their errors. If its host is
/// not `signed_host`, the message says so instead.
pub(crate) fn explain(status: Status, signed_host: &str) -> Status {
    let details = status.get_error_details();
    let (Some(debug_info), Some(error_info)) = (details.debug_info(), details.error_info()) else {
        return status;
    };
    let mut message = status.message().to_owned();
    let mut metadata = error_info.metadata.clone();
    if let Some(host) = debug_info.detail.lines().find_map(|line| line.strip_prefix("host:"))
        && host != signed_host
    {
        message = format!(
            "{message}: it was signed for the host `{signed_host}`, but the node received `{host}`"
        );
        metadata.insert(RECEIVED_HOST_DETAIL.to_owned(), host.to_owned());
    }
    let details = ErrorDetails::with_error_info(&error_info.reason, &error_info.domain, metadata);
    Status::with_error_details(status.code(), message, details)
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;
    use crate::CallError;

    #[test]
    fn reports_a_changed_host_and_drops_the_canonical_request() {
        let check = |signed_host: &str| {
            let mut details = ErrorDetails::with_error_info("SIGNATURE_DOES_NOT_MATCH", "", []);
            details.set_debug_info(Vec::new(), "POST\n/path\n\nhost:n1:7401\nx-amz-date:now\n");
            let status = Status::with_error_details(Code::Unauthenticated, "mismatch", details);
            let status = explain(status, signed_host);
            assert!(status.get_error_details().debug_info().is_none());
            let CallError::Rpc { details, .. } = CallError::from_status(status) else { panic!() };
            details.get(RECEIVED_HOST_DETAIL).cloned()
        };
        assert_eq!(check("n1:7401"), None);
        assert_eq!(check("iam.example.org").as_deref(), Some("n1:7401"));
    }
}
