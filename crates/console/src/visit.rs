//! One request for a page, and typed calls to the node on its behalf.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Buf as _;
use futures::channel::oneshot;
use prost::Message;
use tidegate_policy::UnixMillis;

use crate::{
    Request,
    node::{At, Node, Offer, Pulse, Refusal, Viewer},
    request::encoded,
    words,
    xml::Xml,
};

/// Everything that a page draws from.
pub(crate) struct Visit<'a> {
    pub(crate) node: &'a dyn Node,
    pub(crate) request: &'a Request,
    pub(crate) viewer: Viewer,
    pub(crate) pulse: Pulse,
    /// The reason why the posted form has failed.
    pub(crate) failure: Option<Refusal>,
    ids: AtomicUsize,
}

fn unreadable() -> Refusal {
    Refusal::new("InternalFailure", "The node’s answer can’t be read.")
}

impl<'a> Visit<'a> {
    pub(crate) async fn begin(node: &'a dyn Node, request: &'a Request) -> Self {
        let pulse = node.pulse(request.query.get("saved")).await;
        Self {
            node,
            request,
            viewer: node.viewer(),
            pulse,
            failure: None,
            ids: AtomicUsize::new(0),
        }
    }

    pub(crate) fn query(&self, name: &str) -> &'a str {
        self.request.query.get(name).trim()
    }

    pub(crate) fn posted(&self, name: &str) -> &'a str {
        self.request.form.get(name)
    }

    /// A number that no other element of the page has.
    pub(crate) fn next_id(&self) -> usize {
        self.ids.fetch_add(1, Ordering::Relaxed)
    }

    /// The person's name. A session of a role is `role/session`.
    pub(crate) fn name(&self) -> &str {
        let arn = &*self.viewer.principal.arn;
        arn.split_once(":assumed-role/").map_or(words::short(arn), |(_, session)| session)
    }

    /// The ARN of a resource of IAM in her account, such as `user/ada`.
    pub(crate) fn arn(&self, resource: &str) -> String {
        format!("arn:{}:iam::{}:{resource}", self.viewer.partition, self.viewer.account)
    }

    pub(crate) fn ago(&self, time: Option<UnixMillis>) -> String {
        time.map_or_else(|| "never".to_owned(), |time| words::ago(time, self.viewer.now))
    }

    pub(crate) fn may(&self, action: &str, arn: &str) -> bool {
        self.node.offer(action, Some(arn)) == Offer::Allowed
    }

    /// Refuses a read that is sure to fail. The page does not make that call: the trail would count
    /// a refusal that the person has not asked for, and many of them raise an alarm.
    pub(crate) fn require(&self, action: &str, arn: &str) -> Result<(), Refusal> {
        if self.node.offer(action, Some(arn)) == Offer::Refused {
            return Err(Refusal::lacking(action));
        }
        Ok(())
    }

    /// Calls an operation of IAM. Gives its result and its token.
    pub(crate) async fn change(
        &self,
        operation: &str,
        input: &[(&str, &str)],
    ) -> Result<(Xml, String), Refusal> {
        let form = encoded([("Action", operation), ("Version", "2010-05-08")].iter().chain(input));
        let answer = self.node.iam(form).await?;
        Ok((Xml::result(&answer.xml)?, answer.token))
    }

    /// Calls a read of IAM. An empty parameter is left out.
    pub(crate) async fn iam(
        &self,
        operation: &str,
        input: &[(&str, &str)],
    ) -> Result<Xml, Refusal> {
        let input: Vec<_> = input.iter().copied().filter(|(_, value)| !value.is_empty()).collect();
        Ok(self.change(operation, &input).await?.0)
    }

    /// The same for a side part of a page, after [`Self::require`].
    pub(crate) async fn read(
        &self,
        operation: &str,
        arn: &str,
        input: &[(&str, &str)],
    ) -> Result<Xml, Refusal> {
        self.require(&format!("iam:{operation}"), arn)?;
        self.iam(operation, input).await
    }

    /// Makes a unary gRPC call at the serving node.
    pub(crate) async fn grpc<A: Message + Default>(
        &self,
        path: &str,
        request: &impl Message,
    ) -> Result<A, Refusal> {
        self.grpc_at(At::Here, path, request).await
    }

    pub(crate) async fn grpc_at<A: Message + Default>(
        &self,
        at: At,
        path: &str,
        request: &impl Message,
    ) -> Result<A, Refusal> {
        self.stream(at, path, request).await?.pop().ok_or_else(unreadable)
    }

    /// Makes a gRPC call, and gives all its answers.
    pub(crate) async fn stream<A: Message + Default>(
        &self,
        at: At,
        path: &str,
        request: &impl Message,
    ) -> Result<Vec<A>, Refusal> {
        let mut body = self.node.grpc(at, path, request.encode_to_vec()).await?;
        let mut answers = Vec::new();
        // Each message has one byte of flags and four of length before it.
        while body.try_get_u8().is_ok() {
            let length = body.try_get_u32().map_err(|_| unreadable())? as usize;
            answers.push(A::decode((&mut body).take(length)).map_err(|_| unreadable())?);
        }
        Ok(answers)
    }

    /// Runs work that may take a processor for long.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Refusal> {
        let (sender, result) = oneshot::channel();
        self.node.compute(Box::new(move || drop(sender.send(work())))).await;
        result.await.map_err(|_| unreadable())
    }
}
