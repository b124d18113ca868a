//! IAM's features for centralized root access, which each organization enables for its members.

use tidegate_aws_protocol::{Code, Fields, Value};
use tidegate_base::AccountId;
use tidegate_model::{
    Command, OrganizationState, command::ChangeFeatures, organization::IAM_SERVICE_PRINCIPAL,
};
use tidegate_service::View;

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
};

/// Returns the organization whose root access `account` manages.
fn managed_by(view: &View, account: AccountId) -> Result<&OrganizationState, ApiError> {
    let Some(organization) = view.directory.organization_of(account) else {
        let message = "The account is not a member of an organization.";
        return Err(ApiError::new(Code::OrganizationNotFound, message));
    };
    if !organization.can_manage_root_access(account) {
        let message = "The account is not the management account of the organization or the \
                       delegated administrator for IAM.";
        return Err(ApiError::new(Code::AccountNotManagementOrDelegatedAdministrator, message));
    }
    if !organization.record().has_service_access(IAM_SERVICE_PRINCIPAL) {
        let message = format!(
            "Trusted access for IAM is not enabled. Call EnableAWSServiceAccess for \
             {IAM_SERVICE_PRINCIPAL} first."
        );
        return Err(ApiError::new(Code::ServiceAccessNotEnabled, message));
    }
    Ok(organization)
}

fn features(organization: &OrganizationState) -> Fields {
    let features = organization.record().features;
    let named = [
        ("RootCredentialsManagement", features.root_credentials),
        ("RootSessions", features.root_sessions),
    ];
    let enabled = named.into_iter().filter(|(_, on)| *on).map(|(name, _)| Value::from(name));
    Fields::new()
        .with("OrganizationId", organization.id())
        .with("EnabledFeatures", Value::List(enabled.collect()))
}

pub(crate) async fn list_features(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let (view, _) = cx.read(ResourceRef::Account).await?;
    managed_by(&view, cx.caller()?.account).map(features)
}

/// Enables or disables features. The delegated administrator can only disable them.
async fn change_features(cx: &Context, command: ChangeFeatures) -> Result<Fields, ApiError> {
    let caller = Box::pin(cx.confirm(&cx.operation().action(), "*")).await?;
    let manager = managed_by(&*cx.current_view()?, caller.account)?.management_account();
    let is_enabling = [command.root_credentials, command.root_sessions].contains(&Some(true));
    if is_enabling && caller.account != manager {
        let message = "The account is not the management account of the organization.";
        return Err(ApiError::new(Code::CallerIsNotManagementAccount, message));
    }
    if !cx.options().dry_run {
        // The response is read from this node's view.
        cx.update_options(|options| options.read_your_writes = true);
        Box::pin(cx.commit_to_directory(&caller, Command::ChangeFeatures(command))).await?;
    }
    managed_by(&*cx.current_view()?, caller.account).map(features)
}

pub(crate) async fn enable_credentials(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let command = ChangeFeatures { root_credentials: Some(true), root_sessions: None };
    change_features(cx, command).await
}

pub(crate) async fn disable_credentials(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let command = ChangeFeatures { root_credentials: Some(false), root_sessions: None };
    change_features(cx, command).await
}

pub(crate) async fn enable_sessions(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let command = ChangeFeatures { root_credentials: None, root_sessions: Some(true) };
    change_features(cx, command).await
}

pub(crate) async fn disable_sessions(cx: &Context, _input: &Fields) -> Result<Fields, ApiError> {
    let command = ChangeFeatures { root_credentials: None, root_sessions: Some(false) };
    change_features(cx, command).await
}
