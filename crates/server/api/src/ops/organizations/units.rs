//! Organizational units, and the parents and children in the tree.

use tidegate_aws_protocol::Fields;
use tidegate_model::{
    OrganizationState,
    organization::{
        NewUnit, OrganizationChange, OrganizationError, OrganizationalUnit, Target, UnitUpdate,
        new_unit_id,
    },
};

use super::{
    access::{Access, commit},
    page,
};
use crate::{
    context::Context,
    error::ApiError,
    ops::iam::{shapes::read_tags, support::reply},
};

/// Returns the `Type` of a parent, a child or a policy's target.
pub(super) fn target_type(target: Target<'_>) -> &'static str {
    match target {
        Target::Root(_) => "ROOT",
        Target::Unit(_) => "ORGANIZATIONAL_UNIT",
        Target::Account(_) => "ACCOUNT",
    }
}

/// Returns a `Parent` or a `Child`.
fn relative(target: Target<'_>) -> Fields {
    Fields::new().with("Id", target.id()).with("Type", target_type(target))
}

/// Returns an `OrganizationalUnit`, which need not be in `organization` yet.
fn shape(organization: &OrganizationState, unit: &OrganizationalUnit) -> Fields {
    let path = organization.path(&unit.parent).map(|parent| format!("{parent}{}/", unit.id));
    Fields::new()
        .with("Id", &*unit.id)
        .with("Arn", organization.record().target_arn(&unit.id))
        .with("Name", &*unit.name)
        .with_some("Path", path)
}

fn output(access: &Access<'_>, unit: &OrganizationalUnit) -> Result<Fields, ApiError> {
    Ok(Fields::new().with("OrganizationalUnit", shape(access.organization()?, unit)))
}

pub(crate) async fn create(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::write(cx, input).await?;
    access.check_tagging(&access.organization()?.record().target_arn("ou-*"))?;
    let parent = input.required_text("ParentId");
    let unit = NewUnit {
        id: new_unit_id(&parent, &cx.random_id()),
        parent,
        name: input.required_text("Name"),
        tags: read_tags(input),
    };
    let committed = access.commit(OrganizationChange::CreateUnit(unit)).await?;
    output(&access, &reply!(committed, OrganizationalUnit)?)
}

pub(crate) async fn describe(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::read(cx, input).await?;
    let id = input.required_text("OrganizationalUnitId");
    output(&access, access.organization()?.require_unit(&id)?)
}

pub(crate) async fn update(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::write(cx, input).await?;
    let update = UnitUpdate {
        id: input.required_text("OrganizationalUnitId"),
        name: input.text("Name").map(str::to_owned),
    };
    let committed = access.commit(OrganizationChange::UpdateUnit(update)).await?;
    output(&access, &reply!(committed, OrganizationalUnit)?)
}

pub(crate) async fn delete(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let id = input.required_text("OrganizationalUnitId");
    commit(cx, input, OrganizationChange::DeleteUnit(id)).await
}

pub(crate) async fn list_for_parent(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::read(cx, input).await?;
    let (organization, parent) = (access.organization()?, input.required_text("ParentId"));
    organization.require_parent(&parent)?;
    let units = organization.units().filter(|unit| unit.parent == parent);
    let units = units.map(|unit| (unit.id.clone(), unit));
    page(cx, input, "OrganizationalUnits", units, |unit| shape(organization, unit))
}

pub(crate) async fn list_children(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::read(cx, input).await?;
    let (organization, parent) = (access.organization()?, input.required_text("ParentId"));
    organization.require_parent(&parent)?;
    let children = organization.targets().filter(|child| {
        child.parent() == Some(&*parent) && input.text("ChildType") == Some(target_type(*child))
    });
    page(cx, input, "Children", children.map(|child| (child.id(), child)), relative)
}

pub(crate) async fn list_parents(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::read(cx, input).await?;
    let organization = access.organization()?;
    let child = organization.target(&input.required_text("ChildId"));
    let id = child.and_then(Target::parent).ok_or(OrganizationError::ChildNotFound)?;
    let parent = organization.require_parent(id)?;
    page(cx, input, "Parents", core::iter::once((parent.id(), parent)), relative)
}
