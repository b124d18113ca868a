//! The command that adds and removes tags.

use prost::Message;
use tidegate_policy::TagKeyCase;

use super::{Apply, ApplyContext, ApplyResult, iam};
use crate::{
    AccountState, EntityKind, Key, ObjectKind, Rejection, Reply, RequiredPermission, ResourceKind,
    TargetResource,
    command::content::Content,
    no_such_resource,
    record::{Role, Tag, User, resource::Resource},
    validate,
};

/// Adds or removes tags.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ChangeTags {
    #[prost(uint32, tag = "1")]
    kind: u32,
    /// Name of the object, or ARN of the policy.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Tags to add or replace.
    #[prost(message, repeated, tag = "3")]
    pub put: Vec<Tag>,
    /// Keys of the tags to remove.
    #[prost(string, repeated, tag = "4")]
    pub remove: Vec<String>,
}

impl ChangeTags {
    /// Creates the command.
    pub fn new(
        kind: impl Into<ObjectKind>,
        name: String,
        put: Vec<Tag>,
        remove: Vec<String>,
    ) -> Self {
        Self { kind: kind.into().number(), name, put, remove }
    }

    /// Returns the kind, or `None` if this build does not know the encoded number.
    pub fn kind(&self) -> Option<ObjectKind> {
        ObjectKind::from_number(self.kind)
    }
}

/// Returns the tags after removing and setting some. Existing tags keep their position.
pub(crate) fn updated_tags(
    old: &[Tag],
    put: &[Tag],
    remove: &[String],
    case: TagKeyCase,
) -> Result<Vec<Tag>, Rejection> {
    validate::tags(put, case)?;
    let mut tags = old.to_vec();
    tags.retain(|t| !remove.iter().any(|key| validate::is_same_tag_key(case, key, &t.key)));
    for tag in put {
        match tags.iter_mut().find(|t| validate::is_same_tag_key(case, &t.key, &tag.key)) {
            Some(old) => old.clone_from(tag),
            None => tags.push(tag.clone()),
        }
    }
    validate::tags(&tags, case)?;
    Ok(tags)
}

impl Apply for ChangeTags {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        tag_permissions(account, self).unwrap_or_default()
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let lower = self.name.to_ascii_lowercase();
        let not_found =
            || Rejection::not_found(format!("The resource {} cannot be found.", self.name));
        let updated = |old: &[Tag], case| updated_tags(old, &self.put, &self.remove, case);
        match self.kind().ok_or_else(not_found)? {
            ObjectKind::Entity(EntityKind::Group) => return Err(not_found()),
            ObjectKind::Entity(EntityKind::User) => {
                let user = cx.account.require_user(&self.name)?;
                let tags = updated(&user.value.tags, TagKeyCase::Ignored)?;
                cx.put_user(&User { tags, ..user.value.clone() });
            }
            ObjectKind::Entity(EntityKind::Role) => {
                let role = cx.account.require_role(&self.name)?;
                let tags = updated(&role.value.tags, TagKeyCase::Ignored)?;
                cx.changes
                    .put(Key::Role(cx.account_id, lower), &Role { tags, ..role.value.clone() });
            }
            ObjectKind::Policy => {
                let mut meta = cx.policy(&self.name, "update")?.meta.clone();
                meta.tags = updated(&meta.tags, TagKeyCase::Distinct)?;
                cx.changes.put(Key::Policy(cx.account_id, meta.name.to_ascii_lowercase()), &meta);
            }
            ObjectKind::Resource(kind) => {
                let old = cx.account.resource(kind, &lower);
                let old = old.ok_or_else(|| no_such_resource(cx.account, kind, &self.name))?;
                let tags = updated(&old.value.tags, TagKeyCase::Distinct)?;
                cx.put_resource(kind, Resource { tags, ..old.value.clone() });
            }
        }
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}

    fn content(&self) -> Content<'_> {
        Content { tags: &self.put, removed_tags: &self.remove, ..Content::default() }
    }
}

/// Returns the noun for this kind in tagging action names, or `None` if it cannot be tagged.
pub(super) fn tag_action_noun(kind: ResourceKind) -> Option<&'static str> {
    match kind {
        ResourceKind::InstanceProfile => Some("InstanceProfile"),
        ResourceKind::OidcProvider => Some("OpenIDConnectProvider"),
        ResourceKind::SamlProvider => Some("SAMLProvider"),
        ResourceKind::ServerCertificate => Some("ServerCertificate"),
        ResourceKind::MfaDevice => Some("MFADevice"),
        _ => None,
    }
}

fn tag_permissions(account: &AccountState, c: &ChangeTags) -> Option<Vec<RequiredPermission>> {
    let (noun, target) = match c.kind()? {
        ObjectKind::Entity(EntityKind::Group) => return None,
        ObjectKind::Entity(EntityKind::User) => ("User", TargetResource::user(account, &c.name)),
        ObjectKind::Entity(EntityKind::Role) => ("Role", TargetResource::role(account, &c.name)),
        ObjectKind::Policy => ("Policy", TargetResource::entity_by_arn(account, &c.name)),
        ObjectKind::Resource(kind) => {
            (tag_action_noun(kind)?, TargetResource::resource(account, kind, &c.name))
        }
    };
    let mut permissions = Vec::new();
    if !c.put.is_empty() {
        let permission = iam(&format!("Tag{noun}"), target.clone());
        permissions.push(permission.with_request_tags(&c.put, &[]));
    }
    if !c.remove.is_empty() || c.put.is_empty() {
        let permission = iam(&format!("Untag{noun}"), target);
        permissions.push(permission.with_request_tags(&[], &c.remove));
    }
    Some(permissions)
}
