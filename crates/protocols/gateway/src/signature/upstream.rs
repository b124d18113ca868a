//! Signing of rebuilt requests with the upstream's key.

use http::{
    HeaderName, HeaderValue, Method, Request,
    header::{CONTENT_LENGTH, HOST},
};
use tidegate_authn::{RequestSigner, Secret, amz_date, payload_hash, sigv4::LastSigningKey};
use tidegate_base::UnixMillis;

use super::{CONTENT_SHA256, DATE, S3, SECURITY_TOKEN, header_values, invalid, query, single};
use crate::{Error, UpstreamBody};

/// The gateway's own credentials for the upstream.
#[derive(Clone, Debug)]
pub struct UpstreamKey {
    /// The access key ID.
    pub access_key_id: String,
    /// The secret access key.
    pub secret: Secret,
    /// The session token of temporary credentials.
    pub session_token: Option<Secret>,
}

/// The host and credential scope of a request to the upstream.
#[derive(Clone, Copy, Debug)]
pub struct Destination<'a> {
    /// The `host` header. It must come from the gateway's settings and never from the client,
    /// because an upstream can read a bucket, region or service from it.
    ///
    /// For S3, use the upstream's authority. For other services, use the gateway's public
    /// authority, because upstreams build queue URLs from this header.
    pub host: &'a str,
    /// The upstream's region for S3, and the region of the [`Scope`](crate::Scope) otherwise.
    pub region: &'a str,
    /// The service in the client's credential scope, or `s3` if the client is anonymous.
    pub service: &'a str,
}

impl UpstreamKey {
    /// Sets the host and length of a rebuilt request, and signs it in its `authorization` header.
    ///
    /// The signature covers `host`, `content-md5`, `content-type` and all `x-amz-*` headers.
    /// `last_key` saves deriving the signing key again, and must be used with no other secret.
    ///
    /// # Errors
    ///
    /// Fails if the body is a stream and its [`Framing`](crate::payload::Framing) was not applied.
    pub fn sign(
        &self,
        request: Request<impl Into<UpstreamBody>>,
        destination: Destination<'_>,
        now: UnixMillis,
        last_key: &LastSigningKey,
    ) -> Result<Request<UpstreamBody>, Error> {
        let Destination { host, region, service } = destination;
        let (mut head, body) = request.map(Into::into).into_parts();
        let hash = match &body {
            UpstreamBody::Full(bytes) => {
                if !bytes.is_empty() || [Method::PUT, Method::POST].contains(&head.method) {
                    head.headers.insert(CONTENT_LENGTH, bytes.len().into());
                }
                payload_hash(bytes)
            }
            UpstreamBody::Stream => single(&head.headers, CONTENT_SHA256)?
                .ok_or_else(|| invalid("the streamed request has no payload hash"))?
                .to_owned(),
        };
        head.headers.insert(HOST, value(host)?);
        let time = amz_date(now);
        head.headers.insert(DATE, value(&time)?);
        head.headers.remove(CONTENT_SHA256);
        if service == S3 {
            head.headers.insert(CONTENT_SHA256, value(&hash)?);
        }
        head.headers.remove(SECURITY_TOKEN);
        if let Some(token) = &self.session_token {
            head.headers.insert(SECURITY_TOKEN, sensitive(token.expose())?);
        }

        let mut names: Vec<&str> = head.headers.keys().map(HeaderName::as_str).collect();
        names.retain(|n| {
            matches!(*n, "host" | "content-md5" | "content-type") || n.starts_with("x-amz-")
        });
        names.sort_unstable();
        let headers = header_values(&head.headers, &names)?;
        let (method, path, query) = (head.method.as_str(), head.uri.path(), query(&head)?);
        let Self { access_key_id, secret, .. } = self;
        let signer = RequestSigner { access_key_id, secret, region, service };
        let authorization =
            signer.authorization_with(last_key, (method, path, &query), &headers, &hash, &time);
        head.headers.insert("authorization", sensitive(&authorization)?);
        Ok(Request::from_parts(head, body))
    }
}

fn value(text: &str) -> Result<HeaderValue, Error> {
    HeaderValue::from_str(text).map_err(|_| invalid("the upstream's settings are malformed"))
}

/// Returns a header value that is redacted in `Debug` output.
fn sensitive(text: &str) -> Result<HeaderValue, Error> {
    let mut value = value(text)?;
    value.set_sensitive(true);
    Ok(value)
}
