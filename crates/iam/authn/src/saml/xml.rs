//! Parses untrusted XML with size limits, rejecting DTDs and processing instructions, and matches
//! elements by namespace.

use std::collections::BTreeSet;

use roxmltree::{Document, Node, NodeType, ParsingOptions};
use tidegate_base::text::escape;

use super::SamlError;

/// Maximum number of nodes, far more than any real document has.
const NODES_MAX: u32 = 20_000;
/// Maximum nesting depth. Real responses have about ten levels.
pub(super) const DEPTH_MAX: usize = 64;
/// Maximum length of an attribute name. The parser does not record accurate ranges for very long
/// names.
const NAME_BYTES_MAX: usize = 512;

pub(super) const PROTOCOL: &str = "urn:oasis:names:tc:SAML:2.0:protocol";
pub(super) const ASSERTION: &str = "urn:oasis:names:tc:SAML:2.0:assertion";
pub(super) const METADATA: &str = "urn:oasis:names:tc:SAML:2.0:metadata";
pub(super) const DSIG: &str = "http://www.w3.org/2000/09/xmldsig#";

/// Maximum number of attributes per element, estimated by counting `=` up to the next tag.
const ATTRIBUTES_MAX: usize = 256;

/// Maximum number of distinct namespace prefixes in a document that repeats its declarations.
const REPEATED_PREFIXES_MAX: usize = 16;

/// The reason why a text was not accepted as XML.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum XmlError {
    /// The text is not well-formed. This has the parser's message, with the line and column.
    #[error("the XML is not well-formed: {0:.200}")]
    Syntax(String),
    /// The document exceeds a limit, or uses a feature that is not accepted.
    #[error("{0}")]
    Unsupported(&'static str),
}

impl From<roxmltree::Error> for XmlError {
    fn from(error: roxmltree::Error) -> Self {
        match error {
            roxmltree::Error::DtdDetected => Self::Unsupported("the XML has a DTD"),
            roxmltree::Error::NodesLimitReached => Self::Unsupported("the XML has too many nodes"),
            error => Self::Syntax(escape(&error.to_string()).into_owned()),
        }
    }
}

impl From<XmlError> for SamlError {
    fn from(error: XmlError) -> Self {
        // Anyone can send a response, so the error does not quote it.
        Self::Malformed(match error {
            XmlError::Syntax(_) => "the XML is not well-formed",
            XmlError::Unsupported(reason) => reason,
        })
    }
}

/// Returns an upper bound on the number of distinct prefixes that are declared.
fn count_prefixes(text: &str) -> usize {
    let names = text.split('=').filter_map(|part| part.split_ascii_whitespace().next_back());
    names.filter(|name| name.contains("xmlns")).collect::<BTreeSet<_>>().len()
}

/// Rejects input that would take quadratic time: the parser compares an element's attributes
/// pairwise, and likewise namespaces. Attributes cannot contain `<`, so there is at most one
/// element between two of them.
fn check_cost(text: &str, namespaces_max: usize) -> Result<(), XmlError> {
    // Okta declares the same two prefixes on every value. Few prefixes keep the comparisons cheap.
    let is_costly = text.matches("xmlns").count() > namespaces_max
        && count_prefixes(text) > REPEATED_PREFIXES_MAX;
    let attributes = text.split('<').map(|part| part.bytes().filter(|b| *b == b'=').count()).max();
    if is_costly || attributes > Some(ATTRIBUTES_MAX) {
        return Err(XmlError::Unsupported("too many namespaces or attributes"));
    }
    Ok(())
}

/// Parses a document with at most `namespaces_max` namespace declarations, or with any number of
/// them for a few prefixes.
///
/// # Errors
///
/// Fails if it is not well-formed, has a DTD or a processing instruction, or exceeds a limit.
pub(super) fn parse(text: &str, namespaces_max: usize) -> Result<Document<'_>, XmlError> {
    check_cost(text, namespaces_max)?;
    let options = ParsingOptions { nodes_limit: NODES_MAX, ..ParsingOptions::default() };
    let document = Document::parse_with_options(text, options)?;
    let mut depth = 0_usize;
    let mut node = document.root();
    // Traverse iteratively, so that untrusted input cannot overflow the stack.
    loop {
        if node.node_type() == NodeType::PI {
            return Err(XmlError::Unsupported("processing instructions are not allowed"));
        }
        let has_long_name = node.attributes().any(|a| a.range_qname().len() > NAME_BYTES_MAX);
        if has_long_name || depth > DEPTH_MAX {
            return Err(XmlError::Unsupported(
                "the XML is nested too deeply or has an overlong name",
            ));
        }
        if let Some(child) = node.first_child() {
            (node, depth) = (child, depth + 1);
            continue;
        }
        loop {
            if let Some(next) = node.next_sibling() {
                node = next;
                break;
            }
            match node.parent() {
                Some(parent) => (node, depth) = (parent, depth.saturating_sub(1)),
                None => return Ok(document),
            }
        }
    }
}

/// Returns true if `node` is an element with this namespace and name.
pub(super) fn is_element(node: Node<'_, '_>, namespace: &str, name: &str) -> bool {
    node.is_element()
        && node.tag_name().name() == name
        && node.tag_name().namespace() == Some(namespace)
}

/// Returns the child elements with this namespace and name.
pub(super) fn children<'a, 'i>(
    node: Node<'a, 'i>,
    namespace: &'static str,
    name: &'static str,
) -> impl Iterator<Item = Node<'a, 'i>> {
    node.children().filter(move |child| is_element(*child, namespace, name))
}

/// Returns the child element with this name if there is exactly one.
pub(super) fn only_child<'a, 'i>(
    node: Node<'a, 'i>,
    namespace: &'static str,
    name: &'static str,
) -> Option<Node<'a, 'i>> {
    let mut matches = children(node, namespace, name);
    let first = matches.next()?;
    matches.next().is_none().then_some(first)
}

/// Returns all text directly inside an element. Text is joined across comments, because
/// canonicalization drops comments and they must not affect the value.
pub(super) fn text(node: Node<'_, '_>) -> String {
    let joined: String =
        node.children().filter(Node::is_text).filter_map(|child| child.text()).collect();
    // Only XML's own whitespace: a name that ends in a no-break space is another name.
    joined.trim_ascii().to_owned()
}

/// Returns the value of an attribute without a namespace.
pub(super) fn attribute<'a>(node: Node<'a, '_>, name: &str) -> Option<&'a str> {
    node.attributes().find(|a| a.namespace().is_none() && a.name() == name).map(|a| a.value())
}
