//! Service-linked roles.

use tidegate_aws_protocol::{Code, Fields};
use tidegate_model::{
    Command, ResourceKind, command,
    ids::{self, IdKind},
};

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::iam::{
        shapes,
        support::{random_uuid, reply},
    },
};

pub(crate) async fn create(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let command = command::CreateServiceLinkedRole {
        service: input.required_text("AWSServiceName"),
        suffix: input.text_or_empty("CustomSuffix"),
        description: input.text_or_empty("Description"),
        id: ids::unique_id(IdKind::Role, &cx.random_id()),
    };
    let committed = cx.commit(Command::CreateServiceLinkedRole(command)).await?;
    let role = reply!(committed, Role)?;
    Ok(Fields::new().with("Role", shapes::role(&committed.account, &role)))
}

pub(crate) async fn delete(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let command = command::DeleteServiceLinkedRole {
        name: input.required_text("RoleName"),
        task: random_uuid(cx),
    };
    let committed = cx.commit(Command::DeleteServiceLinkedRole(command)).await?;
    let task = reply!(committed, Resource)?;
    Ok(Fields::new().with("DeletionTaskId", task.name))
}

/// Returns the role's path and name from a task ID such as
/// `task/aws-service-role/ecs.amazonaws.com/AWSServiceRoleForECS/…`.
fn role_path(task: &str) -> Option<&str> {
    let (role, id) = task.strip_prefix("task/")?.rsplit_once('/')?;
    (role.starts_with("aws-service-role/") && role.split('/').count() == 3 && id.len() == 36)
        .then_some(role)
}

/// A stored task has succeeded, because the command that created it also deleted the role.
pub(crate) async fn deletion_status(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let task = input.required_text("DeletionTaskId");
    let path = role_path(&task).ok_or_else(|| {
        let message = format!("The deletion task id {task} is not valid.");
        ApiError::new(Code::InvalidInput, message)
    })?;
    let partition = cx.caller()?.state.partition();
    let arn = format!("arn:{partition}:iam::{}:role/{path}", cx.caller()?.account);
    let (_, account) = cx.read(ResourceRef::Arn(&arn)).await?;
    account.resource(ResourceKind::RoleDeletion, &task).ok_or_else(|| {
        let message = format!("The deletion task {task} cannot be found.");
        ApiError::new(Code::NoSuchEntity, message)
    })?;
    Ok(Fields::new().with("Status", "SUCCEEDED"))
}
