//! Commands that tag existing resources and rename groups.

use tidegate_policy::TagKeyCase;

use crate::{
    EntityKind, Key, ObjectKind, RENAMED_GROUP_USERS_MAX, Reply,
    apply::{ApplyContext, ApplyResult, resources::no_such_resource},
    record::{Edge, Group, Role, Tag, User},
    rejection::{Rejection, RejectionKind},
    resource::{ChangeTags, Resource, UpdateGroup},
    validate,
};

/// Returns the tags after applying `c`. Existing tags keep their position.
fn updated_tags(old: &[Tag], c: &ChangeTags, case: TagKeyCase) -> Result<Vec<Tag>, Rejection> {
    validate::tags(&c.put, case)?;
    let mut tags = old.to_vec();
    tags.retain(|t| !c.remove.iter().any(|key| validate::is_same_tag_key(case, key, &t.key)));
    for tag in &c.put {
        match tags.iter_mut().find(|t| validate::is_same_tag_key(case, &t.key, &tag.key)) {
            Some(old) => old.clone_from(tag),
            None => tags.push(tag.clone()),
        }
    }
    validate::tags(&tags, case)?;
    Ok(tags)
}

impl ApplyContext<'_> {
    pub(crate) fn change_tags(&mut self, c: &ChangeTags) -> ApplyResult {
        let lower = c.name.to_ascii_lowercase();
        let not_found = || {
            let message = format!("The resource {} cannot be found.", c.name);
            Rejection::new(RejectionKind::NoSuchEntity, message)
        };
        match c.kind().ok_or_else(not_found)? {
            ObjectKind::Entity(EntityKind::Group) => return Err(not_found()),
            ObjectKind::Entity(EntityKind::User) => {
                let user =
                    self.account.user(&lower).ok_or_else(|| Rejection::no_such("user", &c.name))?;
                let tags = updated_tags(&user.value.tags, c, TagKeyCase::Ignored)?;
                self.changes
                    .put(Key::User(self.account_id, lower), &User { tags, ..user.value.clone() });
            }
            ObjectKind::Entity(EntityKind::Role) => {
                let role =
                    self.account.role(&lower).ok_or_else(|| Rejection::no_such("role", &c.name))?;
                let tags = updated_tags(&role.value.tags, c, TagKeyCase::Ignored)?;
                self.changes
                    .put(Key::Role(self.account_id, lower), &Role { tags, ..role.value.clone() });
            }
            ObjectKind::Policy => {
                let mut meta = self.policy(&c.name)?.meta.clone();
                meta.tags = updated_tags(&meta.tags, c, TagKeyCase::Distinct)?;
                self.changes
                    .put(Key::Policy(self.account_id, meta.name.to_ascii_lowercase()), &meta);
            }
            ObjectKind::Resource(kind) => {
                let old = self.account.resource(kind, &lower);
                let old = old.ok_or_else(|| no_such_resource(self.account, kind, &c.name))?;
                let tags = updated_tags(&old.value.tags, c, TagKeyCase::Distinct)?;
                self.changes.put(
                    Key::Resource(self.account_id, kind, lower),
                    &Resource { tags, ..old.value.clone() },
                );
            }
        }
        Ok(Reply::Done(true))
    }

    pub(crate) fn update_group(&mut self, c: &UpdateGroup) -> ApplyResult {
        let old =
            self.account.group(&c.name).ok_or_else(|| Rejection::no_such("group", &c.name))?;
        let mut group: Group = old.value.clone();
        let lower = group.name.to_ascii_lowercase();
        if !c.new_path.is_empty() {
            group.path = validate::path(&c.new_path)?;
        }
        if c.new_name.is_empty() {
            self.changes.put(Key::Group(self.account_id, lower), &group);
            return Ok(Reply::Group(group));
        }
        let renamed = validate::name("newGroupName", &c.new_name, 128)?;
        if renamed != lower && self.account.group(&renamed).is_some() {
            return Err(Rejection::exists("Group", &c.new_name));
        }
        group.name.clone_from(&c.new_name);
        if renamed != lower {
            if self.account.indexes.members.count(&lower) > RENAMED_GROUP_USERS_MAX {
                return Err(Rejection::limit("UsersPerRenamedGroup", RENAMED_GROUP_USERS_MAX));
            }
            self.move_group(&lower, &renamed);
        }
        self.changes.put(Key::Group(self.account_id, renamed), &group);
        Ok(Reply::Group(group))
    }

    /// Re-keys the group's memberships and policies, which are stored under the group name.
    fn move_group(&mut self, from: &str, to: &str) {
        let (n, account, kind) = (self.account_id, self.account, EntityKind::Group);
        let edge = Edge { created: self.time };
        self.changes.delete(Key::Group(n, from.to_owned()));
        for user in account.members_of(from) {
            self.changes.delete(Key::Member(n, from.to_owned(), user.to_string()));
            self.changes.put(Key::Member(n, to.to_owned(), user.to_string()), &edge);
        }
        for arn in account.attached(kind, from) {
            self.changes.delete(Key::Attachment(n, kind, from.to_owned(), arn.to_string()));
            self.changes.put(Key::Attachment(n, kind, to.to_owned(), arn.to_string()), &edge);
        }
        for inline in account.inline(kind, from) {
            let name = inline.name.to_ascii_lowercase();
            self.changes.delete(Key::Inline(n, kind, from.to_owned(), name.clone()));
            self.changes.put(Key::Inline(n, kind, to.to_owned(), name), inline);
        }
    }
}
