//! Sessions over gRPC.

use std::sync::Arc;

use tidegate_model::record::Tag;
use tidegate_policy::{Arn, UnixMillis};
use tidegate_proto::sts::v1::{
    AssumeRoleRequest, AssumeRoleResponse, Credentials, GetCallerIdentityRequest,
    GetCallerIdentityResponse, sts_service_server::StsService,
};
use tidegate_service::{AssumeRole, Reason, ServiceError, assume_role, check_may_assume};
use tonic::{Request, Response, Status};

use super::{methods::methods, status::refuse};
use crate::aws::{SHOWN_CALLER, packed_percent};
use tidegate_api::ops::wire;
use tidegate_api::{context, forward::sessions};
use tidegate_cluster::{attestation, cluster::Cluster};

/// Serves sessions.
#[derive(Clone, Debug)]
pub(crate) struct StsHandler(pub(crate) Arc<Cluster>);

/// Refuses a session that would carry too much, as the other front door does.
fn check_size(request: &AssumeRoleRequest) -> Result<(), Status> {
    let policies = request.policies.iter().map(String::as_str);
    let tags = request.tags.iter().flat_map(|t| [t.key.as_str(), t.value.as_str()]);
    let percent = packed_percent(policies.chain(tags));
    if percent <= 100 {
        return Ok(());
    }
    let message = format!(
        "the packed session policies and tags take {percent} % of what a session can carry"
    );
    Err(refuse(ServiceError::new(Reason::LimitExceeded, message)))
}

methods! {
    StsService for StsHandler;
    assume_role(AssumeRoleRequest) -> AssumeRoleResponse;
    get_caller_identity(GetCallerIdentityRequest) -> GetCallerIdentityResponse;
}

impl StsHandler {
    async fn assume_role(
        &self,
        request: Request<AssumeRoleRequest>,
    ) -> Result<Response<AssumeRoleResponse>, Status> {
        let caller = wire::caller(&request)?;
        let request = request.into_inner();
        let cluster = &self.0;
        check_may_assume(&caller).map_err(refuse)?;
        check_size(&request)?;
        // Before a code is used up: a call that is refused for want of a key must be good once more.
        attestation::settled(cluster).await;
        let mfa_at =
            context::use_code(cluster, &caller, &request.serial_number, &request.token_code);
        let mfa_at = mfa_at.await.map_err(|e| refuse(e.into()))?;
        let view = wire::ReadView::present(cluster);
        let mut groups = view.groups_of(caller.account);
        // A role of another account: the answer rests on that account too.
        let account = Arn::parse(&request.role_arn).ok().and_then(|arn| arn.account_id());
        let other = account.filter(|account| *account != caller.account);
        for group in other.iter().flat_map(|account| view.groups_of(*account)) {
            if !groups.contains(&group) {
                groups.push(group);
            }
        }
        view.check_ceiling(cluster, &groups).map_err(refuse)?;
        let asked = AssumeRole {
            role_arn: request.role_arn,
            session_name: request.role_session_name,
            duration_seconds: request.duration_seconds,
            policies: request.policies,
            tags: request.tags.into_iter().map(|t| Tag { key: t.key, value: t.value }).collect(),
            transitive_tag_keys: request.transitive_tag_keys,
            source_identity: request.source_identity,
            external_id: request.external_id,
            mfa_at,
        };
        let mut entropy = |bytes: &mut [u8]| cluster.platform.entropy(bytes);
        let assumed = assume_role(
            &view,
            &caller,
            &asked,
            cluster.platform.wall(),
            &mut entropy,
            &cluster.cluster_key,
        )
        .map_err(refuse)?;
        let session = &assumed.session;
        sessions::begun(cluster, session).map_err(refuse)?;
        Ok(Response::new(AssumeRoleResponse {
            assumed_role_arn: assumed.arn,
            assumed_role_id: format!("{}:{}", session.role_id, session.name),
            credentials: Some(Credentials {
                access_key_id: session.access_key_id.clone(),
                secret_access_key: session.secret.expose().to_owned(),
                session_token: assumed.token,
                expiration: Some(wire::timestamp(UnixMillis(session.expires))),
            }),
            evidence: Some(wire::evidence(cluster, &view, &groups)?),
            source_identity: session.attributes.source_identity.clone(),
        }))
    }

    async fn get_caller_identity(
        &self,
        request: Request<GetCallerIdentityRequest>,
    ) -> Result<Response<GetCallerIdentityResponse>, Status> {
        let caller = wire::caller(&request)?;
        let principal = &caller.resolved.principal;
        let mut answer = Response::new(GetCallerIdentityResponse {
            user_id: principal.user_id.to_string(),
            account: caller.account.to_string(),
            arn: principal.arn.to_string(),
        });
        let shown = context::shown(&self.0, &caller).and_then(|shown| shown.parse().ok());
        if let Some(shown) = shown {
            answer.metadata_mut().insert(SHOWN_CALLER, shown);
        }
        Ok(answer)
    }
}
