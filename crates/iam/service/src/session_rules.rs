//! Restrictions on which operations a session can call, regardless of its policies (AWS, "Comparing
//! the AWS STS API operations").

use tidegate_model::{CallerRef, command::caller_kind, sign_in::sign_in_session_name};

use crate::{Reason, ServiceError};

/// STS operations that require long-term credentials.
const LONG_TERM_ONLY_OPERATIONS: [&str; 2] = ["GetSessionToken", "GetFederationToken"];

/// Rejects an operation that the caller's kind of credentials cannot call. `service` is the name in
/// the signature's scope; only `iam` and `sts` have restrictions.
pub fn check_session(
    caller: &CallerRef,
    service: &str,
    operation: &str,
) -> Result<(), ServiceError> {
    // A console session has the same restrictions as a role session.
    let kind = if sign_in_session_name(&caller.lineage).is_some() {
        caller_kind::SESSION
    } else {
        caller.kind
    };
    let can_call_iam = match kind {
        caller_kind::FEDERATED_SESSION => false,
        caller_kind::USER_SESSION => caller.mfa_at.is_some(),
        _ => true,
    };
    let can_call_sts = match kind {
        caller_kind::FEDERATED_SESSION => operation == "GetCallerIdentity",
        caller_kind::USER_SESSION => matches!(operation, "GetCallerIdentity" | "AssumeRole"),
        caller_kind::SESSION => !LONG_TERM_ONLY_OPERATIONS.contains(&operation),
        _ => true,
    };
    match service {
        "iam" if !can_call_iam => Err(ServiceError::new(
            Reason::InvalidClientTokenId,
            "federated user sessions and sessions created without MFA cannot call IAM",
        )),
        "sts" if !can_call_sts => {
            Err(ServiceError::denied(format!("Cannot call {operation} with session credentials")))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_restrictions_match_aws() {
        let session = |kind, mfa_at| CallerRef { kind, mfa_at, ..CallerRef::default() };
        let user = session(caller_kind::USER_SESSION, None);
        let with_mfa = session(caller_kind::USER_SESSION, Some(1));
        let federated = session(caller_kind::FEDERATED_SESSION, None);
        let role = session(caller_kind::SESSION, None);
        let long_term = session(caller_kind::USER, None);
        let error_reason = |caller: &CallerRef, service: &str, operation: &str| {
            check_session(caller, service, operation).err().map(|e| e.reason)
        };
        for caller in [&user, &federated] {
            assert_eq!(error_reason(caller, "iam", "GetUser"), Some(Reason::InvalidClientTokenId));
        }
        for caller in [&with_mfa, &role, &long_term] {
            assert_eq!(error_reason(caller, "iam", "GetUser"), None);
        }
        for caller in [&user, &with_mfa, &federated, &role] {
            assert_eq!(error_reason(caller, "sts", "GetSessionToken"), Some(Reason::AccessDenied));
            assert_eq!(
                error_reason(caller, "sts", "GetFederationToken"),
                Some(Reason::AccessDenied)
            );
            assert_eq!(error_reason(caller, "sts", "GetCallerIdentity"), None);
            assert_eq!(error_reason(caller, "tidegate", "Authorize"), None);
        }
        assert_eq!(error_reason(&federated, "sts", "AssumeRole"), Some(Reason::AccessDenied));
        assert_eq!(
            error_reason(&user, "sts", "DecodeAuthorizationMessage"),
            Some(Reason::AccessDenied)
        );
        for caller in [&user, &with_mfa, &role, &long_term] {
            assert_eq!(error_reason(caller, "sts", "AssumeRole"), None);
        }
        assert_eq!(error_reason(&long_term, "sts", "GetSessionToken"), None);
    }
}
