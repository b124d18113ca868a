//! Audit log streaming.

use tidegate_proto::audit::v1::{
    FollowEventsRequest, FollowEventsResponse, audit_service_client::AuditServiceClient,
};
use tonic::Streaming;

use crate::{CallError, Client};

const FOLLOW: &str = "/tidegate.audit.v1.AuditService/FollowEvents";

impl Client {
    /// Streams new audit events from the current node.
    ///
    /// # Errors
    ///
    /// Fails if the node is unreachable or rejects the request.
    pub async fn follow_events(
        &self,
        request: FollowEventsRequest,
    ) -> Result<Streaming<FollowEventsResponse>, CallError> {
        let node = self.node(self.current());
        let request = self.sign_for(node, FOLLOW, request)?;
        let events = AuditServiceClient::new(node.channel.clone()).follow_events(request).await;
        Ok(events.map_err(|status| CallError::from_status(node.add_context(status)))?.into_inner())
    }
}
