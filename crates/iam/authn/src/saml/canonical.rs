//! Exclusive XML canonicalization of a subtree, without comments (W3C, "Exclusive XML
//! Canonicalization Version 1.0").

use std::collections::BTreeMap;

use roxmltree::Node;

/// Returns the canonical form of `node`, omitting `excluded`. The prefixes in `inclusive` are
/// declared wherever they are in scope, even if unused; an empty prefix means the default
/// namespace.
///
/// Recursion is bounded by [`super::xml::DEPTH_MAX`].
pub(super) fn canonicalize(
    node: Node<'_, '_>,
    excluded: Option<Node<'_, '_>>,
    inclusive: &[&str],
) -> Vec<u8> {
    let mut out = String::new();
    write_element(node, excluded, inclusive, &BTreeMap::new(), &mut out);
    out.into_bytes()
}

/// Returns the prefix of a qualified name; empty if it has none.
fn prefix(qname: &str) -> &str {
    qname.split_once(':').map_or("", |(prefix, _)| prefix)
}

/// Returns an element's qualified name as written in the source.
fn qualified_name<'a>(node: Node<'a, '_>) -> &'a str {
    let source = node.document().input_text();
    let tag = source.get(node.range()).and_then(|t| t.strip_prefix('<')).unwrap_or_default();
    let end = tag.find(|c: char| c.is_whitespace() || c == '>' || c == '/');
    tag.get(..end.unwrap_or(tag.len())).unwrap_or_default()
}

fn write_element<'a>(
    node: Node<'a, '_>,
    excluded: Option<Node<'_, '_>>,
    inclusive: &[&str],
    declared: &BTreeMap<&'a str, &'a str>,
    out: &mut String,
) {
    let source = node.document().input_text();
    let name = qualified_name(node);
    let source_text = |range| source.get(range).unwrap_or_default();
    let mut attributes: Vec<(&str, &str, &str, &str)> = node
        .attributes()
        .map(|a| (a.namespace().unwrap_or(""), a.name(), source_text(a.range_qname()), a.value()))
        .collect();
    attributes.sort_unstable();
    let scope = |needed: &str| {
        let name = (!needed.is_empty()).then_some(needed);
        node.namespaces().find(|n| n.name() == name).map(|n| (n.name().unwrap_or(""), n.uri()))
    };
    // Declare prefixes that the element or its attributes use, plus the inclusive ones. The default
    // namespace does not apply to attributes.
    let used = attributes.iter().map(|(_, _, q, _)| prefix(q)).filter(|p| !p.is_empty());
    let element_prefix = prefix(name);
    let needed = used
        .chain([element_prefix])
        .chain(inclusive.iter().copied().filter(|p| scope(p).is_some()));
    let mut in_scope = declared.clone();
    let mut new_declarations: BTreeMap<&str, &str> = BTreeMap::new();
    for needed in needed.filter(|p| *p != "xml") {
        let (prefix, uri) = scope(needed).unwrap_or_default();
        // An empty default namespace is equivalent to an undeclared one.
        if in_scope.get(prefix).copied().unwrap_or_default() != uri {
            new_declarations.insert(prefix, uri);
            in_scope.insert(prefix, uri);
        }
    }
    out.push('<');
    out.push_str(name);
    for (prefix, uri) in new_declarations {
        out.push_str(if prefix.is_empty() { " xmlns" } else { " xmlns:" });
        out.push_str(prefix);
        write_attribute_value(uri, out);
    }
    for (_, _, qname, content) in attributes {
        out.push(' ');
        out.push_str(qname);
        write_attribute_value(content, out);
    }
    out.push('>');
    for child in node.children().filter(|child| Some(*child) != excluded) {
        if child.is_element() {
            write_element(child, excluded, inclusive, &in_scope, out);
        } else if child.is_text() {
            write_text(child.text().unwrap_or_default(), out);
        }
    }
    out.push_str("</");
    out.push_str(name);
    out.push('>');
}

fn write_attribute_value(content: &str, out: &mut String) {
    out.push_str("=\"");
    for c in content.chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '"' => out.push_str("&quot;"),
            '\t' => out.push_str("&#x9;"),
            '\n' => out.push_str("&#xA;"),
            '\r' => out.push_str("&#xD;"),
            other => out.push(other),
        }
    }
    out.push('"');
}

fn write_text(content: &str, out: &mut String) {
    for c in content.chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '\r' => out.push_str("&#xD;"),
            other => out.push(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn canonical_form(document: &str, name: &str, inclusive: &[&str]) -> String {
        let document = roxmltree::Document::parse(document).unwrap();
        let node = document.descendants().find(|n| n.tag_name().name() == name).unwrap();
        String::from_utf8(canonicalize(node, None, inclusive)).unwrap()
    }

    /// The example from section 2.2 of the specification: the same element in two contexts.
    #[test]
    fn ignores_enclosing_context() {
        let first = concat!(
            r#"<n0:local xmlns:n0="foo:bar" xmlns:n3="ftp://example.org"><n1:elem2 "#,
            r#"xmlns:n1="http://example.net" xml:lang="en"><n3:stuff "#,
            r#"xmlns:n3="ftp://example.org"/></n1:elem2></n0:local>"#,
        );
        let second = concat!(
            r#"<n2:pdu xmlns:n1="http://example.com" xmlns:n2="http://foo.example" xml:lang="fr" "#,
            r#"xml:space="retain"><n1:elem2 xmlns:n1="http://example.net" xml:lang="en">"#,
            r#"<n3:stuff xmlns:n3="ftp://example.org"/></n1:elem2></n2:pdu>"#,
        );
        let form = concat!(
            r#"<n1:elem2 xmlns:n1="http://example.net" xml:lang="en"><n3:stuff "#,
            r#"xmlns:n3="ftp://example.org"></n3:stuff></n1:elem2>"#,
        );
        assert_eq!(canonical_form(first, "elem2", &[]), form);
        assert_eq!(canonical_form(second, "elem2", &[]), form);
    }

    #[test]
    fn declares_namespaces_on_first_use_and_sorts_attributes() {
        let document = "<a xmlns='u:d' xmlns:x='u:x' xmlns:y='u:y'><b z='1' y:a='2' x:b='3' \
             a='&#10;&quot;&lt;&#9;'>t&amp;&lt;&gt;&#13;\"<c xmlns=''><d/></c><x:e/></b></a>";
        assert_eq!(
            canonical_form(document, "b", &[]),
            "<b xmlns=\"u:d\" xmlns:x=\"u:x\" xmlns:y=\"u:y\" a=\"&#xA;&quot;&lt;&#x9;\" z=\"1\" \
             x:b=\"3\" y:a=\"2\">t&amp;&lt;&gt;&#xD;\"<c xmlns=\"\"><d></d></c><x:e></x:e></b>"
        );
        assert_eq!(canonical_form(document, "e", &[]), "<x:e xmlns:x=\"u:x\"></x:e>");
        assert_eq!(
            canonical_form(document, "e", &["y", "", "gone"]),
            "<x:e xmlns=\"u:d\" xmlns:x=\"u:x\" xmlns:y=\"u:y\"></x:e>"
        );
    }

    #[test]
    fn strips_comments_and_unwraps_cdata() {
        let document = "<a>one<!-- c -->two<![CDATA[<three>]]>\r\nfour</a>";
        assert_eq!(canonical_form(document, "a", &[]), "<a>onetwo&lt;three&gt;\nfour</a>");
    }
}
