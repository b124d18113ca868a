//! Decisions and explanations for any principal of the caller's account.
//!
//! This module resolves the principal and checks that the caller may ask about it; `evaluate`
//! reaches the decision.

mod evaluate;
mod role;

use std::sync::{Arc, LazyLock};

use tidegate_model::{
    AccountState, CallerRef, Need, Resolved,
    region::{Quarantine, Subject},
};
use tidegate_policy::{
    Action, ActionError, Arn, Budget, Context, Decision, Effect, Explanation, Request, UnixMillis,
};
use tidegate_replica::GroupId;

pub use self::evaluate::other_account;
use self::evaluate::{Evaluation, Verdict};
use crate::{
    Caller, Denial, Reason, ServiceError, View,
    authenticate::{check_needs_within, check_principal},
    shown::is_shown,
    standing::{check_standing, contained, sentence},
};

/// Questions in one batch.
pub const QUESTIONS_MAX: usize = 1_000;

/// How much a caller learns from answers about himself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Insight {
    /// The statements that decided, and the type of policy that denied.
    Reasons,
    /// Yes or no, and the name of no policy.
    YesOrNo,
}

/// What a caller may ask: everybody may ask about himself, unless a policy denies
/// `tidegate:Authorize` explicitly. Who is allowed that action on himself also learns why.
/// Questions about others are checked one by one.
///
/// # Errors
/// [`Reason::AccessDenied`]: a statement denies the action.
pub fn insight(caller: &Caller, budget: Budget<'_>) -> Result<Insight, ServiceError> {
    static AUTHORIZE: LazyLock<Result<Action, ActionError>> =
        LazyLock::new(|| Action::parse("tidegate:Authorize"));
    let action =
        AUTHORIZE.as_ref().map_err(|e| ServiceError::new(Reason::Internal, e.to_string()))?;
    let principal = &caller.resolved.principal;
    let request = Request {
        organization: caller.organization.as_deref(),
        budget,
        ..Request::new(principal, action, &principal.principal_arn, &caller.context)
    };
    let decision = caller.resolved.authorize(&request);
    budget.check()?;
    match decision.effect {
        Effect::Allow => Ok(Insight::Reasons),
        Effect::ImplicitDeny => Ok(Insight::YesOrNo),
        Effect::ExplicitDeny => {
            let sentence = decision.denied_sentence(&request).unwrap_or_default();
            let denial = Denial::new(&request, &decision);
            Err(ServiceError::new(Reason::AccessDenied, sentence).denying(denial))
        }
    }
}

/// Who wants to do what to what.
#[derive(Clone, Debug)]
pub struct Question<'a> {
    /// ARN of the principal, or a caller as he was shown; empty: the caller.
    pub principal: &'a str,
    /// Who was shown, where it is one.
    pub shown: Option<CallerRef>,
    /// The action.
    pub action: &'a str,
    /// The resource.
    pub resource: &'a str,
    /// Condition keys.
    pub context: Context,
}

/// A decision, the sentence for a deny, what contains the principal, and the group that it rests on.
#[derive(Clone, Debug)]
pub struct Answered {
    /// The decision.
    pub decision: Decision,
    /// AWS's sentence, for a deny.
    pub sentence: Option<String>,
    /// The quarantine that the principal is in: it denies before any policy is asked.
    pub quarantine: Option<Arc<Quarantine>>,
    /// The group of the principal's account.
    pub group: GroupId,
    /// The principal, as it was looked up.
    pub subject: Arc<Resolved>,
}

fn invalid(message: String) -> ServiceError {
    ServiceError::new(Reason::ValidationError, message)
}

fn no_principal(arn: &str) -> ServiceError {
    ServiceError::new(
        Reason::NoSuchEntity,
        format!("the principal {arn} is not known at this node; it may not have arrived yet"),
    )
    .behind()
}

/// Refuses a resource that no policy can name: it would be denied for ever, and nobody would know
/// why.
fn check_resource(action: &Action, resource: &str, caller: &Caller) -> Result<(), ServiceError> {
    let is_arn = || resource.bytes().filter(|byte| *byte == b':').count() >= 5;
    if resource == "*" || (resource.starts_with("arn:") && is_arn()) {
        return Ok(());
    }
    let (service, account) = (action.service(), caller.account);
    let shown: String = resource.chars().take(200).collect();
    let message = if resource.is_empty() {
        "the question names no resource: write `*` where the action has none".to_owned()
    } else {
        // Names of buckets are of all accounts.
        let owner = if service == "s3" { String::new() } else { account.to_string() };
        format!(
            "`{shown}` is not an ARN, and policies name resources by ARN: write \
             `arn:aws:{service}::{owner}:{shown}`, say"
        )
    };
    Err(invalid(message))
}

/// The principal that a question is about. Asking about another than oneself needs a permission.
fn subject(
    view: &View,
    caller: &Caller,
    question: &Question<'_>,
    permission: &str,
    now: UnixMillis,
    budget: Budget<'_>,
) -> Result<(Arc<Resolved>, GroupId), ServiceError> {
    let principal = question.principal;
    if is_shown(principal) {
        return shown_subject(view, caller, question.shown.as_ref(), permission, now, budget);
    }
    if principal.is_empty() || *principal == *caller.resolved.principal.arn {
        return Ok((Arc::clone(&caller.resolved), caller.group));
    }
    let arn = Arn::parse(principal).map_err(|e| invalid(e.to_string()))?;
    let account = arn
        .account_id()
        .ok_or_else(|| invalid(format!("the principal {principal} names no account")))?;
    if account != caller.account {
        let message = format!("the principal {principal} is of another account than the caller's");
        return Err(ServiceError::new(Reason::AccessDenied, message));
    }
    let found = principal_of(view.account(account)?, principal, &arn);
    if let Ok(Some(resolved)) = &found {
        check_principal(caller, permission, resolved, budget)?;
    } else {
        let need = Need::new(permission, tidegate_model::Subject::recorded(principal));
        check_needs_within(caller, &[need], budget)?;
    }
    Ok((found?.ok_or_else(|| no_principal(principal))?, view.group_of(account)?))
}

/// The same for a caller who was shown: with the policies and the tags of his session.
fn shown_subject(
    view: &View,
    caller: &Caller,
    shown: Option<&CallerRef>,
    permission: &str,
    now: UnixMillis,
    budget: Budget<'_>,
) -> Result<(Arc<Resolved>, GroupId), ServiceError> {
    let shown =
        shown.ok_or_else(|| invalid("no node of this cluster has shown this caller".to_owned()))?;
    if shown.account != caller.account.as_u64() {
        let message = "the principal is of another account than the caller's";
        return Err(ServiceError::new(Reason::AccessDenied, message));
    }
    let state = view.account(caller.account)?;
    let resolved = state.resolve(shown, now.0)?;
    check_principal(caller, permission, &resolved, budget)?;
    check_standing(view, state, shown, &resolved, now)?;
    Ok((resolved, view.group_of(caller.account)?))
}

/// Whom an ARN of an account names; `None`: nobody who is known here.
fn principal_of(
    state: &AccountState,
    principal: &str,
    arn: &Arn,
) -> Result<Option<Arc<Resolved>>, ServiceError> {
    let of_role = |name: &str, session: &str| {
        let role = state.role(name).filter(|role| role.value.name == name)?;
        state.role_resolved(&role.value.id, session)
    };
    Ok(match (arn.service(), arn.resource().split('/').collect::<Vec<_>>().as_slice()) {
        ("iam", ["root"]) => Some(state.root()),
        ("iam", ["user", .., name]) => state
            .user_resolved(&name.to_ascii_lowercase())
            .filter(|found| *found.principal.arn == *principal),
        ("iam", ["role", .., name]) => {
            of_role(name, "decision").filter(|found| *found.principal.principal_arn == *principal)
        }
        ("sts", ["assumed-role", ..]) => {
            let message = format!(
                "{principal} may be any session of that name, and each may have policies and tags of its own: ask about the \
                 caller as GetCallerIdentity shows him in `x-tidegate-caller`, or about the role"
            );
            return Err(invalid(message));
        }
        _ => return Err(invalid(format!("{principal} is not a user, role or root user"))),
    })
}

impl Answered {
    /// Combines the result of the policies with the principal's quarantine status.
    fn new(
        view: &View,
        caller: &Caller,
        (subject, group): (Arc<Resolved>, GroupId),
        (decision, sentence): (Decision, Option<String>),
        now: UnixMillis,
    ) -> Self {
        Self { decision, sentence, quarantine: None, group, subject: Arc::clone(&subject) }
            .unless_contained(view, caller, &subject, now)
    }

    /// Yes or no: nothing that tells of policies, and one kind of deny.
    fn without_reasons(mut self, question: &Question<'_>) -> Self {
        self.decision.statements.clear();
        self.decision.policy_type = None;
        if self.decision.effect != Effect::Allow {
            self.decision.effect = Effect::ImplicitDeny;
            let Question { action, resource, .. } = question;
            let on = if *resource == "*" { "" } else { " on resource: " };
            let resource = if *resource == "*" { "" } else { resource };
            let arn = &self.subject.principal.arn;
            let sentence =
                format!("User: {arn} is not authorized to perform: {action}{on}{resource}");
            self.sentence = Some(sentence);
        }
        self
    }

    /// The answer, unless the principal is contained at `now`: then a deny.
    fn unless_contained(
        mut self,
        view: &View,
        caller: &Caller,
        subject: &Arc<Resolved>,
        now: UnixMillis,
    ) -> Self {
        // Whoever asks about himself was looked up already.
        let own = Arc::ptr_eq(subject, &caller.resolved);
        let account = || subject.principal.account.and_then(|a| view.account(a).ok());
        let Some(state) = (if own { Some(&caller.state) } else { account() }) else { return self };
        let number = state.id().as_u64();
        if let Some(quarantine) = contained(view, state, &Subject::principal(number, subject), now)
        {
            self.decision.effect = Effect::ExplicitDeny;
            self.decision.policy_type = None;
            self.decision.statements.clear();
            self.sentence = Some(sentence(quarantine));
            self.quarantine = Some(Arc::clone(quarantine));
        }
        self
    }
}

/// What every request has and a question may leave out: the time, to the second, and that no service of
/// AWS asks in somebody's name. [`Context::over`] puts it behind a question's own context.
pub fn general_keys(now: UnixMillis) -> Context {
    let seconds = now.0 / 1000;
    Context::default()
        .with("aws:CurrentTime", UnixMillis(seconds * 1000).to_string())
        .with("aws:EpochTime", seconds.to_string())
        .with("aws:ViaAWSService", false)
}

/// Decides one request. A deny is a result, not an error. The question's context must include
/// [`general_keys`] for `now`.
///
/// # Errors
/// `AccessDenied` if the caller may not ask about the principal; `NoSuchEntity`; `ValidationError`;
/// `LimitExceeded` if `budget` runs out.
pub fn decide(
    view: &View,
    caller: &Caller,
    insight: Insight,
    question: &Question<'_>,
    now: UnixMillis,
    budget: Budget<'_>,
) -> Result<Answered, ServiceError> {
    let subject = subject(view, caller, question, "tidegate:Authorize", now, budget)?;
    let is_own = Arc::ptr_eq(&subject.0, &caller.resolved);
    let Verdict { decision, sentence, .. } =
        evaluation(view, caller, &subject.0, question, now, budget)?.run()?;
    let answered = Answered::new(view, caller, subject, (decision, sentence), now);
    let is_redacted = is_own && insight == Insight::YesOrNo;
    Ok(if is_redacted { answered.without_reasons(question) } else { answered })
}

/// Like [`decide`], with the reasons. The explanation disregards a quarantine of the principal.
pub fn explain_question(
    view: &View,
    caller: &Caller,
    question: &Question<'_>,
    now: UnixMillis,
    budget: Budget<'_>,
) -> Result<(Answered, Explanation), ServiceError> {
    let permission = "tidegate:Explain";
    let subject = subject(view, caller, question, permission, now, budget)?;
    if Arc::ptr_eq(&subject.0, &caller.resolved) {
        check_principal(caller, permission, &caller.resolved, budget)?;
    }
    let evaluation = evaluation(view, caller, &subject.0, question, now, budget)?;
    let explanation = Evaluation { is_explained: true, ..evaluation }.run()?.into_explanation();
    let result = (explanation.decision.clone(), explanation.sentence.clone());
    Ok((Answered::new(view, caller, subject, result, now), explanation))
}

/// Predicts whether the caller's own request for `action` on `resource` would be allowed, given the
/// caller's request context. It needs no permission and records nothing.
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
    let question = Question { principal: "", shown: None, action, resource, context };
    Ok(evaluation(view, caller, &caller.resolved, &question, now, budget)?.run()?.decision)
}

/// Validates the action and resource of `question`, and prepares its evaluation.
fn evaluation<'a>(
    view: &'a View,
    caller: &'a Caller,
    subject: &'a Arc<Resolved>,
    question: &'a Question<'a>,
    now: UnixMillis,
    budget: Budget<'a>,
) -> Result<Evaluation<'a>, ServiceError> {
    let action = Action::parse(question.action).map_err(|e| invalid(e.to_string()))?;
    check_resource(&action, question.resource, caller)?;
    let own = Arc::ptr_eq(subject, &caller.resolved).then_some(&caller.reference);
    Ok(Evaluation {
        view,
        caller,
        subject,
        credentials: question.shown.as_ref().or(own),
        action,
        resource: question.resource,
        context: &question.context,
        now,
        budget,
        is_explained: false,
    })
}

#[cfg(test)]
mod tests;
