//! Role credentials for workloads that authenticate with an instance secret. Any node can issue
//! them.

use tidegate_authn::{ClusterKey, InstanceSecret, Session, SessionAttributes, SessionKind};
use tidegate_base::UnixMillis;
use tidegate_model::{
    AccountState, EntityKind, ResourceKind,
    resource::{EC2, Instance, Resource, ResourceBody, instance_role},
};

use super::{
    issue::{IssuedSession, SessionSpec, issue},
    min_issue_time,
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

fn instance(resource: &Resource) -> Option<&Instance> {
    match &resource.body {
        Some(ResourceBody::Instance(instance)) => Some(instance),
        _ => None,
    }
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
    let registered = instance(&found.value).ok_or_else(invalid_proof)?;
    if !proof.matches_hash(&registered.secret_hash) {
        return Err(invalid_proof());
    }
    let denied = |message: String| ServiceError::new(Reason::AccessDenied, message);
    let role = instance_role(state, registered)
        .ok_or_else(|| denied(format!("the instance {} has no role", proof.instance)))?;
    let role = &role.value;
    let arn = ResourceKind::Instance.arn(state, &found.value.path, &found.value.name);
    if !service_can_assume(view, state, role, EC2, &arn, default_context_keys(now))? {
        let message =
            format!("the trust policy of role {} does not allow {EC2} to assume it", role.name);
        return Err(denied(message));
    }
    let account = proof.account.as_u64();
    check_not_quarantined(view, state, &role.id, now)?;
    let seconds = if seconds == 0 { DEFAULT_DURATION_SECONDS } else { seconds };
    if !DURATION_SECONDS_RANGE.contains(&seconds) {
        let message = format!(
            "the duration of {seconds} seconds is not between {} and {}",
            DURATION_SECONDS_RANGE.start(),
            DURATION_SECONDS_RANGE.end()
        );
        return Err(ServiceError::new(Reason::ValidationError, message));
    }
    let spec = SessionSpec {
        federation: None,
        kind: SessionKind::Role,
        account,
        entity: role.id.clone(),
        name: found.value.name.clone(),
        issued: now.0,
        min_issue_time: min_issue_time(view, state, &role.id, now),
        expires: now.0 + u64::from(seconds) * 1000,
        policies: None,
        lineage: Vec::new(),
        attributes: SessionAttributes::default(),
    };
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
