//! Resolves the principal of a request, and checks that the caller is allowed to query it.

use std::sync::Arc;

use tidegate_base::{Arn, UnixMillis};
use tidegate_model::{
    AccountState, CallerRef, RequiredPermission, ResolvedCaller, TargetResource,
    node_local::QuarantineSubject,
};
use tidegate_policy::Budget;
use tidegate_replica::GroupId;

use super::{AuthorizationRequest, Veto, asserted, invalid, properties::OtherShapes, web_identity};
use crate::{
    Caller, Reason, ServiceError, View,
    authenticate::{check_permissions_within, check_principal},
    caller_token::is_caller_token,
    quarantine_status::find_quarantine,
};

/// The principal that a request is about.
pub(super) struct Subject {
    pub(super) resolved: Arc<ResolvedCaller>,
    /// The tags that its properties imply.
    pub(super) other_shapes: OtherShapes,
    /// The Raft group of its account.
    pub(super) group: GroupId,
    /// Set if every request must be denied, whatever the policies say.
    pub(super) veto: Option<Veto>,
    /// True if the request names the caller itself. No permission has been checked for that.
    pub(super) is_caller: bool,
}

pub(super) const AUTHORIZE: &str = "tidegate:Authorize";

fn principal_not_found(name: &str) -> ServiceError {
    ServiceError::new(
        Reason::NoSuchEntity,
        format!("the principal {name} is unknown to this node; it may not have propagated yet"),
    )
    .possibly_stale()
}

/// Resolves the principal of a request. Any principal other than the caller requires `permission`.
pub(super) fn subject(
    view: &View,
    caller: &Caller,
    request: &AuthorizationRequest<'_>,
    permission: &str,
    now: UnixMillis,
    budget: Budget<'_>,
) -> Result<Subject, ServiceError> {
    let (principal, state) = (request.principal, view.account(caller.account)?);
    let is_external = request.has_external_subject();
    if is_external && (principal.is_empty() || is_caller_token(principal)) {
        let message = "a subject or a web identity token needs a role's ARN as the principal";
        return Err(invalid(message.to_owned()));
    }
    let is_caller =
        !is_external && (principal.is_empty() || *principal == *caller.resolved.principal.arn);
    let (resolved, veto) = if is_caller_token(principal) {
        from_caller_token(view, caller, request.token_caller.as_ref(), permission, now, budget)?
    } else if is_caller {
        // A policy that allows everything would reveal the caller's explicit denies, and the error
        // for another owner would reveal which resources other accounts have registered.
        let owner = request.resource_owner;
        let has_other_owner = !owner.is_empty() && owner != caller.account.as_str();
        if !request.resource_policy.is_empty() || has_other_owner {
            check_query(caller, permission, &caller.resolved, budget)?;
        }
        (Arc::clone(&caller.resolved), None)
    } else {
        let resolved = from_arn(state, caller, principal, permission, budget)?;
        let denial = resolved.check_active(now.0).err();
        (resolved, denial.map(|denial| Veto::Credentials(denial.to_string())))
    };
    asserted::check_permission(state, caller, &resolved, request, budget)?;
    let other_shapes = OtherShapes::new(caller, &resolved, request, budget)?;
    let entity = QuarantineSubject::from_principal(caller.account.as_u64(), &resolved);
    let quarantine = find_quarantine(view, state, &entity, now).cloned().map(Veto::Quarantine);
    let (resolved, veto) = match (request.subject, &request.web_identity) {
        (None, None) => (resolved, veto),
        (Some(subject), None) => {
            (asserted::resolve(&resolved, subject, &request.context, now)?, veto)
        }
        (None, Some(token)) => {
            match web_identity::resolve(view, caller, Arc::clone(&resolved), token, now, budget) {
                // The quarantine decides even if the provider's keys are unavailable.
                Err(error) if error.reason == Reason::NotReady && quarantine.is_some() => {
                    (resolved, None)
                }
                result => result?,
            }
        }
        (Some(_), Some(_)) => {
            let message = "a request cannot have both a subject and a web identity token";
            return Err(invalid(message.to_owned()));
        }
    };
    let group = view.group_of(caller.account)?;
    Ok(Subject { resolved, other_shapes, group, veto: quarantine.or(veto), is_caller })
}

/// Checks that the caller has `permission` on the user or role with the ARN `principal`.
///
/// # Errors
///
/// `AccessDenied`, `NoSuchEntity`, `ValidationError`, or `LimitExceeded` if `budget` runs out.
pub fn check_can_query(
    view: &View,
    caller: &Caller,
    principal: &str,
    permission: &str,
    budget: Budget<'_>,
) -> Result<(), ServiceError> {
    from_arn(view.account(caller.account)?, caller, principal, permission, budget).map(drop)
}

/// Like [`check_principal`], but builds no request context if the caller's policies ignore it.
fn check_query(
    caller: &Caller,
    permission: &str,
    resolved: &ResolvedCaller,
    budget: Budget<'_>,
) -> Result<(), ServiceError> {
    // An audited request must record its checks.
    let is_allowed = permission == AUTHORIZE
        && caller.checks.is_none()
        && !caller.has_scps()
        && caller.resolved.can_always_query(&resolved.principal.principal_arn, budget);
    if is_allowed { Ok(()) } else { check_principal(caller, permission, resolved, budget) }
}

/// Looks up the user whose ARN is exactly `arn`, which needs no validation.
fn find_user(state: &AccountState, arn: &str, budget: Budget<'_>) -> Option<Arc<ResolvedCaller>> {
    let (prefix, _) = arn.split_once('/')?;
    let (_, name) = arn.rsplit_once('/').filter(|_| prefix.ends_with(":user"))?;
    let found = state.resolve_user(&name.to_ascii_lowercase())?;
    found.charge_compilation(budget);
    (*found.principal.arn == *arn).then_some(found)
}

/// Resolves a principal in `state`, the caller's account.
fn from_arn(
    state: &AccountState,
    caller: &Caller,
    principal: &str,
    permission: &str,
    budget: Budget<'_>,
) -> Result<Arc<ResolvedCaller>, ServiceError> {
    if let Some(user) = find_user(state, principal, budget) {
        check_query(caller, permission, &user, budget)?;
        return Ok(user);
    }
    let arn = Arn::parse(principal).map_err(|e| invalid(e.to_string()))?;
    let account = arn
        .account_id()
        .ok_or_else(|| invalid(format!("the principal ARN {principal} has no account id")))?;
    if account != caller.account {
        let message = format!("the principal {principal} is not in the caller's account");
        return Err(ServiceError::denied(message));
    }
    let found = resolve_principal(state, principal, &arn, budget);
    if let Ok(Some(resolved)) = &found {
        check_query(caller, permission, resolved, budget)?;
    } else {
        let required =
            RequiredPermission::new(permission, TargetResource::from_trusted_arn(principal));
        check_permissions_within(caller, &[required], budget)?;
    }
    found?.ok_or_else(|| principal_not_found(principal))
}

/// Resolves the principal of a caller token, including its session policies and tags.
fn from_caller_token(
    view: &View,
    caller: &Caller,
    token_caller: Option<&CallerRef>,
    permission: &str,
    now: UnixMillis,
    budget: Budget<'_>,
) -> Result<(Arc<ResolvedCaller>, Option<Veto>), ServiceError> {
    let token_caller = token_caller
        .ok_or_else(|| invalid("the caller token was not issued by this cluster".to_owned()))?;
    if token_caller.account != caller.account.as_u64() {
        return Err(ServiceError::denied("the principal is not in the caller's account"));
    }
    let state = view.account(caller.account)?;
    let (resolved, invalid_credentials) = match state.resolve(token_caller, now.0) {
        Ok(resolved) => (resolved, None),
        Err(rejection) => {
            let owner = state.resolve_owner(token_caller, now.0);
            let owner = owner.ok_or_else(|| principal_not_found("of the caller token"))?;
            (owner, Some(Veto::Credentials(rejection.message)))
        }
    };
    resolved.charge_compilation(budget);
    check_query(caller, permission, &resolved, budget)?;
    let veto = Veto::find(view, state, token_caller, &resolved, now)?.or(invalid_credentials);
    Ok((resolved, veto))
}

/// Looks up a principal that [`find_user`] did not find. Returns `None` if it is unknown here.
fn resolve_principal(
    state: &AccountState,
    principal: &str,
    arn: &Arn,
    budget: Budget<'_>,
) -> Result<Option<Arc<ResolvedCaller>>, ServiceError> {
    let resolve_role = |name: &str, session: &str| {
        let role = state.role(name).filter(|role| role.value.name == name)?;
        let found = state.resolve_role_session(&role.value.id, session)?;
        found.charge_compilation(budget);
        Some(found)
    };
    Ok(match (arn.service(), arn.resource().split('/').collect::<Vec<_>>().as_slice()) {
        ("iam", ["root"]) => Some(state.root()),
        ("iam", ["user", _, ..]) => None,
        ("iam", ["role", .., name]) => resolve_role(name, "decision")
            .filter(|found| *found.principal.principal_arn == *principal),
        ("sts", ["assumed-role", ..]) => {
            let message = format!(
                "{principal} is ambiguous, because sessions with the same name can have \
                 different policies and tags: use the caller token that GetCallerIdentity \
                 returns in `x-tidegate-caller`, or the role's ARN"
            );
            return Err(invalid(message));
        }
        _ => return Err(invalid(format!("{principal} is not a user, role or root user"))),
    })
}
