//! Parses IAM Query protocol responses.

use tidegate_base::{UnixMillis, percent_decode};

use crate::node::ConsoleError;

/// An XML element. Missing children read as empty elements.
#[derive(Clone, Debug, Default)]
pub(crate) struct Xml {
    name: String,
    pub(crate) text: String,
    children: Vec<Xml>,
}

static ABSENT: Xml = Xml { name: String::new(), text: String::new(), children: Vec::new() };

impl Xml {
    /// Parses a response into the operation's result element or its error, to which `hint` is
    /// appended.
    pub(crate) fn parse_response(text: &str, hint: &str) -> Result<Self, ConsoleError> {
        let document = roxmltree::Document::parse(text)
            .map_err(|error| ConsoleError::new("InternalFailure", error.to_string()))?;
        let root = Self::from_node(document.root_element());
        if root.name == "ErrorResponse" {
            let error = root.child("Error");
            let message = format!("{} {hint}", error.get("Message"));
            return Err(ConsoleError::new(error.get("Code"), message.trim()));
        }
        Ok(root.children.into_iter().find(|c| c.name.ends_with("Result")).unwrap_or_default())
    }

    fn from_node(node: roxmltree::Node<'_, '_>) -> Self {
        Self {
            name: node.tag_name().name().to_owned(),
            text: node.text().unwrap_or_default().to_owned(),
            children: node
                .children()
                .filter(roxmltree::Node::is_element)
                .map(Self::from_node)
                .collect(),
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
        UnixMillis::parse(self.get(name))
    }

    /// Returns a policy document, decoding IAM's percent-encoding.
    pub(crate) fn document(&self, name: &str) -> Result<String, ConsoleError> {
        percent_decode(self.get(name))
            .ok_or_else(|| ConsoleError::new("InternalFailure", "Failed to decode the policy."))
    }
}
