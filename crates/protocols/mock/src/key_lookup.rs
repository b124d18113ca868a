//! Requests to a mock for the values of unknown condition keys.
//!
//! Some keys describe the resource and not the request, such as its tags or a KMS key's aliases.
//! Only the mock has them, so the gateway looks them up when a decision depends on one.

mod response;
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
use response::{ALIASES, is_metadata_key};

/// The most requests for one look-up. A resource has up to 50 tags, and a page at least 10.
const PAGES_MAX: usize = 8;

/// The information that a look-up asks for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    /// The resource cannot have the key.
    Nothing,
    /// The tags of the resource, which has this name.
    Tags(String),
    /// The path of an API Gateway resource, and optionally that of a stage that overrides its tags.
    ApiTags(Vec<String>),
    /// The tags or another property of an EC2 resource.
    Ec2(Property),
    /// The aliases of a KMS key.
    KeyAliases,
    /// The type, usage and origin of a KMS key.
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

impl LookupTarget {
    fn of(arn: ArnRef<'_>) -> Self {
        let service = if arn.service == "cloudwatch" { "monitoring" } else { arn.service };
        Self {
            service: service.to_owned(),
            region: arn.region.to_owned(),
            account: arn.account.to_owned(),
        }
    }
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
    /// The resource to ask about. It is empty if the subject identifies the resource.
    arn: String,
    target: LookupTarget,
    /// The number of responses so far.
    pages: usize,
    /// The token of the next page.
    token: Option<String>,
    /// `None` until a response shows that the resource exists.
    values: Option<Values>,
}

impl KeyLookup {
    /// Returns the look-up for the pattern of an unknown key, or `None` if the upstream cannot be
    /// asked for it.
    pub fn new(permission: &Permission, pattern: &str) -> Option<Self> {
        let is_tag = tags::is_resource_tag(pattern);
        let is_metadata = is_metadata_key(pattern);
        let describes_resource = is_tag || is_metadata || pattern == ALIASES;
        if describes_resource && !permission.has_resource() {
            return Some(Self::start(Subject::Nothing, "", LookupTarget::default()));
        }

        let resource = permission.resource.as_str();
        let arn = ArnRef::parse(resource)?;
        match arn.service {
            "ec2" => {
                let property = Property::new(permission, pattern)?;
                let target = LookupTarget::of(ArnRef::parse(&property.arn)?);
                Some(Self::start(Subject::Ec2(property), "", target))
            }
            "kms" if describes_resource => {
                let subject = match arn.resource.strip_prefix("key/") {
                    None => Subject::Nothing,
                    Some(id) if is_tag => Subject::Tags(id.to_owned()),
                    Some(_) if is_metadata => Subject::KeyMetadata,
                    Some(_) => Subject::KeyAliases,
                };
                Some(Self::start(subject, resource, LookupTarget::of(arn)))
            }
            _ => {
                if is_tag {
                    Self::for_tags(resource)
                } else {
                    None
                }
            }
        }
    }

    /// Returns the look-up for the tags of a resource in a service other than EC2 and KMS.
    fn for_tags(arn: &str) -> Option<Self> {
        let parsed = ArnRef::parse(arn)?;
        let ArnRef { service, account, resource, .. } = parsed;
        let target = LookupTarget::of(parsed);
        // AWS's own parameters and documents have no tags.
        if service == "ssm" && account.is_empty() {
            return Some(Self::start(Subject::Nothing, "", target));
        }
        if service == "apigateway" {
            return Some(Self::start(api_subject(resource)?, "", target));
        }
        // An execution has the tags of its state machine.
        if service == "states"
            && let Some((prefix, execution)) = arn.split_once(":execution:")
        {
            let machine = format!("{prefix}:stateMachine:{}", execution.split([':', '/']).next()?);
            return Some(Self::start(Subject::Tags(String::new()), &machine, target));
        }

        // An index has the tags of its table, a version or alias those of its function, and a log
        // stream those of its group. `suffix` is the part of the ARN that names such a child.
        let (name, suffix) = match service {
            "dynamodb" => split_before(resource.strip_prefix("table/")?, "/"),
            "lambda" => split_before(resource.strip_prefix("function:")?, ":"),
            "logs" => split_before(resource, ":log-stream:"),
            "cloudwatch" | "events" | "secretsmanager" | "sns" | "sqs" | "states" => (resource, ""),
            "ssm" => (resource.strip_prefix("parameter/")?, ""),
            _ => return None,
        };
        Some(Self::start(Subject::Tags(name.to_owned()), arn.strip_suffix(suffix)?, target))
    }

    fn start(subject: Subject, arn: &str, target: LookupTarget) -> Self {
        Self { subject, arn: arn.to_owned(), target, pages: 0, token: None, values: None }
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
        Some(match &self.subject {
            Subject::Nothing => return None,
            Subject::Tags(name) => self.tags_request(name),
            Subject::ApiTags(paths) => {
                http::Request::get(paths.get(self.pages)?).body(Bytes::new())
            }
            Subject::Ec2(property) => form_request(property.form()),
            Subject::KeyAliases => self.kms_request("ListAliases"),
            Subject::KeyMetadata => self.kms_request("DescribeKey"),
        })
    }

    fn tags_request(&self, name: &str) -> Result<http::Request<Bytes>, http::Error> {
        let arn = self.arn.as_str();
        let escaped = utf8_percent_encode(arn, URI_RESERVED);
        match self.target.service.as_str() {
            "dynamodb" => {
                let body = json!({ "ResourceArn": arn });
                self.json_request("1.0", "DynamoDB_20120810.ListTagsOfResource", body)
            }
            "events" => {
                let body = json!({ "ResourceARN": arn });
                self.json_request("1.1", "AWSEvents.ListTagsForResource", body)
            }
            "kms" => self.kms_request("ListResourceTags"),
            "lambda" => {
                http::Request::get(format!("/2017-03-31/tags/{escaped}")).body(Bytes::new())
            }
            "logs" => {
                let body = json!({ "resourceArn": arn });
                self.json_request("1.1", "Logs_20140328.ListTagsForResource", body)
            }
            "monitoring" => {
                let body = json!({ "ResourceARN": arn });
                self.json_request("1.0", "GraniteServiceVersion20100801.ListTagsForResource", body)
            }
            "secretsmanager" => {
                let body = json!({ "SecretId": arn });
                self.json_request("1.1", "secretsmanager.DescribeSecret", body)
            }
            "sns" => form_request(format!(
                "Action=ListTagsForResource&Version=2010-03-31&ResourceArn={escaped}"
            )),
            "sqs" => {
                let url = format!("http://localhost/{}/{name}", self.target.account);
                self.json_request("1.0", "AmazonSQS.ListQueueTags", json!({ "QueueUrl": url }))
            }
            "states" => {
                let body = json!({ "resourceArn": arn });
                self.json_request("1.0", "AWSStepFunctions.ListTagsForResource", body)
            }
            // Only SSM is left. The parameters `/a` and `a` have the same ARN, so both are looked
            // up.
            _ => {
                let id = if self.pages == 0 { format!("/{name}") } else { name.to_owned() };
                let body = json!({ "ResourceType": "Parameter", "ResourceId": id });
                self.json_request("1.1", "AmazonSSM.ListTagsForResource", body)
            }
        }
    }

    fn kms_request(&self, operation: &str) -> Result<http::Request<Bytes>, http::Error> {
        self.json_request("1.1", &format!("TrentService.{operation}"), json!({ "KeyId": self.arn }))
    }

    /// Builds the request for the next page, in this version of AWS's JSON protocol.
    fn json_request(
        &self,
        version: &str,
        target: &str,
        mut body: Value,
    ) -> Result<http::Request<Bytes>, http::Error> {
        let token_member = match self.target.service.as_str() {
            "dynamodb" => "NextToken",
            "kms" => "Marker",
            // The other services return all tags at once, and so no token.
            _ => "",
        };
        add_token(&mut body, token_member, self.token.as_deref());
        http::Request::post("/")
            .header("content-type", format!("application/x-amz-json-{version}"))
            .header("x-amz-target", target)
            .body(Bytes::from(json_text(&body)))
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

    /// Adds the values in a response. Returns `None` if the response does not determine them.
    fn read(&mut self, status: StatusCode, body: &[u8]) -> Option<Progress> {
        if let Subject::Ec2(property) = &self.subject {
            self.values = Some(property.read(&self.target.account, status, body)?);
            return Some(Progress::Done);
        }
        let service = self.target.service.as_str();
        let text = str::from_utf8(body).ok()?;
        let json: Value = serde_json::from_str(text).unwrap_or_default();
        if status != StatusCode::OK {
            // A resource that disappears between two pages would be left with some of its tags.
            if self.token.is_none() && response::is_not_found(service, status, text, &json) {
                return Some(self.after_last_page());
            }
            return None;
        }
        // moto replaces the text between this and its end tag even in JSON, so the values of two
        // tags could remove the tags between them.
        if json.is_object() && text.contains("<RequestId>") {
            return None;
        }

        let page = match (&self.subject, service) {
            (Subject::KeyAliases, _) => response::aliases(&json, &self.arn)?,
            (Subject::KeyMetadata, _) => response::metadata(json.get("KeyMetadata")?),
            (_, "sns") => tags::from_xml(text)?,
            _ => response::tags(&json)?,
        };
        // If both spellings of a parameter exist, its tags are known only if they agree.
        if service == "ssm"
            && let Some(first) = &self.values
        {
            return if *first == page { Some(Progress::Done) } else { None };
        }
        let values = self.values.get_or_insert_default();
        for (name, more) in page {
            // A stage's tag replaces that of its API.
            if service == "apigateway" {
                values.remove(&name);
            }
            values.entry(name).or_default().extend(more);
        }

        self.token = response::next_token(&json);
        match self.token {
            None => Some(self.after_last_page()),
            Some(_) if self.pages < PAGES_MAX => Some(Progress::More),
            Some(_) => None,
        }
    }

    /// Returns whether there is another resource to ask about: a stage after its API, or the second
    /// spelling of an SSM parameter.
    fn after_last_page(&self) -> Progress {
        let has_more = match &self.subject {
            Subject::ApiTags(paths) => self.pages < paths.len(),
            _ => self.target.service == "ssm" && self.pages == 1,
        };
        if has_more { Progress::More } else { Progress::Done }
    }
}

fn form_request(form: String) -> Result<http::Request<Bytes>, http::Error> {
    http::Request::post("/")
        .header("content-type", "application/x-www-form-urlencoded")
        .body(Bytes::from(form))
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

/// Splits `text` at the start of the first `separator`. Without one, the second part is empty.
fn split_before<'a>(text: &'a str, separator: &str) -> (&'a str, &'a str) {
    text.split_at(text.find(separator).unwrap_or(text.len()))
}
