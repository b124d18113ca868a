//! A bounded tree for the subset of XML that S3 uses: elements that contain text or elements.

use bytes::Bytes;
use http::{HeaderValue, Response, header::CONTENT_TYPE};
use quick_xml::{Reader, escape::resolve_xml_entity, events::Event};
use tidegate_base::xml;

const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";
const DEPTH_MAX: usize = 8;
/// Enough for 10,000 parts with their checksums.
const ELEMENTS_MAX: usize = 100_000;

/// An element without its attributes and namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Element {
    pub(super) name: String,
    /// Empty if there are children.
    pub(super) text: String,
    pub(super) children: Vec<Element>,
}

/// Returns a successful response with an XML body.
pub(super) fn response(body: Bytes) -> Response<Bytes> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    response
}

impl Element {
    pub(super) fn new(name: &str, text: &str) -> Self {
        Self { name: name.into(), text: text.into(), children: Vec::new() }
    }

    pub(super) fn with_fields<'a>(
        name: &str,
        fields: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Self {
        Self::with_children(name, fields.into_iter().map(|(name, text)| Self::new(name, text)))
    }

    pub(super) fn with_children(name: &str, children: impl IntoIterator<Item = Self>) -> Self {
        Self { children: children.into_iter().collect(), ..Self::new(name, "") }
    }

    /// Parses a document whose root element is `root`. Rejects DTDs and mixed content.
    pub(super) fn parse(document: &[u8], root: &str) -> Option<Self> {
        let mut reader = Reader::from_str(str::from_utf8(document).ok()?);
        reader.config_mut().expand_empty_elements = true;
        // The first entry is the document node.
        let mut open = vec![Self::default()];
        let mut count = 0;
        loop {
            match reader.read_event().ok()? {
                Event::Start(start) => {
                    count += 1;
                    let name = start.local_name().into_inner();
                    let is_valid = name.starts_with(|c: char| c.is_ascii_alphabetic())
                        && name.bytes().all(|b| b.is_ascii_alphanumeric());
                    if !is_valid || open.len() > DEPTH_MAX || count > ELEMENTS_MAX {
                        return None;
                    }
                    open.push(Self::new(name, ""));
                }
                Event::End(_) => {
                    let element = open.pop()?.close()?;
                    open.last_mut()?.children.push(element);
                }
                Event::Text(text) => open.last_mut()?.text.push_str(&text.xml10_content()),
                Event::CData(text) => open.last_mut()?.text.push_str(&text.xml10_content()),
                Event::GeneralRef(reference) => {
                    let text = &mut open.last_mut()?.text;
                    match reference.resolve_char_ref().ok()? {
                        Some(c) => text.push(c),
                        None => text.push_str(resolve_xml_entity(&reference)?),
                    }
                }
                Event::Decl(_) | Event::Comment(_) => {}
                Event::Eof => break,
                Event::Empty(_) | Event::PI(_) | Event::DocType(_) => return None,
            }
        }
        let [document] = <[Self; 1]>::try_from(open).ok()?;
        let [element] = <[Self; 1]>::try_from(document.close()?.children).ok()?;
        (element.name == root).then_some(element)
    }

    fn close(mut self) -> Option<Self> {
        if !self.children.is_empty() && !std::mem::take(&mut self.text).trim_ascii().is_empty() {
            return None;
        }
        self.text.chars().all(xml::is_char).then_some(self)
    }

    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |child| child.name == name)
    }

    /// Returns the text of the first child with this name.
    pub(super) fn field(&self, name: &str) -> Option<&str> {
        self.children.iter().find(|child| child.name == name).map(|child| child.text.as_str())
    }

    /// Returns whether each child is one of `names`, occurs once and contains only text.
    pub(super) fn has_only_fields(&self, names: &[&str]) -> bool {
        self.children.iter().all(|c| c.children.is_empty() && names.contains(&c.name.as_str()))
            && names.iter().all(|name| self.all(name).count() <= 1)
    }

    pub(super) fn to_document(&self) -> Bytes {
        let mut out = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
        // S3's errors have no namespace, and botocore does not recognize one that has.
        // Browser libraries read `PostResponse`, which has none either.
        self.write(&mut out, !matches!(self.name.as_str(), "Error" | "PostResponse"));
        out.into()
    }

    pub(super) fn to_response(&self) -> Response<Bytes> {
        response(self.to_document())
    }

    fn write(&self, out: &mut String, with_namespace: bool) {
        out.extend(["<", &self.name]);
        if with_namespace {
            out.extend([" xmlns=\"", NAMESPACE, "\""]);
        }
        out.push('>');
        out.push_str(&xml::escape_content(&self.text));
        for child in &self.children {
            child.write(out, false);
        }
        out.extend(["</", &self.name, ">"]);
    }
}
