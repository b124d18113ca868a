//! A browser's request and the console's reply, without HTTP.

use url::form_urlencoded;

/// Fields of a query or a form that are read.
const FIELDS_MAX: usize = 64;

/// A request for a page.
#[derive(Debug)]
pub struct Request {
    pub(crate) path: String,
    pub(crate) query: Fields,
    /// Empty unless the request is a `POST`.
    pub(crate) form: Fields,
}

/// The answer to a request.
#[derive(Debug)]
pub enum Reply {
    /// A whole page.
    Page {
        /// The HTTP status.
        status: u16,
        /// The document.
        html: String,
    },
    /// A redirect to a path of the console.
    SeeOther(String),
}

impl Request {
    /// Reads a request. `form` is the body of a `POST`.
    pub fn new(path: &str, query: &str, form: Option<&[u8]>) -> Self {
        Self {
            path: path.to_owned(),
            query: Fields::read(query.as_bytes()),
            form: Fields::read(form.unwrap_or_default()),
        }
    }

    /// The address of this page with another value for one field of its query.
    pub(crate) fn with(&self, name: &str, value: &str) -> String {
        let kept = self.query.iter().filter(|(key, _)| ![name, "saved"].contains(key));
        link(&self.path, &kept.chain([(name, value)]).collect::<Vec<_>>())
    }
}

/// The fields of a query or a form, in their order.
pub(crate) struct Fields(Vec<(String, String)>);

impl Fields {
    fn read(bytes: &[u8]) -> Self {
        let pairs = form_urlencoded::parse(bytes).take(FIELDS_MAX);
        // Browsers end the lines of a text area with CR LF.
        Self(pairs.map(|(name, value)| (name.into_owned(), value.replace("\r\n", "\n"))).collect())
    }

    /// The first value of a field; empty if there is none.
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

/// Prints the names alone: a value may be a password.
impl core::fmt::Debug for Fields {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_list().entries(self.iter().map(|(name, _)| name)).finish()
    }
}

pub(crate) fn encoded<'a>(fields: impl Iterator<Item = &'a (&'a str, &'a str)>) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish()
}

/// Adds the fields that have values to the query of an address.
pub(crate) fn link(address: &str, fields: &[(&str, &str)]) -> String {
    let query = encoded(fields.iter().filter(|(_, value)| !value.is_empty()));
    let separator = if address.contains('?') { '&' } else { '?' };
    if query.is_empty() { address.to_owned() } else { format!("{address}{separator}{query}") }
}
