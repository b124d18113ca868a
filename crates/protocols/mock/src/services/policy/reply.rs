//! The responses to operations that are answered from the registry.

use bytes::Bytes;
use http::{HeaderValue, StatusCode, header::CONTENT_TYPE};
use serde_json::{Value as Json, json};
use tidegate_base::ArnRef;
use tidegate_gateway_protocol::Error;

use super::{
    PolicyAction,
    document::{revision, visible},
};
use crate::services::{Request, request::Encoding, unmapped};

impl Request {
    /// Returns the response to a policy operation. `stored` is the registry's document afterward.
    pub fn policy_response(
        &self,
        arn: &str,
        action: &PolicyAction,
        stored: Option<&str>,
        request_id: &str,
    ) -> Result<http::Response<Bytes>, Error> {
        let (status, body) = self.policy_output(arn, action, visible(arn, stored)?)?;
        let (content_type, body) = match self.encoding {
            Encoding::Form(_) => ("text/xml", self.xml_response(None, request_id)),
            Encoding::Json { version: "1.0", .. } => {
                ("application/x-amz-json-1.0", body.to_string())
            }
            Encoding::Cbor { .. } => return Err(unmapped("policies need JSON")),
            Encoding::Json { .. } => ("application/x-amz-json-1.1", body.to_string()),
            Encoding::Rest(_) if body.is_null() => ("application/json", String::new()),
            Encoding::Rest(_) => ("application/json", body.to_string()),
        };
        let mut response = http::Response::new(Bytes::from(body));
        *response.status_mut() = status;
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        Ok(response)
    }

    /// Returns the status and the body, given the `policy` that clients see.
    fn policy_output(
        &self,
        arn: &str,
        action: &PolicyAction,
        policy: Option<String>,
    ) -> Result<(StatusCode, Json), Error> {
        use PolicyAction::{AddStatement, Get, Put};
        let missing = |status, code| Error::service(status, code, format!("{arn} has no policy"));
        let body = match (self.service(), action, policy) {
            ("dynamodb", Get, None) => return Err(missing(400, "PolicyNotFoundException")),
            ("kms", Get, None) => return Err(missing(400, "NotFoundException")),
            ("lambda", Get, None) => return Err(missing(404, "ResourceNotFoundException")),
            ("dynamodb" | "lambda", Get, Some(policy)) => {
                json!({"RevisionId": revision(&policy), "Policy": policy})
            }
            ("dynamodb", Put(_), Some(policy)) => json!({"RevisionId": revision(&policy)}),
            ("kms", Get, policy) => json!({"Policy": policy, "PolicyName": "default"}),
            ("lambda", AddStatement(id), _) => {
                let statement = self.statement(arn, id)?.to_string();
                return Ok((StatusCode::CREATED, json!({"Statement": statement})));
            }
            ("lambda", ..) => return Ok((StatusCode::NO_CONTENT, Json::Null)),
            ("secretsmanager", Get, Some(policy)) => {
                json!({"ARN": arn, "Name": secret_name(arn), "ResourcePolicy": policy})
            }
            ("secretsmanager", ..) => json!({"ARN": arn, "Name": secret_name(arn)}),
            ("ssm", Get, None) => json!({"Policies": []}),
            ("ssm", Get, Some(policy)) => json!({"Policies": [
                {"PolicyId": revision(arn), "PolicyHash": revision(&policy), "Policy": policy},
            ]}),
            ("ssm", Put(_), Some(policy)) => {
                json!({"PolicyId": revision(arn), "PolicyHash": revision(&policy)})
            }
            _ => json!({}),
        };
        Ok((StatusCode::OK, body))
    }
}

/// Returns a secret's name, which its ARN has before a random suffix.
fn secret_name(arn: &str) -> Option<&str> {
    let name = ArnRef::parse(arn)?.resource.strip_prefix("secret:")?;
    Some(name.rsplit_once('-').map_or(name, |(name, _)| name))
}
