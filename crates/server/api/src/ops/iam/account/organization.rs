//! The cluster as an organization, with the operator's account as its management account.

use tidegate_aws_protocol::{Code, Fields, Value};
use tidegate_base::AccountId;
use tidegate_model::{Command, command::ChangeFeatures};
use tidegate_service::View;

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
};

/// Returns the organization's ID, which is derived from the cluster's.
pub(crate) fn id(view: &View) -> String {
    view.organization().map(|o| o.id().to_owned()).unwrap_or_default()
}

/// Returns the path of the organization's root, without a trailing slash.
pub(crate) fn root_path(view: &View) -> String {
    let organization = view.organization();
    let path = organization.as_ref().and_then(|o| o.paths().first());
    path.map(|path| path.trim_end_matches('/').to_owned()).unwrap_or_default()
}

/// Returns true for the organization's management account.
pub(crate) fn is_management_account(view: &View, account: AccountId) -> bool {
    view.directory.cluster().is_some_and(|c| c.operator == account.as_u64())
}

fn features(view: &View) -> Fields {
    let features = view.directory.features();
    let named = [
        ("RootCredentialsManagement", features.root_credentials),
        ("RootSessions", features.root_sessions),
    ];
    let enabled = named.into_iter().filter(|(_, on)| *on).map(|(name, _)| Value::from(name));
    Fields::new()
        .with("OrganizationId", id(view))
        .with("EnabledFeatures", Value::List(enabled.collect()))
}

pub(crate) async fn list_features(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let (view, _) = cx.read(ResourceRef::Account).await?;
    if !is_management_account(&view, cx.caller()?.account) {
        let message = "The account is not the management account of the organization.";
        return Err(ApiError::new(Code::AccountNotManagementOrDelegatedAdministrator, message));
    }
    Ok(features(&view))
}

/// Enables or disables features. `code` is the error for a caller outside the management account.
async fn change_features(
    cx: &Context,
    code: Code,
    command: ChangeFeatures,
) -> Result<Fields, ApiError> {
    let caller = Box::pin(cx.confirm(&cx.operation().action(), "*")).await?;
    if !is_management_account(&*cx.current_view()?, caller.account) {
        let message = "The account is not the management account of the organization.";
        return Err(ApiError::new(code, message));
    }
    if !cx.options().dry_run {
        // The response is read from this node's view.
        cx.update_options(|options| options.read_your_writes = true);
        Box::pin(cx.commit_to_directory(&caller, Command::ChangeFeatures(command))).await?;
    }
    Ok(features(&*cx.current_view()?))
}

pub(crate) async fn enable_credentials(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let command = ChangeFeatures { root_credentials: Some(true), root_sessions: None };
    change_features(cx, Code::CallerIsNotManagementAccount, command).await
}

pub(crate) async fn disable_credentials(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let command = ChangeFeatures { root_credentials: Some(false), root_sessions: None };
    change_features(cx, Code::AccountNotManagementOrDelegatedAdministrator, command).await
}

pub(crate) async fn enable_sessions(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let command = ChangeFeatures { root_credentials: None, root_sessions: Some(true) };
    change_features(cx, Code::CallerIsNotManagementAccount, command).await
}

pub(crate) async fn disable_sessions(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let command = ChangeFeatures { root_credentials: None, root_sessions: Some(false) };
    change_features(cx, Code::AccountNotManagementOrDelegatedAdministrator, command).await
}
