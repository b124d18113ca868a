//! Commands for IAM groups and their members.

use super::{Apply, ApplyContext, ApplyResult, iam, rename_permissions, renamed_target};
use crate::{
    AccountState, EntityKind, GROUPS_PER_USER_MAX, Key, Quota, RENAMED_GROUP_USERS_MAX, Rejection,
    Reply, RequiredPermission, TargetResource,
    record::{Edge, Group},
    validate,
};

messages! {
    /// Creates an IAM group.
    CreateGroup {
        name: String = (string, tag = "1");
        path: String = (string, tag = "2");
        /// Unique ID (`AGPA...`).
        id: String = (string, tag = "3");
    }

    /// Changes an IAM group's name or path.
    UpdateGroup {
        name: String = (string, tag = "1");
        /// New name, or empty to keep the current one.
        new_name: String = (string, tag = "2");
        /// New path, or empty to keep the current one.
        new_path: String = (string, tag = "3");
    }

    /// Adds a user to an IAM group, or removes the user from it.
    Membership {
        group: String = (string, tag = "1");
        user: String = (string, tag = "2");
        /// `true` to add, `false` to remove.
        member: bool = (bool, tag = "3");
    }
}

impl Apply for CreateGroup {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let target = TargetResource::absent(account, EntityKind::Group, &self.path, &self.name);
        vec![iam("CreateGroup", target)]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let lower = validate::name("groupName", &self.name, 128)?;
        let path = validate::path(&self.path)?;
        if let Some(group) = cx.account.group(&lower) {
            return Err(Rejection::exists("Group", &group.value.name));
        }
        cx.account.check_quota(Quota::GROUPS, cx.account.groups.len())?;
        let group = Group { name: self.name.clone(), path, id: self.id.clone(), created: cx.time };
        cx.changes.put(Key::Group(cx.account_id, lower), &group);
        Ok(Reply::Group(group))
    }

    fn clear_generated(&mut self) {
        self.id.clear();
    }
}

impl Apply for UpdateGroup {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let old = account.group(&self.name).map(|g| (g.value.name.as_str(), g.value.path.as_str()));
        let new = (self.new_name.as_str(), self.new_path.as_str());
        let new = renamed_target(account, EntityKind::Group, old.unwrap_or((&self.name, "/")), new);
        rename_permissions("UpdateGroup", TargetResource::group(account, &self.name), new)
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let old = cx.account.require_group(&self.name)?;
        let mut group: Group = old.value.clone();
        let lower = group.name.to_ascii_lowercase();
        if !self.new_path.is_empty() {
            group.path = validate::path(&self.new_path)?;
        }
        if self.new_name.is_empty() {
            cx.changes.put(Key::Group(cx.account_id, lower), &group);
            return Ok(Reply::Group(group));
        }
        let renamed = validate::name("newGroupName", &self.new_name, 128)?;
        if renamed != lower && cx.account.group(&renamed).is_some() {
            return Err(Rejection::exists("Group", &self.new_name));
        }
        group.name.clone_from(&self.new_name);
        if renamed != lower {
            if cx.account.indexes.members.count(&lower) > RENAMED_GROUP_USERS_MAX {
                return Err(Rejection::limit("UsersPerRenamedGroup", RENAMED_GROUP_USERS_MAX));
            }
            cx.move_group(&lower, &renamed);
        }
        cx.changes.put(Key::Group(cx.account_id, renamed), &group);
        Ok(Reply::Group(group))
    }

    fn clear_generated(&mut self) {}
}

impl Apply for Membership {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let action = if self.member { "AddUserToGroup" } else { "RemoveUserFromGroup" };
        vec![iam(action, TargetResource::group(account, &self.group))]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        // AWS checks that the user exists before it checks the group.
        let user = cx.account.require_user(&self.user)?;
        let group = cx.account.require_group(&self.group)?;
        let (group, user) =
            (group.value.name.to_ascii_lowercase(), user.value.name.to_ascii_lowercase());
        let is_member = cx.account.groups_of(&user).any(|g| **g == *group);
        let key = Key::Member(cx.account_id, group.clone(), user.clone());
        match (self.member, is_member) {
            (true, false) => {
                if cx.account.groups_of(&user).count() >= GROUPS_PER_USER_MAX {
                    return Err(Rejection::limit("GroupsPerUser", GROUPS_PER_USER_MAX));
                }
                cx.changes.put(key, &Edge { created: cx.time });
            }
            (false, true) => cx.changes.delete(key),
            (true, true) | (false, false) => return Ok(Reply::Done(true)),
        }
        cx.raise_revision(EntityKind::User, &user)?;
        cx.raise_revision(EntityKind::Group, &group)?;
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyContext<'_> {
    /// Re-keys the group's memberships and policies, which are stored under the group name.
    fn move_group(&mut self, from: &str, to: &str) {
        let (n, account) = (self.account_id, self.account);
        let edge = Edge { created: self.time };
        self.changes.delete(Key::Group(n, from.to_owned()));
        for user in account.members_of(from) {
            self.changes.delete(Key::Member(n, from.to_owned(), user.to_string()));
            self.changes.put(Key::Member(n, to.to_owned(), user.to_string()), &edge);
        }
        self.move_policies(EntityKind::Group, from, to);
    }

    /// Re-keys the attached and inline policies of a renamed user or group.
    pub(super) fn move_policies(&mut self, kind: EntityKind, from: &str, to: &str) {
        let (n, account, edge) = (self.account_id, self.account, Edge { created: self.time });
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
