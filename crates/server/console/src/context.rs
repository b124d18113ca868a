//! The per-request context, with typed API calls on behalf of the signed-in user.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Buf as _;
use futures::{
    channel::oneshot,
    future::{Either, select},
};
use prost::Message;
use tidegate_base::UnixMillis;
use tidegate_policy::{PrincipalKind, iam_arn};

use crate::{
    Request, humanize,
    kind::Kind,
    node::{ConsoleError, Node, PermissionHint, ReplicationState, Snapshot, TargetNode, Viewer},
    request::encode_iam,
    xml::Xml,
};

/// Everything that a page needs to render.
pub(crate) struct PageContext<'a> {
    pub(crate) node: &'a dyn Node,
    pub(crate) request: &'a Request,
    pub(crate) viewer: Viewer,
    pub(crate) replication: ReplicationState,
    /// The error from the submitted form, if it failed.
    pub(crate) failure: Option<ConsoleError>,
    ids: AtomicUsize,
}

/// Returns the error for a response that is malformed or lacks a required part.
pub(crate) fn decode_error() -> ConsoleError {
    ConsoleError::new("InternalFailure", "Failed to decode the node’s response.")
}

impl<'a> PageContext<'a> {
    pub(crate) async fn new(node: &'a dyn Node, request: &'a Request) -> Self {
        let replication = node.replication_state(request.query.get("saved")).await;
        Self {
            node,
            request,
            viewer: node.viewer(),
            replication,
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

    /// Returns a number that is unique within the page, for element IDs.
    pub(crate) fn next_id(&self) -> usize {
        self.ids.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the user's name, or `role/session` for a role session.
    pub(crate) fn name(&self) -> &str {
        let arn = &*self.viewer.principal.arn;
        let session = iam_arn::qualified_name(arn, "assumed-role");
        session.unwrap_or_else(|| humanize::short_name(arn))
    }

    /// Returns [`Self::name`], followed by the identity provider's name for the user.
    pub(crate) fn full_name(&self) -> String {
        tidegate_audit::with_display_name(self.name(), &self.viewer.display_name)
    }

    /// Returns false for the principals that can never assume a role.
    pub(crate) fn can_switch_role(&self) -> bool {
        !matches!(self.viewer.principal.kind, PrincipalKind::Root | PrincipalKind::FederatedUser)
    }

    /// Returns the ARN of an IAM resource, such as `user/ada`, in the user's account.
    pub(crate) fn arn(&self, resource: &str) -> String {
        format!("arn:{}:iam::{}:{resource}", self.viewer.partition, self.viewer.account)
    }

    pub(crate) fn ago(&self, time: Option<UnixMillis>) -> String {
        time.map_or_else(|| "not recorded".to_owned(), |time| humanize::ago(time, self.viewer.now))
    }

    pub(crate) fn is_allowed(&self, action: &str, arn: &str) -> bool {
        self.node.permission_hint(action, Some(arn)) == PermissionHint::Allowed
    }

    /// Returns whether `action` is certain to be denied on `arn`, or on all resources if `None`.
    pub(crate) fn is_denied(&self, action: &str, arn: Option<&str>) -> bool {
        self.node.permission_hint(action, arn) == PermissionHint::Denied
    }

    /// Returns whether the user may be allowed `action` on `arn`.
    pub(crate) fn may(&self, action: &str, arn: &str) -> bool {
        !self.is_denied(action, Some(arn))
    }

    /// Returns whether the user may be allowed `action` on some resource.
    pub(crate) fn is_offered(&self, action: &str) -> bool {
        !self.is_denied(action, None)
    }

    /// Fails early if a read is certain to be denied. Making the call would log a denial that the
    /// user did not cause, and many of those raise an alarm.
    pub(crate) fn require(&self, action: &str, arn: &str) -> Result<(), ConsoleError> {
        if self.may(action, arn) { Ok(()) } else { Err(ConsoleError::missing_permission(action)) }
    }

    /// Like [`Self::require`], for a request whose resource is not known yet.
    pub(crate) fn require_offered(&self, action: &str) -> Result<(), ConsoleError> {
        if self.is_offered(action) { Ok(()) } else { Err(ConsoleError::missing_permission(action)) }
    }

    /// Returns a snapshot for listing `kind`, if [`Self::require`] passes for its list operation.
    pub(crate) async fn list_snapshot(&self, kind: Kind) -> Result<Snapshot, ConsoleError> {
        let operation = kind.list_operation();
        self.require(&format!("iam:{operation}"), &self.arn(&format!("{}/*", kind.as_str())))?;
        self.node.snapshot(operation, Some(kind.collection())).await
    }

    /// Calls an IAM operation and returns its result and consistency token.
    pub(crate) async fn iam_write(
        &self,
        operation: &str,
        input: &[(&str, String)],
    ) -> Result<(Xml, String), ConsoleError> {
        let response = self.node.iam(encode_iam(operation, input)).await?;
        Ok((Xml::parse_response(&response.xml, &response.hint)?, response.token))
    }

    /// Calls an IAM read operation, omitting empty parameters.
    pub(crate) async fn iam(
        &self,
        operation: &str,
        input: &[(&str, &str)],
    ) -> Result<Xml, ConsoleError> {
        let input: Vec<_> = input.iter().copied().filter(|(_, value)| !value.is_empty()).collect();
        let response = self.node.iam(encode_iam(operation, &input)).await?;
        Xml::parse_response(&response.xml, &response.hint)
    }

    /// Calls an IAM read operation with strong consistency.
    pub(crate) async fn iam_strong(
        &self,
        operation: &str,
        input: &[(&str, &str)],
    ) -> Result<Xml, ConsoleError> {
        let response = self.node.iam_strong(encode_iam(operation, input)).await?;
        Xml::parse_response(&response.xml, &response.hint)
    }

    /// Calls an IAM read operation if [`Self::require`] passes. Used for optional page sections.
    pub(crate) async fn iam_if_permitted(
        &self,
        operation: &str,
        arn: &str,
        input: &[(&str, &str)],
    ) -> Result<Xml, ConsoleError> {
        self.require(&format!("iam:{operation}"), arn)?;
        self.iam(operation, input).await
    }

    /// Makes a unary gRPC call to the serving node.
    pub(crate) async fn grpc<A: Message + Default>(
        &self,
        path: &str,
        request: &impl Message,
    ) -> Result<A, ConsoleError> {
        self.grpc_at(TargetNode::Local, path, request).await
    }

    pub(crate) async fn grpc_at<A: Message + Default>(
        &self,
        target: TargetNode,
        path: &str,
        request: &impl Message,
    ) -> Result<A, ConsoleError> {
        self.stream(target, path, request).await?.pop().ok_or_else(decode_error)
    }

    /// Makes a gRPC call and collects all response messages.
    pub(crate) async fn stream<A: Message + Default>(
        &self,
        target: TargetNode,
        path: &str,
        request: &impl Message,
    ) -> Result<Vec<A>, ConsoleError> {
        let mut body = self.node.grpc(target, path, request.encode_to_vec()).await?;
        let mut responses = Vec::new();
        // Each message is prefixed with a flag byte and a four-byte length.
        while body.try_get_u8().is_ok() {
            let length = body.try_get_u32().map_err(|_| decode_error())? as usize;
            responses.push(A::decode((&mut body).take(length)).map_err(|_| decode_error())?);
        }
        Ok(responses)
    }

    /// Like [`Self::compute`]. The argument of `work` returns `false` after `limit`, or once the
    /// client has disconnected.
    pub(crate) async fn compute_within<T: Send + 'static>(
        &self,
        limit: Duration,
        work: impl FnOnce(&dyn Fn() -> bool) -> T + Send + 'static,
    ) -> Result<T, ConsoleError> {
        let alive = Arc::new(());
        let weak = Arc::downgrade(&alive);
        let result = pin!(self.compute(move || work(&|| weak.strong_count() > 0)));
        match select(result, self.node.sleep(limit)).await {
            Either::Left((result, _)) => result,
            Either::Right(((), result)) => {
                drop(alive);
                result.await
            }
        }
    }

    /// Runs CPU-bound work off the request threads.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ConsoleError> {
        let (sender, result) = oneshot::channel();
        self.node.compute(Box::new(move || drop(sender.send(work())))).await;
        result.await.map_err(|_| decode_error())
    }
}
