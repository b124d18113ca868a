//! Checks that a service can follow a reference from one resource to another.

use tidegate_base::ArnRef;
use tidegate_gateway_protocol::{
    Error, Scope,
    access_log::{Effect, Outcome, Record},
    s3::kms::DECRYPT,
    signature::Signature,
};
use tidegate_mock_protocol::{
    references::{ASSUME_ROLE, Reference},
    services::{
        FunctionReferences, Probe,
        kms::{KeySearch, SEND_ACTIONS},
    },
};

use crate::{
    config::PARTITION,
    mock::{
        actor::{ActorDecision, decide_as},
        kms::{self, Key},
        place::Place,
    },
    state::{Gateway, RequestContext},
};

/// The reason why a service cannot follow a reference.
#[derive(Debug)]
pub(crate) struct Problem {
    /// The first action that fails.
    pub(crate) action: String,
    /// A description that names the principal, the actions and the resource.
    pub(crate) message: String,
    /// True if the result depends on a condition key that could not be determined.
    pub(crate) is_unknown: bool,
}

impl Problem {
    fn of(decisions: &[ActorDecision]) -> Option<Self> {
        let mut denials: Vec<_> =
            decisions.iter().filter(|found| found.record.effect != Effect::Allow).collect();
        let action = denials.first()?.record.action.clone();
        // If a role cannot be assumed, all its permissions have the same message.
        denials.dedup_by(|a, b| a.message == b.message);
        let messages: Vec<_> = denials.iter().map(|found| found.message.as_str()).collect();
        let is_unknown = denials.iter().all(|found| found.is_unknown);
        Some(Self { action, message: messages.join(". "), is_unknown })
    }

    fn unusable(reference: &Reference, action: &str, resource: &str, reason: &str) -> Self {
        let principal = reference.principal();
        let message = format!("{principal} cannot perform {action} on {resource}: {reason}");
        Self { action: action.to_owned(), message, is_unknown: false }
    }
}

/// Returns what keeps a reference from working, if anything. It reveals whether the target exists,
/// and a node decides for a role only in development mode.
pub(crate) async fn examine(
    gateway: &Gateway,
    reference: &Reference,
) -> Result<Option<Problem>, Error> {
    if let Some(action) = reference.actions.first()
        && is_missing(gateway, &reference.target).await?
    {
        let problem = Problem::unusable(reference, action, &reference.target, "it does not exist");
        return Ok(Some(problem));
    }
    examine_policies(gateway, "", reference).await
}

/// `request_id` is that of the client's request, or empty if there is none.
async fn examine_policies(
    gateway: &Gateway,
    request_id: &str,
    reference: &Reference,
) -> Result<Option<Problem>, Error> {
    let permissions = reference.permissions();
    match Problem::of(&decide_as(gateway, request_id, reference, None, &permissions).await?) {
        Some(problem) => Ok(Some(problem)),
        None => examine_key(gateway, request_id, reference).await,
    }
}

/// Returns the service and the scope of a queue, topic or function.
fn locate(arn: &str) -> Option<(&str, Scope<'_>)> {
    let ArnRef { partition, service, region, account, .. } = ArnRef::parse(arn)?;
    let is_known = partition == PARTITION && matches!(service, "lambda" | "sns" | "sqs");
    is_known.then_some((service, Scope { partition, region, account }))
}

async fn is_missing(gateway: &Gateway, arn: &str) -> Result<bool, Error> {
    let Some(((service, scope), probe)) = locate(arn).zip(Probe::new(arn)) else {
        return Ok(false);
    };
    gateway.namespace.check(scope.account, scope.region)?;
    Ok(!Place::new(gateway, scope).has(service, probe).await?)
}

/// Checks the use of the KMS key that encrypts a queue or topic.
async fn examine_key(
    gateway: &Gateway,
    request_id: &str,
    reference: &Reference,
) -> Result<Option<Problem>, Error> {
    let Some(("sns" | "sqs", scope)) = locate(&reference.target) else { return Ok(None) };
    let is_read = reference.actions.contains(&"sqs:ReceiveMessage");
    let (first, actions) =
        if is_read { ("kms:Decrypt", DECRYPT) } else { ("kms:GenerateDataKey", SEND_ACTIONS) };
    gateway.namespace.check(scope.account, scope.region)?;
    let search = KeySearch::of_destination(scope, &reference.target, actions);
    let Some(key) = kms::search(gateway, search).await?.pop() else { return Ok(None) };
    let unusable = |arn: &str, reason: &str| Some(Problem::unusable(reference, first, arn, reason));
    let (arn, problem) = match kms::resolve(gateway, &key, &reference.account).await? {
        Key::Customer { arn, problem } => (arn, problem),
        Key::AwsManaged if reference.role.is_some() => return Ok(None),
        Key::AwsManaged => {
            let reason = format!(
                "{} is encrypted with an AWS managed key, whose policy allows no other service",
                reference.target
            );
            return Ok(unusable(&key.key, &reason));
        }
    };
    // The state of another account's key stays hidden unless its policy allows the principal.
    if problem.is_none() || key.name().is_some_and(|name| name.scope.account != scope.account) {
        let permissions: Vec<_> = actions.iter().map(|name| key.permission(name, &arn)).collect();
        let decisions =
            decide_as(gateway, request_id, &reference.for_key(), None, &permissions).await?;
        if let Some(denial) = Problem::of(&decisions) {
            return Ok(Some(denial));
        }
    }
    Ok(problem.and_then(|problem| unusable(&arn, &problem.message(&arn))))
}

/// Fails unless the role of a function can follow its references. The client's request must have
/// been authorized.
pub(crate) async fn check_function(
    cx: &mut RequestContext,
    signature: &Signature,
    found: &FunctionReferences,
) -> Result<(), Error> {
    for reference in found.references() {
        let permissions = reference.permissions();
        let id = &cx.record.request_id;
        let decisions =
            decide_as(&cx.gateway, id, &reference, Some(signature), &permissions).await?;
        let problem = Problem::of(&decisions);
        if problem.as_ref().is_none_or(|problem| problem.action != ASSUME_ROLE) {
            log_for_role(cx, &reference, decisions, problem.is_none());
        }
        if let Some(Problem { action, message, .. }) = problem {
            reject(cx, found.rejection(&reference, &action, &message))?;
        }
    }
    Ok(())
}

/// Logs the permissions that Lambda uses as a role, so that the role's generated policy has them.
fn log_for_role(
    cx: &RequestContext,
    reference: &Reference,
    decisions: Vec<ActorDecision>,
    is_allowed: bool,
) {
    if reference.actions.is_empty() {
        return;
    }
    let (outcome, status) = match (is_allowed, cx.gateway.config.audit_only) {
        (true, _) => (Outcome::Forwarded, 200),
        (false, true) => (Outcome::AuditOnly, 200),
        (false, false) => (Outcome::Denied, 403),
    };
    let records = decisions.into_iter().map(|found| found.record);
    cx.gateway.access_log.append(Record {
        principal: reference.session_arn(),
        access_key_id: None,
        permissions: records.filter(|found| found.action != ASSUME_ROLE).collect(),
        outcome,
        status,
        error: None,
        ..cx.record.clone()
    });
}

/// Fails unless S3 can send a bucket's notifications to their targets. Only a client in the
/// bucket's account is told the reason, which describes that account's policies.
pub(crate) async fn check_notifications(
    cx: &mut RequestContext,
    references: &[Reference],
    is_owner: bool,
) -> Result<(), Error> {
    for reference in references {
        let problem = examine_policies(&cx.gateway, &cx.record.request_id, reference).await?;
        let Some(problem) = problem else { continue };
        let details = if is_owner { &problem.message } else { &reference.target };
        let message = "Unable to validate the following destination configurations";
        reject(cx, Error::service(400, "InvalidArgument", message).with_hint(details))?;
    }
    Ok(())
}

/// Returns `error`, or only logs it in audit-only mode.
fn reject(cx: &mut RequestContext, error: Error) -> Result<(), Error> {
    if !cx.gateway.config.audit_only {
        cx.record.outcome = Outcome::Rejected;
        return Err(error);
    }
    cx.record.outcome = Outcome::AuditOnly;
    cx.record.error = Some(error.message);
    cx.record.hint = Some(error.hint);
    Ok(())
}
