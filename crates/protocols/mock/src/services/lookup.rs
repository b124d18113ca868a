//! Requests for information that only the upstream has, and their responses.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::StatusCode;
use roxmltree::Node;
use serde_json::json;
use tidegate_gateway_protocol::{Error, ErrorKind};

use super::{
    invalid,
    probe::{query_request, sns_request},
    request::{json_call, json_request},
    rewrite::{child_text, parse_xml},
    unmapped,
    value::Value,
};

/// The key of a replicated secret's primary region in a [`Found`].
pub(super) const PRIMARY_REGION: &str = "PrimaryRegion";
/// The entry of a [`Found`] that has a table's KMS key. It is empty if the table has none.
pub(super) const TABLE_KEY: &str = ":kms";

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
    /// A page of a topic's subscriptions. `PROTOCOL ENDPOINT` maps to an ARN, and the empty key to
    /// the token of the next page.
    Subscriptions { topic: String, token: Option<String> },
    /// The attributes of the subscription with this ARN.
    Subscription(String),
    /// The response to an EC2 operation with these parameters, as returned by [`flatten`].
    Ec2(&'static str, Vec<(&'static str, String)>),
}

/// The result of a look-up. The empty key maps to the ARN or to the table's partition key, and an
/// index's name maps to its partition key. The IDs of a secret's pending versions are keys too.
pub(super) type Found = BTreeMap<String, String>;

/// The reason why an evaluation has no result.
pub(super) enum Stop {
    Error(Error),
    Lookup(Subject),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Error(error)
    }
}

impl Subject {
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
                let pairs: Vec<_> = parameters.iter().map(|(k, v)| (*k, v.as_str())).collect();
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
        const KEY_ERRORS: [&str; 3] =
            ["DisabledException", "IncorrectKeyException", "KMSInvalidStateException"];
        let unknown = || Error::new(ErrorKind::Unavailable, "A look-up in the upstream failed");
        if status == StatusCode::OK {
            return self.parse(body).map_err(|_| unknown());
        }
        let is_for_sns = matches!(self, Self::Subscriptions { .. } | Self::Subscription(_));
        let is_missing_in_ec2 = matches!(self, Self::Ec2(..))
            && flatten(body)
                .is_ok_and(|f| f.get("Errors.Error.Code").is_some_and(|c| c.contains("NotFound")));
        if (status == StatusCode::NOT_FOUND && is_for_sns) || is_missing_in_ec2 {
            return Err(self.not_found());
        }
        let code = error_code(body).filter(|_| status.is_client_error()).ok_or_else(unknown)?;
        Err(match (self, KEY_ERRORS.into_iter().find(|known| *known == code)) {
            (Self::Ciphertext(_), Some(code)) => key_error(code),
            (Self::Ciphertext(_), None) if !code.contains("Throttl") => self.not_found(),
            _ if code.contains("NotFound") => self.not_found(),
            _ if code == "ValidationException" => invalid("The resource's name is not valid"),
            _ => unknown(),
        })
    }

    fn parse(&self, bytes: &[u8]) -> Result<Found, Error> {
        let body = || Value::parse(bytes);
        let arn = match self {
            Self::Subscriptions { .. } | Self::Subscription(_) => return subscriptions(bytes),
            Self::Ec2(..) => return flatten(bytes),
            Self::KeyRegions(_) => return key_regions(body()?.required("KeyMetadata")?),
            Self::KeyAliases(_) => return aliases(&body()?),
            Self::Table(_) => return partition_keys(body()?.required("Table")?),
            Self::Alias(_) => body()?.required("KeyMetadata")?.required("Arn")?.clone(),
            Self::KeyState(_) => body()?.required("KeyMetadata")?.required("KeyState")?.clone(),
            Self::Ciphertext(_) => body()?.required("KeyId")?.clone(),
            Self::Parameter(_) => body()?.required("Parameter")?.required("Name")?.clone(),
            Self::Secret(_) => return secret(&body()?),
        };
        Ok([(String::new(), arn.text()?.to_owned())].into())
    }
}

/// Maps the path of each text in an EC2 response to that text, as in `subnetSet.1.vpcId`.
fn flatten(body: &[u8]) -> Result<Found, Error> {
    let (document, mut found) = (parse_xml(body)?, Found::new());
    let mut pending = vec![(String::new(), document.root_element())];
    while let Some((prefix, parent)) = pending.pop() {
        for (index, node) in parent.children().filter(Node::is_element).enumerate() {
            let path = match node.tag_name().name() {
                "item" => format!("{prefix}{}", index + 1),
                "groupId" if prefix.ends_with("groupSet.") => format!("{prefix}{}", index + 1),
                name => format!("{prefix}{name}"),
            };
            if node.first_element_child().is_some() {
                pending.push((format!("{path}."), node));
            } else if let Some(text) = node.text().or(path.ends_with(".noDevice").then_some("")) {
                found.insert(path, text.to_owned());
            }
        }
    }
    Ok(found)
}

pub(super) fn key_error(code: &'static str) -> Error {
    Error::service(400, code, "The key cannot decrypt the ciphertext.")
}

/// Returns the code of an error in a JSON protocol.
pub(super) fn error_code(body: &[u8]) -> Option<String> {
    let body = Value::parse(body).ok()?;
    body.optional_text("__type").ok()??.rsplit('#').next().map(str::to_owned)
}

/// Returns one member of each item as the keys of a result.
fn names<'a>(items: impl IntoIterator<Item = &'a Value>, member: &str) -> Result<Found, Error> {
    let name = |item: &Value| -> Result<_, Error> {
        Ok((item.required(member)?.text()?.to_owned(), String::new()))
    };
    items.into_iter().map(name).collect()
}

fn aliases(listing: &Value) -> Result<Found, Error> {
    if listing.member("NextMarker")?.is_some() {
        return Err(unmapped("the key has too many aliases"));
    }
    names(listing.required("Aliases")?.list()?, "AliasName")
}

fn key_regions(metadata: &Value) -> Result<Found, Error> {
    let Some(keys) = metadata.member("MultiRegionConfiguration")? else { return Ok(Found::new()) };
    let replicas = keys.items("ReplicaKeys")?;
    names(replicas.iter().chain([keys.required("PrimaryKey")?]), "Region")
}

/// Reads the response of `ListSubscriptionsByTopic`, or the attributes of an SNS resource.
pub(super) fn subscriptions(body: &[u8]) -> Result<Found, Error> {
    let document = parse_xml(body)?;
    let read = |node: Node<'_, '_>| {
        let field = |name| child_text(node, name).to_owned();
        match node.tag_name().name() {
            "member" => Some((
                format!("{} {}", field("Protocol"), field("Endpoint")),
                field("SubscriptionArn"),
            )),
            "entry" => Some((field("key"), field("value"))),
            "NextToken" => node.text().map(|token| (String::new(), token.to_owned())),
            _ => None,
        }
    };
    Ok(document.descendants().filter_map(read).collect())
}

fn secret(description: &Value) -> Result<Found, Error> {
    let mut found = Found::new();
    let versions = description.member("VersionIdsToStages")?;
    for (id, stages) in versions.map(Value::map).transpose()?.into_iter().flatten() {
        if stages.list()?.iter().any(|stage| matches!(stage.text(), Ok("AWSPENDING"))) {
            found.insert(id.clone(), String::new());
        }
    }
    let primary = description.optional_text(PRIMARY_REGION)?;
    found.extend(primary.map(|region| (PRIMARY_REGION.to_owned(), region.to_owned())));
    found.insert(String::new(), description.required("ARN")?.text()?.to_owned());
    Ok(found)
}

fn partition_keys(table: &Value) -> Result<Found, Error> {
    let mut schemas = vec![("", table)];
    for kind in ["GlobalSecondaryIndexes", "LocalSecondaryIndexes"] {
        for index in table.items(kind)? {
            schemas.push((index.required("IndexName")?.text()?, index));
        }
    }
    let mut found = Found::new();
    for (name, schema) in schemas {
        for key in schema.required("KeySchema")?.list()? {
            let attribute = key.required("AttributeName")?.text()?;
            found.insert(format!("{name}/{attribute}"), String::new());
            if key.required("KeyType")?.text()? == "HASH" {
                // An upstream may accept a schema that AWS would reject.
                if found.insert(name.to_owned(), attribute.to_owned()).is_some() {
                    return Err(unmapped("the table has several partition keys"));
                }
            }
        }
        let Some(projection) = schema.member("Projection")? else { continue };
        match projection.optional_text("ProjectionType")? {
            Some("ALL") => {
                found.insert(format!("{name}:all"), String::new());
            }
            Some("INCLUDE") => {
                for attribute in projection.items("NonKeyAttributes")? {
                    found.insert(format!("{name}/{}", attribute.text()?), String::new());
                }
            }
            _ => {}
        }
    }
    let encryption = table.member("SSEDescription")?;
    let key = encryption.map(|found| found.optional_text("KMSMasterKeyArn")).transpose()?;
    found.insert(TABLE_KEY.to_owned(), key.flatten().unwrap_or_default().to_owned());
    Ok(found)
}

/// Returns whether an index contains an attribute. The look-up of a table has the entry
/// `INDEX/ATTRIBUTE` for each key and included attribute, and `INDEX:all` for a full projection.
pub(super) fn is_projected(table: &Found, index: &str, attribute: &str) -> bool {
    [format!("{index}:all"), format!("{index}/{attribute}"), format!("/{attribute}")]
        .iter()
        .any(|entry| table.contains_key(entry))
}
