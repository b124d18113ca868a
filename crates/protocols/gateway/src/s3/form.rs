//! Browser uploads: converts an HTML form into the `PutObject` request that it stands for.
//!
//! 1. [`Reader::new`] recognizes the request, and [`Reader::push`] collects the fields.
//! 2. [`Reader::finish`] checks them against the form's policy, and returns an [`Upload`].
//! 3. The caller authorizes its head like any other, which verifies the policy's signature.
//! 4. [`FileReader`] extracts the file, and [`Reply`] converts the upstream's response.
//!
//! See <https://docs.aws.amazon.com/AmazonS3/latest/API/RESTObjectPOST.html>.

mod multipart;
mod policy;
mod reply;

use http::{HeaderMap, HeaderName, HeaderValue, Method, Uri, header::HOST, request::Parts};
use tidegate_base::UnixMillis;

use super::{
    document,
    error::{invalid_argument, malformed_xml},
    fields::is_transport,
    uri::{self, Fields},
    xml::Element,
};
use crate::{
    Error,
    signature::{Signature, parse_form},
    syntax::single,
};
use multipart::{FIELDS_BYTES_MAX, FieldReader};
pub use multipart::{FILE_BYTES_MAX, FileReader};
pub use reply::Reply;

const FILENAME: &str = "${filename}";

/// A form whose fields are being received.
pub struct Reader {
    head: Parts,
    bucket: String,
    fields: FieldReader,
}

/// A form that satisfies its policy. Its signature has not been verified yet.
pub struct Upload {
    /// The normalized head of the equivalent `PutObject` request, without a `content-length`.
    pub head: Parts,
    /// The policy's signature, or `None` if the form is anonymous.
    pub signature: Option<Signature>,
    /// The reader of the rest of the body.
    pub file: FileReader,
    /// The response that the form asks for.
    pub reply: Reply,
}

impl Reader {
    /// Returns a reader if the normalized head of an unsigned request is that of a browser upload.
    pub fn new(head: &Parts, domains: &[String]) -> Result<Option<Self>, Error> {
        if head.method != Method::POST || head.uri.query().is_some() {
            return Ok(None);
        }
        let Some(content_type) = single(&head.headers, "content-type")? else { return Ok(None) };
        let Some(fields) = FieldReader::new(content_type)? else { return Ok(None) };
        let (Some(bucket), None) = uri::parse_target(head, domains)? else { return Ok(None) };
        let mut names = head.headers.keys().map(HeaderName::as_str);
        if let Some(name) = names.find(|name| name.starts_with("x-amz-") && !is_transport(name)) {
            return Err(invalid_argument(format!("{name} must be a form field, not a header")));
        }
        Ok(Some(Self { head: head.clone(), bucket, fields }))
    }

    /// Consumes the next bytes of the body. Returns true once the file starts; the caller must then
    /// call [`Self::finish`].
    pub fn push(&mut self, data: &[u8]) -> Result<bool, Error> {
        self.fields.push(data)
    }

    /// Checks the fields. `version_2_region` is the gateway's S3 region if it accepts Signature
    /// Version 2.
    ///
    /// # Errors
    ///
    /// Fails if the form is incomplete or malformed, has expired, or violates its policy.
    pub fn finish(self, version_2_region: Option<&str>, now: UnixMillis) -> Result<Upload, Error> {
        let Self { mut head, bucket, fields } = self;
        let (mut fields, filename, mut file) = fields.finish()?;
        expand(&mut fields, &filename)?;
        let key = fields.get("key").filter(|key| !key.is_empty()).cloned().ok_or_else(|| {
            invalid_argument("Bucket POST must contain a field named 'key' before the file")
        })?;
        if *fields.entry("bucket".into()).or_insert_with(|| bucket.clone()) != bucket {
            return Err(policy::violation("The field 'bucket' differs from the URL"));
        }
        let (signature, policy) = parse_form(&fields, version_2_region, now)?.unzip();
        if let Some(policy) = policy {
            file.restrict(policy::check(&policy.conditions, &fields)?);
        }

        let path = uri::encode_target(Some(&bucket), Some(&key), &Fields::new());
        let is_virtual = head.uri.path() == "/";
        let target = path.get(if is_virtual { bucket.len() + 1 } else { 0 }..).unwrap_or_default();
        head.method = Method::PUT;
        head.uri = Uri::try_from(target).map_err(|_| invalid_argument("The key is too long"))?;
        let mut headers = headers(&fields)?;
        headers.extend(head.headers.get(HOST).map(|host| (HOST, host.clone())));
        head.headers = headers;
        let reply = Reply::new(&fields, bucket, key, target.to_owned());
        Ok(Upload { head, signature, file, reply })
    }
}

/// Omits the fields, which contain credentials.
impl std::fmt::Debug for Reader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reader").field("bucket", &self.bucket).finish_non_exhaustive()
    }
}

/// Omits the headers, which can contain a customer-provided encryption key.
impl std::fmt::Debug for Upload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Upload").field("uri", &self.head.uri).finish_non_exhaustive()
    }
}

/// Replaces `${filename}` in every field. As in AWS, the policy applies to the result.
fn expand(fields: &mut Fields, filename: &str) -> Result<(), Error> {
    let filename = filename.rsplit(['/', '\\']).next().unwrap_or_default();
    let count: usize = fields.values().map(|value| value.matches(FILENAME).count()).sum();
    if count * filename.len() > FIELDS_BYTES_MAX {
        return Err(multipart::fields_too_large());
    }
    for value in fields.values_mut() {
        *value = value.replace(FILENAME, filename);
    }
    Ok(())
}

/// Returns the headers that the fields stand for. The rules for `PutObject` validate them later.
fn headers(fields: &Fields) -> Result<HeaderMap, Error> {
    let mut headers = HeaderMap::new();
    for (name, value) in fields {
        let (name, value) = match name.as_str() {
            "acl" => ("x-amz-acl", value.clone()),
            "tagging" if !value.is_empty() => {
                let root = Element::parse(value.as_bytes(), "Tagging").ok_or_else(malformed_xml)?;
                ("x-amz-tagging", uri::encode_query(&document::tags(&root)?))
            }
            "x-amz-algorithm"
            | "x-amz-credential"
            | "x-amz-date"
            | "x-amz-security-token"
            | "x-amz-signature" => continue,
            "x-amz-checksum-algorithm" => {
                let checksum = format!("x-amz-checksum-{}", value.to_ascii_lowercase());
                if checksum == *name || !fields.contains_key(&checksum) {
                    return Err(invalid_argument(format!(
                        "{name} needs a field with the checksum"
                    )));
                }
                continue;
            }
            // These would select another operation, or another encoding of the file.
            name if name == "x-amz-copy-source" || is_transport(name) => {
                return Err(invalid_argument(format!("A form cannot have the field {name}")));
            }
            name @ ("cache-control"
            | "content-disposition"
            | "content-encoding"
            | "content-language"
            | "content-md5"
            | "content-type"
            | "expires"
            | "if-match"
            | "if-none-match") => (name, value.clone()),
            name if name.starts_with("x-amz-") => (name, value.clone()),
            _ => continue,
        };
        let invalid = || invalid_argument(format!("The field {name:?} is repeated or not valid"));
        let header = HeaderName::try_from(name).map_err(|_| invalid())?;
        let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| invalid())?;
        if headers.insert(header, value).is_some() {
            return Err(invalid());
        }
    }
    Ok(headers)
}
