//! Follows the audit trail.

use tidegate_proto::audit::v1::{
    FollowEventsRequest, FollowEventsResponse, audit_service_client::AuditServiceClient,
};
use tonic::Streaming;

use crate::{CallError, Client};

const FOLLOW: &str = "/tidegate.audit.v1.AuditService/FollowEvents";

impl Client {
    /// The events that arrive at one node from now on.
    ///
    /// # Errors
    /// A refusal.
    pub async fn follow_events(
        &self,
        request: FollowEventsRequest,
    ) -> Result<Streaming<FollowEventsResponse>, CallError> {
        let node = self.node(self.current());
        let request = self.sign_for(node, FOLLOW, request)?;
        let events = AuditServiceClient::new(node.channel.clone()).follow_events(request).await;
        Ok(events.map_err(|status| CallError::refused(node.explain(status)))?.into_inner())
    }
}
