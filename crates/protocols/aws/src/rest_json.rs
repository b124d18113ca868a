//! The REST-JSON protocol of IAM Access Analyzer: routes a request, parses its input and encodes
//! errors.

use std::sync::LazyLock;

use serde_json::{Map, Value as Json, json};

use crate::{
    AwsError, Code, Fields, Form, Value,
    api::{Api, Kind, Member, Operation},
    input,
};

static ACCESS_ANALYZER: LazyLock<Api> =
    LazyLock::new(|| Api::bundled(include_str!("../data/accessanalyzer.json")));

/// An operation of IAM Access Analyzer.
#[derive(Clone, Copy, Debug)]
pub struct RestOperation(&'static Operation);

impl RestOperation {
    /// Returns the operation with this HTTP method and path.
    pub fn find(method: &str, path: &str) -> Option<Self> {
        let mut operations = ACCESS_ANALYZER.operations();
        operations.find(|o| o.method == method && matches_path(&o.path, path)).map(Self)
    }

    /// Returns the name, such as `ValidatePolicy`.
    pub fn name(self) -> &'static str {
        &self.0.name
    }

    /// Parses the input and validates it against the service model. Unknown members are ignored,
    /// as in AWS.
    ///
    /// # Errors
    /// `MalformedInput` if the body is not a JSON object or a value has the wrong type, or a
    /// `ValidationError` that lists the violated constraints.
    pub fn input(self, query: &str, body: &[u8]) -> Result<Fields, AwsError> {
        let api = &*ACCESS_ANALYZER;
        let members = api.input_members(self.0);
        let mut object = parse_object(body)?;
        let query = Form::parse(&[query])?;
        for member in members.iter().filter(|member| member.is_in_query) {
            let is_integer = matches!(kind(api, member.shape), Some(Kind::Integer));
            let value = query.text(&member.name).map(|text| match text.parse::<i64>() {
                Ok(number) if is_integer => Json::from(number),
                _ => Json::from(text),
            });
            object.insert(member.name.clone(), value.unwrap_or_default());
        }
        let mut fields = structure(api, members, &object)?;
        input::validate(api, self.0, &mut fields)?;
        Ok(fields)
    }
}

fn matches_path(template: &str, path: &str) -> bool {
    let mut segments = path.split('/');
    let matches = |expected: &str| {
        segments.next().is_some_and(|s| s == expected || expected.starts_with('{') && !s.is_empty())
    };
    template.split('/').all(matches) && segments.next().is_none()
}

/// Parses a request body. An empty one is an object without members.
pub(crate) fn parse_object(body: &[u8]) -> Result<Map<String, Json>, AwsError> {
    serde_json::from_slice(if body.is_empty() { b"{}".as_slice() } else { body })
        .map_err(|_| AwsError::new(Code::MalformedInput, "The request body is not a JSON object."))
}

fn kind(api: &Api, shape: usize) -> Option<&Kind> {
    Some(&api.shape(shape)?.kind)
}

pub(crate) fn structure(
    api: &Api,
    members: &[Member],
    object: &Map<String, Json>,
) -> Result<Fields, AwsError> {
    let mut fields = Fields::new();
    for member in members {
        if let Some(json) = object.get(&member.name).filter(|json| !json.is_null()) {
            fields.set(&member.name, value(api, member.shape, json, &member.name)?);
        }
    }
    Ok(fields)
}

/// Converts the value of the member `name`. Ignoring a mistyped value could make a check pass.
fn value(api: &Api, shape: usize, json: &Json, name: &str) -> Result<Value, AwsError> {
    let mistyped =
        || AwsError::new(Code::MalformedInput, format!("The value of {name} has the wrong type."));
    Ok(match (kind(api, shape), json) {
        (Some(Kind::Structure(members)), Json::Object(object)) => {
            Value::Structure(structure(api, members, object)?)
        }
        (Some(Kind::List(item)), Json::Array(items)) => {
            let items = items.iter().map(|json| value(api, *item, json, name));
            Value::List(items.collect::<Result<_, _>>()?)
        }
        (Some(Kind::Text), Json::String(text)) => Value::Text(text.clone()),
        (Some(Kind::Integer), Json::Number(number)) => {
            let number = number.as_i64().filter(|number| i32::try_from(*number).is_ok());
            Value::Integer(number.ok_or_else(mistyped)?)
        }
        _ => return Err(mistyped()),
    })
}

/// An error response of IAM Access Analyzer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestError<'a> {
    /// The HTTP status.
    pub status: u16,
    /// The exception's name, for the `x-amzn-errortype` header.
    pub name: &'a str,
    /// The JSON body.
    pub body: String,
}

impl<'a> RestError<'a> {
    /// The name of the exception for invalid input.
    pub const VALIDATION: &'static str = "ValidationException";

    /// Encodes an error. `exception` is its name if it is specific to the service, and `reason` is
    /// that of a [`Self::VALIDATION`].
    pub fn new(error: &AwsError, exception: Option<&'a str>, reason: Option<&str>) -> Self {
        let (code, status, is_client_error) = error.code.row();
        let (name, status) = match (exception, error.code) {
            (Some(name @ "UnknownOperationException"), _) => (name, 404),
            (Some(name @ "UnprocessableEntityException"), _) => (name, 422),
            (Some(name), _) => (name, 400),
            (None, Code::AccessDenied) => ("AccessDeniedException", 403),
            (None, Code::ExpiredToken) => ("ExpiredTokenException", 403),
            (None, Code::IncompleteSignature) => ("IncompleteSignatureException", 403),
            (None, Code::InvalidClientTokenId) => ("UnrecognizedClientException", 403),
            (None, Code::MissingAuthenticationToken) => {
                ("MissingAuthenticationTokenException", 403)
            }
            (None, Code::SignatureDoesNotMatch) => ("InvalidSignatureException", 403),
            (None, Code::Throttling) => ("ThrottlingException", 429),
            (None, Code::ValidationError) => (Self::VALIDATION, 400),
            (None, _) if is_client_error => (code, status),
            (None, _) => ("InternalServerException", status),
        };
        let body = if name == Self::VALIDATION {
            json!({ "message": error.message, "reason": reason.unwrap_or("fieldValidationFailed") })
        } else {
            json!({ "message": error.message })
        };
        Self { status, name, body: body.to_string() }
    }
}

#[cfg(test)]
mod tests;
