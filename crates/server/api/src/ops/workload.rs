//! Instances, and the role credentials of the workloads that run on them.

use tidegate_audit::Identity;
use tidegate_authn::InstanceSecret;
use tidegate_base::UnixMillis;
use tidegate_model::{
    AccountState, ResourceKind,
    resource::{EC2, Instance, Resource, ResourceBody, instance_role},
};
use tidegate_proto::{sts::v1::Credentials, workload::v1 as pb};
use tidegate_replica::{GroupId, RegionName};
use tidegate_service::{Reason, ServiceError, instance_credentials};

use super::{
    iam::support::{create_resource, delete_resource, reply},
    wire,
};
use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
};

/// The number of hexadecimal digits in an instance ID, as in EC2.
const INSTANCE_ID_DIGITS: usize = 17;

pub(crate) async fn register_instance(
    cx: &Context,
    request: pb::RegisterInstanceRequest,
) -> Result<pb::RegisterInstanceResponse, ApiError> {
    let region = if request.region.is_empty() { cx.endpoint_region() } else { &request.region };
    RegionName::new(region).map_err(|error| ApiError::invalid(error.to_string()))?;
    let id = format!("i-{:.INSTANCE_ID_DIGITS$}", hex::encode(cx.random_id()));
    let secret = InstanceSecret::new(cx.caller()?.account, &id, cx.random());
    let instance = Resource {
        name: id.clone(),
        path: region.to_owned(),
        body: Some(ResourceBody::Instance(Instance {
            profile: request.instance_profile_name.to_ascii_lowercase(),
            role: request.role_name.to_ascii_lowercase(),
            secret_hash: secret.hash(),
            entity_id: String::new(),
        })),
        ..Resource::default()
    };
    let result = cx.commit(create_resource(ResourceKind::Instance, instance)).await?;
    let created = reply!(result, Resource)?;
    Ok(pb::RegisterInstanceResponse {
        instance: Some(to_instance(&result.account, &created)),
        // A retry gets the first attempt's instance, whose secret this attempt does not have.
        instance_secret: if created.name == id { secret.expose() } else { String::new() },
        metadata: wire::write_metadata(cx, &result)?,
    })
}

pub(crate) async fn list_instances(
    cx: &Context,
    request: pb::ListInstancesRequest,
) -> Result<pb::ListInstancesResponse, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let items =
        account.resources_from(ResourceKind::Instance, &cx.page_start(&request.page_token)).map(
            |stored| (stored.value.name.to_ascii_lowercase(), to_instance(&account, &stored.value)),
        );
    let (instances, next_page_token) = cx.page(request.page_size, &request.page_token, items)?;
    Ok(pb::ListInstancesResponse {
        instances,
        next_page_token,
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn deregister_instance(
    cx: &Context,
    request: pb::DeregisterInstanceRequest,
) -> Result<pb::DeregisterInstanceResponse, ApiError> {
    let result = cx.commit(delete_resource(ResourceKind::Instance, request.instance_id)).await?;
    Ok(pb::DeregisterInstanceResponse { metadata: wire::write_metadata(cx, &result)? })
}

/// Issues credentials for an instance's role. The instance secret authenticates the request.
pub(crate) async fn get_role_credentials(
    cx: &Context,
    request: pb::GetRoleCredentialsRequest,
) -> Result<pb::GetRoleCredentialsResponse, ApiError> {
    let secret = InstanceSecret::parse(&request.instance_secret)
        .map_err(|error| ServiceError::new(Reason::InvalidClientTokenId, error.to_string()))?;
    let group = cx.current_view()?.group_of(secret.account).unwrap_or(GroupId::DIRECTORY);
    let view = cx.view_of(&[GroupId::DIRECTORY, group]).await?;
    let mut entropy = |bytes: &mut [u8]| cx.fill_random(bytes);
    let (now, seconds) = (cx.now(), request.duration_seconds);
    let issued = instance_credentials(&view, &secret, seconds, now, &mut entropy, cx.cluster_key());
    // Any other failure occurs after the secret was verified, and belongs in the account's log.
    if !issued.as_ref().is_err_and(|error| error.reason == Reason::InvalidClientTokenId) {
        let identity = Identity {
            kind: "AWSService".to_owned(),
            principal_id: secret.instance.clone(),
            name: secret.instance.clone(),
            provider: EC2.to_owned(),
            ..Identity::default()
        };
        cx.audit().identify_as(secret.account.as_u64(), identity)?;
    }
    let issued = issued?;
    let session = &issued.session;
    cx.prefer_voter_for(session)?;
    cx.record_session(session);
    let (instance_profile_arn, instance_profile_id) = issued.profile;
    Ok(pb::GetRoleCredentialsResponse {
        duration_seconds: u32::try_from(session.expires.saturating_sub(now.0) / 1_000)
            .unwrap_or(u32::MAX),
        account_id: secret.account.to_string(),
        instance_id: secret.instance,
        region: issued.region,
        partition: issued.partition,
        role_name: issued.role_name,
        role_arn: issued.role_arn,
        instance_profile_arn,
        instance_profile_id,
        credentials: Some(Credentials {
            access_key_id: session.access_key_id.clone(),
            secret_access_key: session.secret.expose().to_owned(),
            session_token: issued.token,
            expiration: Some(wire::timestamp(UnixMillis(session.expires))),
        }),
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

fn to_instance(account: &AccountState, resource: &Resource) -> pb::Instance {
    let instance = match &resource.body {
        Some(ResourceBody::Instance(instance)) => Some(instance),
        _ => None,
    };
    let role = instance.and_then(|instance| instance_role(account, instance));
    let profile = instance
        .and_then(|instance| account.resource(ResourceKind::InstanceProfile, &instance.profile));
    pb::Instance {
        instance_id: resource.name.clone(),
        arn: ResourceKind::Instance.arn(account, &resource.path, &resource.name),
        region: resource.path.clone(),
        instance_profile_name: profile.map_or_default(|stored| stored.value.name.clone()),
        role_name: role.map_or_default(|stored| stored.value.name.clone()),
        create_date: Some(wire::timestamp(UnixMillis(resource.created))),
    }
}
