//! Signs a page's calls with the person's credentials, and hands them to the clients' own doors.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Request, Response, header, request::Parts};
use http_body_util::{BodyExt as _, Full};
use tidegate_authn::{amz_date, payload_hash, sign_request};
use tidegate_console::node::{At, IamAnswer, Refusal};
use tidegate_proto::peer::v1::{CarryRequest, Door};
use tidegate_replica::NodeId;
use tonic::{Code, Status, body::Body};
use tonic_types::StatusExt as _;
use tower::Service as _;

use super::{Person, agent::Agent, host};
use crate::{aws, grpc::timeout};
use tidegate_api::{context, forward};
use tidegate_audit_log::log;
use tidegate_cluster::cluster::Cluster;

/// The time that a person waits for a call, formatted as `grpc-timeout`.
const PATIENCE: &str = "10S";
/// How long another node may take to answer.
const OTHER_NODE_WAIT_MAX: Duration = Duration::from_secs(5);

fn unavailable(error: impl core::fmt::Display) -> Refusal {
    Refusal::new("ServiceUnavailable", error.to_string())
}

fn check_status(headers: &HeaderMap) -> Result<(), Refusal> {
    let Some(status) = Status::from_header_map(headers).filter(|s| s.code() != Code::Ok) else {
        return Ok(());
    };
    let reason = status.get_details_error_info().map(|info| info.reason);
    Err(Refusal::new(&reason.unwrap_or_default(), status.message()))
}

impl Agent<'_> {
    /// Makes the head of a signed request that comes from the browser's address.
    fn signed(
        &self,
        scope: (&str, &str),
        path: &str,
        content_type: &str,
        payload: &[u8],
    ) -> Result<Parts, Refusal> {
        let Person { access_key_id, secret, token, .. } = self.person;
        let (hash, date) = (payload_hash(payload), amz_date(self.cluster.platform.real_wall()));
        // Without it a voter would take two equal calls of one second for one.
        let number = context::decision_id(self.cluster);
        let mut headers = vec![
            ("amz-sdk-invocation-id", number.as_str()),
            ("host", host(&self.visit.parts)),
            ("x-amz-content-sha256", &hash),
            ("x-amz-date", &date),
        ];
        if !token.is_empty() {
            headers.push(("x-amz-security-token", token));
        }
        let signature = sign_request(access_key_id, secret, scope, ("POST", path), &headers);
        let mut request = Request::post(path)
            .header(header::AUTHORIZATION, signature)
            .header(header::CONTENT_TYPE, content_type)
            .header("grpc-timeout", PATIENCE)
            .extension(self.visit.peer.clone());
        for (name, value) in headers {
            request = request.header(name, value);
        }
        if let Some(agent) = self.visit.parts.headers.get(header::USER_AGENT) {
            request = request.header(header::USER_AGENT, agent);
        }
        Ok(request.body(()).map_err(unavailable)?.into_parts().0)
    }

    pub(super) async fn call_iam(&self, form: String) -> Result<IamAnswer, Refusal> {
        let body = Bytes::from(form);
        let parts =
            self.signed((aws::GLOBAL, "iam"), "/", "application/x-www-form-urlencoded", &body)?;
        let call = Box::pin(aws::from_console(self.cluster, parts, &body, &self.visit.peer));
        let answer = timeout::within(Some(PATIENCE), self.cluster.platform.monotonic(), call).await;
        let (parts, body) = answer.into_parts();
        let Ok(body) = body.collect().await;
        let token = parts.headers.get("x-tidegate-token").and_then(|token| token.to_str().ok());
        Ok(IamAnswer {
            xml: String::from_utf8_lossy(&body.to_bytes()).into_owned(),
            token: token.unwrap_or_default().to_owned(),
        })
    }

    pub(super) async fn call_grpc(
        &self,
        at: At,
        path: &str,
        message: Vec<u8>,
    ) -> Result<Bytes, Refusal> {
        let scope = (self.cluster.region.as_str(), "tidegate");
        let parts = self.signed(scope, path, "application/grpc", &message)?;
        let length = u32::try_from(message.len()).map_err(unavailable)?;
        let body = Bytes::from([&[0][..], &length.to_be_bytes(), &message].concat());
        let answer = match at {
            At::Node(node) if node != self.cluster.me.0 => {
                self.carry(NodeId(node), parts, body).await?
            }
            _ => {
                let request = Request::from_parts(parts, Body::new(Full::new(body)));
                let Ok(answer) = self.door.grpc.clone().call(request).await;
                answer
            }
        };
        check_status(answer.headers())?;
        let collected = answer.into_body().collect().await.map_err(unavailable)?;
        collected.trailers().map_or(Ok(()), check_status)?;
        Ok(collected.to_bytes())
    }

    /// Brings a call to another node, which verifies and authorizes it itself.
    async fn carry(
        &self,
        node: NodeId,
        mut parts: Parts,
        body: Bytes,
    ) -> Result<Response<Body>, Refusal> {
        let (cluster, peer) = (self.cluster, &self.visit.peer);
        let view = cluster.views.load();
        // A node can open the session tokens that it sees, and a read replica is trusted less.
        if !Cluster::development(&view)
            && !view.directory.speaks_for(node.0, self.person.caller.account)
        {
            return Err(unavailable(format!("The console does not show your session to {node}.")));
        }
        log::call::arrive(cluster, &mut parts, Some(peer));
        let call = Some(forward::kept(Door::Grpc, &parts, body, Some(peer.address)));
        let answer = cluster.peers.carry_unshaped(node, OTHER_NODE_WAIT_MAX, CarryRequest { call });
        Ok(forward::answered(answer.await.map_err(unavailable)?)?)
    }
}
