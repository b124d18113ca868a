//! Bucket notifications, which moto delivers with its own authority.

use std::collections::BTreeSet;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, header::CONTENT_TYPE};

use super::{
    bucket::{DEFAULT_REGION, document, request},
    document::Document,
    error::{invalid_argument, malformed_xml},
    forward::Forward,
    xml::Element,
};
use crate::{Error, Scope, UpstreamBody};

/// The most targets of a bucket. S3 allows as many configurations.
const TARGETS_MAX: usize = 100;

/// The element of each kind of configuration, that of its target, and the target's service.
const KINDS: [(&str, &str, &str); 3] = [
    ("CloudFunctionConfiguration", "CloudFunction", "lambda"),
    ("QueueConfiguration", "Queue", "sqs"),
    ("TopicConfiguration", "Topic", "sns"),
];

/// Returns the request for [`region`].
pub fn region_request(bucket: &str) -> Result<Request<Bytes>, Error> {
    request(Method::GET, Some(bucket), None, &[("location", "")])
}

/// Returns the region in a `GetBucketLocation` response.
pub fn region(response: &Response<Bytes>) -> Result<String, Error> {
    let location = document(response, "LocationConstraint")?;
    Ok(if location.text.is_empty() { DEFAULT_REGION.to_owned() } else { location.text })
}

/// Returns whether `arn` names exactly one resource of `service` in `scope`. moto takes the last
/// field as the name.
fn is_in_scope(arn: &str, service: &str, scope: Scope<'_>) -> bool {
    let Scope { partition, region, account } = scope;
    let is_name = |name: &str| {
        !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.$".contains(&b))
    };
    let prefix = format!("arn:{partition}:{service}:{region}:{account}:");
    let Some(resource) = arn.strip_prefix(&prefix) else { return false };
    if service == "lambda" {
        resource.strip_prefix("function:").is_some_and(|name| name.splitn(2, ':').all(is_name))
    } else {
        is_name(resource)
    }
}

/// Returns the region of a new bucket in moto: its location constraint, or else `signed_region`. An
/// invalid one is replaced with the default region.
pub(super) fn new_region<'a>(
    configuration: &'a Document,
    partition: &str,
    signed_region: &'a str,
) -> &'a str {
    let constraint = configuration.field("LocationConstraint").filter(|name| !name.is_empty());
    let region = constraint.unwrap_or(signed_region);
    let is_valid = Scope { partition, region, account: "" }.check_region().is_ok();
    if is_valid { region } else { DEFAULT_REGION }
}

impl Forward {
    /// Builds moto's `CreateBucket` request. Unlike [`Self::upstream_request`], it gives the bucket
    /// a region, because moto accepts only targets in that region.
    pub fn regional_create_request(
        &self,
        partition: &str,
        signed_region: &str,
    ) -> Result<Request<UpstreamBody>, Error> {
        let mut request = self.upstream_request()?;
        let region = new_region(&self.document, partition, signed_region);
        if region != DEFAULT_REGION {
            let fields = [("LocationConstraint", region)];
            let body = Element::with_fields("CreateBucketConfiguration", fields).to_document();
            *request.body_mut() = UpstreamBody::Full(body);
            request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
        }
        Ok(request)
    }

    /// Checks that all targets of a notification configuration are in the bucket's `scope`. Returns
    /// the targets that S3 would validate.
    pub fn check_notification_targets(&self, scope: Scope<'_>) -> Result<BTreeSet<&str>, Error> {
        let mut targets = BTreeSet::new();
        for entry in &self.document.root().ok_or_else(malformed_xml)?.children {
            if entry.name == "EventBridgeConfiguration" && entry.children.is_empty() {
                continue;
            }
            let kind = KINDS.into_iter().find(|kind| kind.0 == entry.name);
            let (_, target, service) = kind.ok_or_else(malformed_xml)?;
            let known = [target, "Event", "Filter", "Id"];
            if entry.all(target).count() != 1
                || !entry.children.iter().all(|child| known.contains(&child.name.as_str()))
            {
                return Err(malformed_xml());
            }
            let arn = entry.field(target).ok_or_else(malformed_xml)?;
            if !is_in_scope(arn, service, scope) {
                let Scope { region, account, .. } = scope;
                return Err(invalid_argument(format!(
                    "The notification target {arn:?} must be a {service} resource in the bucket's \
                     account, {account}, and region, {region}"
                )));
            }
            targets.insert(arn);
        }
        if targets.len() > TARGETS_MAX {
            return Err(invalid_argument(format!("A bucket can notify {TARGETS_MAX} targets")));
        }
        let skip = self.head.value("x-amz-skip-destination-validation");
        if skip.is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            targets.clear();
        }
        Ok(targets)
    }
}
