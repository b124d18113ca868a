//! Instance profiles.

use tidegate_aws_protocol::{Fields, Value};
use tidegate_base::UnixMillis;
use tidegate_model::{
    AccountState, Collection, EntityKind, ResourceKind,
    ids::{self, IdKind},
    resource::{InstanceProfile, Resource, ResourceBody, ResourceChange},
};

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::iam::{
        shapes,
        support::{
            commit, commit_change, create_resource, delete_resource, find_resource, page,
            page_start, read_entity, reply,
        },
    },
};

const KIND: ResourceKind = ResourceKind::InstanceProfile;

/// Returns the lowercase name of an instance profile's role; empty if it has none.
fn role_of(resource: &Resource) -> &str {
    match &resource.body {
        Some(ResourceBody::InstanceProfile(profile)) => &profile.role,
        _ => "",
    }
}

/// Returns an `InstanceProfile` with its role, and without the tags that AWS omits from lists.
pub(crate) fn profile(account: &AccountState, resource: &Resource) -> Fields {
    let roles = account.role(role_of(resource)).into_iter();
    let roles: Value = roles.map(|role| shapes::base_role(account, &role.value)).collect();
    Fields::new()
        .with("Path", &*resource.path)
        .with("InstanceProfileName", &*resource.name)
        .with("InstanceProfileId", &*resource.id)
        .with("Arn", KIND.arn(account, &resource.path, &resource.name))
        .with("CreateDate", UnixMillis(resource.created))
        .with("Roles", roles)
}

/// Returns the instance profiles that contain a role.
pub(crate) fn profiles_for_role<'a>(
    account: &'a AccountState,
    role: &str,
) -> impl Iterator<Item = (String, Fields)> + 'a {
    let role = role.to_ascii_lowercase();
    account.resources(KIND).filter(move |resource| role_of(&resource.value) == role).map(
        |resource| (resource.value.name.to_ascii_lowercase(), profile(account, &resource.value)),
    )
}

pub(crate) async fn create(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let new = Resource {
        name: input.required_text("InstanceProfileName"),
        path: input.text_or_empty("Path"),
        id: ids::unique_id(IdKind::InstanceProfile, &cx.random_id()),
        tags: shapes::read_tags(input),
        body: Some(ResourceBody::InstanceProfile(InstanceProfile::default())),
        ..Resource::default()
    };
    let committed = cx.commit(create_resource(KIND, new)).await?;
    let created = reply!(committed, Resource)?;
    let fields = shapes::with_tags(profile(&committed.account, &created), &created.tags);
    Ok(Fields::new().with("InstanceProfile", fields))
}

pub(crate) async fn get(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = input.required_text("InstanceProfileName");
    let (_, account) = cx.read(ResourceRef::Resource(KIND, &name)).await?;
    let found = find_resource(&account, KIND, &name)?;
    let fields = profile(&account, found).with("Tags", shapes::tags(&found.tags));
    Ok(Fields::new().with("InstanceProfile", fields))
}

pub(crate) async fn delete(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = input.required_text("InstanceProfileName");
    commit(cx, delete_resource(KIND, name)).await
}

pub(crate) async fn add_role(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = input.required_text("InstanceProfileName");
    commit_change(cx, KIND, name, ResourceChange::Add(input.required_text("RoleName"))).await
}

pub(crate) async fn remove_role(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = input.required_text("InstanceProfileName");
    commit_change(cx, KIND, name, ResourceChange::Remove(input.required_text("RoleName"))).await
}

pub(crate) async fn list(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (_, account) = cx.read(ResourceRef::All(Collection::InstanceProfiles)).await?;
    let prefix = input.text_or_empty("PathPrefix");
    let profiles = account
        .resources_from(KIND, &page_start(cx, input))
        .filter(|resource| resource.value.path.starts_with(&prefix))
        .map(|resource| {
            (resource.value.name.to_ascii_lowercase(), profile(&account, &resource.value))
        });
    page(cx, input, "InstanceProfiles", profiles)
}

pub(crate) async fn list_for_role(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (name, account) = read_entity(cx, input, EntityKind::Role).await?;
    page(cx, input, "InstanceProfiles", profiles_for_role(&account, &name))
}
