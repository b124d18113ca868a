//! Console requests and replies, independent of the HTTP server.

use url::form_urlencoded;

/// Maximum number of query or form fields parsed.
const FIELDS_MAX: usize = 64;

/// A request for a page.
#[derive(Debug)]
pub struct Request {
    pub(crate) path: String,
    pub(crate) query: Fields,
    /// Empty unless the request is a `POST`.
    pub(crate) form: Fields,
}

/// The console's reply to a request.
#[derive(Debug)]
pub enum Reply {
    /// An HTML page.
    Page {
        /// The HTTP status code.
        status: u16,
        /// The HTML document.
        html: String,
    },
    /// A file for the browser to save.
    Download {
        /// The file name. It consists of ASCII letters, digits, hyphens and periods.
        name: String,
        /// The media type.
        content_type: &'static str,
        /// The file's contents.
        body: String,
    },
    /// A 303 redirect to a console path.
    SeeOther(String),
}

impl Request {
    /// Parses a request. `form` is the body of a `POST`.
    pub fn new(path: &str, query: &str, form: Option<&[u8]>) -> Self {
        Self {
            path: path.to_owned(),
            query: Fields::parse(query.as_bytes()),
            form: Fields::parse(form.unwrap_or_default()),
        }
    }

    /// Returns this page's URL with one query field replaced.
    pub(crate) fn url_with(&self, name: &str, value: &str) -> String {
        let retained = self.query.iter().filter(|(key, _)| ![name, "saved"].contains(key));
        link(&self.path, &retained.chain([(name, value)]).collect::<Vec<_>>())
    }
}

/// Query or form fields, in their original order.
pub(crate) struct Fields(Vec<(String, String)>);

impl Fields {
    fn parse(bytes: &[u8]) -> Self {
        let pairs = form_urlencoded::parse(bytes).take(FIELDS_MAX);
        // Browsers submit text areas with CRLF line endings.
        Self(pairs.map(|(name, value)| (name.into_owned(), value.replace("\r\n", "\n"))).collect())
    }

    /// Returns the first value of a field, or an empty string if it is missing.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.iter().find(|(key, _)| *key == name).map_or("", |(_, value)| value)
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        !self.get(name).is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

/// Prints only field names, because a value may be a password.
impl core::fmt::Debug for Fields {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_list().entries(self.iter().map(|(name, _)| name)).finish()
    }
}

/// Encodes an IAM Query request.
pub(crate) fn encode_iam(operation: &str, input: &[(&str, impl AsRef<str>)]) -> String {
    let mut form = form_urlencoded::Serializer::new(String::new());
    form.append_pair("Action", operation).append_pair("Version", "2010-05-08");
    form.extend_pairs(input).finish()
}

/// Appends the non-empty `fields` to a URL's query string.
pub(crate) fn link(url: &str, fields: &[(&str, &str)]) -> String {
    let fields = fields.iter().filter(|(_, value)| !value.is_empty());
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    let separator = if url.contains('?') { '&' } else { '?' };
    if query.is_empty() { url.to_owned() } else { format!("{url}{separator}{query}") }
}
