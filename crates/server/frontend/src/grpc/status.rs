//! Converts API errors to gRPC statuses.

use tidegate_api::ApiError;
use tidegate_aws_protocol::Code as AwsCode;
use tidegate_decision_protocol::{status_message, to_mismatch_status, to_status};
use tonic::Status;

/// Creates an error that is reported as `UNIMPLEMENTED`, which has no [`Reason`].
pub(super) fn unimplemented(message: &str) -> ApiError {
    ApiError::new(AwsCode::InvalidAction, message)
}

/// Returns the status of an error, with `google.rpc.ErrorInfo`.
pub(super) fn from_error(error: &ApiError) -> Status {
    let message = error.to_string();
    if error.aws().code == AwsCode::InvalidAction {
        return Status::unimplemented(status_message(&message));
    }
    match error.signature_details() {
        Some(details) => {
            to_mismatch_status(error.service(), &message, details.message_suffix().trim())
        }
        None => to_status(error.service(), &message),
    }
}
