//! The reads that need more than an answer of the other doors holds. Each one is authorized and
//! recorded as the operation whose data it gives.

use std::sync::Arc;

use http::{HeaderMap, header};
use tidegate_console::node::{Explained, Offer, Refusal, Snapshot};
use tidegate_model::Need;
use tidegate_policy::{Decision, Effect, PolicySet, Request};
use tidegate_service::{
    Caller, Question, Reason, ServiceError, View, check_session, explain_question,
};

use super::agent::Agent;
use crate::aws::GLOBAL;
use tidegate_api::{
    condition_keys,
    context::{self, Consistency, Subject},
};
use tidegate_audit_log::log;

/// The condition keys whose values depend on the fields of a form, in lower case.
const FORM_KEYS: [&str; 4] =
    ["iam:policyarn", "iam:permissionsboundary", "aws:requesttag", "aws:tagkeys"];

/// True if the fields of a form may still turn a refusal into an allow.
fn depends_on_form(
    policies: &PolicySet,
    request: &Request<'_>,
    decision: &Decision,
    is_new: bool,
) -> bool {
    let mut all =
        policies.identity.iter().chain(&policies.boundary).chain(policies.session.iter().flatten());
    let asks_for_fields = all.any(|policy| {
        let text = policy.text().to_ascii_lowercase();
        FORM_KEYS.iter().any(|key| text.contains(key))
    });
    (asks_for_fields || (is_new && decision.effect == Effect::ImplicitDeny))
        && policies.identity.iter().any(|policy| policy.may_allow(request))
}

impl Agent<'_> {
    /// The person with the circumstances that a call to this service has at the other doors.
    fn caller(&self, service: &str) -> Caller {
        let region = if service == "iam" { GLOBAL } else { self.cluster.region.as_str() };
        let agent = self.visit.parts.headers.get(header::USER_AGENT).and_then(|a| a.to_str().ok());
        let header = |name: &str| agent.filter(|_| name == "user-agent").map(str::to_owned);
        let context = circumstances(self.cluster, &header, Some(self.visit.peer.address), region);
        Caller { context, ..self.person.caller.clone() }
    }

    pub(super) fn foresee(&self, action: &str, arn: Option<&str>) -> Offer {
        let caller = self.caller(action.split(':').next().unwrap_or_default());
        let mut need =
            Need::new(action, tidegate_model::Subject::named(&caller.state, arn.unwrap_or("*")));
        if action == "iam:GetRole" {
            need = need.with_own_boundary();
        }
        let judge = |request: &Request<'_>, decision: &Decision| {
            if decision.is_allowed() {
                Offer::Allowed
            } else if depends_on_form(&caller.resolved.policies, request, decision, arn.is_none()) {
                Offer::Depends
            } else {
                Offer::Refused
            }
        };
        need.decide(&caller.resolved, &caller.context, caller.organization.as_deref(), judge)
            .unwrap_or(Offer::Refused)
    }

    /// Runs a read as one call of the audit trail.
    async fn recorded<T, F>(
        &self,
        (service, operation): (&str, &str),
        read: impl FnOnce(Caller) -> F,
    ) -> Result<T, Refusal>
    where
        F: Future<Output = Result<T, ServiceError>>,
    {
        let (cluster, peer) = (self.cluster, &self.visit.peer);
        cluster.check_ready()?;
        let mut parts = self.visit.parts.clone();
        log::call::arrive(cluster, &mut parts, Some(peer));
        let record =
            log::Call::begin(cluster, &parts, Some(peer.address), cluster.region.as_str(), "");
        let outcome = record.scope(async {
            let mut caller = self.caller(service);
            log::call::name(service, operation);
            log::call::identify(cluster, &mut caller)?;
            check_session(&caller.reference, service, operation)?;
            cluster.uses.accesses.note_call(
                &caller.resolved.principal,
                service,
                operation,
                cluster.platform.wall(),
            );
            read(caller).await
        });
        let outcome = outcome.await;
        if let Err(error) = &outcome {
            record.refuse(error.clone().into());
        }
        record.finish(outcome.is_ok(), &mut HeaderMap::new()).await?;
        Ok(outcome?)
    }

    pub(super) async fn read_account(
        &self,
        operation: &'static str,
        kind: Option<&'static str>,
    ) -> Result<Snapshot, Refusal> {
        let cluster = self.cluster;
        let read = |caller| async move {
            let (action, subject) =
                (format!("iam:{operation}"), kind.map_or(Subject::Account, Subject::All));
            let (_, account) =
                context::read(cluster, &caller, &Consistency::Eventual, &action, subject).await?;
            Ok(Snapshot::new(account, cluster.views.load(), cluster.platform.wall()))
        };
        self.recorded(("iam", operation), read).await
    }

    pub(super) async fn explain_question(
        &self,
        mut question: Question<'_>,
        positions: &[u64],
    ) -> Result<Explained, Refusal> {
        let (cluster, now) = (self.cluster, self.cluster.platform.wall());
        question.context = question.context.over(cluster.moment.of_questions(cluster));
        let read = |caller: Caller| async move {
            note_question(&question);
            let view = context::view_of(cluster, &Consistency::Eventual, caller.account).await?;
            let caller = context::still(cluster, &view, &caller)?;
            let (answered, explanation) = explain_question(&view, &caller, &question, now)?;
            let was_allowed = |position: &u64| {
                Some((*position, self.was_allowed(&view, &caller, &question, *position)?))
            };
            let earlier = positions.iter().filter_map(was_allowed).collect();
            Ok(Explained { answered, explanation, earlier })
        };
        self.recorded(("tidegate", "Explain"), read).await
    }

    /// Asks the policies as they were at an earlier position. `None`: the answer is not known.
    fn was_allowed(
        &self,
        view: &View,
        caller: &Caller,
        question: &Question<'_>,
        position: u64,
    ) -> Option<bool> {
        let (now, mut earlier) = (self.cluster.platform.wall(), view.clone());
        let state =
            self.door.history.state_at(view.origin(caller.group), position, caller.account)?;
        earlier.groups.insert(caller.group.0, state);
        let mut caller = Caller { witness: None, ..caller.clone() };
        if *question.principal == *caller.resolved.principal.arn {
            caller.state = Arc::clone(earlier.account(caller.account).ok()?);
            caller.resolved = caller.state.resolve(&caller.reference, now.0).ok()?;
        }
        match explain_question(&earlier, &caller, question, now) {
            Ok((answered, explanation)) => {
                let is_allowed = explanation.decision.is_allowed();
                // That node may or may not have heard of the quarantine, or of its end.
                (!is_allowed || answered.quarantine.is_none()).then_some(is_allowed)
            }
            Err(error) => (error.reason == Reason::NoSuchEntity).then_some(false),
        }
    }
}

/// Puts a question into the audit record, in the form that gRPC gives it.
fn note_question(question: &Question<'_>) {
    let Question { principal, action, resource, .. } = *question;
    log::call::request(|sieve| {
        let texts = [("principal", principal), ("action", action), ("resource", resource)];
        let members =
            texts.into_iter().filter_map(|(name, text)| Some((name, sieve.text(name, text)?)));
        [("question".to_owned(), members.collect())].into_iter().collect()
    });
}
