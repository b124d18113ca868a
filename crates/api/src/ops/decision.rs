//! Decisions over gRPC.

mod order;
mod stream;

use std::sync::Arc;

use tidegate_policy::{Context, Effect, UnixMillis, Value, catalogue::condition_key};
use tidegate_proto::{
    common::v1::{Consistency, consistency::Mode},
    decision::v1::{
        Answer, AuthorizeRequest, AuthorizeResponse, AuthorizeStreamRequest,
        AuthorizeStreamResponse, BatchAuthorizeRequest, BatchAuthorizeResponse, Containment,
        ContextEntry, Effect as WireEffect, ExplainRequest, ExplainResponse,
        Question as WireQuestion, QuestionError, StatementRef,
        decision_service_server::DecisionService,
    },
};
use tidegate_service::{
    Answered, Caller, Insight, QUESTIONS_MAX, Question, Reason, ServiceError, View, decide,
    explain_question, insight, shown,
};
use tonic::{Request, Response, Status, Streaming};

use super::wire;
use crate::audit::facts::decided;
use tidegate_cluster::cluster::Cluster;
use tidegate_frontend::grpc::{
    methods::{Answers, methods},
    status::refuse,
};
use tidegate_net::telemetry::metrics::EffectLabel;

/// Serves decisions.
#[derive(Clone, Debug)]
pub(crate) struct DecisionHandler(pub(crate) Arc<Cluster>);

/// Reads the values of a condition key. Applications pass on what their users wrote, and a value that no policy can read would walk
/// around a deny.
fn value_of(entry: &ContextEntry) -> Result<Value, ServiceError> {
    let key = condition_key(&entry.key);
    let refuse = |what: String| Err(ServiceError::new(Reason::ValidationError, what));
    if let Some(key) = key {
        if let Some(value) = entry.values.iter().find(|value| !key.value_type.admits(value)) {
            let shown: String = value.chars().take(200).collect();
            let (name, wanted) = (key.name, key.value_type);
            return refuse(format!(
                "the condition key {name} has the type {wanted}, and `{shown}` is none"
            ));
        }
        if !key.multivalued && entry.values.len() > 1 {
            return refuse(format!("the condition key {} takes one value", key.name));
        }
    }
    Ok(match entry.values.as_slice() {
        [one] if !key.is_some_and(|key| key.multivalued) => Value::One(one.clone()),
        many => Value::Many(many.to_vec()),
    })
}

/// `general`: what every question has, by [`crate::context::Moment::of_questions`].
fn question<'q>(
    cluster: &Cluster,
    general: &Arc<Context>,
    q: &'q WireQuestion,
) -> Result<Question<'q>, ServiceError> {
    let mut context = Context::default().over(Arc::clone(general));
    for entry in &q.context {
        context.insert(&entry.key, value_of(entry)?);
    }
    let shown = shown(&q.principal, &cluster.cluster_key);
    let (principal, action, resource) = (&*q.principal, &*q.action, &*q.resource);
    Ok(Question { principal, shown, action, resource, context })
}

fn answer(cluster: &Cluster, answered: Answered) -> Answer {
    let (effect, label) = match answered.decision.effect {
        Effect::Allow => (WireEffect::Allow, "allow"),
        Effect::ImplicitDeny => (WireEffect::ImplicitDeny, "implicit_deny"),
        Effect::ExplicitDeny => (WireEffect::ExplicitDeny, "explicit_deny"),
    };
    cluster.metrics.decisions.get_or_create(&EffectLabel { effect: label }).inc();
    let statement = |s: &tidegate_policy::StatementRef| {
        let (line, column) = s.start();
        StatementRef {
            policy: s.policy.source().to_string(),
            index: u32::try_from(s.index).unwrap_or(u32::MAX),
            sid: s.sid().unwrap_or_default().to_owned(),
            line: u32::try_from(line).unwrap_or(u32::MAX),
            column: u32::try_from(column).unwrap_or(u32::MAX),
        }
    };
    Answer {
        effect: effect.into(),
        statements: answered.decision.statements.iter().map(statement).collect(),
        policy_type: answered.decision.policy_type.map(|t| t.to_string()).unwrap_or_default(),
        message: answered.sentence.unwrap_or_default(),
        error: None,
        quarantine: answered.quarantine.map(|q| Containment {
            quarantine_id: q.id.clone(),
            reason: q.reason.clone(),
            expire_date: Some(wire::timestamp(UnixMillis(q.until))),
        }),
    }
}

fn missing() -> ServiceError {
    ServiceError::new(Reason::ValidationError, "the request holds no question")
}

fn decide_one(
    cluster: &Cluster,
    view: &View,
    caller: &Caller,
    insight: Insight,
    general: &Arc<Context>,
    q: &WireQuestion,
) -> Result<Answer, ServiceError> {
    let _in_span = tracing::info_span!("decision", node = %cluster.me).entered();
    let start = cluster.platform.monotonic();
    let now = cluster.platform.wall();
    let answered = decide(view, caller, insight, &question(cluster, general, q)?, now)?;
    // Names of services are in lower case all but always; what is not is passed over when it is written.
    if let Some((service, _)) = q.action.split_once(':') {
        cluster.uses.accesses.note(&answered.subject.principal, service, now);
    }
    cluster
        .metrics
        .decision_duration
        .observe((cluster.platform.monotonic().saturating_sub(start)).as_secs_f64());
    Ok(answer(cluster, answered))
}

/// Questions of a batch that are answered before others have their turn.
const QUESTIONS_AT_ONCE: usize = 64;

/// Questions of a batch that does not wait for the account's turn at heavy work.
const QUESTIONS_WITHOUT_TURN: usize = 128;

/// Looks at the caller as it stands in this view, and gives what it learns of itself. Everybody may
/// ask about himself.
fn renew(view: &View, caller: &mut Caller, cluster: &Cluster) -> Result<Insight, ServiceError> {
    cluster.check_ready()?;
    caller.renew(view, cluster.platform.wall())?;
    insight(caller)
}

/// What was asked of the account's home is known for certain: no view is behind it.
fn settled(mut error: ServiceError, consistency: Option<&Consistency>) -> ServiceError {
    if matches!(consistency.and_then(|c| c.mode.as_ref()), Some(Mode::Strong(true))) {
        error.may_be_behind = false;
    }
    error
}

/// The answer to one question of many, or why it has none.
fn answer_or_error(
    answer: Result<Answer, ServiceError>,
    consistency: Option<&Consistency>,
) -> Answer {
    answer.unwrap_or_else(|error| {
        let error = settled(error, consistency);
        let error = QuestionError {
            reason: error.reason as i32,
            retryable: error.retryable(),
            message: error.message,
        };
        Answer { error: Some(error), ..Answer::default() }
    })
}

methods! {
    DecisionService for DecisionHandler;
    [AuthorizeStreamStream = Answers<AuthorizeStreamResponse>]
    authorize(AuthorizeRequest) -> AuthorizeResponse;
    batch_authorize(BatchAuthorizeRequest) -> BatchAuthorizeResponse;
    authorize_stream(Streaming<AuthorizeStreamRequest>) -> Answers<AuthorizeStreamResponse>;
    explain(ExplainRequest) -> ExplainResponse;
}

impl DecisionHandler {
    async fn authorize(
        &self,
        mut request: Request<AuthorizeRequest>,
    ) -> Result<Response<AuthorizeResponse>, Status> {
        let mut caller = wire::take_caller(&mut request)?;
        let AuthorizeRequest { question, consistency } = request.into_inner();
        let (cluster, consistency) = (&self.0, consistency.as_ref());
        let view = wire::view_of(cluster, consistency, caller.account).await?;
        let insight = renew(&view, &mut caller, cluster).map_err(refuse)?;
        let question = question.ok_or_else(missing).map_err(refuse)?;
        let general = cluster.moment.of_questions(cluster);
        let answer = decide_one(cluster, &view, &caller, insight, &general, &question)
            .map_err(|error| refuse(settled(error, consistency)))?;
        let evidence = wire::evidence(cluster, &view, &view.groups_of(caller.account))?;
        decided(cluster, &caller, &question, &answer, &evidence);
        Ok(Response::new(AuthorizeResponse { answer: Some(answer), evidence: Some(evidence) }))
    }

    async fn batch_authorize(
        &self,
        mut request: Request<BatchAuthorizeRequest>,
    ) -> Result<Response<BatchAuthorizeResponse>, Status> {
        let mut caller = wire::take_caller(&mut request)?;
        let request = request.into_inner();
        if request.questions.len() > QUESTIONS_MAX {
            let message =
                format!("{} questions are more than {QUESTIONS_MAX}", request.questions.len());
            return Err(refuse(ServiceError::new(Reason::TooLarge, message)));
        }
        let cluster = &self.0;
        let consistency = request.consistency.as_ref();
        let view = wire::view_of(cluster, consistency, caller.account).await?;
        let insight = renew(&view, &mut caller, cluster).map_err(refuse)?;
        // A small batch takes no longer than some single questions, and needs no turn.
        let _turn = if request.questions.len() > QUESTIONS_WITHOUT_TURN {
            cluster.heavy.reports.of(caller.account.as_u64()).await
        } else {
            None
        };
        let general = cluster.moment.of_questions(cluster);
        let decide = |q| decide_one(cluster, &view, &caller, insight, &general, q);
        let answer = |q| answer_or_error(decide(q), consistency);
        let mut answers = Vec::with_capacity(request.questions.len());
        for questions in request.questions.chunks(QUESTIONS_AT_ONCE) {
            answers.extend(questions.iter().map(answer));
            // Others have their turn, and the rest is left where the caller has hung up.
            tokio::task::yield_now().await;
        }
        let evidence = wire::evidence(cluster, &view, &view.groups_of(caller.account))?;
        for (question, answer) in request.questions.iter().zip(&answers) {
            decided(cluster, &caller, question, answer, &evidence);
        }
        Ok(Response::new(BatchAuthorizeResponse { answers, evidence: Some(evidence) }))
    }

    async fn authorize_stream(
        &self,
        mut request: Request<Streaming<AuthorizeStreamRequest>>,
    ) -> Result<Response<Answers<AuthorizeStreamResponse>>, Status> {
        let caller = wire::take_caller(&mut request)?;
        let answers = stream::answers(Arc::clone(&self.0), caller, request.into_inner());
        Ok(Response::new(Box::pin(answers)))
    }

    async fn explain(
        &self,
        request: Request<ExplainRequest>,
    ) -> Result<Response<ExplainResponse>, Status> {
        let caller = wire::caller(&request)?;
        let request = request.into_inner();
        let cluster = &self.0;
        let view = wire::view_of(cluster, request.consistency.as_ref(), caller.account).await?;
        let caller = wire::still(cluster, &view, &caller)?;
        let asked = request.question.as_ref().ok_or_else(missing).map_err(refuse)?;
        let question =
            question(cluster, &cluster.moment.of_questions(cluster), asked).map_err(refuse)?;
        let (answered, explanation) =
            explain_question(&view, &caller, &question, cluster.platform.wall()).map_err(refuse)?;
        let contained = answered.quarantine.is_some().then(|| answered.sentence.clone());
        let contained = contained.flatten().map(|s| format!("{s}\n\nWithout that:\n\n"));
        Ok(Response::new(ExplainResponse {
            answer: Some(answer(cluster, answered)),
            text: format!("{}{explanation}", contained.unwrap_or_default()),
            missing_keys: explanation.missing_keys.iter().map(ToString::to_string).collect(),
            evidence: Some(wire::evidence(cluster, &view, &view.groups_of(caller.account))?),
        }))
    }
}
