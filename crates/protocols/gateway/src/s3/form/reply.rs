//! The response to a successful browser upload.

use bytes::Bytes;
use http::{
    HeaderMap, HeaderValue, Response, StatusCode, Uri,
    header::{CONTENT_LENGTH, CONTENT_TYPE, ETAG, LOCATION},
};

use crate::s3::{
    uri::{Fields, encode_query},
    xml::Element,
};

/// The response that a form asks for.
#[derive(Debug)]
pub struct Reply {
    bucket: String,
    key: String,
    /// The object's path on the host that the form was sent to.
    path: String,
    status: StatusCode,
    redirect: Option<String>,
}

impl Reply {
    /// Reads the fields. As in AWS, an unsupported status or a malformed URL is ignored.
    pub(super) fn new(fields: &Fields, bucket: String, key: String, path: String) -> Self {
        let status = match fields.get("success_action_status").map(String::as_str) {
            Some("200") => StatusCode::OK,
            Some("201") => StatusCode::CREATED,
            _ => StatusCode::NO_CONTENT,
        };
        let is_url = |text: &&String| {
            let scheme = |uri: Uri| matches!(uri.scheme_str(), Some("http" | "https"));
            HeaderValue::from_bytes(text.as_bytes()).is_ok() && text.parse().is_ok_and(scheme)
        };
        let redirect = fields.get("success_action_redirect").or_else(|| fields.get("redirect"));
        Self { bucket, key, path, status, redirect: redirect.filter(is_url).cloned() }
    }

    /// Builds the response from the `headers` of a successful `PutObject`. `origin` is the
    /// scheme, host and port that the client used.
    pub fn response(&self, origin: &str, mut headers: HeaderMap) -> Response<Bytes> {
        let (bucket, key) = (self.bucket.as_str(), self.key.as_str());
        let etag = headers.get(ETAG).and_then(|etag| etag.to_str().ok()).unwrap_or_default();
        let (mut location, mut response) = (format!("{origin}{}", self.path), Response::default());
        *response.status_mut() = self.status;
        if let Some(url) = &self.redirect {
            let (url, fragment) = url.split_at(url.find('#').unwrap_or(url.len()));
            let query = [("bucket", bucket), ("key", key), ("etag", etag)]
                .map(|(name, value)| encode_query(&Fields::from([(name.into(), value.into())])));
            let separator = if url.contains('?') { '&' } else { '?' };
            location = format!("{url}{separator}{}{fragment}", query.join("&"));
            *response.status_mut() = StatusCode::SEE_OTHER;
        } else if self.status == StatusCode::CREATED {
            let fields =
                [("Location", &*location), ("Bucket", bucket), ("Key", key), ("ETag", etag)];
            response = Element::with_fields("PostResponse", fields).to_response();
            *response.status_mut() = self.status;
        }
        headers.remove(CONTENT_LENGTH);
        headers.remove(CONTENT_TYPE);
        headers.extend(
            HeaderValue::from_bytes(location.as_bytes()).ok().map(|value| (LOCATION, value)),
        );
        response.headers_mut().extend(headers);
        response
    }
}
