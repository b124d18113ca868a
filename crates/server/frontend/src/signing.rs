//! Signs requests on behalf of a console user, and passes them to the AWS front end.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Request, header, request::Parts};
use http_body_util::BodyExt as _;
use tidegate_api::{
    Api,
    request::{Source, TOKEN_HEADER},
};
use tidegate_authn::{RequestSigner, Secret, amz_date, payload_hash, sigv4::Query};
use tidegate_aws_protocol::{GLOBAL_REGION, HINT_HEADER};
use tidegate_console::node::IamResponse;
use tidegate_net::platform::random_id;

use crate::aws;

/// Temporary credentials, and the browser's request that they are used for.
pub(crate) struct Signer<'a> {
    pub(crate) api: &'a Arc<Api>,
    pub(crate) browser: &'a Parts,
    pub(crate) access_key_id: &'a str,
    pub(crate) secret: &'a Secret,
    pub(crate) token: &'a str,
    pub(crate) timeout: Duration,
}

/// Returns the host that the browser requested.
pub(crate) fn host(parts: &Parts) -> &str {
    tidegate_api::request::header(parts, "host").unwrap_or_default()
}

impl Signer<'_> {
    /// Builds the head of a signed request.
    pub(crate) fn signed_head(
        &self,
        (region, service): (&str, &str),
        path: &str,
        content_type: &str,
        payload: &[u8],
    ) -> Result<Parts, http::Error> {
        let platform = self.api.cluster.platform.as_ref();
        let now = platform.real_wall();
        let (hash, date) = (payload_hash(payload), amz_date(now));
        // Without it, a voter would treat two identical requests within a second as a retry.
        let invocation_id = hex::encode(random_id(platform));
        let mut headers = vec![
            ("amz-sdk-invocation-id", invocation_id.as_str()),
            ("host", host(self.browser)),
            ("x-amz-content-sha256", &hash),
            ("x-amz-date", &date),
        ];
        if !self.token.is_empty() {
            headers.push(("x-amz-security-token", self.token));
        }
        let Self { access_key_id, secret, .. } = *self;
        let signer = RequestSigner { access_key_id, secret, region, service };
        let signature = signer.authorization("POST", path, &Query::default(), &headers, &hash, now);
        let mut request = Request::post(path)
            .header(header::AUTHORIZATION, signature)
            .header(header::CONTENT_TYPE, content_type)
            .header("grpc-timeout", format!("{}S", self.timeout.as_secs()));
        for (name, value) in headers {
            request = request.header(name, value.as_bytes());
        }
        for agent in self.browser.headers.get_all(header::USER_AGENT) {
            request = request.header(header::USER_AGENT, agent);
        }
        Ok(request.body(())?.into_parts().0)
    }

    /// Sends a Query protocol request to `service`, which is `iam` or `sts`. `path` selects the
    /// consistency mode.
    pub(crate) async fn query(
        &self,
        service: &str,
        path: &str,
        form: String,
        source: Source,
    ) -> Result<IamResponse, http::Error> {
        let (body, content_type) = (Bytes::from(form), "application/x-www-form-urlencoded");
        let parts = self.signed_head((GLOBAL_REGION, service), path, content_type, &body)?;
        let response = aws::handle(self.api, parts, body, source, Some(self.timeout));
        let (parts, body) = Box::pin(response).await.into_parts();
        let Ok(body) = body.collect().await;
        let token = parts.headers.get(TOKEN_HEADER).and_then(|token| token.to_str().ok());
        let hint = parts.headers.get(HINT_HEADER).and_then(|hint| hint.to_str().ok());
        Ok(IamResponse {
            hint: hint.and_then(tidegate_base::percent_decode).unwrap_or_default(),
            xml: String::from_utf8_lossy(&body.to_bytes()).into_owned(),
            token: token.unwrap_or_default().to_owned(),
        })
    }
}
