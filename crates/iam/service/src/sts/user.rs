//! `GetSessionToken` and `GetFederationToken`: sessions created with long-term credentials.

use tidegate_authn::{ClusterKey, SessionKind};
use tidegate_base::UnixMillis;
use tidegate_model::{CallerRef, command::caller_kind, node_local::QuarantineSubject, record::Tag};
use tidegate_policy::PrincipalKind;

use super::{
    attributes::{self, add_session_context_keys},
    check_session_name, invalid,
    issue::{IssuedSession, SessionSpec, check_policies, issue},
};
use crate::{Caller, ServiceError, View, check, check_caller_status};

const SECONDS_MIN: u32 = 900;
const SECONDS_DEFAULT: u32 = 43_200;
/// 36 hours.
const SECONDS_MAX: u32 = 129_600;
/// Longer requests by the root user are capped at this duration.
const ROOT_SECONDS_MAX: u32 = 3_600;
/// Maximum length of a federated user's name.
const NAME_MAX: usize = 32;

/// The parameters of `GetFederationToken`.
#[derive(Clone, Debug, Default)]
pub struct GetFederationToken {
    /// The federated user's name.
    pub name: String,
    /// The duration in seconds; 0 means 12 hours.
    pub duration_seconds: u32,
    /// Session policies, as JSON. Without any, only resource policies can grant access.
    pub policies: Vec<String>,
    /// Session tags.
    pub tags: Vec<Tag>,
}

fn is_root(caller: &Caller) -> bool {
    caller.resolved.principal.kind == PrincipalKind::Root
}

fn session_seconds(caller: &Caller, requested: u32) -> Result<u32, ServiceError> {
    let lifetime_seconds = if requested == 0 { SECONDS_DEFAULT } else { requested };
    if !(SECONDS_MIN..=SECONDS_MAX).contains(&lifetime_seconds) {
        return Err(invalid(format!(
            "the session duration of {lifetime_seconds} seconds is not between {SECONDS_MIN} and \
             {SECONDS_MAX}"
        )));
    }
    Ok(if is_root(caller) { lifetime_seconds.min(ROOT_SECONDS_MAX) } else { lifetime_seconds })
}

/// Rejects temporary credentials; these operations require a long-term access key.
fn check_long_term(reference: &CallerRef, operation: &str) -> Result<(), ServiceError> {
    if matches!(reference.kind, caller_kind::ROOT | caller_kind::USER) {
        return Ok(());
    }
    Err(ServiceError::denied(format!("Cannot call {operation} with session credentials")))
}

/// Describes a session for the caller itself, starting at `now`.
fn session_spec(
    view: &View,
    caller: &Caller,
    kind: SessionKind,
    requested: u32,
    now: UnixMillis,
) -> Result<SessionSpec, ServiceError> {
    let state = view.account(caller.account)?;
    check_caller_status(view, state, &caller.reference, &caller.resolved, now)?;
    let lifetime_seconds = session_seconds(caller, requested)?;
    let subject = QuarantineSubject::from_caller(&caller.reference, &caller.resolved);
    Ok(SessionSpec {
        entity: subject.entity.to_owned(),
        lineage: subject.child_lineage(),
        ..SessionSpec::new(kind, caller.account, now, u64::from(lifetime_seconds) * 1000)
    })
}

/// Issues a session with the caller's own identity. As in AWS, this needs no permission, because it
/// is how a caller satisfies policies that require MFA. `mfa_at` is when the MFA code was verified,
/// in milliseconds since the Unix epoch.
pub fn get_session_token(
    view: &View,
    caller: &Caller,
    duration_seconds: u32,
    mfa_at: Option<u64>,
    now: UnixMillis,
    entropy: &mut dyn FnMut(&mut [u8]),
    key: &ClusterKey,
) -> Result<IssuedSession, ServiceError> {
    check_long_term(&caller.reference, "GetSessionToken")?;
    let mut spec = session_spec(view, caller, SessionKind::User, duration_seconds, now)?;
    spec.attributes.mfa_at = mfa_at;
    issue(view, spec, entropy, key)
}

/// Issues a session for a federated user. Its permissions are the intersection of the caller's
/// policies and the session policies.
pub fn get_federation_token(
    view: &View,
    caller: &Caller,
    request: &GetFederationToken,
    now: UnixMillis,
    entropy: &mut dyn FnMut(&mut [u8]),
    key: &ClusterKey,
) -> Result<IssuedSession, ServiceError> {
    check_long_term(&caller.reference, "GetFederationToken")?;
    let name = request.name.as_str();
    check_session_name(name)?;
    if name.len() > NAME_MAX {
        return Err(invalid(format!("the name `{name}` is longer than {NAME_MAX} characters")));
    }
    let mut caller = caller.clone();
    add_session_context_keys(&mut caller.context, &request.tags, &[], "");
    let resource =
        format!("arn:{}:sts::{}:federated-user/{name}", caller.state.partition(), caller.account);
    check(&caller, "sts:GetFederationToken", &resource)?;
    if !request.tags.is_empty() {
        check(&caller, "sts:TagSession", &resource)?;
    }
    check_policies(&request.policies)?;
    let mut spec =
        session_spec(view, &caller, SessionKind::Federated, request.duration_seconds, now)?;
    spec.attributes = attributes::attributes(&caller.reference, &request.tags, &[], "")?;
    name.clone_into(&mut spec.name);
    spec.policies = (!request.policies.is_empty()).then(|| request.policies.clone());
    issue(view, spec, entropy, key)
}
