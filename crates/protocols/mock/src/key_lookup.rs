//! Requests to a mock for the values of unknown condition keys.

#[cfg(test)]
mod tests;

use bytes::Bytes;
use http::StatusCode;
use percent_encoding::utf8_percent_encode;
use serde_json::{Value, json};
use tidegate_base::{ArnRef, URI_RESERVED};
use tidegate_gateway_protocol::{
    Permission,
    condition_keys::{Values, tags},
};

use crate::services::{Property, add_token, json_text};

/// The most requests for one look-up. A resource has up to 50 tags, and a page at least 10.
const PAGES_MAX: usize = 8;

/// The keys that describe a KMS key, and their members in `KeyMetadata`.
const KEY_METADATA: [(&str, &str); 7] = [
    ("kms:customermasterkeyspec", "/KeySpec"),
    ("kms:customermasterkeyusage", "/KeyUsage"),
    ("kms:keyorigin", "/Origin"),
    ("kms:keyspec", "/KeySpec"),
    ("kms:keyusage", "/KeyUsage"),
    ("kms:multiregion", "/MultiRegion"),
    ("kms:multiregionkeytype", "/MultiRegionConfiguration/MultiRegionKeyType"),
];
const ALIASES: &str = "kms:resourcealiases";

/// The error codes for a resource that does not exist or has no tags.
const NOT_FOUND: [&str; 7] = [
    "AWS.SimpleQueueService.NonExistentQueue",
    "InvalidResourceId",
    "NotFound",
    "NotFoundException",
    "QueueDoesNotExist",
    "ResourceNotFound",
    "ResourceNotFoundException",
];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    /// The resource cannot have the key.
    Nothing,
    /// The tags of the resource, which has this name.
    Tags(String),
    /// The path of an API Gateway resource, and optionally that of a stage that overrides its tags.
    ApiTags(Vec<String>),
    Ec2(Property),
    KeyAliases,
    KeyMetadata,
}

/// The service, region and account to send a look-up's requests to.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LookupTarget {
    /// The service's name in a signature.
    pub service: String,
    /// The resource's region.
    pub region: String,
    /// The resource's account.
    pub account: String,
}

/// The state of a look-up after a response.
#[derive(Debug, PartialEq, Eq)]
pub enum Progress {
    /// The look-up has another request.
    More,
    /// The look-up is complete.
    Done,
    /// The values remain unknown.
    Failed,
}

/// A look-up of condition keys. New look-ups are equal if they have the same result.
///
/// Send each [`request`](Self::request), and pass its response to [`resume`](Self::resume).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyLookup {
    subject: Subject,
    arn: String,
    target: LookupTarget,
    /// The number of responses so far.
    pages: usize,
    token: Option<String>,
    /// `None` until a response shows that the resource exists.
    values: Option<Values>,
}

impl KeyLookup {
    /// Returns the look-up for the pattern of an unknown key, or `None` if the upstream cannot be
    /// asked for it.
    pub fn new(permission: &Permission, pattern: &str) -> Option<Self> {
        let is_tag = tags::is_resource_tag(pattern);
        let is_metadata = KEY_METADATA.iter().any(|(key, _)| *key == pattern);
        let with = |subject, arn: &str, target| {
            Some(Self { subject, arn: arn.to_owned(), target, pages: 0, token: None, values: None })
        };
        let arn = permission.resource.as_str();
        if !permission.has_resource() && (is_tag || is_metadata || pattern == ALIASES) {
            return with(Subject::Nothing, "", LookupTarget::default());
        }
        let is_ec2 = ArnRef::parse(arn)?.service == "ec2";
        let property = if is_ec2 { Some(Property::new(permission, pattern)?) } else { None };
        let arn = property.as_ref().map_or(arn, |property| property.arn.as_str());
        let ArnRef { service, region, account, resource, .. } = ArnRef::parse(arn)?;
        let target = LookupTarget {
            service: if service == "cloudwatch" { "monitoring" } else { service }.to_owned(),
            region: region.to_owned(),
            account: account.to_owned(),
        };
        if let Some(property) = &property {
            return with(Subject::Ec2(property.clone()), "", target);
        }
        if service == "kms" && (is_tag || is_metadata || pattern == ALIASES) {
            let subject = match resource.strip_prefix("key/") {
                None => Subject::Nothing,
                Some(id) if is_tag => Subject::Tags(id.to_owned()),
                Some(_) if is_metadata => Subject::KeyMetadata,
                Some(_) => Subject::KeyAliases,
            };
            return with(subject, arn, target);
        }
        // AWS's own parameters and documents have no tags.
        if is_tag && service == "ssm" && account.is_empty() {
            return with(Subject::Nothing, "", target);
        }
        if is_tag && service == "apigateway" {
            return with(api_subject(resource)?, "", target);
        }
        // An execution has the tags of its state machine.
        if is_tag && let ("states", Some((start, rest))) = (service, arn.split_once(":execution:"))
        {
            let machine = format!("{start}:stateMachine:{}", rest.split([':', '/']).next()?);
            return with(Subject::Tags(String::new()), &machine, target);
        }
        // An index has the tags of its table, and a version or alias those of its function.
        let (name, suffix) = match service {
            _ if !is_tag => return None,
            "dynamodb" => split_before(resource.strip_prefix("table/")?, '/'),
            "lambda" => split_before(resource.strip_prefix("function:")?, ':'),
            "logs" => resource.split_at(resource.find(":log-stream:").unwrap_or(resource.len())),
            "cloudwatch" | "events" | "secretsmanager" | "sns" | "sqs" | "states" => (resource, ""),
            "ssm" => (resource.strip_prefix("parameter/")?, ""),
            _ => return None,
        };
        with(Subject::Tags(name.to_owned()), arn.strip_suffix(suffix)?, target)
    }

    /// Sets the account of a resource whose ARN has none, which is then the caller's.
    #[must_use]
    pub fn for_caller(mut self, account: &str) -> Self {
        if matches!(self.subject, Subject::ApiTags(_) | Subject::Ec2(_)) {
            account.clone_into(&mut self.target.account);
        }
        self
    }

    /// Returns the destination of the requests.
    pub fn target(&self) -> &LookupTarget {
        &self.target
    }

    /// Returns the next request, or `None` if the result is known without one.
    pub fn request(&self) -> Option<Result<http::Request<Bytes>, http::Error>> {
        let arn = self.arn.as_str();
        let call = |version: &str, target: &str, mut body: Value, token_member: &str| {
            add_token(&mut body, token_member, self.token.as_deref());
            http::Request::post("/")
                .header("content-type", format!("application/x-amz-json-{version}"))
                .header("x-amz-target", target)
                .body(Bytes::from(json_text(&body)))
        };
        let kms = |name: &str| {
            call("1.1", &format!("TrentService.{name}"), json!({ "KeyId": arn }), "Marker")
        };
        let list_tags = |version, prefix: &str, member: &str| {
            call(version, &format!("{prefix}.ListTagsForResource"), json!({ member: arn }), "")
        };
        let escaped = utf8_percent_encode(arn, URI_RESERVED);
        Some(match (&self.subject, self.target.service.as_str()) {
            (Subject::Nothing, _) => return None,
            (Subject::Ec2(property), _) => http::Request::post("/")
                .header("content-type", "application/x-www-form-urlencoded")
                .body(Bytes::from(property.form())),
            (Subject::ApiTags(paths), _) => {
                http::Request::get(paths.get(self.pages)?).body(Bytes::new())
            }
            (Subject::Tags(_), "events") => list_tags("1.1", "AWSEvents", "ResourceARN"),
            (Subject::Tags(_), "logs") => list_tags("1.1", "Logs_20140328", "resourceArn"),
            (Subject::Tags(_), "monitoring") => {
                list_tags("1.0", "GraniteServiceVersion20100801", "ResourceARN")
            }
            (Subject::Tags(_), "states") => list_tags("1.0", "AWSStepFunctions", "resourceArn"),
            (Subject::KeyAliases, _) => kms("ListAliases"),
            (Subject::KeyMetadata, _) => kms("DescribeKey"),
            (Subject::Tags(_), "kms") => kms("ListResourceTags"),
            (Subject::Tags(_), "dynamodb") => {
                let body = json!({ "ResourceArn": arn });
                call("1.0", "DynamoDB_20120810.ListTagsOfResource", body, "NextToken")
            }
            (Subject::Tags(_), "lambda") => {
                http::Request::get(format!("/2017-03-31/tags/{escaped}")).body(Bytes::new())
            }
            (Subject::Tags(_), "secretsmanager") => {
                call("1.1", "secretsmanager.DescribeSecret", json!({ "SecretId": arn }), "")
            }
            (Subject::Tags(_), "sns") => http::Request::post("/")
                .header("content-type", "application/x-www-form-urlencoded")
                .body(Bytes::from(format!(
                    "Action=ListTagsForResource&Version=2010-03-31&ResourceArn={escaped}"
                ))),
            (Subject::Tags(name), "sqs") => {
                let url = format!("http://localhost/{}/{name}", self.target.account);
                call("1.0", "AmazonSQS.ListQueueTags", json!({ "QueueUrl": url }), "")
            }
            // The parameters `a` and `/a` have the same ARN, so both are looked up.
            (Subject::Tags(name), _) => {
                let slash = if self.pages == 0 { "/" } else { "" };
                let id = format!("{slash}{name}");
                let body = json!({ "ResourceType": "Parameter", "ResourceId": id });
                call("1.1", "AmazonSSM.ListTagsForResource", body, "")
            }
        })
    }

    /// Continues with the upstream's response. A resource that does not exist has no values.
    pub fn resume(&mut self, status: StatusCode, body: &[u8]) -> Progress {
        self.pages += 1;
        self.read(status, body).unwrap_or(Progress::Failed)
    }

    /// Returns the result of a complete look-up.
    pub fn into_values(self) -> Values {
        self.values.unwrap_or_default()
    }

    fn read(&mut self, status: StatusCode, body: &[u8]) -> Option<Progress> {
        if let Subject::Ec2(property) = &self.subject {
            self.values = Some(property.read(&self.target.account, status, body)?);
            return Some(Progress::Done);
        }
        let service = self.target.service.as_str();
        let text = str::from_utf8(body).ok()?;
        let json: Value = serde_json::from_str(text).unwrap_or_default();
        let is_ssm = service == "ssm";
        let has_more = match &self.subject {
            Subject::ApiTags(paths) => self.pages < paths.len(),
            _ => is_ssm && self.pages == 1,
        };
        let next = if has_more { Progress::More } else { Progress::Done };
        if status != StatusCode::OK {
            let is_missing = (matches!(service, "apigateway" | "lambda")
                && status == StatusCode::NOT_FOUND)
                || error_code(text, &json).is_some_and(|code| NOT_FOUND.contains(&code.as_str()));
            return (is_missing && status.is_client_error() && self.token.is_none())
                .then_some(next);
        }
        // moto replaces the text between this and its end tag even in JSON, so the values of two
        // tags could remove the tags between them.
        if json.is_object() && text.contains("<RequestId>") {
            return None;
        }
        let page = match &self.subject {
            Subject::KeyAliases => aliases(&json, &self.arn)?,
            Subject::KeyMetadata => metadata(json.get("KeyMetadata")?),
            _ if service == "sns" => tags::from_xml(text)?,
            _ => json_tags(&json)?,
        };
        if is_ssm && let Some(other) = &self.values {
            return (*other == page).then_some(Progress::Done);
        }
        let values = self.values.get_or_insert_default();
        for (name, more) in page {
            if service == "apigateway" {
                values.remove(&name);
            }
            values.entry(name).or_default().extend(more);
        }
        let token = json.get("NextToken").or_else(|| json.get("NextMarker"));
        self.token = token.and_then(Value::as_str).filter(|t| !t.is_empty()).map(str::to_owned);
        match self.token {
            Some(_) => (self.pages < PAGES_MAX).then_some(Progress::More),
            None => Some(next),
        }
    }
}

/// Returns the requests for the tags of an API Gateway resource, which inherits those of its API.
fn api_subject(resource: &str) -> Option<Subject> {
    let escape = |segment| utf8_percent_encode(segment, URI_RESERVED);
    let segments: Vec<&str> = resource.split('/').skip(1).collect();
    let (root, rest) = match *segments.as_slice() {
        [_] | ["tags", ..] => return Some(Subject::Nothing),
        ["apis", id, ref rest @ ..] => (format!("/v2/apis/{}", escape(id)), rest),
        [kind @ ("apikeys" | "restapis" | "usageplans"), id, ref rest @ ..] => {
            (format!("/{kind}/{}", escape(id)), rest)
        }
        _ => return None,
    };
    Some(Subject::ApiTags(match *rest {
        ["stages", name, ..] => vec![root.clone(), format!("{root}/stages/{}", escape(name))],
        _ => vec![root],
    }))
}

fn split_before(text: &str, separator: char) -> (&str, &str) {
    text.split_at(text.find(separator).unwrap_or(text.len()))
}

fn error_code(text: &str, json: &Value) -> Option<String> {
    if let Some(name) = json.get("__type") {
        return name.as_str()?.rsplit('#').next().map(str::to_owned);
    }
    tags::error_code(text)
}

/// Reads a map of tags, or a list of structures with a key and a value.
fn json_tags(json: &Value) -> Option<Values> {
    let members = json.as_object()?;
    let tag = |key: &str, value: Option<&Value>| {
        let value = value.filter(|value| !value.is_null()).map_or(Some(""), Value::as_str)?;
        Some((key.to_owned(), vec![value.to_owned()]))
    };
    match ["Tags", "TagList", "tags"].iter().find_map(|name| members.get(*name)) {
        None | Some(Value::Null) => Some(Values::new()),
        Some(Value::Object(map)) => map.iter().map(|(key, value)| tag(key, Some(value))).collect(),
        Some(other) => (other.as_array()?.iter())
            .map(|entry| {
                let find = |names: [&str; 3]| names.iter().find_map(|name| entry.get(name));
                tag(find(["Key", "TagKey", "key"])?.as_str()?, find(["Value", "TagValue", "value"]))
            })
            .collect(),
    }
}

fn aliases(json: &Value, arn: &str) -> Option<Values> {
    let mut values = Values::new();
    for alias in json.get("Aliases")?.as_array()? {
        // An upstream could ignore the filter.
        let Some(target) = alias.get("TargetKeyId").and_then(Value::as_str) else { continue };
        if target.rsplit('/').next() == arn.rsplit('/').next() {
            let name = alias.get("AliasName")?.as_str()?;
            values.entry(ALIASES.to_owned()).or_default().push(name.to_owned());
        }
    }
    Some(values)
}

fn metadata(json: &Value) -> Values {
    let read = |(key, pointer): (&str, &str)| {
        let value = match json.pointer(pointer) {
            Some(Value::String(text)) => text.clone(),
            Some(Value::Bool(flag)) => flag.to_string(),
            // moto omits the members that `CreateKey` did not specify.
            _ => match pointer {
                "/KeySpec" => "SYMMETRIC_DEFAULT",
                "/KeyUsage" => "ENCRYPT_DECRYPT",
                "/MultiRegion" => "false",
                "/Origin" => "AWS_KMS",
                _ => return None,
            }
            .to_owned(),
        };
        Some((key.to_owned(), vec![value]))
    };
    KEY_METADATA.into_iter().filter_map(read).collect()
}
