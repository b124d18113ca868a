//! The tags of roots, units, accounts and policies.

use tidegate_aws_protocol::Fields;
use tidegate_model::organization::{OrganizationChange, TagUpdate};

use super::access::{Access, commit};
use crate::{context::Context, error::ApiError, ops::iam::shapes};

/// Sets the input's `Tags`, or removes its `TagKeys`.
pub(crate) async fn change(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (set, remove) = shapes::read_tag_changes(input);
    let update = TagUpdate { resource: input.required_text("ResourceId"), set, remove };
    commit(cx, input, OrganizationChange::Tags(update)).await
}

/// Returns all tags in one page, because the operation has no page size.
pub(crate) async fn list(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::read(cx, input).await?;
    let (organization, id) = (access.organization()?, input.required_text("ResourceId"));
    if organization.policy(&id).is_none() {
        organization.require_target(&id)?;
    }
    Ok(Fields::new().with("Tags", shapes::tags(organization.tags(&id))))
}
