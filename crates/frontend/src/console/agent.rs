//! The node as the pages see it: it acts for one person during one request.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidegate_console::node::{
    At, Explained, IamAnswer, Node, Offer, Pulse, Refusal, Snapshot, Viewer,
};
use tidegate_policy::UnixMillis;
use tidegate_service::{Question, is_operator};

use super::{Door, Person, Visit};
use tidegate_cluster::cluster::Cluster;

/// Acts for a person.
pub(super) struct Agent<'a> {
    pub(super) door: &'a Door,
    pub(super) cluster: &'a Cluster,
    pub(super) visit: &'a Visit,
    pub(super) person: &'a Person,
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
        self.foresee(action, arn)
    }

    fn snapshot(
        &self,
        operation: &'static str,
        kind: Option<&'static str>,
    ) -> BoxFuture<'_, Result<Snapshot, Refusal>> {
        Box::pin(self.read_account(operation, kind))
    }

    fn explain<'a>(
        &'a self,
        question: Question<'a>,
        positions: &'a [u64],
    ) -> BoxFuture<'a, Result<Explained, Refusal>> {
        Box::pin(self.explain_question(question, positions))
    }

    fn pulse<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Pulse> {
        Box::pin(self.take_pulse(token))
    }

    fn compute(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let turn = self.cluster.heavy.drafts.of(self.person.caller.account.as_u64()).await;
            // The turn lasts as long as the work, also if the browser hangs up.
            let done = tokio::task::spawn_blocking(move || {
                work();
                drop(turn);
            });
            if let Err(error) = done.await {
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
