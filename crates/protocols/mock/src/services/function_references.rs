//! The references that Lambda validates when a function or an event source mapping changes.

use bytes::Bytes;
use http::StatusCode;
use tidegate_gateway_protocol::{Error, ErrorKind, Scope};

use super::{Probe, Request, form, names, request::finish, value::Value};
use crate::references::{ASSUME_ROLE, LAMBDA, Reference};

/// The members that name a resource which Lambda sends events to as the function's role.
const DESTINATIONS: [&str; 3] = [
    "DeadLetterConfig.TargetArn",
    "DestinationConfig.OnFailure.Destination",
    "DestinationConfig.OnSuccess.Destination",
];

/// The references of a request to Lambda.
///
/// While there is a [`lookup`](Self::lookup), send it and pass its response to
/// [`resume`](Self::resume). There are at most two.
#[derive(Debug, Default)]
pub struct FunctionReferences {
    /// The UUID of a mapping that has not been read yet.
    mapping: Option<String>,
    function: Option<String>,
    role: Option<String>,
    event_source: Option<String>,
    destinations: Vec<String>,
    /// Whether the request creates or updates the function itself.
    configures_function: bool,
}

impl Request {
    /// Returns the references that AWS would validate, or `None` if there are none.
    pub fn function_references(
        &self,
        scope: Scope<'_>,
    ) -> Result<Option<FunctionReferences>, Error> {
        let mut found = FunctionReferences::default();
        match (self.service(), self.operation()) {
            ("lambda", "CreateFunction" | "UpdateFunctionConfiguration") => {
                found.role = self.text("Role")?.map(str::to_owned);
                found.configures_function = true;
            }
            ("lambda", "CreateEventSourceMapping") => {
                found.event_source = self.text("EventSourceArn")?.map(str::to_owned);
            }
            // A mapping can always be disabled.
            ("lambda", "UpdateEventSourceMapping") => {
                if self.member("Enabled")? != Some(&Value::Bool(false))
                    || self.member("FunctionName")?.is_some()
                {
                    found.mapping = self.text("UUID")?.map(str::to_owned);
                }
            }
            ("lambda", "PutFunctionEventInvokeConfig" | "UpdateFunctionEventInvokeConfig") => {}
            _ => return Ok(None),
        }
        for path in DESTINATIONS {
            for value in self.values(path)? {
                found.destinations.push(value.text()?.to_owned());
            }
        }

        if found.role.is_none()
            && found.event_source.is_none()
            && found.mapping.is_none()
            && found.destinations.is_empty()
        {
            return Ok(None);
        }
        if let Some(name) = self.text("FunctionName")? {
            found.function = Some(names::function(scope, name, self.text("Qualifier")?)?);
        }
        Ok(Some(found))
    }
}

impl FunctionReferences {
    /// Returns the next request to send to Lambda, in the account and region of the client's.
    pub fn lookup(&self) -> Result<Option<http::Request<Bytes>>, Error> {
        if let Some(uuid) = &self.mapping {
            let target = format!("/2015-03-31/event-source-mappings/{}", form::escape(uuid));
            return finish(http::Request::get(target), Bytes::new()).map(Some);
        }
        // The function is read only to find its role.
        if self.role.is_some() {
            return Ok(None);
        }
        match self.function.as_deref().and_then(Probe::new) {
            Some(function) => function.request().map(Some),
            None => Ok(None),
        }
    }

    /// Continues with the upstream's response. A function or mapping that does not exist has no
    /// references, and the upstream rejects the client's request.
    pub fn resume(&mut self, status: StatusCode, body: &[u8]) -> Result<(), Error> {
        if status == StatusCode::NOT_FOUND {
            *self = Self::default();
            return Ok(());
        }
        let failed = || Error::new(ErrorKind::Unavailable, "A look-up in the upstream failed");
        if !status.is_success() {
            return Err(failed());
        }

        let body = Value::parse(body).map_err(|_| failed())?;
        let text = |name| body.optional_text(name).ok().flatten().map(str::to_owned);
        if self.mapping.take().is_some() {
            self.event_source = text("EventSourceArn");
            self.function = self.function.take().or_else(|| text("FunctionArn"));
        } else {
            self.role = Some(text("Role").ok_or_else(failed)?);
        }
        Ok(())
    }

    /// Returns the references, once there is no look-up left.
    pub fn references(&self) -> Vec<Reference> {
        let (Some(function), Some(role)) = (&self.function, &self.role) else { return Vec::new() };
        let trust = Reference::role(LAMBDA, function, role);

        let mut references = Vec::new();
        if let Some(source) = &self.event_source {
            references.extend(Reference::event_source(function, role, source));
        }
        for target in &self.destinations {
            if let Some(delivery) = Reference::delivery(LAMBDA, function, &trust.account, target) {
                references.push(delivery.with_role(role));
            }
        }
        // Each of the other references already includes the role's trust in Lambda.
        if references.is_empty() {
            references.push(trust);
        }
        references
    }

    /// Returns AWS's error for a reference whose `action` is denied, with `details` as its hint.
    pub fn rejection(&self, reference: &Reference, action: &str, details: &str) -> Error {
        let (service, name) = action.split_once(':').unwrap_or_default();
        let summary = if action == ASSUME_ROLE {
            "The role defined for the function cannot be assumed by Lambda.".to_owned()
        } else if matches!(service, "dynamodb" | "kinesis") {
            format!(
                "Cannot access stream {}. Please ensure the role can perform the GetRecords, \
                 GetShardIterator, DescribeStream, and ListStreams Actions on your stream in IAM.",
                reference.target
            )
        } else {
            // Terraform retries a function's creation only on the first wording.
            let wording = if self.configures_function { "provided" } else { "function" };
            format!(
                "The {wording} execution role does not have permissions to call {name} on {}",
                service.to_ascii_uppercase()
            )
        };
        Error::service(400, "InvalidParameterValueException", summary).with_hint(details)
    }
}
