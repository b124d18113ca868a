//! The commands that change one account, and what their rules share.

pub(crate) mod access_keys;
pub(crate) mod authentication;
pub(crate) mod controls;
pub(crate) mod delete;
pub(crate) mod erase;
pub(crate) mod federation;
pub(crate) mod grants;
pub(crate) mod groups;
pub(crate) mod import;
pub(crate) mod inactivity;
pub(crate) mod mfa;
pub(crate) mod object_kind;
pub(crate) mod policies;
pub(crate) mod quarantines;
pub(crate) mod quotas;
pub(crate) mod relaxation;
pub(crate) mod resources;
pub(crate) mod reviews;
pub(crate) mod roles;
pub(crate) mod secrets;
pub(crate) mod service_linked;
pub(crate) mod sign_in;
pub(crate) mod tags;
pub(crate) mod user_status;
pub(crate) mod users;

use super::{content::Content, declaration::Declare, group::Changes};
use crate::{
    AccountState, CallerRef, EntityKind, Key, Rejection, RejectionKind, Reply, RequiredPermission,
    ResourceKind, TargetResource,
    record::{
        Tag, User,
        resource::{Resource, ResourceBody},
        version::SAFE_DEFAULTS_VERSION,
    },
    state::caller::origins::Origins,
};

/// A command that changes one account.
pub(crate) trait Apply: Declare {
    /// Returns the permissions that the caller needs. The serving node checks them, and each voter
    /// checks them again. An empty list means that only the cluster itself can run the command.
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission>;

    /// Validates the command and adds its writes to `cx`. This must be deterministic.
    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult;

    /// Clears the values that the serving node generated or looked up, so that a retry has the same
    /// fingerprint as the first attempt.
    fn clear_generated(&mut self);

    /// Returns the command's tags, description and policy document, if it has any.
    fn content(&self) -> Content<'_> {
        Content::default()
    }
}

/// The context for applying one command: the account at the command's log index, and the entry's
/// time.
pub(crate) struct ApplyContext<'a> {
    pub(crate) account: &'a AccountState,
    pub(crate) account_id: u64,
    pub(crate) time: u64,
    /// The apply version of the account's Raft group.
    pub(crate) version: u32,
    /// The caller of the command.
    pub(crate) caller: Option<&'a CallerRef>,
    /// The access key that signed the request, or empty.
    pub(crate) access_key: &'a str,
    /// The principal recorded as the creator of new entities.
    pub(crate) author: String,
    /// The provenance of new entities: principals and access keys.
    pub(crate) creators: Vec<String>,
    /// True if the cluster itself proposed the command. Its trust policies can name principals that
    /// are created later.
    pub(crate) is_seeding: bool,
    pub(crate) changes: Changes,
}

pub(crate) type ApplyResult = Result<Reply, Rejection>;

/// Rejects a request whose etag does not match the current revision. An empty etag always matches.
fn check_etag(etag: &str, revision: u64) -> Result<(), Rejection> {
    if etag.is_empty() || etag == revision.to_string() {
        return Ok(());
    }
    let message =
        format!("The entity has changed: its etag is `{revision}`, the request has `{etag}`.");
    Err(Rejection::new(RejectionKind::ConcurrentModification, message))
}

fn iam(action: &str, target: TargetResource) -> RequiredPermission {
    RequiredPermission::new(&format!("iam:{action}"), target)
}

fn action_noun(kind: EntityKind) -> &'static str {
    match kind {
        EntityKind::User => "User",
        EntityKind::Group => "Group",
        EntityKind::Role => "Role",
    }
}

/// Returns the permissions to create a resource, plus the permission to tag it if the request has
/// tags.
fn creation_permissions(
    create: &str,
    tag: &str,
    target: &TargetResource,
    tags: &[Tag],
    boundary: &str,
) -> Vec<RequiredPermission> {
    let mut permissions = vec![
        iam(create, target.clone())
            .with_request_tags(tags, &[])
            .with_text("iam:PermissionsBoundary", boundary),
    ];
    if !tags.is_empty() {
        permissions.push(iam(tag, target.clone()).with_request_tags(tags, &[]));
    }
    permissions
}

/// Returns the permissions to change a name or path. The action must be allowed on both the old and
/// the new ARN.
fn rename_permissions(
    action: &str,
    old: TargetResource,
    new: TargetResource,
) -> Vec<RequiredPermission> {
    if old.arn() == new.arn() {
        return vec![iam(action, old)];
    }
    vec![iam(action, old), iam(action, new)]
}

/// Returns `new`, or `old` if `new` is empty.
fn or_if_empty<'a>(new: &'a str, old: &'a str) -> &'a str {
    if new.is_empty() { old } else { new }
}

/// Returns the entity after a rename. An empty new name or path keeps the current one.
fn renamed_target(
    account: &AccountState,
    kind: EntityKind,
    (name, path): (&str, &str),
    (new_name, new_path): (&str, &str),
) -> TargetResource {
    TargetResource::absent(account, kind, or_if_empty(new_path, path), or_if_empty(new_name, name))
}

fn kind_mismatch() -> Rejection {
    Rejection::invalid("The change is not valid for this resource type.")
}

impl ApplyContext<'_> {
    fn put_resource(&mut self, kind: ResourceKind, resource: Resource) -> Reply {
        let key = Key::Resource(self.account_id, kind, resource.name.to_ascii_lowercase());
        self.changes.put(key, &resource);
        Reply::Resource(resource)
    }

    /// Returns the caller's ARN, or an empty string for the cluster itself.
    fn caller_arn(&self) -> String {
        let caller = self.caller.and_then(|caller| self.account.resolve(caller, self.time).ok());
        caller.map_or_default(|resolved| resolved.principal.arn.to_string())
    }

    /// Returns everyone who may be acting through the caller's credentials.
    fn origins(&self) -> Origins {
        Origins::trace(self.account, self.creators.clone())
    }

    /// Checks that the user exists and returns the lowercase name. The root user's name is empty.
    fn owner_name(&self, user: &str) -> Result<String, Rejection> {
        if user.is_empty() {
            return Ok(String::new());
        }
        let user = self.account.require_user(user)?;
        Ok(user.value.name.to_ascii_lowercase())
    }

    fn put_body(&mut self, name: &str, body: ResourceBody) {
        let kind = body.kind();
        self.put_resource(
            kind,
            Resource { name: name.to_owned(), body: Some(body), ..Resource::default() },
        );
    }

    /// Writes a user under its lowercase name.
    fn put_user(&mut self, user: &User) {
        self.changes.put(Key::User(self.account_id, user.name.to_ascii_lowercase()), user);
    }

    /// Rewrites an entity whose policies or memberships change, so that its revision covers them.
    fn raise_revision(&mut self, kind: EntityKind, lower: &str) -> Result<(), Rejection> {
        if self.version < SAFE_DEFAULTS_VERSION {
            return Ok(());
        }
        let (account, id) = (self.account, self.account_id);
        match kind {
            EntityKind::User => self.put_user(&account.require_user(lower)?.value),
            EntityKind::Group => {
                let group = &account.require_group(lower)?.value;
                self.changes.put(Key::Group(id, lower.to_owned()), group);
            }
            EntityKind::Role => {
                let role = &account.require_role(lower)?.value;
                self.changes.put(Key::Role(id, lower.to_owned()), role);
            }
        }
        Ok(())
    }

    fn delete_named(&mut self, kind: ResourceKind, name: &str) {
        self.changes.delete(Key::Resource(self.account_id, kind, name.to_ascii_lowercase()));
    }

    /// Checks that the quota of `kind` leaves room for one more resource besides the `used` ones.
    fn check_resource_quota(&self, kind: ResourceKind, used: usize) -> Result<(), Rejection> {
        let (quota, default) = kind.quota();
        let max = self.account.raised_quota(quota).unwrap_or(default);
        if used < max { Ok(()) } else { Err(Rejection::limit(quota, max)) }
    }
}
