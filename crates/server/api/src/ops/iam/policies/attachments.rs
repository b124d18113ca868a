//! Managed policy attachments and permissions boundaries.

use tidegate_aws_protocol::{Fields, Value};
use tidegate_model::{Command, EntityKind, command};

use crate::{
    context::Context,
    error::ApiError,
    ops::iam::{
        shapes,
        support::{check_exists, commit, entity_ref, name_member, page},
    },
};

async fn change(
    cx: &Context,
    input: &Fields,
    kind: EntityKind,
    attached: bool,
) -> Result<Fields, ApiError> {
    let (name, arn) = (input.text_or_empty(name_member(kind)), input.text_or_empty("PolicyArn"));
    commit(cx, Command::Attach(command::Attach::new(kind, name, arn, attached))).await
}

async fn attach(cx: &Context, input: &Fields, kind: EntityKind) -> Result<Fields, ApiError> {
    change(cx, input, kind, true).await
}

async fn detach(cx: &Context, input: &Fields, kind: EntityKind) -> Result<Fields, ApiError> {
    change(cx, input, kind, false).await
}

async fn list(cx: &Context, input: &Fields, kind: EntityKind) -> Result<Fields, ApiError> {
    let name = input.text_or_empty(name_member(kind));
    let (_, account) = cx.read(entity_ref(kind, &name)).await?;
    check_exists(&account, kind, &name)?;
    let prefix = input.text_or_empty("PathPrefix");
    let policies = account
        .attached(kind, &name)
        .filter(|arn| shapes::policy_path(arn).starts_with(&prefix))
        .map(|arn| (arn.to_string(), Value::Structure(shapes::attached(arn))));
    page(cx, input, "AttachedPolicies", policies)
}

async fn boundary(
    cx: &Context,
    input: &Fields,
    kind: EntityKind,
    arn: String,
) -> Result<Fields, ApiError> {
    let name = input.text_or_empty(name_member(kind));
    commit(cx, Command::PutBoundary(command::PutBoundary::new(kind, name, arn))).await
}

async fn put_boundary(cx: &Context, input: &Fields, kind: EntityKind) -> Result<Fields, ApiError> {
    boundary(cx, input, kind, input.text_or_empty("PermissionsBoundary")).await
}

async fn delete_boundary(
    cx: &Context,
    input: &Fields,
    kind: EntityKind,
) -> Result<Fields, ApiError> {
    boundary(cx, input, kind, String::new()).await
}

macro_rules! handlers {
    ($($handler:ident $kind:ident $name:ident;)*) => {
        $(pub(crate) async fn $name(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
            $handler(cx, input, EntityKind::$kind).await
        })*
    };
}

handlers! {
    attach User attach_user;
    detach User detach_user;
    list User list_user;
    attach Group attach_group;
    detach Group detach_group;
    list Group list_group;
    attach Role attach_role;
    detach Role detach_role;
    list Role list_role;
    put_boundary User put_user_boundary;
    delete_boundary User delete_user_boundary;
    put_boundary Role put_role_boundary;
    delete_boundary Role delete_role_boundary;
}
