//! Instances, and the credentials that workloads on them are given, over gRPC.

use std::sync::Arc;

use bytes::BufMut as _;
use prost::Message as _;
use tidegate_audit::Identity;
use tidegate_authn::InstanceSecret;
use tidegate_model::{
    AccountState, Command, Reply, ResourceKind,
    resource::{Body, Change, ChangeResource, Instance, Resource, role_of_instance},
};
use tidegate_policy::UnixMillis;
use tidegate_proto::{
    peer::v1::{CarriedCall, Door},
    sts::v1::Credentials,
    workload::v1::{
        self as pb, instance_service_server::InstanceService,
        workload_service_server::WorkloadService,
    },
};
use tidegate_replica::{GroupId, RegionName};
use tidegate_service::{Caller, Reason, ServiceError, instance_credentials};
use tonic::{Request, Response, Status};

use super::wire;
use crate::{
    context::{self, Done, Subject, draw},
    forward::{self, sessions},
};
use tidegate_audit_log::log;
use tidegate_cluster::{attestation, cluster::Cluster};
use tidegate_frontend::grpc::{methods::methods, status::refuse};
use tidegate_net::connection::PeerIdentity;

const KIND: ResourceKind = ResourceKind::Instance;

/// The path of the call by which a workload gets its credentials.
pub(super) const ROLE_CREDENTIALS: &str =
    "/tidegate.workload.v1.WorkloadService/GetRoleCredentials";

/// Serves instances of the caller's account.
#[derive(Clone, Debug)]
pub(crate) struct InstanceHandler(pub(crate) Arc<Cluster>);

/// Serves workloads, which prove themselves by their instance's secret.
#[derive(Clone, Debug)]
pub(crate) struct WorkloadHandler(pub(crate) Arc<Cluster>);

fn invalid(message: impl Into<String>) -> Status {
    refuse(ServiceError::new(Reason::ValidationError, message))
}

fn shown(account: &AccountState, r: &Resource) -> pb::Instance {
    let own = match &r.body {
        Some(Body::Instance(instance)) => Some(instance),
        _ => None,
    };
    let role = own.and_then(|i| role_of_instance(account, i));
    let profile = own.and_then(|i| account.resource(ResourceKind::InstanceProfile, &i.profile));
    pb::Instance {
        instance_id: r.name.clone(),
        arn: KIND.arn(account, &r.path, &r.name),
        region: r.path.clone(),
        instance_profile_name: profile.map(|p| p.value.name.clone()).unwrap_or_default(),
        role_name: role.map(|r| r.value.name.clone()).unwrap_or_default(),
        create_date: Some(wire::timestamp(UnixMillis(r.created))),
    }
}

impl InstanceHandler {
    async fn change(
        &self,
        caller: &Caller,
        (request_id, validate_only): (String, bool),
        name: String,
        change: Change,
    ) -> Result<(Done, Option<tidegate_proto::common::v1::ResponseMetadata>), Status> {
        let cluster = &self.0;
        let change = ChangeResource { kind: KIND as u32, name, change: Some(change) };
        let command = Command::ChangeResource(change);
        let done = context::mutate(cluster, caller, request_id, validate_only, command);
        let done = done.await.map_err(refuse)?;
        let metadata = |place| {
            let request_id = done.request_id.clone();
            wire::metadata(cluster, caller.account, place, done.reply.revision, request_id)
        };
        let metadata = done.place.map(metadata).transpose()?;
        Ok((done, metadata))
    }
}

methods! {
    InstanceService for InstanceHandler;
    register_instance(pb::RegisterInstanceRequest) -> pb::RegisterInstanceResponse;
    list_instances(pb::ListInstancesRequest) -> pb::ListInstancesResponse;
    end_instance(pb::EndInstanceRequest) -> pb::EndInstanceResponse;
}

impl InstanceHandler {
    async fn register_instance(
        &self,
        request: Request<pb::RegisterInstanceRequest>,
    ) -> Result<Response<pb::RegisterInstanceResponse>, Status> {
        let cluster = &self.0;
        let caller = wire::caller(&request)?;
        let r = request.into_inner();
        let region = if r.region.is_empty() { cluster.region.to_string() } else { r.region };
        RegionName::new(&region).map_err(|e| invalid(e.to_string()))?;
        let drawn = hex::encode(draw(cluster));
        let id = format!("i-{}", drawn.get(..17).unwrap_or_default());
        let entropy = [draw(cluster), draw(cluster)].concat().try_into().unwrap_or([0; 32]);
        let secret = InstanceSecret::new(caller.account, &id, entropy);
        let new = Resource {
            name: id.clone(),
            path: region,
            body: Some(Body::Instance(Instance {
                profile: r.instance_profile_name.to_ascii_lowercase(),
                role: r.role_name.to_ascii_lowercase(),
                secret_hash: secret.hash(),
                entity: String::new(),
            })),
            ..Resource::default()
        };
        let asked = (r.request_id, r.validate_only);
        let (done, metadata) = self.change(&caller, asked, id.clone(), Change::Create(new)).await?;
        let Some(Reply::Resource(made)) = &done.reply.reply else {
            let message = "the group gave another answer than an instance";
            return Err(refuse(ServiceError::new(Reason::Internal, message)));
        };
        Ok(Response::new(pb::RegisterInstanceResponse {
            instance: Some(shown(&done.account, made)),
            instance_secret: if made.name == id { secret.expose() } else { String::new() },
            metadata,
        }))
    }

    async fn list_instances(
        &self,
        request: Request<pb::ListInstancesRequest>,
    ) -> Result<Response<pb::ListInstancesResponse>, Status> {
        let cluster = &self.0;
        let caller = wire::caller(&request)?;
        let r = request.into_inner();
        let fresh = wire::fresh(cluster, r.consistency.as_ref())?;
        let read =
            context::read(cluster, &caller, &fresh, "tidegate:ListInstances", Subject::Account);
        let (seen, account) = read.await.map_err(refuse)?;
        let items =
            account.resources(KIND).map(|r| (r.value.name.clone(), shown(&account, &r.value)));
        let page = context::page(cluster, "ListInstances", r.page_size, &r.page_token, items);
        let (instances, next_page_token) = page.map_err(refuse)?;
        let evidence = wire::evidence(cluster, &seen, &seen.groups_of(caller.account))?;
        let evidence = Some(evidence);
        Ok(Response::new(pb::ListInstancesResponse { instances, next_page_token, evidence }))
    }

    async fn end_instance(
        &self,
        request: Request<pb::EndInstanceRequest>,
    ) -> Result<Response<pb::EndInstanceResponse>, Status> {
        let caller = wire::caller(&request)?;
        let r = request.into_inner();
        let asked = (r.request_id, r.validate_only);
        let (_done, metadata) =
            self.change(&caller, asked, r.instance_id, Change::Delete(true)).await?;
        Ok(Response::new(pb::EndInstanceResponse { metadata }))
    }
}

methods! {
    WorkloadService for WorkloadHandler;
    get_role_credentials(pb::GetRoleCredentialsRequest) -> pb::GetRoleCredentialsResponse;
}

/// Brings a workload's request to a voter.
async fn from_voter(
    cluster: &Cluster,
    group: GroupId,
    request: &pb::GetRoleCredentialsRequest,
    origin: CarriedCall,
) -> Option<pb::GetRoleCredentialsResponse> {
    // gRPC's prefix: one byte of flags and four of length.
    let mut body = vec![0];
    body.put_u32(u32::try_from(request.encoded_len()).ok()?);
    request.encode(&mut body).ok()?;
    let (method, uri) = ("POST".to_owned(), ROLE_CREDENTIALS.to_owned());
    let call = CarriedCall { door: Door::Grpc.into(), method, uri, body: body.into(), ..origin };
    let answer = sessions::from_voter(cluster, group, &call).await?;
    pb::GetRoleCredentialsResponse::decode(answer.body.get(5..)?).ok()
}

impl WorkloadHandler {
    async fn get_role_credentials(
        &self,
        request: Request<pb::GetRoleCredentialsRequest>,
    ) -> Result<Response<pb::GetRoleCredentialsResponse>, Status> {
        let cluster = &self.0;
        let origin = CarriedCall {
            source: request
                .extensions()
                .get::<PeerIdentity>()
                .map(|peer| peer.address.to_string())
                .unwrap_or_default(),
            arrival: request.extensions().get().cloned(),
            headers: forward::pairs(request.metadata().as_ref()),
            ..CarriedCall::default()
        };
        let r = request.into_inner();
        let proof = InstanceSecret::parse(&r.instance_secret)
            .map_err(|e| refuse(ServiceError::new(Reason::InvalidClientTokenId, e.to_string())))?;
        attestation::settled(cluster).await;
        let view = wire::ReadView::present(cluster);
        let group = view.group_of(proof.account).unwrap_or(GroupId::DIRECTORY);
        let groups = [GroupId::DIRECTORY, group];
        view.check_ceiling(cluster, &groups).map_err(refuse)?;
        let mut entropy = |bytes: &mut [u8]| cluster.platform.entropy(bytes);
        let now = cluster.platform.wall();
        let seconds = r.duration_seconds;
        let given =
            instance_credentials(&view, &proof, seconds, now, &mut entropy, &cluster.cluster_key);
        if !given.as_ref().is_err_and(|error| error.reason == Reason::InvalidClientTokenId) {
            let (kind, provider) =
                ("AWSService".to_owned(), tidegate_model::resource::EC2.to_owned());
            let (principal_id, name) = (proof.instance.clone(), proof.instance.clone());
            log::call::vouch(
                cluster,
                proof.account.as_u64(),
                Identity { kind, principal_id, name, provider, ..Identity::default() },
            )
            .map_err(refuse)?;
        }
        let given = given.map_err(refuse)?;
        let session = &given.session;
        if let Some(group) = sessions::better_at(cluster, session).map_err(refuse)?
            && let Some(answer) = from_voter(cluster, group, &r, origin).await
        {
            log::call::answered_elsewhere();
            return Ok(Response::new(answer));
        }
        let (instance_profile_arn, instance_profile_id) = given.profile;
        Ok(Response::new(pb::GetRoleCredentialsResponse {
            duration_seconds: u32::try_from(session.expires.saturating_sub(now.0) / 1_000)
                .unwrap_or(u32::MAX),
            account_id: proof.account.to_string(),
            instance_id: proof.instance,
            region: given.region,
            partition: given.partition,
            role_name: given.role_name,
            role_arn: given.role_arn,
            instance_profile_arn,
            instance_profile_id,
            credentials: Some(Credentials {
                access_key_id: session.access_key_id.clone(),
                secret_access_key: session.secret.expose().to_owned(),
                session_token: given.token,
                expiration: Some(wire::timestamp(UnixMillis(session.expires))),
            }),
            evidence: Some(wire::evidence(cluster, &view, &groups)?),
        }))
    }
}
