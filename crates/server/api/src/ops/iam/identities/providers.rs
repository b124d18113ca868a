//! `OpenID` Connect and SAML identity providers.

use tidegate_authn::SamlMetadata;
use tidegate_aws_protocol::{Code, Fields, Value};
use tidegate_base::UnixMillis;
use tidegate_model::{
    AccountState, Rejection, ResourceKind,
    resource::{OidcProvider, Resource, ResourceBody, ResourceChange, SamlProvider},
};

use crate::{
    context::{Authorized, Context, ResourceRef},
    error::ApiError,
    ops::{
        federation::{self, saml_metadata},
        iam::{
            shapes,
            support::{
                change_resource, commit, commit_change, create_resource, delete_resource,
                find_resource, update_resource,
            },
        },
    },
};

const OIDC: ResourceKind = ResourceKind::OidcProvider;
const SAML: ResourceKind = ResourceKind::SamlProvider;
/// The lifetime of metadata without `validUntil`, in milliseconds: 100 years, as in AWS.
const METADATA_LIFETIME_MS: u64 = 100 * 365 * 86_400_000;
/// The `AssertionEncryptionMode` of every SAML provider: assertions need not be encrypted.
const ENCRYPTION_MODE: &str = "Allowed";

/// Returns the provider name in the request's ARN.
pub(crate) fn name_from_arn(
    cx: &Context,
    input: &Fields,
    kind: ResourceKind,
) -> Result<String, ApiError> {
    let member = if kind == OIDC { "OpenIDConnectProviderArn" } else { "SAMLProviderArn" };
    let arn = input.required_text(member);
    let prefix = kind.arn(&cx.caller()?.state, "", "");
    let name = arn.strip_prefix(&prefix).filter(|n| !n.is_empty());
    name.map(ToOwned::to_owned).ok_or_else(|| Rejection::invalid_arn(&arn).into())
}

fn providers(
    account: &AccountState,
    kind: ResourceKind,
) -> impl Iterator<Item = (String, &Resource)> {
    account
        .resources(kind)
        .map(move |resource| (kind.arn(account, "", &resource.value.name), &resource.value))
}

fn oidc_body(input: &Fields, client_ids: Vec<String>) -> ResourceBody {
    ResourceBody::OidcProvider(OidcProvider {
        client_ids,
        thumbprints: input.texts("ThumbprintList"),
    })
}

pub(crate) async fn create_oidc(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let url = input.required_text("Url");
    let development = cx.is_development();
    let name = federation::provider_name(&url, development).filter(|n| {
        !n.is_empty()
            && !n.starts_with('/')
            && n.bytes().all(|b| b.is_ascii_graphic())
            && !n.contains(['?', '#', '@'])
    });
    let name = name
        .map(ToOwned::to_owned)
        .ok_or_else(|| ApiError::invalid("Invalid Open ID Connect Provider URL"))?;
    let new = Resource {
        name: name.clone(),
        tags: shapes::read_tags(input),
        body: Some(oidc_body(input, input.texts("ClientIDList"))),
        ..Resource::default()
    };
    let output = shapes::with_tags(Fields::new(), &new.tags);
    let committed = cx.commit(create_resource(OIDC, new)).await?;
    let arn = OIDC.arn(&committed.account, "", &name);
    Ok(output.with("OpenIDConnectProviderArn", arn))
}

pub(crate) async fn get_oidc(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = name_from_arn(cx, input, OIDC)?;
    let (_, account) = cx.read(ResourceRef::Resource(OIDC, &name)).await?;
    let found = find_resource(&account, OIDC, &name)?;
    let Some(ResourceBody::OidcProvider(provider)) = found.body.clone() else {
        return Err(ApiError::internal("a stored provider has no body"));
    };
    let output = Fields::new()
        .with("Url", &*found.name)
        .with("ClientIDList", provider.client_ids.into_iter().collect::<Value>())
        .with("ThumbprintList", provider.thumbprints.into_iter().collect::<Value>())
        .with("CreateDate", UnixMillis(found.created));
    Ok(output.with("Tags", shapes::tags(&found.tags)))
}

pub(crate) async fn list_oidc(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let list = providers(&account, OIDC).map(|(arn, _)| Fields::new().with("Arn", arn));
    Ok(Fields::new().with("OpenIDConnectProviderList", list.collect::<Value>()))
}

pub(crate) async fn delete_oidc(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    commit(cx, delete_resource(OIDC, name_from_arn(cx, input, OIDC)?)).await
}

pub(crate) async fn add_client_id(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = name_from_arn(cx, input, OIDC)?;
    commit_change(cx, OIDC, name, ResourceChange::Add(input.required_text("ClientID"))).await
}

pub(crate) async fn remove_client_id(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = name_from_arn(cx, input, OIDC)?;
    commit_change(cx, OIDC, name, ResourceChange::Remove(input.required_text("ClientID"))).await
}

pub(crate) async fn update_thumbprints(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = name_from_arn(cx, input, OIDC)?;
    commit(cx, update_resource(OIDC, &name, oidc_body(input, Vec::new()))).await
}

/// Parses the request's metadata document.
fn saml_body(
    cx: &Context,
    input: &Fields,
    _authorized: Authorized,
) -> Result<ResourceBody, ApiError> {
    let unsupported = ["AssertionEncryptionMode", "AddPrivateKey", "RemovePrivateKey"];
    let is_set = |name: &&str| match *name {
        "AssertionEncryptionMode" => input.text(name).is_some_and(|mode| mode != ENCRYPTION_MODE),
        _ => input.probe(name).is_some(),
    };
    if let Some(name) = unsupported.into_iter().find(is_set) {
        let message =
            format!("The parameter {name} is not supported, because assertions are not encrypted.");
        return Err(ApiError::new(Code::UnsupportedOperation, message));
    }
    let document = input.text_or_empty("SAMLMetadataDocument");
    let parsed_metadata = SamlMetadata::parse(&document).map_err(|reason| {
        ApiError::new(Code::InvalidInput, format!("Could not parse metadata: {reason}."))
    })?;
    let default_expiry = cx.now().0 + METADATA_LIFETIME_MS;
    let valid_until = parsed_metadata.valid_until.map_or(default_expiry, |until| until.0);
    let metadata = saml_metadata::compress(&document);
    Ok(ResourceBody::SamlProvider(SamlProvider { metadata, valid_until }))
}

pub(crate) async fn create_saml(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = input.required_text("Name");
    let id = format!("SAML{}", hex::encode_upper(cx.random_id()));
    let mut new =
        Resource { name: name.clone(), id, tags: shapes::read_tags(input), ..Resource::default() };
    let authorized = cx.authorize_command(&create_resource(SAML, new.clone()))?;
    new.body = Some(saml_body(cx, input, authorized)?);
    let output = shapes::with_tags(Fields::new(), &new.tags);
    let committed = cx.commit(create_resource(SAML, new)).await?;
    let arn = SAML.arn(&committed.account, "", &name);
    Ok(output.with("SAMLProviderArn", arn))
}

pub(crate) async fn get_saml(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = name_from_arn(cx, input, SAML)?;
    let (_, account) = cx.read(ResourceRef::Resource(SAML, &name)).await?;
    let found = find_resource(&account, SAML, &name)?;
    let Some(ResourceBody::SamlProvider(provider)) = found.body.clone() else {
        return Err(ApiError::internal("a stored provider has no body"));
    };
    let document = saml_metadata::document(&provider).map_err(ApiError::internal)?;
    let output = Fields::new()
        .with("SAMLProviderUUID", &*found.id)
        .with("AssertionEncryptionMode", ENCRYPTION_MODE)
        .with("PrivateKeyList", Value::List(Vec::new()))
        .with("SAMLMetadataDocument", document)
        .with("CreateDate", UnixMillis(found.created))
        .with("ValidUntil", UnixMillis(provider.valid_until));
    Ok(output.with("Tags", shapes::tags(&found.tags)))
}

pub(crate) async fn list_saml(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let entry = |(arn, resource): (String, &Resource)| {
        let until = match &resource.body {
            Some(ResourceBody::SamlProvider(provider)) => provider.valid_until,
            _ => 0,
        };
        Fields::new()
            .with("Arn", arn)
            .with("ValidUntil", UnixMillis(until))
            .with("CreateDate", UnixMillis(resource.created))
    };
    let list: Value = providers(&account, SAML).map(entry).collect();
    Ok(Fields::new().with("SAMLProviderList", list))
}

pub(crate) async fn update_saml(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = name_from_arn(cx, input, SAML)?;
    let blank = ResourceChange::Update(Resource { name: name.clone(), ..Resource::default() });
    let authorized = cx.authorize_command(&change_resource(SAML, name.clone(), blank))?;
    let body = saml_body(cx, input, authorized)?;
    let committed = cx.commit(update_resource(SAML, &name, body)).await?;
    let arn = SAML.arn(&committed.account, "", &name);
    Ok(Fields::new().with("SAMLProviderArn", arn))
}

pub(crate) async fn delete_saml(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    commit(cx, delete_resource(SAML, name_from_arn(cx, input, SAML)?)).await
}
