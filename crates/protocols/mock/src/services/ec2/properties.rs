//! Looks up the tags and other condition keys of an EC2 resource when a decision depends on them.

mod sources;

use http::StatusCode;
use tidegate_base::ArnRef;
use tidegate_gateway_protocol::{
    Permission, Scope,
    condition_keys::{Values, tags::is_resource_tag},
};

use self::sources::{DescribeOperation, Fallback, KeySource};
use super::{
    listing::{fields, first_value},
    resources::{arn, filter, resource_id, resource_type},
};
use crate::services::{
    form,
    lookup::{Found, Subject},
};

/// The types whose tags must be read from their descriptions instead of `DescribeTags`. That lists
/// tags by ID, but the ARNs of the first two have a name. moto omits a Spot Fleet's initial tags.
const NOT_IN_DESCRIBE_TAGS: &[&str] = &["key-pair", "placement-group", "spot-fleet-request"];

/// The look-up of a resource's tags, or of one of its other keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Property {
    /// The ARN of the resource to describe.
    pub arn: String,
    /// The key to read. `None` stands for the tags.
    source: Option<&'static KeySource>,
    operation: &'static str,
    parameters: Vec<(&'static str, String)>,
}

impl Property {
    /// Returns the look-up of an unknown key, or `None` if the upstream cannot be asked for it.
    pub(crate) fn new(permission: &Permission, pattern: &str) -> Option<Self> {
        let source = KeySource::find(pattern);
        let is_tags = source.is_none();
        if is_tags && !is_resource_tag(pattern) {
            return None;
        }

        let mut arn = permission.resource.as_str();
        // A new volume or snapshot has the size and the encryption of its parent, but not its tags.
        if arn.ends_with('*') {
            if is_tags {
                return None;
            }
            arn = parent_arn(permission)?;
        }

        let kind = resource_type(arn);
        let id = resource_id(arn);
        let (operation, parameters) = if is_tags && !NOT_IN_DESCRIBE_TAGS.contains(&kind) {
            ("DescribeTags", filter("resource-id", id))
        } else {
            let describe = DescribeOperation::find(kind)?;
            (describe.name, vec![(describe.parameter, id.to_owned())])
        };
        Some(Self { arn: arn.to_owned(), source, operation, parameters })
    }

    /// Returns the body of the request.
    pub(crate) fn form(&self) -> String {
        let pairs = self.parameters.iter().map(|(name, value)| ((*name).to_owned(), value.clone()));
        format!("Action={}&Version=2016-11-15&{}", self.operation, form::encode(&pairs.collect()))
    }

    /// Reads a response from `account`. Returns `None` if the key remains unknown, and no values
    /// if it is absent.
    pub(crate) fn read(&self, account: &str, status: StatusCode, body: &[u8]) -> Option<Values> {
        let subject = Subject::Ec2(self.operation, Vec::new());
        let description = match subject.read(status, body) {
            Ok(description) => description,
            Err(error) if error.kind == subject.not_found().kind => return Some(Values::new()),
            Err(_) => return None,
        };
        match self.source {
            Some(source) => self.read_key(source, &description, account),
            None => Some(tags(&description)),
        }
    }

    fn read_key(&self, source: &KeySource, description: &Found, account: &str) -> Option<Values> {
        // A key has one value here, so testing the first product code would hide the others.
        if source.key == "productcode" && fields(description, source.fields).len() > 1 {
            return None;
        }

        let described = source.fields.iter().find_map(|&name| first_value(description, &[name]));
        let text = match (described, source.fallback) {
            (None, Fallback::Unknown) => return None,
            (None, Fallback::Absent) | (Some(""), _) => return Some(Values::new()),
            (Some(text), _) | (None, Fallback::Value(text)) => text,
        };
        let value = match source.arn_type {
            None => text.to_owned(),
            // A resource is not its own parent.
            Some(_) if text == resource_id(&self.arn) => return Some(Values::new()),
            Some(kind) => {
                let ArnRef { partition, region, .. } = ArnRef::parse(&self.arn)?;
                let region = peer_field(source, description, "region").unwrap_or(region);
                let account = peer_field(source, description, "ownerId").unwrap_or(account);
                arn(Scope { partition, region, account }, kind, text)
            }
        };
        Some(Values::from([(format!("ec2:{}", source.key), vec![value])]))
    }
}

/// Returns the ARN of the snapshot or volume that a permission's new resource is created from.
fn parent_arn(permission: &Permission) -> Option<&str> {
    let value = |key: &str| permission.context.get(key)?.first();
    value("ec2:ParentSnapshot").or_else(|| value("ec2:ParentVolume")).map(String::as_str)
}

/// Returns a field of the VPC at one end of a peering connection, which can be in another account
/// and region. Returns `None` if `source` is not such a VPC.
fn peer_field<'a>(source: &KeySource, description: &'a Found, name: &str) -> Option<&'a str> {
    let peer = source.fields.first()?.strip_suffix(".vpcId")?;
    first_value(description, &[&format!("{peer}.{name}")])
}

/// Returns the values of the tags in a response, by their keys.
fn tags(description: &Found) -> Values {
    let mut tags = Values::new();
    for (path, key) in description {
        if let Some(tag) = path.strip_suffix(".key") {
            let value = description.get(&format!("{tag}.value"));
            tags.insert(key.clone(), vec![value.cloned().unwrap_or_default()]);
        }
    }
    tags
}

#[cfg(test)]
mod tests;
