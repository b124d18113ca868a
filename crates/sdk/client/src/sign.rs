//! Signature Version 4 in gRPC metadata, using the `aws-sigv4` crate. See
//! `docs/reference/signing.md`.

use std::{fmt, sync::Arc, time::SystemTime};

use aws_credential_types::Credentials as AwsCredentials;
use aws_sigv4::{
    http_request::{
        PercentEncodingMode, SignableBody, SignableRequest, SigningSettings,
        UriPathNormalizationMode, sign,
    },
    sign::v4,
};
use tonic::{
    Request,
    metadata::{AsciiMetadataValue, MetadataValue},
};

use crate::ClientError;

/// The region and service of a signature. A read replica that verifies a signature can make others
/// with the same scope for up to three days.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scope {
    region: &'static str,
    service: &'static str,
}

impl Scope {
    /// Accepted for every method.
    pub(crate) const ALL: Self = Self { region: "us-east-1", service: "tidegate" };
    /// Accepted only for methods that read status.
    pub(crate) const STATUS: Self = Self { service: "tidegate-status", ..Self::ALL };
}

/// Credentials for signing requests.
#[derive(Clone)]
pub struct Credentials {
    /// Access key ID (`AKIA…` or `ASIA…`).
    pub access_key_id: String,
    /// Secret access key.
    pub secret_access_key: String,
    /// Session token, for temporary credentials.
    pub session_token: Option<String>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("access_key_id", &self.access_key_id)
            .finish_non_exhaustive()
    }
}

/// The means by which a client authenticates.
#[derive(Clone, Debug)]
pub(crate) enum Identity {
    /// Signatures, for nodes.
    Aws(Credentials),
    /// The `authorization` value for a local agent, unless socket permissions suffice.
    Agent(Option<AsciiMetadataValue>),
}

/// The time source for signatures.
#[derive(Clone)]
pub(crate) struct Clock(pub(crate) Arc<dyn Fn() -> SystemTime + Send + Sync>);

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Clock")
    }
}

/// The parts of a request that are signed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SigningInput<'a> {
    /// The node's host and port.
    pub(crate) authority: &'a str,
    /// The gRPC method path.
    pub(crate) path: &'a str,
    /// Hex-encoded SHA-256 of the message, or `UNSIGNED-PAYLOAD`.
    pub(crate) hash: &'a str,
}

/// Builds a request whose metadata contains a signature dated `now`, or an agent's token.
pub(crate) fn request<M>(
    identity: &Identity,
    scope: Scope,
    input: SigningInput<'_>,
    now: SystemTime,
    message: M,
) -> Result<Request<M>, ClientError> {
    let credentials = match identity {
        Identity::Aws(credentials) => credentials,
        Identity::Agent(token) => {
            let mut request = Request::new(message);
            if let Some(token) = token {
                request.metadata_mut().insert("authorization", token.clone());
            }
            return Ok(request);
        }
    };
    let fail = |e: &dyn fmt::Display| ClientError::Sign(e.to_string());
    let identity = AwsCredentials::new(
        &credentials.access_key_id,
        &credentials.secret_access_key,
        credentials.session_token.clone(),
        None,
        "tidegate",
    )
    .into();
    let mut settings = SigningSettings::default();
    settings.percent_encoding_mode = PercentEncodingMode::Single;
    settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
    let params = v4::SigningParams::builder()
        .identity(&identity)
        .region(scope.region)
        .name(scope.service)
        .time(now)
        .settings(settings)
        .build()
        .map_err(|e| fail(&e))?
        .into();
    let headers = [("host", input.authority), ("x-amz-content-sha256", input.hash)];
    let uri = format!("https://{}{}", input.authority, input.path);
    let body = SignableBody::Precomputed(input.hash.to_owned());
    let signable =
        SignableRequest::new("POST", uri, headers.into_iter(), body).map_err(|e| fail(&e))?;
    let (instructions, _) = sign(signable, &params).map_err(|e| fail(&e))?.into_parts();
    let mut request = Request::new(message);
    let metadata = request.metadata_mut();
    metadata
        .insert("x-amz-content-sha256", MetadataValue::try_from(input.hash).map_err(|e| fail(&e))?);
    for (name, value) in instructions.headers() {
        let value = MetadataValue::try_from(value).map_err(|e| fail(&e))?;
        match name.to_ascii_lowercase().as_str() {
            "authorization" => metadata.insert("authorization", value),
            "x-amz-date" => metadata.insert("x-amz-date", value),
            "x-amz-security-token" => metadata.insert("x-amz-security-token", value),
            _ => None,
        };
    }
    Ok(request)
}
