//! The JSON 1.1 protocol of AWS Organizations: parses a request's input and encodes its output.

use std::sync::LazyLock;

use crate::{
    AwsError, Fields,
    api::{Api, Operation},
    input, response,
    rest_json::{parse_object, structure},
};

static ORGANIZATIONS: LazyLock<Api> =
    LazyLock::new(|| Api::bundled(include_str!("../data/organizations.json")));

/// An operation of AWS Organizations.
#[derive(Clone, Copy, Debug)]
pub struct JsonOperation(&'static Operation);

/// Input that does not conform to the service model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JsonInputError {
    /// The body is not a JSON object, or a value has the wrong type.
    Malformed(String),
    /// Values violate their constraints.
    Invalid {
        /// The `Reason` of `InvalidInputException` for the first violation.
        reason: &'static str,
        /// Lists the violations.
        message: String,
    },
}

impl JsonOperation {
    /// The text before the operation's name in `X-Amz-Target`.
    pub const TARGET_PREFIX: &'static str = "AWSOrganizationsV20161128.";

    /// Returns the operation that an `X-Amz-Target` header names.
    pub fn find(target: &str) -> Option<Self> {
        ORGANIZATIONS.operation(target.strip_prefix(Self::TARGET_PREFIX)?).map(Self)
    }

    /// Returns the name, such as `ListRoots`.
    pub fn name(self) -> &'static str {
        &self.0.name
    }

    /// Parses the input and validates it against the service model. Unknown members are ignored,
    /// as in AWS.
    pub fn input(self, body: &[u8]) -> Result<Fields, JsonInputError> {
        let api = &*ORGANIZATIONS;
        let malformed = |error: AwsError| JsonInputError::Malformed(error.message);
        let object = parse_object(body).map_err(malformed)?;
        let mut fields = structure(api, api.input_members(self.0), &object).map_err(malformed)?;
        input::validate_with_reason(api, self.0, &mut fields).map_err(|(error, reason)| {
            JsonInputError::Invalid { reason, message: error.message }
        })?;
        Ok(fields)
    }

    /// Encodes the body of a successful response. Times are seconds since the Unix epoch.
    pub fn encode(output: &Fields) -> String {
        response::json::structure(output).to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn model_is_complete_and_its_patterns_compile() {
        assert_eq!(ORGANIZATIONS.operations().count(), 64);
        for pattern in ORGANIZATIONS.shapes.iter().filter_map(|shape| shape.pattern.as_ref()) {
            assert!(pattern.is_valid(), "{pattern:?}");
        }
    }

    #[test]
    fn invalid_input_has_a_reason() {
        for (name, body, expected) in [
            ("ListRoots", "", "valid"),
            ("ListRoots", "[]", "malformed"),
            ("ListRoots", r#"{"MaxResults":"1"}"#, "malformed"),
            ("ListRoots", r#"{"MaxResults":21}"#, "MAX_VALUE_EXCEEDED"),
            ("ListRoots", r#"{"MaxResults":0}"#, "MIN_VALUE_EXCEEDED"),
            ("ListParents", "{}", "INPUT_REQUIRED"),
            ("ListParents", r#"{"ChildId":"123456789012/x"}"#, "INVALID_PATTERN"),
            ("ListPolicies", r#"{"Filter":"SCP"}"#, "INVALID_ENUM"),
            ("ListCreateAccountStatus", r#"{"States":["DONE"]}"#, "INVALID_LIST_MEMBER"),
            ("UpdatePolicy", r#"{"PolicyId":"p-12345678","Name":""}"#, "MIN_LENGTH_EXCEEDED"),
        ] {
            let operation = JsonOperation::find(&[JsonOperation::TARGET_PREFIX, name].concat());
            let outcome = match operation.unwrap().input(body.as_bytes()) {
                Ok(_) => "valid",
                Err(JsonInputError::Malformed(_)) => "malformed",
                Err(JsonInputError::Invalid { reason, .. }) => reason,
            };
            assert_eq!(outcome, expected, "{name} {body}");
        }
    }
}
