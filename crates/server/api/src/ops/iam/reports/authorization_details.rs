//! `GetAccountAuthorizationDetails`: all users, groups, roles and policies of an account.

use std::sync::Arc;

use tidegate_aws_protocol::{Fields, Value};
use tidegate_model::{AccountState, EntityKind, PolicyState};
use tidegate_service::{View, display_role, inactivity::AccountActivity};

use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::iam::{
        identities::instance_profiles,
        shapes,
        support::{page_start, paginate},
    },
};

/// The lists of the response, in the order in which pages go through them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DetailList {
    Users,
    Groups,
    Roles,
    Policies,
}

const LISTS: [(DetailList, &str); 4] = [
    (DetailList::Users, "UserDetailList"),
    (DetailList::Groups, "GroupDetailList"),
    (DetailList::Roles, "RoleDetailList"),
    (DetailList::Policies, "Policies"),
];

fn inline(account: &AccountState, kind: EntityKind, name: &str) -> Value {
    let policy = |i: &tidegate_model::record::InlinePolicy| {
        Fields::new().with("PolicyName", &*i.name).with("PolicyDocument", &*i.document)
    };
    account.inline(kind, name).map(policy).collect()
}

fn attached(account: &AccountState, kind: EntityKind, name: &str) -> Value {
    account.attached(kind, name).map(|arn| shapes::attached(arn)).collect()
}

fn user(account: &AccountState, u: &tidegate_model::record::User) -> Fields {
    let group = |n: &Arc<str>| account.group(n).map(|g| g.value.name.clone());
    let has_inline = account.inline(EntityKind::User, &u.name).next().is_some();
    shapes::user_detail(account, u)
        .with_some("UserPolicyList", has_inline.then(|| inline(account, EntityKind::User, &u.name)))
        .with("GroupList", account.groups_of(&u.name).filter_map(group).collect::<Value>())
        .with("AttachedManagedPolicies", attached(account, EntityKind::User, &u.name))
}

fn group(account: &AccountState, g: &tidegate_model::record::Group) -> Fields {
    shapes::group(account, g)
        .with("GroupPolicyList", inline(account, EntityKind::Group, &g.name))
        .with("AttachedManagedPolicies", attached(account, EntityKind::Group, &g.name))
}

fn role(
    activity: &AccountActivity<'_>,
    account: &AccountState,
    r: &tidegate_model::record::Role,
) -> Fields {
    let profiles: Value = instance_profiles::profiles_for_role(account, &r.name)
        .map(|(_, profile)| profile)
        .collect();
    shapes::role_extras(shapes::base_role(account, r), r)
        .with("RoleLastUsed", shapes::role_last_used(activity.last_use(&r.id, r.created)))
        .with("Tags", shapes::tags(&r.tags))
        .with("InstanceProfileList", profiles)
        .with("RolePolicyList", inline(account, EntityKind::Role, &r.name))
        .with("AttachedManagedPolicies", attached(account, EntityKind::Role, &r.name))
}

fn policy(account: &AccountState, p: &PolicyState) -> Fields {
    let versions: Value = p.versions.values().rev().map(|v| shapes::version(p, v, true)).collect();
    shapes::policy_summary(account, &p.meta)
        .with_text("Description", &p.meta.description)
        .with("PolicyVersionList", versions)
}

/// Returns the entries that match the filter, sorted by page key, from the key `start` on. Each is
/// built only when it is reached.
fn entries<'a>(
    view: &'a View,
    activity: &'a AccountActivity<'a>,
    account: &'a AccountState,
    filter: &[String],
    start: &str,
) -> impl Iterator<Item = (String, (DetailList, Fields))> + use<'a> {
    let key =
        |list: DetailList, name: &str| format!("{}/{}", list as u8, name.to_ascii_lowercase());
    let entry = move |list, name: &str, fields| (key(list, name), (list, fields));
    // Returns the first name of a list, or `None` if the list is excluded or already complete.
    let first = |list, kind: &str| {
        let prefix = key(list, "");
        let name = start.strip_prefix(&prefix).or((*start < *prefix).then_some(""));
        name.filter(|_| filter.is_empty() || filter.iter().any(|included| included == kind))
    };
    let users = first(DetailList::Users, "User").map(|name| account.users_from(name));
    let users = users.into_iter().flatten().map(|u| &u.value);
    let groups = first(DetailList::Groups, "Group").map(|name| account.groups_from(name));
    let groups = groups.into_iter().flatten().map(|g| &g.value);
    let roles = first(DetailList::Roles, "Role").map(|name| account.roles_from(name));
    let roles = roles.into_iter().flatten().map(move |r| display_role(view, &r.value));
    let local = first(DetailList::Policies, "LocalManagedPolicy");
    let local = local.map(|name| account.policies_from(name)).into_iter().flatten();
    // As in AWS, only policies that are in use are included.
    let aws = first(DetailList::Policies, "AWSManagedPolicy").into_iter();
    let mut aws: Vec<_> = aws
        .flat_map(|_| account.aws_policies())
        .filter(|p| account.policy_usage(&account.aws_managed_arn(p.arn.as_str())) != (0, 0))
        .collect();
    aws.sort_by_cached_key(|p| p.arn.as_str().to_ascii_lowercase());
    let aws = aws.into_iter().map(move |p| {
        let versions: Value = [shapes::aws_version(p, true)].into_iter().collect();
        let fields = shapes::aws_policy(account, p).with("PolicyVersionList", versions);
        entry(DetailList::Policies, &format!("~{}", p.arn), fields)
    });
    users
        .map(move |u| entry(DetailList::Users, &u.name, user(account, u)))
        .chain(groups.map(move |g| entry(DetailList::Groups, &g.name, group(account, g))))
        .chain(roles.map(move |r| entry(DetailList::Roles, &r.name, role(activity, account, &r))))
        .chain(local.map(move |p| entry(DetailList::Policies, &p.meta.name, policy(account, p))))
        .chain(aws)
}

pub(crate) async fn get(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (view, account) = cx.read(ResourceRef::Account).await?;
    let activity = cx.activity(&view, &account);
    let entries =
        entries(&view, &activity, &account, &input.texts("Filter"), &page_start(cx, input));
    let (page, mut output) = paginate(cx, input, entries)?;
    for (expected, member) in LISTS {
        let entries =
            page.iter().filter(|(list, _)| *list == expected).map(|(_, fields)| fields.clone());
        output.set(member, entries.collect::<Value>());
    }
    Ok(output)
}
