//! The gateway's own requests, which keep the registry and the upstream in step.
//!
//! Tidegate stores resource policies in its registry, and the upstream stores the resources. A
//! [`Probe`] shows whether the resource of a policy exists.

use bytes::Bytes;
use http::StatusCode;
use serde_json::{Value as Json, json};
use tidegate_base::{ArnRef, path_and_name};
use tidegate_gateway_protocol::{Error, ErrorKind};

use super::{
    form,
    lookup::error_code,
    names,
    request::{finish, form_request, json_call},
    value::Value,
};

/// A test for whether a resource that can have a policy exists in the upstream.
#[derive(Clone, Copy, Debug)]
pub struct Probe<'a> {
    arn: &'a str,
    service: &'a str,
    /// The resource's name or ID. That of a function can end with a version or alias.
    name: &'a str,
}

impl<'a> Probe<'a> {
    /// Returns `None` if the registry cannot hold a policy for this type of resource.
    pub fn new(arn: &'a str) -> Option<Self> {
        let ArnRef { service, resource, .. } = ArnRef::parse(arn)?;
        let name = match service {
            "sns" | "sqs" => Some(resource).filter(|name| !name.contains('/')),
            "dynamodb" => resource.strip_prefix("table/"),
            "kms" => resource.strip_prefix("key/"),
            "lambda" => resource.strip_prefix("function:"),
            "secretsmanager" => resource.strip_prefix("secret:"),
            "ssm" => resource.strip_prefix("parameter/"),
            _ => None,
        }?;
        Some(Self { arn, service, name })
    }

    /// Returns the resource's ARN.
    pub fn arn(&self) -> &'a str {
        self.arn
    }

    /// Returns the ARN in the registry. A function's versions and aliases share its record, and so
    /// do a table's indexes.
    pub fn registered_arn(&self) -> &'a str {
        let parent = match self.service {
            "lambda" if self.name.contains(':') => self.arn.rsplit_once(':'),
            "dynamodb" => self.arn.split_once("/index/"),
            _ => None,
        };
        parent.map_or(self.arn, |(parent, _)| parent)
    }

    /// Returns the request to send in the resource's account and region.
    pub fn request(&self) -> Result<http::Request<Bytes>, Error> {
        let call = |operation: &str, body: Json| json_call(self.service, operation, &body);
        let Self { arn, name, .. } = *self;
        match self.service {
            "dynamodb" => call("DescribeTable", json!({ "TableName": name })),
            "kms" => call("DescribeKey", json!({ "KeyId": arn })),
            "secretsmanager" => call("DescribeSecret", json!({ "SecretId": arn })),
            "sqs" => call("GetQueueUrl", json!({ "QueueName": name })),
            // Both names have the same ARN.
            "ssm" => call("GetParameters", json!({ "Names": [name, format!("/{name}")] })),
            "sns" => sns_request("GetTopicAttributes", &[("TopicArn", arn)]),
            // Only Lambda is left.
            _ => {
                let target = match name.split_once(':') {
                    Some((name, qualifier)) => {
                        format!("{name}/configuration?Qualifier={}", form::escape(qualifier))
                    }
                    None => format!("{name}/configuration"),
                };
                let head = http::Request::get(format!("/2015-03-31/functions/{target}"));
                finish(head, Bytes::new())
            }
        }
    }

    /// Reads the upstream's response. Fails if it says neither that the resource exists nor that it
    /// does not.
    pub fn exists(&self, status: StatusCode, body: &[u8]) -> Result<bool, Error> {
        let is_missing = |code: String| {
            ["NotFoundException", "ResourceNotFoundException", "QueueDoesNotExist"]
                .contains(&code.as_str())
        };
        let exists = match (status.as_u16(), self.service) {
            (200, "ssm") => Value::parse(body)
                .and_then(|body| Ok(!body.required("Parameters")?.is_empty()))
                .ok(),
            (200, _) => Some(true),
            (404, "lambda" | "sns") => Some(false),
            (400 | 404, _) if error_code(body).is_some_and(is_missing) => Some(false),
            _ => None,
        };
        let message = "The gateway could not determine whether the resource exists";
        exists.ok_or_else(|| Error::new(ErrorKind::Unavailable, message))
    }

    /// Returns the service's error for a resource that does not exist.
    pub fn not_found(&self) -> Error {
        let (status, code) = match self.service {
            "kms" => (400, "NotFoundException"),
            "lambda" => (404, "ResourceNotFoundException"),
            "sns" => (404, "NotFound"),
            "sqs" => (400, "AWS.SimpleQueueService.NonExistentQueue"),
            _ => (400, "ResourceNotFoundException"),
        };
        let name = if self.service == "kms" { &format!("Key '{}'", self.arn) } else { self.arn };
        Error::service(status, code, format!("{name} does not exist"))
    }
}

/// Returns the IAM request that creates a role without permissions. moto rejects a role that is
/// not in its own IAM, and roles are stored in Tidegate.
pub fn placeholder_role(arn: &str) -> Result<http::Request<Bytes>, Error> {
    const TRUST_POLICY: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow",
        "Principal":{"Service":"lambda.amazonaws.com"},"Action":"sts:AssumeRole"}]}"#;
    let parts = names::parse_arn(arn)?.resource.strip_prefix("role").and_then(path_and_name);
    let (path, name) = parts.ok_or_else(|| names::ambiguous(arn))?;
    let parameters =
        [("Path", path), ("RoleName", name), ("AssumeRolePolicyDocument", TRUST_POLICY)];
    query_request("CreateRole", "2010-05-08", &parameters)
}

/// Builds one of the gateway's own requests for SNS.
pub(super) fn sns_request(
    action: &str,
    parameters: &[(&str, &str)],
) -> Result<http::Request<Bytes>, Error> {
    query_request(action, "2010-03-31", parameters)
}

/// Builds one of the gateway's own requests in the Query protocol, for this API version.
pub(crate) fn query_request(
    action: &str,
    version: &str,
    parameters: &[(&str, &str)],
) -> Result<http::Request<Bytes>, Error> {
    let fixed = [("Action", action), ("Version", version)];
    let pairs = fixed.iter().chain(parameters).map(|&(name, value)| (name.into(), value.into()));
    form_request(&pairs.collect())
}
