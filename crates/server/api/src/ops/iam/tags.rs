//! Tagging, untagging and listing the tags of every taggable resource.

use std::collections::BTreeMap;

use tidegate_aws_protocol::{Code, Fields};
use tidegate_model::{Command, EntityKind, ObjectKind, ResourceKind, resource::ChangeTags};

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::iam::{
        credentials::mfa,
        identities::providers,
        policies::managed,
        shapes,
        support::{commit, find_resource, no_such, page_with, user_or_caller},
    },
};

/// The kinds of objects that have tags.
#[derive(Clone, Copy)]
pub(crate) enum Tagged {
    User,
    Role,
    Policy,
    Resource(ResourceKind),
}

impl Tagged {
    fn kind(self) -> ObjectKind {
        match self {
            Self::User => EntityKind::User.into(),
            Self::Role => EntityKind::Role.into(),
            Self::Policy => ObjectKind::Policy,
            Self::Resource(kind) => kind.into(),
        }
    }

    /// Returns the name of the object that the request refers to.
    fn name(self, cx: &Context, input: &Fields) -> Result<String, ApiError> {
        Ok(match self {
            Self::User => user_or_caller(cx, input)?,
            Self::Role => input.required_text("RoleName"),
            Self::Policy => input.required_text("PolicyArn"),
            Self::Resource(ResourceKind::InstanceProfile) => {
                input.required_text("InstanceProfileName")
            }
            Self::Resource(ResourceKind::ServerCertificate) => {
                input.required_text("ServerCertificateName")
            }
            Self::Resource(ResourceKind::MfaDevice) => mfa::device_name(cx, input)?,
            Self::Resource(kind) => providers::name_from_arn(cx, input, kind)?,
        })
    }
}

pub(crate) async fn change(
    cx: &Context,
    input: &Fields,
    target: Tagged,
) -> Result<Fields, ApiError> {
    let name = target.name(cx, input)?;
    let (put, remove) = shapes::read_tag_changes(input);
    if put.is_empty() && remove.is_empty() {
        let message = "At least one tag or tag key is required.";
        return Err(ApiError::new(Code::InvalidInput, message));
    }
    commit(cx, Command::ChangeTags(ChangeTags::new(target.kind(), name, put, remove))).await
}

pub(crate) async fn list(cx: &Context, input: &Fields, target: Tagged) -> Result<Fields, ApiError> {
    let name = target.name(cx, input)?;
    let resource = match target {
        Tagged::User => ResourceRef::User(&name),
        Tagged::Role => ResourceRef::Role(&name),
        Tagged::Policy => ResourceRef::Arn(&name),
        Tagged::Resource(kind) => ResourceRef::Resource(kind, &name),
    };
    let (_, account) = cx.read(resource).await?;
    let tags = match target {
        Tagged::User => {
            account.user(&name).ok_or_else(|| no_such("user", &name))?.value.tags.clone()
        }
        Tagged::Role => {
            account.role(&name).ok_or_else(|| no_such("role", &name))?.value.tags.clone()
        }
        Tagged::Policy => managed::tags(&account, &name)?,
        Tagged::Resource(kind) => find_resource(&account, kind, &name)?.tags.clone(),
    };
    // AWS sorts the tags of a policy by the length of their keys first.
    let rank = |key: &str| if matches!(target, Tagged::Policy) { key.chars().count() } else { 0 };
    let tags = tags.iter().map(|tag| (format!("{:03}{}", rank(&tag.key), tag.key), tag));
    let sorted: BTreeMap<_, _> = tags.collect();
    page_with(cx, input, "Tags", sorted.into_iter(), shapes::tag)
}
