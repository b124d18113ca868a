//! Server certificates and signing certificates.

use tidegate_authn::{Certificate, CertificateError};
use tidegate_aws_protocol::{Code, Fields};
use tidegate_base::UnixMillis;
use tidegate_model::{
    AccountState, ResourceKind,
    ids::{self, IdKind},
    resource::{
        Resource, ResourceBody, ResourceChange, ServerCertificate, SigningCertificate, owned_name,
        split_owned_name,
    },
};

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::iam::{
        credentials::owned,
        shapes,
        support::{
            canonical_user_name, commit, commit_change, create_resource, delete_resource,
            find_resource, new_resource, page, page_start, reply, user_or_caller,
        },
    },
};

const SERVER: ResourceKind = ResourceKind::ServerCertificate;
const SIGNING: ResourceKind = ResourceKind::SigningCertificate;

fn to_api_error(error: &CertificateError) -> ApiError {
    let code = match error {
        CertificateError::KeyMismatch => Code::KeyPairMismatch,
        _ => Code::MalformedCertificate,
    };
    ApiError::new(code, error.to_string())
}

/// Returns why a certificate is not valid at `now`, if it is not.
fn validity_error(certificate: &Certificate, now: u64) -> Option<String> {
    if now < certificate.not_before {
        return Some(format!(
            "The certificate is not valid before {}.",
            UnixMillis(certificate.not_before)
        ));
    }
    (now > certificate.not_after)
        .then(|| format!("The certificate expired on {}.", UnixMillis(certificate.not_after)))
}

fn server_body(resource: &Resource) -> ServerCertificate {
    match &resource.body {
        Some(ResourceBody::ServerCertificate(body)) => body.clone(),
        _ => ServerCertificate::default(),
    }
}

fn metadata(account: &AccountState, resource: &Resource) -> Fields {
    Fields::new()
        .with("Path", &*resource.path)
        .with("ServerCertificateName", &*resource.name)
        .with("ServerCertificateId", &*resource.id)
        .with("Arn", SERVER.arn(account, &resource.path, &resource.name))
        .with("UploadDate", UnixMillis(resource.created))
        .with("Expiration", UnixMillis(server_body(resource).expires))
}

/// The private key only proves ownership of the certificate. Nothing here serves TLS with it, so it
/// is not stored.
pub(crate) async fn upload_server(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let new = Resource {
        name: input.required_text("ServerCertificateName"),
        path: input.text_or_empty("Path"),
        id: ids::unique_id(IdKind::Certificate, &cx.random_id()),
        tags: shapes::read_tags(input),
        ..Resource::default()
    };
    let command = |body| {
        let new = Resource { body: Some(ResourceBody::ServerCertificate(body)), ..new.clone() };
        create_resource(SERVER, new)
    };
    cx.authorize_command(&command(ServerCertificate::default()))?;
    let text = input.required_text("CertificateBody");
    let certificate = Certificate::parse(&text).map_err(|e| to_api_error(&e))?;
    certificate.check_key(&input.required_text("PrivateKey")).map_err(|e| to_api_error(&e))?;
    let chain = input.text_or_empty("CertificateChain");
    if !chain.is_empty() {
        certificate.check_chain(&chain).map_err(|e| to_api_error(&e))?;
    }
    if let Some(message) = validity_error(&certificate, cx.now().0) {
        return Err(ApiError::new(Code::MalformedCertificate, message));
    }
    let body = ServerCertificate { certificate: text, chain, expires: certificate.not_after };
    let committed = cx.commit(command(body)).await?;
    let created = reply!(committed, Resource)?;
    let output =
        Fields::new().with("ServerCertificateMetadata", metadata(&committed.account, &created));
    Ok(shapes::with_tags(output, &created.tags))
}

pub(crate) async fn get_server(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = input.required_text("ServerCertificateName");
    let (_, account) = cx.read(ResourceRef::Resource(SERVER, &name)).await?;
    let found = find_resource(&account, SERVER, &name)?;
    let body = server_body(found);
    // AWS trims PEM texts. Terraform replaces a certificate that comes back untrimmed.
    let fields = Fields::new()
        .with("ServerCertificateMetadata", metadata(&account, found))
        .with("CertificateBody", body.certificate.trim())
        .with_text("CertificateChain", body.chain.trim());
    let fields = fields.with("Tags", shapes::tags(&found.tags));
    Ok(Fields::new().with("ServerCertificate", fields))
}

pub(crate) async fn list_servers(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let prefix = input.text_or_empty("PathPrefix");
    let all = account
        .resources_from(SERVER, &page_start(cx, input))
        .filter(|resource| resource.value.path.starts_with(&prefix));
    let items = all.map(|resource| {
        let fields = metadata(&account, &resource.value);
        (resource.value.name.to_ascii_lowercase(), fields)
    });
    page(cx, input, "ServerCertificateMetadataList", items)
}

pub(crate) async fn update_server(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let new = Resource {
        name: input.text_or_empty("NewServerCertificateName"),
        path: input.text_or_empty("NewPath"),
        body: Some(ResourceBody::ServerCertificate(ServerCertificate::default())),
        ..Resource::default()
    };
    let name = input.required_text("ServerCertificateName");
    commit_change(cx, SERVER, name, ResourceChange::Update(new)).await
}

pub(crate) async fn delete_server(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = input.required_text("ServerCertificateName");
    commit(cx, delete_resource(SERVER, name)).await
}

fn signing_certificate_fields(user: &str, resource: &Resource) -> Fields {
    let (certificate, active) = match &resource.body {
        Some(ResourceBody::SigningCertificate(body)) => (body.certificate.as_str(), body.active),
        _ => ("", false),
    };
    Fields::new()
        .with("UserName", user)
        .with("CertificateId", split_owned_name(&resource.name).1)
        .with("CertificateBody", certificate)
        .with("Status", shapes::status(active))
        .with("UploadDate", UnixMillis(resource.created))
}

pub(crate) async fn upload_signing(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let user = user_or_caller(cx, input)?;
    let name = owned_name(&user, &hex::encode_upper(cx.random_id()));
    let command = |body| {
        let new = new_resource(&name, ResourceBody::SigningCertificate(body));
        create_resource(SIGNING, new)
    };
    cx.authorize_command(&command(SigningCertificate::default()))?;
    let text = input.required_text("CertificateBody");
    let certificate = Certificate::parse(&text).map_err(|error| {
        ApiError::new(Code::MalformedCertificate, format!("Certificate {text} is malformed."))
            .with_hint(error.to_string())
    })?;
    if let Some(message) = validity_error(&certificate, cx.now().0) {
        return Err(ApiError::new(Code::InvalidCertificate, message));
    }
    let fingerprint = certificate.fingerprint;
    let body = SigningCertificate { certificate: text, fingerprint, active: true };
    let committed = cx.commit(command(body)).await?;
    let created = reply!(committed, Resource)?;
    let user = canonical_user_name(&committed.account, &user);
    Ok(Fields::new().with("Certificate", signing_certificate_fields(&user, &created)))
}

pub(crate) async fn list_signing(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    owned::list(cx, input, SIGNING, "Certificates", signing_certificate_fields).await
}

pub(crate) async fn update_signing(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let active = owned::read_status(input)?;
    let body = ResourceBody::SigningCertificate(SigningCertificate {
        active,
        ..SigningCertificate::default()
    });
    owned::update(cx, input, SIGNING, "CertificateId", body).await
}

pub(crate) async fn delete_signing(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    owned::delete(cx, input, SIGNING, "CertificateId").await
}
