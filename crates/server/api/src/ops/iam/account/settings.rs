//! Account properties and the preferred session token version.

use std::collections::BTreeMap;

use tidegate_aws_protocol::{Fields, Value};
use tidegate_model::{
    AccountState, ResourceKind,
    resource::{AccountProperties, ResourceBody, TokenPreferences},
};

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::iam::support::{commit, update_resource},
};

const PROPERTIES: ResourceKind = ResourceKind::AccountProperties;
const TOKENS: ResourceKind = ResourceKind::TokenPreferences;

pub(crate) async fn get_properties(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let found = account.resource(PROPERTIES, &account.id().to_string());
    let properties = match found.and_then(|r| r.value.body.as_ref()) {
        Some(ResourceBody::AccountProperties(body)) => body.properties.clone(),
        _ => BTreeMap::new(),
    };
    let map = properties.into_iter().map(|(key, value)| (key, Value::Text(value))).collect();
    Ok(Fields::new().with("Properties", Value::Map(map)))
}

pub(crate) async fn put_properties(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let requested = match input.get("Properties") {
        Some(Value::Map(map)) => map.clone(),
        _ => BTreeMap::new(),
    };
    let text = |(key, value)| match value {
        Value::Text(text) => Some((key, text)),
        _ => None,
    };
    let properties = requested.into_iter().filter_map(text).collect();
    let name = cx.caller()?.account.to_string();
    let body = ResourceBody::AccountProperties(AccountProperties { properties });
    commit(cx, update_resource(PROPERTIES, &name, body)).await
}

/// Returns the account's preferred session token version, 1 by default.
pub(crate) fn token_version(account: &AccountState) -> usize {
    let found = account.resource(TOKENS, &account.id().to_string());
    match found.and_then(|r| r.value.body.as_ref()) {
        Some(ResourceBody::TokenPreferences(body)) => body.version as usize,
        _ => 1,
    }
}

/// Only affects the account summary: tokens are valid in all regions, whatever the version.
pub(crate) async fn set_token_version(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let version =
        if input.required_text("GlobalEndpointTokenVersion") == "v2Token" { 2 } else { 1 };
    let name = cx.caller()?.account.to_string();
    let body = ResourceBody::TokenPreferences(TokenPreferences { version });
    commit(cx, update_resource(TOKENS, &name, body)).await
}
