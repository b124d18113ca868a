//! The definitions of an account's own services.

use tidegate_base::UnixMillis;
use tidegate_model::{
    AccountState, Rejection, ResourceKind,
    resource::{Resource, StoredDefinition},
};
use tidegate_policy::catalog::ServiceDefinition;
use tidegate_proto::definition::v1 as pb;
use tidegate_service::ServiceError;

use super::wire;
use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
};

const KIND: ResourceKind = ResourceKind::ServiceDefinition;

pub(crate) async fn put(
    cx: &Context,
    request: pb::PutServiceDefinitionRequest,
) -> Result<pb::PutServiceDefinitionResponse, ApiError> {
    // The required permission depends on the prefix, so the bounded document is parsed first.
    let definition = ServiceDefinition::parse(&request.document)
        .map_err(|error| ApiError::invalid(error.to_string()))?;
    let prefix = definition.prefix().to_owned();
    let result = cx.commit(StoredDefinition::put(&prefix, request.document)).await?;
    Ok(pb::PutServiceDefinitionResponse { prefix, metadata: wire::write_metadata(cx, &result)? })
}

pub(crate) async fn get(
    cx: &Context,
    request: pb::GetServiceDefinitionRequest,
) -> Result<pb::GetServiceDefinitionResponse, ApiError> {
    let prefix = request.prefix.to_ascii_lowercase();
    let (_, account) = cx.read(ResourceRef::Resource(KIND, &prefix)).await?;
    let missing = || ServiceError::from(Rejection::no_such("service definition", &prefix));
    let stored = account.resource(KIND, &prefix).ok_or_else(missing)?;
    Ok(pb::GetServiceDefinitionResponse {
        definition: Some(to_definition(&account, &stored.value)?),
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn list(
    cx: &Context,
    _request: pb::ListServiceDefinitionsRequest,
) -> Result<pb::ListServiceDefinitionsResponse, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let definitions = account.resources(KIND).map(|stored| to_definition(&account, &stored.value));
    Ok(pb::ListServiceDefinitionsResponse {
        definitions: definitions.collect::<Result<_, _>>()?,
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn delete(
    cx: &Context,
    request: pb::DeleteServiceDefinitionRequest,
) -> Result<pb::DeleteServiceDefinitionResponse, ApiError> {
    let result = cx.commit(StoredDefinition::delete(&request.prefix)).await?;
    Ok(pb::DeleteServiceDefinitionResponse { metadata: wire::write_metadata(cx, &result)? })
}

fn to_definition(
    account: &AccountState,
    stored: &Resource,
) -> Result<pb::ServiceDefinition, ApiError> {
    let document = StoredDefinition::document_of(stored)
        .ok_or_else(|| ApiError::internal("a stored service definition has no document"))?;
    Ok(pb::ServiceDefinition {
        prefix: stored.name.clone(),
        arn: KIND.arn(account, "", &stored.name),
        document: document.to_owned(),
        create_date: Some(wire::timestamp(UnixMillis(stored.created))),
    })
}
