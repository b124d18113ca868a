//! The node as the pages see it: it acts for one signed-in user during one request.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{header, request::Parts};
use tidegate_api::{Api, Queue, request::Source};
use tidegate_cluster::Cluster;
use tidegate_console::node::{
    At, Explained, IamAnswer, Node, Offer, Pulse, Refusal, Snapshot, Viewer,
};
use tidegate_model::Collection;
use tidegate_policy::UnixMillis;
use tidegate_service::{Question, is_operator};

use super::history::History;
use crate::sign_in::{Person, Visit};

/// Acts on behalf of a signed-in user.
pub(super) struct Agent<'a> {
    pub(super) api: &'a Arc<Api>,
    pub(super) cluster: &'a Cluster,
    pub(super) history: &'a Arc<History>,
    pub(super) visit: &'a Visit,
    pub(super) person: &'a Person,
    /// The browser's request without `Referer`. A page's signed requests have none, and its direct
    /// reads must have the same condition keys.
    pub(super) parts: Parts,
}

impl<'a> Agent<'a> {
    pub(super) fn new(
        api: &'a Arc<Api>,
        history: &'a Arc<History>,
        visit: &'a Visit,
        person: &'a Person,
    ) -> Self {
        let mut parts = visit.parts.clone();
        parts.headers.remove(header::REFERER);
        Self { api, cluster: &api.cluster, history, visit, person, parts }
    }

    /// Returns the browser's connection, which every request of the page is attributed to.
    pub(super) fn source(&self) -> Source {
        Source::direct(Some(&self.visit.peer))
    }
}

impl Node for Agent<'_> {
    fn viewer(&self) -> Viewer {
        let (view, caller) = (self.cluster.views.load(), &self.person.caller);
        Viewer {
            principal: caller.resolved.principal.clone(),
            account: caller.account,
            partition: caller.state.partition().to_owned(),
            is_operator: is_operator(&view, caller),
            is_development: Cluster::development(&view),
            now: self.cluster.platform.wall(),
        }
    }

    fn iam(&self, form: String) -> BoxFuture<'_, Result<IamAnswer, Refusal>> {
        Box::pin(self.call_iam(form))
    }

    fn grpc<'a>(
        &'a self,
        at: At,
        path: &'a str,
        message: Vec<u8>,
    ) -> BoxFuture<'a, Result<Bytes, Refusal>> {
        Box::pin(self.call_grpc(at, path, message))
    }

    fn offer(&self, action: &str, arn: Option<&str>) -> Offer {
        self.predict(action, arn)
    }

    fn snapshot(
        &self,
        operation: &'static str,
        collection: Option<Collection>,
    ) -> BoxFuture<'_, Result<Snapshot, Refusal>> {
        Box::pin(self.read_account(operation, collection))
    }

    fn explain<'a>(
        &'a self,
        question: Question<'a>,
        positions: &'a [u64],
    ) -> BoxFuture<'a, Result<Explained, Refusal>> {
        Box::pin(self.explain_request(question, positions))
    }

    fn pulse<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Pulse> {
        Box::pin(self.replication_status(token))
    }

    fn compute(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let (queues, account) = (&self.api.limits.queues, self.person.caller.account);
            if let Err(error) =
                queues.run(Queue::Analysis, account, |_| async move { work() }).await
            {
                tracing::error!(%error, "the console's computation has failed");
            }
        })
    }

    fn machine_time(&self) -> UnixMillis {
        self.cluster.platform.real_wall()
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'_, ()> {
        Box::pin(tokio::time::sleep(time))
    }
}
