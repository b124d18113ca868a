//! `AssumeRoot`: task-scoped sessions for the root user of a member account.
//!
//! A cluster is one organization. The operator's account is the management account, and all others
//! are members.

use std::sync::Arc;

use tidegate_authn::{ClusterKey, SessionAttributes, SessionKind};
use tidegate_base::{AccountId, UnixMillis};
use tidegate_model::{
    AccountState,
    node_local::{QuarantineSubject, ROOT_ENTITY},
};
use tidegate_policy::{
    Action, CompiledPolicy, PolicyDocument, PolicyKind, PolicySet, PolicySource, Request,
    authorize,
    aws_managed::{self, ManagedPolicy},
};

use super::{
    AssumedRole,
    issue::{IssuedSession, SessionSpec, issue},
    lineage_of,
};
use crate::{
    Caller, Denial, Reason, ServiceError, View, check_caller_status,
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

/// Returns a member account's implicit trust policy, which trusts only the management account.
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

/// Returns the target account if it is a member, the caller is in the management account, and the
/// task's feature is enabled.
fn find_member<'v>(
    view: &'v View,
    caller: &Caller,
    target: AccountId,
    task: &str,
) -> Result<&'v Arc<AccountState>, String> {
    let manager = view.directory.cluster().map(|c| c.operator);
    if manager != Some(caller.account.as_u64()) {
        return Err("the account is not the management account of the organization".to_owned());
    }
    if target == caller.account {
        return Err("the target is the management account itself".to_owned());
    }
    let member_state =
        view.account(target).map_err(|_| "the target is not a member account".to_owned())?;
    let features = view.directory.features();
    let enabled = if SESSION_TASKS.contains(&task) {
        features.root_sessions
    } else {
        features.root_credentials
    };
    if enabled {
        Ok(member_state)
    } else {
        Err("the feature required for the task is not enabled".to_owned())
    }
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
    let member_state = find_member(view, caller, target, task).map_err(|reason| {
        let caller_arn = &principal.arn;
        let message = format!(
            "User: {caller_arn} is not authorized to perform: sts:AssumeRoot on resource: {arn} \
             because {reason}"
        );
        ServiceError::new(Reason::AccessDenied, message)
    })?;
    let root = QuarantineSubject { is_root: true, ..lineage_subject(target.as_u64(), &[]) };
    find_quarantine(view, member_state, &root, now)
        .map_or(Ok(()), |matched| Err(quarantine_error(matched)))
}

/// Checks that the caller's own policies allow `sts:AssumeRoot` on the target.
fn check_allowed(caller: &Caller, request: &AssumeRoot, arn: &str) -> Result<(), ServiceError> {
    let action = Action::parse("sts:AssumeRoot").map_err(|e| invalid(e.to_string()))?;
    let context = caller.context.clone().with("sts:TaskPolicyArn", request.task_policy.as_str());
    let limit = tidegate_policy::WorkLimit::new(crate::authenticate::ENFORCEMENT_STEPS);
    let policy_request = Request {
        budget: limit.budget(),
        organization: caller.organization.as_deref(),
        ..Request::new(&caller.resolved.principal, &action, arn, &context)
    };
    let set = PolicySet {
        resource: member_trust_policy(&caller.state),
        ..caller.resolved.policies.clone()
    };
    let decision = authorize(&set, &policy_request);
    limit.budget().check()?;
    match decision.access_denied_message(&policy_request) {
        Some(message) => Err(ServiceError::new(Reason::AccessDenied, message)
            .with_denial(Denial::new(&policy_request, &decision))),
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
/// `AccessDenied` unless the caller is in the management account, its policies allow the action,
/// the target is a member, and the task's feature is enabled. `ValidationError` if the policy is
/// not a task policy or the duration is too long.
pub fn assume_root(
    view: &View,
    caller: &Caller,
    request: &AssumeRoot,
    now: UnixMillis,
    entropy: &mut dyn FnMut(&mut [u8]),
    key: &ClusterKey,
) -> Result<AssumedRole, ServiceError> {
    let arn = match view.account(request.target) {
        Ok(target) => target.root_arn(),
        Err(_) => format!("arn:{}:iam::{}:root", caller.state.partition(), request.target),
    };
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
    check_allowed(caller, request, &arn)?;
    check_root_target(view, caller, &caller.resolved.principal, request.target, &arn, &task, now)?;
    let subject = QuarantineSubject::from_caller(&caller.reference, &caller.resolved);
    let spec = SessionSpec {
        federation: None,
        kind: SessionKind::Role,
        account: request.target.as_u64(),
        entity: ROOT_ENTITY.to_owned(),
        name: "root".to_owned(),
        issued: now.0,
        min_issue_time: 0,
        expires: now.0 + u64::from(seconds) * 1000,
        policies: Some(vec![ALLOW_ALL.to_owned(), policy.document.to_string()]),
        lineage: lineage_of(&subject, request.target.as_u64())?,
        attributes: SessionAttributes {
            source_identity: caller.reference.source_identity.clone(),
            ..SessionAttributes::default()
        },
    };
    let IssuedSession { session, token } = issue(view, spec, entropy, key)?;
    Ok(AssumedRole { session, arn, token })
}
