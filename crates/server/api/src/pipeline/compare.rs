//! Compares the requests for IAM, STS and Organizations with a [`History`].
//!
//! A read or a session is evaluated by running its handler as a probe, which records and changes
//! nothing. A write is compared where it is committed, in `context/history.rs`.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use tidegate_service::{View, check_session};

use super::{Codec, admit, authenticate, execute};
use crate::{
    authenticate::read_grpc_body,
    consistency::Consistency,
    context::ClusterContext,
    error::ApiError,
    history::{Answer, Call, History},
    operation::{Kind, Service},
    request::{Payload, Protocol, RequestHead},
    state::Api,
};

/// A request whose body has been received.
struct Request<'a, C> {
    api: &'a Arc<Api>,
    head: &'a RequestHead,
    body: Bytes,
    codec: &'a Arc<C>,
    deadline: Duration,
}

/// The result of evaluating a request on one view.
struct Probe {
    cx: Arc<ClusterContext>,
    consistency: Consistency,
    answer: Answer,
}

/// Returns the view to answer a request from, unless that is the current one. Buffers the body.
pub(super) async fn select_view<C: Codec>(
    api: &Arc<Api>,
    history: &History,
    head: &RequestHead,
    payload: &mut Payload,
    codec: &Arc<C>,
    deadline: Duration,
) -> Option<Arc<View>> {
    let operation = &head.operation;
    let is_compared = head.protocol != Protocol::Browser
        && matches!(operation.service, Service::Iam | Service::Sts | Service::Organizations);
    if !is_compared || history.is_idle(&api.cluster.views.load()) {
        return None;
    }
    // After a failure the body is empty, and the request fails the check of its signature.
    read_grpc_body(api, head, None, payload).await.ok()?;
    let request = Request { api, head, body: payload.bytes(), codec, deadline };
    let Probe { cx, consistency, answer } = request.probe(None).await;
    let is_write = operation.kind == Kind::Write;
    let caller = cx.caller().ok();
    if caller.is_some_and(|caller| is_write || history.is_internal(caller)) {
        return None;
    }
    let checks = caller.and_then(|caller| caller.checks.as_ref()?.take_history());
    let mut resources: Vec<_> = checks.into_iter().flatten().map(|check| check.resource).collect();
    resources.dedup();
    let call = Call {
        id: history.call_id(&head.request_id),
        operation: operation.action(),
        principal: caller.map_or_default(|found| found.resolved.principal.arn.to_string()),
        resources,
        optional_action: None,
        needs_current_view: is_write,
        time: cx.real_now(),
    };
    let alternatives = history.alternatives(&api.cluster.views.load(), &consistency, call.time);
    let mut answers = Vec::new();
    for alternative in &alternatives {
        answers.push(request.probe(Some(Arc::clone(&alternative.view))).await.answer);
    }
    history.select(call, answer, &alternatives, answers).filter(|_| !is_write)
}

impl<C: Codec> Request<'_, C> {
    /// Evaluates the request on `view`, or on the current one. A write is only authenticated.
    async fn probe(&self, view: Option<Arc<View>>) -> Probe {
        let head = Arc::new(RequestHead { view, ..self.head.clone() });
        let cx = Arc::new(ClusterContext::new(self.api, &head, self.deadline).into_probe());
        let mut consistency = Consistency::Eventual;
        let result = async {
            let mut payload = Payload::Buffered(self.body.clone());
            admit::admit(self.api, &cx).await?;
            consistency = cx.consistency_with_tokens(cx.options().consistency);
            authenticate(self.api, &cx, &mut payload).await?;
            let operation = cx.operation();
            if operation.kind == Kind::Write {
                return Ok(());
            }
            let input = self.codec.decode(&cx, payload)?;
            // In gRPC, the mode is a field of the message.
            consistency = cx.consistency_with_tokens(cx.options().consistency);
            if let Ok(caller) = cx.caller() {
                check_session(&caller.reference, operation.namespace, operation.name)?;
            }
            execute(self.api, &cx, Arc::clone(self.codec), input).await?;
            Ok::<_, ApiError>(())
        };
        let answer = Answer::of(&Box::pin(result).await);
        Probe { cx, consistency, answer }
    }
}
