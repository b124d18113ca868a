//! Signs a page's requests with the user's credentials, and passes them to the AWS and gRPC front
//! ends like those of any other client.

use bytes::Bytes;
use http::{HeaderMap, Request, Response, request::Parts};
use http_body_util::{BodyExt as _, Full};
use tidegate_api::{
    Operation, Service,
    forward::{self, ForwardedResponse},
    request::{Protocol, RequestHead},
    sign_in::ConsoleUser,
};
use tidegate_authn::Secret;
use tidegate_base::Timeout;
use tidegate_cluster::Cluster;
use tidegate_console::node::{AccessKey, ConsoleError, IamResponse, TargetNode};
use tidegate_net::platform::random_id;
use tidegate_proto::peer::v1::{ForwardCallRequest, IngressInfo};
use tidegate_replica::NodeId;
use tidegate_service::{CAUSE_DETAIL, NotServing};
use tonic::{Code, Status, body::Body};
use tonic_types::StatusExt as _;

use super::agent::ConsoleAgent;
use crate::{grpc, signing::Signer};

/// How long a page waits for a request.
const TIMEOUT: Timeout = Timeout::from_secs(10);
/// How long another node may take to respond.
const FORWARD_TIMEOUT: Timeout = Timeout::from_secs(5);

fn unavailable(error: impl core::fmt::Display) -> ConsoleError {
    ConsoleError::new("ServiceUnavailable", error.to_string())
}

fn check_status(headers: &HeaderMap) -> Result<(), ConsoleError> {
    let Some(status) = Status::from_header_map(headers).filter(|s| s.code() != Code::Ok) else {
        return Ok(());
    };
    let Some(info) = status.get_details_error_info() else {
        return Err(ConsoleError::new("", status.message()));
    };
    let cause = info.metadata.get(CAUSE_DETAIL).and_then(|name| NotServing::from_name(name));
    Err(ConsoleError { cause, ..ConsoleError::new(&info.reason, status.message()) })
}

impl ConsoleAgent<'_> {
    fn signer(&self) -> Signer<'_> {
        let ConsoleUser { access_key_id, secret, token, .. } = self.user;
        let browser = &self.request.parts;
        Signer { api: self.api, browser, access_key_id, secret, token, timeout: TIMEOUT.get() }
    }

    /// Sends an IAM request, signed with `key` or else with the user's credentials.
    pub(super) async fn call_iam(
        &self,
        key: Option<AccessKey<'_>>,
        path: &str,
        form: String,
    ) -> Result<IamResponse, ConsoleError> {
        let key = key.map(|key| (key.id, Secret::new(key.secret.to_owned())));
        let signer = match &key {
            Some((id, secret)) => Signer { access_key_id: id, secret, token: "", ..self.signer() },
            None => self.signer(),
        };
        signer.query("iam", path, form, self.source()).await.map_err(unavailable)
    }

    pub(super) async fn call_grpc(
        &self,
        target: TargetNode,
        path: &str,
        message: Vec<u8>,
    ) -> Result<Bytes, ConsoleError> {
        let scope = (self.cluster.region.as_str(), "tidegate");
        let parts = self.signer().signed_head(scope, path, "application/grpc", &message);
        let parts = parts.map_err(unavailable)?;
        let length = u32::try_from(message.len()).map_err(unavailable)?;
        let body = Bytes::from([&[0][..], &length.to_be_bytes(), &message].concat());
        let response = match target {
            TargetNode::Node(node) if node != self.cluster.me.0 => {
                self.forward(NodeId(node), parts, body).await?
            }
            _ => {
                let request = Request::from_parts(parts, Body::new(Full::new(body)));
                Box::pin(grpc::handle(self.api, request, self.source())).await
            }
        };
        check_status(response.headers())?;
        let collected = response.into_body().collect().await.map_err(unavailable)?;
        collected.trailers().map_or(Ok(()), check_status)?;
        Ok(collected.to_bytes())
    }

    /// Forwards a gRPC request to another node, which authenticates and authorizes it.
    async fn forward(
        &self,
        node: NodeId,
        parts: Parts,
        body: Bytes,
    ) -> Result<Response<Body>, ConsoleError> {
        let cluster = self.cluster;
        let view = cluster.views.load();
        // A node can decrypt the session tokens that it sees, and a read replica is trusted less.
        if !Cluster::is_development(&view)
            && !view.directory.is_authoritative_for(node.0, self.user.caller.account)
        {
            return Err(unavailable(format!("The console cannot forward your session to {node}.")));
        }
        let source = self.source();
        let arrival = IngressInfo {
            event_id: random_id(cluster.platform.as_ref()).to_vec().into(),
            time: self.api.audit_log.now(),
            tls: source.tls.to_string(),
        };
        // The other node finds the operation from the path.
        let operation = Operation::unsupported(Service::Tidegate, None);
        let head = RequestHead::new(Protocol::Grpc, operation, parts, source);
        let call = Some(forward::encode_request(&head, body, Some(arrival)));
        let request = ForwardCallRequest { call, ..ForwardCallRequest::default() };
        let response =
            cluster.peers().forward_without_faults(node, FORWARD_TIMEOUT.get(), request).await;
        let response = ForwardedResponse::decode(response.map_err(unavailable)?);
        Ok(response
            .ok_or_else(|| unavailable(format!("The response of {node} is malformed.")))?
            .into_grpc())
    }
}
