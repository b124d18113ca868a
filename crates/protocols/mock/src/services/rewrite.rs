//! Reads and changes the upstream's responses.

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

pub(super) fn unreadable() -> Error {
    Error::new(ErrorKind::Unavailable, "The gateway cannot read the upstream's response")
}

pub(super) fn parse_xml(body: &[u8]) -> Result<Document<'_>, Error> {
    str::from_utf8(body).ok().and_then(|text| Document::parse(text).ok()).ok_or_else(unreadable)
}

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
                let (name, text) = (node.tag_name().name(), node.text().unwrap_or_default());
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
        for (_, value) in members.iter_mut().filter(|(name, _)| name.contains("ueueUrl")) {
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
        let names = self.member("AttributeNames")?.or(self.member("AttributeName")?);
        let is_policy = |name: &Value| matches!(name.text(), Ok("All" | "Policy"));
        let is_topic = self.service() == "sns";
        let is_requested =
            is_topic || names.map_or(Ok(&[][..]), Value::list)?.iter().any(is_policy);
        let policy = visible(arn, stored)?.filter(|_| is_requested);

        if let Encoding::Form(_) = self.encoding {
            let (entry, key, value) =
                if is_topic { ("entry", "key", "value") } else { ("Attribute", "Name", "Value") };
            let document = parse_xml(body)?;
            let entries = document.descendants().filter(|node| node.tag_name().name() == entry);
            let mut attributes: BTreeMap<&str, &str> =
                entries.map(|node| (child_text(node, key), child_text(node, value))).collect();
            attributes.remove("Policy");
            attributes.extend(policy.as_deref().map(|policy| ("Policy", policy)));
            let mut result = String::new();
            for (name, text) in attributes {
                let (name, text) = (escape(name), escape(text));
                let _ = write!(result, "<{entry}><{key}>{name}</{key}>");
                let _ = write!(result, "<{value}>{text}</{value}></{entry}>");
            }
            let result =
                if is_topic { format!("<Attributes>{result}</Attributes>") } else { result };
            return Ok(self.xml_response(Some(&result), request_id).into());
        }
        let Ok(Value::Map(mut members)) = Value::parse(body) else { return Err(unreadable()) };
        let mut attributes = match members.remove("Attributes") {
            Some(Value::Map(attributes)) => attributes,
            _ => BTreeMap::new(),
        };
        attributes.remove("Policy");
        attributes.extend(policy.map(|policy| ("Policy".to_owned(), Value::String(policy))));
        if !attributes.is_empty() {
            members.insert("Attributes".to_owned(), Value::Map(attributes));
        }
        Ok(Value::Map(members).to_json().into())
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
