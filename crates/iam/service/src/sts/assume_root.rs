//! `AssumeRoot`: task-scoped sessions for the root user of a member account.
//!
//! The caller is a user or role of the organization's management account, or of IAM's delegated
//! administrator. The session is the member's root user, so the member's SCPs apply to it.

use std::sync::Arc;

use tidegate_authn::{ClusterKey, SessionAttributes, SessionKind};
use tidegate_base::{AccountId, UnixMillis};
use tidegate_model::{
    AccountState, OrganizationState,
    node_local::{QuarantineSubject, ROOT_ENTITY},
    organization::IAM_SERVICE_PRINCIPAL,
};
use tidegate_policy::{
    Action, CompiledPolicy, PolicyDocument, PolicyKind, PolicySet, PolicySource, PrincipalKind,
    Request,
    aws_managed::{self, ManagedPolicy},
};

use super::{
    AssumedRole,
    issue::{IssuedSession, SessionSpec, issue},
    lineage_of,
};
use crate::{
    Caller, Denial, ServiceError, View,
    authenticate::guardrails::Memberships,
    check_caller_status,
    error::invalid,
    quarantine_status::lineage_subject,
    quarantine_status::{find_quarantine, quarantine_error},
};

/// Maximum and default session duration.
const SECONDS_MAX: u32 = 900;
/// ARN prefix of the root task policies, in the `aws` partition.
const TASK_POLICY_PREFIX: &str = "arn:aws:iam::aws:policy/root-task/";
/// Tasks that act on the account's resources. All other tasks manage the root user's credentials.
const SESSION_TASKS: [&str; 2] = ["S3UnlockBucketPolicy", "SQSUnlockQueuePolicy"];
const NOT_A_MEMBER: &str = "the target is not a member account";

/// Task policies only deny what is outside the task, so the session also needs an allow.
const ALLOW_ALL: &str =
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#;

/// The parameters of `AssumeRoot`.
#[derive(Clone, Debug)]
pub struct AssumeRoot {
    /// The member account.
    pub target: AccountId,
    /// The ARN of the task policy.
    pub task_policy: String,
    /// The duration in seconds; 0 means the maximum.
    pub duration_seconds: u32,
}

/// Returns a member account's implicit trust policy. [`root_access`] limits who can be `manager`.
fn member_trust_policy(manager: &AccountState) -> Option<Arc<CompiledPolicy>> {
    let manager = manager.root_arn();
    let text = format!(
        concat!(
            r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow","#,
            r#""Principal":{{"AWS":"{manager}"}},"Action":"sts:AssumeRoot"}}}}"#,
        ),
        manager = manager,
    );
    let document = PolicyDocument::parse(&text, PolicyKind::Trust).ok()?;
    let source = PolicySource::Trust("root".into());
    Some(Arc::new(CompiledPolicy::compile(source, &document)))
}

/// Returns the organization in which `manager` manages root access to `target`, or else the reason
/// that it does not. The reason reveals nothing about accounts outside that organization.
pub(crate) fn root_access(
    view: &View,
    manager: AccountId,
    target: AccountId,
) -> Result<&OrganizationState, &'static str> {
    let organization = view.directory.organization_of(manager);
    let organization = organization.filter(|found| found.can_manage_root_access(manager)).ok_or(
        "the account is neither the management account of an organization nor the delegated \
         administrator for IAM",
    )?;
    if target == organization.management_account() {
        return Err("the target is the management account");
    }
    organization.member(target).map(|_| organization).ok_or(NOT_A_MEMBER)
}

/// Checks that the organization has enabled what `task` requires.
fn check_enabled(organization: &OrganizationState, task: &str) -> Result<(), &'static str> {
    if !organization.record().has_service_access(IAM_SERVICE_PRINCIPAL) {
        return Err("trusted access for IAM is not enabled in the organization");
    }
    let features = organization.record().features;
    let is_enabled = if SESSION_TASKS.contains(&task) {
        features.root_sessions
    } else {
        features.root_credentials
    };
    is_enabled.then_some(()).ok_or("the feature required for the task is not enabled")
}

/// Checks that `principal`, of the caller's account, can assume the root user `arn` of `target` for
/// `task`, provided that its policies allow it.
///
/// # Errors
/// `AccessDenied`; `Quarantined` if the root user or its account is quarantined.
pub(crate) fn check_root_target(
    view: &View,
    caller: &Caller,
    principal: &tidegate_policy::Principal,
    target: AccountId,
    arn: &str,
    task: &str,
    now: UnixMillis,
) -> Result<(), ServiceError> {
    let denied = |reason: &str| {
        let caller_arn = &principal.arn;
        let message = format!(
            "User: {caller_arn} is not authorized to perform: sts:AssumeRoot on resource: {arn} \
             because {reason}"
        );
        ServiceError::denied(message)
    };
    if principal.kind == PrincipalKind::Root {
        return Err(denied("root user credentials cannot call it"));
    }
    let organization = root_access(view, caller.account, target).map_err(denied)?;
    check_enabled(organization, task).map_err(denied)?;
    let member_state = view.find_account(target)?.ok_or_else(|| denied(NOT_A_MEMBER))?;
    let root = QuarantineSubject { is_root: true, ..lineage_subject(target.as_u64(), &[]) };
    find_quarantine(view, member_state, &root, now)
        .map_or(Ok(()), |matched| Err(quarantine_error(matched)))
}

/// Checks that the caller's policies, its SCPs and the RCPs allow `sts:AssumeRoot` on the target.
fn check_allowed(
    view: &View,
    caller: &Caller,
    request: &AssumeRoot,
    arn: &str,
) -> Result<(), ServiceError> {
    let action = Action::parse("sts:AssumeRoot").map_err(|e| invalid(e.to_string()))?;
    let context = caller.context.clone().with("sts:TaskPolicyArn", request.task_policy.as_str());
    let policy_request = Request::new(&caller.resolved.principal, &action, arn, &context);
    let set = PolicySet {
        resource: member_trust_policy(&caller.state),
        ..caller.resolved.policies.clone()
    };
    // Any other target is rejected afterward, and its RCPs would reveal that it exists.
    let owner = Some(request.target).filter(|id| root_access(view, caller.account, *id).is_ok());
    let memberships = Memberships::new(view, Some(caller), owner);
    // A target in another organization is rejected later, without revealing its RCPs.
    let guardrails = memberships.guardrails().without_foreign_rcps();
    let decision = caller.metered(crate::authenticate::ENFORCEMENT_STEPS, |budget| {
        let decision = guardrails.authorize(&set, &Request { budget, ..policy_request });
        budget.check()?;
        Ok(decision)
    })?;
    match decision.access_denied_message(&policy_request) {
        Some(message) => {
            Err(ServiceError::denied(message).with_denial(Denial::new(&policy_request, &decision)))
        }
        None => Ok(()),
    }
}

/// Returns the name and policy of a root task. `arn` is in the caller's partition.
pub(crate) fn find_task(
    caller: &Caller,
    arn: &str,
) -> Result<(String, &'static ManagedPolicy), ServiceError> {
    let canonical_arn = caller.state.aws_managed(arn);
    let matched = canonical_arn.and_then(|canonical_arn| {
        let name =
            canonical_arn.strip_prefix(TASK_POLICY_PREFIX).filter(|t| !t.is_empty())?.to_owned();
        Some((name, aws_managed::find(&canonical_arn)?))
    });
    matched.ok_or_else(|| invalid(format!("The policy {arn} is not a root task policy.")))
}

/// Issues a session for a member account's root user that is limited to one task.
///
/// # Errors
///
/// `AccessDenied` unless the caller is a user or role of an account that manages root access to the
/// target, its policies allow the action, and the task's feature is enabled. `ValidationError` if
/// the policy is not a task policy or the duration is too long.
pub fn assume_root(
    view: &View,
    caller: &Caller,
    request: &AssumeRoot,
    now: UnixMillis,
    entropy: &mut dyn FnMut(&mut [u8]),
    key: &ClusterKey,
) -> Result<AssumedRole, ServiceError> {
    // All members of an organization are in the same partition.
    let arn = format!("arn:{}:iam::{}:root", caller.state.partition(), request.target);
    let (task, policy) = find_task(caller, &request.task_policy)?;
    let seconds =
        if request.duration_seconds == 0 { SECONDS_MAX } else { request.duration_seconds };
    if seconds > SECONDS_MAX {
        return Err(invalid(format!(
            "the session duration of {seconds} seconds exceeds the maximum of {SECONDS_MAX}"
        )));
    }
    check_caller_status(view, &caller.state, &caller.reference, &caller.resolved, now)?;
    // Authorize first, so that errors do not reveal which accounts exist.
    check_allowed(view, caller, request, &arn)?;
    check_root_target(view, caller, &caller.resolved.principal, request.target, &arn, &task, now)?;
    let subject = QuarantineSubject::from_caller(&caller.reference, &caller.resolved);
    let spec = SessionSpec {
        entity: ROOT_ENTITY.to_owned(),
        name: "root".to_owned(),
        policies: Some(vec![ALLOW_ALL.to_owned(), policy.document.to_string()]),
        lineage: lineage_of(&caller.state, &subject, request.target.as_u64())?,
        attributes: SessionAttributes {
            source_identity: caller.reference.source_identity.clone(),
            ..SessionAttributes::default()
        },
        ..SessionSpec::new(SessionKind::Role, request.target, now, u64::from(seconds) * 1000)
    };
    let IssuedSession { session, token } = issue(view, spec, entropy, key)?;
    Ok(AssumedRole { session, arn, token })
}
