//! Checks the CloudFormation templates that moto gets, and reads what moto has created for a
//! stack, so that `tidegate dev` can copy it.
//!
//! Before a deployment, a [`Template`] is checked, and rewritten where moto would mishandle it.
//! Afterward, [`Stack::deployed`] compares the client's template with the resources that moto
//! lists. This file has the types that read and edit moto's XML responses.

#![allow(clippy::doc_markdown, reason = "CloudFormation is not an identifier")]

mod adapt;
mod document;
mod functions;
mod nested;
mod policies;
mod references;
mod repair;
mod resource;
mod template;
mod transform;
mod tree;
mod values;
mod yaml;

use std::collections::BTreeMap;

use bytes::Bytes;
use quick_xml::escape::escape;
use roxmltree::{Document, Node};
use tidegate_gateway_protocol::{Error, ErrorKind};

pub use document::with_statement;
pub use functions::Parameters;
pub use nested::{
    Pinned, Reference, TEMPLATE_BYTES_MAX, Template, template_error, template_source,
};
pub use policies::is_policy;
pub use resource::{Identity, PolicyLocation, Resource, Uncertainty};
pub use template::{Deployment, Stack};
pub use transform::SAM;
pub use values::{is_placeholder, resource_arn};

use crate::services::query_request;

/// The texts in one element of a list, by the names of their elements.
#[derive(Clone, Debug, Default)]
pub struct Member(BTreeMap<String, String>);

impl Member {
    /// Returns a text, which is empty if it is missing. A list of texts has the name `member`.
    pub fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }
}

/// A response in the Query protocol.
#[derive(Clone, Debug)]
pub struct Reply(String);

impl Reply {
    /// Builds a request for `cloudformation`, `ec2`, `iam` or `sns`.
    pub fn request(
        service: &str,
        action: &str,
        parameters: &[(&str, &str)],
    ) -> Result<http::Request<Bytes>, Error> {
        let version = match service {
            "ec2" => "2016-11-15",
            "iam" => "2010-05-08",
            "sns" => "2010-03-31",
            _ => "2010-05-15",
        };
        query_request(action, version, parameters)
    }

    /// Reads a response. Returns `None` if the entity does not exist.
    pub fn read(action: &str, response: &http::Response<Bytes>) -> Result<Option<Self>, Error> {
        let reply = match str::from_utf8(response.body()) {
            Ok(text) if Document::parse(text).is_ok() => Some(Self(text.to_owned())),
            _ => None,
        };
        match (response.status().as_u16(), reply) {
            (200, Some(reply)) => Ok(Some(reply)),
            (404, Some(_)) => Ok(None),
            (status, reply) => {
                let cause = reply.map_or_default(|reply| reply.text("Message"));
                let message = format!("{action} failed in moto with status {status}. {cause}");
                Err(Error::new(ErrorKind::Unavailable, message.trim_end()))
            }
        }
    }

    /// Applies `read` to the first element with this name.
    fn find<T: Default>(&self, name: &str, read: impl FnOnce(Node<'_, '_>) -> T) -> T {
        let Ok(document) = Document::parse(&self.0) else { return T::default() };
        let found = document.descendants().find(|node| node.tag_name().name() == name);
        found.map_or_default(read)
    }

    /// Returns the text of the first element with this name, or an empty one.
    pub fn text(&self, name: &str) -> String {
        self.find(name, |node| node.text().unwrap_or_default().to_owned())
    }

    /// Returns the texts in the first element with this name.
    pub fn structure(&self, name: &str) -> Member {
        self.find(name, member)
    }

    /// Returns the elements of the first list with this name.
    pub fn list(&self, name: &str) -> Vec<Member> {
        self.find(name, |list| list.children().filter(Node::is_element).map(member).collect())
    }

    /// Returns the response to `GetTemplate` with the client's template at this `TemplateStage`.
    pub fn with_template_source(self, stage: Option<&str>) -> String {
        let stored = self.text("TemplateBody");
        let source = match stage {
            Some("Original") => template_source(&stored),
            _ => nested::processed(&stored),
        };
        let Some(source) = source else { return self.0 };

        let range = self.find("TemplateBody", |node| node.range());
        let mut xml = self.0;
        xml.replace_range(range, &format!("<TemplateBody>{}</TemplateBody>", escape(source)));
        xml
    }

    /// Returns the response to `DescribeStacks` with the outputs of `stacks`, which are keyed by
    /// ARN. moto has no outputs for a stack that a change set has created.
    pub fn with_outputs(&self, stacks: &BTreeMap<String, Stack>) -> String {
        let mut xml = self.0.clone();
        for described in self.list("Stacks") {
            if !described.get("OutputKey").is_empty() {
                continue;
            }
            let id = described.get("StackId");
            let Some(stack) = stacks.get(id) else { continue };
            let members = output_members(&stack.outputs);
            if !members.is_empty()
                && let Some(position) = xml.find(&format!("<StackId>{id}<"))
            {
                xml.insert_str(position, &format!("<Outputs>{members}</Outputs>"));
            }
        }
        xml
    }

    /// Returns the response without the elements of a list that `keep` rejects.
    pub fn filter(&self, name: &str, keep: impl Fn(&Member) -> bool) -> String {
        let removed: Vec<_> = self.find(name, |list| {
            list.children().filter(|node| !keep(&member(*node))).map(|node| node.range()).collect()
        });
        let mut text = self.0.clone();
        for range in removed.into_iter().rev() {
            text.replace_range(range, "");
        }
        text
    }
}

/// Returns the texts in a node, at any depth. Of two elements with the same name, the last counts.
fn member(node: Node<'_, '_>) -> Member {
    let mut texts = BTreeMap::new();
    for element in node.descendants().filter(Node::is_element) {
        if let Some(text) = element.text() {
            texts.insert(element.tag_name().name().to_owned(), text.to_owned());
        }
    }
    Member(texts)
}

/// Returns the content of an `Outputs` element.
fn output_members(outputs: &BTreeMap<String, String>) -> String {
    let mut members = String::new();
    for (key, value) in outputs {
        let member = format!(
            "<member><OutputKey>{}</OutputKey><OutputValue>{}</OutputValue></member>",
            escape(key.as_str()),
            escape(value.as_str()),
        );
        // XML cannot represent every character.
        if Document::parse(&member).is_ok() {
            members.push_str(&member);
        }
    }
    members
}
