//! Converts entities to the shapes of the IAM service model.
//!
//! Encoding fails if an output has a member that its shape lacks, so a function may only be used
//! for shapes that have all of the members it can set.

use tidegate_aws_protocol::{Fields, Value};
use tidegate_base::{ArnRef, UnixMillis, path_and_name};
use tidegate_model::{AccountState, EntityKind, PolicyState, record};
use tidegate_policy::aws_managed;
use tidegate_service::{display_trust_policy, inactivity::LastUse};

use super::support::{canonical_user_name, name_in};

/// The `PermissionsBoundaryType` of every boundary.
const BOUNDARY_TYPE: &str = "Policy";

/// Converts tags to a list.
pub(crate) fn tags(tags: &[record::Tag]) -> Value {
    tags.iter().map(tag).collect()
}

/// Returns a `Tag`.
pub(crate) fn tag(tag: &record::Tag) -> Fields {
    Fields::new().with("Key", &*tag.key).with("Value", &*tag.value)
}

/// Returns the `Tags` of an input.
pub(crate) fn read_tags(input: &Fields) -> Vec<record::Tag> {
    let tag =
        |t: &Fields| record::Tag { key: t.required_text("Key"), value: t.required_text("Value") };
    input.structures("Tags").map(tag).collect()
}

/// Returns the `Tags` to set and the `TagKeys` to remove. The operation need not have either.
pub(crate) fn read_tag_changes(input: &Fields) -> (Vec<record::Tag>, Vec<String>) {
    let set = if input.probe("Tags").is_some() { read_tags(input) } else { Vec::new() };
    let remove = if input.probe("TagKeys").is_some() { input.texts("TagKeys") } else { Vec::new() };
    (set, remove)
}

/// Adds `Tags`, unless there are none.
pub(crate) fn with_tags(fields: Fields, all: &[record::Tag]) -> Fields {
    fields.with_some("Tags", (!all.is_empty()).then(|| tags(all)))
}

fn with_boundary(fields: Fields, arn: &str) -> Fields {
    let boundary = Fields::new()
        .with("PermissionsBoundaryType", BOUNDARY_TYPE)
        .with("PermissionsBoundaryArn", arn);
    fields.with_some("PermissionsBoundary", (!arn.is_empty()).then_some(boundary))
}

/// Returns a `User` without its boundary and tags, as list operations do.
pub(crate) fn user_summary(account: &AccountState, u: &record::User) -> Fields {
    base_user(account, u).with_some("PasswordLastUsed", last_sign_in(account, &u.name))
}

/// Returns a user as `UserDetail` has it. Unlike `User`, that shape lacks `PasswordLastUsed`.
pub(crate) fn user_detail(account: &AccountState, u: &record::User) -> Fields {
    with_boundary(base_user(account, u), &u.boundary).with("Tags", tags(&u.tags))
}

fn base_user(account: &AccountState, u: &record::User) -> Fields {
    Fields::new()
        .with("Path", &*u.path)
        .with("UserName", &*u.name)
        .with("UserId", &*u.id)
        .with("Arn", account.arn(EntityKind::User, &u.path, &u.name))
        .with("CreateDate", UnixMillis(u.created))
}

/// Returns the time of a user's last sign-in. An empty name means the root user.
pub(crate) fn last_sign_in(account: &AccountState, user: &str) -> Option<UnixMillis> {
    account
        .sign_in_state(user)
        .filter(|state| state.signed_in > 0)
        .map(|state| UnixMillis(state.signed_in))
}

/// Returns a `User` with its boundary and tags.
pub(crate) fn user(account: &AccountState, u: &record::User) -> Fields {
    with_tags(with_boundary(user_summary(account, u), &u.boundary), &u.tags)
}

/// Returns the root user. AWS omits its name, but clients require one, so it gets the account's.
pub(crate) fn root(account: &AccountState) -> Fields {
    let record = account.account().cloned().unwrap_or_default();
    Fields::new()
        .with("Path", "/")
        .with("UserName", record.name)
        .with("UserId", account.id().to_string())
        .with("Arn", account.root_arn())
        .with("CreateDate", UnixMillis(record.created))
}

/// Returns a `Group`.
pub(crate) fn group(account: &AccountState, g: &record::Group) -> Fields {
    Fields::new()
        .with("Path", &*g.path)
        .with("GroupName", &*g.name)
        .with("GroupId", &*g.id)
        .with("Arn", account.arn(EntityKind::Group, &g.path, &g.name))
        .with("CreateDate", UnixMillis(g.created))
}

/// Returns the members that `Role` and `RoleDetail` always have.
pub(crate) fn base_role(account: &AccountState, r: &record::Role) -> Fields {
    Fields::new()
        .with("Path", &*r.path)
        .with("RoleName", &*r.name)
        .with("RoleId", &*r.id)
        .with("Arn", account.arn(EntityKind::Role, &r.path, &r.name))
        .with("CreateDate", UnixMillis(r.created))
        .with("AssumeRolePolicyDocument", display_trust_policy(account, r))
}

/// Returns a `Role` without its boundary and tags, as list operations do.
pub(crate) fn role_summary(account: &AccountState, r: &record::Role) -> Fields {
    base_role(account, r)
        .with_text("Description", &r.description)
        .with("MaxSessionDuration", r.session_seconds_max)
}

/// Returns a `Role` with the members that AWS's `CreateRole` reports.
pub(crate) fn new_role(account: &AccountState, r: &record::Role) -> Fields {
    with_tags(with_boundary(base_role(account, r), &r.boundary), &r.tags)
}

/// Returns a `Role` with its boundary and tags.
pub(crate) fn role(account: &AccountState, r: &record::Role) -> Fields {
    role_extras(role_summary(account, r), r)
}

/// Adds a role's boundary and tags, and an empty `RoleLastUsed`.
pub(crate) fn role_extras(fields: Fields, r: &record::Role) -> Fields {
    with_tags(with_boundary(fields, &r.boundary), &r.tags).with("RoleLastUsed", Fields::new())
}

/// Returns `RoleLastUsed`, which is empty only if the role has never been used.
pub(crate) fn role_last_used(used: LastUse<'_>) -> Fields {
    match used {
        LastUse::Recorded(used) => Fields::new()
            .with("LastUsedDate", UnixMillis(used.minute.saturating_mul(60_000)))
            .with("Region", &*used.region),
        LastUse::Never => Fields::new(),
        LastUse::Unknown => Fields::new().with("Region", LastUse::UNKNOWN),
    }
}

fn with_usage(fields: Fields, account: &AccountState, arn: &str) -> Fields {
    let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    let (attached, boundaries) = account.policy_usage(arn);
    fields
        .with("AttachmentCount", count(attached))
        .with("PermissionsBoundaryUsageCount", count(boundaries))
        .with("IsAttachable", true)
}

/// Returns a customer managed `Policy` without its description and tags.
pub(crate) fn policy_summary(account: &AccountState, p: &record::Policy) -> Fields {
    let arn = account.policy_arn(p);
    let fields = Fields::new()
        .with("PolicyName", &*p.name)
        .with("PolicyId", &*p.id)
        .with("Arn", &*arn)
        .with("Path", &*p.path)
        .with("DefaultVersionId", format!("v{}", p.default_version))
        .with("CreateDate", UnixMillis(p.created))
        .with("UpdateDate", UnixMillis(p.updated));
    with_usage(fields, account, &arn)
}

/// Returns a customer managed `Policy`.
pub(crate) fn policy(account: &AccountState, p: &record::Policy) -> Fields {
    with_tags(policy_summary(account, p).with_text("Description", &p.description), &p.tags)
}

/// Parses a date of an AWS managed policy. An imported policy without one reports the Unix epoch.
fn date(text: &str) -> UnixMillis {
    UnixMillis::parse(text).unwrap_or_default()
}

/// Derives the ID of an AWS managed policy from its ARN, because AWS does not publish it.
fn aws_policy_id(arn: &str) -> String {
    let hash = tidegate_authn::payload_hash(arn.as_bytes()).to_uppercase();
    let letter =
        |c: char| c.to_digit(10).map_or(c, |d| char::from(b'G' + u8::try_from(d).unwrap_or(0)));
    format!("ANPA{}", hash.chars().take(17).map(letter).collect::<String>())
}

/// Returns an AWS managed `Policy`, with its ARN in the account's partition.
pub(crate) fn aws_policy(account: &AccountState, p: &aws_managed::ManagedPolicy) -> Fields {
    let arn = account.aws_managed_arn(p.arn.as_str());
    let fields = Fields::new()
        .with("PolicyName", &*p.name)
        .with("PolicyId", aws_policy_id(p.arn.as_str()))
        .with("Arn", &*arn)
        .with("Path", &*p.path)
        .with("DefaultVersionId", &*p.default_version)
        .with("CreateDate", date(&p.create_date))
        .with("UpdateDate", date(&p.update_date));
    with_usage(fields, account, &arn)
}

/// Returns a `PolicyVersion`, optionally with its document.
pub(crate) fn version(p: &PolicyState, v: &record::PolicyVersion, document: bool) -> Fields {
    Fields::new()
        .with_some("Document", document.then_some(&*v.document))
        .with("VersionId", format!("v{}", v.number))
        .with("IsDefaultVersion", p.meta.default_version == v.number)
        .with("CreateDate", UnixMillis(v.created))
}

/// Returns the only known version of an AWS managed policy.
pub(crate) fn aws_version(p: &aws_managed::ManagedPolicy, document: bool) -> Fields {
    Fields::new()
        .with_some("Document", document.then_some(&*p.document))
        .with("VersionId", &*p.default_version)
        .with("IsDefaultVersion", true)
        .with("CreateDate", date(&p.update_date))
}

/// Returns an `AttachedPolicy`.
pub(crate) fn attached(arn: &str) -> Fields {
    Fields::new().with("PolicyName", name_in(arn)).with("PolicyArn", arn)
}

/// Returns the path in a managed policy's ARN.
pub(crate) fn policy_path(arn: &str) -> &str {
    let path = ArnRef::parse(arn).and_then(|arn| arn.resource.strip_prefix("policy"));
    path.and_then(path_and_name).map_or("/", |(path, _)| path)
}

/// Returns an access key without its secret.
pub(crate) fn access_key(account: &AccountState, k: &record::AccessKey) -> Fields {
    Fields::new()
        .with("UserName", canonical_user_name(account, &k.user))
        .with("AccessKeyId", &*k.id)
        .with("Status", status(k.active))
        .with_some("CreateDate", (k.created != 0).then_some(UnixMillis(k.created)))
}

/// Returns the `Status` of a credential.
pub(crate) fn status(active: bool) -> &'static str {
    if active { "Active" } else { "Inactive" }
}
