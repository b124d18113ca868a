//! Reads the answers of IAM's Query protocol.

use tidegate_policy::{UnixMillis, percent_decoded};

use crate::{node::Refusal, words};

/// An element. One that is absent reads as empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct Xml {
    name: String,
    pub(crate) text: String,
    children: Vec<Xml>,
}

static ABSENT: Xml = Xml { name: String::new(), text: String::new(), children: Vec::new() };

impl Xml {
    /// Gives the result of an operation, or its error.
    pub(crate) fn result(text: &str) -> Result<Self, Refusal> {
        let document = roxmltree::Document::parse(text)
            .map_err(|error| Refusal::new("InternalFailure", error.to_string()))?;
        let root = Self::copy(document.root_element());
        if root.name == "ErrorResponse" {
            let error = root.child("Error");
            return Err(Refusal::new(error.get("Code"), error.get("Message")));
        }
        Ok(root.children.into_iter().find(|c| c.name.ends_with("Result")).unwrap_or_default())
    }

    fn copy(node: roxmltree::Node<'_, '_>) -> Self {
        Self {
            name: node.tag_name().name().to_owned(),
            text: node.text().unwrap_or_default().to_owned(),
            children: node.children().filter(roxmltree::Node::is_element).map(Self::copy).collect(),
        }
    }

    pub(crate) fn child(&self, name: &str) -> &Self {
        self.children.iter().find(|child| child.name == name).unwrap_or(&ABSENT)
    }

    pub(crate) fn get(&self, name: &str) -> &str {
        &self.child(name).text
    }

    pub(crate) fn list(&self, name: &str) -> &[Self] {
        &self.child(name).children
    }

    pub(crate) fn time(&self, name: &str) -> Option<UnixMillis> {
        words::read_time(self.get(name))
    }

    /// A policy, which IAM sends percent-encoded.
    pub(crate) fn document(&self, name: &str) -> String {
        percent_decoded(self.get(name)).unwrap_or_default()
    }
}
