//! Removes the tags of a deleted SSM parameter from moto.

use bytes::Bytes;
use http::{Request, Response};
use serde_json::json;
use tidegate_base::ArnRef;
use tidegate_gateway_protocol::Error;

use super::{probe::Probe, request::json_call, value::Value};

/// The requests that remove the tags of a parameter `/NAME`. moto keeps them when it deletes such a
/// parameter, and gives them to the next one.
#[derive(Debug)]
pub struct ParameterTags {
    name: String,
}

impl ParameterTags {
    /// Returns `None` unless the resource is a parameter outside of any hierarchy.
    pub fn new(resource: Probe<'_>) -> Option<Self> {
        let name = ArnRef::parse(resource.arn())?.resource.strip_prefix("parameter/")?;
        if name.contains('/') { None } else { Some(Self { name: format!("/{name}") }) }
    }

    /// Returns the request for [`Self::removal`], to send before the parameter is deleted.
    pub fn list_request(&self) -> Result<Request<Bytes>, Error> {
        let body = json!({ "ResourceType": "Parameter", "ResourceId": self.name });
        json_call("ssm", "ListTagsForResource", &body)
    }

    /// Returns the requests to send after the deletion, in order and until one fails. They create a
    /// placeholder, because removing the tags first would leave the real value unprotected.
    pub fn removal(&self, listing: &Response<Bytes>) -> Result<Vec<Request<Bytes>>, Error> {
        if listing.status().is_client_error() {
            return Ok(Vec::new());
        }
        let listing = Value::parse(listing.body())?;
        let tags = listing.required("TagList")?.entries()?;
        if tags.is_empty() {
            return Ok(Vec::new());
        }
        let keys: Vec<&str> = tags.into_iter().map(|(key, _)| key).collect();
        let name = &self.name;
        let placeholder = json!({ "Name": name, "Type": "String", "Value": "-" });
        let removal = json!({ "ResourceType": "Parameter", "ResourceId": name, "TagKeys": keys });
        Ok(vec![
            json_call("ssm", "PutParameter", &placeholder)?,
            json_call("ssm", "RemoveTagsFromResource", &removal)?,
            json_call("ssm", "DeleteParameter", &json!({ "Name": name }))?,
        ])
    }
}
