//! The Secrets Manager operations that succeed although a secret does not exist.

use bytes::Bytes;
use http::{HeaderValue, Response, header::CONTENT_TYPE};
use serde_json::{Value as Json, json};
use tidegate_base::UnixMillis;
use tidegate_gateway_protocol::Error;

use super::{
    lookup::{Found, Subject},
    request::Request,
    rewrite::unreadable,
    value::{Map, Value},
};

/// The secrets of a request that do not exist. They are never forwarded, because a secret that is
/// created after the decision could have other tags or a policy.
#[derive(Debug)]
pub enum MissingSecrets {
    /// The secret of `DeleteSecret` with `ForceDeleteWithoutRecovery`.
    Deleted {
        /// The ARN that is authorized.
        arn: String,
        /// The secret's name.
        name: String,
    },
    /// Secrets of `BatchGetSecretValue`.
    Batch {
        /// The identifiers in the request.
        ids: Vec<String>,
        /// Whether the request also has secrets that exist.
        is_partial: bool,
    },
}

impl MissingSecrets {
    /// Removes the missing secrets from the `pinned` members. Returns `None` if the request must
    /// fail instead.
    pub(super) fn extract(
        request: &Request,
        found: &[(Subject, Result<Found, Error>)],
        pinned: &mut Map,
    ) -> Option<Self> {
        let mut ids = Vec::new();
        let mut existing = Vec::new();
        for (subject, result) in found {
            match (subject, result) {
                (_, Ok(found)) => existing.extend(found.values().cloned().map(Value::String)),
                (Subject::Secret(id), Err(error)) if error.kind == subject.not_found().kind => {
                    ids.push(id.clone());
                }
                (_, Err(_)) => return None,
            }
        }

        let first_id = ids.first()?;
        match request.operation() {
            "BatchGetSecretValue" => {
                let Value::List(arns) = pinned.get_mut("SecretIdList")? else { return None };
                arns.retain(|arn| existing.contains(arn));
                Some(Self::Batch { ids, is_partial: !arns.is_empty() })
            }
            "DeleteSecret"
                if request.is_true("ForceDeleteWithoutRecovery").ok()?
                    && request.member("RecoveryWindowInDays").ok()?.is_none() =>
            {
                let arn = pinned.get("SecretId")?.text().ok()?.to_owned();
                Some(Self::Deleted { arn, name: first_id.rsplit(':').next()?.to_owned() })
            }
            _ => None,
        }
    }

    /// Returns whether the plan's request must be forwarded.
    pub fn needs_upstream(&self) -> bool {
        matches!(self, Self::Batch { is_partial: true, .. })
    }

    /// Returns the response, given the body of the upstream's successful one if it was needed.
    pub fn respond(
        &self,
        upstream: Option<&[u8]>,
        now: UnixMillis,
    ) -> Result<Response<Bytes>, Error> {
        let body = match self {
            Self::Deleted { arn, name } => {
                json!({"ARN": arn, "Name": name, "DeletionDate": now.0 / 1000})
            }
            Self::Batch { ids, .. } => batch_response(upstream, ids)?,
        };
        let mut response = Response::new(Bytes::from(body.to_string()));
        let content_type = HeaderValue::from_static("application/x-amz-json-1.1");
        response.headers_mut().insert(CONTENT_TYPE, content_type);
        Ok(response)
    }
}

/// Returns the upstream's response to `BatchGetSecretValue`, with an error for each missing secret.
fn batch_response(upstream: Option<&[u8]>, missing_ids: &[String]) -> Result<Json, Error> {
    let body = upstream.unwrap_or(br#"{"SecretValues":[]}"#);
    let mut members: serde_json::Map<String, Json> =
        serde_json::from_slice(body).map_err(|_| unreadable())?;

    let mut errors = match members.remove("Errors") {
        Some(Json::Array(errors)) => errors,
        _ => Vec::new(),
    };
    for id in missing_ids {
        errors.push(json!({
            "SecretId": id,
            "ErrorCode": "ResourceNotFoundException",
            "Message": Subject::Secret(id.clone()).not_found().message,
        }));
    }
    members.insert("Errors".to_owned(), errors.into());
    Ok(Json::Object(members))
}
