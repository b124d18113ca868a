//! Reads and changes the upstream's responses. A client must see the gateway's address in a queue
//! URL, and the registry's policy among the attributes of a queue or topic.

use std::{collections::BTreeMap, fmt::Write as _};

use bytes::Bytes;
use roxmltree::{Document, Node};
use tidegate_base::xml::escape;
use tidegate_gateway_protocol::{Error, ErrorKind};

use super::{
    policy::visible,
    request::{Encoding, Request},
    value::Value,
};

/// The names of the XML elements of one attribute.
struct AttributeTags {
    entry: &'static str,
    key: &'static str,
    value: &'static str,
}

const SNS_TAGS: AttributeTags = AttributeTags { entry: "entry", key: "key", value: "value" };
const SQS_TAGS: AttributeTags = AttributeTags { entry: "Attribute", key: "Name", value: "Value" };

/// Returns the error for a malformed response.
pub(super) fn unreadable() -> Error {
    Error::new(ErrorKind::Unavailable, "The gateway cannot read the upstream's response")
}

pub(super) fn parse_xml(body: &[u8]) -> Result<Document<'_>, Error> {
    str::from_utf8(body).ok().and_then(|text| Document::parse(text).ok()).ok_or_else(unreadable)
}

/// Returns the text of the first child with this name, or an empty one.
pub(super) fn child_text<'a>(node: Node<'a, '_>, name: &str) -> &'a str {
    let child = node.children().find(|child| child.tag_name().name() == name);
    child.and_then(|child| child.text()).unwrap_or_default()
}

impl Request {
    /// Returns whether a successful response contains queue URLs.
    pub fn returns_queue_urls(&self) -> bool {
        let operations = ["CreateQueue", "GetQueueUrl", "ListDeadLetterSourceQueues", "ListQueues"];
        self.service() == "sqs" && operations.contains(&self.operation())
    }

    /// Replaces everything before the name in each queue URL of a response with `prefix`.
    pub fn rewrite_queue_urls(
        &self,
        body: &[u8],
        prefix: &str,
        request_id: &str,
    ) -> Result<Bytes, Error> {
        let rewrite =
            |url: &str| format!("{prefix}/{}", url.rsplit('/').next().unwrap_or_default());
        if let Encoding::Form(_) = self.encoding {
            let mut result = String::new();
            for node in parse_xml(body)?.descendants() {
                let name = node.tag_name().name();
                let text = node.text().unwrap_or_default();
                let text = match name {
                    "QueueUrl" => rewrite(text),
                    "NextToken" => text.to_owned(),
                    _ => continue,
                };
                let _ = write!(result, "<{name}>{}</{name}>", escape(&text));
            }
            return Ok(self.xml_response(Some(&result), request_id).into());
        }
        let Ok(Value::Map(mut members)) = Value::parse(body) else { return Err(unreadable()) };
        for name in ["QueueUrl", "QueueUrls", "queueUrls"] {
            let Some(value) = members.get_mut(name) else { continue };
            let urls = match value {
                Value::List(urls) => urls.as_mut_slice(),
                url => std::slice::from_mut(url),
            };
            for url in urls {
                if let Value::String(url) = url {
                    *url = rewrite(url);
                }
            }
        }
        Ok(Value::Map(members).to_json().into())
    }

    /// Replaces the `Policy` attribute in a response with the registry's document, `stored`.
    pub fn rewrite_attributes(
        &self,
        body: &[u8],
        arn: &str,
        stored: Option<&str>,
        request_id: &str,
    ) -> Result<Bytes, Error> {
        let is_requested = self.requests_policy_attribute()?;
        let policy = visible(arn, stored)?;
        let policy = if is_requested { policy } else { None };
        if let Encoding::Form(_) = self.encoding {
            let result = self.xml_attributes(body, policy.as_deref())?;
            return Ok(self.xml_response(Some(&result), request_id).into());
        }

        let Ok(Value::Map(mut members)) = Value::parse(body) else { return Err(unreadable()) };
        let mut attributes = match members.remove("Attributes") {
            Some(Value::Map(attributes)) => attributes,
            _ => BTreeMap::new(),
        };
        match policy {
            Some(policy) => attributes.insert("Policy".to_owned(), Value::String(policy)),
            None => attributes.remove("Policy"),
        };
        if !attributes.is_empty() {
            members.insert("Attributes".to_owned(), Value::Map(attributes));
        }
        Ok(Value::Map(members).to_json().into())
    }

    /// Returns whether the client asks for the attribute `Policy`. SNS always returns it.
    fn requests_policy_attribute(&self) -> Result<bool, Error> {
        let names = self.member("AttributeNames")?.or(self.member("AttributeName")?);
        if self.service() == "sns" {
            return Ok(true);
        }
        let Some(names) = names else { return Ok(false) };
        Ok(names.list()?.iter().any(|name| matches!(name.text(), Ok("All" | "Policy"))))
    }

    /// Returns the attributes in a Query response as XML, with `policy` in place of the upstream's.
    fn xml_attributes(&self, body: &[u8], policy: Option<&str>) -> Result<String, Error> {
        let is_topic = self.service() == "sns";
        let AttributeTags { entry, key, value } = if is_topic { SNS_TAGS } else { SQS_TAGS };

        let document = parse_xml(body)?;
        let mut attributes = BTreeMap::new();
        for node in document.descendants().filter(|node| node.tag_name().name() == entry) {
            attributes.insert(child_text(node, key), child_text(node, value));
        }
        match policy {
            Some(policy) => attributes.insert("Policy", policy),
            None => attributes.remove("Policy"),
        };

        let mut xml = String::new();
        for (name, text) in attributes {
            let _ = write!(xml, "<{entry}><{key}>{}</{key}>", escape(name));
            let _ = write!(xml, "<{value}>{}</{value}></{entry}>", escape(text));
        }
        Ok(if is_topic { format!("<Attributes>{xml}</Attributes>") } else { xml })
    }

    /// Returns the ARN in a successful response to `CreateKey` or `ReplicateKey`.
    pub fn created_key(&self, body: &[u8]) -> Result<String, Error> {
        let is_replica = self.operation() == "ReplicateKey";
        let member = if is_replica { "ReplicaKeyMetadata" } else { "KeyMetadata" };
        let arn = Value::parse(body)
            .and_then(|body| Ok(body.required(member)?.required("Arn")?.text()?.to_owned()));
        arn.map_err(|_| unreadable())
    }

    /// Returns the body of a successful SNS or SQS response in the Query protocol.
    pub(super) fn xml_response(&self, result: Option<&str>, request_id: &str) -> String {
        let name = self.operation();
        let (host, version) =
            if self.service() == "sns" { ("sns", "2010-03-31") } else { ("queue", "2012-11-05") };
        let result = result.map(|result| format!("<{name}Result>{result}</{name}Result>"));
        format!(
            "<{name}Response xmlns=\"http://{host}.amazonaws.com/doc/{version}/\">{}\
             <ResponseMetadata><RequestId>{}</RequestId></ResponseMetadata></{name}Response>",
            result.unwrap_or_default(),
            escape(request_id),
        )
    }
}
