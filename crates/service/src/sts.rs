//! Sessions, issued at any node: those of roles here, those that users ask for themselves in a file of their own.

mod assume_root;
mod attributes;
mod instance;
mod issue;
pub(crate) mod trust;
mod user;

use std::{sync::Arc, time::Duration};

use tidegate_authn::{ClusterKey, Session, SessionKind};
use tidegate_model::{
    AccountState,
    command::caller_kind,
    record::{Role, Tag},
    region::{CLOCK_SKEW_MAX_MILLIS, Subject, void_before},
};
use tidegate_policy::{
    Action, Arn, Context, Principal, PrincipalKind, Request, ResourceFacts, SessionContext,
    UnixMillis, WorkLimit, authorize,
};

use self::trust::{CROSS_ACCOUNT_STEPS, TargetRole, TrustCheck, is_granted, required_actions};
pub use self::{
    assume_root::{AssumeRoot, assume_root},
    attributes::{check_tags, describe},
    instance::{InstanceCredentials, instance_credentials},
    issue::Issued,
    user::{GetFederationToken, get_federation_token, get_session_token},
};
pub(crate) use self::{
    assume_root::{check_root_target, find_task},
    attributes::attributes,
    issue::{Order, check_policies, issue},
};
use crate::{
    Caller, Denial, Reason, ServiceError, View, authenticate::ENFORCEMENT_STEPS, check_standing,
    judge, standing::lineage_across,
};

/// Asks for a session of a role.
#[derive(Clone, Debug, Default)]
pub struct AssumeRole {
    /// The role.
    pub role_arn: String,
    /// The session's name.
    pub session_name: String,
    /// How long, in seconds; 0: an hour.
    pub duration_seconds: u32,
    /// Session policies, as JSON.
    pub policies: Vec<String>,
    /// Tags of the session.
    pub tags: Vec<Tag>,
    /// Keys of the tags that sessions made from this one have too.
    pub transitive_tag_keys: Vec<String>,
    /// The name that sticks to the session and to all made from it; empty: none, or the one that the caller's session has.
    pub source_identity: String,
    /// What the owner of the role and the caller have agreed on; empty: nothing.
    pub external_id: String,
    /// When the caller gave a code of its MFA device for this, in milliseconds since the Unix epoch.
    pub mfa_at: Option<u64>,
}

/// A session and its token.
#[derive(Clone, Debug)]
pub struct AssumedRole {
    /// The session.
    pub session: Session,
    /// Its ARN.
    pub arn: String,
    /// What goes with every call.
    pub token: String,
}

const CHAINED_SECONDS_MAX: u32 = 3_600;
pub(crate) const SESSION_SECONDS_MIN: u32 = 900;
/// Names in a session's lineage: fifteen roles assumed one from the other. All of them stand in its token.
const LINEAGE_MAX: usize = 32;

fn invalid(message: impl Into<String>) -> ServiceError {
    ServiceError::new(Reason::ValidationError, message)
}

pub(crate) fn check_session_name(name: &str) -> Result<(), ServiceError> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "_+=,.@-".contains(c);
    if (2..=64).contains(&name.len()) && name.chars().all(allowed) {
        return Ok(());
    }
    Err(invalid(format!(
        "the role session name `{name}` needs 2 to 64 of letters, digits and +=,.@_-"
    )))
}

/// Returns the caller's principal, with the MFA code that came with the request.
fn principal_with_mfa(caller: &Caller, mfa_at: Option<u64>, now: UnixMillis) -> Principal {
    let mut principal = caller.resolved.principal.clone();
    if let Some(at) = mfa_at {
        let session = principal.session.as_deref().cloned().unwrap_or_default();
        let age = Duration::from_millis(now.0.saturating_sub(at));
        principal.session = Some(Arc::new(SessionContext::with_mfa(session, age)));
    }
    principal
}

/// Fails unless the trust policy and the caller's own policies allow `action`.
fn enforce(
    trust: &TrustCheck<'_>,
    action: &str,
    steps: u64,
    checks: Option<&crate::CheckLog>,
) -> Result<(), ServiceError> {
    let parsed = Action::parse(action).map_err(|e| invalid(e.to_string()))?;
    let limit = WorkLimit::new(steps);
    let request = trust.request(&parsed, limit.budget());
    let decision = authorize(&trust.policies, &request);
    limit.budget().check()?;
    let is_granted = is_granted(&decision);
    if let Some(checks) = checks.filter(|_| is_granted || !decision.is_allowed()) {
        checks.record(action, request.resource, &decision);
    }
    if is_granted {
        return Ok(());
    }
    let error = denied(&request.principal.arn, action, request.resource);
    Err(error.denying(Denial::new(&request, &decision)))
}

/// A refusal that tells nothing of the role, not even whether it is there: of roles of other accounts,
/// and of what is no role.
fn unexplained(caller: &Caller, request: &AssumeRole, action: &str) -> ServiceError {
    let principal = &caller.resolved.principal;
    let error = denied(&principal.arn, action, &request.role_arn);
    let Ok(action) = Action::parse(action) else { return error };
    let context = caller.context.clone().with("sts:RoleSessionName", &*request.session_name);
    let limit = WorkLimit::new(ENFORCEMENT_STEPS);
    let asked = Request {
        organization: caller.organization.as_deref(),
        budget: limit.budget(),
        ..Request::new(principal, &action, &request.role_arn, &context)
    };
    let own = authorize(&caller.resolved.policies, &asked);
    if limit.budget().is_exhausted() { error } else { error.denying(Denial::new(&asked, &own)) }
}

fn denied(caller: &str, action: &str, role: &str) -> ServiceError {
    let message =
        format!("User: {caller} is not authorized to perform: {action} on resource: {role}");
    ServiceError::new(Reason::AccessDenied, message)
}

/// Refuses a root user, as AWS does: what it may do is its account's, so a role would take nothing from it.
///
/// # Errors
/// The caller is a root user.
pub fn check_may_assume(caller: &Caller) -> Result<(), ServiceError> {
    check_not_root(&caller.resolved.principal)
}

/// Like [`check_may_assume`], for any principal.
pub(crate) fn check_not_root(principal: &Principal) -> Result<(), ServiceError> {
    if principal.kind != PrincipalKind::Root {
        return Ok(());
    }
    let message = "Roles may not be assumed by root accounts.";
    Err(ServiceError::new(Reason::AccessDenied, message))
}

/// How long the session lasts, in seconds.
fn seconds(caller: &Caller, asked: u32, role: &Role) -> Result<u32, ServiceError> {
    let seconds = if asked == 0 { CHAINED_SECONDS_MAX } else { asked };
    if seconds < SESSION_SECONDS_MIN {
        return Err(invalid(format!(
            "a session of {seconds} seconds is shorter than {SESSION_SECONDS_MIN}"
        )));
    }
    // Roles that are assumed one from the other.
    if caller.reference.kind == caller_kind::SESSION && seconds > CHAINED_SECONDS_MAX {
        return Err(invalid(
            "The requested DurationSeconds exceeds the 1 hour session limit for roles assumed by role chaining.",
        ));
    }
    if seconds > role.session_seconds_max {
        return Err(invalid(
            "The requested DurationSeconds exceeds the MaxSessionDuration set for this role.",
        ));
    }
    Ok(seconds)
}

/// Gives the caller a session of a role, when the role's trust policy and, unless that is of the same account and names the caller itself, the
/// caller's own policies allow it.
pub fn assume_role(
    view: &View,
    caller: &Caller,
    request: &AssumeRole,
    now: UnixMillis,
    entropy: &mut dyn FnMut(&mut [u8]),
    key: &ClusterKey,
) -> Result<AssumedRole, ServiceError> {
    check_may_assume(caller)?;
    let no_arn = |_| invalid(format!("{} is invalid", request.role_arn));
    Arn::parse(&request.role_arn).map_err(no_arn)?;
    let name = request.session_name.as_str();
    check_session_name(name)?;
    let (tags, transitive) = (&request.tags, &request.transitive_tag_keys);
    let attributes = attributes(&caller.reference, tags, transitive, &request.source_identity)?;
    let principal = principal_with_mfa(caller, request.mfa_at, now);
    let target = TargetRole::find(view, caller.account, &principal, &request.role_arn)?
        .ok_or_else(|| unexplained(caller, request, "sts:AssumeRole"))?;
    let (state, role, account) = (target.state, target.role, target.state.id());
    let mut context = caller.context.clone().with("sts:RoleSessionName", name);
    if !request.external_id.is_empty() {
        context.insert("sts:ExternalId", request.external_id.as_str());
    }
    describe(&mut context, tags, transitive, &attributes.source_identity);
    let organization = caller.organization.clone();
    let trust = target.check(&principal, &caller.resolved.policies, context, organization);
    let is_own = account == caller.account;
    let steps = if is_own { ENFORCEMENT_STEPS } else { u64::from(CROSS_ACCOUNT_STEPS) };
    for action in required_actions(&attributes) {
        // The caller's audit record reveals nothing about another account's trust policy.
        enforce(&trust, action, steps, caller.checks.as_ref().filter(|_| is_own))
            .map_err(|error| if is_own { error } else { unexplained(caller, request, action) })?;
    }
    let seconds = seconds(caller, request.duration_seconds, role)?;
    let lineage = may_begin(view, caller, &target, now)?;
    check_policies(&request.policies)?;
    let order = Order {
        kind: SessionKind::Role,
        account: account.as_u64(),
        entity: role.id.clone(),
        name: name.to_owned(),
        issued: now.0,
        good_from: good_from(view, state, &role.id, now),
        expires: now.0 + u64::from(seconds) * 1000,
        policies: (!request.policies.is_empty()).then(|| request.policies.clone()),
        lineage,
        attributes,
        federation: None,
    };
    let Issued { session, token } = issue(view, order, entropy, key)?;
    let partition = state.partition();
    let arn = format!("arn:{partition}:sts::{account}:assumed-role/{}/{name}", role.name);
    Ok(AssumedRole { session, arn, token })
}

/// What trust policies may ask of the role that they belong to.
pub(crate) fn facts_of_role(view: &View, role: &Role, context: &mut Context) -> ResourceFacts {
    for tag in &role.tags {
        context.insert(&format!("iam:ResourceTag/{}", tag.key), tag.value.as_str());
    }
    let tags = role.tags.iter().map(|t| (t.key.as_str().into(), t.value.as_str().into()));
    let organization = view.organization();
    ResourceFacts { organization, tags: tags.collect(), ..ResourceFacts::default() }
}

/// Refuses a session to whom, or of what, is contained. Gives by whom the session came to be.
fn may_begin(
    view: &View,
    caller: &Caller,
    target: &TargetRole<'_>,
    now: UnixMillis,
) -> Result<Vec<String>, ServiceError> {
    let callers = view.account(caller.account)?;
    check_standing(view, callers, &caller.reference, &caller.resolved, now)?;
    let own = Subject::caller(&caller.reference, &caller.resolved);
    target.check_not_quarantined(view, now)?;
    lineage_of(&own, target.state.id().as_u64())
}

/// By whom a session of the account `to` comes to be that the subject begins.
pub(crate) fn lineage_of(own: &Subject<'_>, to: u64) -> Result<Vec<String>, ServiceError> {
    let lineage = lineage_across(own.descends(), own.account, to);
    if lineage.len() > LINEAGE_MAX {
        return Err(ServiceError::new(
            Reason::LimitExceeded,
            format!("a session that comes from {LINEAGE_MAX} others is the last of its chain"),
        ));
    }
    Ok(lineage)
}

/// Whoever knows of a time before which sessions are void dates none so that it would void it: 0, or behind that time.
pub(crate) fn good_from(view: &View, state: &AccountState, role_id: &str, now: UnixMillis) -> u64 {
    match void_before(Some(&view.region), state, role_id, now.0, &judge(view, state)) {
        0 => 0,
        before => before.saturating_add(CLOCK_SKEW_MAX_MILLIS),
    }
}

#[cfg(test)]
pub(crate) mod tests;
