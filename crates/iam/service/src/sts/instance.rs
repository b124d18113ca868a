//! Role credentials for workloads that authenticate with an instance secret. Any node can issue
//! them.

use tidegate_authn::{ClusterKey, InstanceSecret, Session};
use tidegate_base::UnixMillis;
use tidegate_model::{
    AccountState, EntityKind, ResourceKind,
    resource::{EC2, Instance, ResourceBody, instance_role},
};

use super::{
    issue::{IssuedSession, SessionSpec, issue},
    trust::service_can_assume,
};
use crate::{
    Reason, ServiceError, View, default_context_keys, quarantine_status::check_not_quarantined,
};

const DEFAULT_DURATION_SECONDS: u32 = 3_600;
const DURATION_SECONDS_RANGE: core::ops::RangeInclusive<u32> = 900..=21_600;

/// An instance's role credentials and metadata.
#[derive(Clone, Debug)]
pub struct InstanceCredentials {
    /// The instance's region.
    pub region: String,
    /// The partition of the instance's account.
    pub partition: String,
    /// The role's name.
    pub role_name: String,
    /// The role's ARN.
    pub role_arn: String,
    /// The ARN and unique id of the instance profile; empty if the role is attached directly.
    pub profile: (String, String),
    /// The session.
    pub session: Session,
    /// The session token.
    pub token: String,
}

/// Returns the same error for an unknown instance and a wrong secret.
fn invalid_proof() -> ServiceError {
    let message = "the instance or its secret is unknown to this node; it may not have \
         propagated yet, or the instance was deregistered";
    ServiceError::new(Reason::InvalidClientTokenId, message)
}

fn profile(state: &AccountState, instance: &Instance) -> (String, String) {
    let kind = ResourceKind::InstanceProfile;
    let found = state.resource(kind, &instance.profile).map(|r| &r.value);
    found.map_or_else(Default::default, |p| (kind.arn(state, &p.path, &p.name), p.id.clone()))
}

/// Issues credentials for an instance's role. The trust policy is evaluated on every request. A
/// `seconds` of 0 means one hour.
///
/// # Errors
///
/// Fails if the instance is unknown to this node, the secret is wrong, the instance has no role
/// that trusts `ec2.amazonaws.com`, or the role is quarantined.
pub fn instance_credentials(
    view: &View,
    proof: &InstanceSecret,
    seconds: u32,
    now: UnixMillis,
    entropy: &mut dyn FnMut(&mut [u8]),
    key: &ClusterKey,
) -> Result<InstanceCredentials, ServiceError> {
    let state = view.find_account(proof.account)?.ok_or_else(invalid_proof)?;
    let found =
        state.resource(ResourceKind::Instance, &proof.instance).ok_or_else(invalid_proof)?;
    let Some(ResourceBody::Instance(registered)) = &found.value.body else {
        return Err(invalid_proof());
    };
    if !proof.matches_hash(&registered.secret_hash) {
        return Err(invalid_proof());
    }
    let no_role = || ServiceError::denied(format!("the instance {} has no role", proof.instance));
    let role = &instance_role(state, registered).ok_or_else(no_role)?.value;
    let arn = ResourceKind::Instance.arn(state, &found.value.path, &found.value.name);
    if !service_can_assume(view, state, role, EC2, &arn, default_context_keys(now))? {
        let message =
            format!("the trust policy of role {} does not allow {EC2} to assume it", role.name);
        return Err(ServiceError::denied(message));
    }
    check_not_quarantined(view, state, &role.id, now)?;
    // A restore quarantines an instance that was deregistered after its backup.
    check_not_quarantined(view, state, &found.value.name, now)?;
    let seconds = if seconds == 0 { DEFAULT_DURATION_SECONDS } else { seconds };
    if !DURATION_SECONDS_RANGE.contains(&seconds) {
        let message = format!(
            "the duration of {seconds} seconds is not between {} and {}",
            DURATION_SECONDS_RANGE.start(),
            DURATION_SECONDS_RANGE.end()
        );
        return Err(ServiceError::new(Reason::ValidationError, message));
    }
    let millis = u64::from(seconds) * 1000;
    let spec = SessionSpec::for_role(view, state, role, &found.value.name, now, millis);
    let IssuedSession { session, token } = issue(view, spec, entropy, key)?;
    Ok(InstanceCredentials {
        region: found.value.path.clone(),
        partition: state.partition().to_owned(),
        role_name: role.name.clone(),
        role_arn: state.arn(EntityKind::Role, &role.path, &role.name),
        profile: profile(state, registered),
        session,
        token,
    })
}
