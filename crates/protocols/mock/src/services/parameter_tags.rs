//! Removes the tags of a deleted SSM parameter from moto.

use bytes::Bytes;
use http::{Request, Response};
use tidegate_gateway_protocol::Error;

use super::{probe::Probe, request::json_request, value::Value};

/// The requests that remove the tags of a parameter `/NAME`. moto keeps them when it deletes such a
/// parameter, and gives them to the next one.
#[derive(Debug)]
pub struct ParameterTags {
    name: String,
}

impl ParameterTags {
    /// Returns `None` unless the resource is a parameter outside of any hierarchy.
    pub fn new(resource: Probe<'_>) -> Option<Self> {
        let (_, name) = resource.arn().split_once(":parameter/")?;
        (!name.contains('/')).then(|| Self { name: format!("/{name}") })
    }

    /// Returns the request for [`Self::removal`], to send before the parameter is deleted.
    pub fn list_request(&self) -> Result<Request<Bytes>, Error> {
        let members = [("ResourceType", "Parameter"), ("ResourceId", self.name.as_str())];
        request("ListTagsForResource", &members, None)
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
        let keys = tags.into_iter().map(|(key, _)| Value::String(key.to_owned())).collect();
        let name = self.name.as_str();
        let resource = [("ResourceType", "Parameter"), ("ResourceId", name)];
        Ok(vec![
            request("PutParameter", &[("Name", name), ("Type", "String"), ("Value", "-")], None)?,
            request("RemoveTagsFromResource", &resource, Some(keys))?,
            request("DeleteParameter", &[("Name", name)], None)?,
        ])
    }
}

fn request(
    operation: &str,
    members: &[(&str, &str)],
    tag_keys: Option<Vec<Value>>,
) -> Result<Request<Bytes>, Error> {
    let members = members.iter().map(|&(name, text)| (name.to_owned(), Value::String(text.into())));
    let keys = tag_keys.map(|keys| ("TagKeys".to_owned(), Value::List(keys)));
    let body = Value::Map(members.chain(keys).collect());
    json_request("1.1", &format!("AmazonSSM.{operation}"), &body)
}
