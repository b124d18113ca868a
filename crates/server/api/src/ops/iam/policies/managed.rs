//! Managed policies and their versions.

use std::sync::Arc;

use tidegate_aws_protocol::{Code, Fields, Value};
use tidegate_base::Arn;
use tidegate_model::{
    AccountState, Collection, Command, EntityKind, ObjectKind, PolicyState, Rejection, command,
    ids::{self, IdKind},
    record,
};
use tidegate_policy::aws_managed;

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::iam::{
        extensions, shapes,
        support::{commit, find_entity, name_member, page, page_start, paginate, reply},
    },
};

/// A customer managed or AWS managed policy.
enum PolicyLookup<'a> {
    Customer(&'a Arc<PolicyState>),
    Aws(&'a aws_managed::ManagedPolicy),
}

fn find<'a>(account: &'a AccountState, arn: &str) -> Result<PolicyLookup<'a>, ApiError> {
    let is_policy = |a: &Arn| a.service() == "iam" && a.resource().starts_with("policy/");
    if !Arn::parse(arn).as_ref().is_ok_and(is_policy) {
        return Err(Rejection::invalid_arn(arn).into());
    }
    let customer = account.policy(arn).map(PolicyLookup::Customer);
    let aws = || account.aws_policy(arn).map(PolicyLookup::Aws);
    customer
        .or_else(aws)
        .ok_or_else(|| ApiError::new(Code::NoSuchEntity, format!("Policy {arn} was not found.")))
}

/// Returns the tags of a policy. AWS managed policies have none.
pub(crate) fn tags(account: &AccountState, arn: &str) -> Result<Vec<record::Tag>, ApiError> {
    Ok(match find(account, arn)? {
        PolicyLookup::Customer(policy) => policy.meta.tags.clone(),
        PolicyLookup::Aws(_) => Vec::new(),
    })
}

/// Like [`find`], for the operations that report a missing policy as not attachable, under `name`.
fn find_attachable<'a>(
    account: &'a AccountState,
    arn: &str,
    name: &str,
) -> Result<PolicyLookup<'a>, ApiError> {
    find(account, arn).map_err(|error| match error.aws().code {
        Code::NoSuchEntity => not_attachable(name),
        _ => error,
    })
}

fn not_attachable(name: &str) -> ApiError {
    ApiError::new(Code::NoSuchEntity, format!("Policy {name} does not exist or is not attachable."))
}

fn no_version(arn: &str, version: &str) -> ApiError {
    not_attachable(&format!("{arn} version {version}"))
}

pub(crate) async fn create(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let command = command::CreatePolicy {
        name: input.required_text("PolicyName"),
        path: input.text_or_empty("Path"),
        id: ids::unique_id(IdKind::ManagedPolicy, &cx.random_id()),
        document: input.required_text("PolicyDocument"),
        description: input.text_or_empty("Description"),
        tags: shapes::read_tags(input),
    };
    let committed = cx.commit(Command::CreatePolicy(command)).await?;
    let policy = reply!(committed, Policy)?;
    // AWS repeats the tags here, but not the description.
    let fields = shapes::policy_summary(&committed.account, &policy);
    let fields = shapes::with_tags(fields, &policy.tags);
    Ok(Fields::new().with("Policy", extensions::policy(fields, &policy, committed.reply.revision)))
}

pub(crate) async fn get(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let arn = input.required_text("PolicyArn");
    let (_, account) = cx.read(ResourceRef::Arn(&arn)).await?;
    let (policy, tags) = match find(&account, &arn)? {
        PolicyLookup::Customer(p) => (
            extensions::etag(shapes::policy(&account, &p.meta), p.revision),
            shapes::tags(&p.meta.tags),
        ),
        PolicyLookup::Aws(p) => (shapes::aws_policy(&account, p), shapes::tags(&[])),
    };
    // AWS returns an empty list here instead of omitting it.
    Ok(Fields::new().with("Policy", policy.with("Tags", tags)))
}

pub(crate) async fn delete(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let name = input.required_text("PolicyArn");
    let command = command::Delete::new(ObjectKind::Policy, name).with_etag(cx.options().etag);
    commit(cx, Command::Delete(command)).await
}

pub(crate) async fn list(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (_, account) = cx.read(ResourceRef::All(Collection::Policies)).await?;
    let scope = input.text("Scope").unwrap_or("All");
    let (prefix, used) =
        (input.text_or_empty("PathPrefix"), input.text_or_empty("PolicyUsageFilter"));
    let only_attached = input.boolean("OnlyAttached").unwrap_or(false);
    let count = |f: &Fields, name: &str| f.integer(name).unwrap_or_default();
    let matches_filter = |f: &Fields| {
        let (attached, boundary) =
            (count(f, "AttachmentCount") > 0, count(f, "PermissionsBoundaryUsageCount") > 0);
        let used = match used.as_str() {
            "PermissionsPolicy" => attached,
            "PermissionsBoundary" => boundary,
            _ => true,
        };
        used && (!only_attached || attached)
    };
    // Customer managed policies come first: a tilde sorts after every name.
    let start = page_start(cx, input);
    let customer = account
        .policies_from(&start)
        .take_while(|_| scope != "AWS")
        .filter(|p| p.meta.path.starts_with(&prefix))
        .map(|p| {
            let fields = shapes::policy_summary(&account, &p.meta);
            (p.meta.name.to_ascii_lowercase(), extensions::policy(fields, &p.meta, p.revision))
        });
    let mut aws: Vec<_> = account
        .aws_policies()
        .into_iter()
        .filter(|p| scope != "Local" && p.path.starts_with(&prefix))
        .map(|p| (format!("~{}", p.arn), p))
        .filter(|(key, _)| *key > start)
        .collect();
    aws.sort_by(|a, b| a.0.cmp(&b.0));
    let aws = aws.into_iter().map(|(key, p)| (key, shapes::aws_policy(&account, p)));
    page(cx, input, "Policies", customer.chain(aws).filter(|(_, f)| matches_filter(f)))
}

pub(crate) async fn create_version(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let set_default = input.boolean("SetAsDefault").unwrap_or(false);
    let command = command::CreatePolicyVersion {
        arn: input.required_text("PolicyArn"),
        document: input.required_text("PolicyDocument"),
        set_default,
    };
    let committed = cx.commit(Command::CreatePolicyVersion(command)).await?;
    let version = reply!(committed, PolicyVersion)?;
    let fields = Fields::new()
        .with("VersionId", format!("v{}", version.number))
        .with("IsDefaultVersion", set_default)
        .with("CreateDate", tidegate_base::UnixMillis(version.created));
    Ok(Fields::new().with("PolicyVersion", extensions::document(fields, &version.document)))
}

pub(crate) async fn get_version(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (arn, id) = (input.required_text("PolicyArn"), input.required_text("VersionId"));
    let (_, account) = cx.read(ResourceRef::Arn(&arn)).await?;
    let policy = find_attachable(&account, &arn, &format!("{arn} version {id}"))?;
    let version = match policy {
        PolicyLookup::Customer(p) => {
            let version = parse_version_id(&id).and_then(|n| p.versions.get(&n));
            shapes::version(p, version.ok_or_else(|| no_version(&arn, &id))?, true)
        }
        PolicyLookup::Aws(p) if *p.default_version == *id => shapes::aws_version(p, true),
        PolicyLookup::Aws(_) => return Err(no_version(&arn, &id)),
    };
    Ok(Fields::new().with("PolicyVersion", version))
}

pub(crate) async fn list_versions(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let arn = input.required_text("PolicyArn");
    let (_, account) = cx.read(ResourceRef::Arn(&arn)).await?;
    let versions: Vec<(String, Fields)> = match find(&account, &arn)? {
        // The newest comes first.
        PolicyLookup::Customer(p) => p
            .versions
            .values()
            .rev()
            .map(|v| {
                let fields = extensions::document(shapes::version(p, v, false), &v.document);
                (format!("{:010}", u32::MAX - v.number), fields)
            })
            .collect(),
        PolicyLookup::Aws(p) => vec![(
            String::from("0"),
            extensions::document(shapes::aws_version(p, false), &p.document),
        )],
    };
    page(cx, input, "Versions", versions.into_iter())
}

/// Parses a version ID such as `v3`.
fn parse_version_id(id: &str) -> Option<u32> {
    id.strip_prefix('v')?.parse().ok()
}

async fn change_version(cx: &Context, input: &Fields, delete: bool) -> Result<Fields, ApiError> {
    let (arn, id) = (input.required_text("PolicyArn"), input.required_text("VersionId"));
    let version = parse_version_id(&id).ok_or_else(|| no_version(&arn, &id))?;
    commit(cx, Command::PolicyVersion(command::PolicyVersion { arn, version, delete })).await
}

pub(crate) async fn set_default_version(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    change_version(cx, input, false).await
}

pub(crate) async fn delete_version(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    change_version(cx, input, true).await
}

pub(crate) async fn list_entities(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let arn = input.required_text("PolicyArn");
    let (_, account) = cx.read(ResourceRef::Arn(&arn)).await?;
    find_attachable(&account, &arn, &arn)?;
    let prefix = input.text_or_empty("PathPrefix");
    let matches_filter = |kind: EntityKind| {
        // The filters for managed policies are valid, and match no entity.
        input.text("EntityFilter").is_none_or(|filter| filter.eq_ignore_ascii_case(kind.as_str()))
    };
    let usage = input.text_or_empty("PolicyUsageFilter");
    let usage = (usage != "PermissionsBoundary", usage != "PermissionsPolicy");
    let start = page_start(cx, input);
    let start = [EntityKind::User, EntityKind::Group, EntityKind::Role]
        .into_iter()
        .find_map(|kind| Some((kind, start.strip_prefix(list_order(kind))?.strip_prefix('/')?)));
    let all = account
        .policy_entities_from(&arn, usage, start.unwrap_or((EntityKind::User, "")))
        .map(|(kind, name)| (*kind, &**name))
        .filter(|(kind, _)| matches_filter(*kind))
        .filter_map(|(kind, name)| {
            let entity = find_entity(&account, kind, name).ok()?;
            let id_member = match kind {
                EntityKind::User => "UserId",
                EntityKind::Group => "GroupId",
                EntityKind::Role => "RoleId",
            };
            let fields =
                Fields::new().with(name_member(kind), entity.name).with(id_member, entity.id);
            let key = format!("{}/{name}", list_order(kind));
            entity.path.starts_with(&prefix).then_some((key, (kind, name, fields)))
        });
    let (page, output) = paginate(cx, input, all)?;
    let entities_of_kind = |expected: EntityKind| -> Value {
        page.iter().filter(|(kind, ..)| *kind == expected).map(|(.., f)| f.clone()).collect()
    };
    let names: Value =
        page.iter().map(|(kind, name, _)| format!("{}/{name}", kind.as_str())).collect();
    Ok(output
        .with_extension("Entities", names)
        .with("PolicyGroups", entities_of_kind(EntityKind::Group))
        .with("PolicyUsers", entities_of_kind(EntityKind::User))
        .with("PolicyRoles", entities_of_kind(EntityKind::Role)))
}

/// Returns the prefix of an entity's page key: users come first, then groups, then roles.
fn list_order(kind: EntityKind) -> char {
    match kind {
        EntityKind::User => '1',
        EntityKind::Group => '2',
        EntityKind::Role => '3',
    }
}
