//! STS: issues temporary credentials at any node. `AssumeRole` is here; the other operations are in
//! submodules.

mod assume_root;
mod attributes;
mod instance;
mod issue;
pub(crate) mod trust;
mod user;
mod workload;

use std::{sync::Arc, time::Duration};

use tidegate_authn::{ClusterKey, Session, SessionAttributes, is_session_name};
use tidegate_base::{AccountId, Arn, ArnRef, UnixMillis};
use tidegate_model::{
    AccountState,
    command::caller_kind,
    node_local::{CLOCK_SKEW_MAX_MILLIS, QuarantineSubject, revoked_before},
    record::{Role, Tag},
    sign_in::sign_in_session_name,
};
use tidegate_policy::{
    Action, Context, Decision, PolicyType, Principal, PrincipalKind, Request, ResourceFacts,
    SessionContext,
};

use self::trust::{CROSS_ACCOUNT_STEPS, TargetRole, TrustCheck, is_granted, required_actions};
pub use self::{
    assume_root::{AssumeRoot, assume_root},
    attributes::{add_session_context_keys, check_tags},
    instance::{InstanceCredentials, instance_credentials},
    issue::IssuedSession,
    user::{GetFederationToken, get_federation_token, get_session_token},
    workload::{AssumeRoleAsService, Impersonation, assume_role_as_service, impersonate},
};
pub(crate) use self::{
    assume_root::{check_root_target, find_task, root_access},
    attributes::attributes,
    issue::{SessionSpec, check_policies, issue},
};
use crate::{
    Caller, Denial, Reason, ServiceError, View, authenticate::ENFORCEMENT_STEPS,
    authenticate::guardrails::Memberships, check_caller_status, claim_validator, error::invalid,
    quarantine_status::check_not_quarantined, quarantine_status::rebase_lineage,
    quarantine_status::sign_in_expiration,
};

/// The parameters of `AssumeRole`.
#[derive(Clone, Debug, Default)]
pub struct AssumeRole {
    /// The ARN of the role to assume.
    pub role_arn: String,
    /// The session's name.
    pub session_name: String,
    /// The duration in seconds; 0 means one hour.
    pub duration_seconds: u32,
    /// Session policies, as JSON.
    pub policies: Vec<String>,
    /// Session tags.
    pub tags: Vec<Tag>,
    /// Keys of the tags that chained sessions inherit.
    pub transitive_tag_keys: Vec<String>,
    /// The source identity, which chained sessions inherit. If empty, that of the caller's session
    /// is used.
    pub source_identity: String,
    /// The external id agreed with the role's owner; empty if none.
    pub external_id: String,
    /// When the caller's MFA code for this request was verified, in milliseconds since the Unix
    /// epoch.
    pub mfa_at: Option<u64>,
}

/// A role session and its token.
#[derive(Clone, Debug)]
pub struct AssumedRole {
    /// The session.
    pub session: Session,
    /// The assumed-role ARN.
    pub arn: String,
    /// The session token.
    pub token: String,
}

const CHAINED_SECONDS_MAX: u32 = 3_600;
pub(crate) const SESSION_SECONDS_MIN: u32 = 900;
/// Maximum number of entries in a session's lineage, enough for a chain of fifteen roles. All
/// entries are stored in the token.
const LINEAGE_MAX: usize = 32;

pub(crate) fn check_session_name(name: &str) -> Result<(), ServiceError> {
    if is_session_name(name) {
        return Ok(());
    }
    Err(invalid(format!(
        "the role session name `{name}` must be 2 to 64 letters, digits or +=,.@_-"
    )))
}

/// Separates the readable part of a [derived session name](crate::derived_session_name) from its
/// hash.
pub(crate) const DERIVED_NAME_MARKER: &str = ".sso.";
pub(crate) const DERIVED_NAME_HASH_DIGITS: usize = 32;

/// Returns true if `name` has the form of a derived session name, which belongs to one subject.
pub(crate) fn is_derived_name(name: &str) -> bool {
    name.to_ascii_lowercase().rsplit_once(DERIVED_NAME_MARKER).is_some_and(|(_, hash)| {
        hash.len() == DERIVED_NAME_HASH_DIGITS && hash.bytes().all(|b| b.is_ascii_hexdigit())
    })
}

pub(crate) fn foreign_name(name: &str) -> ServiceError {
    invalid(format!("the role session name `{name}` belongs to another subject"))
}

/// Returns the caller's principal, with the MFA code that came with the request.
fn principal_with_mfa(caller: &Caller, mfa_at: Option<u64>, now: UnixMillis) -> Principal {
    let mut principal = caller.resolved.principal.clone();
    if let Some(mfa_time) = mfa_at {
        let session = principal.session.as_deref().cloned().unwrap_or_default();
        let age = Duration::from_millis(now.0.saturating_sub(mfa_time));
        principal.session = Some(Arc::new(SessionContext::with_mfa(session, age)));
    }
    principal
}

/// Fails unless the trust policy and the caller's own policies allow `action`.
fn enforce(
    caller: &Caller,
    trust: &TrustCheck<'_>,
    action: &str,
    steps: u64,
    record: impl FnOnce(&str, &Decision),
) -> Result<(), ServiceError> {
    let parsed = Action::parse(action).map_err(|e| invalid(e.to_string()))?;
    caller.metered(steps, |budget| {
        let request = trust.request(&parsed, budget);
        let decision = trust.authorize(&request);
        budget.check()?;
        let is_granted = is_granted(&decision);
        if is_granted || !decision.is_allowed() {
            record(request.resource, &decision);
        }
        if is_granted {
            return Ok(());
        }
        Err(denied_by(&request, &decision))
    })
}

/// Returns the error for a denied request. It gives a reason only if that is an SCP or an RCP.
fn denied_by(request: &Request<'_>, decision: &Decision) -> ServiceError {
    let mut error = denied(&request.principal.arn, request.action.as_str(), request.resource);
    if decision.policy_type.is_some_and(PolicyType::is_guardrail)
        && let Some(message) = decision.access_denied_message(request)
    {
        error.message = message;
    }
    error.with_denial(Denial::new(request, decision))
}

/// Returns a denial that reveals nothing about the role, not even whether it exists. Used for
/// missing roles and roles in other accounts.
fn opaque_denial(
    view: &View,
    caller: &Caller,
    principal: &Principal,
    context: &Context,
    action: &str,
    role_arn: &str,
) -> ServiceError {
    let error = denied(&principal.arn, action, role_arn);
    let Ok(action) = Action::parse(action) else { return error };
    let memberships = Memberships::new(view, Some(caller), AccountId::in_arn(role_arn));
    let guardrails = memberships.guardrails().without_foreign_rcps();
    let detailed = caller.metered(ENFORCEMENT_STEPS, |budget| {
        let request = Request { budget, ..Request::new(principal, &action, role_arn, context) };
        let decision = guardrails.authorize(&caller.resolved.policies, &request);
        budget.check()?;
        Ok(denied_by(&request, &decision))
    });
    detailed.unwrap_or(error)
}

/// Returns the error for a role ARN that does not parse. AWS does not validate the account field:
/// an account ID of the wrong length is treated like an account that does not exist.
fn unparsable_role(caller: &Caller, request: &AssumeRole) -> ServiceError {
    let arn = &request.role_arn;
    match ArnRef::parse(arn) {
        Some(ArnRef { partition, service: "iam", account, resource, .. })
            if !partition.is_empty()
                && account.bytes().all(|b| b.is_ascii_digit())
                && resource.starts_with("role/") =>
        {
            denied(&caller.resolved.principal.arn, "sts:AssumeRole", arn)
                .with_hint("(an account ID has 12 digits)")
        }
        _ => invalid(format!("{arn} is invalid")),
    }
}

fn denied(caller: &str, action: &str, role: &str) -> ServiceError {
    let message =
        format!("User: {caller} is not authorized to perform: {action} on resource: {role}");
    ServiceError::denied(message)
}

/// Rejects the root user, as AWS does.
///
/// # Errors
///
/// `AccessDenied` if the caller is a root user.
pub fn check_can_assume_roles(caller: &Caller) -> Result<(), ServiceError> {
    check_not_root(&caller.resolved.principal)
}

/// Like [`check_can_assume_roles`], for any principal.
pub(crate) fn check_not_root(principal: &Principal) -> Result<(), ServiceError> {
    if principal.kind != PrincipalKind::Root {
        return Ok(());
    }
    Err(ServiceError::denied("Roles may not be assumed by root accounts."))
}

/// Returns true if a role that `caller` assumes is limited to one hour. AWS applies the limit to
/// all temporary credentials, including those from `GetSessionToken` and `aws login`, but not to a
/// user who switches roles in the console.
pub fn is_role_chaining(caller: &Caller, now: UnixMillis) -> bool {
    match caller.reference.kind {
        caller_kind::ROOT | caller_kind::USER => false,
        caller_kind::USER_SESSION => sign_in_session_name(&caller.reference.lineage)
            .and_then(|name| caller.state.sign_in_session(&name, now.0))
            .is_none_or(|session| session.grant.is_some()),
        _ => true,
    }
}

/// Validates the requested session duration and applies the default.
fn session_seconds(is_chained: bool, requested: u32, role: &Role) -> Result<u32, ServiceError> {
    let duration_seconds = if requested == 0 { CHAINED_SECONDS_MAX } else { requested };
    if duration_seconds < SESSION_SECONDS_MIN {
        return Err(invalid(format!(
            "the session duration of {duration_seconds} seconds is below the minimum of \
             {SESSION_SECONDS_MIN}"
        )));
    }
    if is_chained && duration_seconds > CHAINED_SECONDS_MAX {
        return Err(invalid(
            "The requested DurationSeconds exceeds the 1 hour session limit for roles assumed by \
             role chaining.",
        ));
    }
    if duration_seconds > role.session_seconds_max {
        return Err(invalid(
            "The requested DurationSeconds exceeds the MaxSessionDuration set for this role.",
        ));
    }
    Ok(duration_seconds)
}

/// Issues a role session. The role's trust policy must allow it. The caller's own policies must
/// also allow it, unless the role is in the same account and its trust policy names the caller
/// directly.
pub fn assume_role(
    view: &View,
    caller: &Caller,
    request: &AssumeRole,
    now: UnixMillis,
    entropy: &mut dyn FnMut(&mut [u8]),
    key: &ClusterKey,
) -> Result<AssumedRole, ServiceError> {
    check_can_assume_roles(caller)?;
    if Arn::parse(&request.role_arn).is_err() {
        return Err(unparsable_role(caller, request));
    }
    let name = request.session_name.as_str();
    check_session_name(name)?;
    if name != caller.reference.session && is_derived_name(name) {
        return Err(foreign_name(name));
    }
    let (tags, transitive) = (&request.tags, &request.transitive_tag_keys);
    let attributes = attributes(&caller.reference, tags, transitive, &request.source_identity)?;
    let principal = principal_with_mfa(caller, request.mfa_at, now);
    let mut context = caller.context.clone().with("sts:RoleSessionName", name);
    if !request.external_id.is_empty() {
        context.insert("sts:ExternalId", request.external_id.as_str());
    }
    add_session_context_keys(&mut context, tags, transitive, &attributes.source_identity);
    let opaque =
        |action| opaque_denial(view, caller, &principal, &context, action, &request.role_arn);
    let target = TargetRole::find(view, caller.account, &principal, &request.role_arn)?
        .ok_or_else(|| opaque("sts:AssumeRole"))?;
    let (state, role, account) = (target.state, target.role, target.state.id());
    let trust = target.check(view, caller, &principal, &caller.resolved.policies, context.clone());
    let is_same_account = account == caller.account;
    let steps = if is_same_account { ENFORCEMENT_STEPS } else { u64::from(CROSS_ACCOUNT_STEPS) };
    for action in required_actions(&attributes) {
        enforce(caller, &trust, action, steps, |role, decision| match &caller.checks {
            Some(checks) if is_same_account => checks.record(action, role, decision),
            // The caller's audit record reveals nothing about another account's trust policy.
            Some(checks) => checks.add_to_history(action, role, decision),
            None => {}
        })
        .map_err(|error| if is_same_account { error } else { opaque(action) })?;
    }
    let is_chained = is_role_chaining(caller, now);
    let duration_seconds = session_seconds(is_chained, request.duration_seconds, role)?;
    let lineage = checked_lineage(view, caller, &target, now)?;
    check_policies(&request.policies)?;
    let is_assumed_with_mfa = request.mfa_at.or(caller.reference.mfa_at).is_some();
    // Identity tokens are limited by this expiration, and cannot be revoked with the sign-in.
    let end = sign_in_expiration(view, &caller.state, &caller.reference.lineage, now);
    let remaining = end.map_or(u64::MAX, |end| end.saturating_sub(now.0));
    let millis = remaining.min(u64::from(duration_seconds) * 1000);
    let spec = SessionSpec {
        policies: (!request.policies.is_empty()).then(|| request.policies.clone()),
        lineage,
        attributes: SessionAttributes { is_assumed_with_mfa, ..attributes },
        ..SessionSpec::for_role(view, state, role, name, now, millis)
    };
    let IssuedSession { session, token } = issue(view, spec, entropy, key)?;
    let arn = state.session_arn(&role.name, name);
    Ok(AssumedRole { session, arn, token })
}

/// Returns the facts about a role that its trust policy can test, and adds its tags to `context`.
pub(crate) fn role_facts(role: &Role, context: &mut Context) -> ResourceFacts {
    for tag in &role.tags {
        context.insert(&format!("iam:ResourceTag/{}", tag.key), tag.value.as_str());
    }
    let tags = role.tags.iter().map(Tag::to_pair);
    ResourceFacts { tags: tags.collect(), ..ResourceFacts::default() }
}

/// Checks that neither the caller nor the role is quarantined, and returns the new session's
/// lineage.
fn checked_lineage(
    view: &View,
    caller: &Caller,
    target: &TargetRole<'_>,
    now: UnixMillis,
) -> Result<Vec<String>, ServiceError> {
    let caller_state = view.account(caller.account)?;
    check_caller_status(view, caller_state, &caller.reference, &caller.resolved, now)?;
    let subject = QuarantineSubject::from_caller(&caller.reference, &caller.resolved);
    check_not_quarantined(view, target.state, &target.role.id, now)?;
    lineage_of(caller_state, &subject, target.state.id().as_u64())
}

/// Returns the lineage of a session that `subject`, a caller in `home`, creates in account `to`.
pub(crate) fn lineage_of(
    home: &AccountState,
    subject: &QuarantineSubject<'_>,
    to: u64,
) -> Result<Vec<String>, ServiceError> {
    let mut lineage = subject.child_lineage();
    lineage.extend(home.chained_lineage_entry(subject.entity));
    let lineage = rebase_lineage(lineage, subject.account, to);
    if lineage.len() > LINEAGE_MAX {
        return Err(ServiceError::new(
            Reason::LimitExceeded,
            format!(
                "the role chain is too long: a session's lineage is limited to {LINEAGE_MAX} \
                 entries"
            ),
        ));
    }
    Ok(lineage)
}

/// Returns the earliest issue time at which a new session is not covered by a known revocation of
/// the role's sessions, or 0 if there is none.
fn min_issue_time(view: &View, state: &AccountState, role_id: &str, now: UnixMillis) -> u64 {
    match revoked_before(Some(&view.region), state, role_id, now.0, &claim_validator(view, state)) {
        0 => 0,
        before => before.saturating_add(CLOCK_SKEW_MAX_MILLIS),
    }
}

#[cfg(test)]
pub(crate) mod tests;
