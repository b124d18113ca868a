//! Sends unary requests. The error of a write includes the request ID with which to retry it.

use prost::Message;
use prost_reflect::{DynamicMessage, MethodDescriptor};
use serde_json::Value;
use tidegate_client::{CallError, Client, Operation};

use super::{BoxError, descriptors, output, report::WriteError};

/// Looks up a method by its path, `package.Service/Method`, which may start with a slash.
pub(super) fn method(path: &str) -> Result<MethodDescriptor, BoxError> {
    let not_found = || format!("method {path} not found in the protobuf descriptors");
    let (service, name) = path.trim_start_matches('/').split_once('/').ok_or_else(not_found)?;
    let service = descriptors::pool()?.get_service_by_name(service).ok_or_else(not_found)?;
    let found = service.methods().find(|method| method.name() == name);
    Ok(found.ok_or_else(not_found)?)
}

fn failure(source: CallError, request_id: Option<String>) -> BoxError {
    match request_id {
        Some(request_id) => WriteError { source, request_id }.into(),
        None => source.into(),
    }
}

/// Sends a request, and returns the response with its JSON form. A write must have a request ID.
pub(super) async fn send<O: Operation>(
    client: &Client,
    mut request: O,
) -> Result<(O::Response, Value), BoxError> {
    let request_id = request.request_id().cloned();
    let response = client.send(&request).await.map_err(|error| failure(error, request_id))?;
    let json = output::proto_to_json(method(O::PATH)?.output().full_name(), &response)?;
    Ok((response, json))
}

/// Sends a request that was built by reflection, and decodes the response.
pub(super) async fn send_dynamic(
    client: &Client,
    method: &MethodDescriptor,
    request: &DynamicMessage,
) -> Result<DynamicMessage, BoxError> {
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
    let request_id = || Some(request.get_field_by_name("request_id")?.as_str()?.to_owned());
    match client.call_bytes(&path, request.encode_to_vec().into()).await {
        Ok(response) => Ok(DynamicMessage::decode(method.output(), response)?),
        Err(error) => Err(failure(error, request_id())),
    }
}
