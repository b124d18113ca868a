//! Commands that create and rename users.

use tidegate_policy::TagKeyCase;

use super::{
    Apply, ApplyContext, ApplyResult, check_etag, creation_permissions, rename_permissions,
    renamed_target,
};
use crate::{
    AccountState, EntityKind, Key, Quota, Rejection, Reply, RequiredPermission, ResourceKind,
    TargetResource,
    command::content::Content,
    record::{
        AccessKey, Edge, Tag, User,
        mfa::MfaDevice,
        resource::{
            Resource,
            credentials::{owned_name, split_owned_name},
        },
    },
    validate,
};

messages! {
    /// Creates a user.
    CreateUser {
        name: String = (string, tag = "1");
        path: String = (string, tag = "2");
        /// Unique ID (`AIDA...`).
        id: String = (string, tag = "3");
        /// ARN of the permissions boundary, or empty for none.
        boundary: String = (string, tag = "4");
        tags: Vec<Tag> = (message, repeated, tag = "5");
    }

    /// Changes a user's name or path.
    UpdateUser {
        name: String = (string, tag = "1");
        /// New name, or empty to keep the current one.
        new_name: String = (string, tag = "2");
        /// New path, or empty to keep the current one.
        new_path: String = (string, tag = "3");
        /// Expected etag, or empty for an unconditional update.
        etag: String = (string, tag = "4");
    }
}

impl Apply for CreateUser {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let target = TargetResource::absent(account, EntityKind::User, &self.path, &self.name);
        creation_permissions("CreateUser", "TagUser", &target, &self.tags, &self.boundary)
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let lower = validate::name("userName", &self.name, 64)?;
        validate::tags(&self.tags, TagKeyCase::Ignored)?;
        let path = validate::path(&self.path)?;
        if let Some(user) = cx.account.user(&lower) {
            return Err(Rejection::exists("User", &user.value.name));
        }
        cx.account.check_quota(Quota::USERS, cx.account.users.len())?;
        cx.check_boundary(&self.boundary)?;
        let user = User {
            name: self.name.clone(),
            path,
            id: self.id.clone(),
            created: cx.time,
            boundary: self.boundary.clone(),
            tags: self.tags.clone(),
            created_by: cx.author.clone(),
            origins: cx.account.user_origins(&cx.creators, &cx.author),
            status: None,
        };
        cx.put_user(&user);
        Ok(Reply::User(user))
    }

    fn clear_generated(&mut self) {
        self.id.clear();
    }

    fn content(&self) -> Content<'_> {
        Content { tags: &self.tags, ..Content::default() }
    }
}

impl Apply for UpdateUser {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let old = account.user(&self.name).map(|u| (u.value.name.as_str(), u.value.path.as_str()));
        let new = (self.new_name.as_str(), self.new_path.as_str());
        let new = renamed_target(account, EntityKind::User, old.unwrap_or((&self.name, "/")), new);
        rename_permissions("UpdateUser", TargetResource::user(account, &self.name), new)
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let old = cx.account.require_user(&self.name)?;
        check_etag(&self.etag, old.revision)?;
        let mut user = old.value.clone();
        let lower = user.name.to_ascii_lowercase();
        if !self.new_path.is_empty() {
            user.path = validate::path(&self.new_path)?;
        }
        if self.new_name.is_empty() {
            cx.put_user(&user);
            return Ok(Reply::User(user));
        }
        let renamed = validate::name("newUserName", &self.new_name, 64)?;
        if renamed != lower && cx.account.user(&renamed).is_some() {
            return Err(Rejection::exists("User", &self.new_name));
        }
        user.name.clone_from(&self.new_name);
        if renamed != lower {
            cx.move_user(&lower, &renamed);
            cx.move_login(&lower, &renamed, &self.new_name);
            cx.move_credentials(&lower, &renamed);
            cx.move_mfa_devices(&lower, &renamed);
        }
        cx.put_user(&user);
        Ok(Reply::User(user))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyContext<'_> {
    /// Re-keys the user's memberships, policies and access keys, which are stored under the user
    /// name.
    fn move_user(&mut self, from: &str, to: &str) {
        let (n, account) = (self.account_id, self.account);
        self.changes.delete(Key::User(n, from.to_owned()));
        for group in account.groups_of(from) {
            self.changes.delete(Key::Member(n, group.to_string(), from.to_owned()));
            self.changes.put(
                Key::Member(n, group.to_string(), to.to_owned()),
                &Edge { created: self.time },
            );
        }
        self.move_policies(EntityKind::User, from, to);
        for key in account.access_keys(from) {
            let moved = AccessKey { user: to.to_owned(), ..(**key).clone() };
            self.changes.put(Key::AccessKey(n, key.id.clone()), &moved);
        }
    }

    /// Moves a renamed user's login profile to the new name.
    fn move_login(&mut self, from: &str, to: &str, name: &str) {
        let kind = ResourceKind::LoginProfile;
        let Some(login) = self.account.resource(kind, from) else { return };
        let moved = Resource { name: name.to_owned(), ..login.value.clone() };
        self.changes.delete(Key::Resource(self.account_id, kind, from.to_owned()));
        self.changes.put(Key::Resource(self.account_id, kind, to.to_owned()), &moved);
    }

    /// Moves a renamed user's credentials to the new name. Both names must be lowercase.
    fn move_credentials(&mut self, from: &str, to: &str) {
        for kind in ResourceKind::USER_OWNED {
            for credential in self.account.owned_by(kind, from) {
                let name = owned_name(to, split_owned_name(&credential.value.name).1);
                self.delete_named(kind, &credential.value.name);
                self.put_resource(kind, Resource { name, ..credential.value.clone() });
            }
        }
    }

    /// Reassigns a renamed user's devices to the new name.
    fn move_mfa_devices(&mut self, from: &str, to: &str) {
        let account = self.account;
        for (resource, device) in account.mfa_devices_of(from) {
            let moved = MfaDevice { user: Some(to.to_owned()), ..device.clone() };
            self.put_device(resource.clone(), moved);
        }
    }
}
