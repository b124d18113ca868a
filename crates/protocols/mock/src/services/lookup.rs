//! Requests for information that only the upstream has, and their responses.

mod responses;

use std::collections::BTreeMap;

use bytes::Bytes;
use http::StatusCode;
use serde_json::json;
use tidegate_gateway_protocol::{Error, ErrorKind};

pub(super) use self::responses::{is_projected, sns_entries};
use super::{
    invalid,
    probe::{query_request, sns_request},
    request::{json_call, json_request},
    value::Value,
};

/// The entry of a [`Found`] that has the value which was asked for, such as an ARN.
pub(super) const MAIN_ENTRY: &str = "";
/// The entry of a [`Found`] that has a replicated secret's primary region.
pub(super) const PRIMARY_REGION: &str = "PrimaryRegion";
/// The entry of a [`Found`] that has a table's KMS key. It is empty if the table has none.
pub(super) const TABLE_KEY: &str = ":kms";

/// The errors that a key can give for a ciphertext, and that an authorized caller may see.
const KEY_ERRORS: [&str; 3] =
    ["DisabledException", "IncorrectKeyException", "KMSInvalidStateException"];

/// Information that is needed to determine a permission.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Subject {
    /// The keys of the table with this name, and the keys and projections of its indexes.
    Table(String),
    /// The key that an alias (`alias/NAME`) refers to.
    Alias(String),
    /// The key of a ciphertext, with the parameters that decrypt it.
    Ciphertext(Value),
    /// The ARN of the secret with this name or partial ARN.
    Secret(String),
    /// The stored name of an SSM parameter.
    Parameter(String),
    /// The regions of the key with this ARN and of its replicas. A single-Region key has none.
    KeyRegions(String),
    /// The state of the key with this ARN.
    KeyState(String),
    /// The names of the aliases of the key with this ARN.
    KeyAliases(String),
    /// A page of a topic's subscriptions. `PROTOCOL ENDPOINT` maps to an ARN, and [`MAIN_ENTRY`] to
    /// the token of the next page.
    Subscriptions { topic: String, token: Option<String> },
    /// The attributes of the subscription with this ARN.
    Subscription(String),
    /// The response to an EC2 operation with these parameters. See [`responses::ec2`].
    Ec2(&'static str, Vec<(&'static str, String)>),
}

/// The result of a look-up: [`MAIN_ENTRY`], or the entries that the function for its [`Subject`] in
/// [`responses`] describes.
pub(super) type Found = BTreeMap<String, String>;

/// The reason why an evaluation has no result.
pub(super) enum Stop {
    /// The request is rejected.
    Error(Error),
    /// The evaluation must be repeated with the result of this look-up.
    Lookup(Subject),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Error(error)
    }
}

impl Subject {
    /// Builds the request for the upstream.
    pub(super) fn request(&self) -> Result<http::Request<Bytes>, Error> {
        match self {
            Self::Table(name) => {
                json_call("dynamodb", "DescribeTable", &json!({ "TableName": name }))
            }
            Self::Alias(id) | Self::KeyRegions(id) | Self::KeyState(id) => {
                json_call("kms", "DescribeKey", &json!({ "KeyId": id }))
            }
            Self::KeyAliases(arn) => json_call("kms", "ListAliases", &json!({ "KeyId": arn })),
            Self::Subscriptions { topic, token } => {
                let mut parameters = vec![("TopicArn", topic.as_str())];
                parameters.extend(token.as_deref().map(|token| ("NextToken", token)));
                sns_request("ListSubscriptionsByTopic", &parameters)
            }
            Self::Subscription(arn) => {
                sns_request("GetSubscriptionAttributes", &[("SubscriptionArn", arn.as_str())])
            }
            Self::Ec2(operation, parameters) => {
                let pairs: Vec<_> =
                    parameters.iter().map(|(name, value)| (*name, value.as_str())).collect();
                query_request(operation, "2016-11-15", &pairs)
            }
            Self::Secret(id) => {
                json_call("secretsmanager", "DescribeSecret", &json!({ "SecretId": id }))
            }
            Self::Parameter(name) => json_call("ssm", "GetParameter", &json!({ "Name": name })),
            Self::Ciphertext(body) => json_request("1.1", "TrentService.Decrypt", body.to_json()),
        }
    }

    /// Returns the service's error for a subject that does not exist.
    pub(super) fn not_found(&self) -> Error {
        let (code, message) = match self {
            Self::Table(_) => ("ResourceNotFoundException", "Requested resource not found".into()),
            Self::Alias(name) => ("NotFoundException", format!("Alias {name} is not found.")),
            Self::KeyRegions(arn) | Self::KeyAliases(arn) | Self::KeyState(arn) => {
                ("NotFoundException", format!("Key '{arn}' does not exist"))
            }
            Self::Subscriptions { topic: arn, .. } | Self::Subscription(arn) => {
                return Error::service(404, "NotFound", format!("{arn} does not exist"));
            }
            Self::Ec2(..) => ("InvalidID", "The resource does not exist".into()),
            Self::Secret(_) => (
                "ResourceNotFoundException",
                "Secrets Manager can't find the specified secret.".into(),
            ),
            Self::Parameter(name) => ("ParameterNotFound", format!("Parameter {name} not found.")),
            Self::Ciphertext(_) => {
                ("InvalidCiphertextException", "The ciphertext cannot be decrypted.".into())
            }
        };
        Error::service(400, code, message)
    }

    /// Reads the upstream's response. An error never includes its text.
    pub(super) fn read(&self, status: StatusCode, body: &[u8]) -> Result<Found, Error> {
        if status == StatusCode::OK {
            return self.parse(body).map_err(|_| unavailable());
        }
        Err(self.read_error(status, body))
    }

    fn read_error(&self, status: StatusCode, body: &[u8]) -> Error {
        // SNS and EC2 report a missing resource in XML.
        let is_missing = match self {
            Self::Subscriptions { .. } | Self::Subscription(_) => status == StatusCode::NOT_FOUND,
            Self::Ec2(..) => responses::is_ec2_not_found(body),
            _ => false,
        };
        if is_missing {
            return self.not_found();
        }
        if !status.is_client_error() {
            return unavailable();
        }

        let Some(code) = error_code(body) else { return unavailable() };
        if matches!(self, Self::Ciphertext(_)) {
            if let Some(code) = KEY_ERRORS.into_iter().find(|known| *known == code) {
                return key_error(code);
            }
            if !code.contains("Throttl") {
                return self.not_found();
            }
        }
        if code.contains("NotFound") {
            self.not_found()
        } else if code == "ValidationException" {
            invalid("The resource's name is not valid")
        } else {
            unavailable()
        }
    }

    fn parse(&self, body: &[u8]) -> Result<Found, Error> {
        match self {
            Self::Table(_) => responses::table(body),
            Self::Alias(_) => responses::single_value(body, &["KeyMetadata", "Arn"]),
            Self::Ciphertext(_) => responses::single_value(body, &["KeyId"]),
            Self::Secret(_) => responses::secret(body),
            Self::Parameter(_) => responses::single_value(body, &["Parameter", "Name"]),
            Self::KeyRegions(_) => responses::key_regions(body),
            Self::KeyState(_) => responses::single_value(body, &["KeyMetadata", "KeyState"]),
            Self::KeyAliases(_) => responses::key_aliases(body),
            Self::Subscriptions { .. } | Self::Subscription(_) => sns_entries(body),
            Self::Ec2(..) => responses::ec2(body),
        }
    }
}

fn unavailable() -> Error {
    Error::new(ErrorKind::Unavailable, "A look-up in the upstream failed")
}

/// Returns the error for a ciphertext that its key, or the named key, cannot decrypt.
pub(super) fn key_error(code: &'static str) -> Error {
    Error::service(400, code, "The key cannot decrypt the ciphertext.")
}

/// Returns the code of an error in a JSON protocol.
pub(super) fn error_code(body: &[u8]) -> Option<String> {
    let body = Value::parse(body).ok()?;
    let error_type = body.optional_text("__type").ok()??;
    // The type can have a namespace, as in `com.amazon.coral.service#AccessDeniedException`.
    error_type.rsplit('#').next().map(str::to_owned)
}
