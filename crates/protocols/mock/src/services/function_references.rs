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
        let owned = |name| Ok::<_, Error>(self.text(name)?.map(str::to_owned));
        let mut found = FunctionReferences::default();
        match (self.service(), self.operation()) {
            ("lambda", "CreateFunction" | "UpdateFunctionConfiguration") => {
                found.role = owned("Role")?;
                found.configures_function = true;
            }
            ("lambda", "CreateEventSourceMapping") => found.event_source = owned("EventSourceArn")?,
            // A mapping can always be disabled.
            ("lambda", "UpdateEventSourceMapping") => {
                if self.member("Enabled")? != Some(&Value::Bool(false))
                    || self.member("FunctionName")?.is_some()
                {
                    found.mapping = owned("UUID")?;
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
        if [&found.role, &found.event_source, &found.mapping].iter().all(|known| known.is_none())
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
        let function = self.function.as_deref().filter(|_| self.role.is_none());
        function.and_then(Probe::new).map(|function| function.request()).transpose()
    }

    /// Continues with the upstream's response. A function or mapping that does not exist has no
    /// references, and the upstream rejects the client's request.
    pub fn resume(&mut self, status: StatusCode, body: &[u8]) -> Result<(), Error> {
        if status == StatusCode::NOT_FOUND {
            *self = Self::default();
            return Ok(());
        }
        let failed = || Error::new(ErrorKind::Unavailable, "A look-up in the upstream failed");
        let body = Value::parse(body).ok().filter(|_| status.is_success()).ok_or_else(failed)?;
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
        let source = self.event_source.as_deref();
        let source = source.and_then(|arn| Reference::event_source(function, role, arn));
        let trust = Reference::role(LAMBDA, function, role);
        let destinations = self.destinations.iter().filter_map(|target| {
            Some(Reference::delivery(LAMBDA, function, &trust.account, target)?.with_role(role))
        });
        let mut all: Vec<_> = source.into_iter().chain(destinations).collect();
        if all.is_empty() {
            all.push(trust);
        }
        all
    }

    /// Returns AWS's error for a reference whose `action` is denied, with `details` as its hint.
    pub fn rejection(&self, reference: &Reference, action: &str, details: &str) -> Error {
        let (service, name) = action.split_once(':').unwrap_or_default();
        let summary = match service {
            _ if action == ASSUME_ROLE => {
                "The role defined for the function cannot be assumed by Lambda.".to_owned()
            }
            "dynamodb" | "kinesis" => format!(
                "Cannot access stream {}. Please ensure the role can perform the GetRecords, \
                 GetShardIterator, DescribeStream, and ListStreams Actions on your stream in IAM.",
                reference.target
            ),
            // Terraform retries a function's creation only on the first wording.
            _ => format!(
                "The {} execution role does not have permissions to call {name} on {}",
                if self.configures_function { "provided" } else { "function" },
                service.to_ascii_uppercase()
            ),
        };
        Error::service(400, "InvalidParameterValueException", summary).with_hint(details)
    }
}
