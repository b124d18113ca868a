//! Decisions and explanations for any principal in the caller's account.
//!
//! `principal` resolves the principal and checks that the caller is allowed to query it;
//! `evaluate` makes the decision.

mod actor;
mod asserted;
mod bucket;
mod evaluate;
mod gateway;
mod plan;
mod principal;
mod properties;
mod registered;
mod role;
mod supplied;
mod web_identity;

use std::sync::{Arc, LazyLock};

use tidegate_base::{AccountId, ArnRef, UnixMillis};
use tidegate_model::{
    AccountState, CallerRef, RequiredPermission, ResolvedCaller, TargetResource,
    node_local::{Quarantine, QuarantineSubject},
};
use tidegate_policy::{
    Action, ActionError, Budget, Context, Decision, Effect, Explanation, Request, global_keys,
};
use tidegate_replica::GroupId;

pub use self::{
    actor::Actor,
    asserted::ExternalSubject,
    bucket::{BucketAction, decide_visibility},
    evaluate::other_account,
    gateway::{GatewayDecision, check_gateway_key, decide_for_gateway},
    plan::{Plan, plan_resources},
    principal::check_can_query,
    registered::ANONYMOUS,
    supplied::supplied_policy_steps,
    web_identity::{ProviderKeys, WebIdentity},
};
use self::{
    evaluate::{Evaluation, Verdict},
    principal::{AUTHORIZE, Subject, subject},
    properties::OtherShapes,
};
use crate::{
    Caller, Denial, Reason, ServiceError, View,
    authenticate::guardrails::without_organization_keys,
    authenticate::{check_permissions_within, check_principal},
    error::invalid,
    quarantine_status::{check_caller_status, find_quarantine, quarantine_message},
};

/// Maximum number of authorization requests in one batch.
pub const BATCH_REQUESTS_MAX: usize = 1_000;

/// How much of a decision's reasoning a caller sees in decisions about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DetailLevel {
    /// The deciding statements and the type of policy that denied.
    Reasons,
    /// Only allow or deny, with no information about policies.
    EffectOnly,
}

/// Returns the caller's detail level. Any caller can request decisions about itself unless a policy
/// explicitly denies `tidegate:Authorize`; a caller that is allowed that action on itself also sees
/// the reasons. Requests about other principals are authorized individually.
///
/// # Errors
///
/// [`Reason::AccessDenied`] if a statement denies the action.
pub fn detail_level(caller: &Caller, budget: Budget<'_>) -> Result<DetailLevel, ServiceError> {
    static ACTION: LazyLock<Result<Action, ActionError>> =
        LazyLock::new(|| Action::parse(AUTHORIZE));
    let action = ACTION.as_ref().map_err(ServiceError::internal)?;
    let principal = &caller.resolved.principal;
    let request = Request {
        budget,
        ..Request::new(principal, action, &principal.principal_arn, &caller.context)
    };
    let decision = caller.authorize(&request);
    budget.check()?;
    match decision.effect {
        Effect::Allow => Ok(DetailLevel::Reasons),
        Effect::ImplicitDeny => Ok(DetailLevel::EffectOnly),
        Effect::ExplicitDeny => {
            let message = decision.access_denied_message(&request).unwrap_or_default();
            let denial = Denial::new(&request, &decision);
            Err(ServiceError::denied(message).with_denial(denial))
        }
    }
}

/// A principal, action, resource and context to decide on.
#[derive(Clone, Debug, Default)]
pub struct AuthorizationRequest<'a> {
    /// The principal's ARN or a caller token. Empty means the caller.
    pub principal: &'a str,
    /// The decoded identity, if `principal` is a valid caller token.
    pub token_caller: Option<CallerRef>,
    /// The action, such as `s3:GetObject`.
    pub action: &'a str,
    /// The resource ARN, or `*`.
    pub resource: &'a str,
    /// Condition keys.
    pub context: Context,
    /// A subject that the caller asserts.
    pub subject: Option<&'a ExternalSubject>,
    /// A token that identifies the subject.
    pub web_identity: Option<WebIdentity<'a>>,
    /// The resource's policy as JSON; empty if there is none.
    pub resource_policy: &'a str,
    /// The ID of the account that owns the resource; empty for the default. If it is the caller's
    /// account, another account's registration of the same name is ignored.
    pub resource_owner: &'a str,
    /// Leave out the message of a deny, unless the principal's status caused it.
    pub omit_message: bool,
}

impl AuthorizationRequest<'_> {
    /// Returns true if the caller or an identity provider describes the principal.
    fn has_external_subject(&self) -> bool {
        self.subject.is_some() || self.web_identity.is_some()
    }

    /// Returns the owner that the request states, in `resource_owner` or as `aws:ResourceAccount`.
    ///
    /// # Errors
    /// `ValidationError` if either is not an account ID, or if they differ.
    pub(crate) fn stated_owner(&self) -> Result<Option<AccountId>, ServiceError> {
        let parse = |text: &str| {
            text.parse::<AccountId>().map_err(|_| {
                invalid(format!("the resource owner `{text:.64}` is not a 12-digit account ID"))
            })
        };
        let field = Some(self.resource_owner).filter(|text| !text.is_empty()).map(parse);
        let key =
            self.context.get(global_keys::RESOURCE_ACCOUNT).map(|value| match value.as_slice() {
                [text] => parse(text),
                _ => {
                    Err(invalid("the condition key aws:ResourceAccount takes one value".to_owned()))
                }
            });
        match (field.transpose()?, key.transpose()?) {
            (Some(field), Some(key)) if field != key => Err(invalid(format!(
                "the resource owner is {field}, but aws:ResourceAccount is {key}"
            ))),
            (field, key) => Ok(field.or(key)),
        }
    }
}

/// The reason that a principal is denied regardless of its policies.
#[derive(Clone, Debug)]
enum Veto {
    Quarantine(Arc<Quarantine>),
    /// Its credentials have expired, were revoked or are not trusted. Contains the message.
    Credentials(String),
}

impl Veto {
    /// Returns the veto on credentials that are quarantined or have been revoked.
    fn find(
        view: &View,
        state: &AccountState,
        credentials: &CallerRef,
        resolved: &ResolvedCaller,
        now: UnixMillis,
    ) -> Result<Option<Self>, ServiceError> {
        let error = match check_caller_status(view, state, credentials, resolved, now) {
            Ok(()) => return Ok(None),
            Err(error) if error.reason == Reason::AccountFenced => return Err(error),
            Err(error) => error,
        };
        let subject = QuarantineSubject::from_caller(credentials, resolved);
        let quarantine = find_quarantine(view, state, &subject, now).cloned();
        Ok(Some(quarantine.map_or(Self::Credentials(error.message), Self::Quarantine)))
    }
}

/// The result of an [`AuthorizationRequest`].
#[derive(Clone, Debug)]
pub struct AuthorizationResponse {
    /// The decision.
    pub decision: Decision,
    /// True if the result depends on another account's resource policy. `decision` is then a deny.
    pub is_unknown: bool,
    /// The AWS-style error message, for a deny.
    pub message: Option<String>,
    /// The quarantine that covers the principal. It overrides all policies.
    pub quarantine: Option<Arc<Quarantine>>,
    /// True if a quarantine or invalid credentials caused a deny, regardless of policies.
    pub is_vetoed: bool,
    /// The Raft group of the principal's account.
    pub group: GroupId,
    /// The resolved principal.
    pub subject: Arc<ResolvedCaller>,
}

/// Rejects a resource that no policy can match. Otherwise it would always be denied, for no obvious
/// reason.
fn check_resource(action: &Action, resource: &str, caller: &Caller) -> Result<(), ServiceError> {
    if resource == "*" || ArnRef::parse(resource).is_some() {
        return Ok(());
    }
    let (service, account) = (action.service(), caller.account);
    let truncated: String = resource.chars().take(200).collect();
    let message = if resource.is_empty() {
        "the request has no resource: use `*` if the action does not apply to one".to_owned()
    } else {
        // Bucket ARNs have no account id.
        let owner = if service == "s3" { String::new() } else { account.to_string() };
        format!(
            "`{truncated}` is not an ARN: policies match resources by ARN, for example \
             `arn:aws:{service}::{owner}:{truncated}`"
        )
    };
    Err(invalid(message))
}

impl AuthorizationResponse {
    /// Combines the result of the policies with the principal's status.
    fn new(
        subject: Subject,
        (decision, is_unknown, message): (Decision, bool, Option<String>),
    ) -> Self {
        let Subject { resolved, group, veto, .. } = subject;
        let mut response = Self {
            decision,
            is_unknown,
            message,
            quarantine: None,
            is_vetoed: veto.is_some(),
            group,
            subject: resolved,
        };
        let (effect, message) = match veto {
            None => return response,
            Some(Veto::Credentials(message)) => (Effect::ImplicitDeny, message),
            Some(Veto::Quarantine(quarantine)) => {
                (Effect::ExplicitDeny, quarantine_message(response.quarantine.insert(quarantine)))
            }
        };
        response.is_unknown = false;
        response.decision = Decision { effect, ..evaluate::implicit_deny(None) };
        response.message = Some(message);
        response
    }

    /// Removes the message of a deny, unless the principal's status caused it.
    pub fn omit_message(&mut self) {
        if !self.is_vetoed {
            self.message = None;
        }
    }

    /// Removes all information about policies, including whether a deny was explicit.
    fn without_reasons(mut self, request: &AuthorizationRequest<'_>) -> Self {
        self.decision.statements.clear();
        self.decision.policy_type = None;
        if self.decision.effect != Effect::Allow {
            self.decision.effect = Effect::ImplicitDeny;
        }
        if self.message.is_some() {
            let AuthorizationRequest { action, resource, .. } = request;
            let on = if *resource == "*" { "" } else { " on resource: " };
            let resource = if *resource == "*" { "" } else { resource };
            let arn = &self.subject.principal.arn;
            let message =
                format!("User: {arn} is not authorized to perform: {action}{on}{resource}");
            self.message = Some(message);
        }
        self
    }
}

/// Returns the condition keys that every request has but a client can omit: the current time, to
/// the second, and `aws:ViaAWSService` set to false. Use [`Context::with_fallback`] to layer a
/// request's own context on top.
pub fn default_context_keys(now: UnixMillis) -> Context {
    let seconds = now.0 / 1000;
    Context::default()
        .with(global_keys::CURRENT_TIME, UnixMillis(seconds * 1000).to_string())
        .with(global_keys::EPOCH_TIME, seconds.to_string())
        .with(global_keys::VIA_AWS_SERVICE, false)
}

/// Decides one request. A deny is a result, not an error. The request's context must include
/// [`default_context_keys`] for `now`.
///
/// # Errors
///
/// `AccessDenied` if the caller is not allowed to query the principal or the result is unknown,
/// `NoSuchEntity`, `ValidationError`, or `LimitExceeded` if `budget` runs out.
pub fn decide(
    view: &View,
    caller: &Caller,
    detail: DetailLevel,
    request: &AuthorizationRequest<'_>,
    now: UnixMillis,
    budget: Budget<'_>,
) -> Result<AuthorizationResponse, ServiceError> {
    let subject = subject(view, caller, request, AUTHORIZE, now, budget)?;
    let is_caller = subject.is_caller;
    let evaluation = evaluation(view, caller, &subject.resolved, request, now, budget)?;
    let Verdict { decision, is_unknown, message, .. } =
        evaluation.for_application(&subject.other_shapes).run()?;
    let mut response = AuthorizationResponse::new(subject, (decision, is_unknown, message));
    if response.is_unknown {
        return Err(ServiceError::denied(response.message.unwrap_or_default()));
    }
    if request.omit_message {
        response.omit_message();
    }
    let is_redacted = is_caller && detail == DetailLevel::EffectOnly;
    Ok(if is_redacted { response.without_reasons(request) } else { response })
}

/// Like [`decide`], with the reasons. The explanation disregards a quarantine of the principal
/// and the validity of its credentials. The principal can also be [`ANONYMOUS`].
pub fn explain_request(
    view: &View,
    caller: &Caller,
    request: &AuthorizationRequest<'_>,
    now: UnixMillis,
    budget: Budget<'_>,
) -> Result<(AuthorizationResponse, Explanation), ServiceError> {
    let permission = "tidegate:Explain";
    let subject = if request.principal == ANONYMOUS && !request.has_external_subject() {
        let required = RequiredPermission::new(permission, TargetResource::from_trusted_arn("*"));
        check_permissions_within(caller, &[required], budget)?;
        let subject = registered::anonymous_subject(view, caller, request)?;
        Subject {
            resolved: Arc::new(subject),
            other_shapes: OtherShapes::default(),
            group: caller.group,
            veto: None,
            is_caller: false,
        }
    } else {
        subject(view, caller, request, permission, now, budget)?
    };
    if subject.is_caller {
        check_principal(caller, permission, &caller.resolved, budget)?;
    }
    let evaluation = evaluation(view, caller, &subject.resolved, request, now, budget)?;
    let evaluation = evaluation.for_application(&subject.other_shapes);
    let verdict = Evaluation { is_explained: true, ..evaluation }.run()?;
    let result = (verdict.decision.clone(), verdict.is_unknown, verdict.message.clone());
    let explanation = verdict.into_explanation();
    Ok((AuthorizationResponse::new(subject, result), explanation))
}

/// Predicts whether the caller's own request for `action` on `resource` would be allowed, given the
/// caller's request context. It needs no permission and records nothing. The policy of another
/// account's resource is assumed to allow the request, unless Tidegate stores it.
///
/// # Errors
/// `ValidationError`; `LimitExceeded` if `budget` runs out.
pub fn predict(
    view: &View,
    caller: &Caller,
    action: &str,
    resource: &str,
    now: UnixMillis,
    budget: Budget<'_>,
) -> Result<Decision, ServiceError> {
    let context = caller.context.clone();
    let request =
        AuthorizationRequest { action, resource, context, ..AuthorizationRequest::default() };
    Ok(evaluation(view, caller, &caller.resolved, &request, now, budget)?.run()?.decision)
}

/// Validates the request's action and resource, and prepares its evaluation.
fn evaluation<'a>(
    view: &'a View,
    caller: &'a Caller,
    subject: &'a Arc<ResolvedCaller>,
    request: &'a AuthorizationRequest<'a>,
    now: UnixMillis,
    budget: Budget<'a>,
) -> Result<Evaluation<'a>, ServiceError> {
    let action = Action::parse(request.action).map_err(|e| invalid(e.to_string()))?;
    check_resource(&action, request.resource, caller)?;
    // Made-up identities would let the caller probe another account's trust policies.
    if request.has_external_subject()
        && other_account(view, caller, request.action, request.resource).is_some()
    {
        return Err(invalid(format!(
            "{action} in another account cannot be decided for a subject or a web identity token"
        )));
    }
    let registered = registered::find(view, caller, request)?;
    let resource_owner = supplied::owner(caller, &action, request, registered)?;
    let resource_policy = supplied::policy(view, caller, &action, request, registered, budget)?;
    let own_credentials = Arc::ptr_eq(subject, &caller.resolved).then_some(&caller.reference);
    Ok(Evaluation {
        view,
        caller,
        subject,
        credentials: request.token_caller.as_ref().or(own_credentials),
        action,
        resource: request.resource,
        registered,
        stated_owner: request.stated_owner()?,
        resource_owner,
        resource_policy,
        context: without_organization_keys(&request.context),
        now,
        budget,
        is_explained: false,
        omit_message: request.omit_message,
    })
}

#[cfg(test)]
mod tests;
